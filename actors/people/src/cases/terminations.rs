//! Terminations: a unit's values go into a list, and the units that share one get cases.
//!
//! The list changes first and the book second, so a repeated request completes an interrupted one.

pub(crate) mod linked;
mod patches;
mod requests;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_actors::links::{LinkFields, LinkPage};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::{Source, sources};
use verdict_cluster::topic::{OlderForm, Senders, Topic};
use verdict_config::Code;
use verdict_consensus::FATES_SINCE;
use verdict_experiments::event::UnitId;
use verdict_journal::Place;

use crate::People;
use crate::cases::intake::check_started;
use crate::handle::Incoming;

/// The leader's question to a journal.
#[derive(Serialize, Deserialize)]
pub(crate) enum LinkRequest {
    Values { fields: LinkFields, unit: UnitId },
    Scan { fields: LinkFields, entries: BTreeSet<String>, from: Place },
}

impl OlderForm for LinkRequest {}

impl Topic for LinkRequest {
    type Feature = People;
    const NAME: &'static str = "links";
    const VERSION: u16 = 1;
    const SINCE: u16 = FATES_SINCE;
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
            Self::Scan { fields, entries, from } => {
                records.scan_links(fields, entries, from).await?
            }
        })
    }
}

/// Returns every journal or a copy of it, or fails.
async fn all_journals(cluster: &People, runtime: &Handle) -> Result<Vec<Source>, ClusterError> {
    let sources = sources(Some(cluster), runtime).await;
    let Some(node) = sources.uncovered.first() else { return Ok(sources.found) };

    let detail =
        format!("Node {node} may have records of the flow, and does not respond. Try again.");
    Err(ClusterError::new(Code::PeerUnreachable, detail, true))
}
