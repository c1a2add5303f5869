//! The leader's part of a unit's file: all but the names and values, which stay in their regions.

use verdict_actors::unit_files::Carrier;
use verdict_api::{self as api, Case, HitState, KnownValue, UnitFile, UnitStatus};
use verdict_cluster::ClusterError;
use verdict_cluster::holds::unit_hash;
use verdict_cluster::journals::sources;
use verdict_config::definition::ReviewLabel;
use verdict_consensus::Log;
use verdict_journal::DecisionId;
use verdict_supervision::clock;

use super::assessment::Assessor;
use super::known::{Known, read_known};
use super::{Question, ask_about, has_ended};
use crate::case_book::Book;
use crate::case_book::hits::shows;
use crate::cases::queue_of;
use crate::cases::upkeep::is_erased;
use crate::errors::absent;
use crate::leader_calls::{Answer, Asked, reply};

/// Adds to a file what the unit's records say.
async fn add_records(
    file: &mut UnitFile,
    assessor: &Assessor<'_>,
    book: &Book,
    known: &Known,
) -> Result<(), ClusterError> {
    let flow = assessor.flow;
    let newest = known.newest();
    file.decision_id = Some(DecisionId(newest.id).to_string());
    for (field, id) in known.fields(flow) {
        let values = if flow.has_names_in(&field) { &mut file.parties } else { &mut file.links };
        let decision_id = id.to_string();
        values.push(KnownValue { field, decision_id, at: id.at(), ..KnownValue::default() });
    }

    // The file does not wait for the next screening.
    let found = assessor.assess(book, &file.unit_hash, known, &file.notes).await?;
    let mut notes = file.notes.clone();
    notes.carried.retain(|carried| found.new.iter().all(|hit| hit.id != carried.hit.id));
    book.carry(&mut notes, found.carried, &found.current);
    file.hits = book.file_hits(&notes, &found.current);

    let review = flow.definition().monitoring();
    if has_ended(&notes, review, newest, clock::now()) {
        return Ok(());
    }

    let is_refused = assessor.is_refused(book, newest).await?;
    let asked_at = DecisionId(newest.origin).at();
    let is_gone = book.is_terminated_after(&file.unit_hash, &file.flow, asked_at)
        || (is_refused && book.is_terminated(&file.unit_hash, &file.flow));
    file.monitored = review.is_some() && !flow.definition().is_shadow() && !is_gone;

    let is_listed = file.hits.iter().any(|hit| hit.current && hit.state == HitState::Confirmed);
    file.status = if is_refused || is_listed { UnitStatus::Refused } else { UnitStatus::Active };
    Ok(())
}

impl Asked<'_> {
    pub(crate) async fn unit_file(&self) -> Answer {
        let api::UnitChoice { unit } = self.body()?;
        let name = self.screened_flow().await?;
        let state = self.runtime.serving();
        let flow = &*state.flows.get(name).ok_or_else(|| absent("The flow is deleted."))?.flow;
        let hash = unit_hash(self.runtime, &self.chosen_unit(&unit)?)?;

        let sources = sources(Some(self.cluster), self.runtime).await;
        let (known, missing) =
            read_known(self.cluster, self.runtime, &sources, flow, &hash).await?;

        // The leader removes the notes of an erased unit a moment after its records.
        let book = self.cluster.book().await?;
        let journals = self.runtime.journals().owned();
        let notes = book.erased_notes((&hash, name), |at| is_erased(&journals, &hash, at));
        let notes = notes.unwrap_or_else(|| book.notes(&hash, name));
        let termination = self.show_termination(&book, &hash);
        let has_notes = notes != api::UnitNotes::default() || termination.is_some();
        if known.is_none() && missing.is_empty() && !has_notes {
            return Err(absent("The flow has no record of this unit."));
        }

        let cases = book.cases_of_unit(&hash, name);
        let mut file = UnitFile {
            flow: name.to_owned(),
            unit,
            unit_hash: hash,
            status: UnitStatus::Ended,
            hits: book.file_hits(&notes, &[]),
            cases: cases.iter().map(|case| case.id).collect(),
            notes,
            termination,
            missing,
            ..UnitFile::default()
        };
        if let Some(known) = &known {
            let assessor =
                Assessor { cluster: self.cluster, runtime: self.runtime, sources: &sources, flow };
            add_records(&mut file, &assessor, &book, known).await?;
        }

        if book.is_terminated(&file.unit_hash, name) {
            file.status = UnitStatus::Terminated;
        } else if cases.iter().any(|case| case.sequence.is_none()) {
            file.status = UnitStatus::InReview;
        }
        reply(&file)
    }

    /// Gives a case that a person has opened the hits which earlier cases of its unit have left open.
    pub(crate) async fn adopt_open_hits(&self, id: u64) -> Result<(), ClusterError> {
        let book = self.cluster.book().await?;
        let state = self.runtime.serving();
        let Some(case) = book.case(id) else { return Ok(()) };
        let flow = state.flows.get(&case.flow).map(|served| &*served.flow);
        let flow = flow.filter(|flow| flow.definition().monitoring().is_some());
        let Some((flow, unit)) = flow.zip(case.unit_hash.as_deref()) else { return Ok(()) };

        let sources = sources(Some(self.cluster), self.runtime).await;
        let (known, _) = read_known(self.cluster, self.runtime, &sources, flow, unit).await?;
        let Some(known) = known else { return Ok(()) };

        let assessor =
            Assessor { cluster: self.cluster, runtime: self.runtime, sources: &sources, flow };
        let found = assessor.assess(&book, unit, &known, &book.notes(unit, &case.flow)).await?;
        let current = found.current.clone();
        assessor.file(unit, found, None).await?;

        let adopting = self.cluster.change_book(|book| {
            book.adopt_open_hits(id, &current);
            Ok(())
        });
        adopting.await
    }

    /// Returns the keys that a positive resolution concerns although an earlier case has had their hits.
    pub(crate) async fn confirmed_keys(
        &self,
        case: &Case,
        reason: &str,
    ) -> Result<Vec<String>, ClusterError> {
        let Some(unit) = &case.unit_hash else { return Ok(Vec::new()) };
        let notes = self.cluster.book().await?.notes(unit, &case.flow);
        let has_others =
            notes.carried.iter().any(|carried| !carried.confirmed && !shows(case, carried));
        let queue = queue_of(&self.cluster.log().catalogue(), &case.queue);
        let has_dismissals = !notes.dismissals.is_empty();
        if !(has_others || has_dismissals)
            || queue.reasons.get(reason) != Some(&ReviewLabel::Positive)
        {
            return Ok(Vec::new());
        }

        let newest: Option<DecisionId> = case.decisions.last().and_then(|id| id.parse().ok());
        let question = |id| Question::Carrier(id, true);
        let found: Vec<Carrier> =
            ask_about(self.cluster, self.runtime, Vec::from_iter(newest), question).await?;
        Ok(found.into_iter().flat_map(|carrier| carrier.shown).collect())
    }
}
