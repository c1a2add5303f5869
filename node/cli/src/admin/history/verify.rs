//! The command `verdict admin rollback verify`.
//!
//! This program computes the statistic itself. Nodes only supply the entry and the recounts.

use std::io::{BufRead, BufReader, Read};
use std::path::{Path, PathBuf};

use clap::Args;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_api::{HistoryEntry, RECOUNT, RecountPage, RecountRequest};
use verdict_config::ObjectKind;
use verdict_config::definition::RolloutState;
use verdict_config::model::sha256_hex;
use verdict_rollouts::evidence::Sum;
use verdict_rollouts::proof::{self, Conclusion, NodeSums, Proof, Test};
use verdict_rollouts::sequential::Statistic;

use super::export::Pages;
use crate::admin_target::AdminTarget;
use crate::client::{Client, call_route};
use crate::output::{BAD, GOOD, HEAD, Output, WARN, as_text};
use crate::{CommandResult, Failure, data};

pub const HELP: &str = "Exit status: 0 equal; 1 different; 2 not enough is left, or it cannot be \
reached.

Examples:
  verdict admin rollback verify 57
  verdict admin rollback verify 57 --records
  verdict admin rollback verify 57 --audit audit.jsonl";

/// The longest line of an export.
const LINE_BYTES_MAX: u64 = 8 << 20;
/// The most pages of one node's recount: about an hour of its work.
const PAGES_MAX: usize = 7_200;

/// Arguments of `rollback verify`.
#[derive(Debug, Args)]
pub struct VerifyArgs {
    /// The revision of the rollback, or of another automatic step.
    #[arg(value_name = "REVISION")]
    revision: u64,
    /// Also let each node count its sums again from its journal.
    #[arg(long)]
    records: bool,
    /// Read the entry from a file of `verdict admin log --export`; this needs no node and no key.
    #[arg(long, value_name = "FILE")]
    audit: Option<PathBuf>,
}

/// The result of a check. A later variant outranks an earlier one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
enum Status {
    #[default]
    Equal,
    NotEnoughLeft,
    Different,
}

impl Status {
    fn styled(self, output: &Output) -> String {
        match self {
            Self::Equal => output.styled(GOOD, "equal"),
            Self::NotEnoughLeft => output.styled(WARN, "not enough left"),
            Self::Different => output.styled(BAD, "different"),
        }
    }
}

#[derive(Default, Serialize)]
struct Report {
    revision: u64,
    result: Status,
    differences: Vec<String>,
    missing: Vec<String>,
    rollouts: Vec<CheckedRollout>,
}

#[derive(Serialize)]
struct CheckedRollout {
    key: String,
    action: String,
    author: String,
    reason: String,
    evidence: Option<Proof>,
    recomputed: Option<Statistic>,
    /// The recount of each node of the evidence, in its order.
    records: Option<Vec<CheckedNode>>,
}

#[derive(Serialize)]
struct CheckedNode {
    node_id: u64,
    result: Status,
    canary: Option<Sum>,
    control: Option<Sum>,
}

/// Verifies the evidence of a revision.
pub fn run(arguments: &VerifyArgs, target: &AdminTarget, output: &Output) -> CommandResult {
    let mut report = Report { revision: arguments.revision, ..Report::default() };
    // The status 1 means a difference here, so no failure may end with it.
    match report.check(arguments, target, output) {
        Ok(()) => {}
        Err(Failure::Failed(text)) => report.lack(text),
        Err(Failure::Faults(faults)) => {
            faults.iter().for_each(|fault| report.lack(fault.to_string()))
        }
    }
    if output.is_json() {
        output.json(&report);
    } else {
        report.show(output);
    }
    Ok(match report.result {
        Status::Equal => 0,
        Status::Different => 1,
        Status::NotEnoughLeft => 2,
    })
}

impl Report {
    fn differ(&mut self, text: String) {
        self.result = Status::Different;
        self.differences.push(text);
    }

    fn lack(&mut self, text: String) {
        self.result = self.result.max(Status::NotEnoughLeft);
        self.missing.push(text);
    }

    fn check(
        &mut self,
        arguments: &VerifyArgs,
        target: &AdminTarget,
        output: &Output,
    ) -> Result<(), Failure> {
        let mut client = None;
        match &arguments.audit {
            Some(path) => self.check_file(path)?,
            None => self.check_history(client.insert(target.connect()?).as_mut())?,
        }
        if self.rollouts.is_empty() && self.result == Status::Equal {
            return Err(Failure::new(format!(
                "the history has no step of a rollout at revision {}: `verdict admin history \
                 rollout_state` lists those that are left",
                self.revision
            )));
        }
        if arguments.records {
            let mut client = client.map_or_else(|| target.connect(), Ok)?;
            for index in 0..self.rollouts.len() {
                let Some(proof) = self.rollouts[index].evidence.clone() else { continue };
                self.rollouts[index].records =
                    Some(self.check_records(&proof, &mut *client, output)?);
            }
        }
        Ok(())
    }

    fn check_history(&mut self, client: &mut dyn Client) -> Result<(), Failure> {
        let mut pages = Pages::new(Some(ObjectKind::RolloutState));
        while let Some(entries) = pages.fetch::<HistoryEntry>(client)? {
            entries.iter().for_each(|entry| self.check_entry(entry));
            if entries.last().is_some_and(|entry| entry.revision < self.revision) {
                break;
            }
        }
        Ok(())
    }

    fn check_file(&mut self, path: &Path) -> Result<(), Failure> {
        /// The part of a line that selects it. Other lines may have kinds of a newer program.
        #[derive(Deserialize)]
        struct Head {
            revision: u64,
            kind: String,
        }
        let failed = |error: std::io::Error| Failure::new(data::unreadable(path, &error));
        let mut file = BufReader::new(std::fs::File::open(path).map_err(failed)?);
        for number in 1_u64.. {
            let mut line = Vec::new();
            if file.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line).map_err(failed)? == 0
            {
                break;
            }
            if line.trim_ascii().is_empty() {
                continue;
            }
            let invalid = |_| {
                let place = format!("{}:{number}", path.display());
                Failure::new(format!("{place} is no entry: use a file of `admin log --export`"))
            };
            let head: Head = serde_json::from_slice(&line).map_err(invalid)?;
            if head.revision == self.revision && head.kind == ObjectKind::RolloutState.as_str() {
                self.check_entry(&serde_json::from_slice(&line).map_err(invalid)?);
            }
        }
        Ok(())
    }

    fn check_entry(&mut self, entry: &HistoryEntry) {
        let key = &entry.name;
        let Some(after) = entry.after.as_ref().filter(|_| entry.revision == self.revision) else {
            return;
        };
        if after.body.is_null() {
            return self
                .lack(format!("the state of {key} has expired: use --audit with an export"));
        }
        if sha256_hex(after.body.to_string().as_bytes()) != after.hash
            || after.revision != entry.revision
        {
            self.differ(format!("the state of {key} does not match its hash and revision"));
        }
        let Ok(state) = RolloutState::deserialize(&after.body) else {
            return self.lack(format!("this program cannot read the state of {key}"));
        };
        let verification = proof::verify(&state);
        verification.differences.into_iter().for_each(|text| self.differ(text));
        if verification.conclusion == Conclusion::NoEvidence {
            self.lack(format!("this step of {key} was not decided by numbers"));
        }
        self.rollouts.push(CheckedRollout {
            key: key.clone(),
            action: state.last.action.to_string(),
            author: entry.author.clone(),
            evidence: Proof::of(&state),
            reason: state.last.reason,
            recomputed: verification.recomputed,
            records: None,
        });
    }

    fn check_records(
        &mut self,
        proof: &Proof,
        client: &mut dyn Client,
        output: &Output,
    ) -> Result<Vec<CheckedNode>, Failure> {
        if proof.other_nodes.is_some() || proof.nodes.is_empty() {
            self.lack("the entry does not name the positions of all nodes".to_owned());
        }
        if matches!(proof.test, Test::Experiment { .. }) {
            self.lack("an experiment's rows decided: use `admin experiment export`".to_owned());
        }
        let evidence = serde_json::to_value(proof).map_err(anyhow::Error::from)?;
        let check = |node: &NodeSums| {
            Ok(self.compare(proof, node, recount(node.node_id, &evidence, client, output)?))
        };
        proof.nodes.iter().map(check).collect()
    }

    fn compare(&mut self, proof: &Proof, stated: &NodeSums, total: RecountPage) -> CheckedNode {
        let (node_id, RecountPage { canary, control, samples, samples_expected, .. }) =
            (stated.node_id, total.clone());
        if let Some(reason) = total.unavailable {
            self.lack(format!("node {node_id} cannot count: {reason}"));
            return CheckedNode {
                node_id,
                result: Status::NotEnoughLeft,
                canary: None,
                control: None,
            };
        }
        let result = if (canary, control) == (stated.canary, stated.control) {
            Status::Equal
        } else if samples < samples_expected {
            self.lack(format!(
                "node {node_id} has {samples} of {samples_expected} decisions: the others are \
                 dropped, corrupted or erased"
            ));
            Status::NotEnoughLeft
        } else {
            let (canary, control) = (sum_text(proof, canary), sum_text(proof, control));
            self.differ(format!("node {node_id} counts canary {canary} and control {control}"));
            Status::Different
        };
        CheckedNode { node_id, result, canary: Some(canary), control: Some(control) }
    }

    fn show(&self, output: &Output) {
        self.rollouts.iter().for_each(|rollout| rollout.show(output));
        output.print(format!("Revision {}: {}", self.revision, self.result.styled(output)));
        self.differences
            .iter()
            .chain(&self.missing)
            .for_each(|text| output.print(format!("  {text}")));
    }
}

/// Adds up all pages of a node's recount.
fn recount(
    node_id: u64,
    evidence: &Json,
    client: &mut dyn Client,
    output: &Output,
) -> Result<RecountPage, Failure> {
    let (mut total, bar) = (RecountPage::default(), output.progress(0, "counting"));
    for _ in 0..PAGES_MAX {
        let request = RecountRequest { node_id, evidence: evidence.clone(), cursor: total.next };
        let page = call_route(client, RECOUNT.call(&()).body(&request))?.read()?;
        total = RecountPage {
            canary: total.canary.plus(page.canary),
            control: total.control.plus(page.control),
            samples: total.samples.saturating_add(page.samples),
            ..page
        };
        bar.set_length(total.samples_expected);
        bar.set_position(total.samples);
        if total.next.is_none() {
            break;
        }
    }
    bar.finish_and_clear();
    let unfinished = total.next.map(|_| format!("it has more than {PAGES_MAX} pages"));
    Ok(RecountPage { unavailable: total.unavailable.or(unfinished), ..total })
}

/// Formats a sum in the unit of its measure.
fn sum_text(proof: &Proof, Sum { count, sum }: Sum) -> String {
    let scale = match &proof.test {
        Test::GroupedMixture { finding, .. } => finding.claim.scale,
        _ => 1.0,
    };
    format!("{} / {count}", sum as f64 / scale)
}

impl CheckedRollout {
    fn show(&self, output: &Output) {
        let Self { key, action, author, reason, .. } = self;
        output.print(format!("{}: {action} by {author}", output.styled(HEAD, key)));
        output.print(format!("  {reason}"));
        let Some(proof) = &self.evidence else { return };
        let window = proof.window;
        output.print(format!(
            "  epochs {} to {}, until {}",
            window.first_epoch, window.last_epoch, window.until
        ));
        if let (Test::GroupedMixture { finding, .. }, Some(recomputed)) =
            (&proof.test, self.recomputed)
        {
            let row = |source: &str, statistic: Statistic| {
                let numbers = [
                    statistic.canary,
                    statistic.control,
                    statistic.z,
                    statistic.log_e,
                    finding.threshold,
                ];
                [source.to_owned()]
                    .into_iter()
                    .chain(numbers.map(|number| format!("{number:.6}")))
                    .collect()
            };
            let rows = vec![row("entry", finding.statistic), row("recomputed", recomputed)];
            output.table(&["", "canary", "control", "z", "ln E", "threshold"], rows);
        }
        let mut records =
            self.records.iter().flatten().map(|node| as_text(&node.result).replace('_', " "));
        let row = |node: &NodeSums| {
            let records = records.next().unwrap_or_else(|| "not counted".to_owned());
            vec![
                node.node_id.to_string(),
                sum_text(proof, node.canary),
                sum_text(proof, node.control),
                records,
            ]
        };
        let head = ["node", "canary: sum / count", "control: sum / count", "records"];
        output.table(&head, proof.nodes.iter().map(row).collect());
    }
}
