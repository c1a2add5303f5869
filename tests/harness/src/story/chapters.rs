//! The chapters of the story. Each one fails unless the cluster did the right thing for the right
//! reason.

use std::time::Instant;

use anyhow::{Context, Result, ensure};
use serde_json::{Value as Json, json};

use super::oracle::Call;
use super::payments::{EXAMPLE, Payment};
use super::shop::{NODES, Shop};
use crate::http::ApiRequest;
use crate::links::Mode;

pub async fn shuffled(shop: &Shop) -> Result<()> {
    begin(shop, "shuffled", "A model that learned from shuffled labels")?;
    let revision = withdrawal(shop, 1, "shuffled", "brier or missed_rate").await?;
    print_harm(shop, revision, |call| call.model == "shuffled").await?;
    let revision = revision.to_string();
    shop.show(&["admin", "rollout", "show", "shuffled"])?;
    shop.show(&["admin", "rollback", "verify", &revision, "--records"])?;
    shop.show(&["admin", "log", "--export", "audit.jsonl"])?;
    shop.show(&["admin", "rollback", "verify", &revision, "--audit", "audit.jsonl"])
}

pub async fn not_a_number(shop: &Shop) -> Result<()> {
    begin(shop, "nan", "A model that returns NaN")?;
    let revision = withdrawal(shop, 1, "nan", "NaN").await?;
    let has_failed = |call: &Call| call.degraded.iter().any(|it| it == "challenger_failed:nan");
    print_harm(shop, revision, has_failed).await?;
    for node in NODES {
        let calls = shop.calls.lock();
        let mut from_first =
            calls.iter().filter(|call| call.node == node).skip_while(|call| !has_failed(call));
        let Some(first) = from_first.next() else { continue };
        // After its pause the breaker probes, which a slow machine may see.
        let mut paused = from_first.take_while(|call| (call.at - first.at).as_secs() < 1);
        let has_tripped = paused.all(|call| call.model == "champion" && !has_failed(call));
        ensure!(has_tripped, "node {node} asked the model again after a NaN");
    }
    (shop.print)("The first NaN of a node opened its breaker, and the champion decided instead.");
    Ok(())
}

pub async fn slow(shop: &Shop) -> Result<()> {
    begin(shop, "slow", "A slow model")?;
    // On a busy machine its calls time out, which counts as an error.
    let revision = withdrawal(shop, 1, "slow", "latency or error").await?;
    print_harm(shop, revision, |call| call.model == "slow").await
}

pub async fn bad_segment(shop: &Shop) -> Result<()> {
    begin(shop, "domestic", "A model that is bad in one segment")?;
    let is_excluded = |state: &Json| state["traffic"]["excluded_segments"] == json!(["abroad"]);
    let revision = automatic(shop, &shop.state(1, "domestic", is_excluded).await?, "abroad")?;
    print_harm(shop, revision, |call| call.model == "domestic" && call.payment.is_abroad()).await?;
    shop.decisions(100, |call| call.revision >= revision && call.model == "domestic").await?;
    (shop.print)("It still serves at home. A person ends the rollout.");
    shop.show(&["admin", "rollout", "abort", "domestic", "--dry-run"])?;
    shop.show(&["admin", "rollout", "abort", "domestic"])
}

pub async fn cut_off(shop: &Shop) -> Result<()> {
    (shop.print)("\n== The shuffled model again, with the leader cut off during the rollback");
    let started = shop.change("/v1/rollouts/shuffled:start", json!({})).await?;
    let lost = shop.leader().await?;
    let is_bad =
        |call: &Call| call.node == lost && call.revision > started && call.model == "shuffled";
    shop.decisions(1, is_bad).await?;
    for other in NODES.into_iter().filter(|other| *other != lost) {
        shop.cluster.links.set((lost, other), Mode::Cut);
        shop.cluster.links.set((other, lost), Mode::Cut);
    }
    let other = lost % 3 + 1;
    shop.decisions(1, |call| call.node == other && call.revision > started).await?;
    let revision = withdrawal(shop, other, "shuffled", "brier or missed_rate").await?;
    let now = Instant::now();
    let stale =
        shop.decisions(20, |call| call.node == lost && call.at > now && call.is_stale).await?;
    ensure!(stale.revision < revision, "node {lost} was not cut off");
    shop.cluster.links.heal();
    shop.decisions(200, |call| call.node == lost && call.revision >= revision).await?;
    let served = shop.calls.lock().iter().any(|call| is_bad(call) && call.at >= stale.at);
    ensure!(!served, "node {lost} served the withdrawn model");
    (shop.print)(&format!(
        "Node {lost} went on with the champion alone, and kept to it once it was back."
    ));
    Ok(())
}

pub async fn good(shop: &Shop) -> Result<()> {
    begin(shop, "good", "A good model, with the leader killed in the middle of a step")?;
    let step = revision_of(&shop.state(1, "good", |state| state["step"] == 3).await?)?;
    shop.decisions(50, |call| call.revision >= step && call.model == "good").await?;
    let leader = shop.leader().await?;
    shop.cluster.kill(leader);
    (shop.print)(&format!("kill -9 of node {leader} at 25 percent"));
    let killed = Instant::now();
    shop.decisions(1_000, |call| call.at > killed).await?;
    let held = shop.state(leader % 3 + 1, "good", |_| true).await?;
    ensure!(held["after"]["step"] == 3, "the rollout went on without the data of node {leader}");
    shop.cluster.restart(leader).await?;

    let end = revision_of(&shop.state(1, "good", |state| state["phase"] == "completed").await?)?;
    shop.show(&["admin", "rollout", "show", "good"])?;
    let mut steps = Vec::new();
    for entry in shop.history(1).await? {
        if entry["kind"] == "rollout_state" && entry["name"] == "good" {
            ensure!(is_automatic(&entry), "a person took a step: {entry}");
            steps.push(match entry["after"]["phase"].as_str().context("a phase")? {
                "canary" => {
                    entry["after"]["traffic"]["share"].as_f64().context("a share")?.to_string()
                }
                phase => phase.to_owned(),
            });
        }
    }
    let expected = "registered distributed validated shadow 1 5 25 50 champion completed";
    ensure!(steps.join(" ") == expected, "the steps were {steps:?}");
    for node in NODES {
        let call = shop.decisions(20, |call| call.node == node && call.revision >= end).await?;
        ensure!(call.model == "good", "node {node} serves {}", call.model);
    }
    Ok(())
}

/// Times rollbacks from their request until every node has decided at their revision. This is an
/// upper bound of the time from commit to effect.
pub async fn time_rollbacks(shop: &Shop, count: usize) -> Result<()> {
    if count == 0 {
        return Ok(());
    }
    (shop.print)(&format!("\n== {count} rollbacks by hand under load"));
    shop.put("automation", "policy", json!({ "cool_down": "0s", "actions_per_day": 1_000 }))
        .await?;
    let draft = json!({ "rollout": "timed", "draft": true, "flow": "checkout",
        "aliases": { "risk": "champion" }, "steps": [{ "share": 50 }] });
    shop.put("rollout", "timed", draft).await?;
    let (payment, mut times) = (Payment::numbered(0).request(), Vec::new());
    for _ in 0..count {
        let started = shop.change("/v1/rollouts/timed:start", json!({})).await?;
        shop.decisions(10, |call| call.revision > started && call.model == "champion").await?;
        let began = Instant::now();
        let revision = shop.change("/v1/rollouts/timed:abort", json!({})).await?;
        let request = ApiRequest::post("/v1/decisions/checkout", &payment).at_least(revision);
        let decide = |node| shop.ask(node, request.clone());
        tokio::try_join!(decide(1), decide(2), decide(3))?;
        times.push(began.elapsed());
    }
    times.sort_unstable();
    let [median, high, most] = [50, 99, 100].map(|rank| times[(count * rank).div_ceil(100) - 1]);
    (shop.print)(&format!(
        "Request to effect on all nodes: p50 {median:.1?}, p99 {high:.1?}, maximum {most:.1?}."
    ));
    Ok(())
}

fn begin(shop: &Shop, key: &str, title: &str) -> Result<()> {
    (shop.print)(&format!("\n== {title}"));
    shop.show(&["admin", "rollout", "create", &format!("{EXAMPLE}/rollouts/{key}.yaml")])
}

/// Waits for the rollback of a canary, and returns its revision.
async fn withdrawal(shop: &Shop, node: u64, key: &str, cause: &str) -> Result<u64> {
    automatic(shop, &shop.state(node, key, |state| state["phase"] == "rolled_back").await?, cause)
}

/// Checks that the controller wrote an entry in canary, with evidence of this cause.
fn automatic(shop: &Shop, entry: &Json, cause: &str) -> Result<u64> {
    let (last, revision) = (&entry["after"]["last"], revision_of(entry)?);
    let reason = last["reason"].as_str().context("a reason")?;
    (shop.print)(&format!("Revision {revision}: {reason}"));
    ensure!(is_automatic(entry) && entry["before"]["phase"] == "canary", "unexpected: {entry}");
    let has_cause = cause.split(" or ").any(|cause| reason.contains(cause));
    ensure!(has_cause && last["evidence"].is_object(), "the cause is not {cause}");
    Ok(revision)
}

fn is_automatic(entry: &Json) -> bool {
    entry["author"] == "duty:rollout"
}

fn revision_of(entry: &Json) -> Result<u64> {
    entry["revision"].as_u64().context("a revision")
}

/// Prints the time and the requests from the first bad response until the last node had switched.
async fn print_harm(shop: &Shop, revision: u64, is_bad: impl Fn(&Call) -> bool) -> Result<()> {
    let first = shop.decisions(1, &is_bad).await?.at;
    let mut last = first;
    for node in NODES {
        last = last.max(
            shop.decisions(1, |call| call.node == node && call.revision >= revision).await?.at,
        );
    }
    let calls = shop.calls.lock();
    let between = || calls.iter().filter(|call| (first..=last).contains(&call.at));
    (shop.print)(&format!(
        "First bad response to the last node's switch: {} ms and {} requests, {} of them bad.",
        (last - first).as_millis(),
        between().count(),
        between().filter(|call| is_bad(call)).count()
    ));
    Ok(())
}
