//! The command `verdict admin log --export`: the whole audit in one file.

use std::io::{BufWriter, Write};
use std::path::Path;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_api::{AUDIT, AuditFilter, HISTORY, HistoryFilter, RouteCall};
use verdict_config::{Code, ObjectKind};

use super::seal::Seal;
use super::{PAGE_ENTRIES, audit};
use crate::client::Client;
use crate::output::Output;
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure, data};

#[derive(Deserialize)]
pub(super) struct Page<Entry> {
    pub(super) entries: Vec<Entry>,
    pub(super) next: Option<String>,
}

/// A reader of the history, newest first. Its pages shrink when their values are too large.
pub(super) struct Pages {
    /// Whether it reads the audit, which takes the same filter without a kind.
    is_audit: bool,
    /// The filter of the next page.
    next: Option<HistoryFilter>,
    /// Entries whose values do not fit into a response.
    too_large: u64,
}

impl Pages {
    pub(super) fn new(kind: Option<ObjectKind>) -> Self {
        let next = Some(HistoryFilter { kind, ..HistoryFilter::default() });
        Self { is_audit: false, next, too_large: 0 }
    }

    fn call(&self, filter: &HistoryFilter) -> RouteCall {
        if !self.is_audit {
            return HISTORY.call(filter).into();
        }
        let HistoryFilter { limit, cursor, bodies, .. } = filter.clone();
        AUDIT.call(&AuditFilter { accesses: None, limit, cursor, bodies }).into()
    }

    /// Returns the next page, or `None` after the last one.
    pub(super) fn fetch<Entry: DeserializeOwned>(
        &mut self,
        client: &mut dyn Client,
    ) -> Result<Option<Vec<Entry>>, Failure> {
        let Some(mut filter) = self.next.take() else { return Ok(None) };
        loop {
            let limit = *filter.limit.get_or_insert(PAGE_ENTRIES.into());
            match client.call(&self.call(&filter)) {
                Err(Failure::Failed(text))
                    if text.contains(Code::BodyTooLarge.as_str()) && filter.bodies.is_none() =>
                {
                    (filter.limit, filter.bodies) =
                        (Some(limit.div_ceil(4)), (limit == 1).then_some(false));
                }
                response => {
                    let Page { entries, next } = response?.read()?;
                    self.too_large += u64::from(filter.bodies.take().is_some());
                    let limit = Some((2 * limit).min(PAGE_ENTRIES.into()));
                    self.next =
                        next.map(|next| HistoryFilter { cursor: Some(next), limit, ..filter });
                    return Ok(Some(entries));
                }
            }
        }
    }
}

#[derive(Default, Serialize)]
struct Summary {
    entries: u64,
    oldest_revision: u64,
    newest_revision: u64,
    /// Entries that have only the hashes of their values, for any cause.
    without_values: u64,
    too_large: u64,
}

/// Writes the export. Returns [`EXIT_FAULTS`] if it lacks values that the node has.
pub(super) fn run(path: &Path, client: &mut dyn Client, output: &Output) -> CommandResult {
    data::check_out_file(path, output.is_json())?;
    let failed = |error: std::io::Error| Failure::new(data::unwritable(path, &error));
    let summary = if data::is_stdout(path) {
        write_lines(crate::output::json_lines(), client, output, failed)?
    } else if path.exists() && !path.is_file() {
        // A device or a pipe must not be replaced.
        write_lines(std::fs::File::create(path).map_err(failed)?, client, output, failed)?
    } else {
        // The file gets its name only after the last page.
        let file = tempfile::NamedTempFile::new_in(path.parent().unwrap_or(Path::new(".")))
            .map_err(failed)?;
        let summary = write_lines(file.as_file(), client, output, failed)?;
        file.as_file().sync_all().map_err(failed)?;
        file.persist(path).map_err(|error| failed(error.error))?;
        summary
    };
    let Summary {
        entries,
        oldest_revision: oldest,
        newest_revision: newest,
        without_values,
        too_large,
    } = summary;
    if output.is_json() {
        output.json(&summary);
    } else {
        let path = path.display();
        output
            .note(format!("Wrote {entries} entries of revisions {oldest} to {newest} to {path}."));
    }
    let expired = without_values.saturating_sub(too_large);
    if expired > 0 {
        output.warn(format!("{expired} old entries have only hashes left: export more often"));
    }
    if too_large > 0 {
        output.warn(format!(
            "{too_large} entries have only hashes, because their values are too large for the admin \
             port: read them with GET /v1/history"
        ));
    }
    Ok(if too_large == 0 { EXIT_OK } else { EXIT_FAULTS })
}

fn write_lines(
    target: impl Write,
    client: &mut dyn Client,
    output: &Output,
    failed: impl Fn(std::io::Error) -> Failure,
) -> Result<Summary, Failure> {
    let (mut target, mut pages) =
        (BufWriter::new(target), Pages { is_audit: true, ..Pages::new(None) });
    let mut page = match pages.fetch::<Json>(client) {
        Err(Failure::Failed(text)) if audit::is_unavailable(&text) => {
            output.warn(format!("the export has only the history, without the chain: {text}"));
            pages = Pages::new(None);
            pages.fetch(client)?
        }
        page => page?,
    };
    let (mut summary, bar) = (Summary::default(), output.progress(0, "exporting"));
    // A line waits for the next entry, because the last one has a mark.
    let (mut seal, mut waiting) = (Seal::default(), None);
    while let Some(entries) = page {
        for entry in entries {
            if let Some(line) = waiting.replace(entry.to_string()) {
                target.write_all(seal.line(line, false).as_bytes()).map_err(&failed)?;
            }
            let lacks_value = |version: &Json| version.is_object() && version["body"].is_null();
            let lacks_any = lacks_value(&entry["before"]) || lacks_value(&entry["after"]);
            summary.without_values += u64::from(lacks_any && entry["patch"].is_null());
            summary.oldest_revision = entry["revision"].as_u64().unwrap_or_default();
            summary.newest_revision = summary.newest_revision.max(summary.oldest_revision);
            summary.entries += 1;
        }
        bar.set_position(summary.entries);
        page = pages.fetch(client)?;
    }
    if let Some(line) = waiting {
        target.write_all(seal.line(line, true).as_bytes()).map_err(&failed)?;
    }
    bar.finish_and_clear();
    target.flush().map_err(failed)?;
    Ok(Summary { too_large: pages.too_large, ..summary })
}
