//! Explanations: the facts that each rule read, and the part that decided it.

use std::sync::Arc;

use verdict_config::Value;

use crate::evaluator::EvaluationCache;
use crate::phase_run::{Missing, PhaseRun, collect_missing, table_cause};
use crate::rule_body::{CompiledClause, RuleBody};
use crate::tables::TableUnknown;
use crate::{CompiledRuleSet, EvaluationInput, Evidence, Slot, UnknownCause};

/// Result of one rule.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum RuleResult {
    /// The condition is true.
    Hit,
    /// The condition is false.
    Miss,
    /// The condition is unknown.
    Unknown,
    /// The rule is disabled.
    Disabled,
}

impl RuleResult {
    /// Returns the result as a stable word.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Hit => "hit",
            Self::Miss => "miss",
            Self::Unknown => "unknown",
            Self::Disabled => "disabled",
        }
    }
}

/// Explanation of one rule.
#[derive(Debug, Clone, PartialEq)]
pub struct RuleTrace {
    /// Position of the rule in the set.
    pub rule: u32,
    /// Id of the rule.
    pub id: Arc<str>,
    /// Result of the rule.
    pub result: RuleResult,
    /// Whether it is snoozed.
    pub snoozed: bool,
    /// The facts that the rule reads with their values; `None` is unknown.
    pub reads: Vec<FactRead>,
    /// For a miss, the first clause that is false.
    pub failing: Option<Clause>,
    /// For an unknown condition, every cause with its clause.
    pub causes: Vec<CauseTrace>,
    /// For a hit, the evidence from lists, names and tables.
    pub evidence: Vec<Evidence>,
}

/// A fact that a rule read.
#[derive(Debug, Clone, PartialEq)]
pub struct FactRead {
    /// Slot of the fact.
    pub slot: Slot,
    /// Name of the fact; for a window, the canonical text of the call.
    pub name: Arc<str>,
    /// Value of the fact.
    pub value: Option<Value>,
}

/// A part of a condition that `&&` joins to the others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Clause {
    /// The clause as written.
    pub text: Arc<str>,
    /// First column of the clause in the expression, in characters from 1.
    pub column: u32,
}

/// Cause of an unknown rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CauseTrace {
    /// The cause.
    pub cause: UnknownCause,
    /// The clause that is unknown.
    pub clause: Option<Clause>,
    /// The cause as a sentence.
    pub text: String,
}

impl CompiledRuleSet {
    /// Explains every rule of both phases, from the same atoms, lists and tables that
    /// [`evaluate`](Self::evaluate) uses. There is no cost limit: rules that a limited evaluation
    /// left unknown are explained as if it had evaluated them.
    #[must_use]
    pub fn explain(&self, input: &EvaluationInput<'_>) -> Vec<RuleTrace> {
        let mut cache = EvaluationCache::default();
        let mut run = self.phase_run(input, &mut cache);
        (0u32..).zip(&self.bodies).map(|(rule, body)| explain_rule(&mut run, rule, body)).collect()
    }

    /// Describes a cause in a sentence, with the names of this set.
    #[must_use]
    pub fn describe_cause(&self, cause: UnknownCause) -> String {
        match cause {
            UnknownCause::Missing(slot) => format!("{} is absent", self.slot_name(slot)),
            UnknownCause::WrongType(slot) => {
                format!("{} has a value of another type", self.slot_name(slot))
            }
            UnknownCause::Overflow => "a number went beyond its type's range".to_owned(),
            UnknownCause::DivisionByZero => "division by zero".to_owned(),
            UnknownCause::NotANumber => "an operation has no number as its result".to_owned(),
            UnknownCause::NotAnAddress => "the text is no e-mail address".to_owned(),
            UnknownCause::NotAnIpAddress => "the text is no IP address".to_owned(),
            UnknownCause::UnknownZone => "the text names no time zone".to_owned(),
            UnknownCause::TooShort => "the text is too short for the substring".to_owned(),
            UnknownCause::NoRow => "the look-up table has no row or cell for the key".to_owned(),
            UnknownCause::TableConflict => "rows of the table that must agree do not".to_owned(),
            UnknownCause::Name(slot, gap) => {
                format!("{}: {}", self.slot_name(slot), gap.describe())
            }
            UnknownCause::CostLimit => "the cost limit was reached before it".to_owned(),
        }
    }
}

fn clause_of(clause: &CompiledClause) -> Clause {
    Clause { text: clause.text.clone(), column: clause.column }
}

fn explain_rule<'a>(run: &mut PhaseRun<'a, '_>, rule: u32, body: &'a RuleBody) -> RuleTrace {
    let set = run.set;
    let info = &set.rules[rule as usize];
    let facts = run.evaluator.facts;
    let read = |slot: &Slot| FactRead {
        slot: *slot,
        name: set.resources.slots.get(*slot as usize).map_or("".into(), |info| info.name.clone()),
        value: facts.get(*slot).or_else(|| facts.bound(*slot)?.value()).cloned(),
    };
    let mut trace = RuleTrace {
        rule,
        id: info.id.clone(),
        result: RuleResult::Disabled,
        snoozed: run.input.snoozed.contains(rule),
        reads: info.reads.iter().map(read).collect(),
        failing: None,
        causes: Vec::new(),
        evidence: Vec::new(),
    };
    if run.input.disabled.contains(rule) {
        return trace;
    }
    for clause in &body.clauses {
        match run.evaluator.truth(&clause.condition) {
            Ok(true) => {}
            Ok(false) => {
                trace.result = RuleResult::Miss;
                trace.failing = Some(clause_of(clause));
                trace.causes.clear();
                return trace;
            }
            Err(cause) => trace.causes.extend(clause_causes(run, clause, cause)),
        }
    }
    trace.result = if trace.causes.is_empty() { RuleResult::Hit } else { RuleResult::Unknown };
    explain_table(run, body, &mut trace);
    if trace.result == RuleResult::Hit {
        let evidence = run.evidence(body);
        trace.evidence.extend_from_slice(run.evaluation.evidence_slice(evidence));
    } else if trace.result == RuleResult::Unknown {
        let evidence = run.unknown_evidence(body);
        trace.evidence.extend_from_slice(run.evaluation.evidence_slice(evidence));
    }
    trace
}

/// Returns every absent fact of an unknown clause, and its cause if that is not an absence.
fn clause_causes<'a>(
    run: &mut PhaseRun<'a, '_>,
    clause: &'a CompiledClause,
    cause: UnknownCause,
) -> Vec<CauseTrace> {
    let mut missing = Missing::new();
    collect_missing(&mut run.evaluator, &clause.condition, &mut missing);
    let mut causes: Vec<UnknownCause> = missing.into_iter().map(UnknownCause::Missing).collect();
    if !causes.contains(&cause) {
        causes.insert(0, cause);
    }
    let set = run.set;
    let trace = |cause| CauseTrace {
        cause,
        clause: Some(clause_of(clause)),
        text: set.describe_cause(cause),
    };
    causes.into_iter().map(trace).collect()
}

fn explain_table<'a>(run: &mut PhaseRun<'a, '_>, body: &'a RuleBody, trace: &mut RuleTrace) {
    let Some(table) = &body.table else { return };
    let facts = run.evaluator.facts;
    let table_result = table.table.evaluate(|slot| facts.get(slot));
    let name = &table.name;
    if table_result.rows.is_empty() && table_result.unknown.is_none() {
        trace.result = RuleResult::Miss;
        trace.causes.clear();
        trace.failing =
            Some(Clause { text: format!("no row of table {name} matches").into(), column: 1 });
        return;
    }
    if trace.result != RuleResult::Hit {
        return;
    }
    let rows =
        table_result.rows.iter().map(|row| Evidence::Row { table: name.clone(), row: row + 1 });
    trace.evidence.extend(rows);
    let Some(unknown) = &table_result.unknown else { return };
    if table_result.rows.is_empty() {
        trace.result = RuleResult::Unknown;
    }
    let (cause, missing) = table_cause(unknown);
    let causes: Vec<UnknownCause> = match unknown {
        TableUnknown::Missing(_) => missing.into_iter().map(UnknownCause::Missing).collect(),
        TableUnknown::Conflict(..) => vec![cause],
    };
    let set = run.set;
    let text = |cause| match unknown {
        TableUnknown::Conflict(a, b) => {
            format!("rows {} and {} of table {name} both match", a + 1, b + 1)
        }
        TableUnknown::Missing(_) => set.describe_cause(cause),
    };
    trace.causes.extend(causes.into_iter().map(|cause| CauseTrace {
        cause,
        clause: None,
        text: text(cause),
    }));
}
