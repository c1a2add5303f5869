//! Transfers of large files in pieces, because a call to an admin port has a maximum size.

use std::fs::File;
use std::io::{Read, Seek, Write};
use std::path::PathBuf;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use serde::de::DeserializeOwned;
use verdict_api::{
    self as api, BackupSummary, BegunTransfer, DownloadedPiece, RouteCall, TransferPurpose,
};

use super::{Client, HashingWriter, Response, WrittenFile};
use crate::Failure;
use crate::output::Output;

/// Interval between requests for a transfer's progress.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// Maximum number of such requests while the node works.
const POLLS_MAX: u32 = 6_000;
/// Maximum size of a piece in bytes, whatever the node permits.
const PIECE_BYTES_MAX: u64 = 512 << 10;

/// An open transfer. It occupies one of the node's few slots until it is ended.
struct OpenTransfer<'client> {
    client: &'client mut dyn Client,
    id: String,
    piece_bytes_max: u64,
}

/// The state of a transfer. The result of a finished one depends on its purpose.
#[derive(serde::Deserialize)]
struct Progress {
    state: String,
}

/// A finished transfer.
#[derive(serde::Deserialize)]
struct Finished<T> {
    bytes: u64,
    result: T,
}

impl<'client> OpenTransfer<'client> {
    fn begin(
        client: &'client mut dyn Client,
        purpose: TransferPurpose,
        bytes: Option<u64>,
    ) -> Result<Self, Failure> {
        let request = api::TransferRequest { purpose, bytes };
        let begun = client.call(&api::BEGIN_TRANSFER.call(&()).body(&request))?;
        let BegunTransfer { id, piece_bytes_max, .. } = begun.read()?;
        Ok(Self { client, id, piece_bytes_max: piece_bytes_max.clamp(1, PIECE_BYTES_MAX) })
    }

    fn send(&mut self, offset: u64, data: String) -> Result<Response, Failure> {
        let call = api::SEND_PIECE.call(&api::UploadParameters { id: self.id.clone() });
        self.client.call(&call.body(&api::TransferPiece { offset, data }))
    }

    /// Has the node prepare the sent data, so that a change set can refer to it.
    fn stage(&mut self) -> Result<Response, Failure> {
        let call = api::SEND_PIECE.call(&api::UploadParameters { id: self.id.clone() });
        self.client.call(&RouteCall::from(call.verb("stage")).body(&serde_json::Map::new()))
    }

    /// Reads the piece at an offset. Without an offset, it reads the progress.
    fn read(&mut self, offset: Option<u64>) -> Result<Response, Failure> {
        let parameters = api::DownloadParameters { id: self.id.clone(), offset };
        self.client.call(&api::READ_PIECE.call(&parameters))
    }

    /// Waits until the node has finished its work, and returns the result.
    fn wait_until_done<T: DeserializeOwned>(&mut self) -> Result<Finished<T>, Failure> {
        for _ in 0..POLLS_MAX {
            let response = self.read(None)?;
            if response.read::<Progress>()?.state == "done" {
                return response.read();
            }
            std::thread::sleep(POLL_INTERVAL);
        }
        Err(Failure::new("the node is still at work after ten minutes"))
    }

    /// Ends the transfer and frees its slot, also after an error.
    fn finish_with<T>(self, worked: Result<T, Failure>) -> Result<T, Failure> {
        let ended =
            self.client.call(&api::END_TRANSFER.call(&api::TransferParameters { id: self.id }));
        let output = worked?;
        ended.map(|_| output)
    }
}

/// Uploads the files of a model, and returns the value for its object.
pub fn upload_model(
    client: &mut dyn Client,
    files: &[(String, PathBuf)],
    output: &Output,
) -> Result<Response, Failure> {
    let mut packed = tempfile::tempfile().map_err(anyhow::Error::from)?;
    verdict_cluster::archive::pack_folder(&mut packed, files).map_err(anyhow::Error::from)?;
    let bytes = packed.seek(std::io::SeekFrom::End(0)).map_err(anyhow::Error::from)?;
    packed.rewind().map_err(anyhow::Error::from)?;
    let mut transfer = OpenTransfer::begin(client, TransferPurpose::Model, Some(bytes))?;
    let staged = send_pieces(&mut transfer, &mut packed, bytes, output);
    transfer.finish_with(staged)
}

fn send_pieces(
    transfer: &mut OpenTransfer<'_>,
    packed: &mut File,
    bytes: u64,
    output: &Output,
) -> Result<Response, Failure> {
    let bar = output.progress(bytes, "sending the model");
    let mut offset = 0;
    while offset < bytes {
        let mut piece = Vec::new();
        let mut rest = Read::by_ref(packed).take(transfer.piece_bytes_max);
        let read = rest.read_to_end(&mut piece).map_err(anyhow::Error::from)?;
        if read == 0 {
            return Err(Failure::new("the packed folder became shorter"));
        }
        let data = BASE64.encode(&piece);
        transfer.send(offset, data)?;
        offset += read as u64;
        bar.set_position(offset);
    }
    transfer.stage()?;
    let json = transfer.wait_until_done()?.result;
    bar.finish_and_clear();
    Ok(Response { node_id: None, json })
}

/// Downloads a backup to a file.
pub fn download_backup(
    client: &mut dyn Client,
    file: File,
    output: &Output,
) -> Result<WrittenFile, Failure> {
    let mut transfer = OpenTransfer::begin(client, TransferPurpose::Backup, None)?;
    let fetched = fetch_pieces(&mut transfer, HashingWriter::new(file), output);
    transfer.finish_with(fetched)
}

fn fetch_pieces(
    transfer: &mut OpenTransfer<'_>,
    mut writer: HashingWriter,
    output: &Output,
) -> Result<WrittenFile, Failure> {
    let unwritable = |error: std::io::Error| {
        let reason = crate::error_text::io(&error);
        Failure::new(format!("the backup cannot be written: {reason}"))
    };
    let Finished { bytes, result } = transfer.wait_until_done::<BackupSummary>()?;
    let bar = output.progress(bytes, "fetching the backup");
    let mut offset = 0;
    while offset < bytes {
        let piece: DownloadedPiece = transfer.read(Some(offset))?.read()?;
        let data = BASE64.decode(piece.data).ok().filter(|data| !data.is_empty());
        let data = data.ok_or_else(|| Failure::new("the node sent a piece that is empty"))?;
        writer.write_all(&data).map_err(unwritable)?;
        offset += data.len() as u64;
        bar.set_position(offset);
    }
    bar.finish_and_clear();
    let written = writer.finish().map_err(unwritable)?;
    if written.sha256 != result.sha256 {
        return Err(Failure::new("what came is not what the node made: fetch it again"));
    }
    Ok(written)
}
