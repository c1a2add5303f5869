//! Decisions as the leader gets them to keep cases: hashes and rounded numbers, and no input.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::definition::{Outcome, RESOLUTION_OUTCOME};
use verdict_consensus::ContentHash;
use verdict_decisions::DecisionRecord;
use verdict_experiments::event::{TextHash, UnitId};
use verdict_experiments::label::Label;
use verdict_journal::{DecisionId, Place};
use verdict_rules::lists::CodeList;

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Records;
use crate::labels::{OutcomeReader, Subject, label_of};

/// The most decisions of a page, and the most pages of an index that are read for one.
const FOUND_MAX: usize = 500;
const INDEX_PAGES_MAX: usize = 32;
/// The amount of a decision that has none, so that its expected loss is its risk in percent.
const AMOUNT_DEFAULT: f64 = 100.0;

/// A question about the decisions of one journal.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub enum Selection {
    /// The next decisions of a flow that need a person.
    Following {
        /// The flow.
        flow: String,
        /// The outcomes that open a case.
        outcomes: Vec<Outcome>,
        /// The first revision with the queue.
        revision: u64,
        /// A time before that revision.
        since_ms: i64,
        /// The end of the previous page.
        from: Option<Place>,
    },
    /// Decisions by their ids.
    Named {
        /// The ids.
        ids: Vec<u128>,
        /// The key for [`Reviewable::list_entry`].
        list_key: Option<String>,
    },
}

/// A decision as a case knows it.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Reviewable {
    /// Its id.
    pub id: u128,
    /// Its flow.
    pub flow: String,
    /// The keyed hash of its unit.
    pub unit_hash: Option<String>,
    /// Amount times risk, rounded to two digits.
    pub expected_loss: u64,
    /// A hash of its reason codes.
    pub pattern: String,
    /// The hashed entry of its unit for a list.
    pub list_entry: Option<String>,
    /// Whether the reported outcomes of a named decision make it positive, without any resolution.
    pub is_reported_positive: Option<bool>,
}

/// The response to a [`Selection`].
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Selected {
    /// The decisions. Tests and those of erased units are left out.
    pub found: Vec<Reviewable>,
    /// The end of the page.
    pub next: Place,
    /// Whether the journal goes on.
    pub more: bool,
}

impl Records<'_> {
    /// Selects decisions. The page is durable, so its end stays valid after a power loss.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn select(self, selection: Selection) -> Result<Selected, RuntimeError> {
        let selected = self.handle.blocking("cases", move |core| select(core, &selection)).await?;
        self.core.recording.journal.sync_all_written().await?;
        Ok(selected)
    }
}

fn select(core: &RuntimeCore, selection: &Selection) -> Result<Selected, RuntimeError> {
    let (journal, mut page) = (&core.recording.journal, Selected::default());
    match selection {
        Selection::Following { flow, outcomes, revision, since_ms, from } => {
            let end = journal.places().end;
            page.next = from.unwrap_or_else(|| journal.place_before(*since_ms));
            let needs_person = |number: u8| {
                Outcome::ALL.get(usize::from(number)).is_some_and(|it| outcomes.contains(it))
            };
            for _ in 0..INDEX_PAGES_MAX {
                if page.next >= end || page.found.len() >= FOUND_MAX {
                    break;
                }
                let rows = journal.decisions_in(flow, &(page.next..end))?;
                page.next = rows.next;
                for (place, row) in rows.rows.iter().filter(|(_, row)| needs_person(row.outcome)) {
                    if page.found.len() >= FOUND_MAX {
                        page.next = *place;
                        break;
                    }
                    let found = read(core, DecisionId(row.id))?;
                    let found = found.filter(|(record, _)| record.open.revision >= *revision);
                    page.found.extend(found.map(|(_, reviewable)| reviewable));
                }
            }
            page.more = page.next < end;
        }
        Selection::Named { ids, list_key } => {
            for id in ids {
                let Some((record, mut found)) = read(core, DecisionId(*id))? else { continue };
                let entry = list_key.as_ref().zip(record.unit());
                found.list_entry = entry.map(|(key, unit)| CodeList::hashed_entry(key, unit));
                found.is_reported_positive = read_reported_label(core, DecisionId(*id), &record)?;
                page.found.push(found);
            }
        }
    }
    Ok(page)
}

fn unit_of(core: &RuntimeCore, record: &DecisionRecord) -> Option<UnitId> {
    Some(UnitId::new(&core.log.unit_key()?, record.unit()?))
}

fn read(
    core: &RuntimeCore,
    id: DecisionId,
) -> Result<Option<(DecisionRecord, Reviewable)>, RuntimeError> {
    use verdict_config::Code::{DecisionNotFound, StateDamaged};
    let (stored, record) = match core.recording.read(&id.to_string()) {
        Ok(found) => found,
        // No retry would repair the record, and an error would hold up all later cases.
        Err(error) if matches!(error.code(), DecisionNotFound | StateDamaged) => {
            tracing::debug!(%id, %error, "a decision gets no case");
            return Ok(None);
        }
        Err(error) => return Err(error),
    };
    let unit = unit_of(core, &record);
    let is_erased = unit.is_some_and(|unit| core.recording.journal.is_erased(unit, stored.at));
    if stored.test || stored.is_import() || is_erased || record.is_erased() {
        return Ok(None);
    }
    let mut reasons = record.open.reasons.clone();
    reasons.sort_unstable();
    let reviewable = Reviewable {
        id: id.0,
        flow: stored.flow,
        unit_hash: unit.map(|unit| hex::encode(unit.0)),
        expected_loss: expected_loss(core, &record),
        pattern: hex::encode(&ContentHash::of(reasons.join("\n").as_bytes()).0[..4]),
        ..Reviewable::default()
    };
    Ok(Some((record, reviewable)))
}

/// Returns the amount times the highest probability of a scoring model, or else times the score.
fn expected_loss(core: &RuntimeCore, record: &DecisionRecord) -> u64 {
    let parse = |bytes: &[u8]| serde_json::from_slice::<Json>(bytes).unwrap_or_default();
    let (response, input) = (parse(&record.open.answer), parse(&record.open.input));
    let state = core.serving.state();
    let flow = state.flows.get(&*record.open.flow).map(|served| served.flow.definition());
    let amount = flow.and_then(|flow| flow.amount_field()).map(|field| &input[field]);
    let amount = amount.and_then(|it| it.as_f64().or_else(|| it.as_str()?.parse().ok()));
    let models = response["models"].as_array().into_iter().flatten();
    let scoring = models.filter(|model| model["stage"] != "classify");
    let probability = scoring.filter_map(|model| model["score"].as_f64()).reduce(f64::max);
    let risk = probability.or_else(|| Some(response["risk"]["score"].as_f64()? / 1_000.0));
    // A flow without a model or points has the score 0. Its rule found a risk, and did not size it.
    let risk = risk.filter(|risk| probability.is_some() || *risk > 0.0).unwrap_or(1.0);
    let loss = (amount.unwrap_or(AMOUNT_DEFAULT).abs() * risk).min(1e12);
    // An exact amount could identify the payment.
    let step = 10_f64.powf((loss.log10().floor() - 1.0).max(0.0));
    ((loss / step).round() * step) as u64
}

fn read_reported_label(
    core: &RuntimeCore,
    id: DecisionId,
    record: &DecisionRecord,
) -> Result<Option<bool>, RuntimeError> {
    let state = core.serving.state();
    let Some(label) = label_of(&state, &record.open.flow) else { return Ok(None) };
    let unit = unit_of(core, record).map(|unit| u128::from_le_bytes(unit.0));
    let subject = Subject { id, at_ms: record.open.received_at.0, unit };
    let outcomes =
        OutcomeReader::beside(&core.recording.journal, &core.journals.own).read(subject)?;
    let resolution = TextHash::new(RESOLUTION_OUTCOME);
    Ok(outcomes.and_then(|outcomes| {
        let (truth, deciding) =
            outcomes.truth_by(&Label::new(label), |it| it.event.name != resolution)?;
        deciding.map(|_| truth.positive)
    }))
}
