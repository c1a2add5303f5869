//! The leader's handlers that terminate and reinstate a unit.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use tokio::time::{Instant, sleep};
use verdict_actors::links::{LinkFields, LinkPage};
use verdict_api::{
    ReinstateRequest, Reinstatement, Role, TerminateRequest, Termination, TerminationResult,
};
use verdict_cluster::ClusterError;
use verdict_cluster::journals::sources;
use verdict_cluster::reading::{AskPart, Part};
use verdict_config::definition::{ListEntry, ListPatch, ListRows, QueueDefinition};
use verdict_config::time::DAY_MS;
use verdict_config::{Code, NormalForm, ObjectKind, TimestampMs};
use verdict_consensus::guards::check_listing;
use verdict_consensus::{Change, Log};
use verdict_decisions::CompiledFlow;
use verdict_experiments::event::UnitId;
use verdict_journal::DecisionId;
use verdict_supervision::clock;

use super::{LinkRequest, is_whole, patches};
use crate::case_book::Book;
use crate::case_book::notes::Watch;
use crate::case_book::terminations::LinkSearch;
use crate::cases::delivery::change_list;
use crate::cases::entries::list_key_id;
use crate::cases::queue_of;
use crate::cases::upkeep::is_erased;
use crate::errors::{absent, invalid};
use crate::leader_calls::{Answer, Asked, reply};

/// The list among several of a queue.
const LIST_DEFAULT: &str = "terminated";
const DAYS_DEFAULT: i64 = 1_825;
const DAYS_MAX: i64 = 36_500;
const REASON_CHARS_MAX: usize = 200;
/// The time for which a response waits for the new list, and again for the cases of linked units.
const EFFECT_TIMEOUT: Duration = Duration::from_millis(1_500);
const POLL_INTERVAL: Duration = Duration::from_millis(25);

/// The unit of a request, with its flow.
struct Subject {
    flow: Arc<CompiledFlow>,
    /// The flow's queue, or one without a name and lists.
    queue: QueueDefinition,
    unit: UnitId,
    unit_hash: String,
}

/// A list as the leader has it.
struct StoredList {
    name: String,
    revision: u64,
    rows: ListRows,
}

impl Subject {
    fn choose_list(&self, named: Option<&str>) -> Result<Option<&str>, ClusterError> {
        let lists = &self.queue.lists;
        if named.is_none() && lists.len() <= 1 {
            return Ok(lists.first().map(String::as_str));
        }

        let found = lists.iter().find(|list| list.as_str() == named.unwrap_or(LIST_DEFAULT));
        found.map(|list| Some(list.as_str())).ok_or_else(|| {
            invalid(format!("Set `list` to one of the `lists` of the flow's queue: {lists:?}."))
        })
    }

    fn choose_fields(
        &self,
        list: Option<&str>,
        named: &[String],
        key: String,
    ) -> Result<LinkFields, ClusterError> {
        let mut names = Vec::new();
        for (name, field) in self.flow.listable_fields() {
            let is_default = field.normalise.is_some_and(|form| form != NormalForm::Html)
                || self.flow.has_names_in(name)
                || list.is_some_and(|list| self.flow.looks_up(list, name));
            if named.iter().any(|wanted| wanted == name) || (named.is_empty() && is_default) {
                names.push(name.to_owned());
            }
        }
        let unit = self.flow.definition().unit.clone().filter(|unit| !names.contains(unit));
        names.extend(unit);

        match named.iter().find(|name| !names.contains(name)) {
            Some(name) => {
                Err(invalid(format!("The flow has no string, symbol, set or parties {name:.64}.")))
            }
            None => Ok(LinkFields { flow: self.flow.name().to_string(), names, key }),
        }
    }

    /// Describes each way in which the flow would let the unit or a linked one pass.
    fn find_gaps(&self, termination: &Termination) -> Vec<String> {
        let Some(list) = &termination.list else {
            let advice = "Nothing is listed, so new applications pass: name a list in `lists` of the \
                flow's `review.queue`, and terminate the unit again.";
            return vec![advice.to_owned()];
        };

        let unread = termination.fields.iter().filter(|field| !self.flow.looks_up(list, field));
        unread
            .map(|field| {
                format!(
                    "No rule has listed({list:?}, {field}), so that field stops no application."
                )
            })
            .collect()
    }
}

fn read_reason(reason: Option<&str>) -> Result<String, ClusterError> {
    let reason = reason.map(str::trim).filter(|text| !text.is_empty()).unwrap_or("no reason given");
    if reason.chars().count() > REASON_CHARS_MAX || reason.contains(char::is_control) {
        return Err(invalid(format!(
            "A reason is one line of at most {REASON_CHARS_MAX} characters."
        )));
    }
    Ok(verdict_config::personal::redact(reason))
}

impl Asked<'_> {
    fn find_subject(&self, unit: &str) -> Result<Subject, ClusterError> {
        self.caller.require_reviews()?;
        self.caller.require_flow(&self.call.key)?;

        let state = self.runtime.serving();
        let served =
            state.flows.get(&self.call.key).ok_or_else(|| absent("There is no such flow."))?;
        let queue = served.flow.definition().queue();
        let catalogue = self.cluster.log().catalogue();
        let queue = queue.map(|queue| queue_of(&catalogue, queue)).unwrap_or_default();
        // No reviewer of such a queue may list anybody alone.
        if queue.second_review_percent >= 100 {
            self.caller.require(Role::Editor)?;
        }

        let unit = self.chosen_unit(unit)?;
        let unit = self
            .runtime
            .experiments()
            .unit_id(&unit)
            .ok_or_else(ClusterError::unexpected_response)?;
        Ok(Subject { flow: Arc::clone(&served.flow), queue, unit, unit_hash: hex::encode(unit.0) })
    }

    /// Returns a unit's termination in the call's flow, without the cases that the caller may not read.
    pub(crate) fn show_termination(&self, book: &Book, unit_hash: &str) -> Option<Termination> {
        let is_readable = |id: &u64| {
            let flow = book.case(*id).map(|case| case.flow);
            self.caller.may_read_flow(flow.as_deref())
        };

        let mut termination = book.termination(unit_hash, &self.call.key)?;
        termination.case = termination.case.filter(is_readable);
        if let Some(linked) = &mut termination.linked {
            linked.cases.retain(is_readable);
        }
        Some(termination)
    }

    fn stored_list(&self, name: &str) -> Result<StoredList, ClusterError> {
        let catalogue = self.cluster.log().catalogue();
        let stored = catalogue.find(ObjectKind::List, name).map(|object| StoredList {
            name: name.to_owned(),
            revision: catalogue.last_change_of(object),
            rows: catalogue.rows_of(name),
        });
        stored.ok_or_else(|| absent(format!("The list {name} has been deleted.")))
    }

    async fn read_link_values(
        &self,
        fields: &LinkFields,
        subject: &Subject,
    ) -> Result<LinkPage, ClusterError> {
        let sources = sources(Some(self.cluster), self.runtime).await;
        let regions = &subject.flow.definition().regions;
        let members = self.cluster.placement().serving(regions);
        if let Some(node) = sources.uncovered.iter().find(|node| members.contains(node)) {
            let detail = format!(
                "Node {node} may have records of the flow, and does not respond. Try again."
            );
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }

        let mut all = LinkPage { has_gap: !is_whole(&sources), ..LinkPage::default() };
        for source in sources.found {
            let request = LinkRequest::Values { fields: fields.clone(), unit: subject.unit };
            let page = self.cluster.ask_part(self.runtime, Part::Other(source), request).await?;
            all.values.extend(page.values);
            all.has_gap |= page.has_gap;
        }
        Ok(all)
    }

    async fn patch_list(
        &self,
        subject: &Subject,
        list: &StoredList,
        patch: &ListPatch,
        why: String,
    ) -> Result<(), ClusterError> {
        let catalogue = self.cluster.log().catalogue();
        let queue = catalogue.find(ObjectKind::Queue, &subject.queue.queue);
        check_listing(&catalogue, &list.name, queue.map_or(0, |queue| queue.revision))?;

        let change = Change::patch(&list.name, serde_json::to_vec(patch).unwrap_or_default());
        let revision = change_list(self.cluster, self.runtime, change, list.revision, why).await?;
        drop(self.runtime.wait_for_revision(revision, EFFECT_TIMEOUT).await);
        Ok(())
    }

    /// Checks the terms of a request, and returns them as a termination without fields.
    async fn plan_termination(
        &self,
        subject: &Subject,
        request: &TerminateRequest,
    ) -> Result<Termination, ClusterError> {
        let duration_ms = request.duration.map_or(DAYS_DEFAULT * DAY_MS, |duration| duration.0);
        if !(1..=DAYS_MAX * DAY_MS).contains(&duration_ms) {
            return Err(invalid(format!("`for` is above 0, and at most {DAYS_MAX}d.")));
        }

        let book = self.cluster.book().await?;
        let is_known = |id| book.case(id).is_some_and(|case| self.may_read(&case.flow));
        if !request.case.is_none_or(is_known) {
            return Err(ClusterError::new(
                Code::CaseNotFound,
                "There is no case with this number.",
                false,
            ));
        }

        let at = clock::now();
        Ok(Termination {
            by: self.caller.name.clone(),
            at,
            reason: read_reason(request.reason.as_deref())?,
            case: request.case,
            list: subject.choose_list(request.list.as_deref())?.map(str::to_owned),
            until: TimestampMs(at.0.saturating_add(duration_ms)),
            ..Termination::default()
        })
    }

    pub(crate) async fn terminate(&self) -> Answer {
        let request: TerminateRequest = self.body()?;
        let subject = self.find_subject(&request.unit)?;
        let flow = self.call.key.as_str();
        let unit_hash = subject.unit_hash.as_str();
        let turn = self.cluster.cases.terminating.lock().await;
        let mut termination = self.plan_termination(&subject, &request).await?;

        let list = termination.list.as_deref().map(|name| self.stored_list(name)).transpose()?;
        let key = list_key_id(self.cluster)?;
        let fields = subject.choose_fields(termination.list.as_deref(), &request.fields, key)?;

        let found = self.read_link_values(&fields, &subject).await?;
        let newest = found.values.iter().map(|value| value.id).max().map(DecisionId);
        let no_record = || absent("The flow has no record of this unit.");
        let newest = newest.ok_or_else(no_record)?;
        let entries: BTreeSet<String> =
            found.values.iter().map(|value| value.entry.clone()).collect();
        termination.fields.clone_from(&fields.names);
        termination.fields.retain(|name| found.values.iter().any(|value| value.field == *name));

        let mut result = TerminationResult {
            warnings: subject.find_gaps(&termination),
            ..TerminationResult::default()
        };
        if found.has_gap {
            let warning = "The list may lack values of the unit: a node is away, or records are \
                unreadable or too many. Repeat the termination when all nodes respond.";
            result.warnings.push(warning.to_owned());
        }

        if let Some(list) = &list {
            let patch = patches::listing(&entries, flow, unit_hash, &termination);
            let why =
                format!("{} terminates a unit of {flow}: {}", termination.by, termination.reason);
            self.patch_list(&subject, list, &patch, why).await?;
            result.entries = entries.len() as u64;
        }

        let search = LinkSearch {
            unit_hash: unit_hash.to_owned(),
            decision_id: newest.to_string(),
            fields,
            entries,
            cases: Vec::new(),
        };
        let noting = self.cluster.change_book(|book| {
            if is_erased(&self.runtime.journals().owned(), unit_hash, newest.at()) {
                return Err(no_record());
            }
            book.terminate(&termination, search);
            Ok(())
        });
        noting.await?;
        drop(turn);
        self.audit(format!("the unit {unit_hash} is terminated in {flow}")).await?;

        result.termination = self.wait_for_linked(unit_hash).await?;
        reply(&result)
    }

    /// Returns a termination once its search has ended, or as it is after a short time.
    async fn wait_for_linked(&self, unit_hash: &str) -> Result<Option<Termination>, ClusterError> {
        let started = Instant::now();
        loop {
            let book = self.cluster.book().await?;
            let termination = self.show_termination(&book, unit_hash);
            let is_searching = termination.as_ref().is_some_and(|last| last.linked.is_none());
            if !is_searching || started.elapsed() > EFFECT_TIMEOUT {
                return Ok(termination);
            }
            sleep(POLL_INTERVAL).await;
        }
    }

    pub(crate) async fn reinstate(&self) -> Answer {
        let request: ReinstateRequest = self.body()?;
        let subject = self.find_subject(&request.unit)?;
        let flow = self.call.key.as_str();
        let unit_hash = subject.unit_hash.as_str();
        let reason = read_reason(request.reason.as_deref())?;
        let _turn = self.cluster.cases.terminating.lock().await;

        let last = self.cluster.book().await?.termination(unit_hash, flow);
        let mut names: BTreeSet<String> = subject.queue.lists.iter().cloned().collect();
        names.extend(last.as_ref().and_then(|last| last.list.clone()));

        let mut result = TerminationResult::default();
        for name in &names {
            let Ok(list) = self.stored_list(name) else { continue };
            let patch = patches::lifting(&list.rows, flow, unit_hash);
            if !patch.remove_rows.is_empty() {
                let why = format!("{} reinstates a unit of {flow}: {reason}", self.caller.name);
                self.patch_list(&subject, &list, &patch, why).await?;
                let removed = patch.remove_rows.iter().filter_map(|id| list.rows.get(*id));
                result.entries +=
                    removed.map(|row| &row.value).collect::<BTreeSet<_>>().len() as u64;
            }

            let remaining = self.describe_remaining(&subject, name).await;
            result.warnings.extend(remaining.unwrap_or_else(|error| {
                Some(format!("Other entries of {name} may still match the unit: {error}"))
            }));
        }
        if last.is_none() && result.entries == 0 {
            result.warnings.insert(0, "The unit is not terminated.".to_owned());
            return Err(absent(result.warnings.join(" ")));
        }

        let end = Reinstatement { by: self.caller.name.clone(), at: clock::now(), reason };
        let noting = self.cluster.change_book(|book| {
            if let Some(last) =
                book.termination(unit_hash, flow).filter(|last| last.reinstated.is_none())
            {
                book.settle_termination(
                    unit_hash,
                    flow,
                    Termination { reinstated: Some(end), ..last },
                );

                // Monitoring has skipped the unit, so its next pass is due now.
                let watch = book.watch(flow);
                book.set_watch(flow, &Watch { changes: watch.changes + 1, ..watch });
            }
            Ok(self.show_termination(book, unit_hash))
        });
        result.termination = noting.await?;

        self.audit(format!("the unit {unit_hash} is reinstated in {flow}")).await?;
        reply(&result)
    }

    /// Names the fields of a unit whose values a list still has as hashes.
    async fn describe_remaining(
        &self,
        subject: &Subject,
        name: &str,
    ) -> Result<Option<String>, ClusterError> {
        let Some(list) = self.cluster.log().catalogue().merged_list(name) else { return Ok(None) };
        let entries = list.entries;

        // The entries of earlier releases have other keys.
        let keys =
            entries.iter().filter_map(|entry| Some(ListEntry::hash_key(&entry.value)?.to_owned()));
        let keys: BTreeSet<String> = keys.collect();
        let mut values = Vec::new();
        for key in keys {
            let fields = subject.choose_fields(Some(name), &[], key)?;
            values.extend(self.read_link_values(&fields, subject).await?.values);
        }

        let mut present =
            entries.with_values(&values.iter().map(|value| value.entry.as_str()).collect());
        present.retain(|(_, entry)| entry.expires.is_none_or(|end| end > clock::now()));
        let listed = values
            .iter()
            .filter(|value| present.iter().any(|(_, entry)| entry.value == value.entry));
        let fields: BTreeSet<&str> = listed.map(|value| value.field.as_str()).collect();

        let fields = Vec::from_iter(fields).join(", ");
        Ok((!fields.is_empty()).then(|| {
            format!(
                "Other entries of {name} still match its {fields}: reinstate their units too, or \
                 use `verdict admin list remove`."
            )
        }))
    }
}
