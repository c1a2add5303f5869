//! The training of the second shop's first model, by `verdict train` in a process of its own.

use std::fs::File;
use std::io::{BufWriter, Write};
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Result, ensure};
use serde_json::{Value as Json, json};

use super::{FLOW, MODEL, POLL_INTERVAL};
use crate::demo::generate::GeneratedPayment;

const ORDERS_FILE: &str = "orders.jsonl";
const CHARGEBACKS_FILE: &str = "chargebacks.csv";

/// A process that ends when the node stops.
struct Training(Child);

impl Drop for Training {
    fn drop(&mut self) {
        self.0.kill().ok();
        self.0.wait().ok();
    }
}

/// Writes a history into `folder`, and adds the model and its thresholds to the catalogue.
pub(super) async fn train(
    history: &[GeneratedPayment],
    folder: &Path,
    catalogue: &Path,
) -> Result<()> {
    write_history(history, folder)?;

    let log = folder.join("train.log");
    let child = Command::new(std::env::current_exe()?)
        .args(["train", "--flow", FLOW, "--data", ORDERS_FILE, "--outcomes", CHARGEBACKS_FILE])
        .args(["--checkpoint-dir", ".", "--catalogue"])
        .arg(catalogue)
        .arg("--out")
        .arg(catalogue.join("models").join(MODEL))
        .current_dir(folder)
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(File::create(&log)?)
        .spawn()?;

    let mut training = Training(child);
    loop {
        if let Some(status) = training.0.try_wait()? {
            ensure!(status.success(), "`verdict train` has failed: read {}", log.display());
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn write_history(history: &[GeneratedPayment], folder: &Path) -> std::io::Result<()> {
    std::fs::create_dir_all(folder)?;
    let mut orders = BufWriter::new(File::create(folder.join(ORDERS_FILE))?);
    let mut chargebacks = BufWriter::new(File::create(folder.join(CHARGEBACKS_FILE))?);
    writeln!(chargebacks, "id,time")?;

    for (number, order) in history.iter().enumerate() {
        let mut row = order.input.clone();
        row.insert("id".to_owned(), json!(format!("order-{number}")));
        row.insert("time".to_owned(), json!(order.at));
        writeln!(orders, "{}", Json::Object(row))?;

        if let Some(at) = order.chargeback_at {
            writeln!(chargebacks, "order-{number},{at}")?;
        }
    }

    orders.flush()?;
    chargebacks.flush()
}
