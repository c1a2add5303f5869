//! The command `evidence`: a piece of the audit, from a draft to the end of its rollout or its rollback.

mod chain;
mod page;

use std::path::PathBuf;

use clap::Args;
use serde_json::json;
use verdict_api::{AUDIT, AuditFilter, Object};
use verdict_config::ObjectKind;
use verdict_consensus::audit::Entry;

use crate::client::{Client, call_route, read_part, unreadable};
use crate::output::Output;
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure, data};
use chain::{Chain, EvidenceFile, FORMAT};

/// The text below the options of `evidence`.
pub const HELP: &str = "Examples:
  verdict admin evidence 42          # writes evidence-42.json and evidence-42.html
  verdict admin evidence --verify evidence-42.json";

/// The most entries of the audit that an export reads.
const ENTRIES_MAX: usize = 1_000_000;

/// Arguments of `evidence`.
#[derive(Debug, Args)]
pub struct EvidenceArgs {
    /// The revision of a publication, of a step of its rollout, or of its rollback.
    #[arg(required_unless_present = "verify")]
    revision: Option<u64>,
    /// File to write; default: evidence-REVISION.json. The page gets the ending .html.
    #[arg(long, value_name = "FILE")]
    out: Option<PathBuf>,
    /// Check an exported file, without a node.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["revision", "out"])]
    verify: Option<PathBuf>,
}

/// Reads the audit backwards until it has the start of the revision's chain.
fn read_entries(
    client: &mut dyn Client,
    revision: u64,
    output: &Output,
) -> Result<Vec<Entry>, Failure> {
    let (mut entries, mut cursor, bar) =
        (Vec::new(), None, output.progress(0, "reading the audit"));
    while entries.len() < ENTRIES_MAX {
        let filter =
            AuditFilter { limit: Some(1_000), cursor, bodies: Some(false), accesses: None };
        let page = call_route(client, AUDIT.call(&filter))?.read()?;
        let older = page.entries.iter().rev().map(read_part).collect::<Result<Vec<Entry>, _>>();
        entries.splice(..0, older.map_err(|reason| unreadable(&reason))?);
        bar.set_length(entries.last().map_or(0, |it| it.position));
        bar.set_position(entries.len() as u64);
        cursor = page.next;
        if cursor.is_none() || Chain::link(&entries, revision).is_some_and(|it| it.has_start) {
            return Ok(entries);
        }
    }
    Err(Failure::new(format!(
        "the chain begins before the newest {ENTRIES_MAX} entries: use `verdict admin log --export`"
    )))
}

fn export(
    client: &mut dyn Client,
    revision: u64,
    output: &Output,
) -> Result<EvidenceFile, Failure> {
    let entries = read_entries(client, revision, output)?;
    let absent = || {
        Failure::new(format!(
            "the audit has no revision {revision}: `verdict admin log` lists them"
        ))
    };
    let chain = Chain::link(&entries, revision).ok_or_else(absent)?;
    let mut draft = None;
    if let Some(entry) = chain.draft {
        let mut read = |revision| {
            client.object(ObjectKind::ChangeDraft, &entry.name, revision)?.read::<Object>()
        };
        let present = read(None).ok().filter(|object| object.revision == entry.revision);
        draft = Some(present.map_or_else(|| read(Some(entry.revision)), Ok)?.body.to_string());
    }
    let kept = entries.iter().filter(|entry| chain.revisions().contains(&entry.revision));
    let audit = kept.map(|entry| entry.clone().into_line().0).collect();
    Ok(EvidenceFile { format: FORMAT.to_owned(), revision, draft, audit })
}

/// Exports the evidence of a revision, or verifies a file. `connect` is called for an export only.
pub fn run(
    arguments: &EvidenceArgs,
    connect: impl FnOnce() -> Result<Box<dyn Client>, Failure>,
    output: &Output,
) -> CommandResult {
    let revision = arguments.revision.unwrap_or_default();
    let path = arguments.verify.clone().or_else(|| arguments.out.clone());
    let path = path.unwrap_or_else(|| format!("evidence-{revision}.json").into());
    let page_path = path.with_extension("html");
    let file = if arguments.verify.is_some() {
        let bytes = data::read_bytes(&path)?;
        serde_json::from_slice(bytes.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&bytes))
            .map_err(|error| {
                Failure::new(format!(
                    "{} is no file of evidence: {}",
                    path.display(),
                    crate::error_text::json(&error)
                ))
            })?
    } else if page_path == path || data::is_stdout(&path) {
        return Err(Failure::new("--out names the file beside the page: end it with .json"));
    } else {
        export(&mut *connect()?, revision, output)?
    };
    let report = match file.verify() {
        Ok(report) => report,
        Err(fault) if output.is_json() => {
            return Ok((output.json(&json!({ "ok": false, "fault": fault })), EXIT_FAULTS).1);
        }
        Err(fault) => {
            return Ok((
                output.print(format!("The evidence is not intact: {fault}.")),
                EXIT_FAULTS,
            )
                .1);
        }
    };
    if arguments.verify.is_none() {
        let text = serde_json::to_vec_pretty(&file).map_err(anyhow::Error::from)?;
        data::write_together(&[
            (path.clone(), &text[..]),
            (page_path.clone(), page::write(&report).as_bytes()),
        ])?;
        output.note(format!("Wrote {} and {}.", path.display(), page_path.display()));
    }
    if output.is_json() {
        output.json(&report);
    }
    output.table(
        &page::STEP_COLUMNS,
        report.steps.iter().map(|step| page::cells(step).into()).collect(),
    );
    page::facts(&report).iter().for_each(|(name, value)| output.print(format!("{name}: {value}")));
    output.print(format!("The evidence is intact. {}", page::anchor(&report)));
    Ok(EXIT_OK)
}
