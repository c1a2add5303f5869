//! Frames: `[length u32][id u64][kind u8][bytes]`, big-endian. The length counts the bytes after
//! it.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

/// The longest request or response in bytes.
pub const PEER_FRAME_BYTES_MAX: usize = 16 << 20;

const HEAD_BYTES: usize = 9;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum FrameKind {
    Request,
    /// The response to the request with the same id.
    Response,
    /// The request with the same id was not processed, because too many are pending.
    Busy,
}

impl FrameKind {
    const fn byte(self) -> u8 {
        match self {
            Self::Request => 1,
            Self::Response => 2,
            Self::Busy => 3,
        }
    }

    const fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::Request),
            2 => Some(Self::Response),
            3 => Some(Self::Busy),
            _ => None,
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Frame {
    /// The id that matches responses to requests.
    pub id: u64,
    pub kind: FrameKind,
    pub bytes: Vec<u8>,
}

fn invalid(detail: &'static str) -> std::io::Error {
    std::io::Error::new(std::io::ErrorKind::InvalidData, detail)
}

/// Writes a frame without flushing.
///
/// # Errors
/// The frame is too long, or the connection failed.
pub async fn write(stream: &mut (impl AsyncWrite + Unpin), frame: &Frame) -> std::io::Result<()> {
    if frame.bytes.len() > PEER_FRAME_BYTES_MAX {
        return Err(invalid("a frame is too long"));
    }
    let length = u32::try_from(HEAD_BYTES + frame.bytes.len())
        .map_err(|_| invalid("a frame is too long"))?;
    let mut head = [0; 4 + HEAD_BYTES];
    head[..4].copy_from_slice(&length.to_be_bytes());
    head[4..12].copy_from_slice(&frame.id.to_be_bytes());
    head[12] = frame.kind.byte();
    stream.write_all(&head).await?;
    stream.write_all(&frame.bytes).await
}

/// Reads a frame, or returns `None` if the other end closed the connection between two frames.
/// Memory grows with the received bytes, not with the announced length.
///
/// # Errors
/// The frame is too long or has an unknown type, or the connection failed.
pub async fn read(
    stream: &mut (impl AsyncRead + Unpin),
    bytes_max: usize,
) -> std::io::Result<Option<Frame>> {
    let mut head = [0; 4 + HEAD_BYTES];
    match stream.read_exact(&mut head[..1]).await {
        Ok(_) => {}
        Err(error) if error.kind() == std::io::ErrorKind::UnexpectedEof => return Ok(None),
        Err(error) => return Err(error),
    }
    stream.read_exact(&mut head[1..]).await?;
    let [a, b, c, d, id @ .., kind] = head;
    let length = u32::from_be_bytes([a, b, c, d]) as usize;
    let bytes = length
        .checked_sub(HEAD_BYTES)
        .filter(|bytes| *bytes <= bytes_max)
        .ok_or_else(|| invalid("a frame's length is out of range"))?;
    let kind = FrameKind::from_byte(kind).ok_or_else(|| invalid("a frame is of no known kind"))?;
    let mut content = Vec::with_capacity(bytes.min(64 << 10));
    let read = (&mut *stream).take(bytes as u64).read_to_end(&mut content).await?;
    if read != bytes {
        return Err(std::io::ErrorKind::UnexpectedEof.into());
    }
    Ok(Some(Frame { id: u64::from_be_bytes(id), kind, bytes: content }))
}
