//! Stage 1: typed facts, the unit, and every flag that the flow reads, resolved once.

use std::borrow::Cow;
use std::sync::Arc;

use serde_json::{Map, Value as Json};
use smallvec::SmallVec;
use verdict_config::definition::{LevelThresholds, SNOOZE_LIST_PREFIX};
use verdict_config::flags::{ErrorCode, EvaluationContext, Resolution};
use verdict_config::schema::{Decimals, read_value_as};
use verdict_config::{Code, EvaluationVersion, Facts, FieldType, TimestampMs, Value};
use verdict_rules::list_edits::ListEdits;
use verdict_rules::{RuleMask, WindowRead};

use super::enforcement::Origin;
use super::exposures::{Assignments, UnitEnrolment};
use super::{BeginOptions, Planned, Session, Snooze, WindowQuery, Windows};
use crate::canonical;
use crate::decision::{Detail, Exposure};
use crate::flow::{CompiledFlow, FlowSet, Replacements, SwitchFlags, in_all_arms};
use crate::record::RequestMark;
use crate::request::{DecideRequest, RequestRejected, TypedInput};

/// Inputs of a decision. They never change and are shared with the rules worker.
#[derive(Debug)]
pub(crate) struct DecisionInputs {
    pub flow: Arc<CompiledFlow>,
    pub id: Arc<str>,
    pub revision: u64,
    pub as_of: TimestampMs,
    pub received_at: TimestampMs,
    pub test: bool,
    pub request: Option<RequestMark>,
    pub unit: Option<Arc<str>>,
    /// Whether the unit is the value of a sensitive field.
    pub unit_sensitive: bool,
    pub input_open: Vec<u8>,
    /// Empty if the request contains nothing sensitive.
    pub input_sensitive: Vec<u8>,
    pub facts: Facts,
    pub flags: Vec<ResolvedFlag>,
    /// In the order of evaluation.
    pub exposures: Arc<[Exposure]>,
    /// Empty for a test and for a replay.
    pub enrolments: Vec<UnitEnrolment>,
    pub replacements: Replacements,
    pub detail: Detail,
    pub ignored_fields: Vec<Arc<str>>,
    pub repaired_fields: Vec<Arc<str>>,
    pub stages: Stages,
    /// Rules that a flag switched off, by rule set.
    pub disabled: SmallVec<[RuleMask; 2]>,
    /// Snoozed rules, by rule set.
    pub snoozed: SmallVec<[RuleMask; 2]>,
}

impl DecisionInputs {
    /// Returns the time at which the decision reads its windows and counts in them. A test counts
    /// nowhere, so it may look ahead.
    pub fn counted_at(&self) -> TimestampMs {
        let is_limited = !self.test && self.flow.evaluation >= EvaluationVersion::V6;
        if is_limited { self.as_of.min(self.received_at) } else { self.as_of }
    }

    /// Returns whether a set holds its place in this decision.
    pub fn uses_set(&self, set: &FlowSet) -> bool {
        self.replacements.set_for(set.place) == set.position
    }

    /// Returns whether a set of this decision reads the window at a position.
    pub fn reads_window(&self, window: usize) -> bool {
        let sets = self.flow.sets.iter().filter(|set| self.uses_set(set));
        sets.chain(&self.flow.segments)
            .any(|set| set.windows.contains(&window) || set.feature_windows.contains(&window))
    }

    /// Returns the thresholds of a segment of the score, else those of an arm, else the flow's.
    pub fn levels(&self, segment: Option<usize>) -> LevelThresholds {
        let of_segment = segment.and_then(|at| self.flow.segment_levels.get(at)).copied();
        of_segment.or(self.replacements.levels).unwrap_or(self.flow.levels)
    }
}

/// The variants that the test of a flow prescribes, by the key of the flag.
type PinnedVariants<'a, 't> = &'a dyn Fn(&str) -> Option<&'t str>;

/// A flag with its result.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct ResolvedFlag {
    pub found: bool,
    pub variant: Option<Arc<str>>,
    pub value: FlagValue,
}

/// A flag's value.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum FlagValue {
    None,
    Bool(bool),
    Other(Json),
}

/// Whether each stage runs.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Stages {
    pub flow: bool,
    pub rules: bool,
    pub classify_rules: bool,
    pub classify_model: bool,
    pub models: bool,
    pub score: bool,
    pub abstain: bool,
    pub shadow: bool,
}

impl Stages {
    pub(crate) fn new(switches: &SwitchFlags, flags: &[ResolvedFlag]) -> Self {
        let on = |position: Option<usize>| {
            let flag = position.and_then(|position| flags.get(position));
            flag.is_none_or(|flag| flag.value != FlagValue::Bool(false))
        };
        Self {
            flow: on(switches.flow),
            rules: on(switches.rules),
            classify_rules: on(switches.classify_rules),
            classify_model: on(switches.classify_model),
            models: on(switches.models),
            score: on(switches.score),
            abstain: on(switches.abstain),
            shadow: on(switches.shadow),
        }
    }
}

impl ResolvedFlag {
    fn new(resolution: &Resolution<'_>) -> Self {
        let not_found =
            |error: &verdict_config::flags::ResolutionError| error.code == ErrorCode::FlagNotFound;
        Self {
            found: !resolution.error.as_ref().is_some_and(not_found),
            variant: resolution.variant.map(Arc::from),
            value: match resolution.value {
                None | Some(Json::Null) => FlagValue::None,
                Some(Json::Bool(value)) => FlagValue::Bool(*value),
                Some(value) => FlagValue::Other(value.clone()),
            },
        }
    }
}

impl CompiledFlow {
    /// Begins a decision: checks the types of the input and resolves the flow's flags.
    ///
    /// # Errors
    /// Every fault of the input.
    pub fn begin(self: &Arc<Self>, options: BeginOptions<'_>) -> Result<Session, RequestRejected> {
        self.begin_with(options, None)
    }

    /// Begins the decision of a test. Flags that the test lists have the given variants. Kill
    /// switches and experiment objects have no effect.
    pub(crate) fn begin_test<'t>(
        self: &Arc<Self>,
        options: BeginOptions<'_>,
        pinned: impl Fn(&str) -> Option<&'t str>,
    ) -> Result<Session, RequestRejected> {
        self.begin_with(options, Some(&pinned))
    }

    fn begin_with(
        self: &Arc<Self>,
        options: BeginOptions<'_>,
        pinned: Option<PinnedVariants<'_, '_>>,
    ) -> Result<Session, RequestRejected> {
        let mut request = options.request;
        let TypedInput { mut facts, open, sensitive, .. } = match request.typed.take() {
            Some(typed) => *typed,
            None => self.check_input(&request)?,
        };
        let mark = request.request_id.as_ref().map(|request_id| RequestMark {
            request_id: request_id.as_str().into(),
            // A plain hash would allow guesses about the body after its unit was erased. The
            // journal stores a keyed hash.
            body_sha256: [0; 32],
        });
        let unit = self.stated_unit(&request).or_else(|| self.unit_of(&facts));
        let as_of = request.as_of.unwrap_or(options.received_at);
        options.lists.attach_to(&mut facts);
        self.drop_undue_answers(&mut facts, as_of);
        let mut context = EvaluationContext::new(unit.as_deref(), &request.input)
            .in_region(options.region)
            .received_at(options.received_at);
        if pinned.is_some() {
            context = context.without_experiments();
        }
        let mut assignments = Assignments::default();
        let mut flags = Vec::with_capacity(self.flags.len());
        for key in &self.flags {
            let resolution = match pinned.map(|pinned| pinned(key)) {
                None => options.flags.evaluate(key, &context, as_of),
                Some(None) => options.flags.evaluate_without_kill_switch(key, &context, as_of),
                Some(Some(variant)) => options.flags.resolve_variant(key, variant),
            };
            if let Some(assignment) = resolution.assignment {
                assignments.add_flag(key, assignment);
            }
            flags.push(ResolvedFlag::new(&resolution));
        }
        let stages = Stages::new(&self.switches, &flags);
        if stages.flow {
            assignments.add_flow(self, options.flags, &context, as_of);
        }
        let exposures = assignments.exposures(self);
        let enrolments = if request.test { Vec::new() } else { assignments.enrolments(&context) };
        let snoozed = self.snoozed(unit.as_deref(), as_of, options.lists, options.snoozes);
        let inputs = DecisionInputs {
            flow: Arc::clone(self),
            id: options.id,
            revision: options.revision,
            as_of,
            received_at: options.received_at,
            test: request.test,
            request: mark,
            unit_sensitive: self.unit_slot.is_some_and(|slot| self.is_sensitive(slot)),
            unit,
            input_open: open,
            input_sensitive: sensitive,
            facts,
            stages,
            disabled: self.disabled(&flags),
            snoozed,
            flags,
            replacements: self.replacements(&exposures),
            exposures,
            enrolments,
            detail: request.detail,
            ignored_fields: request.ignored_fields,
            repaired_fields: request.repaired_fields,
        };
        Ok(Session::new(inputs))
    }

    fn check_input(&self, request: &DecideRequest) -> Result<TypedInput, RequestRejected> {
        let input = self.exact_input(request);
        let facts = self.schema.read(&input);
        let facts = facts.map_err(|faults| RequestRejected::new(Code::InputInvalid, faults))?;
        let (open, sensitive) = self.split_input(&input);
        Ok(TypedInput { facts, open, sensitive, whole: None })
    }

    /// Returns the value of one field, without checking the others.
    fn read_slot(
        &self,
        request: &DecideRequest,
        input: &Map<String, Json>,
        slot: u32,
    ) -> Option<Value> {
        if let Some(typed) = &request.typed {
            return typed.facts.get(slot).cloned();
        }
        let (name, field) = self.schema.field(slot)?;
        read_value_as(field, input.get(name)?, self.schema.decimals()).ok()
    }

    /// Returns the input. Numbers of decimal fields are text if a float would lose digits. A number
    /// that has the sign of its field's unit is a plain one.
    fn exact_input<'r>(&self, request: &'r DecideRequest) -> Cow<'r, Map<String, Json>> {
        let mut input = Cow::Borrowed(&request.input);
        if self.schema.decimals() == Decimals::Rounded {
            return input;
        }
        for (_, fields) in request.supplied.iter().filter(|(hash, _)| *hash == self.content_hash) {
            input.to_mut().extend(fields.clone());
        }
        for (name, field) in self.schema.fields() {
            let normal = |_| read_value_as(field, request.input.get(name)?, Decimals::Exact).ok();
            if let Some(value) = field.normalise.and_then(normal) {
                // A text such as "n/a" leaves nothing, which must link nobody.
                let json = if value.as_text() == Some("") { Json::Null } else { value.to_json() };
                input.to_mut().insert(name.to_owned(), json);
            }
            let is_absent = |json| field.means_absent(json);
            if field.has_absent_texts() && request.input.get(name).is_some_and(is_absent) {
                input.to_mut().insert(name.to_owned(), Json::Null);
            }
            let plain = || field.unit?.read(request.input.get(name)?.as_str()?, field.field_type);
            if let Some(number) = plain() {
                input.to_mut().insert(name.to_owned(), number);
            }
        }
        for (name, text) in &request.exact_numbers {
            let field = self.schema.slot(name).and_then(|slot| self.schema.field(slot));
            if field.is_some_and(|(_, field)| field.field_type == FieldType::Decimal) {
                input.to_mut().insert(name.clone(), text.as_ref().into());
            }
        }
        input
    }

    /// Returns the keys by which windows count a request. Each field that is a key gives one window that
    /// reads it, and the value. A field that is absent or does not fit gives none.
    #[must_use]
    pub fn window_keys(&self, request: &DecideRequest) -> Vec<(&Arc<WindowRead>, Value)> {
        let mut keys: Vec<(&Arc<WindowRead>, Value)> = Vec::new();
        if self.windows.is_empty() {
            return keys;
        }
        let request = &*self.plain_request(request);
        let input = self.exact_input(request);
        let value_of = |slot| self.schema.window_key(slot, self.read_slot(request, &input, slot)?);
        for read in &self.windows {
            if keys.iter().any(|(known, _)| known.key_field == read.key_field) {
                continue;
            }
            let key = read.grouping.value(value_of);
            keys.extend(key.map(|key| (read, key)));
        }
        // A request also adds under each `source_key`, which later requests read as their key.
        for (window, counter) in self.definition.windows.values().zip(&self.counters) {
            let read = counter.read();
            if window.source_key.is_none() || read.counted_flow(&self.name) != &*self.name {
                continue;
            }
            let added = || {
                let key = counter.key().value(value_of)?;
                Some((self.windows.iter().find(|first| first.key_field == read.key_field)?, key))
            };
            keys.extend(added());
        }
        keys
    }

    fn unit_of(&self, facts: &Facts) -> Option<Arc<str>> {
        self.unit_text(facts.get(self.unit_slot?)?)
    }

    fn stated_unit(&self, request: &DecideRequest) -> Option<Arc<str>> {
        let keeps_blank = self.evaluation < EvaluationVersion::V6;
        request.unit.as_deref().filter(|unit| keeps_blank || !unit.trim().is_empty()).map(Arc::from)
    }

    /// Returns the unit of a request and the name of its field, without checking the other fields.
    #[must_use]
    pub fn unit_in(&self, request: &DecideRequest) -> Option<(Arc<str>, &Arc<str>)> {
        let unit = self.stated_unit(request).or_else(|| {
            self.unit_text(&self.read_slot(request, &request.input, self.unit_slot?)?)
        });
        Some((unit?, &self.unit_name))
    }

    fn unit_text(&self, value: &Value) -> Option<Arc<str>> {
        if self.schema.is_blank_key(self.unit_slot?, value) {
            return None;
        }

        match value {
            Value::Text(text) if !text.is_empty() => Some(text.as_ref().into()),
            Value::Int(number) => Some(number.to_string().into()),
            Value::Text(_)
            | Value::Bool(_)
            | Value::Decimal(_)
            | Value::Float(_)
            | Value::Time(_)
            | Value::Set(_)
            | Value::Parties(_) => None,
        }
    }

    /// Returns the input in canonical form: fields that may be stored in plain text, and sensitive
    /// ones.
    pub(crate) fn split_input(&self, input: &Map<String, Json>) -> (Vec<u8>, Vec<u8>) {
        let sensitive =
            |name: &str| self.schema.slot(name).is_some_and(|slot| self.is_sensitive(slot));
        let mut open = Vec::with_capacity(input.len() * 32);
        if !self.has_sensitive() {
            canonical::write_object(&mut open, input.iter());
            return (open, Vec::new());
        }
        canonical::write_object(&mut open, input.iter().filter(|(name, _)| !sensitive(name)));
        let is_hidden = |(name, value): &(&String, &Json)| !value.is_null() && sensitive(name);
        let mut hidden = Vec::new();
        if input.iter().any(|member| is_hidden(&member)) {
            canonical::write_object(&mut hidden, input.iter().filter(is_hidden));
        }
        (open, hidden)
    }

    /// Returns the rules that flags switch off, by rule set.
    pub(crate) fn disabled(&self, flags: &[ResolvedFlag]) -> SmallVec<[RuleMask; 2]> {
        let switches_off = |flag: &ResolvedFlag| match flag.value {
            FlagValue::Bool(is_on) => !is_on,
            // A disabled or missing flag has no value.
            FlagValue::None => self.evaluation >= EvaluationVersion::V6,
            FlagValue::Other(_) => false,
        };
        let mask = |set: &FlowSet| {
            let off = |flag: usize| flags.get(flag).is_some_and(switches_off);
            set.flags.iter().filter(|(_, flag)| off(*flag)).map(|(rule, _)| *rule).collect()
        };
        self.sets.iter().map(mask).collect()
    }

    fn snoozed(
        &self,
        unit: Option<&str>,
        as_of: TimestampMs,
        lists: &ListEdits,
        more: &[Snooze],
    ) -> SmallVec<[RuleMask; 2]> {
        let mut masks: SmallVec<[RuleMask; 2]> =
            self.sets.iter().map(|_| RuleMask::none()).collect();
        let Some(unit) = unit else { return masks };

        let list = self
            .list_names()
            .find(|name| name.strip_prefix(SNOOZE_LIST_PREFIX) == Some(&*self.name));
        let rows = list.and_then(|list| lists.rows(list));
        let hidden = list.filter(|_| rows.is_some_and(|rows| rows.hides(unit)));
        let compiled = self.snoozes.active_at(&self.name, unit, as_of);
        for snoozed in compiled.filter(|snoozed| hidden != Some(&*snoozed.source)) {
            if let Some(mask) = masks.get_mut(snoozed.set as usize) {
                mask.insert(snoozed.rule);
            }
        }

        let added = rows.into_iter().flat_map(|rows| rows.with_value(unit));
        for row in added.filter(|row| row.expires.is_some_and(|expires| as_of < expires)) {
            let rule = row.qualifiers.iter().find(|(column, _)| column == "rule");
            if let Some((set, rule)) = rule.and_then(|(_, name)| self.snoozable(name)) {
                for (set, rule) in in_all_arms(&self.sets, set, rule) {
                    masks[set as usize].insert(rule);
                }
            }
        }
        for snooze in more.iter().filter(|snooze| snooze.key == unit && as_of < snooze.expires) {
            if let Some((set, rule)) = self.snoozable(&snooze.rule) {
                masks[set].insert(rule);
            }
        }
        masks
    }

    fn snoozable(&self, name: &str) -> Option<(usize, u32)> {
        self.sets.iter().enumerate().find_map(|(position, set)| {
            let rule = set.rules.iter().position(|rule| rule.name.as_ref() == name)?;
            let category = set.compiled.rules().get(rule)?.category;
            // Sanctions rules cannot be snoozed.
            (category != Some(verdict_config::definition::Category::Sanctions))
                .then_some((position, u32::try_from(rule).ok()?))
        })
    }
}

impl Session {
    pub(crate) fn new(inputs: DecisionInputs) -> Self {
        let queries = if inputs.stages.flow { window_queries(&inputs) } else { Vec::new() };
        let windows = Windows {
            values: vec![None; inputs.flow.windows.len()],
            read: queries.is_empty(),
            ..Windows::default()
        };
        Self {
            inputs: Arc::new(inputs),
            queries,
            windows: Arc::new(windows),
            rules: None,
            planned: Planned::Nothing,
            uses: Vec::new(),
            calls: Vec::new(),
            budget_spent: false,
            is_drawn: false,
            accuracy: None,
            young_models: Vec::new(),
            origin: Origin::Request,
            replays_older_program: false,
        }
    }
}

pub(super) fn window_queries(inputs: &DecisionInputs) -> Vec<WindowQuery> {
    let windows = inputs.flow.windows.iter().enumerate();
    windows
        .filter_map(|(position, read)| {
            let key = read
                .key(|slot| inputs.flow.schema.window_key(slot, inputs.facts.get(slot)?.clone()))?;
            Some(WindowQuery { read: Arc::clone(read), key, position })
        })
        .collect()
}
