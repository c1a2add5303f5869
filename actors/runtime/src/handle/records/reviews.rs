//! Decisions as the leader gets them to keep cases: hashes and rounded numbers, and no input.

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::definition::ListKey;
use verdict_config::definition::{Outcome, RESOLUTION_OUTCOME, currency_code};
use verdict_config::schema::{CAUSE_FIELD, NEW_HIT};
use verdict_config::{Code, EvaluationVersion};
use verdict_consensus::ContentHash;
use verdict_decisions::DecisionRecord;
use verdict_experiments::event::{TextHash, UnitId};
use verdict_experiments::label::Label;
use verdict_journal::{Cursor, DecisionId, FollowedItem, Items, Place, Progress};
use verdict_labels::origin::Stratum;
use verdict_rules::lists::CodeList;

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Records;
use crate::labels::{OutcomeReader, Standing, Subject, label_of};

/// The most decisions of a page.
const FOUND_MAX: usize = 500;
/// The amount of a decision that has none, so that its expected loss is its risk in percent.
const AMOUNT_DEFAULT: f64 = 100.0;
/// One of so many confident answers is audited, while the daily number allows it.
const AUDIT_ONE_IN: u32 = 10;

/// The decisions of a flow that need a person.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Wanted {
    /// The flow.
    pub flow: String,
    /// The outcomes that open a case.
    pub outcomes: Vec<Outcome>,
    /// The first revision with the queue.
    pub revision: u64,
    /// A time before that revision.
    pub since_ms: i64,
    /// The most audits that may open now.
    pub audits: usize,
}

/// A page of the [`Wanted`] decisions of one journal.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct WantedPage {
    /// The decisions. Tests and those of erased units are left out.
    pub found: Vec<Reviewable>,
    /// The ids of those whose records cannot be read.
    pub unreadable: Vec<u128>,
    /// The time before which the journal may have dropped the flow's records.
    pub expired_before_ms: i64,
}

/// What the decisions of one request have in common, whichever nodes made them.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct RequestMark {
    /// A hash of flow, request id and unit.
    pub hash: String,
    /// The time after which a client may use the id for another request, in milliseconds.
    pub known_ms: i64,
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
    /// Its request.
    pub request: Option<RequestMark>,
    /// Whether it needs a case of its own, because monitoring has made it for a new hit.
    pub is_new_hit: bool,
    /// Whether it is in the sample for a target accuracy.
    pub is_sampled: bool,
    /// Whether it needs a case only because it was drawn for an audit.
    pub is_audit: bool,
    /// Whether a sanctions rule or the screening of a name is among its reasons.
    pub has_sanctions_hit: bool,
    /// Whether the cluster screens its unit again, and so finds the hits that a later decision hides.
    pub is_rescreened: bool,
}

impl Records<'_> {
    /// Reads decisions by their ids, without tests and those of erased units. `list_key` is the key for
    /// [`Reviewable::list_entry`].
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn read_reviewable(
        self,
        ids: Vec<u128>,
        list_key: Option<String>,
    ) -> Result<Vec<Reviewable>, RuntimeError> {
        let read = move |core: &RuntimeCore| read_named(core, &ids, list_key.as_deref());
        let found = self.handle.blocking("cases", read).await?;

        self.core.recording.journal.sync_all_written().await?;
        Ok(found)
    }

    /// Reads the next wanted decisions. They are durable, so no power loss leaves a case without them.
    ///
    /// # Errors
    /// An error of the journal.
    pub async fn follow_wanted(
        self,
        wanted: Wanted,
        from: Option<Cursor>,
    ) -> Result<(WantedPage, Progress), RuntimeError> {
        let end = self.core.recording.journal.sync_to_end().await?;
        let read = move |core: &RuntimeCore| read_wanted(core, &wanted, from, end);
        self.handle.blocking("cases", read).await
    }
}

/// Returns whether no retry would read a record, so that it must not hold up the others.
pub(super) fn is_unreadable(error: &RuntimeError) -> bool {
    !error.is_retryable() && error.code() != Code::StorageFailed
}

fn read_wanted(
    core: &RuntimeCore,
    wanted: &Wanted,
    from: Option<Cursor>,
    end: Place,
) -> Result<(WantedPage, Progress), RuntimeError> {
    let journal = &core.recording.journal;
    let expired_before_ms = journal.expired_before(&wanted.flow);
    let mut page = WantedPage { expired_before_ms, ..WantedPage::default() };
    // A new hit needs a person whatever its outcome is.
    let state = core.serving.state();
    let may_have_hits = state
        .flows
        .get(&wanted.flow)
        .is_some_and(|it| it.flow.schema().slot(CAUSE_FIELD).is_some());
    // So does a decision of the random sample.
    let challenger = state.rollouts.of_flow(&wanted.flow).and_then(|rollout| rollout.other_flow());
    let mut versions = state.flows.get(&wanted.flow).into_iter().chain(&challenger);
    let has_sample = versions.any(|served| served.flow.definition().accuracy().is_some());
    let served = state.flows.get(&wanted.flow);
    let is_implicit = served.is_some_and(|served| served.flow.definition().has_implicit_queue());

    let mut audits_left = wanted.audits;
    let mut take = |item: FollowedItem| -> Result<bool, RuntimeError> {
        let outcome = Outcome::ALL.get(usize::from(item.outcome));
        let is_wanted = outcome.is_some_and(|it| wanted.outcomes.contains(it));
        let is_drawn = audits_left > 0
            && outcome.is_some_and(|outcome| is_drawn_for_audit(DecisionId(item.id), *outcome));
        if !is_wanted && !may_have_hits && !has_sample && !is_drawn {
            return Ok(true);
        }
        if page.found.len() + page.unreadable.len() >= FOUND_MAX {
            return Ok(false);
        }
        match read(core, DecisionId(item.id)) {
            // Shadow mode opens no case, even for a queue that takes approvals.
            Ok(Some((record, _))) if record.open.shadow_outcome().is_some() => {}
            // Earlier versions had no implicit queue, and left these reviews to the application.
            Ok(Some((record, _)))
                if is_implicit && record.open.replay_evaluation() < EvaluationVersion::V6 => {}
            Ok(Some((record, found))) if record.open.revision >= wanted.revision => {
                let is_new_hit = may_have_hits
                    && record
                        .input()
                        .is_ok_and(|it| it.get(CAUSE_FIELD).is_some_and(|it| it == NEW_HIT));
                let is_sampled = has_sample && record.open.is_sampled() && is_requested(&record);
                let is_needed = is_wanted || is_sampled || is_new_hit;
                let is_audit = is_drawn && !is_needed && is_auditable(&record, &found);
                if !is_needed && !is_audit {
                    return Ok(true);
                }
                audits_left -= usize::from(is_audit);
                let request = request_mark(core, &record, &found);
                page.found.push(Reviewable { request, is_new_hit, is_sampled, is_audit, ..found });
            }
            Ok(_) => {}
            Err(error) if is_unreadable(&error) && is_drawn && !is_wanted => {}
            Err(error) if is_unreadable(&error) => page.unreadable.push(item.id),
            Err(error) => return Err(error),
        }
        Ok(true)
    };
    let from = from.unwrap_or_else(|| Cursor::at(journal.place_before(wanted.since_ms)));
    let flows = [wanted.flow.as_str()];
    let progress = journal.follow(Items::Records(&flows), (from, end), &mut take)?;
    Ok((page, progress))
}

/// Returns whether a request made the decision. Monitoring only repeats the input.
fn is_requested(record: &DecisionRecord) -> bool {
    record.input().is_ok_and(|input| !input.get(CAUSE_FIELD).is_some_and(Json::is_string))
}

/// Draws by the random bits of the id, so that an audit costs a decision nothing.
fn is_drawn_for_audit(id: DecisionId, outcome: Outcome) -> bool {
    Stratum::of(outcome) == Stratum::Confident && (id.0 as u32) < u32::MAX / AUDIT_ONE_IN
}

/// Returns whether a decision has a class to check. A case with a sanctions hit asks for more.
fn is_auditable(record: &DecisionRecord, found: &Reviewable) -> bool {
    let response: Json = serde_json::from_slice(&record.open.answer).unwrap_or_default();
    response["classification"].is_object() && !found.has_sanctions_hit && is_requested(record)
}

fn request_mark(
    core: &RuntimeCore,
    record: &DecisionRecord,
    found: &Reviewable,
) -> Option<RequestMark> {
    let request_id: &str = &record.open.request.as_ref()?.request_id;
    let parts = [found.flow.as_str(), found.unit_hash.as_deref().unwrap_or_default(), request_id];
    let hash = hex::encode(&ContentHash::of(parts.join("\n").as_bytes()).0[..12]);
    Some(RequestMark { hash, known_ms: core.recording.journal.request_known_ms() })
}

fn read_named(
    core: &RuntimeCore,
    ids: &[u128],
    list_key: Option<&str>,
) -> Result<Vec<Reviewable>, RuntimeError> {
    let secret = ListKey::new(core.log.unit_key());
    let mut all = Vec::new();
    for id in ids.iter().copied().map(DecisionId) {
        let (record, mut found) = match read(core, id) {
            Ok(Some(read)) => read,
            Err(error) if !is_unreadable(&error) => return Err(error),
            Ok(None) | Err(_) => continue,
        };
        let entry = list_key.zip(record.unit());
        found.list_entry = entry.and_then(|(key, unit)| CodeList::keyed_entry(&secret, key, unit));
        found.is_reported_positive = read_reported_label(core, id, &record)?;
        all.push(found);
    }
    Ok(all)
}

fn unit_of(core: &RuntimeCore, record: &DecisionRecord) -> Option<UnitId> {
    Some(UnitId::new(&core.log.unit_key()?, record.unit()?))
}

pub(super) fn read(
    core: &RuntimeCore,
    id: DecisionId,
) -> Result<Option<(DecisionRecord, Reviewable)>, RuntimeError> {
    let (stored, record) = match core.recording.read(&id.to_string()) {
        Err(error) if error.code() == Code::DecisionNotFound => return Ok(None),
        found => found?,
    };
    let unit = unit_of(core, &record);
    let is_erased = unit.is_some_and(|unit| core.recording.journal.is_erased(unit, stored.at));
    if !stored.is_live() || is_erased || record.is_erased() {
        return Ok(None);
    }
    let mut reasons = record.open.reasons.clone();
    reasons.sort_unstable();

    let state = core.serving.state();
    let flow = state.flows.get(&stored.flow).map(|served| &served.flow);
    let response: Json = serde_json::from_slice(&record.open.answer).unwrap_or_default();
    let reviewable = Reviewable {
        has_sanctions_hit: flow.is_some_and(|flow| flow.has_sanctions_reason(&response)),
        is_rescreened: flow.is_some_and(|flow| flow.definition().rescreens()),
        id: id.0,
        flow: stored.flow,
        unit_hash: unit.map(|unit| hex::encode(unit.0)),
        expected_loss: expected_loss(core, &record, &response),
        pattern: hex::encode(&ContentHash::of(reasons.join("\n").as_bytes()).0[..4]),
        ..Reviewable::default()
    };
    Ok(Some((record, reviewable)))
}

/// Returns the amount times the highest probability of a scoring model, or else times the score.
fn expected_loss(core: &RuntimeCore, record: &DecisionRecord, response: &Json) -> u64 {
    let input: Json = serde_json::from_slice(&record.open.input).unwrap_or_default();
    let state = core.serving.state();
    let flow = state.flows.get(&*record.open.flow).map(|served| served.flow.definition());
    let amount = flow.and_then(|flow| flow.amount_field()).map(|field| &input[field]);
    let amount = amount.and_then(|it| it.as_f64().or_else(|| it.as_str()?.parse().ok()));
    let amount = flow.zip(amount).map(|(flow, amount)| {
        let code = flow.currency_field().map(|field| currency_code(&input[field]));
        flow.currencies().convert(amount, &code.unwrap_or_default()).amount
    });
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
        let standing = Standing::mature(record.open.outcome);
        let reading = outcomes
            .read(&Label::new(label), standing, &|outcome| outcome.event.name != resolution);
        reading.deciding.and(reading.truth).map(|truth| truth.positive)
    }))
}
