//! Work that the cluster does by itself during the faults: an experiment, learning jobs with their
//! rollouts, and backtests.
//!
//! A fault may end any of it with an error. Invariant 19 is that nothing hangs, and that all of it works
//! after the last repair.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result, anyhow, ensure};
use serde_json::{Value as Json, json};
use tokio::time::Instant;
use verdict_harness::story::payments::{DRIFTED, Payment, champion_commands};

use super::cluster::KEY;
use super::history::Kind;
use super::http::ApiRequest;
use super::load::ClientContext;
use super::records;

/// The number of the invariant.
pub const INVARIANT: u8 = 19;
/// Payments in one request, and before the first job.
const TOGETHER: u64 = 50;
const LEARNT_MIN: u64 = 2_000;
const PAUSE: Duration = Duration::from_millis(250);
/// Rounds between two starts of a job and of a backtest.
const STARTS_EVERY: u64 = 20;
const SETTLE_TIMEOUT: Duration = Duration::from_secs(240);
const ENDS: [&str; 5] = ["promoted", "rolled_back", "rejected", "failed", "cancelled"];

/// The client that gives the cluster such work.
pub struct Automation {
    shared: ClientContext,
    rounds: u64,
    paid: u64,
    backtests_done: usize,
    /// The path of the backtest that runs.
    backtest: Option<String>,
}

fn put(kind: &str, name: &str, body: Json) -> Json {
    json!({ "kind": kind, "name": name, "op": "put", "body": body })
}

fn objects() -> Vec<Json> {
    let number = json!({ "type": "int" });
    let flow = json!({ "flow": "checkout", "unit": "card", "label": "fraud",
        "fields": { "card": { "type": "string" }, "amount": number, "distance": number, "abroad": number },
        "models": { "risk": { "model": "risk", "label": "fraud", "points_per_logit": 100 } } });
    let means = |value, means| json!({ "outcome": "review", "values": [value], "means": means });
    let label = json!({ "label": "fraud", "mature_after": "0s", "silence": "unknown",
        "outcomes": [means("fraud", "positive"), means("good", "negative")] });
    let step = json!({ "share": 100, "shadow": true, "samples_min": 200, "duration_min": "1s" });
    let learning = json!({ "learning": "risk", "flow": "checkout", "triggers": [],
        "budget": { "jobs_per_day": 48, "promotions_per_day": 48 },
        "rollout": { "watch_for": "1s", "guardrails": [{ "measure": "brier" }], "steps": [step],
            "without_guardrails": ["missed_rate", "lost_declines", "decline_rate", "review_rate"] } });
    let arms = json!([{ "name": "control", "weight": 50 }, { "name": "same", "weight": 50 }]);
    let experiment =
        json!({ "experiment": "visits", "flow": records::FLOW, "metrics": ["note"], "arms": arms });
    vec![
        put("alias", "risk", json!({ "model": "champion" })),
        put("label", "fraud", label),
        put("flow", "checkout", flow),
        put("learning", "risk", learning),
        put("automation", "policy", json!({ "cool_down": "1s", "actions_per_day": 1_000 })),
        put(
            "metric",
            "note",
            json!({ "metric": "note", "type": "sum", "source": { "outcome": "note" } }),
        ),
        put("experiment", "visits", experiment),
    ]
}

impl Automation {
    /// Trains a champion in `folder`, creates the objects, and starts the experiment.
    ///
    /// # Errors
    /// The cluster does not take them.
    pub async fn prepare(shared: &ClientContext, folder: &Path) -> Result<Self> {
        for arguments in champion_commands(folder, &["--network", "trees"])? {
            let url = format!("http://{}", shared.cluster.address(1));
            let mut command = Command::new(shared.cluster.program());
            command.args(arguments).env("VERDICT_URL", url).env("VERDICT_API_KEY", KEY);
            let output = tokio::task::block_in_place(|| command.output())?;
            ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        }
        let body = json!({ "request_id": "automation", "why": "load", "changes": objects() });
        let taken = shared.client("automation", 0).settle(Kind::Change, &body, 20).await;
        let this =
            Self { shared: shared.clone(), rounds: 0, paid: 0, backtests_done: 0, backtest: None };
        if taken.is_none() {
            this.post("/v1/changes", &body).await?;
        }
        let start = json!({ "request_id": "start-visits", "why": "load" });
        this.post("/v1/experiments/visits:start", &start).await?;
        Ok(this)
    }

    async fn ask(&self, request: ApiRequest<'_>) -> Result<Json> {
        let (ids, path) = (self.shared.cluster.ids(), request.path);
        let node = *ids.get(self.rounds as usize % ids.len().max(1)).context("a node")?;
        let request = request.at_least(self.shared.knowledge.revision());
        let response = self.shared.cluster.ask(node, request.within(Duration::from_secs(10))).await;
        let response = response.map_err(|error| anyhow!("{path}: {error:?}"))?;
        ensure!(response.status / 100 == 2, "{path}: {}", response.body);
        Ok(response.body)
    }

    async fn post(&self, path: &str, body: &Json) -> Result<Json> {
        self.ask(ApiRequest::post(path, body)).await
    }

    /// Pays, and starts work, until the future is dropped.
    pub async fn run(&mut self) -> std::convert::Infallible {
        loop {
            // Any request may meet a fault.
            self.pay().await.ok();
            if self.rounds.is_multiple_of(STARTS_EVERY) {
                self.follow_backtest().await.ok();
                self.start_job().await.ok();
            }
        }
    }

    async fn pay(&mut self) -> Result<()> {
        tokio::time::sleep(PAUSE).await;
        self.rounds += 1;
        let numbers = self.rounds * TOGETHER..(self.rounds + 1) * TOGETHER;
        let payments: Vec<_> = numbers.map(|it| Payment::in_world(it, &DRIFTED)).collect();
        let items: Vec<_> = payments.iter().map(Payment::request).collect();
        let decided = self.post("/v1/decisions/checkout:batch", &json!({ "items": items })).await?;
        let decided = payments.iter().zip(decided["items"].as_array().context("items")?);
        let reviews: Vec<_> = decided.map(|(payment, decision)| payment.review(decision)).collect();
        self.post("/v1/outcomes", &json!({ "outcomes": reviews })).await?;
        self.paid += TOGETHER;
        Ok(())
    }

    async fn start_job(&self) -> Result<Json> {
        ensure!(self.paid >= LEARNT_MIN, "too few payments are labelled");
        let id = format!("job-{}", self.rounds);
        let body = json!({ "request_id": id, "why": "load", "model": "risk" });
        self.post("/v1/learning/jobs", &body).await
    }

    /// Starts a backtest unless one runs. Returns whether the last one has succeeded.
    async fn follow_backtest(&mut self) -> Result<bool> {
        let Some(path) = self.backtest.take() else {
            let job = self.post("/v1/backtests", &json!({ "flow": "checkout" })).await?;
            self.backtest = job["id"].as_str().map(|id| format!("/v1/backtests/{id}"));
            return Ok(false);
        };
        let job = self.ask(ApiRequest::get(&path)).await?;
        ensure!(job["error"].is_null(), "{}", job["error"]);
        let is_done = job["report"].is_object();
        self.backtests_done += usize::from(is_done);
        self.backtest = Some(path).filter(|_| !is_done);
        Ok(is_done)
    }

    /// Returns the phases of all jobs, oldest first, once each has ended.
    async fn ended_jobs(&self) -> Result<Vec<String>> {
        let list = self.ask(ApiRequest::get("/v1/learning/jobs")).await?;
        let phase = |job: &Json| {
            let phase = job["phase"].as_str().filter(|phase| ENDS.contains(phase));
            phase.map(str::to_owned).with_context(|| format!("a job does not end: {job}"))
        };
        list["jobs"].as_array().into_iter().flatten().map(phase).collect()
    }

    /// Goes on paying until a check holds.
    async fn until<T>(&mut self, check: impl AsyncFn(&mut Self) -> Result<T>) -> Result<T> {
        let until = Instant::now() + SETTLE_TIMEOUT;
        loop {
            match self.pay().await.and(check(self).await) {
                Err(_) if Instant::now() < until => {}
                checked => return checked,
            }
        }
    }

    /// Checks the invariant on a repaired cluster. Returns what was counted.
    ///
    /// # Errors
    /// The violation.
    pub async fn settle(&mut self) -> Result<[(&'static str, usize); 4]> {
        let count = |phases: &[String], of: &[&str]| {
            phases.iter().filter(|phase| of.contains(&phase.as_str())).count()
        };
        let before = self.until(async |it| it.ended_jobs().await).await?;
        self.until(async |it| it.start_job().await).await?;
        let ended = async |it: &mut Self| {
            let jobs = it.ended_jobs().await?;
            (jobs.len() > before.len()).then_some(jobs).context("the last job is not listed")
        };
        let jobs = self.until(ended).await?;
        ensure!(
            count(&jobs, &["failed"]) == count(&before, &["failed"]),
            "a job fails without a fault"
        );
        self.backtest = None;
        let succeeded = async |it: &mut Self| {
            it.follow_backtest().await?.then_some(()).context("no backtest ends")
        };
        self.until(succeeded).await?;
        let units = async |it: &mut Self| {
            let result = it.ask(ApiRequest::get("/v1/experiments/visits/results")).await?;
            result["units"]
                .as_u64()
                .filter(|units| *units > 0)
                .context("the experiment has no units")
        };
        Ok([
            ("units of the experiment", usize::try_from(self.until(units).await?)?),
            ("learning jobs", jobs.len()),
            ("rollouts", count(&jobs, &["promoted", "rolled_back"])),
            ("backtests", self.backtests_done),
        ])
    }
}
