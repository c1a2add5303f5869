//! Duty of every member: to follow the doubles that its journals mark.
//!
//! It forwards the outcomes that came before a mark, and compares each double with its first decision.
//! All this can be repeated, so it stores no cursor, and reads the last day again after a start.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_actors::{Fingerprint, Handle};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_cluster::reading::{AskPart, Part};
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::time::DAY_MS;
use verdict_journal::{Cursor, DecisionId, Journal, JournalId, Place};
use verdict_supervision::clock;

use crate::Records;
use crate::copies::blocking;
use crate::handle::{Agent, Incoming};

/// The most doubles that wait for their comparison. The oldest give way.
const UNCOMPARED_MAX: usize = 4_096;

/// The request for the fingerprint of a decision.
#[derive(Serialize, Deserialize)]
pub(crate) enum FingerprintRequest {
    Of(u128),
}

impl Topic for FingerprintRequest {
    type Feature = Records;
    const NAME: &'static str = "fingerprints";
    type Response = Option<Fingerprint>;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let Self::Of(id) = self;
        Ok(incoming.runtime.outcomes().fingerprint(DecisionId(id)).await?)
    }
}

#[derive(Default)]
pub(crate) struct FollowDoubles {
    cursors: BTreeMap<JournalId, Cursor>,
    /// The doubles with their first decisions, and the journal of each.
    uncompared: BTreeMap<(DecisionId, DecisionId), JournalId>,
    /// The newest double that differs from its first decision, with the text of the alert.
    differing: Option<(DecisionId, String)>,
}

impl Duty for FollowDoubles {
    type Feature = Records;
    const NAME: &'static str = "doubles";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, Agent { cluster, runtime, .. }: &Agent) -> DutyResult {
        let mut result = Ok(Next::Period);
        for journal in runtime.journals().owned() {
            result = self.follow(cluster, runtime, journal).await.and(result);
        }
        // A journal may have gone back to its writer.
        let owned = runtime.journals().owned();
        self.uncompared.retain(|_, id| owned.iter().any(|journal| journal.id() == *id));

        self.compare(cluster, runtime).await?;
        self.differing.take_if(|(double, _)| double.at().0 + DAY_MS < clock::now().0);
        let text = self.differing.as_ref().map(|(_, text)| text.clone());
        runtime.journals().set_trouble("doubles_differ", text);
        result
    }
}

impl FollowDoubles {
    async fn follow(
        &mut self,
        cluster: &Records,
        runtime: &Handle,
        journal: Journal,
    ) -> Result<(), ClusterError> {
        let id = journal.id();
        let cursor = self.cursors.entry(id).or_insert_with(|| first_cursor(&journal));

        loop {
            let from = *cursor;
            let source = journal.clone();
            let (page, progress) = blocking(move || Ok(source.doubles_after(from)?)).await?;

            let pairs = page.into_iter().filter_map(|(double, first)| Some((double, first?)));
            let pairs: Vec<(DecisionId, DecisionId)> = pairs.collect();
            if !pairs.is_empty() {
                let doubles = pairs.iter().map(|(double, _)| *double).collect();
                cluster.forward_outcomes(&runtime.journals().open(id).await?, doubles).await?;
            }
            self.uncompared.extend(pairs.into_iter().map(|pair| (pair, id)));
            while self.uncompared.len() > UNCOMPARED_MAX {
                self.uncompared.pop_first();
            }

            *cursor = progress.next;
            if !progress.more {
                return Ok(());
            }
        }
    }

    /// Compares the doubles whose first nodes respond. The others wait for the next run.
    async fn compare(&mut self, cluster: &Records, runtime: &Handle) -> Result<(), ClusterError> {
        let mut silent = BTreeSet::new();

        for (double, first) in self.uncompared.clone().into_keys() {
            let node_id = u64::from(first.node());
            if silent.contains(&node_id) {
                continue;
            }

            let request = FingerprintRequest::Of(first.0);
            let earlier = if cluster.member_ids().contains(&node_id) {
                cluster.ask_part(runtime, Part::Member(node_id), request).await
            } else {
                Ok(None)
            };

            match earlier {
                Ok(Some(earlier)) => {
                    let later = runtime.outcomes().fingerprint(double).await?;
                    self.note_difference((first, earlier), (double, later));
                    self.uncompared.remove(&(double, first));
                }
                Ok(None) => _ = self.uncompared.remove(&(double, first)),
                Err(_) => {
                    silent.insert(node_id);
                }
            }
        }
        Ok(())
    }

    fn note_difference(
        &mut self,
        (first, earlier): (DecisionId, Fingerprint),
        (double, later): (DecisionId, Option<Fingerprint>),
    ) {
        let Some(how) = later.and_then(|later| describe_difference((earlier, later))) else {
            return;
        };

        tracing::warn!(%first, %double, how, "two decisions of one request id differ");
        let text = format!(
            "the decisions {first} and {double} have one request id, and only the first \
             counts, but {how}: check both in your application"
        );
        self.differing = self.differing.take().max(Some((double, text)));
    }
}

/// Returns the cursor before the last day of a journal.
fn first_cursor(journal: &Journal) -> Cursor {
    // A node that was down for long has its last frames in the segment before the active one.
    let last_sealed = Place::new(journal.places().end.segment().saturating_sub(1), 0);

    Cursor::at(journal.place_before(clock::now().0 - DAY_MS).min(last_sealed))
}

fn describe_difference((first, double): (Fingerprint, Fingerprint)) -> Option<&'static str> {
    if first.input != double.input {
        return Some("their inputs differ");
    }
    (first.outcome != double.outcome).then_some("their outcomes differ")
}
