//! The trial of a changed flow with the records of recent requests.
//!
//! A finding has names and counts, but no value. The values of sensitive fields are not read at all:
//! an editor could guess them with a list of symbols.

mod flow_change;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_config::definition::{FlowDefinition, UnknownFields};
use verdict_config::schema::{CHARS_MAX, ITEMS_MAX, read_value};
use verdict_config::{Field, FromText, ObjectId, ObjectKind, ObjectName, Presence};
use verdict_consensus::FormerFields;
use verdict_decisions::decision::REDACTED;

use crate::ObjectFinding;
pub use flow_change::{FlowChange, TrialPeriod};

/// The most findings of one flow. Clients choose the names of ignored fields.
const FINDINGS_MAX: usize = 50;

/// What a change does to a request, because of one field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
enum Effect {
    Missing,
    Invalid,
    Unknown,
    Unread,
    AbsentInput,
    AbsentExpected,
    Renamed,
    Unstored,
    Ignored,
}

/// The parts of an exported record that a trial reads.
#[derive(Deserialize)]
struct Record {
    input: Map<String, Json>,
    decision: Response,
    erased: bool,
}

impl Record {
    fn lacks(&self, name: &str, field: &Field) -> bool {
        match self.input.get(name) {
            Some(value) => field.means_absent(value),
            None => !self.decision.ignored_fields.iter().any(|ignored| ignored == name),
        }
    }
}

#[derive(Deserialize)]
struct Response {
    #[serde(default)]
    ignored_fields: Vec<String>,
}

/// The number of tried requests, and of those with each effect.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct TrialCounts {
    requests: usize,
    effects: BTreeMap<(Effect, String), usize>,
}

impl TrialCounts {
    fn add(&mut self, effect: (Effect, String), count: usize) {
        let total = self.effects.entry(effect).or_default();
        *total = total.saturating_add(count);
        // The mildest effect goes, so that ignored fields cannot hide a refusal.
        if self.effects.len() > FINDINGS_MAX {
            self.effects.pop_last();
        }
    }
}

/// A change of a flow, with its effects on the requests that were tried so far.
pub struct TrafficTrial {
    object: ObjectId,
    before: FlowDefinition,
    /// `None` if the change deletes the flow.
    after: Option<FlowDefinition>,
    model_inputs: Vec<String>,
    period: TrialPeriod,
    former: FormerFields,
    counts: TrialCounts,
}

impl TrafficTrial {
    /// Begins the trial of a change. Returns `None` if it cannot affect a request.
    #[must_use]
    pub fn begin(change: &FlowChange, former: &FormerFields) -> Option<Self> {
        let read = |text: &str| FlowDefinition::from_text(text.as_bytes()).ok();
        let kind = ObjectKind::Flow;
        let trial = Self {
            object: ObjectId { kind, name: ObjectName::new(kind, change.flow.as_str()).ok()? },
            before: read(&change.before)?,
            after: change.after.as_deref().and_then(read),
            model_inputs: change.model_inputs.clone(),
            period: change.period,
            former: former.clone(),
            counts: TrialCounts::default(),
        };
        trial.can_affect_requests().then_some(trial)
    }

    /// Adds the result of the same trial on a node.
    pub fn add_counts(&mut self, counts: TrialCounts) {
        self.counts.requests = self.counts.requests.saturating_add(counts.requests);
        for (effect, count) in counts.effects {
            self.counts.add(effect, count);
        }
    }

    /// Ends the trial.
    #[must_use]
    pub fn into_counts(self) -> TrialCounts {
        self.counts
    }

    /// Returns the name of the flow.
    #[must_use]
    pub fn flow(&self) -> &str {
        self.object.name.as_str()
    }

    /// Returns whether the trial has seen a request.
    #[must_use]
    pub fn has_requests(&self) -> bool {
        self.counts.requests > 0
    }

    fn can_affect_requests(&self) -> bool {
        let loses_field = |after: &FlowDefinition| {
            self.before.fields.keys().any(|name| !after.fields.contains_key(name))
        };
        self.can_harm() || self.after.as_ref().is_some_and(loses_field)
    }

    /// Returns whether the change can harm a request. A field that is only removed cannot, because
    /// the flow ignores it.
    #[must_use]
    pub fn can_harm(&self) -> bool {
        let Some(after) = &self.after else { return true };
        let asks_more = |(name, field): (&String, &Field)| self.asks_more(name, field);
        (ignores_unknown(&self.before) && !ignores_unknown(after))
            || after.fields.iter().any(asks_more)
            || !self.model_inputs.is_empty()
            || after.fields.iter().any(|(name, field)| self.becomes_expected(name, field))
            || self.before.fields.keys().any(|name| !self.successors(name).is_empty())
    }

    /// Returns whether the flow abstains without a field only after the change.
    fn becomes_expected(&self, name: &str, field: &Field) -> bool {
        let old = self.before.fields.get(name);
        field.need == Presence::Expected && old.is_none_or(|old| old.need == Presence::Optional)
    }

    /// Returns the new fields that may be a removed field under another name.
    fn successors(&self, removed: &str) -> Vec<(&String, &Field)> {
        let Some(after) = &self.after else { return Vec::new() };
        let Some(old) = self.before.fields.get(removed) else { return Vec::new() };
        if after.fields.contains_key(removed) || after.accepts_column(removed) {
            return Vec::new();
        }

        let is_successor = |(name, field): &(&String, &Field)| {
            field.field_type == old.field_type && !self.before.fields.contains_key(*name)
        };
        after.fields.iter().filter(is_successor).collect()
    }

    /// Returns whether the new form of a field can refuse a request that the flow has accepted.
    fn asks_more(&self, name: &str, field: &Field) -> bool {
        let is_required = |field: &Field| field.need == Presence::Required;
        match self.before.fields.get(name) {
            Some(old) => is_narrower(field, old) || (is_required(field) && !is_required(old)),
            None => {
                is_required(field)
                    || ignores_unknown(&self.before)
                    || self.former.contains(self.flow(), name)
            }
        }
    }

    /// Tries the request of an exported record. An erased or unreadable record does not count.
    pub fn add_record(&mut self, json: &str) {
        let record = serde_json::from_str::<Record>(json).ok();
        let Some(record) = record.filter(|record| !record.erased) else { return };
        self.counts.requests += 1;
        for effect in self.effects_on(&record) {
            self.counts.add(effect, 1);
        }
    }

    fn effects_on(&self, record: &Record) -> Vec<(Effect, String)> {
        let Some(after) = &self.after else { return Vec::new() };
        let mut effects = Vec::new();
        for (name, field) in after.fields.iter().filter(|(name, it)| self.asks_more(name, it)) {
            let effect = self.effect_of_field(name, field, record);
            effects.extend(effect.map(|effect| (effect, name.clone())));
        }
        for (name, field) in &after.fields {
            if self.becomes_expected(name, field) && record.lacks(name, field) {
                effects.push((Effect::AbsentExpected, name.clone()));
            }
        }
        for name in &self.model_inputs {
            // A request without a required field is refused, and never reaches the model.
            let field = after.fields.get(name).filter(|field| field.need != Presence::Required);
            if field.is_some_and(|field| record.lacks(name, field)) {
                effects.push((Effect::AbsentInput, name.clone()));
            }
        }
        for name in record.input.keys().chain(&record.decision.ignored_fields) {
            if after.fields.contains_key(name) || verdict_config::schema::is_supplied(name) {
                continue;
            }
            if self.successors(name).into_iter().any(|(new, field)| record.lacks(new, field)) {
                effects.push((Effect::Renamed, name.clone()));
            } else if self.before.fields.contains_key(name) {
                effects.push((Effect::Ignored, name.clone()));
            } else if !ignores_unknown(after)
                && !after.accepts_column(name)
                && !self.before.accepts_column(name)
                && !self.former.contains(self.flow(), name)
            {
                effects.push((Effect::Unknown, name.clone()));
            }
        }
        effects
    }

    fn effect_of_field(&self, name: &str, field: &Field, record: &Record) -> Option<Effect> {
        let Some(value) = record.input.get(name) else {
            if record.decision.ignored_fields.iter().any(|ignored| ignored == name) {
                return Some(Effect::Unstored);
            }
            return (field.need == Presence::Required).then_some(Effect::Missing);
        };
        let old = self.before.fields.get(name);
        if value.as_str() == Some(REDACTED) || old.is_some_and(|old| old.is_sensitive()) {
            return old.is_some_and(|old| is_narrower(field, old)).then_some(Effect::Unread);
        }
        if field.means_absent(value) {
            return (field.need == Presence::Required).then_some(Effect::Missing);
        }
        read_value(field, value).is_err().then_some(Effect::Invalid)
    }

    /// Returns the findings, those about refusals first.
    #[must_use]
    pub fn findings(&self) -> Vec<ObjectFinding> {
        let requests = self.counts.requests;
        let period = self.period.name();
        if self.after.is_none() && requests > 0 {
            let message = format!(
                "the flow has decided at least {requests} requests in the last {period}, and \
                 such requests would be refused: stop the application that sends them first"
            );
            return vec![self.finding("refuses_requests", String::new(), message)];
        }
        let describe = |((effect, name), count): (&(Effect, String), &usize)| {
            let (kind, text) = effect.describe(name);
            let message =
                format!("{count} of {requests} tried requests of the last {period} {text}");
            self.finding(kind, format!("fields.{name}"), message)
        };
        self.counts.effects.iter().map(describe).collect()
    }

    /// Returns the finding for a trial that lacks records, with the reason.
    #[must_use]
    pub fn incomplete(&self, reason: &str) -> ObjectFinding {
        let message = format!("the change may refuse requests that were not tried: {reason}");
        self.finding("requests_untried", "fields".to_owned(), message)
    }

    fn finding(&self, kind: &str, path: String, message: String) -> ObjectFinding {
        ObjectFinding::new(self.object.clone(), kind, path, message)
    }
}

impl Effect {
    /// Returns the kind of the finding, and what it says about the requests.
    fn describe(self, name: &str) -> (&'static str, String) {
        let refused = "and would be refused: change the application first";
        let text = match self {
            Self::Missing => format!("lack the required field {name}, {refused}"),
            Self::Invalid => format!("have a value that does not fit the field {name}, {refused}"),
            Self::Unknown => format!("have the unknown field {name:?}, {refused}"),
            Self::Unread => format!(
                "have the sensitive field {name}, and may be refused by its new type or limits: \
                 check what the application sends"
            ),
            Self::AbsentInput => format!(
                "lack the field {name}, which a model always had, and would not be approved: change \
                 the application first, or train the model without the field"
            ),
            Self::AbsentExpected => format!(
                "lack the expected field {name}, so the flow would abstain: change the application \
                 first"
            ),
            Self::Renamed => format!(
                "have the removed field {name} and lack the new one, so rules would see neither: \
                 keep both fields until the application sends the new one"
            ),
            Self::Unstored => format!(
                "have the field {name}, whose values were ignored and not stored: check that they \
                 fit its type"
            ),
            Self::Ignored => format!("have the field {name}, which the flow would ignore"),
        };
        let kind = match self {
            Self::Missing | Self::Invalid | Self::Unknown | Self::Unread => "refuses_requests",
            Self::AbsentInput | Self::AbsentExpected => "absent_input",
            Self::Renamed => "field_renamed",
            Self::Unstored => "values_untried",
            Self::Ignored => "ignores_field",
        };
        (kind, text)
    }
}

fn ignores_unknown(flow: &FlowDefinition) -> bool {
    flow.unknown_fields == Some(UnknownFields::Ignore)
}

/// Returns whether a field may refuse a value that its old form accepts.
fn is_narrower(new: &Field, old: &Field) -> bool {
    let lacks_symbols = new.symbols.as_ref().is_some_and(|allowed| {
        old.symbols.as_ref().is_none_or(|symbols| symbols.iter().any(|it| !allowed.contains(it)))
    });
    new.field_type != old.field_type
        || lacks_symbols
        || new.max_chars.unwrap_or(CHARS_MAX) < old.max_chars.unwrap_or(CHARS_MAX)
        || new.max_items.unwrap_or(ITEMS_MAX) < old.max_items.unwrap_or(ITEMS_MAX)
        || new.min.unwrap_or(f64::MIN) > old.min.unwrap_or(f64::MIN)
        || new.max.unwrap_or(f64::MAX) < old.max.unwrap_or(f64::MAX)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn flow() -> Json {
        json!({"flow": "pay", "unknown_fields": "ignore", "fields": {
            "amount": {"type": "int"},
            "card": {"type": "string", "sensitive": true},
            "device": {"type": "string"},
        }})
    }

    fn change(after: Option<&Json>) -> FlowChange {
        FlowChange {
            flow: "pay".to_owned(),
            before: flow().to_string(),
            after: after.map(Json::to_string),
            model_inputs: Vec::new(),
            period: TrialPeriod::Hour,
        }
    }

    fn begin(change: &FlowChange) -> Option<TrafficTrial> {
        TrafficTrial::begin(change, &FormerFields::default())
    }

    /// Returns the messages for three requests, one of which is erased.
    fn try_requests(change: &FlowChange) -> Vec<String> {
        let mut trial = begin(change).unwrap();
        for (input, ignored, erased) in [
            (json!({"amount": 5, "card": "4111", "device": "d1"}), json!([]), false),
            (json!({"amount": 500, "card": "4222"}), json!(["colour"]), false),
            (json!({"amount": 900}), json!([]), true),
        ] {
            let decision = json!({"ignored_fields": ignored});
            let record = json!({"input": input, "decision": decision, "erased": erased});
            trial.add_record(&record.to_string());
        }
        trial.findings().into_iter().map(|finding| finding.message).collect()
    }

    fn check(edit: impl FnOnce(&mut Json), expected: &[&str]) {
        let mut after = flow();
        edit(&mut after);
        let messages = try_requests(&change(Some(&after)));
        assert_eq!(messages.len(), expected.len(), "{messages:?}");
        for (message, expected) in messages.iter().zip(expected) {
            let message = message.replace(" tried requests of the last hour", "");
            assert!(message.starts_with(expected), "{message}");
        }
    }

    #[test]
    fn each_way_to_refuse_a_request_is_counted() {
        check(|it| it["fields"]["amount"]["max"] = json!(100), &["1 of 2 have a value that"]);
        check(|it| it["fields"]["amount"]["max"] = json!(500), &[]);
        check(|it| it["fields"]["amount"]["type"] = json!("bool"), &["2 of 2 have a value that"]);
        check(|it| it["fields"]["device"]["need"] = json!("required"), &["1 of 2 lack"]);
        check(|it| it["unknown_fields"] = json!("refuse"), &["1 of 2 have the unknown field"]);
        let typed = json!({"type": "int"});
        check(|it| it["fields"]["colour"] = typed, &["1 of 2 have the field colour, whose"]);
        let fewer = json!({"amount": {"type": "int"}, "card": {"type": "string"}});
        check(|it| it["fields"] = fewer, &["1 of 2 have the field device, which"]);
        assert!(try_requests(&change(None))[0].contains("at least 2 requests"));
    }

    #[test]
    fn requests_without_a_new_input_of_a_model_are_counted() {
        let model_inputs = ["amount", "device"].map(str::to_owned).to_vec();
        let messages = try_requests(&FlowChange { model_inputs, ..change(Some(&flow())) });
        assert_eq!(messages.len(), 1, "{messages:?}");
        assert!(messages[0].starts_with("1 of 2") && messages[0].contains("lack the field device"));
    }

    #[test]
    fn sensitive_values_cannot_be_guessed() {
        for guess in ["4111", "4333"] {
            let edit = |it: &mut Json| it["fields"]["card"]["symbols"] = json!([guess]);
            check(edit, &["2 of 2 have the sensitive field card"]);
        }
        check(|it| it["fields"]["card"]["need"] = json!("required"), &[]);
    }

    #[test]
    fn requests_without_an_expected_or_a_renamed_field_are_counted() {
        let expect = |flow: &mut Json| flow["fields"]["device"]["need"] = json!("expected");
        check(expect, &["1 of 2 lack the expected field device"]);

        let rename = |flow: &mut Json| {
            let fields = flow["fields"].as_object_mut().unwrap();
            let device = fields.remove("device").unwrap();
            fields.insert("browser".to_owned(), device);
        };
        check(rename, &["1 of 2 have the removed field device"]);
    }

    #[test]
    fn a_removed_field_harms_no_request() {
        let mut fewer = flow();
        fewer["fields"].as_object_mut().unwrap().remove("device");
        assert!(!begin(&change(Some(&fewer))).unwrap().can_harm());
    }

    #[test]
    fn a_finding_names_its_period() {
        let messages = try_requests(&FlowChange { period: TrialPeriod::Day, ..change(None) });
        assert!(messages[0].contains("in the last day"), "{messages:?}");
    }

    #[test]
    fn a_wider_flow_needs_no_trial() {
        let mut wider = flow();
        wider["fields"]["card"]["max_chars"] = json!(CHARS_MAX + 1);
        assert!(begin(&change(Some(&wider))).is_none());
    }
}
