//! Blame and recall: recorded requests under past revisions of the catalogue.
//!
//! A decision keeps the window values that it read. Only a window that its flow lacked is computed.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_actors::RuntimeError;
use verdict_actors::backtests::{Period, refusal};
use verdict_compiler::CatalogueObjects;
use verdict_config::definition::{ListRow, Outcome, RowChange, currency_code};
use verdict_config::{Code, ObjectId, ObjectKind, TimestampMs};
use verdict_consensus::{Catalogue, HistoryEntry};
use verdict_history::backtest::BacktestOptions;
use verdict_history::{Blame, PastRevision, Recall, Timeline, undo_change};
use verdict_journal::DecisionId;

use crate::board::Rows;
use crate::compare::{MoneyField, amount_field};
use crate::gathering::{Extent, Rank, Record, Records};
use crate::pages::Origin;
use crate::version::{Version, reach_ms};
use crate::work::Work;

/// The most objects that the description of a revision names.
const OBJECTS_NAMED_MAX: usize = 20;
/// The most altered decisions of a recall, about as many as the rows of a job hold.
const ALTERED_MAX: usize = 2_500_000;
/// The most currencies that a recall sums. The world has fewer.
const CURRENCIES_MAX: usize = 256;

fn changes_of(catalogue: &Catalogue, revision: u64) -> impl Iterator<Item = &Arc<HistoryEntry>> {
    let entries = catalogue.history_entries().skip_while(move |it| it.head.revision > revision);
    entries.take_while(move |it| it.head.revision == revision)
}

fn describe(catalogue: &Catalogue, revision: u64) -> Option<PastRevision> {
    let head = &changes_of(catalogue, revision).next()?.head;
    let objects = changes_of(catalogue, revision).filter(|it| it.object.kind != ObjectKind::Source);
    Some(PastRevision {
        revision,
        at: head.at,
        author: head.author.name.clone(),
        why: head.why.clone(),
        objects: objects.take(OBJECTS_NAMED_MAX).map(|it| it.object.to_string()).collect(),
    })
}

fn objects_at(catalogue: &Catalogue, revision: u64) -> Result<CatalogueObjects, RuntimeError> {
    Ok(CatalogueObjects::from(&catalogue.at_revision(revision)?))
}

/// Returns whether a version has a window that the decisions of an origin did not read.
fn lacks_windows(version: &Version, records: &Records, origin: &Origin) -> bool {
    version.definitions.iter().any(|definition| records.position(origin, definition).is_none())
}

/// A version that decides some of the records. The caller passes all from `since` on, in order.
struct Replay<'a> {
    version: &'a Version,
    records: &'a Records,
    timeline: Timeline,
    /// Whether it computes a window.
    computes: bool,
    since: TimestampMs,
}

impl<'a> Replay<'a> {
    /// Prepares for the decisions of some origins, from the `as_of` of the first.
    fn new(
        work: &mut Work<'_>,
        version: &'a Version,
        records: &'a Records,
        origins: &[Origin],
        first: TimestampMs,
    ) -> Self {
        let computes = origins.iter().any(|origin| lacks_windows(version, records, origin));
        if let Some(warm) =
            records.warm_from(&version.flow).filter(|warm| computes && first < *warm)
        {
            work.note(format!("Computed windows lack dropped records until {warm}."));
        }
        let reach = if computes { reach_ms(&version.flow) } else { 0 };
        let since = TimestampMs(first.0.saturating_sub_unsigned(reach));
        Self { version, records, timeline: version.timeline(), computes, since }
    }

    fn count(&mut self, record: &Record) {
        if self.computes && record.entry.as_of >= self.since {
            self.timeline.count_only(&record.flow, &record.to_past());
        }
    }

    /// Returns `None` for a request that the flow rejects.
    fn decide(&mut self, work: &mut Work<'_>, record: &Record) -> Option<Outcome> {
        let mut past = record.to_past();
        // The hits in the record may come from entries that an earlier revision lacks.
        if past.revision > Some(self.version.revision) {
            past.list_results.clear();
        }
        let recorded =
            |at: usize| self.records.recorded(&record.entry, self.version.definitions.get(at)?);
        let mut session = self.timeline.begin_with(&past, recorded).ok()?;
        let decision = self.timeline.decide(&mut session, &work.handle.job_access().scorer());
        if let Some(failure) = &decision.model_failure {
            let model = failure.split(':').next().unwrap_or_default();
            work.note(format!("The model {model} failed on some requests."));
        }
        Some(decision.outcome)
    }
}

/// Decides the only entry of `single`, and gathers its past if the version needs that.
fn decide_one(
    work: &mut Work<'_>,
    version: &Version,
    single: &Records,
) -> Result<Option<Outcome>, RuntimeError> {
    let Some(record) = single.all().next().transpose()? else { return Ok(None) };
    let Some(origin) = record.entry.origin() else { return Ok(None) };
    let as_of = record.entry.as_of;
    if !lacks_windows(version, single, &origin) {
        return Ok(Replay::new(work, version, single, &[origin], as_of).decide(work, &record));
    }
    let until = TimestampMs(as_of.0.saturating_add(1));
    let past =
        Records::gather(work, &[version], Period { since: Some(as_of), until: Some(until) })?;
    let mut replay = Replay::new(work, version, &past, &[origin], as_of);
    // A test and a double are not among the gathered records, so they follow all.
    for earlier in past.all() {
        let earlier = earlier?;
        if earlier.entry.id == record.entry.id {
            break;
        }
        replay.count(&earlier);
        work.step()?;
    }
    Ok(replay.decide(work, &record))
}

/// Finds the revision from which the only entry of `single` came out as it did.
pub(super) fn blame(
    work: &mut Work<'_>,
    catalogue: &Catalogue,
    single: &Records,
) -> Result<(), RuntimeError> {
    let entry = single.all().next().transpose()?.map(|record| record.entry);
    let found = entry.and_then(|it| Some((it.id, it.outcome?, it.decided?)));
    let (id, outcome, decided) =
        found.ok_or_else(|| RuntimeError::internal("the page has no decision"))?;
    let access = work.handle.job_access();
    let mut later =
        Version::compile(access, &objects_at(catalogue, decided.revision)?, &work.flow)?;
    let replayed = decide_one(work, &later, single)?;
    if replayed != Some(outcome) {
        let replayed = replayed.map_or("no outcome", Outcome::as_str);
        work.note(format!(
            "Its own revision gives {replayed}, so a rollout, a control group, a region, a failure \
             or an import gave it its outcome. The search is for the origin of {replayed}."
        ));
    }
    let mut revisions: Vec<u64> = catalogue.history_entries().map(|it| it.head.revision).collect();
    revisions.dedup();
    revisions.retain(|revision| *revision <= decided.revision);
    work.progress.total = revisions.len() as u64;
    let (mut cause, mut outcome_before) = (None, None);
    let mut end = "the catalogue's history ends there".to_owned();
    let mut reached = decided.revision;
    for (position, &revision) in revisions.iter().enumerate() {
        work.progress.done += 1;
        work.step()?;
        reached = revision;
        let before = revisions.get(position + 1).copied().unwrap_or(revision.saturating_sub(1));
        let compiled =
            objects_at(catalogue, before).and_then(|it| Version::compile(access, &it, &work.flow));
        let earlier = match compiled {
            Ok(earlier) if earlier.is_same(&later) => continue,
            Ok(earlier) => earlier,
            Err(RuntimeError::FlowNotFound(_)) => {
                cause = Some(revision);
                break;
            }
            Err(error) => {
                end = format!("revision {before} cannot decide: {error}");
                break;
            }
        };
        let then = decide_one(work, &earlier, single)?;
        if then != replayed {
            (cause, outcome_before) = (Some(revision), then);
            break;
        }
        later = earlier;
    }
    if cause.is_none() {
        work.note(format!("The outcome is the same back to revision {reached}, and {end}."));
    }
    let blame = Blame {
        decision_id: DecisionId(id).to_string(),
        decided_at_revision: decided.revision,
        outcome,
        cause: cause.and_then(|revision| describe(catalogue, revision)),
        outcome_before,
        notes: std::mem::take(&mut work.notes),
    };
    work.job.update(|shared| shared.status.blame = Some(blame));
    Ok(())
}

/// The search for the decisions that a revision altered.
pub(super) struct RecallSearch {
    catalogue: Arc<Catalogue>,
    cause: PastRevision,
    options: BacktestOptions,
}

/// A changed object, with its values before and after the change.
type Undo = (ObjectId, Option<Json>, Option<Json>);

impl RecallSearch {
    pub fn new(
        catalogue: Arc<Catalogue>,
        revision: u64,
        options: BacktestOptions,
    ) -> Result<Self, RuntimeError> {
        let Some(cause) = describe(&catalogue, revision) else {
            let (first, last) = (catalogue.restorable_from() + 1, catalogue.revision());
            let detail = format!(
                "the history has no revision {revision}: it reaches from {first} to {last}"
            );
            let code =
                if revision > last { Code::RequestInvalid } else { Code::RevisionNotRetained };
            return Err(refusal(code, detail));
        };
        Ok(Self { catalogue, cause, options })
    }

    fn changes(&self) -> Result<Vec<Undo>, RuntimeError> {
        let read = |entry: &Arc<HistoryEntry>| {
            let revision = entry.head.revision;
            let [before, after] = [(&entry.before, revision - 1), (&entry.after, revision)].map(
                |(version, revision)| {
                    let Some(version) = version else { return Ok(None) };
                    let json =
                        version.body.as_ref().and_then(|body| serde_json::from_slice(body).ok());
                    // The entry of a patch has no values of a long list.
                    let json = json.or_else(|| {
                        self.catalogue.object_at(&entry.object, revision).ok()??.json().ok()
                    });
                    let detail =
                        || format!("the history no longer has that value of {}", entry.object);
                    json.map(Some).ok_or_else(|| refusal(Code::RevisionNotRetained, detail()))
                },
            );
            Ok((entry.object.clone(), before?, after?))
        };
        // A patch leaves the value of its list as it is.
        let changes_value = |entry: &&Arc<HistoryEntry>| {
            entry.before.as_ref().map(|version| version.hash)
                != entry.after.as_ref().map(|version| version.hash)
        };
        changes_of(&self.catalogue, self.cause.revision).filter(changes_value).map(read).collect()
    }

    /// Takes back what the revision did to people's entries, as a candidate's change would.
    fn undo_rows(&self, objects: &mut CatalogueObjects) {
        let cause = self.cause.revision;
        let undo = Arc::new(RowChange { revision: objects.revision + 1, ..RowChange::default() });

        for entry in changes_of(&self.catalogue, cause) {
            let Some(before) = objects.rows.get(&entry.object) else { continue };
            let mut rows = before.clone();
            for row in before.iter() {
                let row = if row.added.revision == cause {
                    ListRow { removed: Some(Arc::clone(&undo)), ..ListRow::clone(row) }
                } else if row.removed.as_ref().is_some_and(|removed| removed.revision == cause) {
                    ListRow { added: Arc::clone(&undo), removed: None, ..ListRow::clone(row) }
                } else {
                    continue;
                };
                rows.put(row);
            }
            objects.rows.insert(entry.object.clone(), rows);
        }
    }

    /// Compiles a revision as it was, and with the changes taken back.
    fn versions(
        &self,
        work: &Work<'_>,
        changes: &[Undo],
        revision: u64,
    ) -> Result<[Version; 2], RuntimeError> {
        let (access, mut objects) =
            (work.handle.job_access(), objects_at(&self.catalogue, revision)?);
        let with = Version::compile(access, &objects, &work.flow)?;
        for (id, before, after) in changes {
            let current = objects.objects.get(id).and_then(|object| object.json().ok());
            match undo_change(before.as_ref(), after.as_ref(), current.as_ref()) {
                Some(value) => objects.put(id.clone(), value.to_string().into_bytes()),
                None => objects.delete(id),
            }
        }
        self.undo_rows(&mut objects);
        Ok([with, Version::compile(access, &objects, &work.flow)?])
    }

    pub fn run(self, work: &mut Work<'_>, period: Period) -> Result<(), RuntimeError> {
        let changes = self.changes()?;
        let newest = CatalogueObjects::from(&*self.catalogue);
        let newest = Version::compile(work.handle.job_access(), &newest, &work.flow)?;
        let first = self.versions(work, &changes, self.cause.revision).ok();
        let versions: Vec<&Version> = first.iter().flatten().chain([&newest]).collect();
        let records = Records::gather(work, &versions, period)?;
        let field = amount_field(&newest, &self.options)?;
        let read =
            field.iter().flat_map(|field| field.currencies.field.iter().chain([&field.name]));
        work.admit_fields(&read.cloned().collect(), &records.hidden)?;
        let origins = records.origins.keys().filter(|it| it.revision >= self.cause.revision);
        let origins: Vec<Origin> = origins.copied().collect();
        work.progress.total = origins.iter().map(|origin| records.origins[origin].count).sum();
        let (mut altered, mut skipped, mut first_error) = (BTreeMap::new(), 0, None);
        for origins in origins.chunk_by(|left, right| left.revision == right.revision) {
            let extents = origins.iter().map(|origin| records.origins[origin]);
            let Some(extent) = extents.reduce(Extent::merged) else { continue };
            let revision = origins[0].revision;
            let done = work.progress.done + extent.count;
            match self.versions(work, &changes, revision) {
                Ok([with, without]) if with.is_same(&without) => {}
                Ok(versions) => {
                    let begin =
                        |version| Replay::new(work, version, &records, origins, extent.first);
                    let replays = versions.each_ref().map(begin);
                    find_altered(work, replays, revision, extent.last, &mut altered)?;
                }
                Err(error) => {
                    skipped += extent.count;
                    first_error.get_or_insert_with(|| format!("revision {revision}: {error}"));
                }
            }
            work.progress.done = done;
            work.step()?;
        }
        if let Some(error) = first_error {
            work.note(format!(
                "Decisions that cannot be made without the revision: {skipped}. At {error}."
            ));
        }
        let Listing { rows, money } = list(work, &records, &altered, field.as_ref())?;
        let recall = Recall {
            cause: self.cause,
            decisions: work.progress.total - skipped,
            changed: altered.len() as u64,
            amount: field.and_then(|_| Recall::only_sum(&money)),
            money,
            notes: std::mem::take(&mut work.notes),
        };
        work.job.update(|shared| (shared.status.recall, shared.rows) = (Some(recall), Some(rows)));
        Ok(())
    }
}

/// Adds the decisions of a revision, up to an `as_of`, that come out differently without the change.
fn find_altered(
    work: &mut Work<'_>,
    [mut with, mut without]: [Replay<'_>; 2],
    revision: u64,
    last: TimestampMs,
    altered: &mut BTreeMap<Rank, Option<Outcome>>,
) -> Result<(), RuntimeError> {
    let records = with.records;
    for record in records.since(with.since.min(without.since)) {
        let record = record?;
        if record.entry.as_of > last {
            break;
        }
        if records.selected(&record).is_some_and(|origin| origin.revision == revision) {
            work.progress.done += 1;
            let outcome = without.decide(work, &record);
            // A control group may have given the outcome that the change took away.
            if with.decide(work, &record) != outcome && record.entry.outcome != outcome {
                altered.insert(record.rank(), outcome);
            }
        }
        if altered.len() > ALTERED_MAX {
            let detail = format!(
                "the revision altered more than {ALTERED_MAX} decisions: shorten the period"
            );
            return Err(refusal(Code::BacktestLimit, detail));
        }
        with.count(&record);
        without.count(&record);
        work.step()?;
    }
    Ok(())
}

/// The altered decisions with their money.
struct Listing {
    rows: Rows,
    money: BTreeMap<String, f64>,
}

/// Returns a row for each altered decision, and the sum of their money.
fn list(
    work: &mut Work<'_>,
    records: &Records,
    altered: &BTreeMap<Rank, Option<Outcome>>,
    field: Option<&MoneyField>,
) -> Result<Listing, RuntimeError> {
    let columns = ["decision_id", "flow", "as_of", "outcome", "outcome_without", "amount"];
    let rows = Rows::new(columns.map(str::to_owned).into());
    let mut listing = Listing { rows, money: BTreeMap::new() };
    let Some((first, ..)) = altered.keys().next() else { return Ok(listing) };

    for record in records.since(*first) {
        work.step()?;
        let record = record?;
        let Some(without) = altered.get(&record.rank()) else { continue };
        let past = record.to_past();
        let money = field.and_then(|field| past.input.get(&field.name));
        let money = money.and_then(|json| json.as_f64().or_else(|| json.as_str()?.parse().ok()));

        if let Some((MoneyField { currencies, .. }, amount)) = field.zip(money) {
            let code = currencies.field.as_ref().and_then(|name| past.input.get(name));
            let code = code.map(currency_code).unwrap_or_default();

            let converted = currencies.convert(amount, &code);
            if listing.money.len() < CURRENCIES_MAX
                || listing.money.contains_key(converted.currency)
            {
                *listing.money.entry(converted.currency.to_owned()).or_default() +=
                    converted.amount;
            }
        }

        let row = [
            json!(*past.id),
            json!(work.flow),
            json!(past.as_of),
            json!(past.outcome),
            json!(without),
            json!(money),
        ];
        listing.rows.push(None, row)?;
    }

    Ok(listing)
}
