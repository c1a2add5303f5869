//! Runs of test suites on this node.

use std::time::{Duration, Instant};

use verdict_config::definition::{TestCheck, TestResultValue};
use verdict_suites::{Champion, Tables, conclude, not_run};
use verdict_supervision::spawn::catch_panic;

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Models;
use crate::suites::{ModelScorer, ModelVersion, SuiteRun};

/// The time after which a run scores no further rows, and so fails.
const RUN_TIME_MAX: Duration = Duration::from_secs(600);

impl Models<'_> {
    /// Runs a suite on one blocking thread. Dropping the future ends the run at its next batch.
    ///
    /// # Errors
    /// A model cannot be loaded, or the node stops. Neither says anything about the model's quality.
    pub async fn run_suite(self, run: SuiteRun) -> Result<TestResultValue, RuntimeError> {
        let stop = self.core.spawner.stop().child_token();
        let _guard = stop.clone().drop_guard();
        let running = self.handle.blocking("suite", move |core| {
            let started = Instant::now();
            let proceed = |_| match stop.is_cancelled() || started.elapsed() > RUN_TIME_MAX {
                true => Err(format!("the run took more than {RUN_TIME_MAX:?}: use fewer rows")),
                false => Ok(()),
            };
            let checks = check(core, &run, &proceed)?;
            if stop.is_cancelled() {
                return Err(RuntimeError::Draining);
            }
            Ok(conclude(TestResultValue {
                model: run.model.name,
                model_hash: run.model.hash,
                suite: run.suite.id.name.to_string(),
                suite_hash: run.suite_hash,
                champion_hash: run.champion.map(|champion| champion.hash),
                result_hash: String::new(),
                at: verdict_supervision::clock::now(),
                by: format!("node:{} for {}", core.options.node_id, run.purpose),
                passed: false,
                checks,
            }))
        });
        running.await
    }
}

fn check(
    core: &RuntimeCore,
    run: &SuiteRun,
    proceed: &dyn Fn(usize) -> Result<(), String>,
) -> Result<Vec<TestCheck>, RuntimeError> {
    let load = |version: &ModelVersion| match core.inference.load_now(&version.hash.as_str().into())
    {
        Ok(model) => Ok((model, version.bytes)),
        Err(error) => Err(RuntimeError::Model { code: error.code(), detail: error.to_string() }),
    };
    let (model, bytes) = load(&run.model)?;
    let champion = run.champion.as_ref().map(load).transpose()?;
    let champion =
        champion.as_ref().map(|(model, bytes)| ModelScorer { model, bytes: *bytes, proceed });
    let champion = champion.as_ref().map_or(Champion::Absent, |scorer| Champion::Model(scorer));
    let tables = run.tables.iter();
    let tables: Tables =
        tables.filter_map(|(name, table)| Some((name.clone(), table.parse().ok()?))).collect();
    let scorer = ModelScorer { model: &model, bytes, proceed };
    let checks =
        catch_panic("suite", || verdict_suites::run(&run.definition, &tables, &scorer, champion));
    Ok(checks.unwrap_or_else(|| vec![not_run("suite", "a fault of the program ended the run")]))
}
