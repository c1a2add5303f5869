//! The duty that opens cases for the units which share a value with a terminated one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use verdict_actors::Handle;
use verdict_actors::links::{LinkFields, LinkValue};
use verdict_api::LinkedCases;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_cluster::journals::{Sources, sources};
use verdict_cluster::reading::{AskPart, Part};
use verdict_config::definition::QueueDefinition;
use verdict_consensus::Log;
use verdict_decisions::CompiledFlow;
use verdict_journal::{DecisionId, Place};
use verdict_supervision::clock;

use super::{LinkRequest, REVISION_TIMEOUT, is_whole};
use crate::People;
use crate::case_book::terminations::LinkSearch;
use crate::cases::intake::{check_room, look_up};
use crate::cases::queue_of;
use crate::cases::upkeep::drop_erased;
use crate::handle::{Agent, Leader};

/// The most cases of one search. More units share a value such as the address of an agent.
const LINKED_MAX: usize = 1_000;

pub(crate) struct FindLinked(Handle);

/// The newest record of a unit with a shared value, and the fields of all such values.
#[derive(Default)]
struct Link {
    id: u128,
    fields: BTreeSet<String>,
}

/// A flow in which a search opens cases.
struct SearchedFlow {
    fields: LinkFields,
    queue: QueueDefinition,
}

/// The linked units by their flows and hashes.
#[derive(Default)]
struct Links {
    units: BTreeMap<(String, String), Link>,
    is_complete: bool,
}

impl Links {
    fn add(&mut self, unit: (String, String), value: LinkValue) {
        if self.units.len() == LINKED_MAX && !self.units.contains_key(&unit) {
            self.is_complete = false;
            return;
        }

        let link = self.units.entry(unit).or_default();
        link.id = link.id.max(value.id);
        link.fields.insert(value.field);
    }
}

/// Returns the fields that another flow than the terminated unit's compares with the list.
fn fields_in_other_flow(flow: &CompiledFlow, list: Option<&str>) -> Vec<String> {
    let definition = flow.definition();
    // The rules stop a merchant's next payment, and its earlier customers need no case.
    let decides_payments =
        definition.stated_amount_field().is_some() && definition.monitoring().is_none();
    if decides_payments || definition.is_shadow() {
        return Vec::new();
    }

    let lookups = flow.list_lookups().filter(|(name, _)| Some(*name) == list);
    let fields: BTreeSet<&str> = lookups.map(|(_, field)| field).collect();
    fields.into_iter().map(str::to_owned).collect()
}

impl LeaderDuty for FindLinked {
    type Feature = People;
    const NAME: &'static str = "links";
    const PERIOD: Duration = Duration::from_millis(250);

    fn new(agent: &Agent) -> Self {
        Self(agent.runtime.clone())
    }

    async fn run(&mut self, leader: &Leader) -> DutyResult {
        let mut result = Ok(Next::Change);
        if !leader.cluster.has_cases() {
            return result;
        }

        let book = leader.cluster.book().await?;
        let searches = book.link_searches();
        if searches.is_empty() {
            return result;
        }

        let sources = sources(Some(&leader.cluster), &self.0).await;
        for search in &searches {
            let termination = book.termination(&search.unit_hash, &search.fields.flow);
            let has_run = termination.as_ref().is_some_and(|last| last.linked.is_some());
            if has_run && !is_whole(&sources) {
                continue;
            }

            // A search that fails must not hold up the others.
            let list = termination.and_then(|last| last.list);
            let opened = self.open_cases(leader, &sources, search, list.as_deref()).await;
            result = result.and(opened.map(|()| Next::Period));
        }
        result
    }
}

impl FindLinked {
    /// Returns the terminated unit's flow, and then the others that look up its list.
    async fn choose_flows(
        &self,
        leader: &Leader,
        own: &LinkFields,
        list: Option<&str>,
    ) -> Result<Vec<SearchedFlow>, ClusterError> {
        let state = self.0.wait_for_revision(leader.catalogue.revision(), REVISION_TIMEOUT).await?;

        let mut flows = Vec::new();
        for (name, served) in state.flows.iter() {
            let Some(queue) = served.flow.definition().queue() else { continue };
            let names = if *name == own.flow {
                own.names.clone()
            } else {
                fields_in_other_flow(&served.flow, list)
            };
            if !names.is_empty() {
                let fields = LinkFields { flow: name.clone(), names, key: own.key.clone() };
                flows.push(SearchedFlow { fields, queue: queue_of(&leader.catalogue, queue) });
            }
        }
        flows.sort_by_key(|searched| searched.fields.flow != own.flow);
        Ok(flows)
    }

    /// Adds the linked units of one flow to `links`.
    async fn find(
        &self,
        cluster: &People,
        sources: &Sources,
        search: &LinkSearch,
        fields: &LinkFields,
        links: &mut Links,
    ) -> Result<(), ClusterError> {
        let flow = &fields.flow;
        let book = cluster.book().await?;
        let cases = search.cases.iter().filter_map(|id| book.case(*id));
        let known: BTreeSet<String> =
            cases.filter(|case| case.flow == *flow).filter_map(|case| case.unit_hash).collect();
        check_room(&book)?;

        let revision = cluster.log().catalogue().revision();
        for source in &sources.found {
            let mut next = Some(Place::default());
            while let Some(from) = next {
                let request = LinkRequest::Scan {
                    fields: fields.clone(),
                    entries: search.entries.clone(),
                    from,
                    revision,
                };
                let page = cluster.ask_part(&self.0, Part::Other(*source), request).await?;
                links.is_complete &= !page.has_gap;
                next = page.next;

                for value in page.values {
                    let unit_hash = hex::encode(value.unit.0);
                    if !known.contains(&unit_hash) && !book.is_terminated(&unit_hash, flow) {
                        links.add((flow.clone(), unit_hash), value);
                    }
                }
            }
        }
        Ok(())
    }

    async fn open_cases(
        &self,
        leader: &Leader,
        sources: &Sources,
        search: &LinkSearch,
        list: Option<&str>,
    ) -> Result<(), ClusterError> {
        let cluster = &leader.cluster;
        let flow = &search.fields.flow;
        let flows = self.choose_flows(leader, &search.fields, list).await?;

        // Without a queue of its own flow, the search leaves that flow's links out.
        let has_own = flows.iter().any(|searched| searched.fields.flow == *flow);
        let mut links = Links { is_complete: has_own && is_whole(sources), ..Links::default() };
        for searched in &flows {
            self.find(cluster, sources, search, &searched.fields, &mut links).await?;
        }
        let ids = links.units.values().map(|link| DecisionId(link.id)).collect();
        let mut decisions = look_up(cluster, &self.0, ids, None).await.complete()?;

        let opening = cluster.change_book(|book| {
            // The unit may have been reinstated, erased or terminated again meanwhile.
            let is_wanted = book.link_search(&search.unit_hash, flow).as_ref() == Some(search);
            let termination = book.termination(&search.unit_hash, flow).filter(|_| is_wanted);
            let Some(mut termination) = termination else { return Ok(()) };

            let mut cases = search.cases.clone();
            drop_erased(&self.0, &mut decisions);
            for mut decision in decisions {
                let Some(unit) = decision.unit_hash.clone() else { continue };
                let link = links.units.get(&(decision.flow.clone(), unit.clone()));
                let searched = flows.iter().find(|searched| searched.fields.flow == decision.flow);
                let Some((searched, link)) = searched.zip(link) else { continue };

                // Such a link joins no case, just like a new hit.
                decision.is_new_hit = book.needs_own_case(&unit, &decision.flow);
                let opener = (Some(termination.by.as_str()), clock::now());
                let id = book.open_again(&searched.queue, decision, opener);
                let Some(mut case) = id.and_then(|id| book.case(id)) else { continue };

                let fields = Vec::from_iter(link.fields.iter().map(String::as_str)).join(", ");
                // A key that is limited to the case's flow reads the cause too.
                let other = if case.flow == *flow {
                    format!("the terminated unit of the decision {}", search.decision_id)
                } else {
                    format!("a terminated unit on the list {}", list.unwrap_or_default())
                };
                case.cause = Some(format!("It shares {fields} with {other}."));
                book.put(&case);
                cases.push(case.id);
            }

            cases.sort_unstable();
            termination.linked =
                Some(LinkedCases { cases: cases.clone(), is_complete: links.is_complete });
            book.settle_termination(&search.unit_hash, flow, termination);

            // The search repeats when all members respond.
            if !is_whole(sources) {
                book.put_link_search(&LinkSearch { cases, ..search.clone() });
            }
            Ok(())
        });
        opening.await
    }
}
