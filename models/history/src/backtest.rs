//! A backtest: past decisions under a draft of a flow, compared with a base.
//!
//! Each side has its own [`Timeline`], so its windows follow its own outcomes. The caller passes the
//! decisions in the order of time. Beside the windows, memory does not grow with their number.

mod chart;
mod curve;
mod declines;
mod impact;
mod impact_tables;
mod learnt;
mod notes;
mod options;
mod page;
mod pairs;
mod report;
mod segments;
mod side;
mod tables;
mod totals;

use serde::{Deserialize, Serialize};
use verdict_config::definition::{Currencies, Outcome};
use verdict_config::model::ModelScores;
use verdict_config::{Fault, Value};
use verdict_decisions::{BriefDecision, CompiledFlow, RequestRejected, Session, TestScorer};
use verdict_labels::fate::Facts;

pub use chart::Chart;
pub use impact_tables::{effect_table, false_alarm_text, impact_text, outcome_table};
pub use options::{BacktestCosts, BacktestOptions};
pub use report::{
    BacktestExample, BacktestReport, BacktestSegment, BacktestSide, BacktestTally, BaseKind,
    ControlEstimate, DayOfReviews, Disposition, LetIn, OutcomeChange, OutcomeTally, ReplayProof,
    ReviewLoad, RuleTally, ThresholdPoint,
};
pub use tables::ReportTable;

use crate::{PastDecision, Timeline};
use learnt::ComparedModels;
use options::Plan;
use report::Observation;
use side::{Side, SideCounts, SideResult};
use totals::Totals;

/// The source of the window values that a record has, by the flow and the window's position in it.
pub type RecordedWindows<'a> = &'a dyn Fn(&CompiledFlow, usize) -> Option<Option<Value>>;

/// A past decision with what the history knows about it.
#[derive(Clone, Copy)]
pub struct Case<'a> {
    /// The request.
    pub past: &'a PastDecision,
    /// What determines its fate. In shadow mode, `past` has the live outcome, and this has `approve`.
    pub facts: Facts,
    /// Whether it is in the period. Other cases only count in windows.
    pub is_selected: bool,
    /// 100 divided by the control group's percent, if the group turned its decline into an approval.
    pub control_weight: Option<f64>,
    /// The content hash of the flow that made a recorded decision.
    pub decided_by: Option<[u8; 32]>,
    /// The values for [`Timeline::begin_with`].
    pub recorded: RecordedWindows<'a>,
    /// The scores in the record, by the model's name. The version of that time had not learnt the case.
    pub scores: &'a [(String, ModelScores)],
}

impl<'a> Case<'a> {
    /// Creates a case of the period that has no record.
    #[must_use]
    pub fn new(past: &'a PastDecision, facts: Facts) -> Self {
        let recorded = &|_: &CompiledFlow, _| None;
        Self {
            past,
            facts,
            is_selected: true,
            control_weight: None,
            decided_by: None,
            recorded,
            scores: &[],
        }
    }

    /// Returns the outcome in the history, before a control group lifted it. No side draws one.
    fn past_outcome(&self) -> Option<Outcome> {
        self.control_weight.map(|_| Outcome::Decline).or(self.past.outcome)
    }
}

/// The decision of one side, or its rejection of the request.
pub type Decided = Result<BriefDecision, RequestRejected>;

/// A decision that the caller has made with its session, or the rejection of the request.
pub type Served = Result<(Session, BriefDecision), RequestRejected>;

/// The results of both sides for one case.
#[derive(Debug, Clone, PartialEq)]
pub struct Compared {
    /// The draft's result; `None` if the case is outside the period and needed no decision.
    pub draft: Option<Decided>,
    /// The base's result; `None` in that case too, and without a base.
    pub base: Option<Decided>,
    /// The outcome that the draft's is compared with; `None` if the base has not decided.
    pub base_outcome: Option<Outcome>,
    /// The money of a case that the report measures.
    pub amount: Option<f64>,
}

fn outcome_of(decided: Option<&Decided>) -> Option<Outcome> {
    Some(decided?.as_ref().ok()?.outcome)
}

/// A backtest in progress.
#[derive(Debug)]
pub struct Backtest {
    draft: Side,
    base: Option<Side>,
    plan: Plan,
    totals: Totals,
    models: ComparedModels,
    /// The cases that a model has learnt.
    trained_on: u64,
}

/// The counts of one part of a history, for [`Backtest::merge`].
#[derive(Debug, Serialize, Deserialize)]
pub struct BacktestCounts {
    sides: Vec<SideCounts>,
    totals: Totals,
    trained_on: u64,
}

impl Backtest {
    /// Starts a backtest. Without a base, the draft is compared with the outcomes that the history
    /// has, and else with `approve`.
    ///
    /// # Errors
    /// An option names an absent or sensitive column, or a cost is invalid.
    pub fn new(
        draft: Timeline,
        base: Option<Timeline>,
        options: BacktestOptions,
    ) -> Result<Self, Fault> {
        let flows = std::iter::once(&draft).chain(&base).map(|timeline| &**timeline.flow());
        let plan = Plan::new(options, &flows.collect::<Vec<_>>())?;
        let totals = Totals::new(&plan);
        let models = ComparedModels::new(&draft, base.as_ref());
        Ok(Self {
            models,
            trained_on: 0,
            draft: Side::new(draft),
            base: base.map(Side::new),
            plan,
            totals,
        })
    }

    /// Returns the draft's windows.
    #[must_use]
    pub const fn draft(&self) -> &Timeline {
        &self.draft.timeline
    }

    /// Returns the base's windows.
    #[must_use]
    pub fn base(&self) -> Option<&Timeline> {
        self.base.as_ref().map(|base| &base.timeline)
    }

    /// Returns the column with the money, and its conversion.
    #[must_use]
    pub fn money(&self) -> Option<(&str, &Currencies)> {
        Some((self.plan.money.as_deref()?, &self.plan.currencies))
    }

    /// Decides a case on both sides, with the models of the draft and of the base.
    pub fn add(&mut self, case: Case<'_>, models: [&dyn TestScorer; 2]) -> Compared {
        self.add_each(case, [Ok(case.past), Ok(case.past)], models)
    }

    /// Does what [`Self::add`] does, where the draft and the base read a request differently.
    pub fn add_each(
        &mut self,
        case: Case<'_>,
        [draft_request, base_request]: [Result<&PastDecision, RequestRejected>; 2],
        [draft_models, base_models]: [&dyn TestScorer; 2],
    ) -> Compared {
        let draft_models = self.models.scorer(&case, draft_models);
        let base_models = self.models.scorer(&case, base_models);

        let draft = self.draft.run(&case, draft_request, &draft_models);
        let base = self.base.as_mut().map(|base| base.run(&case, base_request, &base_models));
        self.compare(case, draft, base)
    }

    /// Measures a case that the caller has decided, and counted in [`Self::sides`]. A replay of
    /// the learning loop does that, because its flow changes on the way.
    pub fn add_served(&mut self, case: Case<'_>, draft: Served, base: Option<Served>) -> Compared {
        let draft = self.draft.accept(draft);
        let base = self.base.as_mut().zip(base).map(|(side, served)| side.accept(served));
        self.compare(case, draft, base)
    }

    fn compare(&mut self, case: Case<'_>, draft: SideResult, base: Option<SideResult>) -> Compared {
        let (draft_session, draft) = draft;
        let (base_session, base) = base.unwrap_or_default();
        let base_outcome = match self.base {
            Some(_) => outcome_of(base.as_ref()),
            None => case.past_outcome().or(Some(Outcome::Approve)),
        };
        let mut compared = Compared { draft, base, base_outcome, amount: None };

        let is_learnt = case.is_selected && self.models.have_learnt(&case);
        self.trained_on += u64::from(is_learnt);
        // A replay of the learning loop measures from the start that its user chose.
        if case.is_selected && (!is_learnt || self.draft.is_served) {
            let sessions: Vec<&Session> = draft_session.iter().chain(&base_session).collect();
            let code = self.plan.currency_of(&sessions);
            let amount = self.plan.amount_of(&sessions);
            let money = amount.map(|amount| self.plan.currencies.convert(amount, &code));
            compared.amount = money.filter(|money| !money.lacks_rate).map(|money| money.amount);

            let outcomes = [base_outcome, outcome_of(compared.draft.as_ref())];
            self.totals.impact.add(case.facts, outcomes, money);
            self.totals.without_amount += u64::from(amount.is_none());
            self.measure(&case, &compared, &sessions);
        }
        compared
    }

    fn measure(&mut self, case: &Case<'_>, compared: &Compared, sessions: &[&Session]) {
        let seen = Observation {
            fate: case.facts.fate(),
            amount: compared.amount.unwrap_or(0.0),
            weight: case.control_weight.unwrap_or(1.0),
            from: compared.base_outcome.into(),
            to: outcome_of(compared.draft.as_ref()).into(),
        };
        self.draft.measure(case, compared.draft.as_ref(), seen);
        if let Some(base) = &mut self.base {
            base.measure(case, compared.base.as_ref(), seen);
            self.totals.prove(case, compared, seen, base.timeline.flow().content_hash());
        }
        self.totals.add(&self.plan, case, compared, seen, sessions);
    }

    /// Returns the windows of the draft, and then those of the base.
    pub fn timelines(&mut self) -> Vec<&mut Timeline> {
        let sides = std::iter::once(&mut self.draft).chain(&mut self.base);
        sides.map(|side| &mut side.timeline).collect()
    }

    /// Returns the windows of the draft, and those of the base if there is one.
    pub fn sides(&mut self) -> (&mut Timeline, Option<&mut Timeline>) {
        (&mut self.draft.timeline, self.base.as_mut().map(|base| &mut base.timeline))
    }

    /// Returns the counts of the cases so far.
    #[must_use]
    pub fn into_counts(self) -> BacktestCounts {
        let sides = std::iter::once(self.draft).chain(self.base).map(Side::into_counts).collect();
        BacktestCounts { sides, totals: self.totals, trained_on: self.trained_on }
    }

    /// Adds the counts of a backtest of other cases, with the same flows and options.
    pub fn merge(&mut self, other: BacktestCounts) {
        let sides = std::iter::once(&mut self.draft).chain(&mut self.base);
        sides.zip(other.sides).for_each(|(side, counts)| side.merge(counts));
        self.totals.merge(other.totals);
        self.trained_on += other.trained_on;
    }

    /// Returns the report on the cases so far.
    #[must_use]
    pub fn finish(&self) -> BacktestReport {
        let (totals, costs) = (&self.totals, self.plan.costs);
        let all = totals.sum(|_, _| true);
        let mut report = BacktestReport {
            flow: self.draft().flow().name().to_string(),
            base_kind: match (&self.base, totals.with_outcome) {
                (Some(_), _) => BaseKind::Catalogue,
                (None, 0) => BaseKind::Approve,
                (None, _) => BaseKind::History,
            },
            proof: Some(totals.proof.clone()).filter(|it| it.replayed + it.not_replayed > 0),
            period: totals.period,
            decisions: all.count,
            trained_on: self.trained_on,
            held_out: self.held_out_results(all.count),
            changed: totals.sum(|from, to| from != to).count,
            changes: totals.changes(),
            total: all,
            money: self.plan.money.clone(),
            currency: totals.impact.currency(&self.plan),
            mixes_currencies: totals.impact.mixes_currencies(&self.plan),
            impact: None,
            costs,
            base: totals.side(|from, _| from, costs),
            draft: totals.side(|_, to| to, costs),
            reviews: totals.days(),
            examples: totals.examples(),
            segments: totals.segments.report(),
            curve: Vec::new(),
            best_threshold: None,
            declined: totals.declines.count,
            let_in: totals.declines.report(),
            notes: Vec::new(),
        };
        self.draft.complete(&mut report.draft, all);
        self.base.iter().for_each(|base| base.complete(&mut report.base, all));
        (report.curve, report.best_threshold) = self.draft.scores.curve(self.draft().flow(), costs);

        let mut impact = totals.impact.report(&self.plan);
        impact.warnings.extend(notes::label_warnings(all));
        impact.warnings.extend(notes::let_in_warnings(&report.let_in));
        report.notes.extend(self.training_notes(&report));
        report.notes.extend(impact.warnings.iter().cloned());
        report.notes.extend(self.notes(&report));
        report.impact = Some(Box::new(impact));
        if report.mixes_currencies {
            report.remove_sums();
        }
        report
    }
}
