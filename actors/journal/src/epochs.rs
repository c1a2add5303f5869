//! The numbers of a folder's runs, by which members detect an old copy of it.

use std::path::Path;
use std::sync::atomic::AtomicBool;

use rand::Rng;
use verdict_disk::parse_text;
use verdict_disk::state_files::WINDOWS_EPOCH;

/// Maximum distance between an epoch and that of a later run. A random epoch of an older program is
/// this near with a chance of 2^-20.
const LATER_EPOCHS: u64 = 1 << 44;

/// The epochs of a folder's last run and of this one. Each run adds a random step, so the epoch in
/// a member's cursor shows whether the member has seen a run that the folder has not.
#[derive(Debug)]
pub struct Epochs {
    last: Option<u64>,
    pub current: u64,
    pub has_seen_later_run: AtomicBool,
}

impl Epochs {
    /// Chooses and stores the epoch of this run.
    pub fn begin(folder: &Path) -> Self {
        let last = WINDOWS_EPOCH.read(folder, parse_text::<u64>).intact();
        let random = rand::rng().next_u64();
        let next = last.map_or(random, |last| last.wrapping_add(1 + (random >> 32)));

        let stored = WINDOWS_EPOCH.write(folder, next.to_string().as_bytes());
        // The next start would take an epoch that is not stored for that of a lost run.
        let current = if stored.is_ok() { next } else { random };
        Self { last, current, has_seen_later_run: AtomicBool::new(false) }
    }

    /// Returns whether an epoch belongs to a run that this folder has not seen.
    pub fn is_of_lost_run(&self, epoch: u64) -> bool {
        let is_later = |last: u64| (1..LATER_EPOCHS).contains(&epoch.wrapping_sub(last));
        epoch != self.current && self.last.is_some_and(is_later)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_run_after_the_copy_counts_as_lost() {
        let [folder, copy] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let before = [(); 2].map(|()| Epochs::begin(folder.path()).current);
        std::fs::copy(folder.path().join(WINDOWS_EPOCH.name), copy.path().join(WINDOWS_EPOCH.name))
            .unwrap();
        let after = [(); 2].map(|()| Epochs::begin(folder.path()).current);

        let [whole, old] = [&folder, &copy].map(|it| Epochs::begin(it.path()));
        assert!(!before.iter().chain(&after).any(|epoch| whole.is_of_lost_run(*epoch)));
        assert!(!before.iter().chain([&old.current]).any(|epoch| old.is_of_lost_run(*epoch)));
        assert!(after.iter().all(|epoch| old.is_of_lost_run(*epoch)));
    }
}
