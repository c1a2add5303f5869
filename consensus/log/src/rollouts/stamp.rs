//! A cheap test of whether the objects of some kinds have changed.
//!
//! Most revisions change a list or a flag. A reader that keeps a stamp parses its rollouts and jobs
//! again only when they change, so their number does not make other changes dearer.

use verdict_config::ObjectKind;

use crate::catalogue::Catalogue;

/// The state of some kinds. A put raises the revision, and a delete without one lowers the count.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Stamp {
    objects: usize,
    revision: u64,
}

impl Stamp {
    /// Returns the stamp of all objects of these kinds.
    #[must_use]
    pub fn of(catalogue: &Catalogue, kinds: &[ObjectKind]) -> Self {
        let objects = kinds.iter().flat_map(|kind| catalogue.of_kind(*kind));

        objects.fold(Self::default(), |stamp, object| Self {
            objects: stamp.objects + 1,
            revision: stamp.revision.max(object.revision),
        })
    }
}
