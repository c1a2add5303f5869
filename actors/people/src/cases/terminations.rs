//! Terminations: a unit's values go into a list, and the units that share one get cases.
//!
//! The list changes first and the book second, so a repeated request completes an interrupted one.

pub(crate) mod linked;
mod patches;
mod requests;

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_actors::links::{LinkFields, LinkPage};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::Sources;
use verdict_cluster::topic::{Senders, Topic};
use verdict_experiments::event::UnitId;
use verdict_journal::Place;

use crate::People;
use crate::cases::intake::check_started;
use crate::handle::Incoming;

/// The time for which a node may still compile the list of a termination.
const REVISION_TIMEOUT: Duration = Duration::from_secs(2);

/// The leader's question to a journal.
#[derive(Serialize, Deserialize)]
pub(crate) enum LinkRequest {
    Values { fields: LinkFields, unit: UnitId },
    Scan { fields: LinkFields, entries: BTreeSet<String>, from: Place, revision: u64 },
}

impl Topic for LinkRequest {
    type Feature = People;
    const NAME: &'static str = "links";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = LinkPage;

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<LinkPage, ClusterError> {
        check_started(incoming.cluster)?;
        let records = incoming.runtime.records();
        Ok(match self {
            Self::Values { fields, unit } => records.link_values(fields, unit).await?,
            Self::Scan { fields, entries, from, revision } => {
                // Until the node serves the list, it approves applicants that the search must find.
                incoming.runtime.wait_for_revision(revision, REVISION_TIMEOUT).await?;
                records.scan_links(fields, entries, from).await?
            }
        })
    }
}

/// Returns whether each journal is read at its owner. A copy may lack the last records.
const fn is_whole(sources: &Sources) -> bool {
    sources.silent.is_empty() && sources.uncovered.is_empty()
}
