//! The legal retention of flows, during which an erasure is refused as under a hold.

use serde::{Deserialize, Serialize};
use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::journals::{Source, Sources, sources};
use verdict_cluster::reading::{AskPart, Part};
use verdict_cluster::sightings::Contact;
use verdict_cluster::topic::{Incoming, Senders, Topic};
use verdict_config::definition::FlowDefinition;
use verdict_config::time::DAY_MS;
use verdict_config::{Code, ObjectKind, TimestampMs};
use verdict_consensus::Log;
use verdict_experiments::event::UnitId;
use verdict_supervision::clock;

use crate::Records;

/// The question for the time of a unit's newest decision in a flow.
#[derive(Serialize, Deserialize)]
pub(crate) struct LastDecided(String, UnitId);

impl Topic for LastDecided {
    type Feature = Records;
    const NAME: &'static str = "last_decided";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = Option<TimestampMs>;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_, Records>) -> Result<Self::Response, ClusterError> {
        Ok(incoming.runtime.records().last_decided(self.0, self.1).await?)
    }
}

impl Records {
    /// Returns the time of a unit's newest decision in a flow.
    ///
    /// # Errors
    /// A member that may have one does not respond, and no copy stands in for it.
    pub async fn last_decided(
        &self,
        runtime: &Handle,
        flow: &str,
        unit: &str,
    ) -> Result<Option<TimestampMs>, ClusterError> {
        self.last_decided_in(runtime, &sources(Some(self), runtime).await, flow, unit).await
    }

    async fn last_decided_in(
        &self,
        runtime: &Handle,
        sources: &Sources,
        flow: &str,
        unit: &str,
    ) -> Result<Option<TimestampMs>, ClusterError> {
        let Some(unit) = runtime.experiments().unit_id(unit) else { return Ok(None) };
        if let Some(node) = sources.uncovered.first() {
            let detail = format!(
                "Node {node} may have records of the unit, and does not respond. Try again."
            );
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }

        let mut last = None;
        for &source in &sources.found {
            let question = LastDecided(flow.to_owned(), unit);
            last = last.max(self.ask_part(runtime, Part::Other(source), question).await?);
        }
        Ok(last)
    }

    /// Returns whether a copy stands in for a member that may still decide, as during an upgrade.
    pub(crate) fn may_lag(&self, sources: &Sources, source: &Source) -> bool {
        let contact = self.sighting_of(source.journal).map(|sighting| sighting.contact);
        sources.silent.contains(&source.owner) && contact != Some(Contact::Ended)
    }

    pub(crate) async fn check_legal_retention(
        &self,
        runtime: &Handle,
        unit: &str,
    ) -> Result<(), ClusterError> {
        let catalogue = self.log().catalogue();
        let flows: Vec<FlowDefinition> =
            catalogue.of_kind(ObjectKind::Flow).flat_map(|it| it.parse()).collect();
        for FlowDefinition { flow, record, .. } in flows {
            let Some(days) = record.0.legal_days else { continue };
            let sources = sources(Some(self), runtime).await;
            let last = self.last_decided_in(runtime, &sources, &flow, unit).await?;

            let until = last.map(|last| TimestampMs(last.0 + i64::from(days) * DAY_MS));
            if let Some(until) = until
                && (clock::now() < until || !self.log().trusts_clock())
            {
                let detail = format!(
                    "The flow {flow} must keep the unit's records until {until} (record.legal_days)."
                );
                return Err(ClusterError::new(Code::UnitHeld, detail, false));
            }

            // The erasure would later reach that member, and destroy records that the flow must keep.
            if let Some(source) = sources.found.iter().find(|source| self.may_lag(&sources, source))
            {
                let detail = format!(
                    "Node {} does not respond and may still decide, so it may have records that the flow \
                     {flow} must keep (record.legal_days). Try again.",
                    source.owner
                );
                return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
            }
        }
        Ok(())
    }
}
