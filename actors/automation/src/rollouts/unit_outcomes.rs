//! The copying of outcomes of units from another journal, so that they label this node's decisions.
//!
//! The request has a checked cursor. If that journal has lost its end, outcomes come again and none is
//! skipped. This node's journal ignores the repeats.

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::report_failed_step;
use verdict_cluster::reading::{AskPart, Part};
use verdict_cluster::topic::{Senders, Topic};
use verdict_experiments::event::TextHash;
use verdict_journal::{Cursor, PAGE_ROWS_MAX, UnitOutcomePage};

use crate::Automation;
use crate::handle::Incoming;

/// The most pages of outcomes from one member in a call.
const COPIED_PAGES_MAX: usize = 32;
const PAGE_TIMEOUT: Duration = Duration::from_secs(2);

/// The request for the outcomes of units that a journal has after a cursor.
#[derive(Serialize, Deserialize)]
pub(crate) enum UnitOutcomesRequest {
    Page { from: Cursor, names: BTreeSet<TextHash> },
}

impl Topic for UnitOutcomesRequest {
    type Feature = Automation;
    const NAME: &'static str = "unit_outcomes";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = UnitOutcomePage;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Self::Page { from, names } = self;
        incoming.runtime.regions().check_outcome_receiver(&names, incoming.from)?;

        // A node that has missed an erasure must not read the unit's outcomes.
        if !incoming.cluster.may_read() {
            return Err(ClusterError::refused("the node is still starting: try again"));
        }

        Ok(incoming.runtime.rollouts().unit_outcomes(from, names).await?)
    }
}

impl Automation {
    /// Copies a member's outcomes of units into the journal of `runtime`. Returns the next cursor in
    /// the member's journal, and whether that is its end.
    pub(crate) async fn copy_unit_outcomes(
        &self,
        runtime: &Handle,
        part: Part,
        mut from: Cursor,
        names: &BTreeSet<TextHash>,
    ) -> (Cursor, bool) {
        // `runtime` may read an inherited journal, and this member's part is its own one.
        let own = runtime.journals().open_own();

        for _ in 0..COPIED_PAGES_MAX {
            let request = UnitOutcomesRequest::Page { from, names: names.clone() };
            let fetching = self.ask_part(&own, part, request);
            let Ok(fetched) = tokio::time::timeout(PAGE_TIMEOUT, fetching).await else { break };
            let page = match fetched {
                Ok(page) => page,
                Err(error) => {
                    report_failed_step("fetching outcomes of units", &error);
                    break;
                }
            };

            let UnitOutcomePage { next, is_end, .. } = page;
            if page.outcomes.len() > PAGE_ROWS_MAX {
                break;
            }
            if let Err(error) = runtime.rollouts().copy_outcomes(page).await {
                report_failed_step("storing outcomes of units", &error.into());
                break;
            }

            if is_end {
                return (next, true);
            }
            if next == from {
                tracing::debug!(source = part.key(), "outcomes of units wait for a repair");
                break;
            }
            from = next;
        }

        metrics::counter!("verdict_evidence_missing_total", "reason" => "outcomes").increment(1);
        (from, false)
    }
}
