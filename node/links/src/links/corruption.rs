//! Corruption of one direction of a connection: dropped bytes, and a TLS record with a wrong
//! length.

use tokio::sync::broadcast;

use super::Corruption;

/// Size of a TLS record's header in bytes: one for the kind, two for the version, two for the
/// length.
const HEADER_BYTES: usize = 5;
/// Value added to the length of a record. The sum stays below TLS's limit.
const LONGER_BY: u16 = 0x0800;

/// Corruption of one direction of one connection.
pub struct StreamCorruption {
    asked: broadcast::Receiver<Corruption>,
    swallows: bool,
    /// Whether to lengthen the next record.
    lengthens: bool,
    records: Records,
}

/// Parser that finds the records in a stream.
#[derive(Default)]
struct Records {
    /// The received part of the current record's header.
    header: Vec<u8>,
    /// Remaining bytes of the current record's content.
    left: usize,
}

impl StreamCorruption {
    /// Creates an intact connection, which can be corrupted on request.
    pub fn new(asked: broadcast::Receiver<Corruption>) -> Self {
        Self { asked, swallows: false, lengthens: false, records: Records::default() }
    }

    /// Corrupts a piece if requested. Returns whether to drop it.
    pub fn swallows(&mut self, piece: &mut [u8]) -> bool {
        loop {
            match self.asked.try_recv() {
                Ok(Corruption::Swallow) => self.swallows = true,
                Ok(Corruption::LongerRecord) => self.lengthens = true,
                Err(broadcast::error::TryRecvError::Lagged(_)) => {}
                Err(_) => break,
            }
        }
        for byte in piece {
            if self.records.next(*byte) && self.lengthens && *byte & LONGER_HIGH == 0 {
                *byte |= LONGER_HIGH;
                self.lengthens = false;
            }
        }
        self.swallows
    }
}

/// Bit in the upper byte of a length that increases the length.
const LONGER_HIGH: u8 = (LONGER_BY >> 8) as u8;

impl Records {
    /// Processes the next byte of the stream. Returns whether it is the upper byte of a record's
    /// length.
    fn next(&mut self, byte: u8) -> bool {
        if self.left > 0 {
            self.left -= 1;
            return false;
        }
        self.header.push(byte);
        if self.header.len() == HEADER_BYTES {
            let length = u16::from_be_bytes([self.header[3], self.header[4]]);
            self.left = usize::from(length);
            self.header.clear();
        }
        self.header.len() == HEADER_BYTES - 1
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record(length: u16) -> Vec<u8> {
        let [high, low] = length.to_be_bytes();
        let mut bytes = vec![23, 3, 3, high, low];
        bytes.resize(HEADER_BYTES + usize::from(length), 0);
        bytes
    }

    #[test]
    fn one_record_gets_a_longer_length_and_the_others_stay() {
        let (sender, asked) = broadcast::channel(1);
        let mut stream_corruption = StreamCorruption::new(asked);
        let stream = [record(300), record(20), record(0), record(17)].concat();
        let mut first = stream.clone();
        assert!(
            !stream_corruption.swallows(&mut first[..7])
                && !stream_corruption.swallows(&mut first[7..])
        );
        assert_eq!(first, stream);
        sender.send(Corruption::LongerRecord).unwrap();
        let mut second = stream.clone();
        assert!(
            !stream_corruption.swallows(&mut second[..4])
                && !stream_corruption.swallows(&mut second[4..])
        );
        let changed: Vec<usize> =
            (0..stream.len()).filter(|at| stream[*at] != second[*at]).collect();
        assert_eq!(changed, [3]);
        assert_eq!(second[3], 1 | 8);
        sender.send(Corruption::Swallow).unwrap();
        assert!(stream_corruption.swallows(&mut second));
    }
}
