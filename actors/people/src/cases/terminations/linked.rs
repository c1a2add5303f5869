//! The duty that opens cases for the units which share a value with a terminated one.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use verdict_actors::Handle;
use verdict_actors::links::LinkValue;
use verdict_api::LinkedCases;
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{DutyResult, LeaderDuty, Next};
use verdict_cluster::journals::{Sources, sources};
use verdict_cluster::reading::{AskPart, Part};
use verdict_config::ObjectKind;
use verdict_config::definition::FlowDefinition;
use verdict_consensus::Log;
use verdict_journal::{DecisionId, Place};
use verdict_supervision::clock;

use super::{LinkRequest, is_whole};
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

/// The linked units by their hashes.
#[derive(Default)]
struct Links {
    units: BTreeMap<String, Link>,
    is_complete: bool,
}

impl Links {
    fn add(&mut self, unit_hash: String, value: LinkValue) {
        if self.units.len() == LINKED_MAX && !self.units.contains_key(&unit_hash) {
            self.is_complete = false;
            return;
        }

        let link = self.units.entry(unit_hash).or_default();
        link.id = link.id.max(value.id);
        link.fields.insert(value.field);
    }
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
            let has_run = termination.is_some_and(|last| last.linked.is_some());
            if has_run && !is_whole(&sources) {
                continue;
            }

            // A search that fails must not hold up the others.
            let opened = self.open_cases(leader, &sources, search).await;
            result = result.and(opened.map(|()| Next::Period));
        }
        result
    }
}

impl FindLinked {
    async fn find(
        &self,
        cluster: &People,
        sources: &Sources,
        search: &LinkSearch,
    ) -> Result<Links, ClusterError> {
        let flow = &search.fields.flow;
        let book = cluster.book().await?;
        let known: BTreeSet<String> =
            search.cases.iter().filter_map(|id| book.case(*id)?.unit_hash).collect();
        check_room(&book)?;

        let revision = cluster.log().catalogue().revision();
        let mut links = Links { is_complete: is_whole(sources), ..Links::default() };
        for source in &sources.found {
            let mut next = Some(Place::default());
            while let Some(from) = next {
                let request = LinkRequest::Scan {
                    fields: search.fields.clone(),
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
                        links.add(unit_hash, value);
                    }
                }
            }
        }
        Ok(links)
    }

    async fn open_cases(
        &self,
        leader: &Leader,
        sources: &Sources,
        search: &LinkSearch,
    ) -> Result<(), ClusterError> {
        let cluster = &leader.cluster;
        let flow = &search.fields.flow;
        let object = leader.catalogue.find(ObjectKind::Flow, flow);
        let definition = object.and_then(|object| object.parse::<FlowDefinition>().ok());
        let queue = definition.as_ref().and_then(FlowDefinition::queue);
        let queue = queue.map(|queue| queue_of(&leader.catalogue, queue));

        let links = match queue {
            Some(_) => self.find(cluster, sources, search).await?,
            None => Links::default(),
        };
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
                let link = decision.unit_hash.as_ref().and_then(|unit| links.units.get(unit));
                let Some((queue, link)) = queue.as_ref().zip(link) else { continue };

                // Such a link joins no case, just like a new hit.
                decision.is_new_hit =
                    decision.unit_hash.as_ref().is_some_and(|unit| book.needs_own_case(unit, flow));
                let id = book.open_again(queue, decision, (Some(&termination.by), clock::now()));
                let Some(mut case) = id.and_then(|id| book.case(id)) else { continue };

                let fields = Vec::from_iter(link.fields.iter().map(String::as_str)).join(", ");
                let other = &search.decision_id;
                case.cause = Some(format!(
                    "It shares {fields} with the terminated unit of the decision {other}."
                ));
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
