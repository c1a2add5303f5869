//! The simulated node: it serves each row, and runs the duties whenever an hour begins.

use std::sync::Arc;

use serde_json::{Value as Json, json};
use verdict_actors::monitoring::monitor::OfflineMonitor;
use verdict_compiler::CatalogueObjects;
use verdict_config::time::{DAY_MS, HOUR_MS};
use verdict_config::{Fault, TimestampMs};
use verdict_decisions::RequestRejected;
use verdict_engines::Model;
use verdict_history::PastDecision;
use verdict_history::backtest::{Backtest, BacktestReport, Case, Compared};
use verdict_history_files::{HistoryRow, RowDecider};
use verdict_training::TrainHost;

use crate::cluster::{Cluster, Serving, Version};
use crate::feedback::Feedback;
use crate::health::Health;
use crate::jobs::Jobs;
use crate::labels::{LabelDays, Labelling};
use crate::models::Models;
use crate::report::{LoopReport, ReplayReport};
use crate::sets::Sets;
use crate::setup::{Setup, Stage};
use crate::traffic::{Decided, Request};

/// The hours between two evaluations of the triggers. Each tests all inputs for drift.
const HEALTH_HOURS: i64 = 3;
/// The longest part of a gap between two rows in which the duties run.
const GAP_MS_MAX: i64 = 7 * DAY_MS;
/// The most passes of the duties in an hour. Each takes one step of every job and rollout.
const PASSES_MAX: usize = 16;

/// The inputs of a replay beside the rows.
pub struct ReplayOptions<'a> {
    /// The objects of the catalogue folder.
    pub objects: &'a CatalogueObjects,
    /// Loads a model of the folder by its name.
    pub models: &'a dyn Fn(&str) -> Result<Arc<Model>, String>,
    /// The name of the flow.
    pub flow: &'a str,
    /// The start of the loop. Earlier rows are the imported history.
    pub since: TimestampMs,
    /// The end of the clock. A row with a wildly later time does not move it.
    pub until: TimestampMs,
    /// Whether declined rows get their labels too.
    pub labels_declines: bool,
    /// Receives the progress of trainings.
    pub host: &'a mut dyn TrainHost,
}

/// A replay in progress. It decides the rows of a backtest whose two sides begin with the same flow.
pub struct Replay<'a> {
    cluster: Cluster,
    until: TimestampMs,
    frozen: Version,
    serving: Serving,
    stage: Stage,
    labelling: Labelling,
    label_days: LabelDays,
    feedback: Feedback,
    health: Health,
    jobs: Jobs<'a>,
    report: LoopReport,
    notes: Vec<String>,
    served_by: Option<Arc<str>>,
}

impl<'a> Replay<'a> {
    /// The column of the results with the version that served a row.
    pub const VERSION_COLUMN: &'static str = "served_by";

    /// Starts before the first row.
    ///
    /// # Errors
    /// The flow has no model that a job can train, or no temporary file can be created.
    pub fn new(options: ReplayOptions<'a>) -> Result<Self, Fault> {
        let ReplayOptions { objects, flow, since, until, labels_declines, .. } = options;
        let Setup { mut cluster, definition, query, stage, label, mut notes } =
            Setup::new(objects, flow, since)?;
        notes.extend(assumptions(labels_declines));

        let serving = cluster.publish(flow, None)?;
        let sets = Sets::new(&serving.champion.flow, &query, stage.position)?;
        let models = Models { folder: options.models, trained: Default::default() };

        let mut replay = Self {
            cluster,
            until,
            frozen: serving.champion.clone(),
            feedback: Feedback::new(OfflineMonitor::new(Arc::clone(&serving.state), since))?,
            serving,
            stage,
            labelling: Labelling { label, labels_declines },
            label_days: LabelDays::default(),
            health: Health::default(),
            report: LoopReport::new(&definition, since),
            jobs: Jobs::new(definition, sets, models, options.host),
            notes,
            served_by: None,
        };
        replay.note_champion();
        Ok(replay)
    }

    /// Joins the results of the backtest with what the loop did.
    #[must_use]
    pub fn finish(mut self, mut backtest: BacktestReport) -> ReplayReport {
        self.report.warnings.extend(self.label_days.describe_early_end(self.cluster.now));
        backtest.notes.extend(self.jobs.describe_end(&self.cluster));
        backtest.notes.extend(self.feedback.rollouts.describe_waits());
        backtest.notes.extend(self.health.describe_repeats());
        backtest.notes.extend(self.notes);
        self.report.finish(backtest)
    }

    /// Runs the duties for each hour that has begun by the time of a row.
    fn advance(&mut self, to: TimestampMs) -> Result<(), Fault> {
        let to_ms = to.min(self.until).0;
        let from_ms = self.cluster.now.0.max(to_ms.saturating_sub(GAP_MS_MAX));

        for hour in from_ms.div_euclid(HOUR_MS) + 1..=to_ms.div_euclid(HOUR_MS) {
            let now = TimestampMs(hour * HOUR_MS);
            self.cluster.now = now;
            self.feedback.monitor.advance(&self.serving.state, now);
            self.feedback.deliver(&self.labelling, now)?;

            if hour % HEALTH_HOURS == 0
                && let Some(monitoring) = self.feedback.monitor.report(self.jobs.model(), now)
            {
                self.health.judge(&self.cluster, &monitoring, &mut self.report);
            }
            self.take_steps()?;
        }
        Ok(())
    }

    /// Moves jobs and rollouts until they wait, and serves the result.
    fn take_steps(&mut self) -> Result<(), Fault> {
        for _ in 0..PASSES_MAX {
            let revision = self.cluster.catalogue.revision();
            let champion = self.serving.state.models.get(self.jobs.model());
            let retraining = champion.and_then(|model| self.health.retraining(&model.name));

            self.jobs.control(&mut self.cluster, retraining, &mut self.report)?;
            self.feedback.rollouts.control(&mut self.cluster, &mut self.report)?;
            if self.cluster.catalogue.revision() == revision {
                break;
            }

            self.serving = self.cluster.publish(self.frozen.flow.name(), Some(&self.serving))?;
            self.feedback.monitor.advance(&self.serving.state, self.cluster.now);
            self.note_champion();
        }
        Ok(())
    }

    fn note_champion(&mut self) {
        if let Some(model) = self.serving.state.models.get(self.jobs.model()) {
            let version = format!("{}@{}", model.name, model.version);
            let thresholds = json!(self.serving.champion.flow.definition().score.levels);
            self.report.set_champion(&version, thresholds, self.cluster.now);
        }
    }

    /// Decides a row by the loop, and unless it is imported by the frozen flow too.
    fn serve(
        &self,
        backtest: &mut Backtest,
        case: &Case<'_>,
        past: &PastDecision,
    ) -> Result<(Decided, Option<Decided>), RequestRejected> {
        let request = Request {
            past,
            is_imported: !case.is_selected,
            recorded: case.recorded,
            models: &self.jobs.models,
            labelling: &self.labelling,
        };
        let (own_windows, frozen_windows) = backtest.sides();

        if request.is_imported {
            let imported = request.serve(own_windows, &self.frozen)?;
            if let Some(windows) = frozen_windows {
                windows.count_only(self.frozen.flow.name(), past);
            }
            return Ok((imported, None));
        }

        let frozen =
            frozen_windows.map(|windows| request.serve(windows, &self.frozen)).transpose()?;
        let unit = frozen.as_ref().and_then(|frozen| frozen.session.unit());
        let served = request.route(own_windows, &self.serving, unit.map(|unit| &**unit))?;
        Ok((served, frozen))
    }

    /// Stores a decision for the sets, and a live one for monitoring and rollouts too.
    fn record(
        &mut self,
        row: &HistoryRow,
        past: &PastDecision,
        served: &Decided,
    ) -> Result<(), Fault> {
        let response = row.is_selected.then_some(served.decision.outcome);
        let arrivals = self.labelling.plan(past.as_of, row.facts, &row.reported, response);
        if !row.is_selected {
            self.report.imported += 1;
            return self.jobs.sets.add(past, served, arrivals, None);
        }

        let response = self.feedback.record(served, &arrivals, &self.labelling, &self.stage.key)?;
        self.served_by = response.served_by;
        self.jobs.sets.add(past, served, arrivals, response.control_weight)
    }
}

impl RowDecider for Replay<'_> {
    fn decide(
        &mut self,
        backtest: &mut Backtest,
        row: &HistoryRow,
        case: Case<'_>,
        [request, _]: [Result<&PastDecision, RequestRejected>; 2],
    ) -> Result<Compared, Fault> {
        self.advance(case.past.as_of)?;
        self.label_days.add(&row.reported);

        let decided = request.clone().and_then(|past| self.serve(backtest, &case, past));
        if let (Ok(past), Ok((served, _))) = (request, &decided) {
            self.record(row, past, served)?;
        }

        let compared = match decided {
            Ok((served, frozen)) => backtest.add_served(
                case,
                Ok(served.into_parts()),
                frozen.map(Decided::into_parts).map(Ok),
            ),
            Err(rejected) => backtest.add_served(case, Err(rejected.clone()), Some(Err(rejected))),
        };

        if case.is_selected {
            let truth = self.labelling.final_truth(case.facts);
            self.report.add_decision(self.cluster.now, &compared, truth, self.stage.position);
        }
        Ok(compared)
    }

    fn take_cells(&mut self) -> Vec<Json> {
        vec![self.served_by.take().as_deref().into()]
    }
}

fn assumptions(labels_declines: bool) -> [String; 4] {
    let declines = if labels_declines {
        "Declined rows get their labels too, because of --label-declines."
    } else {
        "A row that a side declines gives that side no label, also not in its windows. The results \
         use all labels of the history."
    };
    [
        declines.to_owned(),
        "A reviewed or challenged fraud counts as caught. Its label arrives when it did in the \
         history. False declines and the Brier score take undisputed rows as good."
            .to_owned(),
        format!(
            "The replay is one node with default settings. A job takes no time and has no limit of \
             memory. Rollouts move on the hour, and triggers every {HEALTH_HOURS} hours."
        ),
        "Approvers agree at once, suites pass, and latency is equal in both arms. Nobody releases a \
         held job."
            .to_owned(),
    ]
}
