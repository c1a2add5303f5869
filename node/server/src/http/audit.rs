//! The routes of the audit, and the entry for the read of a decision.

use axum::extract::State;
use serde_json::Value as Json;
use verdict_api as api;
use verdict_cluster::audit::{self, Access};
use verdict_cluster::keys::Reader;
use verdict_cluster::order_format::DecisionRead;
use verdict_consensus::Catalogue;
use verdict_consensus::audit::{ACCESS_KIND, Entry};
use verdict_consensus::catalogue::ListValues;

use super::admin::{audit_access, cluster};
use super::changes::entry_response;
use super::keys::Caller;
use super::problem::HandlerResult;
use super::query::parse_number;
use super::{Handled, Incoming, Services, SharedServices, caller, json};

/// The entries after which a search for accesses returns a page.
const SCANNED_MAX: u64 = 10_000;
const POSITION_MAX: u64 = u64::MAX >> 11;

/// Lists changes and accesses, newest first.
pub(super) async fn list(
    State(services): SharedServices,
    request: Incoming<api::AuditFilter>,
) -> Handled<api::AuditPage> {
    let (filter, mut faults) = request.parameters_and_faults()?;
    let cursor =
        filter.cursor.map_or(Ok(POSITION_MAX), |text| parse_number(&text, 0, POSITION_MAX));
    let before = cursor.map_err(|message| faults.add("cursor", message)).unwrap_or_default();
    faults.finish()?;
    let caller = caller(&request)?;
    let only_accesses = filter.accesses.unwrap_or(false);
    let limit = filter.limit.unwrap_or(100) as usize;
    let bodies = filter.bodies.unwrap_or(true);
    let cluster = cluster(&services)?;
    let chain = audit::chain(cluster).await?;
    let catalogue = services.runtime.log().catalogue();
    let start = before.min(chain.end);
    let (mut entries, mut end) = (Vec::new(), start);
    while end > chain.first && entries.len() < limit && start - end < SCANNED_MAX {
        for entry in audit::entries_before(cluster, &chain, end).await?.into_iter().rev() {
            end -= 1;
            if !only_accesses || entry.kind == ACCESS_KIND {
                entries.push(entry);
            }
            if entries.len() == limit {
                break;
            }
        }
    }
    let next = (end > chain.first).then(|| end.to_string());

    // Rebuilding long lists takes time.
    let writing = async move {
        let mut values = bodies.then(|| ListValues::new(&catalogue));
        let reader = caller.reader(&catalogue);
        let lines = entries
            .into_iter()
            .map(|entry| with_values(entry, &catalogue, &reader, values.as_mut()));
        json(&api::AuditPage { entries: lines.collect(), next })
    };
    verdict_supervision::spawn::aside(Box::pin(writing)).await
}

/// Returns an entry with its hash. A change also gets what the history still has of it.
fn with_values(
    entry: Entry,
    catalogue: &Catalogue,
    reader: &Reader<'_>,
    values: Option<&mut ListValues<'_>>,
) -> Json {
    let older = entry.to_change();
    let change = catalogue.history_entry(entry.key()).map(|it| &**it).or(older.as_ref());
    // The entry itself stays, because the chain would not verify without it.
    let values = values.filter(|_| change.is_some_and(|change| reader.reads_entry(change)));
    let mut line: Json = serde_json::from_str(&entry.into_line().0).unwrap_or_default();
    let full = change.and_then(|it| serde_json::to_value(entry_response(it, values)).ok());
    if let Some((mut full, line)) = full.zip(line.as_object_mut()) {
        for field in ["before", "after", "evidence"] {
            line.insert(field.to_owned(), full[field].take());
        }
        line.extend(full.get_mut("patch").map(|patch| ("patch".to_owned(), patch.take())));
    }
    line
}

/// Checks a page of the audit's files on every member.
pub(super) async fn check(
    State(services): SharedServices,
    request: Incoming<api::AuditCheckParameters>,
) -> Handled<api::AuditCheck> {
    let before = request.parameters()?.before;
    json(&audit::check_members(cluster(&services)?, before).await?)
}

/// Records the read of a decision, if it shows sensitive fields.
pub(super) async fn record_read(
    services: &Services,
    caller: &Caller,
    id: &str,
    read: DecisionRead,
) -> HandlerResult<()> {
    let subject = match read {
        DecisionRead::Explain { sees_sensitive: true } => format!("decision/{id}"),
        DecisionRead::Exposure { sees_sensitive: true } => format!("exposure/{id}"),
        _ => return Ok(()),
    };
    audit_access(services, caller, Access::SensitiveRead { subject }).await
}
