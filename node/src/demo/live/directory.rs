//! A directory of businesses, whose editors' sectors take the model `industry` through a turn of the loop.
//!
//! It has a flow of its own, so that the queue of `merchant_onboarding` stays free for the user. The
//! promoted model serves both flows.

use std::path::Path;

use anyhow::{Context, Result, anyhow};
use serde_json::{Map, json};
use verdict_actors::Handle;
use verdict_config::definition::{ProfileSource, ProfileValue};
use verdict_config::model::{ModelColumn, ModelValue};
use verdict_drift::Profile;
use verdict_supervision::clock::now;

use super::jobs::{POLL_INTERVAL, start_job};
use super::shop::Shop;
use super::{LIVE_INTERVAL, catalogue, orders};
use crate::demo::generate::{SEED, Scenario, Traffic, businesses};

const FLOW: &str = "trade_directory";
const MODEL: &str = "industry";
/// The file that marks the first job as started.
const MARK: &str = "generated-directory";
/// The entries from which the job learns.
const FIRST_ENTRIES: usize = 1_500;
/// Their sectors are reported in batches of this size.
const BATCH_ENTRIES: usize = 100;
/// The entries of the model's reference profile.
const PROFILED_ENTRIES: usize = 5_000;

const FLOW_TEXT: &str = "\
flow: trade_directory
description: Entries of a business directory. An editor checks each sector, and the model learns from that.
unit: entry
label: sector
review: { queue: none }

fields:
  entry: { type: symbol }
  description: { type: string, need: expected }

classify: { scheme: naics2022_sector, model: industry, min_confidence: 0.5 }
";

const LABEL_TEXT: &str = "\
label: sector
description: The sector that an editor gave.
outcomes: [{ outcome: true_sector, means: positive }]
mature_after: 0s
silence: unknown
";

const LEARNING_TEXT: &str = "\
learning: industry
flow: trade_directory
method: warm_start # the model knows far more trades than the directory has
triggers: [] # without this line, new labels start further jobs
gates: { calibration_max: 0.1 }
# These steps take a minute. Without `rollout`, they take hours, and wait for reviews of the changed classes.
rollout:
  other_flows: [merchant_onboarding]
  without_guardrails: [latency, disagreement]
  steps:
    - { share: 100, shadow: true, samples_min: 30, duration_min: 15s }
    - { share: 50, samples_min: 30, duration_min: 30s }
";

/// Starts the turn unless an earlier run has, and then sends entries.
pub(super) async fn run(runtime: Handle, dir: &Path, catalogue: &Path) {
    // A node runs one job at a time, and that of the orders goes first.
    while !dir.join(orders::MARK).exists() {
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    let mut shop = Shop::new(runtime, Traffic::new(Scenario::demo(), SEED));
    if !dir.join(MARK).exists()
        && let Err(error) = start_turn(&mut shop, dir, catalogue).await
    {
        tracing::warn!(%error, "the demo's classifier does not learn: the next start tries again");
        return;
    }

    for (description, sector) in businesses(now().0.cast_unsigned()) {
        tokio::time::sleep(LIVE_INTERVAL).await;

        enter(&mut shop, description, sector).await;
        shop.report().await;
    }
}

async fn start_turn(shop: &mut Shop, dir: &Path, folder: &Path) -> Result<()> {
    let add = |file: String, text: &str| {
        catalogue::add(folder, &file, text).map_err(|failure| anyhow!("{failure:?}"))
    };
    let model = shop.runtime.serving().models.get(MODEL).cloned();
    let model = model.context("the catalogue lacks the model")?;
    let profile = serde_json::to_string(&describe_entries(&model.columns))?;
    add(format!("profiles/{}.json", model.content_hash), &profile)?;

    add("labels/sector.yaml".to_owned(), LABEL_TEXT)?;
    add(format!("flows/{FLOW}.yaml"), FLOW_TEXT)?;
    while !shop.runtime.serving().flows.contains_key(FLOW) {
        tokio::time::sleep(POLL_INTERVAL).await;
    }

    // The fixed seed gives every user the same entries.
    for (number, (description, sector)) in businesses(SEED).take(FIRST_ENTRIES).enumerate() {
        enter(shop, description, sector).await;
        if number.is_multiple_of(BATCH_ENTRIES) {
            shop.report().await;
        }
    }
    shop.report().await;

    add(format!("learning/{MODEL}.yaml"), LEARNING_TEXT)?;
    start_job(&shop.runtime, MODEL, "the editors have corrected many sectors").await?;
    Ok(std::fs::write(dir.join(MARK), "")?)
}

/// Returns a reference profile of generated entries. The model's own profile describes real texts,
/// from which the generated ones would drift at once.
fn describe_entries(columns: &[ModelColumn]) -> ProfileValue {
    let entries = businesses(SEED + 1).take(PROFILED_ENTRIES);
    let rows = Vec::from_iter(entries.map(|(description, _)| vec![ModelValue::Text(description)]));
    let profile = Profile::of_rows(columns, &rows).to_json();
    ProfileValue { model: MODEL.to_owned(), source: ProfileSource::File, profile }
}

/// Classifies a business, and plans the editor's sector as its outcome.
async fn enter(shop: &mut Shop, description: String, sector: &str) {
    let input = Map::from_iter([
        ("entry".to_owned(), json!(format!("entry-{:08x}", rand::random::<u32>()))),
        ("description".to_owned(), json!(description)),
    ]);
    if let Some(decided) = shop.decide(FLOW, input).await {
        shop.plan(&decided.decision_id, "true_sector", json!(sector), now());
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::model::ModelManifest;
    use verdict_drift::{InputProblems, LiveRow, RecentRows, Reference, Thresholds};

    use super::*;

    #[test]
    fn the_entries_differ_from_the_profile_of_the_model_but_not_from_that_of_the_directory() {
        let text = include_str!("../../../demo/models/industry/model.json");
        let manifest: ModelManifest = serde_json::from_str(text).unwrap();
        let problems = |profile: Option<&ProfileValue>| {
            let reference = Reference::of_model(&manifest, profile);
            let mut recent = RecentRows::default();
            for (description, _) in businesses(SEED).take(FIRST_ENTRIES) {
                let values = [ModelValue::Text(description)];
                recent.observe(&reference, &LiveRow { values: &values, ..LiveRow::default() });
            }
            recent.judge(&reference, &[], None, &Thresholds::default()).unwrap().proven
        };

        assert_ne!(problems(None), InputProblems::default());
        assert_eq!(problems(Some(&describe_entries(&manifest.columns))), InputProblems::default());
    }
}
