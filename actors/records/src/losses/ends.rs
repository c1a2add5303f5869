//! The newest records of a journal whose owner is gone, which its copy may lack.

use verdict_actors::journals::CopyInfo;
use verdict_cluster::ClusterError;
use verdict_cluster::sightings::{Contact, Sighting};
use verdict_config::TimestampMs;
use verdict_journal::{JournalId, Place};
use verdict_supervision::clock::now;

use super::Loss;
use crate::Records;

/// The margin of a time that this node's clock gives for the records of another node.
const CLOCK_MARGIN_MS: i64 = 60_000;

impl Records {
    /// Returns what a copy with this end lacks, or may lack, if the journal's owner never returns.
    pub(crate) fn lost_end(&self, id: JournalId, owner: u64, end: Place) -> Option<Loss> {
        let sighting = self.sighting_of(id).filter(|it| it.owner == owner);
        let unknown = |cause: &str, since| Loss {
            is_certain: false,
            since,
            ..Loss::new(id, "the newest records", format!("node {owner} {cause}"))
        };
        if owner != u64::from(id.node()) {
            // An heir adds only outcomes.
            let loss = unknown("had written more than the copy has", None);
            let part = format!("the newest outcomes at node {owner}");
            return sighting.filter(|it| end < it.end).map(|_| Loss { part, ..loss });
        }
        let Some(Sighting { end: seen, at, contact, is_resting, .. }) = sighting else {
            return Some(unknown("has not responded since the holder of its copy started", None));
        };
        let since = Some(TimestampMs(at.0.saturating_sub(CLOCK_MARGIN_MS)));
        match contact {
            _ if end < seen => Some(Loss {
                is_certain: true,
                ..unknown("had written more than the copy has", None)
            }),
            Contact::CutOff => Some(unknown("was cut off, and may have gone on deciding", since)),
            // A node that stops in order, or is idle, has shown its last end.
            _ if end > seen || !is_resting => {
                Some(unknown("was still deciding when its pushes ended", since))
            }
            Contact::Responding | Contact::Unclear | Contact::Ended => None,
        }
    }

    /// Names the newest records that a copy lacks. Its holder calls this before it inherits the journal.
    pub(crate) async fn report_lost_end(&self, copy: &CopyInfo) -> Result<(), ClusterError> {
        // `recover` has named the ends of the journals of an earlier cluster.
        if copy.owner.cluster != self.cluster_id() {
            return Ok(());
        }
        let Some(loss) = self.lost_end(copy.id, copy.owner.node, copy.end) else { return Ok(()) };
        let until = Some(TimestampMs(now().0.saturating_add(CLOCK_MARGIN_MS)));
        self.report_loss(Loss { until, ..loss }).await
    }
}
