//! The evidence of all members about a rollout, and its recount.
//!
//! A member's word counts for its own decisions only. Its id, role and region come from the log, and
//! its reply is bounded before it is parsed.

use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_actors::placement::PlacedMember;
use verdict_actors::rollouts::tallies::{NodeTally, Recount};
use verdict_cluster::ClusterError;
use verdict_cluster::topic::{Senders, Topic};
use verdict_compiler::rollouts::health::{OverlayStatus, TripCause};
use verdict_config::definition::RolloutState;
use verdict_journal::Place;
use verdict_rollouts::evidence::{NodeEvidence, OpenBreaker, Tally};
use verdict_rollouts::proof::{POSITION_BYTES_MAX, Proof};

use crate::Automation;
use crate::handle::Incoming;

/// The most texts in the JSON of a tally. A short text can take 4 KiB once it is parsed.
const TALLY_TEXTS_MAX: usize = 8_192;
const MESSAGE_CHARS_MAX: usize = 400;
const WARNINGS_MAX: usize = 4;

/// The reports of the members about one run.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct GatheredRollout {
    /// The reports, by ascending node id.
    pub nodes: Vec<NodeReport>,
    /// Members without a valid report in time.
    pub silent: Vec<u64>,
}

/// The report of one member.
#[derive(Debug, Clone, PartialEq)]
pub struct NodeReport {
    /// The facts for the controller.
    pub evidence: NodeEvidence,
    /// Whether the member is a voter.
    pub voter: bool,
    /// The revision that it serves.
    pub revision: u64,
    /// Its overlay, once it serves this run.
    pub overlay: Option<OverlayStatus>,
    /// Losses of its evidence, for people.
    pub warnings: Vec<String>,
}

/// The requests about evidence.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) enum EvidenceRequest {
    Tally {
        key: String,
        run: u64,
        first_epoch: u32,
        last_epoch: u32,
    },
    Recount {
        #[serde(with = "verdict_cluster::wire::as_json")]
        proof: Box<Proof>,
        from: Place,
    },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum EvidenceResponse {
    Tally(Box<Reply>),
    Recount(Option<Recount>),
}

/// A report as its node sends it.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Reply {
    tally_json: String,
    position: String,
    incomplete: Option<String>,
    warnings: Vec<String>,
    revision: u64,
    overlay: Option<OverlayStatus>,
}

impl Topic for EvidenceRequest {
    type Feature = Automation;
    const NAME: &'static str = "evidence";
    type Response = EvidenceResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        let runtime = incoming.runtime;
        Ok(match self {
            Self::Tally { key, run, first_epoch, last_epoch } => {
                let NodeTally { tally, position, incomplete, warnings } =
                    runtime.rollouts().tally(run, first_epoch..=last_epoch).await?;
                EvidenceResponse::Tally(Box::new(Reply {
                    tally_json: serde_json::to_string(&tally).unwrap_or_default(),
                    position,
                    incomplete,
                    warnings,
                    revision: runtime.serving().revision,
                    overlay: runtime.rollouts().overlay_status(&key),
                }))
            }
            // A node that has missed an erasure must not read the unit's outcomes.
            Self::Recount { .. } if !incoming.cluster.may_read() => {
                return Err(ClusterError::refused("the node is still starting: try again"));
            }
            Self::Recount { proof, from } => {
                EvidenceResponse::Recount(runtime.rollouts().recount(*proof, from).await?)
            }
        })
    }
}

/// Shortens a message of another node, and removes what could control a terminal.
fn plain(message: &str) -> String {
    message.chars().filter(|letter| !letter.is_control()).take(MESSAGE_CHARS_MAX).collect()
}

impl Reply {
    /// Returns the report, unless no node could have counted it.
    fn into_report(self, member: &PlacedMember, run: u64) -> Option<NodeReport> {
        let is_position =
            self.position.bytes().all(|byte| byte.is_ascii_hexdigit() || byte == b'.');
        if !is_position || self.tally_json.matches('"').count() > 2 * TALLY_TEXTS_MAX {
            return None;
        }
        let tally = serde_json::from_str(&self.tally_json).ok().filter(Tally::is_possible)?;
        let overlay = (self.overlay.filter(|overlay| overlay.run == run)).map(|overlay| {
            OverlayStatus { failure: overlay.failure.as_deref().map(plain), ..overlay }
        });
        let breaker = overlay.as_ref().and_then(|OverlayStatus { breaker, .. }| {
            Some(OpenBreaker {
                since: breaker.open_since?,
                nan: breaker.cause == Some(TripCause::NonFinite),
            })
        });
        let is_short = self.position.len() <= POSITION_BYTES_MAX;
        let evidence = NodeEvidence {
            node_id: member.node_id,
            learner: !member.voter,
            region: member.region.clone(),
            tally,
            position: if is_short { self.position } else { String::new() },
            incomplete: self.incomplete.as_deref().map(plain),
            breaker,
        };
        let warnings = self.warnings.iter().take(WARNINGS_MAX).map(|text| plain(text)).collect();
        Some(NodeReport {
            evidence,
            voter: member.voter,
            revision: self.revision,
            overlay,
            warnings,
        })
    }
}

impl Automation {
    /// Asks all members at once for their evidence about the run and the epochs of a state.
    pub async fn gather_rollout(
        &self,
        runtime: &Handle,
        key: &str,
        state: &RolloutState,
        timeout: Duration,
    ) -> GatheredRollout {
        let nodes: Vec<u64> = self.placement().members().iter().map(|one| one.node_id).collect();
        let ask = |node: &u64| {
            tokio::time::timeout(timeout, self.rollout_report(runtime, *node, key, state))
        };
        let reports = join_all(nodes.iter().map(ask)).await;
        let mut gathered = GatheredRollout::default();
        for (node, report) in nodes.into_iter().zip(reports) {
            match report {
                Ok(Ok(report)) => gathered.nodes.push(report),
                Ok(Err(_)) | Err(_) => gathered.silent.push(node),
            }
        }
        gathered
    }

    /// Asks one member for its evidence about the run and the epochs of a state.
    pub(crate) async fn rollout_report(
        &self,
        runtime: &Handle,
        node_id: u64,
        key: &str,
        state: &RolloutState,
    ) -> Result<NodeReport, ClusterError> {
        let (run, first_epoch, last_epoch) = (state.run, state.evidence_from, state.epoch);
        let request = EvidenceRequest::Tally { key: key.to_owned(), run, first_epoch, last_epoch };
        let response = self.ask_evidence(runtime, node_id, request).await?;
        let report = match (response, self.placement().get(node_id)) {
            (EvidenceResponse::Tally(reply), Some(member)) => reply.into_report(member, run),
            _ => None,
        };
        report.ok_or_else(|| {
            metrics::counter!("verdict_evidence_missing_total", "reason" => "invalid").increment(1);
            ClusterError::unexpected_response()
        })
    }

    /// Lets a node count a page of its sums in a proof again. Returns `None` if its journal does not
    /// have the proof's position.
    ///
    /// # Errors
    /// The node is no member, does not respond, or cannot read its journal.
    pub async fn recount(
        &self,
        runtime: &Handle,
        node_id: u64,
        proof: Proof,
        from: Place,
    ) -> Result<Option<Recount>, ClusterError> {
        let request = EvidenceRequest::Recount { proof: Box::new(proof), from };
        match self.ask_evidence(runtime, node_id, request).await? {
            EvidenceResponse::Recount(page) => Ok(page),
            EvidenceResponse::Tally(_) => Err(ClusterError::unexpected_response()),
        }
    }

    /// Sends a request to a member, which may be this node.
    async fn ask_evidence(
        &self,
        runtime: &Handle,
        node_id: u64,
        request: EvidenceRequest,
    ) -> Result<EvidenceResponse, ClusterError> {
        if node_id == self.node_id() {
            request.handle(Incoming { from: node_id, cluster: self, runtime }).await
        } else {
            self.request(node_id, &request).await
        }
    }
}

#[cfg(test)]
mod tests {
    use verdict_rollouts::evidence::Sample;

    use super::*;

    fn json_with_epochs(epochs: u32) -> String {
        let mut tally = Tally::default();
        (0..epochs).for_each(|epoch| tally.add(&[], &Sample { epoch, ..Sample::default() }));
        serde_json::to_string(&tally).unwrap()
    }

    #[test]
    fn a_reply_is_bounded_and_cannot_subtract_from_other_nodes() {
        let member = PlacedMember { node_id: 4, voter: false, region: "eu".into() };
        let read = |tally_json| {
            let warnings = vec!["\u{1b}x".repeat(9_000); 9];
            Reply { tally_json, warnings, ..Reply::default() }.into_report(&member, 1)
        };
        let report = read(json_with_epochs(2)).unwrap();
        assert!(report.evidence.learner);
        assert_eq!(report.warnings, vec!["x".repeat(MESSAGE_CHARS_MAX); WARNINGS_MAX]);
        assert_eq!(read(json_with_epochs(2).replace("\"1:0", "\"-1:0")), None);
        assert_eq!(read(json_with_epochs(3_000)), None);
    }
}
