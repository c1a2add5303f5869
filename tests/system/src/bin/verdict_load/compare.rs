//! The figures of `docs/internals/figures.md`: nodes and the bare server, measured by turns.
//!
//! The speed of a shared machine changes within minutes. So each round measures every program, and
//! a rate is divided by that of the bare server from the next seconds.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use clap::Args;
use serde_json::{Value as Json, json};

use crate::server::{Server, number_after};
use crate::{Run, generate};

const PAYMENT_PATH: &str = "/v1/decisions/payment";
const FLAG_PATH: &str = "/ofrep/v1/evaluate/flags/checkout-copy";

#[derive(Args)]
pub struct Compare {
    /// Program to measure; repeat it to compare programs.
    #[arg(long, value_name = "FILE", required = true)]
    verdict: Vec<PathBuf>,
    /// Number of rounds.
    #[arg(long, default_value_t = 5)]
    rounds: usize,
    /// Seconds of each measurement.
    #[arg(long, default_value_t = 4.0)]
    seconds: f64,
    /// Decisions after which the memory is measured, and after a tenth of them.
    #[arg(long, default_value_t = 1_000_000)]
    decisions: u32,
}

/// The measurements of one program.
struct Bench<'a> {
    program: &'a Path,
    options: &'a Compare,
    /// Folder with the request bodies.
    folder: &'a Path,
    figures: BTreeMap<String, Vec<f64>>,
}

pub async fn run(options: &Compare) -> Result<()> {
    let temporary = tempfile::tempdir()?;
    let folder = temporary.path();
    write_bodies(folder)?;
    let programs = options.verdict.iter();
    let mut benches: Vec<Bench<'_>> = programs
        .map(|program| Bench { program, options, folder, figures: BTreeMap::new() })
        .collect();
    for round in 1..=options.rounds {
        println!("round {round} of {}", options.rounds);
        for bench in &mut benches {
            bench.measure_speed().await?;
        }
    }
    for mut bench in benches {
        bench.measure_record()?;
        bench.measure_memory().await?;
        println!("\n{}: median (minimum to maximum)", bench.program.display());
        for (name, mut values) in bench.figures {
            values.sort_by(f64::total_cmp);
            let (median, last) = (values[values.len() / 2], values[values.len() - 1]);
            println!("{name:<44} {median:>10.3} ({:.3} to {last:.3})", values[0]);
        }
    }
    Ok(())
}

impl Bench<'_> {
    fn add(&mut self, name: impl Into<String>, value: f64) {
        self.figures.entry(name.into()).or_default().push(value);
    }

    /// Returns a closed loop of 16 connections. `bodies` names a file of [`write_bodies`].
    fn load(&self, server: &Server, path: &str, bodies: &str) -> Run {
        Run {
            address: server.address,
            path: path.to_owned(),
            key: server.key.clone(),
            bodies: self.folder.join(bodies),
            connections: 16,
            seconds: self.options.seconds,
            rate: None,
        }
    }

    /// Starts the demo with the models of payments switched off.
    fn start_demo(&self) -> Result<Server> {
        let node = Server::node(self.program, None)?;
        let off = json!({"state": "ENABLED", "variants": {"on": true, "off": false}, "defaultVariant": "off"});
        let change = json!({"kind": "flag", "name": "payment-models-on", "op": "put", "body": off});
        node.post(
            "/v1/changes",
            &json!({"request_id": "off", "why": "bench", "changes": [change]}),
        )?;
        Ok(node)
    }

    async fn measure_speed(&mut self) -> Result<()> {
        let node = self.start_demo()?;
        let payments = self.load(&node, PAYMENT_PATH, "payment");
        let rate = self.measure_beside_bare("payment", payments.clone()).await?;
        self.read_metrics(&node)?;
        let half = measure(Run { rate: Some(rate / 2.0), ..payments }).await?;
        self.add("payment at half rate: p50, us", number(&half["latency_us"]["p50"])?);
        self.add("payment at half rate: p99, us", number(&half["latency_us"]["p99"])?);
        self.measure_beside_bare("flag", self.load(&node, FLAG_PATH, "flag")).await?;
        Ok(())
    }

    /// Returns the node's responses per second.
    async fn measure_beside_bare(&mut self, name: &str, load: Run) -> Result<f64> {
        let result = measure(load.clone()).await?;
        let (rate, bytes) =
            (number(&result["answers_per_s"])?, number(&result["answer_bytes_mean"])?);
        let bare = Server::bare(bytes as usize)?;
        let bare_rate =
            number(&measure(Run { address: bare.address, ..load }).await?["answers_per_s"])?;
        self.add(format!("{name}: bytes of a response"), bytes);
        self.add(format!("{name}: per second"), rate);
        self.add(format!("{name}: per second, bare"), bare_rate);
        self.add(format!("{name}: ratio to bare"), rate / bare_rate);
        Ok(rate)
    }

    /// Reads the time of decisions inside the node.
    fn read_metrics(&mut self, node: &Server) -> Result<()> {
        let metrics = node.get("/metrics")?;
        let series =
            |name: &str| number_after(&metrics, &format!("verdict_decision_seconds_{name}"));
        let count = series(r#"count{flow="payment"}"#)?;
        self.add("inside the node: mean, us", series(r#"sum{flow="payment"}"#)? / count * 1e6);
        for bound_us in [50.0, 100.0, 250.0] {
            let within = series(&format!(r#"bucket{{flow="payment",le="{}"}}"#, bound_us / 1e6))?;
            self.add(format!("inside the node: share within {bound_us:>3} us"), within / count);
        }
        Ok(())
    }

    /// Measures what a payment writes, with too few payments to close a segment.
    /// `scripts/bench-records` measures the size after compaction.
    fn measure_record(&mut self) -> Result<()> {
        let (node, mut sizes) = (self.start_demo()?, Vec::new());
        let bodies = std::fs::read_to_string(self.folder.join("payment"))?;
        // The first round also stores the flow.
        for _ in 0..2 {
            for body in bodies.lines() {
                node.post(PAYMENT_PATH, &body.parse()?)?;
            }
            let status: Json = node.get("/v1/status")?.parse()?;
            sizes.push(number(&status["runtime"]["journal"]["bytes"])?);
        }
        let bytes = (sizes[1] - sizes[0]) / bodies.lines().count() as f64;
        self.add("payment: bytes of a record before compaction", bytes);
        Ok(())
    }

    async fn measure_memory(&mut self) -> Result<()> {
        let catalogue = tempfile::tempdir()?;
        write_catalogue_without_models(catalogue.path())?;
        let node = Server::node(self.program, Some(catalogue.path()))?;
        let mut decided = 0.0;
        for mark in [0, self.options.decisions / 10, self.options.decisions] {
            while decided < f64::from(mark) {
                let load = Run { seconds: 1.0, ..self.load(&node, PAYMENT_PATH, "payment") };
                decided += number(&measure(load).await?["answers"])?;
            }
            self.add(format!("memory after {mark:>7}: resident, MB"), node.memory_mb("VmRSS")?);
            self.add(format!("memory after {mark:>7}: allocated, MB"), node.memory_mb("RssAnon")?);
        }
        Ok(())
    }
}

async fn measure(load: Run) -> Result<Json> {
    let result = generate(load).await?;
    ensure!(result["not_2xx"] == 0 && result["answers"] != 0, "requests failed: {result}");
    Ok(result)
}

fn number(value: &Json) -> Result<f64> {
    value.as_f64().context("a figure is missing")
}

/// Writes 997 payments of seven fields over 211 accounts and 307 cards, and as many flag contexts.
fn write_bodies(folder: &Path) -> Result<()> {
    let payment = |number: u32| {
        json!({"input": {
            "amount": 5 + number % 400, "currency": "EUR", "channel": "online", "mcc": "5411",
            "account_id": format!("acc-{}", number % 211), "card_id": format!("tok-{}", number % 307),
            "card_country": "DE",
        }})
    };
    let context = |number: u32| json!({"context": {"targetingKey": format!("user-{number}")}});
    let lines = |body: fn(u32) -> Json| {
        (0..997).map(|number| format!("{}\n", body(number))).collect::<String>()
    };
    std::fs::write(folder.join("payment"), lines(payment))?;
    Ok(std::fs::write(folder.join("flag"), lines(context))?)
}

/// Writes the demo's payment flow without its models, and without the rules and tests that need them.
fn write_catalogue_without_models(target: &Path) -> Result<()> {
    let demo = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../node/demo");
    let parts = [
        ("lists", ""),
        ("tables", ""),
        ("flags", "switches"),
        ("rules", "payment"),
        ("flows", "payment"),
    ];
    for (folder, prefix) in parts {
        std::fs::create_dir(target.join(folder))?;
        for entry in std::fs::read_dir(demo.join(folder))? {
            let path = Path::new(folder).join(entry?.file_name());
            if path.to_string_lossy().starts_with(&format!("{folder}/{prefix}")) {
                let text = std::fs::read_to_string(demo.join(&path))?;
                let text = text.split("\ntests:").next().unwrap_or_default();
                let needs_models =
                    |block: &str| block.contains("when: scores.") || block.starts_with("models:");
                let blocks: Vec<&str> =
                    text.split("\n\n").filter(|block| !needs_models(block)).collect();
                std::fs::write(target.join(path), blocks.join("\n\n"))?;
            }
        }
    }
    Ok(())
}
