//! Gaps in the revision numbers of a cluster that was restored from an older state.
//!
//! A restored cluster cannot determine the last revision of its predecessor. It therefore continues
//! at the next multiple of [`REVISION_STEP`], so that no revision names two states. A client that
//! sends a revision inside the gap got it from the predecessor, and must read again.

use super::Catalogue;
use crate::error::ChangeRejected;

/// A restored cluster continues at the next multiple of this number.
pub const REVISION_STEP: u64 = 1_000_000;
/// The most gaps that are kept. The oldest are dropped first.
const GAPS_MAX: usize = 1_000;

/// A range of revisions that this cluster never made. Both ends are outside the gap.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RevisionGap {
    /// The revision of the restored state.
    pub after: u64,
    /// The revision of the first change after the restore.
    pub from: u64,
}

impl Catalogue {
    /// Makes the next change of a restored cluster use the next multiple of [`REVISION_STEP`]. The
    /// state keeps its revision.
    pub(crate) fn skip_revisions_after_restore(&mut self) {
        let after = self.revision;
        // A cluster in between may already have used the revision that this state reserves for its
        // next change.
        let used = after.max(self.next_revision().saturating_sub(1));
        let used = if used > after { used.saturating_add(1) } else { used };
        let from = (used / REVISION_STEP).saturating_add(1).saturating_mul(REVISION_STEP);
        self.gaps.retain(|gap| gap.after != after);
        self.gaps.push(RevisionGap { after, from });
        let over = self.gaps.len().saturating_sub(GAPS_MAX);
        self.gaps.drain(..over);
    }

    /// Returns the revision of the next change.
    #[must_use]
    pub fn next_revision(&self) -> u64 {
        match self.gaps.last() {
            Some(gap) if gap.after == self.revision => gap.from,
            _ => self.revision.saturating_add(1),
        }
    }

    /// Returns the revision that a revision followed.
    pub(crate) fn revision_before(&self, revision: u64) -> u64 {
        let gap = self.gaps.iter().find(|gap| gap.from == revision);
        gap.map_or(revision.saturating_sub(1), |gap| gap.after)
    }

    /// Returns whether a revision was made before this cluster was restored.
    #[must_use]
    pub fn is_before_restore(&self, revision: u64) -> bool {
        self.gaps.last().is_some_and(|gap| revision <= gap.after)
    }

    /// Rejects a revision inside a gap, because another cluster made it.
    ///
    /// # Errors
    /// [`ChangeRejected::ForeignRevision`].
    pub fn check_revision_exists(&self, revision: u64) -> Result<(), ChangeRejected> {
        let contains_revision = |gap: &&RevisionGap| revision > gap.after && revision < gap.from;
        match self.gaps.iter().find(contains_revision) {
            Some(RevisionGap { after, from }) => {
                Err(ChangeRejected::ForeignRevision { revision, after: *after, from: *from })
            }
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restored_cluster_continues_at_the_next_multiple() {
        let mut catalogue = Catalogue::default();
        assert_eq!(catalogue.next_revision(), 1);
        assert!(!catalogue.is_before_restore(0));
        let mut continued = |revision| {
            catalogue.revision = revision;
            catalogue.skip_revisions_after_restore();
            catalogue.next_revision()
        };
        assert_eq!(continued(3), 1_000_000);
        // A second restore before any change: the cluster in between may have made revision
        // 1,000,000.
        assert_eq!(continued(3), 2_000_000);
        assert_eq!(continued(2_000_000), 3_000_000);
        assert_eq!(continued(3_999_999), 4_000_000);
        for (revision, made) in [
            (3, true),
            (4, false),
            (1_000_000, false),
            (2_000_000, true),
            (2_000_001, false),
            (3_000_000, true),
            (3_999_999, true),
            (4_000_001, true),
        ] {
            assert_eq!(catalogue.check_revision_exists(revision).is_ok(), made, "{revision}");
        }
        for step in 1..2_000 {
            catalogue.revision = 4_000_000 + step;
            catalogue.skip_revisions_after_restore();
        }
        assert_eq!(catalogue.gaps.len(), GAPS_MAX);
    }

    #[test]
    fn raising_the_version_makes_no_revision_inside_a_gap() {
        let mut catalogue = Catalogue::default().at_version(2);
        catalogue.revision = 3;
        catalogue.skip_revisions_after_restore();
        crate::migrations::state::raise(&mut catalogue, 3, 0);
        assert!(catalogue.is_before_restore(3) && !catalogue.is_before_restore(1_000_000));
        assert_eq!((catalogue.revision, catalogue.next_revision()), (1_000_000, 1_000_001));
        for (revision, made) in [(3, true), (4, false), (1_000_000, true), (1_000_001, true)] {
            assert_eq!(catalogue.check_revision_exists(revision).is_ok(), made, "{revision}");
        }
        // A raise that does not change rule evaluation makes no revision. The gap remains for the
        // next change.
        catalogue.skip_revisions_after_restore();
        crate::migrations::state::raise(&mut catalogue, 4, 0);
        assert_eq!((catalogue.revision, catalogue.next_revision()), (1_000_000, 2_000_000));
    }
}
