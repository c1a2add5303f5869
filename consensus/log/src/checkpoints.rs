//! Checkpoints: named values that the leader replicates beside the catalogue.
//!
//! They hold what the cluster computes, not what people configure. So a checkpoint makes no
//! revision, no history entry and no event for watchers, and the state hash leaves it out. Nodes
//! that have applied the same log index have the same checkpoints.
//!
//! Those of cases are small and many. They have their own map and their own limit, so that they
//! neither slow nor crowd out the others.

use std::sync::Arc;

use verdict_config::OrderedMap;

/// The longest value of a checkpoint in bytes.
pub const CHECKPOINT_BYTES_MAX: usize = 4 << 20;
/// The most bytes of all checkpoints together. Every node applies this limit to entries, so only a
/// new cluster version may change it.
pub const CHECKPOINTS_BYTES_MAX: usize = 256 << 20;
const NAME_BYTES_MAX: usize = 256;
/// What a checkpoint counts beside its value. It covers the name, and bounds the number of
/// checkpoints.
const OVERHEAD_BYTES: usize = 1 << 10;

/// The beginning of the names of the checkpoints that hold cases.
pub const CASE_PREFIX: &str = "case/";
const CASE_OVERHEAD_BYTES: usize = 64;

/// Names of checkpoints with their new values; `None` deletes one.
pub type CheckpointWrites = Vec<(String, Option<Arc<[u8]>>)>;

/// All checkpoints of a cluster. Cheap to clone.
#[derive(Clone, PartialEq, Default)]
pub struct Checkpoints {
    values: OrderedMap<String, Arc<[u8]>>,
    bytes: usize,
    cases: OrderedMap<String, Arc<[u8]>>,
    case_bytes: usize,
}

impl Checkpoints {
    /// Returns the value of a checkpoint.
    #[must_use]
    pub fn get(&self, name: &str) -> Option<&Arc<[u8]>> {
        let values = if name.starts_with(CASE_PREFIX) { &self.cases } else { &self.values };
        values.get(&name.to_owned())
    }

    /// Returns the checkpoints of cases, and the bytes that they count.
    #[must_use]
    pub const fn cases(&self) -> (&OrderedMap<String, Arc<[u8]>>, usize) {
        (&self.cases, self.case_bytes)
    }

    /// Iterates over names and values, by name and without those of cases.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &Arc<[u8]>)> {
        self.values.iter().map(|(name, value)| (name.as_str(), value))
    }

    /// Returns the bytes that count towards [`CHECKPOINTS_BYTES_MAX`].
    #[must_use]
    pub const fn bytes(&self) -> usize {
        self.bytes
    }

    /// Sets a checkpoint in this copy, or deletes it with `None`.
    ///
    /// # Errors
    /// A description of the exceeded limit. Nothing has changed.
    pub fn set(&mut self, name: &str, value: Option<Arc<[u8]>>) -> Result<(), String> {
        if name.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err(format!("the name of a checkpoint has 1 to {NAME_BYTES_MAX} bytes"));
        }
        let length = value.as_ref().map_or(0, |value| value.len());
        if length > CHECKPOINT_BYTES_MAX {
            return Err(format!(
                "the checkpoint {name} has {length} bytes, and the limit is {CHECKPOINT_BYTES_MAX}"
            ));
        }
        let (values, total, overhead) = match name.starts_with(CASE_PREFIX) {
            true => (&mut self.cases, &mut self.case_bytes, name.len() + CASE_OVERHEAD_BYTES),
            false => (&mut self.values, &mut self.bytes, OVERHEAD_BYTES),
        };
        let cost = |value: &Arc<[u8]>| value.len() + overhead;
        let before = values.get(&name.to_owned()).map_or(0, cost);
        let bytes = *total - before + value.as_ref().map_or(0, cost);
        if bytes > CHECKPOINTS_BYTES_MAX {
            return Err(format!(
                "with {name} all checkpoints have {bytes} bytes, and the limit is \
                 {CHECKPOINTS_BYTES_MAX}"
            ));
        }
        *total = bytes;
        match value {
            Some(value) => values.insert(name.to_owned(), value),
            None => {
                values.remove(&name.to_owned());
            }
        }
        Ok(())
    }

    /// Returns a copy with all of some writes.
    pub(crate) fn with(&self, writes: &CheckpointWrites) -> Result<Self, String> {
        let mut next = self.clone();
        writes.iter().try_for_each(|(name, value)| next.set(name, value.clone()))?;
        Ok(next)
    }
}

impl std::fmt::Debug for Checkpoints {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_map().entries(self.iter().map(|(name, value)| (name, value.len()))).finish()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn full_checkpoints_refuse_growth_and_accept_a_replacement() {
        let mut checkpoints = Checkpoints::default();
        assert!(checkpoints.set("a", Some(vec![0; CHECKPOINT_BYTES_MAX + 1].into())).is_err());
        assert!(checkpoints.set("", None).is_err());
        let longest: Option<Arc<[u8]>> = Some(vec![0; CHECKPOINT_BYTES_MAX].into());
        let fits = |number: &u32| checkpoints.set(&number.to_string(), longest.clone()).is_ok();
        assert_eq!((0..100).filter(fits).count(), 63);
        assert!(checkpoints.get("63").is_none());
        checkpoints.set("0", longest).unwrap();
        (0..100).for_each(|number| checkpoints.set(&number.to_string(), None).unwrap());
        assert_eq!(checkpoints, Checkpoints::default());
    }
}
