//! The oracle of the story. It computes each decision's arm, model, score and outcome from the
//! history, the documented hash and the models' weights.
//!
//! | invariant | statement |
//! |---|---|
//! | 3 | A response equals what its revision and its input give. |
//! | 4 | A node that has reported the retirement of a model never serves it again. |
//! | 6 | The files of a served model have the hashes of its committed manifest. |
//! | 10 | All nodes have one chain of states, with at most one rollback for each step. |

use std::collections::{BTreeMap, BTreeSet};
use std::time::Instant;

use anyhow::{Context, Result};
use serde_json::Value as Json;

use super::payments::Payment;

const POSITIONS: u64 = 100_000;
/// The graphs compute with 32 bits, and a response has six digits.
const SCORE_TOLERANCE: f64 = 1e-5;

/// A decision as its client saw it.
#[derive(Debug, Clone)]
pub struct Call {
    /// The node.
    pub node: u64,
    /// The input.
    pub payment: Payment,
    /// The arrival of the response.
    pub at: Instant,
    /// The id of the decision.
    pub id: String,
    /// The revision.
    pub revision: u64,
    /// The arm of the rollout, if there is one.
    pub arm: Option<String>,
    /// The name of the model that decided.
    pub model: String,
    /// Its score.
    pub score: f64,
    /// The outcome.
    pub outcome: String,
    /// Whether the node had no leader.
    pub is_stale: bool,
    /// The degradations.
    pub degraded: Vec<String>,
}

impl Call {
    pub(super) fn new(node: u64, payment: Payment, body: &Json, at: Instant) -> Result<Self> {
        let text = |value: &Json| value.as_str().map(str::to_owned);
        let read = || {
            Some(Self {
                node,
                payment,
                at,
                id: text(&body["decision_id"])?,
                revision: body["revision"].as_u64()?,
                arm: text(&body["exposures"][0]["arm"]),
                model: body["models"][0]["model"].as_str()?.split_once('@')?.0.to_owned(),
                score: body["models"][0]["score"].as_f64()?,
                outcome: text(&body["outcome"])?,
                is_stale: body["stale"].as_bool()?,
                degraded: body["degraded"].as_array()?.iter().filter_map(text).collect(),
            })
        };
        read().with_context(|| format!("the decision has no score: {body}"))
    }
}

/// Everything that the oracle checks.
#[derive(Debug, Clone)]
pub struct Recording {
    /// The decisions. Those of one node are in the order of their requests.
    pub calls: Vec<Call>,
    /// Some decisions, each with the replay from its record.
    pub replays: Vec<(Call, Json)>,
    /// The history of each node, oldest entry first.
    pub histories: Vec<Vec<Json>>,
    /// SHA-256 of each file in a blob store, by node and path.
    pub blobs: BTreeMap<(u64, String), String>,
    /// The weights of each model.
    pub weights: BTreeMap<String, [f64; 4]>,
}

/// The number of an invariant, and what broke it.
pub type Violation = (u8, String);

/// What one revision serves.
#[derive(Debug, Clone, Default)]
struct Served<'a> {
    champion: &'a str,
    /// The challenger and the state of a rollout in canary.
    canary: Option<(&'a str, &'a Json)>,
}

/// Returns all violations.
///
/// # Errors
/// The recording is incomplete.
pub fn check(recording: &Recording) -> Result<Vec<Violation>> {
    let history = recording.histories.first().context("a history")?;
    let served = served_by_revision(history).context("a readable history")?;
    let (mut violations, mut reported) = (Vec::new(), BTreeMap::new());
    for call in &recording.calls {
        let newest = reported.entry(call.node).or_insert(0);
        *newest = call.revision.max(*newest);
        let now = served.get(newest).context("a known revision")?;
        if call.model != now.champion && now.canary.is_none_or(|(model, _)| call.model != model) {
            violations.push((4, format!("the model is retired at revision {newest}: {call:?}")));
        }
        let served = served.get(&call.revision).context("a known revision")?;
        let weights = recording.weights.get(&call.model).context("a known model")?;
        if !has_right_model(call, served) || !has_right_result(call, weights) {
            violations.push((3, format!("its revision gives another decision: {call:?}")));
        }
    }
    for (call, replay) in &recording.replays {
        let replayed = Call::new(call.node, call.payment, &replay["decision"], call.at)?;
        let essence = |call: Call| (call.arm, call.model, call.score, call.outcome, call.degraded);
        if replay["equal"] != true || essence(replayed) != essence(call.clone()) {
            violations.push((3, format!("{call:?} is replayed as {replay}")));
        }
    }
    violations.extend(check_blobs(recording, history).context("the models in the history")?);
    violations.extend(check_states(history));
    if recording.histories.iter().any(|other| other != history) {
        violations.push((10, "the nodes have different histories".to_owned()));
    }
    Ok(violations)
}

fn served_by_revision(history: &[Json]) -> Option<BTreeMap<u64, Served<'_>>> {
    let (mut all, mut served, mut challengers) =
        (BTreeMap::new(), Served::default(), BTreeMap::new());
    for entry in history {
        let (name, value) = (entry["name"].as_str()?, &entry["after"]);
        match entry["kind"].as_str()? {
            "alias" => served.champion = value["model"].as_str()?,
            "rollout" => drop(challengers.insert(name, value["aliases"]["risk"].as_str()?)),
            "rollout_state" if value["phase"] == "canary" => {
                served.canary = Some((challengers.get(name)?, value));
            }
            "rollout_state" => served.canary = None,
            _ => {}
        }
        all.insert(entry["revision"].as_u64()?, served.clone());
    }
    Some(all)
}

fn has_right_model(call: &Call, served: &Served<'_>) -> bool {
    // Explanations have a budget of time, which a slow model or a busy machine exceeds.
    // A node that the story kills leaves partial windows, and retries of its requests.
    let unrelated = ["reasons_partial", "windows_partial", "windows_inexact", "decided_again"];
    let degraded: Vec<_> =
        call.degraded.iter().filter(|it| !unrelated.contains(&it.as_str())).collect();
    let is_champion = call.model == served.champion;
    let Some((challenger, state)) = served.canary else {
        return is_champion && degraded.is_empty();
    };
    let arm = arm_of(state, &call.payment);
    // Only these causes may keep a unit of the canary from the challenger.
    let is_excused = |cause: &str| match cause.split_once(':') {
        Some(("challenger_failed" | "challenger_paused", key)) => key == "nan" || key == "slow",
        Some((cause, _)) => cause == "challenger_stale" || cause == "challenger_unready",
        None => false,
    };
    call.arm.as_deref() == Some(arm)
        && match (arm, degraded.as_slice()) {
            ("canary", []) => call.model == challenger,
            ("canary", [cause]) => is_champion && is_excused(cause),
            (_, degraded) => is_champion && degraded.is_empty(),
        }
}

/// Returns the arm by `docs/internals/rollouts/traffic.md`.
fn arm_of(state: &Json, payment: &Payment) -> &'static str {
    let traffic = &state["traffic"];
    let share = (traffic["share"].as_f64().unwrap_or(0.0) * 1_000.0).round() as u64;
    let hash = murmur3(format!("{}/canary/card-{}", state["run"], payment.card).as_bytes());
    match (u64::from(hash) * POSITIONS) >> 32 {
        _ if payment.is_abroad() && traffic["excluded_segments"][0] == "abroad" => "rest",
        position if position < share => "canary",
        position if position >= POSITIONS - share => "control",
        _ => "rest",
    }
}

/// Appleby's MurmurHash3 with 32 bits and the seed 0. The oracle shares no code with the node.
fn murmur3(bytes: &[u8]) -> u32 {
    let mut hash = 0_u32;
    for chunk in bytes.chunks(4) {
        let word = chunk.iter().rev().fold(0_u32, |word, byte| word << 8 | u32::from(*byte));
        hash ^= word.wrapping_mul(0xcc9e_2d51).rotate_left(15).wrapping_mul(0x1b87_3593);
        if chunk.len() == 4 {
            hash = hash.rotate_left(13).wrapping_mul(5).wrapping_add(0xe654_6b64);
        }
    }
    hash ^= bytes.len() as u32;
    hash = (hash ^ hash >> 16).wrapping_mul(0x85eb_ca6b);
    hash = (hash ^ hash >> 13).wrapping_mul(0xc2b2_ae35);
    hash ^ hash >> 16
}

/// Checks score and outcome by `flows/checkout.yaml`.
fn has_right_result(call: &Call, weights: &[f64; 4]) -> bool {
    let score = call.payment.score(weights);
    let points = 500.0 + 100.0 * (score / (1.0 - score)).ln();
    let outcome = |points: f64| match points.round() {
        650.0.. => "decline",
        500.0.. => "review",
        _ => "approve",
    };
    (call.score - score).abs() <= SCORE_TOLERANCE
        && [-0.01, 0.01].iter().any(|error| call.outcome == outcome(points + error))
}

fn check_blobs(recording: &Recording, history: &[Json]) -> Option<Vec<Violation>> {
    let served: BTreeSet<_> = recording.calls.iter().map(|call| (call.node, &call.model)).collect();
    let mut violations = Vec::new();
    for (node, name) in served {
        let model = &history
            .iter()
            .find(|entry| entry["kind"] == "model" && entry["name"] == **name)?["after"];
        for file in model["files"].as_array()? {
            let end = format!("{}/{}", model["content_hash"].as_str()?, file["path"].as_str()?);
            let stored =
                recording.blobs.iter().find(|((at, path), _)| *at == node && path.ends_with(&end));
            if stored.is_none_or(|(_, hash)| file["sha256"] != **hash) {
                violations.push((6, format!("node {node} has {stored:?} for {end} of {name}")));
            }
        }
    }
    Some(violations)
}

fn check_states(history: &[Json]) -> Vec<Violation> {
    let (mut violations, mut steps, mut newest) = (Vec::new(), BTreeSet::new(), BTreeMap::new());
    for entry in history.iter().filter(|entry| entry["kind"] == "rollout_state") {
        let (before, after) = (&entry["before"], &entry["after"]);
        let follows = newest.insert(entry["name"].as_str(), after).unwrap_or(&Json::Null) == before;
        let reached = format!("{} {} {}", after["run"], after["phase"], after["traffic"]);
        let is_revived = before["run"] == after["run"] && before["phase"] == "rolled_back";
        if !steps.insert(reached) || !follows || is_revived {
            violations
                .push((10, format!("revision {} repeats or undoes a step", entry["revision"])));
        }
    }
    violations
}
