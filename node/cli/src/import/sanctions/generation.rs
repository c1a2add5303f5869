//! The order of editions by the time that their files state.
//!
//! A list has only a day, which `--published` can replace. So the request id of an import carries the
//! time, and the next import reads it from the history.

use verdict_api::{HISTORY, HistoryFilter};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::lists::{EDITION_PREFIX, OLDER_EDITION_PREFIX};

use crate::admin::changes;
use crate::client::{Client, call_route};

pub(super) fn request_id(generated_at: Option<TimestampMs>) -> String {
    let time = generated_at.map(|at| format!("@{at}")).unwrap_or_default();
    format!("{EDITION_PREFIX}{}{time}", changes::request_id())
}

pub(super) fn read_time(request_id: &str) -> Option<TimestampMs> {
    TimestampMs::parse(request_id.strip_prefix(EDITION_PREFIX)?.split_once('@')?.1).ok()
}

/// Returns the time of the last import's files, unless somebody has gone back since.
pub(super) fn of_last_import(client: &mut dyn Client, list: &str) -> Option<TimestampMs> {
    let filter = HistoryFilter {
        kind: Some(ObjectKind::List),
        name: Some(list.to_owned()),
        bodies: Some(false),
        ..HistoryFilter::default()
    };
    let page = call_route(client, HISTORY.call(&filter)).ok()?.read().ok()?;
    let last = page.entries.iter().find(|entry| {
        entry.request_id.starts_with(EDITION_PREFIX)
            || entry.why.starts_with(OLDER_EDITION_PREFIX)
            || entry.restores.is_some()
            || entry.after.is_none()
    })?;

    // A wrong time in the future must not stop all later imports.
    read_time(&last.request_id).filter(|generated_at| *generated_at <= last.at)
}
