//! The comparison of a draft with a base on the records of a period.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};
use verdict_actors::backtests::{Grant, Period};
use verdict_actors::job_access::JobAccess;
use verdict_actors::{Handle, RuntimeError};
use verdict_compiler::{CatalogueObjects, ServingState};
use verdict_config::definition::Currencies;
use verdict_config::{Code, Fault, ObjectKind};
use verdict_consensus::{Change, ChangeRejected, Op};
use verdict_decisions::{CompiledFlow, WindowRead};
use verdict_experiments::event::UnitId;
use verdict_history::PastDecision;
use verdict_history::backtest::{Backtest, BacktestOptions, Case, Compared};
use verdict_journal::DecisionId;

use crate::board::{Needs, Owner, Rows};
use crate::gathering::Records;
use crate::pages::{NO_REVISION, Origin};
use crate::revealing::Conditions;
use crate::version::Version;
use crate::windows::ComputedWindows;
use crate::work::Work;

/// A draft and a base that compile.
pub(super) struct Comparison {
    draft: Version,
    base: Version,
    backtest: Backtest,
    /// The fields whose values can show in the result.
    shown: BTreeSet<String>,
    /// Those of them that the changes read.
    revealed: BTreeSet<String>,
    /// Whether the draft or the base changes a label.
    is_relabelled: bool,
}

fn invalid(fault: Fault) -> RuntimeError {
    ChangeRejected::Invalid(vec![fault]).into()
}

fn compile(
    access: JobAccess<'_>,
    current: &CatalogueObjects,
    flow: &str,
    path: &str,
    changes: &[Change],
) -> Result<Version, RuntimeError> {
    for (position, change) in changes.iter().enumerate() {
        let path = format!("{path}[{position}]");
        change.object().map_err(|fault| invalid(fault.under(&path)))?;
        if change.op == Op::Put && change.body.is_none() {
            return Err(invalid(Fault::new(
                Code::MissingKey,
                path + ".body",
                "a put needs a body",
            )));
        }
    }
    Version::compile(access, &current.changed(changes), flow)
}

/// The money of a recall.
pub(super) struct MoneyField {
    pub name: String,
    pub currencies: Currencies,
}

/// Returns the field with the money, as a report chooses it.
pub(super) fn amount_field(
    version: &Version,
    options: &BacktestOptions,
) -> Result<Option<MoneyField>, RuntimeError> {
    let backtest = Backtest::new(version.timeline(), None, options.clone());
    let backtest = backtest.map_err(|fault| invalid(fault.under("options")))?;
    let Some((name, currencies)) = backtest.money() else { return Ok(None) };

    if version.flow.schema().slot(name).is_none() {
        let detail = format!("a recall takes its money from a field, and {name} is none");
        return Err(RuntimeError::Invalid(detail));
    }
    Ok(Some(MoneyField { name: name.to_owned(), currencies: currencies.clone() }))
}

fn has_rates(read: &WindowRead) -> bool {
    read.money.as_ref().is_some_and(|money| !money.currencies().rates().is_empty())
}

fn unit_of(handle: &Handle, flow: &CompiledFlow, past: &PastDecision) -> Option<UnitId> {
    let name = match &past.unit {
        Some(own) => own.as_str(),
        None => past.input.get(flow.definition().unit.as_ref()?)?.as_str()?,
    };
    handle.experiments().unit_id(name)
}

/// Returns the names of a flow's fields that are sensitive, or of those that are not.
pub(super) fn fields(flow: &CompiledFlow, sensitive: bool) -> impl Iterator<Item = String> {
    let fields = flow.schema().fields().filter(move |(_, field)| field.is_sensitive() == sensitive);
    fields.map(|(name, _)| name.to_owned())
}

impl Comparison {
    /// Compiles the changes of the draft and of the base. Blocking.
    pub fn new(
        access: JobAccess<'_>,
        flow: &str,
        changes: [Vec<Change>; 2],
        options: BacktestOptions,
    ) -> Result<Self, RuntimeError> {
        let is_relabelled = changes.iter().flatten().any(|change| change.kind == ObjectKind::Label);
        let current = CatalogueObjects::from(&*access.log().catalogue());
        let draft = compile(access, &current, flow, "changes", &changes[0])?;
        let base =
            compile(access, &current, flow, "base", &changes[1]).map_err(|error| match error {
                RuntimeError::Check(report) => {
                    let faults = report.to_faults().into_iter().map(|fault| fault.under("base"));
                    ChangeRejected::Invalid(faults.collect()).into()
                }
                other => other,
            })?;
        let mut shown = BTreeSet::new();
        let mut revealed = BTreeSet::new();
        let served = Conditions::of(&access.serving(), flow);
        for (version, changes) in [&draft, &base].into_iter().zip(&changes) {
            revealed.extend(version.revealed_fields(&served, changes));
            shown.extend(fields(&version.flow, false));
        }
        shown.extend(revealed.iter().cloned());
        let backtest = Backtest::new(draft.timeline(), Some(base.timeline()), options);
        let backtest = backtest.map_err(|fault| invalid(fault.under("options")))?;
        Ok(Self { draft, base, backtest, shown, revealed, is_relabelled })
    }

    /// Returns what a reader of the result needs, and checks that the grant has the right to see it.
    pub fn needs(&self, served: &ServingState, grant: &Grant) -> Result<Needs, RuntimeError> {
        let sides = [&self.draft.flow, &self.base.flow];
        let flows = sides.iter().flat_map(|flow| flow.counted_flows().iter().chain([flow.name()]));
        let flows: BTreeSet<String> = flows.map(ToString::to_string).collect();
        let mut hidden: BTreeSet<String> =
            sides.iter().flat_map(|flow| fields(flow, true)).collect();
        hidden.retain(|name| self.shown.contains(name));
        for flow in &flows {
            grant.require_flow(flow)?;
            let sensitive =
                served.flows.get(flow).into_iter().flat_map(|it| fields(&it.flow, true));
            hidden.extend(sensitive.filter(|name| self.shown.contains(name)));
        }
        if let Some(name) = hidden.first() {
            grant.require_sensitive(&format!(
                "the change could reveal the sensitive field {name}"
            ))?;
        }
        Ok(Needs { flows, is_sensitive: !hidden.is_empty(), fields: self.shown.clone() })
    }

    pub fn run(
        self,
        work: &mut Work<'_>,
        period: Period,
        keeps_rows: bool,
    ) -> Result<(), RuntimeError> {
        let Self { draft, base, mut backtest, shown, revealed, is_relabelled } = self;
        let records = Records::gather(work, &[&draft, &base], period)?;
        // A report hides addresses and card numbers by their form, so only a change can reveal these.
        work.admit_fields(&shown, &records.marked)?;
        work.admit_fields(&revealed, &records.hidden)?;
        let layout = RowLayout::new(&draft.flow, &base.flow, &records.hidden);
        let mut rows = keeps_rows.then(|| Rows::new(layout.columns()));
        let models = work.handle.job_access().scorer();
        let (is_unchanged, base_hash) = (draft.is_same(&base), *base.flow.content_hash());
        let targeted_at = base.targeting.iter().map(|object| object.revision).max().unwrap_or(0);
        let is_of_base = |origin: &Origin| {
            origin.flow_hash == base_hash
                && !base.patches_lists()
                && origin.revision >= targeted_at.max(NO_REVISION + 1)
        };
        let warm_from = records.warm_from(&draft.flow).max(records.warm_from(&base.flow));
        let mut remarks = Remarks::default();
        // A computed sum has today's rates, and a recorded one those of its time. Both sides need the same.
        let computes_money = |origin: &Origin| {
            [&draft, &base].into_iter().any(|version| {
                let mut windows = version.flow.windows().iter().zip(&version.definitions);
                windows
                    .any(|(read, text)| has_rates(read) && records.position(origin, text).is_none())
            })
        };
        let is_recorded = |version: &Version, origin: &Origin, at: usize| {
            let read = &version.flow.windows()[at];
            let may_differ = origin.is_partial
                || (has_rates(read) && computes_money(origin))
                || version.flow.counts_outcomes(read)
                || (is_relabelled && read.counts_labels());
            // A replay of the same flow reads what the decision read, complete or not.
            let is_replay = is_unchanged && is_of_base(origin);
            (is_replay || !may_differ)
                && records.position(origin, &version.definitions[at]).is_some()
        };
        let versions = [&draft, &base];
        let computed = compute_windows(work, &mut backtest, versions, &records, &is_recorded)?;
        let mut computed = computed.each_ref().map(ComputedWindows::by_record);
        work.begin_pass(records.count);
        for record in records.all() {
            work.advance()?;
            let [of_draft, of_base] = computed.each_mut().map(Iterator::next);
            let values = [of_draft.transpose()?, of_base.transpose()?];
            let record = record?;
            let entry = &record.entry;
            let past = record.to_past();
            let Some((origin, decided)) = records.selected(&record).zip(entry.decided.as_ref())
            else {
                for timeline in backtest.timelines() {
                    timeline.count_only(&record.flow, &past);
                }
                continue;
            };
            let is_computed = std::cell::Cell::new(false);
            let recorded = |flow: &CompiledFlow, at: usize| {
                // Both sides may share one compiled flow, and then have the same values.
                let side = usize::from(!std::ptr::eq(flow, &*draft.flow));
                if is_recorded(versions[side], &origin, at) {
                    return records.recorded(entry, &versions[side].definitions[at]);
                }
                is_computed.set(true);
                if flow.counts_outcomes(&flow.windows()[at]) {
                    return None;
                }
                let found = values[side].as_ref()?.iter().find(|(window, _)| *window == at);
                Some(found.map(|(_, value)| value.clone()))
            };
            let case = Case {
                control_weight: decided.control_weight,
                // The hash of a flow does not cover its flags.
                decided_by: Some(if is_of_base(&origin) { base_hash } else { [0; 32] }),
                recorded: &recorded,
                scores: &decided.scores,
                ..Case::new(&past, decided.facts)
            };
            let compared = backtest.add(case, [&models, &models]);
            remarks.imported += u64::from(origin.revision == NO_REVISION);
            remarks.degraded += u64::from(decided.is_degraded && is_of_base(&origin));
            remarks.cold += u64::from(is_computed.get() && Some(entry.as_of) < warm_from);
            if let Some(rows) = &mut rows {
                let unit = unit_of(work.handle, &base.flow, &past);
                let owner = unit.map(|unit| Owner { unit, at: DecisionId(entry.id).at() });
                rows.push(owner, layout.row(&past, &compared))?;
            }
        }
        remarks.note(work);
        let mut report = backtest.finish();
        report.notes.append(&mut work.notes);
        work.job.update(|shared| (shared.status.report, shared.rows) = (Some(report), rows));
        Ok(())
    }
}

/// The numbers of decisions that a report has a note about.
#[derive(Default)]
struct Remarks {
    degraded: u64,
    cold: u64,
    imported: u64,
}

impl Remarks {
    fn note(&self, work: &mut Work<'_>) {
        let remarks = [
            (
                self.degraded,
                "Replayed decisions whose rules or a model failed or was skipped at the time",
            ),
            (
                self.cold,
                "Decisions with a computed window that reaches back before the oldest record",
            ),
            (self.imported, "Imported payments, which the proof counts as made by other versions"),
        ];

        for (count, subject) in remarks.into_iter().filter(|(count, _)| *count > 0) {
            work.note(format!("{subject}: {count}."));
        }
    }
}

/// Computes the windows of both sides. Those over outcomes depend on the decisions of the backtest,
/// so they stay in memory.
fn compute_windows(
    work: &mut Work<'_>,
    backtest: &mut Backtest,
    versions: [&Version; 2],
    records: &Records,
    is_recorded: &dyn Fn(&Version, &Origin, usize) -> bool,
) -> Result<[ComputedWindows; 2], RuntimeError> {
    let first = records.all().next().transpose()?.map(|record| record.entry.as_of);
    for (timeline, version) in backtest.timelines().into_iter().zip(versions) {
        *timeline = version.timeline().counting_only_outcomes().starting_at(first);
    }

    let mut compute = |version: &Version| {
        let needs = |origin: &Origin| {
            let mut windows = version.flow.windows().iter().enumerate();
            windows.any(|(at, read)| {
                !version.flow.counts_outcomes(read) && !is_recorded(version, origin, at)
            })
        };
        ComputedWindows::new(work, version, records, needs)
    };
    Ok([compute(versions[0])?, compute(versions[1])?])
}

/// The columns of the rows.
struct RowLayout {
    fields: Vec<String>,
    stages: Vec<String>,
}

impl RowLayout {
    const FIRST: [&str; 2] = ["decision_id", "as_of"];
    const RESULTS: [&str; 3] = ["outcome", "base_outcome", "risk_score"];

    fn new(draft: &CompiledFlow, base: &CompiledFlow, hidden: &BTreeSet<String>) -> Self {
        let mut left_out: BTreeSet<String> =
            fields(draft, true).chain(fields(base, true)).chain(hidden.clone()).collect();
        let open = fields(draft, false)
            .chain(fields(base, false))
            .filter(|name| left_out.insert(name.clone()));
        let stages = draft.definition().models.keys().map(|key| format!("scores.{key}"));
        Self { fields: open.collect(), stages: stages.collect() }
    }

    fn columns(&self) -> Vec<String> {
        let is_taken = |name: &str| Self::FIRST.contains(&name) || Self::RESULTS.contains(&name);
        let fields = self
            .fields
            .iter()
            .map(|name| if is_taken(name) { format!("input.{name}") } else { name.clone() });
        let (first, results) = (Self::FIRST.map(str::to_owned), Self::RESULTS.map(str::to_owned));
        first.into_iter().chain(fields).chain(results).chain(self.stages.clone()).collect()
    }

    fn row(&self, past: &PastDecision, compared: &Compared) -> Vec<Json> {
        let draft = compared.draft.as_ref().and_then(|it| it.as_ref().ok());
        let mut row = vec![json!(*past.id), json!(past.as_of)];
        row.extend(
            self.fields.iter().map(|name| past.input.get(name).cloned().unwrap_or_default()),
        );
        row.extend([
            json!(draft.map(|it| it.outcome)),
            json!(compared.base_outcome),
            json!(draft.and_then(|it| it.risk_score)),
        ]);
        row.extend(
            (0..self.stages.len()).map(|at| json!(draft.and_then(|it| *it.scores.get(at)?))),
        );
        row
    }
}
