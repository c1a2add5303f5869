//! The names in files, cases and reports. The node of the request reads them from the records, so
//! that no personal data goes to a leader in another region.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures::future::join_all;
use serde_json::Value as Json;
use tokio::time::{Instant, timeout_at};
use verdict_actors::Handle;
use verdict_api::{self as api, FileHit, FoundDecision, ScreeningList, UnitFile};
use verdict_cluster::ClusterError;
use verdict_cluster::audit::{Access, record_access};
use verdict_cluster::keys::Caller;
use verdict_cluster::order_format::DecisionRead;
use verdict_config::schema::DISMISSED_FIELD;
use verdict_decisions::CompiledFlow;
use verdict_decisions::decision::NameHit;
use verdict_records::units;
use verdict_rules::names::NameScratch;
use verdict_supervision::clock;

use super::requests::resolve_unit;
use crate::People;
use crate::cases::compute;
use crate::leader_calls::{LeaderCall, parse};

const PARALLEL_READS: usize = 4;
/// The time for reading records, well within the timeout of a request.
const READ_TIME: Duration = Duration::from_secs(3);
/// The newest records of a unit whose values are searched in other units.
const LINKED_RECORDS: usize = 100;

/// Decisions by their ids.
type Decisions = BTreeMap<String, FoundDecision>;

/// Returns the name at a position of a field with parties, a set or a text.
fn name_at(value: &Json, position: u32) -> Option<String> {
    let party = value.get(position as usize).unwrap_or(value);
    party.get("name").unwrap_or(party).as_str().map(str::to_owned)
}

/// Puts the party of each hit beside its entry in the present list.
fn compare(flow: &CompiledFlow, decisions: Decisions, hits: &mut [FileHit]) {
    let mut scratch = NameScratch::default();
    for (id, decision) in decisions {
        let mut input = decision.input.unwrap_or_default();
        input.remove(DISMISSED_FIELD);
        let present = flow.hits_and_gaps(&input, clock::now(), &mut scratch);

        for own in hits.iter_mut().filter(|own| own.hit.decision_id == id) {
            let found = present.iter().find(|found| found.hit.found.key == own.hit.id);
            own.name = input.get(&own.hit.field).and_then(|value| name_at(value, own.hit.party));
            own.comparison = found.map(|found| NameHit::of(&found.hit, false));
            own.current &= found.is_some();
        }
    }
}

impl People {
    /// Reads decisions in the order of `ids`, as many as this node can in [`READ_TIME`].
    async fn read_inputs(
        &self,
        runtime: &Handle,
        caller: &Caller,
        mut ids: Vec<String>,
    ) -> Decisions {
        let mut seen = BTreeSet::new();
        ids.retain(|id| seen.insert(id.clone()));

        let deadline = Instant::now() + READ_TIME;
        let read = DecisionRead::Summary { sees_sensitive: true };
        let mut decisions = Decisions::new();
        for chunk in ids.chunks(PARALLEL_READS) {
            let reading: Vec<_> = chunk
                .iter()
                .map(|id| self.records.read_decision(runtime, caller.proof(), id, read))
                .collect();
            let Ok(bodies) = timeout_at(deadline, join_all(reading)).await else { break };

            let bodies = bodies.into_iter().flatten();
            let found = bodies.flat_map(|body| serde_json::from_slice::<FoundDecision>(&body));
            decisions.extend(found.map(|decision| (decision.decision_id.clone(), decision)));
        }
        decisions
    }

    /// Adds the names and the comparisons to some hits of a flow.
    pub(crate) async fn name_hits(
        &self,
        runtime: &Handle,
        caller: &Caller,
        flow: &str,
        mut hits: Vec<FileHit>,
    ) -> Result<Vec<FileHit>, ClusterError> {
        let flow = runtime.serving().flows.get(flow).map(|served| Arc::clone(&served.flow));
        let Some(flow) = flow.filter(|_| !hits.is_empty()) else { return Ok(hits) };

        let ids = hits.iter().map(|own| own.hit.decision_id.clone()).collect();
        let decisions = self.read_inputs(runtime, caller, ids).await;
        let comparing = compute(move || {
            compare(&flow, decisions, &mut hits);
            hits
        });
        comparing.await
    }

    /// Returns the file of a unit.
    ///
    /// # Errors
    /// The caller is no reviewer, the unit is unknown, or this node is outside the flow's regions.
    pub async fn unit_file(
        &self,
        runtime: &Handle,
        caller: &Caller,
        flow: &str,
        choice: &api::UnitChoice,
    ) -> Result<UnitFile, ClusterError> {
        let call = LeaderCall::new(&api::UNIT_FILE, flow, choice);
        let mut file: UnitFile = parse(&self.ask_leader(runtime, Some(caller), call).await?)?;

        runtime.regions().check_flow_receiver(flow, self.node_id())?;
        let subject = format!("unit/{}", file.unit_hash);
        record_access(Some(self), runtime, caller, Access::SensitiveRead { subject }).await?;

        let ids: Vec<String> =
            file.parties.iter().chain(&file.links).map(|known| known.decision_id.clone()).collect();
        let decisions = self.read_inputs(runtime, caller, ids).await;
        for known in file.parties.iter_mut().chain(&mut file.links) {
            match decisions.get(&known.decision_id).and_then(|found| found.input.as_ref()) {
                Some(input) => known.value = input.get(&known.field).cloned().unwrap_or_default(),
                None => file.missing.push(format!("The value of {}.", known.field)),
            }
        }
        file.hits = self.name_hits(runtime, caller, flow, file.hits).await?;

        let unit = resolve_unit(runtime, &choice.unit)?;
        let reader = caller.for_case(flow);
        let page = (None, LINKED_RECORDS);
        file.linked = units::view(Some(&self.records), runtime, &reader, &unit, page).await?.linked;
        Ok(file)
    }

    /// Adds its unit to each hit of some reports, the newest report first.
    ///
    /// # Errors
    /// The audit fails.
    pub async fn name_units(
        &self,
        runtime: &Handle,
        caller: &Caller,
        flow: &str,
        list: &mut ScreeningList,
    ) -> Result<(), ClusterError> {
        let mut ids = Vec::new();
        for screening in &list.screenings {
            ids.extend(screening.hits.iter().map(|hit| hit.decision_id.clone()));
        }
        let decisions = self.read_inputs(runtime, caller, ids).await;

        if decisions.values().any(|decision| decision.unit_alias.is_some()) {
            let subject = format!("screenings/{flow}");
            record_access(Some(self), runtime, caller, Access::SensitiveRead { subject }).await?;
        }

        for hit in list.screenings.iter_mut().flat_map(|screening| &mut screening.hits) {
            if let Some(decision) = decisions.get(&hit.decision_id) {
                hit.unit.clone_from(&decision.unit);
                hit.unit_alias.clone_from(&decision.unit_alias);
            }
        }
        Ok(())
    }
}
