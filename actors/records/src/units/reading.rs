//! One journal's part of the view of a unit, as far as a person and the asking member may have it.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_actors::backtests::Grant;
use verdict_actors::{Handle, NewOutcomeInput, RuntimeError, UnitRecord};
use verdict_api::{
    FieldValue, LinkedUnit, ReportedOutcome, UnitDecision, UnitExposure, UnitWindow,
    UnreadableRecord,
};
use verdict_cluster::ClusterError;
use verdict_config::definition::NOTE_OUTCOME;
use verdict_config::personal;
use verdict_decisions::DecisionRecord;
use verdict_decisions::decision::{ExposureKind, REDACTED, ShownValue};
use verdict_experiments::event::{TextHash, UnitId};
use verdict_journal::{FLAG_PREFIX, Hit, Policy, Rank, SearchQuery, StoredOutcome};

/// The most windows of a page.
pub(super) const WINDOWS_MAX: usize = 200;
/// The most outcomes that a journal returns for one decision or unit.
const OUTCOMES_MAX: usize = 1_000;

/// A page of one journal.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Part {
    pub entries: Vec<(Rank, Entry)>,
    /// The outcomes that name the unit.
    pub outcomes: Vec<ReportedOutcome>,
    pub notes: BTreeSet<String>,
    pub next: Option<Rank>,
}

/// What one record adds to the view.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct Entry {
    pub decision: Option<UnitDecision>,
    pub unreadable: Option<UnreadableRecord>,
    pub outcomes: Vec<ReportedOutcome>,
    pub exposures: Vec<UnitExposure>,
    /// The windows that no newer record of the part has.
    pub windows: Vec<UnitWindow>,
    pub links: Vec<Link>,
}

/// An indexed value. Its text goes to the members of its regions, and never to the person.
#[derive(Serialize, Deserialize)]
pub(crate) struct Link {
    pub shown: FieldValue,
    pub text: String,
    pub regions: Vec<String>,
}

/// The other units that one journal has for a value, and whether it may have more.
pub(crate) type Sharing = (Vec<LinkedUnit>, bool);

/// A reader of one journal.
pub(super) struct Reader<'a> {
    runtime: &'a Handle,
    grant: &'a Grant,
    /// The member that gets the result.
    receiver: u64,
    unit_key: [u8; 16],
    policy: Policy,
    /// Whether the receiver may get the records of a flow, or of an experiment's flag.
    allowed: BTreeMap<(String, Vec<String>), bool>,
    /// The flow, the window and the key's hash of each window that was read.
    windows: BTreeSet<(String, String, String)>,
    notes: BTreeSet<String>,
}

/// The input of a decision, and the part of it that is not sensitive.
struct Input {
    decision_id: String,
    all: Map<String, Json>,
    open: Map<String, Json>,
}

fn text_of(value: &Json) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

impl<'a> Reader<'a> {
    pub fn new(runtime: &'a Handle, grant: &'a Grant, receiver: u64) -> Result<Self, ClusterError> {
        let unit_key = runtime.log().unit_key().ok_or_else(ClusterError::unexpected_response)?;
        let (allowed, windows, notes) = Default::default();
        let policy = runtime.journals().current().policy();
        Ok(Self { runtime, grant, receiver, unit_key, policy, allowed, windows, notes })
    }

    fn query(&self, unit: &str) -> SearchQuery {
        let (unit, flows) = (Some(unit.to_owned()), self.grant.flows.clone());
        SearchQuery { unit, flows, include_test: true, ..SearchQuery::default() }
    }

    /// Reads a page of a unit's records.
    pub async fn read(
        mut self,
        unit: &str,
        cursor: Option<String>,
        limit: usize,
    ) -> Result<Part, ClusterError> {
        let query = SearchQuery { cursor, limit, ..self.query(unit) };
        let page = self.runtime.records().of_unit(query).await?;
        // Only a node's own journal has the windows of the cluster.
        let journals = self.runtime.journals();
        let own = match journals.owned().first().map(verdict_journal::Journal::id) {
            Some(id) if id != journals.current().id() => journals.open(id).await?,
            _ => self.runtime.clone(),
        };
        let mut entries = Vec::new();
        for (hit, record) in page.records {
            let entry = match (self.may_send(&hit).await, record) {
                (Ok(false), _) => continue,
                (Ok(true), Ok(record)) => self.describe(&own, &hit, record).await,
                (Err(error), _) | (_, Err(error)) => Err(error),
            };
            let entry = entry.unwrap_or_else(|error| {
                let (code, detail) = (error.code().to_string(), error.to_string());
                let unreadable = UnreadableRecord { decision_id: hit.id.to_string(), code, detail };
                Entry { unreadable: Some(unreadable), ..Entry::default() }
            });
            entries.push((hit.rank, entry));
        }
        let mut outcomes = self.reported(page.outcomes);
        outcomes.retain(|outcome| self.may_show(outcome));
        let count = outcomes.len();
        let is_local = journals.list().first().is_some_and(|own| own.owner == self.receiver);
        outcomes.retain(|outcome| {
            let names = BTreeSet::from([TextHash::new(&outcome.metric)]);
            is_local || self.runtime.regions().check_outcome_receiver(&names, self.receiver).is_ok()
        });
        if outcomes.len() < count {
            self.notes.insert("Some outcomes stay in another region: ask a node there.".to_owned());
        }
        let next = page.next.and_then(|cursor| cursor.parse().ok());
        Ok(Part { entries, outcomes, notes: self.notes, next })
    }

    /// Returns the other units with a field's value, the most recent first.
    pub async fn sharing(
        mut self,
        unit: &str,
        value: &(String, String),
    ) -> Result<Sharing, ClusterError> {
        let query = SearchQuery { values: vec![value.clone()], ..self.query(unit) };
        let (records, mut has_more) = self.runtime.records().sharing(query).await?;
        let mut units = Vec::new();
        for (hit, record) in records {
            let Some(other) = record.unit().filter(|other| &***other != unit) else { continue };
            if !self.may_send(&hit).await? {
                has_more = true;
                continue;
            }
            let is_shown = self.grant.sees_sensitive || record.open.unit.is_some();
            units.push(LinkedUnit {
                unit: if is_shown { other.to_string() } else { REDACTED.to_owned() },
                unit_hash: hex::encode(UnitId::new(&self.unit_key, other).0),
                unit_alias: self.runtime.records().aliases().of_unit(&record),
                decision_id: hit.id.to_string(),
                at: hit.at,
            });
        }
        Ok((units, has_more))
    }

    /// Returns whether the receiver is in the regions of a record, and notes it if not.
    async fn may_send(&mut self, hit: &Hit) -> Result<bool, RuntimeError> {
        let experiments = hit.reasons.iter().filter(|_| hit.flow.starts_with(FLAG_PREFIX));
        let owner = (hit.flow.clone(), experiments.cloned().collect());
        if let Some(is_allowed) = self.allowed.get(&owner) {
            return Ok(*is_allowed);
        }
        let id = hit.id.to_string();
        let is_allowed =
            match self.runtime.regions().check_record_receiver(&id, self.receiver).await {
                Ok(()) => true,
                Err(RuntimeError::WrongRegion(_)) => false,
                Err(error) => return Err(error),
            };
        if !is_allowed {
            let flow = &hit.flow;
            self.notes
                .insert(format!("Records of {flow} stay in another region: ask a node there."));
        }
        self.allowed.insert(owner, is_allowed);
        Ok(is_allowed)
    }

    /// Returns whether the reader gets an outcome of the unit. A note may quote sensitive fields.
    fn may_show(&self, outcome: &ReportedOutcome) -> bool {
        if outcome.metric != NOTE_OUTCOME {
            return self.grant.flows.is_none();
        }
        // The id of a note is `FLOW/CASE/ID`.
        let flow = outcome.id.split('/').next().unwrap_or_default();
        self.grant.sees_sensitive
            && self.grant.flows.as_ref().is_none_or(|flows| flows.iter().any(|it| it == flow))
            && self.runtime.regions().check_flow_receiver(flow, self.receiver).is_ok()
    }

    fn reported(&mut self, stored: Vec<StoredOutcome>) -> Vec<ReportedOutcome> {
        if stored.len() >= OUTCOMES_MAX {
            self.notes.insert(format!(
                "A node shows the oldest {OUTCOMES_MAX} outcomes of a decision or unit: the export \
                 of an experiment has all that it reads."
            ));
        }
        let read = |stored: StoredOutcome| {
            let input: NewOutcomeInput = serde_json::from_slice(&stored.body).ok()?;
            let NewOutcomeInput { id, decision_id, unit, metric, value, at, .. } = input;
            let (at, source) = (at.or(Some(stored.received_at)), stored.sender.source);
            let (request_id, flow) = (None, None);
            let is_hidden = !self.grant.sees_sensitive && personal::is_in_json(&value);
            let value = if is_hidden { REDACTED.into() } else { value };
            Some(ReportedOutcome {
                id,
                decision_id,
                request_id,
                flow,
                unit,
                metric,
                value,
                at,
                source,
            })
        };
        stored.into_iter().filter_map(read).collect()
    }

    async fn describe(
        &mut self,
        own: &Handle,
        hit: &Hit,
        (record, outcomes): (UnitRecord, Vec<StoredOutcome>),
    ) -> Result<Entry, RuntimeError> {
        let mut entry = Entry { outcomes: self.reported(outcomes), ..Entry::default() };
        match record {
            UnitRecord::Decision(record) => {
                self.add_decision(&mut entry, own, hit, *record).await?
            }
            UnitRecord::Exposure(record) => entry.exposures.push(UnitExposure {
                id: record.id,
                at: record.at,
                kind: ExposureKind::Experiment,
                key: record.experiment,
                flag: Some(record.flag),
                arm: record.arm,
                forced: record.forced,
                field: None,
            }),
        }
        Ok(entry)
    }

    async fn add_decision(
        &mut self,
        entry: &mut Entry,
        own: &Handle,
        hit: &Hit,
        mut record: DecisionRecord,
    ) -> Result<(), RuntimeError> {
        let unreadable = |error: verdict_decisions::RecordError| {
            RuntimeError::ReplayUnavailable(error.to_string())
        };
        let all = record.input().map_err(unreadable)?;
        record.sensitive = None;
        let open = record.input().map_err(unreadable)?;
        let input = Input { decision_id: hit.id.to_string(), all, open };
        entry.exposures.extend(record.open.exposures().iter().map(|exposure| UnitExposure {
            id: input.decision_id.clone(),
            at: hit.at,
            kind: exposure.kind,
            key: exposure.key.to_string(),
            flag: exposure.flag.as_deref().map(str::to_owned),
            arm: exposure.arm.to_string(),
            forced: exposure.forced,
            field: Some(exposure.unit.to_string()),
        }));
        entry.windows = self.windows_of(own, &hit.flow, &input).await;
        let policy = self.policy.flows.get(&hit.flow).cloned().unwrap_or_default();
        // A common currency links nobody.
        let state = own.serving();
        let currency = state
            .flows
            .get(&hit.flow)
            .and_then(|it| it.flow.definition().record.0.currency.as_ref());
        let linking = policy.indexed.iter().filter(|field| Some(*field) != currency);
        for shown in linking.filter_map(|field| self.field_value(&input, field)) {
            let value = &input.all[&shown.field];
            for item in value.as_array().map_or(std::slice::from_ref(value), Vec::as_slice) {
                let (text, mut shown) = (text_of(item), shown.clone());
                shown.hash = self.value_hash(&text);
                if !input.open.contains_key(&shown.field) {
                    shown.alias = self.runtime.records().aliases().of(&shown.field, &text);
                }
                if shown.value.is_array() {
                    shown.value = item.clone();
                }
                entry.links.push(Link { shown, text, regions: policy.regions.clone() });
            }
        }
        let shown = input.all.keys().map(|field| (field.clone(), self.shown(&input, field)));
        entry.decision = Some(UnitDecision {
            decision_id: input.decision_id.clone(),
            at: hit.at,
            flow: hit.flow.clone(),
            outcome: hit.outcome,
            reasons: record.open.listed_reasons().0,
            test: hit.test,
            input: shown.collect(),
        });
        Ok(())
    }

    fn shown(&self, input: &Input, field: &str) -> Json {
        let visible = if self.grant.sees_sensitive { &input.all } else { &input.open };
        visible.get(field).cloned().unwrap_or_else(|| REDACTED.into())
    }

    /// A viewer can ask for the hash of any unit, so values have another key.
    fn value_hash(&self, text: &str) -> String {
        hex::encode(UnitId::new(&self.unit_key.map(|byte| !byte), text).0)
    }

    fn field_value(&self, input: &Input, field: &str) -> Option<FieldValue> {
        let text = text_of(input.all.get(field).filter(|value| !value.is_null())?);
        Some(FieldValue {
            field: field.to_owned(),
            value: self.shown(input, field),
            hash: self.value_hash(&text),
            alias: None,
            decision_id: input.decision_id.clone(),
        })
    }

    /// Returns the present windows for the keys of an input that no newer input had.
    async fn windows_of(&mut self, own: &Handle, flow: &str, input: &Input) -> Vec<UnitWindow> {
        let (state, now) = (own.serving(), verdict_supervision::clock::now());
        let Some(served) = state.flows.get(flow) else { return Vec::new() };
        let wanted: Vec<_> = served
            .flow
            .windows()
            .iter()
            .filter_map(|read| {
                // A pair is shown by its field that is not the unit.
                let is_unit = |name: &&str| served.flow.definition().unit.as_deref() == Some(*name);
                let name = served.flow.key_names(read).into_iter().min_by_key(is_unit)?;
                let key = self.field_value(input, name)?;
                let identity = (flow.to_owned(), read.text.clone(), key.hash.clone());
                // One more than fit shows that the list is cut.
                if self.windows.len() > WINDOWS_MAX || !self.windows.insert(identity) {
                    return None;
                }
                Some((read, key, served.flow.recorded_key(read, &input.all)?))
            })
            .collect();
        let mut windows = Vec::new();
        for (read, key, typed) in wanted {
            let Some(parts) = own.windows().window_parts((&state, served), read, &typed, now).await
            else {
                continue;
            };
            let is_sensitive = read.value_field.is_some_and(|slot| served.flow.is_sensitive(slot))
                || parts.value.as_ref().is_some_and(|value| personal::is_in_json(&value.to_json()));
            let value =
                ShownValue::of(parts.value.as_ref(), is_sensitive && !self.grant.sees_sensitive);
            windows.push(UnitWindow {
                flow: flow.to_owned(),
                window: read.text.clone(),
                key,
                value: serde_json::to_value(value).unwrap_or_default(),
                partial: parts.is_partial,
            });
        }
        windows
    }
}
