//! The results of verifications. They lie beside their backup, so that a new leader has them too.

use std::collections::BTreeSet;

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
fn result_object(id: &str, has_passed: bool) -> String {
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

    /// Lists the results, so that a backup without one costs no request.
    pub fn results(&self) -> Step<Results<'_>> {
        let names = self.data.list("backups/")?.into_iter().map(|object| object.name).collect();
        Ok(Results { places: self, names })
    }
}

/// The results that the store had at one listing.
pub(crate) struct Results<'a> {
    places: &'a Places,
    names: BTreeSet<String>,
}

impl Results<'_> {
    pub fn has_passed(&self, id: &str) -> bool {
        self.names.contains(&result_object(id, true))
    }

    /// Returns whether the last verification of a backup has failed.
    pub fn has_failed(&self, id: &str) -> bool {
        self.names.contains(&result_object(id, false))
    }

    /// Reads the last result for a backup. One that is corrupted counts as none.
    pub fn last(&self, id: &str) -> Step<Option<Verification>> {
        if !self.has_passed(id) && !self.has_failed(id) {
            return Ok(None);
        }
        match self.places.data.get(&result_object(id, !self.has_failed(id)), None) {
            Err(StoreError::Absent(_)) => Ok(None),
            bytes => Ok(serde_json::from_slice(&bytes?).ok()),
        }
    }
}
