//! The rows from which the jobs of a replay build their sets.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::definition::SetQuery;
use verdict_config::model::{ModelColumn, ModelRow};
use verdict_config::time::DAY_MS;
use verdict_config::{Fault, TimestampMs};
use verdict_decisions::CompiledFlow;
use verdict_history::PastDecision;
use verdict_learning::set::{self, MoneyField, Observed, RowContext, TrainingSet};

use crate::labels::Arrivals;
use crate::spool::Spool;
use crate::traffic::Decided;

pub(crate) struct Sets {
    flow: Arc<CompiledFlow>,
    /// The columns of the first champion's query, which the rows have.
    columns: Vec<ModelColumn>,
    /// The position of the model's score.
    stage: usize,
    money: Option<MoneyField>,
    imported_at: TimestampMs,
    rows: Spool,
    count: u64,
    /// The offset of the first row that the flow's retention has kept.
    first_kept: u64,
}

#[derive(Serialize, Deserialize)]
struct StoredRow {
    number: u64,
    unit: Option<u128>,
    cells: ModelRow,
    arrivals: Arrivals,
    control_weight: Option<f64>,
    context: RowContext,
    /// The currency of the context, whose own encoding lacks it.
    currency: u64,
}

impl Sets {
    /// `query` is that of a job at the start of the loop.
    pub fn new(flow: &Arc<CompiledFlow>, query: &SetQuery, stage: usize) -> Result<Self, Fault> {
        Ok(Self {
            flow: Arc::clone(flow),
            columns: flow.with_mixed_copies(&query.columns),
            stage,
            money: MoneyField::of(flow.definition()),
            imported_at: query.as_of,
            rows: Spool::create()?,
            count: 0,
            first_kept: 0,
        })
    }

    pub fn add(
        &mut self,
        past: &PastDecision,
        served: &Decided,
        arrivals: Arrivals,
        control_weight: Option<f64>,
    ) -> Result<(), Fault> {
        let decision = &served.decision;
        let mut context = RowContext {
            outcome: decision.outcome,
            rule_outcome: decision.rule_outcome,
            rule_points: decision.rule_points,
            score: decision.scores.get(self.stage).copied().flatten(),
            is_imported: past.as_of < self.imported_at,
            ..RowContext::default()
        };
        if let Some(money) = &self.money {
            money.read_into(&mut context, &past.input);
        }

        self.count += 1;
        let row = StoredRow {
            number: self.count,
            unit: served.unit_hash(),
            cells: served.session.training_cells(&self.columns),
            arrivals,
            control_weight,
            context,
            currency: context.currency,
        };
        self.rows.append(&row).map(drop)
    }

    /// Returns whether the rows have the columns of a query. A challenger keeps its champion's.
    pub fn fit(&self, query: &SetQuery) -> bool {
        self.flow.with_mixed_copies(&query.columns) == self.columns
    }

    pub fn build(&mut self, mut query: SetQuery) -> Result<TrainingSet, Fault> {
        query.columns.clone_from(&self.columns);
        let as_of = query.as_of;
        self.expire(as_of)?;

        let mut scan = self.rows.scan(self.first_kept)?;
        let mut failure = None;
        let mut observed = std::iter::from_fn(|| {
            let row = scan.read::<StoredRow>().map_err(|fault| failure = Some(fault)).ok()??;
            Some(row.observe(as_of))
        });

        let mut set = set::build(query, &mut observed);
        set.manifest.definitions = self.flow.definitions(&self.columns);
        failure.map_or(Ok(set), Err)
    }

    /// Drops the rows beyond the flow's `keep_days`. For imported rows, these count from the import.
    fn expire(&mut self, now: TimestampMs) -> Result<(), Fault> {
        let Some(days) = self.flow.definition().record.0.keep_days else { return Ok(()) };
        let oldest = TimestampMs(now.0.saturating_sub(i64::from(days) * DAY_MS));

        let mut scan = self.rows.scan(self.first_kept)?;
        while let Some(row) = scan.read::<StoredRow>()?
            && row.arrivals.decided_at.max(self.imported_at) < oldest
        {
            self.first_kept = scan.offset;
        }
        Ok(())
    }
}

impl StoredRow {
    fn observe(self, as_of: TimestampMs) -> Observed {
        Observed {
            decision: self.number.into(),
            unit: self.unit,
            at: self.arrivals.decided_at,
            cells: self.cells,
            reports: self.arrivals.reports_at(as_of),
            labelled_at: self.arrivals.labelled_at(as_of),
            response: self.arrivals.response,
            control_weight: self.control_weight,
            context: RowContext { currency: self.currency, ..self.context },
        }
    }
}
