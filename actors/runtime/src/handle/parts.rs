//! The parts of the handle, one for each subject. Their methods are in the module of that name.

use std::sync::Arc;

use super::Handle;
use crate::core::RuntimeCore;

macro_rules! parts {
    ($($method:ident -> $part:ident: $subject:literal,)*) => {$(
        #[doc = concat!("The part of a [`Handle`] for ", $subject, ".")]
        #[derive(Clone, Copy)]
        pub struct $part<'a> {
            pub(super) handle: &'a Handle,
            pub(super) core: &'a Arc<RuntimeCore>,
        }

        impl Handle {
            #[doc = concat!("Returns the part for ", $subject, ".")]
            #[must_use]
            pub const fn $method(&self) -> $part<'_> {
                $part { handle: self, core: &self.core }
            }
        }
    )*};
}

parts! {
    changes -> Changes: "planning, checking and proposing change sets",
    experiments -> Experiments: "exposures, and the events of units",
    health -> Health: "readiness, staleness and status",
    job_access -> JobAccess: "jobs in higher crates that read a journal",
    journals -> Journals: "the journals of this node: its own, inherited ones and copies",
    models -> Models: "models and other blobs: staging, inference, suites and repair",
    outcomes -> Outcomes: "outcomes and erasures",
    records -> Records: "stored decisions: explanations, replays, searches and exports",
    regions -> Regions: "which data may go to which region",
    rollouts -> Rollouts: "challengers, and the evidence about them",
    windows -> Windows: "velocity windows: exchange, exact counts, filling and imports",
}
