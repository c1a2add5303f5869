//! The rows of a classifier: each with the class that somebody named, or without a label.

use serde::Deserialize;
use serde_json::Value as Json;
use verdict_actors::RuntimeError;
use verdict_actors::labels::{Outcomes, Standing, Subject};
use verdict_config::TimestampMs;
use verdict_config::definition::{Outcome, SetQuery, Silence};
use verdict_experiments::event::TextHash;
use verdict_journal::{DecisionId, OutcomeTarget, PlacedOutcome};
use verdict_labels::origin::{LabelOrigin, Stratum};
use verdict_learning::set::{LeftOut, Provenance, RowContext, SetRow, can_name_class};

use super::{Origin, Reader, Stop, covers};

/// The part of a stored outcome that may name a class.
#[derive(Deserialize)]
struct Body {
    value: Json,
}

/// A class, with the outcome that names it.
struct Named<'o> {
    class: String,
    origin: LabelOrigin,
    outcome: &'o PlacedOutcome,
}

impl Reader<'_> {
    /// A named class counts at once. A model with a positive label also learns from mature signs.
    pub(super) fn label_by_class(
        &mut self,
        subject: Subject,
        response: Outcome,
        origin: Origin,
        control_weight: Option<f64>,
    ) -> Result<SetRow, Stop> {
        let outcomes = self.outcomes.read(subject).map_err(RuntimeError::from)?;
        let outcomes = outcomes.ok_or(LeftOut::Erased)?;
        if outcomes.is_incomplete {
            return Err(LeftOut::Unreadable.into());
        }

        let mut row = self.blank_row(subject, response, origin);
        if let Some(named) = self.find_class(&outcomes, subject.id, response)? {
            let PlacedOutcome { at_ms, event, sender, .. } = named.outcome;
            row.label = named.class;
            row.key.clone_from(&sender.key);
            row.source.clone_from(&sender.source);
            row.context.provenance.origin = Some(named.origin);
            // The outcomes of a past arrive all at once, which is no burst.
            row.labelled_at = TimestampMs(match origin {
                Origin::Imported(_) => event.received_ms.min(*at_ms),
                Origin::Live => event.received_ms,
            });
            return Ok(row);
        }

        let age_ms = self.query.as_of.0.saturating_sub(subject.at_ms);
        if self.naming.positive.is_none() || age_ms < self.label.mature_after_ms() {
            return Ok(row);
        }
        match self.label_by_fate(subject, response, origin, control_weight) {
            Ok(mut signed) => {
                let origin =
                    if signed.is_silent() { LabelOrigin::Silence } else { LabelOrigin::Correction };
                signed.context.provenance =
                    Provenance { origin: Some(origin), ..row.context.provenance };
                Ok(signed)
            }
            Err(Stop::LeftOut(LeftOut::Unlabelled | LeftOut::WithoutClass)) => Ok(row),
            Err(stop) => Err(stop),
        }
    }

    fn blank_row(&self, subject: Subject, response: Outcome, origin: Origin) -> SetRow {
        let provenance = Provenance { stratum: Stratum::of(response), origin: None };
        let is_imported = matches!(origin, Origin::Imported(_));
        SetRow {
            decision: subject.id.0,
            unit: subject.unit,
            at: TimestampMs(subject.at_ms),
            cells: Vec::with_capacity(self.query.columns.len()),
            label: String::new(),
            labelled_at: self.query.as_of,
            key: None,
            source: None,
            weight: 1.0,
            declined: response >= Outcome::Decline,
            backfilled: false,
            context: RowContext {
                outcome: response,
                is_imported,
                provenance,
                ..RowContext::default()
            },
        }
    }

    /// Returns the class by the outcomes that had arrived at the query's time.
    fn find_class<'o>(
        &self,
        outcomes: &'o Outcomes,
        id: DecisionId,
        response: Outcome,
    ) -> Result<Option<Named<'o>>, Stop> {
        let SetQuery { as_of, quarantines, .. } = self.query;
        let has_arrived = |outcome: &PlacedOutcome| outcome.event.received_ms <= as_of.0;
        let counts = |outcome: &PlacedOutcome| {
            has_arrived(outcome) && !quarantines.iter().any(|one| covers(one, outcome))
        };
        let standing = Standing::mature(response);
        let read = |accepts: &dyn Fn(&PlacedOutcome) -> bool| {
            let label = outcomes.class_label(&self.label, standing, accepts)?;
            Some((label.origin, label.class?))
        };

        let Some((origin, named)) = read(&counts) else {
            let is_quarantined = !quarantines.is_empty() && read(&has_arrived).is_some();
            return if is_quarantined { Err(LeftOut::Quarantined.into()) } else { Ok(None) };
        };
        let code = outcomes.find_code(&counts);
        let reported = || outcomes.read(&self.label, standing, &counts).deciding;
        let Some(outcome) = code.or_else(reported) else { return Ok(None) };

        let known = self.naming.classes.iter().find(|class| TextHash::new(class) == named.hash);
        let class = match known {
            Some(class) => class.clone(),
            None if code.is_some() || (named.is_certain && !self.reports_risk()) => {
                self.read_name(id, named.hash)?.ok_or(LeftOut::WithoutClass)?
            }
            None => return Ok(None),
        };
        Ok(Some(Named { class, origin, outcome }))
    }

    /// Returns whether the flow's label is about a risk. The text of a chargeback is then no class.
    fn reports_risk(&self) -> bool {
        let has_scores = !self.columns.flow.definition().models.is_empty();
        self.naming.definition.silence == Silence::Negative
            && (has_scores || self.naming.class_by_sign(false).is_some())
    }

    /// Returns the name of a new class. Only the outcomes of a decision have it, and not those of a unit.
    fn read_name(&self, id: DecisionId, hash: TextHash) -> Result<Option<String>, RuntimeError> {
        let stored = self.access.journal().outcomes_of(OutcomeTarget::Decision(id))?;
        let mut names = stored.iter().filter_map(|outcome| {
            match serde_json::from_slice::<Body>(&outcome.body).ok()?.value {
                Json::String(text) => Some(text),
                other => other.as_f64().map(|number| number.to_string()),
            }
        });
        let name = names.find(|name| TextHash::new(name) == hash);
        Ok(name.filter(|name| can_name_class(name, &self.naming.classes)))
    }
}
