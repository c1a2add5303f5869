//! The command `demo-data`, which writes generated data.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::{Path, PathBuf};

use clap::Args;
use serde_json::json;
use verdict_cli::output::Output;
use verdict_cli::{CommandResult, EXIT_OK, Failure, data};

use crate::demo::generate::{ACTIVITIES, MODELS, SEED, firm_payments, history_files, training_set};

/// Arguments of `demo-data`.
#[derive(Debug, Args)]
pub struct DemoDataArgs {
    /// The folder.
    #[arg(value_name = "DIR")]
    dir: PathBuf,
    /// Write only traffic.jsonl: this many days of a payment firm, with the truth about each payment.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=3_660))]
    days: Option<u16>,
    /// Seed of that traffic.
    #[arg(long, value_name = "N", requires = "days")]
    seed: Option<u64>,
}

pub(super) fn run(arguments: &DemoDataArgs, output: &Output) -> CommandResult {
    let dir = &arguments.dir;
    let written = std::fs::create_dir_all(dir).and_then(|()| match arguments.days {
        Some(days) => write_traffic(dir, days, arguments.seed.unwrap_or(SEED), output),
        None => write_training_data(dir, output),
    });

    written.map_err(|error| Failure::new(data::unwritable(dir, &error)))?;
    Ok(EXIT_OK)
}

fn write_traffic(dir: &Path, days: u16, seed: u64, output: &Output) -> io::Result<()> {
    let path = dir.join("traffic.jsonl");
    let mut file = BufWriter::new(File::create(&path)?);
    let mut count = 0_u64;

    for payment in firm_payments(days, seed) {
        writeln!(file, "{}", json!(payment))?;
        count += 1;
    }
    file.flush()?;

    let path = path.display().to_string();
    output.print(format!("Wrote {count} payments to {path}."));
    if output.is_json() {
        output.json(&json!({ "data": path, "payments": count }));
    }
    Ok(())
}

/// Writes each demo model's training data, and prints the command that trains the model.
fn write_training_data(dir: &Path, output: &Output) -> io::Result<()> {
    let mut sets = Vec::new();
    for set in MODELS.iter().filter_map(|model| training_set(model, SEED)) {
        let data = dir.join(format!("{}.csv", set.model));
        std::fs::write(&data, &set.csv)?;

        let text: String = set.text.iter().map(|column| format!(" --text {column}")).collect();
        let features = match set.features {
            [] => String::new(),
            columns => format!(" --features {}", columns.join(",")),
        };
        let command = format!(
            "verdict train --data {data} --label {label}{text}{features} --network {network} \
             --seed {SEED} --name {model} --out {out}",
            data = data.display(),
            label = set.label,
            network = set.network,
            model = set.model,
            out = dir.join(set.model).display(),
        );
        output.print(&command);
        sets.push(json!({ "model": set.model, "data": data, "train": command }));
    }

    for (name, text) in history_files(SEED) {
        std::fs::write(dir.join(name), text)?;
    }
    std::fs::write(dir.join("activities.csv"), ACTIVITIES)?;

    output.note("activities.csv has phrases for `verdict train --from-titles`.");
    output.note("payments.csv and chargebacks.csv are a history for `verdict init`.");
    if output.is_json() {
        output.json(&sets);
    }
    Ok(())
}
