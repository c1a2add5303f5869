//! The route `/v1/lists/{name}/rows`: the entries that people have added and removed, with their periods.

use axum::extract::State;
use verdict_api as api;
use verdict_config::ObjectKind;
use verdict_config::definition::{ListRow, RowChange};
use verdict_config::matching::canonical;
use verdict_supervision::clock;

use super::objects::find_object;
use super::query::parse_number;
use super::{Handled, Incoming, SharedServices, caller, json};

const ID_MAX: u64 = u64::MAX >> 11;
/// The bytes of rows after which a page ends.
const PAGE_BYTES_MAX: u64 = 2 << 20;

/// Lists the rows of a list, newest first.
pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming<api::ListRowFilter>,
) -> Handled<api::ListRowPage> {
    let (filter, mut faults) = request.parameters_and_faults()?;
    let api::ListRowFilter { name, value, ended, limit, cursor } = filter;
    let cursor = cursor.map_or(Ok(ID_MAX), |text| parse_number(&text, 0, ID_MAX));
    let before = cursor.map_err(|message| faults.add("cursor", message)).unwrap_or_default();
    faults.finish()?;

    let catalogue = services.runtime.log().catalogue();
    let rows = catalogue.rows_of(&name);
    let list = api::ObjectParameters { kind: ObjectKind::List, name, revision: None, own: None };
    find_object(&catalogue, &caller(&request)?, list)?;

    // A filter may pass over a million rows.
    let writing = async move {
        let now = clock::now();
        let wanted = value.as_deref().map(canonical);
        let found = rows.before(before).filter(|row| {
            (ended == Some(true) || row.is_active(now))
                && wanted.as_ref().is_none_or(|wanted| *wanted == canonical(&row.value))
        });

        let open = rows.open_len() as u64;
        let mut page = api::ListRowPage { rows: Vec::new(), next: None, open };
        let mut bytes = 0;
        for row in found {
            if page.rows.len() as u64 == limit.unwrap_or(100) || bytes > PAGE_BYTES_MAX {
                page.next = page.rows.last().map(|last| last.id.to_string());
                break;
            }
            bytes += row.bytes();
            page.rows.push(row_response(row));
        }
        json(&page)
    };
    verdict_supervision::spawn::aside(Box::pin(writing)).await
}

fn row_response(row: &ListRow) -> api::ListRow {
    api::ListRow {
        id: row.id,
        value: row.value.to_string(),
        hides: row.hides,
        expires: row.expires,
        comment: row.comment.as_deref().map(str::to_owned),
        qualifiers: row.qualifiers.iter().cloned().collect(),
        added: change_response(&row.added),
        removed: row.removed.as_deref().map(change_response),
    }
}

fn change_response(change: &RowChange) -> api::RowChange {
    let RowChange { revision, at, author, why } = change.clone();
    api::RowChange { revision, at, author, why }
}
