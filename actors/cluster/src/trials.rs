//! The topic `trials`: a member tries a changed flow with its recent requests, and responds with counts.

use serde::{Deserialize, Serialize};
use verdict_compiler::{FlowChange, TrialCounts};
use verdict_consensus::ProofV1;

use crate::topic::{Incoming, Senders, Topic};
use crate::{Cluster, ClusterError};

/// The request for a trial.
#[derive(Serialize, Deserialize)]
pub(crate) struct TrialRequest {
    pub change: FlowChange,
    /// The proof of the change's author. A learner needs one, because counts reveal something too.
    pub proof: Option<ProofV1>,
}

impl Topic for TrialRequest {
    type Feature = Cluster;
    const NAME: &'static str = "trials";
    type Response = TrialCounts;

    fn senders(&self) -> Senders {
        if self.proof.is_some() { Senders::Members } else { Senders::Voters }
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<TrialCounts, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        if let Some(proof) = self.proof {
            cluster.require_known_person(from, &proof.into())?;
        }
        Ok(runtime.changes().try_own_requests(self.change).await?)
    }
}
