//! Records of flag evaluations that are exposures.
//!
//! They use the frames and indexes of decisions: the flag takes the place of the flow, and the
//! experiment that of a reason. No schema says whether their unit is sensitive, so it is always
//! encrypted. The rest of the context is not stored.

use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_config::flags::{EvaluationContext, FlagSet};
use verdict_experiments::event::DecisionEvent;
use verdict_experiments::export::ExposureRecord;
use verdict_journal::{DecisionId, FLAG_PREFIX, NewRecord, SearchQuery, Sensitive, StoredRecord};

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::outcomes::check_unit;
use crate::handle::parts::Experiments;
use crate::recording::exposure_events;
use crate::serving::ServingState;

/// A page of exposure records, newest first.
#[derive(Debug, Default)]
pub struct ExposurePage {
    /// Each record, or the reason why it cannot be read.
    pub records: Vec<(DecisionId, Result<ExposureRecord, RuntimeError>)>,
    /// Cursor of the next page; `None` if there is nothing older.
    pub next: Option<String>,
}

impl Experiments<'_> {
    /// Records the evaluation of a flag as an exposure, and returns the record's id. Returns `None`
    /// if the evaluation assigns no arm, or the node still lacks the key of units. `flags` are
    /// those of [`crate::Rollouts::flags_for`].
    ///
    /// # Errors
    /// The unit is too long for an erasure, or the journal fails.
    pub fn record_exposure(
        self,
        state: &ServingState,
        flags: &FlagSet,
        flag: &str,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) -> Result<Option<DecisionId>, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let count = |result: &'static str| {
            metrics::counter!("verdict_flag_exposures_total", "result" => result).increment(1);
        };
        let resolution = flags.evaluate(flag, context, at);
        let assigned = resolution.assignment.and_then(|one| Some((one, one.unit(context)?)));
        let Some((assignment, unit)) = assigned else {
            count("unassigned");
            return Ok(None);
        };
        let Some(unit_key) = self.core.log.unit_key() else {
            count("older_version");
            return Ok(None);
        };
        check_unit(&unit)?;
        let journal = &self.core.recording.journal;
        let id = journal.next_id();
        let open = ExposureRecord {
            id: id.to_string(),
            at,
            revision: state.revision,
            flag: flag.to_owned(),
            variant: resolution.variant.map(ToString::to_string),
            experiment: assignment.experiment.to_string(),
            arm: assignment.arm.to_string(),
            forced: assignment.enrolment.is_some_and(|enrolment| enrolment.forced),
            unit: None,
            erased: false,
        };
        let enrolments = assignment.enrolment.map(|enrolment| (&*unit, enrolment)).into_iter();
        let events = exposure_events(&unit_key, at, enrolments, |exposures| DecisionEvent {
            id: id.0,
            outcome: None,
            latency_us: 0,
            degraded: false,
            fields: Vec::new(),
            exposures,
        });
        let record = NewRecord {
            id,
            at,
            flow: &format!("{FLAG_PREFIX}{flag}"),
            // The index needs a value. No reader of exposure records shows it.
            outcome: Outcome::Approve,
            reasons: std::slice::from_ref(assignment.experiment),
            test: false,
            request: None,
            unit: Some(&unit),
            open: &serde_json::to_vec(&open).map_err(RuntimeError::internal)?,
            sensitive: Some(unit.as_bytes()),
            window_events: &[],
        };
        journal.append_with_events(record, &events)?;
        count("recorded");
        Ok(Some(id))
    }

    /// Returns an exposure record of this node.
    ///
    /// # Errors
    /// `DecisionNotFound`, `UnitErased`, or an error of the journal.
    pub async fn exposure(self, id: &str, sees_unit: bool) -> Result<ExposureRecord, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let missing = |_| RuntimeError::DecisionNotFound(id.chars().take(64).collect());
        let id = id.parse().map_err(missing)?;
        let record =
            self.handle.blocking("exposure", move |core| read(core, id, sees_unit)).await?;
        if record.erased { Err(RuntimeError::UnitErased) } else { Ok(record) }
    }

    /// Reads the exposure records that a search finds. `query.flow` is the key of a flag, and
    /// `query.reason` that of an experiment.
    ///
    /// # Errors
    /// An invalid cursor, or an unreadable index.
    pub async fn search_exposures(
        self,
        query: SearchQuery,
        sees_unit: bool,
    ) -> Result<ExposurePage, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let flow = query.flow.as_ref().map(|flag| format!("{FLAG_PREFIX}{flag}"));
        let query = SearchQuery { flow, exposures: true, ..query };
        self.handle
            .blocking("exposures", move |core| {
                let page = core.recording.journal.search(&query)?;
                let records = page.hits.iter().map(|hit| (hit.id, read(core, hit.id, sees_unit)));
                Ok(ExposurePage { records: records.collect(), next: page.next })
            })
            .await
    }
}

fn read(
    core: &RuntimeCore,
    id: DecisionId,
    sees_unit: bool,
) -> Result<ExposureRecord, RuntimeError> {
    let stored = core.recording.journal.get(id)?.filter(StoredRecord::is_exposure);
    let stored = stored.ok_or_else(|| RuntimeError::DecisionNotFound(id.to_string()))?;
    let open = serde_json::from_slice(&stored.open).map_err(RuntimeError::internal)?;
    let unit = core.recording.unit_of(&stored)?.filter(|_| sees_unit);
    Ok(ExposureRecord { unit, erased: stored.sensitive == Sensitive::Erased, ..open })
}
