//! Public types of rules: their data, the facts they read, their effects, and causes of unknown
//! values.

use std::borrow::Cow;
use std::sync::Arc;

use verdict_config::definition::{Category, Effect, Outcome, Severity, UnknownPolicy};
use verdict_config::{Facts, FieldType, TimestampMs, Value};

use crate::names::NameGap;
use crate::window::{WindowFunction, WindowSpan};
use crate::{GroupingKey, RuleMask, Slot};

/// The phase of an evaluation in which a rule runs.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Phase {
    /// Before models: the rule reads only input fields, windows and features.
    Early,
    /// After models: the rule reads a fact that models derive.
    Late,
}

/// Public data of one rule of a compiled set. The position in the set is the rule's number.
#[derive(Debug, Clone)]
pub struct RuleInfo {
    /// Stable id.
    pub id: Arc<str>,
    /// Risk category.
    pub category: Option<Category>,
    /// Severity.
    pub severity: Option<Severity>,
    /// Reason code; the id in capitals if the rule names none.
    pub reason: Arc<str>,
    /// Phase in which the rule runs.
    pub phase: Phase,
    /// The bool flag that enables the rule.
    pub flag: Option<Arc<str>>,
    /// Effect of an unknown condition.
    pub unknown: UnknownPolicy,
    /// Whether the definition has `unknown`. Otherwise that effect is a default.
    pub states_unknown: bool,
    /// The facts that the rule reads, windows included, in the order of the text, without
    /// repetition.
    pub reads: Arc<[Slot]>,
    /// Worst-case cost units of the condition and the table, beyond the cost of the shared index.
    pub cost_units_max: u64,
}

/// Input of one evaluation.
#[derive(Debug, Clone, Copy)]
pub struct EvaluationInput<'a> {
    /// Input fields by slot.
    pub facts: &'a Facts,
    /// Derived facts, in the order of `DerivedFacts`; a shorter slice leaves the rest unknown.
    pub derived: &'a [Option<Value>],
    /// Window values, in the order of [`windows`](crate::CompiledRuleSet::windows).
    pub windows: &'a [Option<Value>],
    /// The bounds of unknown windows and features, while the store of the windows is unavailable.
    pub bounds: Option<&'a crate::Bounds>,
    /// Time of the decision, for the expiry of list entries and for `as_of` in expressions.
    pub as_of: TimestampMs,
    /// Rules that are not evaluated.
    pub disabled: &'a RuleMask,
    /// Rules whose hits are marked and must have no effect.
    pub snoozed: &'a RuleMask,
    /// Cost limit of this evaluation; rules beyond it are unknown.
    pub cost_units_limit: u64,
}

/// Effect of a hit.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct HitEffect {
    /// Points to add to the score.
    pub points: Option<i32>,
    /// Minimum of the score.
    pub floor: Option<i32>,
    /// Maximum of the score.
    pub cap: Option<i32>,
    /// Minimum of the outcome.
    pub outcome: Option<Outcome>,
    /// Class label.
    pub label: Option<Arc<str>>,
    /// Confidence of the label.
    pub confidence: Option<f64>,
    /// Whether the effect is an audited allow.
    pub allow: bool,
    /// Reason code; the rule's own (`RuleInfo::reason`) if absent.
    pub reason: Option<Arc<str>>,
}

impl HitEffect {
    /// An effect that changes nothing.
    pub(crate) const NONE: Self = Self {
        points: None,
        floor: None,
        cap: None,
        outcome: None,
        label: None,
        confidence: None,
        allow: false,
        reason: None,
    };

    /// Returns whether the effect only lowers the risk or gives a label. To miss such a hit approves
    /// nobody.
    #[must_use]
    pub fn is_lenient(&self) -> bool {
        let raises =
            self.outcome > Some(Outcome::Approve) || self.points > Some(0) || self.floor.is_some();
        let has_other_effect =
            self.allow || self.points.is_some() || self.cap.is_some() || self.label.is_some();
        has_other_effect && !raises
    }

    /// Converts an effect from its definition.
    #[must_use]
    pub fn of(effect: &Effect) -> Self {
        Self {
            points: effect.points,
            floor: effect.floor,
            cap: effect.cap,
            outcome: effect.outcome,
            label: effect.label.as_deref().map(Arc::from),
            confidence: effect.confidence,
            allow: effect.allow,
            reason: effect.reason.as_deref().map(Arc::from),
        }
    }
}

/// Evidence that a list, a name or a table contributed to a hit.
#[derive(Debug, Clone, PartialEq)]
pub enum Evidence {
    /// Terms of a keyword list, found in a field.
    Terms {
        /// Slot of the field.
        field: Slot,
        /// Name of the list.
        list: Arc<str>,
        /// The item that contains the terms, if the field is a set.
        item: Option<Arc<str>>,
        /// The terms as the list spells them, in the order of the text, at most
        /// [`TERMS_MAX`](crate::keywords::TERMS_MAX).
        terms: Arc<[Arc<str>]>,
    },
    /// A field's value is in a list.
    Listed {
        /// Slot of the field.
        field: Slot,
        /// Name of the list.
        list: Arc<str>,
        /// The item that is in the list, if the field is a set.
        item: Option<Arc<str>>,
    },
    /// A text that the rule computes is in a list.
    ListedText {
        /// Name of the list.
        list: Arc<str>,
    },
    /// A name is similar to an entry of a list.
    Name {
        /// Slot of the field.
        field: Slot,
        /// Name of the list.
        list: Arc<str>,
        /// The most similar item, if the field is a set.
        item: Option<Arc<str>>,
        /// The most similar entry; empty if the name could not be compared.
        entry: Arc<str>,
        /// Similarity from 0 to 1; a lower bound if the explanation says so.
        score: f64,
        /// Steps by which the score was computed.
        explanation: Arc<str>,
        /// Every hit, the best first.
        hits: Arc<[crate::party_hit::PartyHit]>,
    },
    /// A row of a decision table matched.
    Row {
        /// Name of the table.
        table: Arc<str>,
        /// Number of the row, from 1.
        row: u32,
    },
}

/// Cause of an unknown value.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum UnknownCause {
    /// A fact is absent.
    Missing(Slot),
    /// A fact has another type than its declaration.
    WrongType(Slot),
    /// A number exceeds the range of its type.
    Overflow,
    /// Division by zero.
    DivisionByZero,
    /// An operation has no number as its result.
    NotANumber,
    /// A lookup table has no row for the key.
    NoRow,
    /// Rows of a table conflict although they must agree.
    TableConflict,
    /// The evaluation reached its cost limit before this rule.
    CostLimit,
    /// A name cannot be compared with every entry of a list.
    Name(Slot, NameGap),
    /// A text is no e-mail address.
    NotAnAddress,
    /// A text is no IP address.
    NotAnIpAddress,
    /// A text names no time zone.
    UnknownZone,
    /// A text ends before the wanted part of it does.
    TooShort,
}

impl UnknownCause {
    /// Returns the cause as a stable word.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Missing(_) => "missing",
            Self::WrongType(_) => "wrong_type",
            Self::Overflow => "overflow",
            Self::DivisionByZero => "division_by_zero",
            Self::NotANumber => "not_a_number",
            Self::NoRow => "no_row",
            Self::NotAnAddress => "not_an_address",
            Self::NotAnIpAddress => "not_an_ip_address",
            Self::UnknownZone => "unknown_zone",
            Self::TooShort => "too_short",
            Self::TableConflict => "table_conflict",
            Self::CostLimit => "cost_limit",
            Self::Name(_, gap) => gap.as_str(),
        }
    }
}

/// The beginning of the name by which rules read a window that their flow names.
pub const WINDOW_PREFIX: &str = "windows.";

/// A window that a rule set reads.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct WindowRead {
    /// Function computed over the window.
    pub function: WindowFunction,
    /// How far the window reaches back: its length and its delay.
    pub window_ms: u64,
    /// The key by which a decision of this flow reads the window.
    pub grouping: Arc<GroupingKey>,
    /// The field that is the key. Any other key has a number beyond the fields, which stands for it.
    pub key_field: Slot,
    /// The field that the function is computed over. A count has none, and neither has a window of
    /// another flow, whose field is not in this flow's schema.
    pub value_field: Option<Slot>,
    /// Type of the value. Count and distinct: int. Sum, min, max and last: that of the field.
    /// Mean: decimal, but float over a float field. The others: float.
    pub result: FieldType,
    /// Canonical text in rules: `window_sum("24h", card_id, amount)` or `windows.NAME`.
    pub text: String,
    /// Whether its author wrote `exact`. The flow also makes other windows exact.
    pub exact: bool,
    /// The additional data of a window that the flow names; `None` for a call.
    pub named: Option<Arc<NamedWindow>>,
    /// Where its series are. The flow sets it.
    pub storage: WindowStorage,
    /// The reading flow's currency with the counted flow's rates, if the window is over money.
    pub money: Option<Arc<crate::FlowMoney>>,
}

/// The place of a window's series.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct WindowStorage {
    /// Whether they are in Valkey. The same window has other series there than in the embedded store.
    pub in_valkey: bool,
    /// The position of the unit in the key.
    pub unit_position: Option<usize>,
}

/// The events that a named window counts.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct NamedWindow {
    /// The counted flow, if it is not the one that reads the window.
    pub flow: Option<String>,
    /// The text of [`WindowRead::series_text`].
    pub series_text: String,
    /// Type of the value field in the counted flow.
    pub value_type: Option<FieldType>,
    /// Whether events have their key in a field of another name than the one that reads use.
    pub has_source_key: bool,
    /// Whether the condition reads the label. The events are then labels and not decisions.
    pub counts_labels: bool,
    /// The time by which the window ends earlier; 0 without a delay.
    pub delay_ms: u64,
}

impl WindowRead {
    /// Returns the fields that the key reads.
    #[must_use]
    pub fn key_fields(&self) -> &[Slot] {
        self.grouping.fields()
    }

    /// Returns the key by which a decision reads the window, given the values of its fields.
    pub fn key(&self, mut value_of: impl FnMut(Slot) -> Option<Value>) -> Option<Value> {
        let key = self.grouping.value(&mut value_of)?;
        let Some(money) = &self.money else { return Some(key) };
        Some(money.key(key, self.currency_field().and_then(value_of).as_ref()))
    }

    /// Returns a number that windows share if a request usually reads them by the same key.
    #[must_use]
    pub const fn key_group(&self) -> u32 {
        const OVER_MONEY: u32 = 1 << 31;
        if self.money.is_some() { self.key_field ^ OVER_MONEY } else { self.key_field }
    }

    /// Returns the field with the currency in which a decision reads a window over money.
    #[must_use]
    pub fn currency_field(&self) -> Option<Slot> {
        self.money.as_ref()?.currency_field()
    }

    /// Returns whether a series goes with the erasure of the unit in its key.
    #[must_use]
    pub fn is_erasable(&self) -> bool {
        self.storage.unit_position.is_some() && self.needs_erasure()
    }

    /// Returns whether its series last too long to wait for their end, or lie outside the node.
    #[must_use]
    pub fn needs_erasure(&self) -> bool {
        let is_long = self.window_ms - self.delay_ms() > crate::window::SHORT_MS_MAX;
        is_long || self.storage.in_valkey
    }

    /// Returns what the ids of the window have beside [`Self::series_text`]; nothing if it is embedded.
    #[must_use]
    pub const fn storage_text(&self) -> &'static str {
        match (self.storage.in_valkey, self.storage.unit_position) {
            (false, _) => "",
            (true, None) => " in valkey",
            (true, Some(0)) => " in valkey by key 0",
            (true, Some(_)) => " in valkey by key 1",
        }
    }

    /// Returns the unit with whose erasure the series of a key goes.
    #[must_use]
    pub fn unit_of(&self, key: &Value) -> Option<Box<str>> {
        self.is_erasable().then(|| self.unit_in(key))?
    }

    /// Returns the part of a key that is the counted flow's unit.
    #[must_use]
    pub fn unit_in(&self, key: &Value) -> Option<Box<str>> {
        let position = self.storage.unit_position?;
        match key {
            Value::Set(parts) => parts.get(position).cloned(),
            single => crate::window::key_part(single.clone()),
        }
    }

    /// Returns the time by which the window ends earlier; 0 without a delay.
    #[must_use]
    pub fn delay_ms(&self) -> u64 {
        self.named.as_ref().map_or(0, |named| named.delay_ms)
    }

    /// Returns how much of the past can count in the window.
    #[must_use]
    pub const fn past_needed_ms(&self) -> u64 {
        crate::window::past_needed_ms(self.window_ms)
    }

    /// Returns length and delay; `None` if they are invalid.
    #[must_use]
    #[inline]
    pub fn span(&self) -> Option<WindowSpan> {
        WindowSpan::delayed(self.window_ms.checked_sub(self.delay_ms())?, self.delay_ms())
    }

    /// Returns the value of an event, given that of the window's field. The time since the last
    /// event has no field, and a series keeps the time only of events with a value.
    #[must_use]
    pub fn event_value<'v>(&self, of_field: Option<&'v Value>) -> Option<&'v Value> {
        static PRESENT: Value = Value::Bool(true);
        if self.function == WindowFunction::SinceLast { Some(&PRESENT) } else { of_field }
    }

    /// Returns the flow whose decisions the window counts, and to which its series belong. `reader`
    /// is the flow that reads the window.
    #[must_use]
    pub fn counted_flow<'a>(&'a self, reader: &'a str) -> &'a str {
        self.named.as_ref().and_then(|named| named.flow.as_deref()).unwrap_or(reader)
    }

    /// Returns the text that names the window's series, together with the counted flow, the measure
    /// and the key: `"24h", card_id, amount)`, followed by the condition and the currency.
    ///
    /// Journals store hashes of it, so it must never change. It has neither the window's name nor
    /// `exact`: a window keeps its counts when one of them changes.
    #[must_use]
    pub fn series_text(&self) -> Cow<'_, str> {
        let mut text = self.learnt_series_text();
        if let Some(money) = &self.money {
            text.to_mut().push_str(money.rated_suffix());
        }
        text
    }

    /// Returns [`Self::series_text`] as models name it. A model stays valid when a currency gets a rate.
    #[must_use]
    pub fn learnt_series_text(&self) -> Cow<'_, str> {
        let mut text = self.written_series_text();
        if let Some(money) = &self.money {
            text.to_mut().extend(money.currency_suffix());
        }
        text
    }

    /// Returns [`Self::series_text`] without the currency.
    #[must_use]
    pub fn written_series_text(&self) -> Cow<'_, str> {
        if let Some(named) = &self.named {
            return Cow::Borrowed(&named.series_text);
        }
        let arguments = self.text.split_once('(').map_or(self.text.as_str(), |(_, rest)| rest);
        match arguments.strip_suffix(", exact)").filter(|_| self.exact) {
            Some(needed) => Cow::Owned(format!("{needed})")),
            None => Cow::Borrowed(arguments),
        }
    }

    /// Returns whether another window, of any version of the same flow, has the same value for an
    /// equal key. Names do not matter: a name may get another definition.
    #[must_use]
    pub fn has_same_value(&self, other: &Self) -> bool {
        self.function == other.function
            && self.counted_flow("") == other.counted_flow("")
            && self.series_text() == other.series_text()
    }

    /// Returns whether a decision adds its event to the series that it reads, if it adds one.
    #[must_use]
    pub fn adds_to_read_series(&self) -> bool {
        let is_plain =
            |it: &NamedWindow| it.flow.is_none() && !it.has_source_key && !it.counts_labels;
        self.named.as_deref().is_none_or(is_plain)
    }

    /// Returns whether the window's events are labels that arrive after their decisions.
    #[must_use]
    pub fn counts_labels(&self) -> bool {
        self.named.as_ref().is_some_and(|named| named.counts_labels)
    }
}
