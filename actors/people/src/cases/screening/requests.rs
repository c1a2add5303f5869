//! The leader's handlers for dismissals, reports and the end of monitoring.

use std::collections::BTreeSet;

use verdict_actors::Handle;
use verdict_actors::aliases::UNIT;
use verdict_actors::screening::KeyedHit;
use verdict_api::{self as api, Case, HitChoice, Signature, UnitHit, UnitNotes};
use verdict_cluster::ClusterError;
use verdict_cluster::audit::{Access, record_access};
use verdict_cluster::holds::unit_hash;
use verdict_config::definition::ReviewLabel;
use verdict_config::schema::DISMISSED_FIELD;
use verdict_config::{FieldType, ObjectKind};
use verdict_consensus::Log;
use verdict_supervision::clock;

use super::{Question, ask_about, unit_hit};
use crate::case_book::hits::is_dismissed;
use crate::case_book::notes::Watch;
use crate::cases::{compute, queue_of};
use crate::errors::{absent, invalid};
use crate::leader_calls::{Answer, Asked, reply};

const PAGE_MAX: usize = 20;
const HITS_MAX: usize = 10_000;
/// The most open hits that a refusal names.
const NAMED_MAX: usize = 20;
const CODE_BYTES_MAX: usize = 64;

/// Returns the unit that a text names by itself or by its alias.
pub(super) fn resolve_unit(runtime: &Handle, text: &str) -> Result<String, ClusterError> {
    runtime.records().aliases().resolve(UNIT, text).map_err(invalid)
}

impl Asked<'_> {
    pub(crate) fn chosen_unit(&self, text: &str) -> Result<String, ClusterError> {
        resolve_unit(self.runtime, text)
    }

    pub(crate) async fn audit(&self, subject: String) -> Result<(), ClusterError> {
        record_access(Some(self.cluster), self.runtime, self.caller, Access::Screening { subject })
            .await
    }

    pub(crate) fn signature(&self) -> Signature {
        Signature { by: self.caller.name.to_string(), at: clock::now() }
    }

    /// Refuses to list a case's unit if only its own flow reads the list, and by other fields.
    fn check_unit_is_looked_up(&self, case: &Case, list: &str) -> Result<(), ClusterError> {
        let state = self.runtime.serving();
        let own = state.flows.get(&case.flow);
        let Some(unit) = own.and_then(|served| served.flow.definition().unit.as_deref()) else {
            return Ok(());
        };

        let mut fields = BTreeSet::new();
        for (flow, served) in state.flows.iter() {
            for (_, field) in served.flow.list_lookups().filter(|(name, _)| *name == list) {
                // Another flow may have the unit under any name.
                if *flow != case.flow || field == unit {
                    return Ok(());
                }
                fields.insert(field);
            }
        }
        if fields.is_empty() {
            return Ok(());
        }

        let fields = Vec::from_iter(fields).join(", ");
        Err(invalid(format!(
            "The list {list} would get the case's {unit}, but rules look up {fields} there, so it \
             would stop nothing. Name the fields to list, with `list.fields` or --fields."
        )))
    }

    /// Checks the dismissals, the code and the listed fields of a resolution against the case's flow.
    pub(crate) async fn check_findings(
        &self,
        case: &Case,
        request: &api::ResolveRequest,
    ) -> Result<(), ClusterError> {
        if let Some(list) = request.list.as_ref().filter(|list| list.fields.is_empty()) {
            self.check_unit_is_looked_up(case, &list.name)?;
        }

        let fields = request.list.as_ref().map_or(&[][..], |list| &list.fields);
        if fields.is_empty() && request.code.is_none() {
            return Ok(());
        }
        let state = self.runtime.serving();
        let flow = &state.flows.get(&case.flow).ok_or_else(|| absent("The flow is deleted."))?.flow;
        let is_text = |name: &String| {
            let slot = flow.schema().slot(name);
            let of =
                slot.and_then(|slot| flow.schema().field(slot)).map(|(_, field)| field.field_type);
            matches!(
                of,
                Some(FieldType::String | FieldType::Symbol | FieldType::Set | FieldType::Parties)
            )
        };
        if let Some(name) = fields.iter().find(|name| !is_text(name)) {
            return Err(invalid(format!(
                "The flow has no string, symbol, set or parties {name:.64}."
            )));
        }
        if request.code.as_ref().is_some_and(|it| it.trim().is_empty() || it.len() > CODE_BYTES_MAX)
        {
            return Err(invalid(format!("A code has 1 to {CODE_BYTES_MAX} bytes.")));
        }
        if !fields.is_empty() {
            let ids = case.decisions.iter().flat_map(|id| id.parse()).collect();
            let question = |id| Question::ListEntries(id, fields.to_vec(), String::new());
            let entries: Vec<Vec<String>> =
                ask_about(self.cluster, self.runtime, ids, question).await?;
            if entries.iter().all(Vec::is_empty) {
                return Err(invalid(
                    "The case has no value in these fields, so nothing would be listed.",
                ));
            }
        }
        Ok(())
    }

    /// Returns whether a flow's later decisions read dismissals. In others, one holds only for its case.
    pub(crate) fn keeps_dismissals(&self, flow: &str) -> bool {
        let state = self.runtime.serving();
        let served = state.flows.get(flow);
        served.is_some_and(|served| served.flow.schema().slot(DISMISSED_FIELD).is_some())
    }

    /// Returns the hits that an unresolved case shows, and that nobody has dismissed.
    pub(crate) async fn open_hits(&self, case: &Case) -> Result<Vec<UnitHit>, ClusterError> {
        if case.sequence.is_some() {
            return Ok(Vec::new());
        }
        let book = self.cluster.book().await?;
        let mut hits: Vec<UnitHit> =
            book.hits_of_case(case).into_iter().map(|filed| filed.hit).collect();

        // The cases of earlier releases lack the mark.
        let state = self.runtime.serving();
        let served = state.flows.get(&case.flow);
        let screens = served.is_some_and(|served| served.flow.screens().next().is_some());
        let newest = case.decisions.last().and_then(|id| id.parse().ok());
        if let Some(id) = newest.filter(|_| case.sanctions_hit || screens) {
            let recorded: Vec<Vec<KeyedHit>> =
                ask_about(self.cluster, self.runtime, vec![id], Question::RecordedHits).await?;
            let shown = recorded.into_iter().flatten().filter(|hit| hit.is_shown);
            hits.extend(shown.map(|hit| unit_hit(id, hit)));
        }

        let notes = case.unit_hash.as_ref().map(|unit| book.notes(unit, &case.flow));
        let notes = notes.unwrap_or_default();
        let mut seen = BTreeSet::new();
        hits.retain(|hit| !is_dismissed(&notes, &hit.id) && seen.insert(hit.id.clone()));
        Ok(hits)
    }

    /// Refuses a reason that accepts a case while one of its hits stays open.
    pub(crate) async fn check_hits_are_judged(
        &self,
        case: &Case,
        reason: &str,
        dismissed: &[UnitHit],
    ) -> Result<(), ClusterError> {
        let queue = queue_of(&self.cluster.log().catalogue(), &case.queue);
        if queue.reasons.get(reason) != Some(&ReviewLabel::Negative) {
            return Ok(());
        }

        let mut open = self.open_hits(case).await?;
        open.retain(|hit| dismissed.iter().all(|other| other.id != hit.id));
        if open.is_empty() {
            return Ok(());
        }

        let choices: Vec<String> = open.iter().take(NAMED_MAX).map(UnitHit::to_choice).collect();
        Err(invalid(format!(
            "Case {} has {} open hit(s), so it cannot be resolved as {reason}. Read them, and \
             dismiss each false one with `dismiss` or --dismiss: {}.",
            case.id,
            open.len(),
            choices.join(", ")
        )))
    }

    /// Finds hits in the newest decision of a case, and among its hits on file.
    pub(crate) async fn chosen_hits(
        &self,
        case: &Case,
        choices: &[HitChoice],
    ) -> Result<Vec<UnitHit>, ClusterError> {
        let newest = case.decisions.last().and_then(|id| id.parse().ok());
        let Some(id) = newest.filter(|_| !choices.is_empty()) else { return Ok(Vec::new()) };
        let recorded: Vec<Vec<KeyedHit>> =
            ask_about(self.cluster, self.runtime, vec![id], Question::RecordedHits).await?;
        let mut hits: Vec<UnitHit> =
            recorded.into_iter().flatten().map(|hit| unit_hit(id, hit)).collect();
        let on_file = self.cluster.book().await?.hits_of_case(case);
        hits.extend(on_file.into_iter().map(|filed| filed.hit));

        let mut chosen = Vec::<UnitHit>::new();
        for HitChoice { party, entry_id, list, field } in choices {
            let fits = |hit: &&UnitHit| {
                (hit.party, &hit.entry_id) == (*party, entry_id)
                    && list.iter().all(|list| *list == hit.list)
                    && field.iter().all(|field| *field == hit.field)
            };
            let found: Vec<_> = hits.iter().filter(fits).collect();
            let subject = format!("Party {party} and the entry {entry_id:.64}");
            let first = found
                .first()
                .ok_or_else(|| invalid(format!("{subject} are no hit of the decision {id}.")))?;
            if found.iter().any(|hit| (&hit.list, &hit.field) != (&first.list, &first.field)) {
                return Err(invalid(format!(
                    "{subject} are several hits: add `list` and `field`."
                )));
            }
            for hit in found {
                if chosen.iter().all(|known| known.id != hit.id) {
                    chosen.push(hit.clone());
                }
            }
        }
        Ok(chosen)
    }

    /// Returns the flow of the path, for a reviewer. A deleted one exists while it has reports.
    pub(crate) async fn screened_flow(&self) -> Result<&str, ClusterError> {
        let flow = &self.call.key;
        self.caller.require_reviews()?;
        self.caller.require_flow(flow)?;
        let exists = self.cluster.log().catalogue().find(ObjectKind::Flow, flow).is_some();
        if !exists && self.cluster.book().await?.watch(flow).number == 0 {
            return Err(absent("There is no such flow."));
        }
        Ok(flow)
    }

    pub(crate) async fn list_screenings(&self) -> Answer {
        let api::ScreeningParameters { before, .. } = self.body()?;
        let (flow, book) = (self.screened_flow().await?.to_owned(), self.cluster.book().await?);
        let reading = compute(move || {
            let end = before.unwrap_or(u64::MAX).min(book.watch(&flow).number + 1);
            let numbers = (1..end).rev().take(PAGE_MAX);
            let mut screenings: Vec<_> =
                numbers.filter_map(|it| book.screening(&flow, it)).collect();
            let units = book.noted_units().filter(|(_, of)| *of == flow);
            let found = units.flat_map(|(unit, flow)| book.notes(unit, flow).found);
            let page = end.saturating_sub(PAGE_MAX as u64)..end;
            for found in found.filter(|it| page.contains(&it.screening)).take(HITS_MAX) {
                if let Some(own) = screenings.iter_mut().find(|it| it.number == found.screening) {
                    own.hits.push(found.hit);
                }
            }
            api::ScreeningList { screenings }
        });
        reply(&reading.await?)
    }

    pub(crate) async fn unit_notes(&self) -> Answer {
        let (api::UnitChoice { unit }, flow) = (self.body()?, self.screened_flow().await?);
        let unit = self.chosen_unit(&unit)?;
        reply(&self.cluster.book().await?.notes(&unit_hash(self.runtime, &unit)?, flow))
    }

    async fn change_notes(
        &self,
        (unit, step): (&str, &str),
        change: impl FnOnce(&mut UnitNotes) -> Result<(), ClusterError>,
    ) -> Answer {
        let (flow, unit) = (self.screened_flow().await?, unit_hash(self.runtime, unit)?);
        let changing = self.cluster.change_book(|book| {
            let mut notes = book.notes(&unit, flow);
            let before = notes.dismissals.clone();
            change(&mut notes)?;
            book.set_notes(&unit, flow, &notes);
            let watch = book.watch(flow);
            book.set_watch(
                flow,
                &Watch { changes: watch.changes + u64::from(notes.dismissals != before), ..watch },
            );
            Ok(notes)
        });
        let notes = changing.await?;
        self.audit(format!("{step} for the unit {unit} in {flow}")).await?;
        reply(&notes)
    }

    pub(crate) async fn take_back(&self) -> Answer {
        let api::DismissalChoice { unit, id } = self.body()?;
        let unit = self.chosen_unit(&unit)?;
        let change = |notes: &mut UnitNotes| {
            let found = notes.dismissals.iter_mut().rfind(|it| it.hit.id == id);
            let found = found.ok_or_else(|| absent("The unit has no dismissal with this id."))?;
            found.taken_back.get_or_insert(self.signature());
            Ok(())
        };
        self.change_notes((&unit, "a dismissal is taken back"), change).await
    }

    pub(crate) async fn end_monitoring(&self) -> Answer {
        let (api::UnitChoice { unit }, flow) = (self.body()?, self.screened_flow().await?);
        let unit = self.chosen_unit(&unit)?;
        crate::cases::intake::check_room(&self.cluster.book().await?)?;
        let last = self.cluster.records.last_decided(self.runtime, flow, &unit).await?;
        let last = last.ok_or_else(|| absent("The flow has no record of this unit."))?;
        let change = |notes: &mut UnitNotes| {
            notes.ended.take_if(|end| end.at < last);
            notes.ended.get_or_insert(Signature { at: last.max(clock::now()), ..self.signature() });
            Ok(())
        };
        self.change_notes((&unit, "monitoring ends"), change).await
    }
}
