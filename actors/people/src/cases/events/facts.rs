//! The leader's questions to journals for webhooks: the topic `events`.

use serde::{Deserialize, Serialize};
use verdict_actors::events::{DecisionFacts, Declines};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::Source;
use verdict_cluster::reading::{AskPart, Part};
use verdict_cluster::topic::{Senders, Topic};
use verdict_journal::{Cursor, Progress};

use super::Target;
use crate::People;
use crate::cases::intake::check_started;
use crate::handle::Incoming;

/// A question about the decisions of one journal. Its response has no input.
#[derive(Serialize, Deserialize)]
pub(crate) enum FactsRequest {
    /// Decisions by their ids. The progress of the response is empty.
    Named(Vec<u128>),
    /// The declines after a cursor.
    Declined(Declines, Option<Cursor>),
}

impl Topic for FactsRequest {
    type Feature = People;
    const NAME: &'static str = "events";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = (Vec<DecisionFacts>, Progress);

    fn senders(&self) -> Senders {
        Senders::Voters
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Self::Response, ClusterError> {
        check_started(incoming.cluster)?;
        let records = incoming.runtime.records();
        Ok(match self {
            Self::Named(ids) => (records.read_facts(ids).await?, Progress::default()),
            Self::Declined(wanted, from) => records.follow_declines(wanted, from).await?,
        })
    }
}

impl Target<'_> {
    pub(super) async fn ask(
        self,
        source: Source,
        request: FactsRequest,
    ) -> Result<(Vec<DecisionFacts>, Progress), ClusterError> {
        self.cluster.ask_part(self.runtime, Part::Other(source), request).await
    }
}
