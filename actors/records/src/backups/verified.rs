//! The results of verifications. They lie beside their backup, so that a new leader has them too.

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_store::StoreError;

use super::places::{Places, Step};

/// The result of one verification.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Verification {
    pub backup: String,
    pub at: TimestampMs,
    /// The first fault that it found.
    pub fault: Option<String>,
}

/// Returns the object with the last success, or with a failure after it. A failure of the store must
/// not undo a success, which protects the backup from rotation.
pub(crate) fn result_object(id: &str, has_passed: bool) -> String {
    format!("backups/{id}/{}.json", if has_passed { "verified" } else { "failed" })
}

impl Places {
    pub fn put_verification(&self, result: &Verification) -> Step<()> {
        let (id, has_passed) = (&result.backup, result.fault.is_none());
        self.data.put(&result_object(id, has_passed), &serde_json::to_vec(result)?)?;
        if has_passed {
            self.data.delete(&result_object(id, false))?;
        }
        Ok(())
    }

    /// Returns the last result for a backup. One that is corrupted counts as none.
    pub fn last_verification(&self, id: &str) -> Step<Option<Verification>> {
        for has_passed in [false, true] {
            match self.data.get(&result_object(id, has_passed), None) {
                Err(StoreError::Absent(_)) => {}
                bytes => return Ok(serde_json::from_slice(&bytes?).ok()),
            }
        }
        Ok(None)
    }

    /// Returns when a backup passed its last verification.
    pub fn verified_at(&self, id: &str) -> Step<Option<TimestampMs>> {
        Ok(self.last_verification(id)?.filter(|it| it.fault.is_none()).map(|it| it.at))
    }
}
