//! Filters by fields without an index.
//!
//! A scan compares the input as the caller would read it. So it cannot match a value that is
//! redacted or erased, and the nodes that have the records need to know nothing of it.

use serde::Deserialize;
use serde_json::{Map, Value as Json};
use verdict_actors::Handle;
use verdict_actors::search::Lines;
use verdict_api::Scanned;
use verdict_cluster::ClusterError;
use verdict_config::{Code, TimestampMs};
use verdict_journal::SearchQuery;

/// The most decisions that one request compares.
pub(super) const SCANNED_MAX: usize = 1_000;

/// The filters of a search that no index can apply. It has no `Debug`, because values may be sensitive.
pub(super) struct Scan {
    filters: Vec<FieldFilter>,
}

struct FieldFilter {
    name: String,
    value: String,
}

/// The part of a decision's JSON that a scan reads.
#[derive(Default, Deserialize)]
struct Candidate {
    at: Option<TimestampMs>,
    input: Option<Map<String, Json>>,
}

impl Scan {
    /// Removes from a query the fields that the searched flows have, and that none of them indexes.
    /// Returns `None` if there is no such field.
    pub fn take_from(
        query: &mut SearchQuery,
        runtime: &Handle,
        sees_sensitive: bool,
    ) -> Result<Option<Self>, ClusterError> {
        let state = runtime.serving();
        let mut filters = Vec::new();

        for (name, value) in std::mem::take(&mut query.values) {
            let flows = state.flows.iter().filter(|(flow, _)| query.has_flow(flow));
            let fields: Vec<_> = flows
                .filter_map(|(_, served)| served.flow.definition().fields.get(&name))
                .collect();

            if fields.is_empty() {
                let detail = format!("No searched flow has the field {name:?}.");
                return Err(ClusterError::new(Code::RequestInvalid, detail, false));
            }
            if fields.iter().any(|field| field.indexed) {
                query.values.push((name, value));
                continue;
            }
            if !sees_sensitive && fields.iter().any(|field| field.is_sensitive()) {
                let detail = format!(
                    "The field {name:?} is sensitive and has no index, so a scan needs the scope \
                     `sensitive`."
                );
                return Err(ClusterError::new(Code::Forbidden, detail, false));
            }
            filters.push(FieldFilter { name, value });
        }

        Ok((!filters.is_empty()).then_some(Self { filters }))
    }

    /// Keeps up to `limit` matches of a page, and moves its cursor to the last decision compared.
    pub fn filter(&self, page: &mut Lines, limit: usize) -> Scanned {
        let mut scanned = Scanned::default();

        for line in std::mem::take(&mut page.lines) {
            if page.lines.len() >= limit {
                page.next = page.lines.last().map(|last| last.rank);
                break;
            }

            let candidate: Candidate = serde_json::from_str(&line.json).unwrap_or_default();
            scanned.decisions += 1;
            scanned.back_to = candidate.at.or(scanned.back_to);

            // An unreadable record may match, so the page keeps it, with its error.
            if candidate.input.is_none_or(|input| self.matches(&input)) {
                page.lines.push(line);
            }
        }

        scanned
    }

    fn matches(&self, input: &Map<String, Json>) -> bool {
        self.filters.iter().all(|filter| {
            input.get(&filter.name).is_some_and(|found| is_equal(found, &filter.value))
        })
    }
}

/// Compares a value of an input with the text of a filter. A list matches by any of its items.
fn is_equal(found: &Json, wanted: &str) -> bool {
    match found {
        Json::String(text) => text == wanted,
        Json::Bool(truth) => wanted.parse() == Ok(*truth),
        // Whole numbers can be ids that a float would round.
        Json::Number(number) => match (number.as_i64(), wanted.parse::<i64>()) {
            (Some(whole), Ok(wanted)) => whole == wanted,
            _ => number.as_f64() == wanted.parse::<f64>().ok(),
        },
        Json::Array(items) => items.iter().any(|item| is_equal(item, wanted)),
        Json::Null | Json::Object(_) => false,
    }
}
