//! The times of receipt that the buckets of a key cover. By them, `send.lua` decides whether an erasure
//! deletes the buckets or keeps them.

const TIME_BYTES: usize = 6;
const TIME_MAX: i64 = (1 << (8 * TIME_BYTES)) - 1;

#[derive(Debug, Clone, Copy)]
pub(super) struct Receipts {
    pub oldest_ms: i64,
    newest_ms: i64,
}

impl Default for Receipts {
    fn default() -> Self {
        Self { oldest_ms: TIME_MAX, newest_ms: 0 }
    }
}

impl Receipts {
    /// Returns those of buckets that may have any time.
    pub(super) const fn unknown() -> Self {
        Self { oldest_ms: 0, newest_ms: TIME_MAX }
    }

    pub(super) fn add(&mut self, received_ms: i64) {
        let received_ms = received_ms.clamp(0, TIME_MAX);
        self.oldest_ms = self.oldest_ms.min(received_ms);
        self.newest_ms = self.newest_ms.max(received_ms);
    }

    pub(super) fn put(self, bytes: &mut Vec<u8>) {
        bytes.extend(&self.oldest_ms.to_le_bytes()[..TIME_BYTES]);
        bytes.extend(&self.newest_ms.to_le_bytes()[..TIME_BYTES]);
    }

    pub(super) fn take(bytes: &mut &[u8]) -> Option<Self> {
        Some(Self { oldest_ms: take_time(bytes)?, newest_ms: take_time(bytes)? })
    }
}

fn take_time(bytes: &mut &[u8]) -> Option<i64> {
    let mut word = [0; 8];
    word[..TIME_BYTES].copy_from_slice(bytes.split_off(..TIME_BYTES)?);
    Some(i64::from_le_bytes(word))
}
