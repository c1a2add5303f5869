//! The doubts about window counts, as losses that an operator can accept.

use verdict_actors::LostEvents;
use verdict_cluster::ClusterError;
use verdict_config::TimestampMs;
use verdict_consensus::Log;
use verdict_supervision::clock;

use super::{Loss, LossKind};
use crate::handle::Agent;

fn possible_loss(agent: &Agent, part: String, cause: &str) -> Loss {
    let journal = agent.runtime.journals().current().id();
    Loss { kind: LossKind::Counts, is_certain: false, ..Loss::new(journal, part, cause) }
}

/// Names the doubt about the counts of inherited journals, and ends its mark after the acceptance.
pub(super) async fn follow_inherited_doubt(
    agent: &Agent,
    until: TimestampMs,
) -> Result<(), ClusterError> {
    let cause = "a window may lack some of their records, or count them twice. `verdict status` names \
                 it, and another `over` or `where` counts it anew";
    let loss =
        possible_loss(agent, format!("window counts of inherited journals until {until}"), cause);

    if agent.cluster.ledger().has_accepted(&loss) {
        return Ok(agent.runtime.windows().accept_inherited_doubt(until.0).await?);
    }
    agent.cluster.report_loss(loss).await
}

/// The doubt about the counts that Valkey has kept of lost records.
#[derive(Default)]
pub(super) struct ValkeyDoubt {
    /// The last time at which its loss was not accepted yet. A later event may have followed the acceptance.
    unaccepted_ms: i64,
}

impl ValkeyDoubt {
    /// Names the doubt, and ends its mark after the acceptance.
    pub async fn follow(&mut self, agent: &Agent, lost: LostEvents) -> Result<(), ClusterError> {
        let Agent { cluster, runtime, .. } = agent;
        let Some(opened) = lost.valkey_doubt_opened_ms.map(TimestampMs) else { return Ok(()) };

        let cause = match lost.resends_until_ms.map(TimestampMs) {
            Some(until) => format!(
                "resends after a restore may count twice. Accept this once all are done. For exact \
                 counts, first empty Valkey and import the lost events. New traffic can reopen it \
                 until {until}: if so, accept it after that time"
            ),
            None => {
                "busy keys may count resends of a removed node's lost requests twice, or not at \
                     all. Accept this once all are done. For exact counts, first empty Valkey, if \
                     the records reach back as far as the windows"
                    .to_owned()
            }
        };
        let loss = possible_loss(agent, format!("window counts in Valkey since {opened}"), &cause);

        // This node's list of losses is as old as its last contact with the leader.
        let age_ms = i64::try_from(cluster.log().time_since_contact().as_millis());
        let listed_ms = clock::now().0.saturating_sub(age_ms.unwrap_or(i64::MAX));

        if cluster.ledger().has_accepted(&loss) {
            let covered = TimestampMs(self.unaccepted_ms.max(opened.0));
            return Ok(runtime.windows().accept_valkey_doubt(opened, covered).await?);
        }

        self.unaccepted_ms = listed_ms;
        cluster.report_loss(loss).await
    }
}
