//! The values of all candidates in the rows of a trial.
//!
//! The candidates of one key make a small flow. Its windows see one part of the key's values at a time, so
//! that memory does not grow with the history.

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::sync::Arc;

use rayon::prelude::*;
use serde_json::{Map, Value as Json, json};
use verdict_config::definition::{FlowDefinition, LabelDefinition, LabelValue};
use verdict_config::flags::FlagSet;
use verdict_config::{Code, Fault, FieldType, FromText, TimestampMs};
use verdict_decisions::{CompiledFlow, FlowDependencies};
use verdict_history::{Knowledge, PastDecision, Timeline};
use verdict_rules::RuleLimits;
use verdict_tables::Progress;
use verdict_trees::Column;

use super::candidates::Prior;
use super::{Design, Formula, Window};
use crate::trial::Trial;

/// Rows of one part.
const PART_ROWS: usize = 25_000;
const FLOW: &str = "trial";

/// The rows that the windows of some candidates need.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reach {
    /// None but the row itself.
    Row,
    /// Those whose second field has the value of the row's first, for keys of so many fields.
    Key([usize; 2], usize),
    All,
}

/// A row, with its position in the trial if its values are needed.
type Step = (usize, Option<usize>);

impl Design {
    /// Returns a column for each candidate.
    pub(super) fn compute(
        &self,
        trial: &Trial,
        progress: Progress<'_>,
    ) -> Result<Vec<Column>, Fault> {
        let mut columns = vec![Column::numbers(Vec::new()); self.candidates.len()];
        let mut groups: BTreeMap<Reach, Vec<usize>> = BTreeMap::new();
        for (at, candidate) in
            self.candidates.iter().enumerate().filter(|it| it.1.prior != Prior::Part)
        {
            if let Some(feature) = candidate.of_texts {
                columns[at] =
                    trial.column(|row| self.text_value(feature, row), candidate.is_domain());
                continue;
            }
            if let Formula::Field(field) = candidate.formula {
                let field = &self.fields[field];
                // A quick model reads no words.
                let value = |row| {
                    if field.field_type == FieldType::String {
                        0.0
                    } else {
                        field.cells.values[row]
                    }
                };
                columns[at] = trial.column(value, field.is_text());
                continue;
            }
            let reach = |window: &usize| match &self.candidates[*window].formula {
                Formula::Window(Window { key, source, .. }) if !key.is_empty() => {
                    Reach::Key([key[0], source[0]], key.len())
                }
                _ => Reach::All,
            };
            groups
                .entry(candidate.windows.iter().map(reach).max().unwrap_or(Reach::Row))
                .or_default()
                .push(at);
            columns[at].values.resize(trial.rows.len(), f64::NAN);
        }
        let (mut done, all) = (0, groups.values().map(Vec::len).sum::<usize>());
        for (reach, members) in &groups {
            progress(done as u64, all as u64);
            done += members.len();
            let (flow, fields) = self.compile(members)?;
            let run = |steps: Vec<Step>| self.run(&flow, &fields, members, &steps);
            let parts: Vec<_> = self.divide(*reach, trial).into_par_iter().map(run).collect();
            for (row, values) in parts.into_iter().flatten() {
                members.iter().zip(values).for_each(|(at, value)| columns[*at].values[row] = value);
            }
        }
        Ok(columns)
    }

    /// Returns the rows of each part.
    fn divide(&self, reach: Reach, trial: &Trial) -> Vec<Vec<Step>> {
        let steps = (0..self.rows.len()).map(|row| (row, trial.rows.binary_search(&row).ok()));
        let Reach::Key(sides, _) = reach else {
            return vec![steps.filter(|step| reach == Reach::All || step.1.is_some()).collect()];
        };
        let [read, counted] = sides.map(|field| &self.fields[field].cells.values);
        let mut parts = vec![Vec::new(); self.rows.len() / PART_ROWS + 2];
        let keys = trial.rows.iter().map(|row| read[*row]).filter(|key| !key.is_nan());
        let part_of: HashMap<u64, usize> =
            keys.map(f64::to_bits).zip((0..parts.len()).cycle()).collect();
        for (row, position) in steps {
            let reading = position.and_then(|_| part_of.get(&read[row].to_bits()));
            reading.into_iter().for_each(|part| parts[*part].push((row, position)));
            let counting =
                part_of.get(&counted[row].to_bits()).filter(|part| Some(*part) != reading);
            counting.into_iter().for_each(|part| parts[*part].push((row, None)));
        }
        parts
    }

    /// Returns the flow of some candidates, and its fields.
    fn compile(&self, members: &[usize]) -> Result<(Arc<CompiledFlow>, BTreeSet<usize>), Fault> {
        let mut flow = json!({ "flow": FLOW, "label": FLOW, "fields": {} });
        let mut fields = BTreeSet::new();
        for at in members.iter().flat_map(|at| self.candidates[*at].windows.iter().chain([at])) {
            let candidate = &self.candidates[*at];
            fields.extend(candidate.fields.iter().copied());
            match &candidate.formula {
                // The survey has the values of a computed key, so the trial takes it as a field.
                Formula::Window(window) => {
                    flow["windows"][&candidate.name] = self.write(window, Self::names);
                }
                Formula::Feature(text) => flow["features"][&candidate.name] = json!(text),
                Formula::Field(_) => {}
            }
        }
        // A flow needs a field.
        fields.extend(fields.is_empty().then_some(0));
        for at in &fields {
            flow["fields"][&self.fields[*at].name] = json!({ "type": self.trial_type(*at) });
        }
        let label = json!({ "label": FLOW, "mature_after": "1d", "outcomes": [{ "outcome": FLOW, "means": "positive" }] });
        let bug = |detail: String| {
            Fault::new(Code::Internal, "", format!("a proposed flow is invalid: {detail}"))
        };

        // `serde_json::from_value` would compile both parsers again, in this optimised crate.
        let flow = FlowDefinition::from_text(flow.to_string().as_bytes())
            .map_err(|error| bug(error.to_string()))?;
        let label = LabelDefinition::from_text(label.to_string().as_bytes())
            .map_err(|error| bug(error.to_string()))?;

        let dependencies = FlowDependencies {
            rule_sets: &BTreeMap::new(),
            lists: &BTreeMap::new(),
            snoozes: &BTreeMap::new(),
            tables: &BTreeMap::new(),
            flows: &BTreeMap::new(),
            labels: &BTreeMap::from([(FLOW.to_owned(), Arc::new(label))]),
            models: &BTreeMap::new(),
            flags: &FlagSet::default(),
            experiments: &[],
            limits: RuleLimits::default(),
        };
        let flow = CompiledFlow::compile(&flow, &dependencies)
            .map_err(|faults| bug(format!("{faults:?}")))?;
        Ok((Arc::new(flow), fields))
    }

    /// Windows count ints most quickly, and trees do not see the scale of an amount.
    fn trial_type(&self, field: usize) -> FieldType {
        match self.fields[field].field_type {
            FieldType::Time => FieldType::Time,
            FieldType::Float | FieldType::Decimal if Some(field) != self.money => FieldType::Float,
            _ => FieldType::Int,
        }
    }

    fn past(&self, row: usize, fields: &BTreeSet<usize>) -> PastDecision {
        let cell = |at: &usize| {
            let field = &self.fields[*at];
            let value = Some(field.cells.values[row]).filter(|value| !value.is_nan())?;
            let cell = match self.trial_type(*at) {
                FieldType::Time => Json::from(TimestampMs(value as i64).to_string()),
                FieldType::Float => value.into(),
                _ if field.is_text() => value.to_bits().cast_signed().into(),
                _ => ((value * 10_f64.powi(field.cells.decimals.min(6) as i32)).round() as i64)
                    .into(),
            };
            Some((field.name.clone(), cell))
        };
        let input: Map<String, Json> = fields.iter().filter_map(cell).collect();
        let row = self.rows[row];
        let arrival =
            TimestampMs(row.arrival.unwrap_or(row.at.saturating_add(self.mature_after.0)));
        let labels =
            Vec::from_iter((row.label == Some(true)).then_some((LabelValue::Positive, arrival)));
        PastDecision { as_of: TimestampMs(row.at), input, labels, ..PastDecision::default() }
    }

    /// Returns the values of `members` for each row of the trial among `steps`.
    fn run(
        &self,
        flow: &Arc<CompiledFlow>,
        fields: &BTreeSet<usize>,
        members: &[usize],
        steps: &[Step],
    ) -> Vec<(usize, Vec<f64>)> {
        let knowledge = Knowledge { labels: true, other_flows: false };
        let mut timeline = Timeline::new(Arc::clone(flow), Arc::default(), knowledge);
        let columns: Vec<_> =
            members.iter().map(|at| flow.column(&self.candidates[*at].name)).collect();
        let mut found = Vec::new();
        for &(row, position) in steps {
            let past = self.past(row, fields);
            if let Some(position) = position
                && let Ok(session) = timeline.begin(&past)
            {
                let values = columns.iter().map(|column| session.value((*column)?)?.as_f64());
                found.push((position, values.map(|value| value.unwrap_or(f64::NAN)).collect()));
            }
            timeline.count_only(FLOW, &past);
        }
        found
    }
}
