//! The story of `scripts/demo-learning`: four jobs and a rebuild on three nodes.
//!
//! The nodes run the released duties and gates. Only their intervals and the steps are shorter than in
//! production.

mod customers;

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use http::Method;
use serde_json::{Value as Json, json};

use super::payments::{DRIFTED, SALE, USUAL, champion_commands};
use super::shop::{NODES, Shop, WAIT_MAX, files_below, wait};
use crate::http::ApiRequest;
use customers::Customers;

const EXAMPLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/examples/learning");
const SETTINGS: &str = "[rollouts]\ninterval_ms = 250\n[learning]\ninterval_ms = 100\n\
                        [monitoring]\nwindow_ms = 4000\nwindows = 200\nsamples_per_second = 100000\n";
/// The recent rows of a set, as in the example.
const RECENT: u64 = 3_000;

/// Runs the story with a `verdict` program. Dropping the future removes all nodes.
///
/// The future blocks while commands run, so it belongs on the main thread of a runtime.
///
/// # Errors
/// A part of the story did not hold.
pub async fn run(program: &Path, print: fn(&str)) -> Result<()> {
    let began = Instant::now();
    print("== Three nodes, a network that has learnt from past payments, and a learning object");
    let options = ["--network", "tabular_mlp", "--epochs", "3"];
    let champion = |folder: &Path| Ok(champion_commands(folder, &options)?.into());
    let shop = Shop::open_with(program, print, SETTINGS, champion).await?;
    shop.show(&["apply", EXAMPLE])?;
    let customers = Customers::new(&shop).await?;
    drift(&shop, &customers).await?;
    // From here on, only people and erasures start jobs.
    let mut learning = get(&shop, "/v1/objects/learning/risk").await?["body"].take();
    learning["triggers"] = json!([]);
    shop.put("learning", "risk", learning).await?;
    rebuild(&shop).await?;
    flipped_labels(&shop, &customers).await?;
    worse_online(&shop, &customers).await?;
    erasure(&shop).await?;

    print("\n== The end");
    shop.show(&["admin", "learning", "list"])?;
    let is_empty = |node| {
        files_below(&shop.cluster.dir(node).join("data/learning")).unwrap_or_default().is_empty()
    };
    wait("the deletion of all sets", async || Ok(NODES.into_iter().all(is_empty).then_some(())))
        .await?;
    print(&format!(
        "No set is left on a disk, and none of {} decisions was degraded.",
        customers.count()
    ));
    print(&format!("\n== Every part held, in {} s", began.elapsed().as_secs()));
    Ok(())
}

async fn get(shop: &Shop, path: &str) -> Result<Json> {
    shop.ask(1, ApiRequest::get(path)).await
}

/// Returns a job if it is in a phase. Fails if it has ended in another one.
async fn job_in(shop: &Shop, id: &str, phase: &str) -> Result<Option<Json>> {
    let list = get(shop, "/v1/learning/jobs").await?;
    if list["jobs"].as_array().into_iter().flatten().all(|job| job["id"] != id) {
        return Ok(None);
    }
    let job = get(shop, &format!("/v1/learning/jobs/{id}")).await?;
    let goes_on =
        ["queued", "running", "passed", "rolling_out"].iter().any(|it| job["phase"] == *it);
    if job["phase"] != phase && !goes_on {
        shop.show(&["admin", "learning", "show", id])?;
        anyhow::bail!("{id} is {}, and not {phase}", job["phase"]);
    }
    Ok((job["phase"] == phase).then_some(job))
}

async fn until(shop: &Shop, id: &str, phase: &str) -> Result<Json> {
    wait(&format!("{id} to be {phase}"), async || job_in(shop, id, phase).await).await
}

/// Approves a challenger, and lets customers pay until its job is in a phase.
async fn roll_out(shop: &Shop, customers: &Customers<'_>, id: &str, phase: &str) -> Result<Json> {
    shop.show(&["admin", "learning", "approve", id])?;
    let what = format!("{id} to be {phase}");
    let paying = wait(&what, async || {
        customers.pay(300, &DRIFTED, None).await?;
        job_in(shop, id, phase).await
    });
    let job = paying.await;
    shop.show(&["admin", "rollout", "show", id])?;
    job
}

async fn ensure_champion(shop: &Shop, model: &str) -> Result<()> {
    let alias = get(shop, "/v1/objects/alias/risk").await?;
    for node in NODES {
        let request = ApiRequest::get("/v1/models/risk/monitoring");
        let served =
            shop.ask(node, request.at_least(alias["revision"].as_u64().context("a revision")?));
        ensure!(served.await?["model"] == model, "node {node} does not serve {model}");
    }
    Ok(())
}

async fn drift(shop: &Shop, customers: &Customers<'_>) -> Result<()> {
    (shop.print)("\n== The fraud changes during a freeze. Then a trigger starts a job");
    shop.show(&["admin", "freeze", "--all"])?;
    customers.pay(RECENT / 2, &USUAL, None).await?;
    customers.pay(RECENT, &DRIFTED, None).await?;
    let held = wait("the trigger", async || {
        let state = get(shop, "/v1/triggers").await?["models"]["champion"].take();
        Ok(state["waiting"]
            .as_array()
            .is_some_and(|it| it.contains(&json!("performance")))
            .then_some(state))
    });
    ensure!(held.await?["held_by"] == "freeze", "the freeze does not hold the trigger");
    ensure!(
        get(shop, "/v1/learning/jobs").await?["jobs"] == json!([]),
        "a job began in the freeze"
    );
    shop.show(&["admin", "freeze", "--release"])?;

    let job = kill_once(shop, "risk-v2").await?;
    ensure!(job["cause"].as_str().is_some_and(|it| it.contains("performance")), "{}", job["cause"]);
    let job = until(shop, "risk-v2", "awaiting_approval").await?;
    shop.show(&["admin", "learning", "show", "risk-v2"])?;
    let (log, manifest) = (job["job"]["log"].to_string(), &job["job"]["result"]["manifest"]);
    ensure!(log.contains("signal 9") && log.contains("resumed from a checkpoint"), "{log}");
    ensure!(manifest["rows"] == customers.count() && manifest["left_out"].is_null(), "{manifest}");
    ensure!(manifest["sources"].as_array().map(Vec::len) == Some(NODES.len()), "{manifest}");

    roll_out(shop, customers, "risk-v2", "promoted").await?;
    // The job ends at the promotion, and the watch goes on.
    let watching = wait("the end of the watch", async || {
        customers.pay(100, &DRIFTED, None).await?;
        let rollout = get(shop, "/v1/rollouts/risk-v2").await?;
        Ok((rollout["phase"] != "champion").then_some(()))
    });
    watching.await?;

    let history = shop.history(1).await?;
    let states =
        history.iter().filter(|entry| entry["kind"] == "rollout_state").map(|it| &it["after"]);
    let steps: Vec<_> =
        states.filter_map(|it| it["phase"].as_str()).skip_while(|it| *it != "shadow").collect();
    ensure!(
        steps == ["shadow", "canary", "canary", "champion", "completed"],
        "the steps were {steps:?}"
    );
    ensure_champion(shop, "risk-v2").await?;
    shop.show(&["model", "lineage", "risk"])
}

/// Kills the process of a job as soon as it has a checkpoint.
async fn kill_once(shop: &Shop, id: &str) -> Result<Json> {
    let node = until(shop, id, "running").await?["node"].as_u64().context("a node")?;
    let folder = shop.cluster.dir(node).join(format!("data/learning/{id}.1/checkpoints"));
    let has_checkpoint =
        || files_below(&folder).unwrap_or_default().iter().any(|it| !it.ends_with("partial"));
    let began = Instant::now();
    // The training takes less than a second, so this looks more often than other waits.
    while !has_checkpoint() {
        ensure!(began.elapsed() < WAIT_MAX, "the job wrote no checkpoint");
        tokio::time::sleep(Duration::from_millis(2)).await;
    }
    let job = shop.ask(node, ApiRequest::get(&format!("/v1/learning/jobs/{id}"))).await?;
    let process = job["progress"]["process_id"].as_u64().context("the job had ended")?.to_string();
    ensure!(
        Command::new("kill").args(["-KILL", &process]).status()?.success(),
        "the job had ended"
    );
    ensure!(node != shop.leader().await?, "the leader trains");
    (shop.print)(&format!(
        "Node {node} trains, and does not lead. Its process {process} is killed."
    ));
    Ok(job)
}

async fn rebuild(shop: &Shop) -> Result<()> {
    (shop.print)("\n== The version is built again from its manifest");
    shop.show(&["admin", "learning", "rebuild", "risk@2"])?;
    let job = until(shop, "risk-v3", "rebuilt").await?;
    let served = get(shop, "/v1/objects/model/risk-v2").await?;
    ensure!(job["job"]["result"]["content_hash"] == served["body"]["content_hash"], "{job}");
    (shop.print)(job["reason"].as_str().unwrap_or_default());
    Ok(())
}

async fn flipped_labels(shop: &Shop, customers: &Customers<'_>) -> Result<()> {
    (shop.print)("\n== A vendor sends flipped labels");
    customers.pay(RECENT, &DRIFTED.map(|weight| -weight), Some("vendor")).await?;
    shop.show(&["admin", "learning", "start", "risk"])?;
    let job = until(shop, "risk-v4", "rejected").await?;
    shop.show(&["admin", "learning", "show", "risk-v4"])?;
    ensure!(job["reason"].as_str().is_some_and(|it| it.contains("inversion")), "{}", job["reason"]);
    shop.show(&[
        "admin",
        "learning",
        "quarantine",
        "--source",
        "vendor",
        "--since",
        "2000-01-01T00:00:00Z",
    ])?;
    ensure_champion(shop, "risk-v2").await
}

async fn worse_online(shop: &Shop, customers: &Customers<'_>) -> Result<()> {
    (shop.print)("\n== A challenger learns from a sale, which ends before its rollout");
    customers.pay(RECENT, &SALE, None).await?;
    shop.show(&["admin", "learning", "start", "risk"])?;
    let job = until(shop, "risk-v5", "awaiting_approval").await?;
    let left_out = &job["job"]["result"]["manifest"]["left_out"];
    ensure!(*left_out == json!({ "quarantined": RECENT }), "the set left out {left_out}");
    let job = roll_out(shop, customers, "risk-v5", "rolled_back").await?;
    ensure!(job["reason"].as_str().is_some_and(|it| it.contains("brier")), "{}", job["reason"]);
    customers.pay(RECENT, &DRIFTED, None).await?;
    ensure_champion(shop, "risk-v2").await
}

async fn erasure(shop: &Shop) -> Result<()> {
    (shop.print)("\n== A customer is erased. The flow asks for a retraining without their rows");
    let versions = async |card: &str| {
        let report = get(shop, &format!("/v1/lineage?unit={card}")).await?;
        let versions = report["versions"].as_array().into_iter().flatten();
        anyhow::Ok(
            versions.filter_map(|it| it["job"].as_str().map(str::to_owned)).collect::<Vec<_>>(),
        )
    };

    // A training from the start would repeat the champion's three epochs, on far fewer rows.
    let mut learning = get(shop, "/v1/objects/learning/risk").await?["body"].take();
    learning["options"] = json!({ "epochs": 30 });
    shop.put("learning", "risk", learning).await?;

    shop.ask(2, ApiRequest { method: Method::DELETE, ..ApiRequest::get("/v1/units/card-2000") })
        .await?;
    let job = until(shop, "risk-v6", "awaiting_approval").await?;
    let result = &job["job"]["result"];
    ensure!(
        result["manifest"]["left_out"]["erased"] == 1 && result["method"] == "full",
        "{result}"
    );
    shop.show(&["model", "lineage", "--unit", "card-2000"])?;
    ensure!(
        versions("card-2000").await? == ["risk-v5", "risk-v2"],
        "the new set has the erased unit"
    );
    ensure!(
        versions("card-2001").await? == ["risk-v6", "risk-v5", "risk-v2"],
        "another unit is missing"
    );
    ensure!(
        get(shop, "/v1/lineage/risk@2").await?["versions"][0]["erased_rows"] == 1,
        "no row is counted"
    );
    shop.show(&["admin", "learning", "cancel", "risk-v6"])?;
    let refusal =
        shop.show(&["admin", "learning", "rebuild", "risk@2"]).err().context("a rebuild began")?;
    ensure!(refusal.to_string().contains("VD0510"), "{refusal}");
    (shop.print)(refusal.to_string().trim_end());
    Ok(())
}
