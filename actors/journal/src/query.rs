//! Search queries and results.

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;

use super::{DecisionId, JournalError, Place};

/// The start of the `flow` of an exposure record; the flag's key follows. No flow has such a name.
pub const FLAG_PREFIX: &str = "flag:";
/// The start of the flow's name in the record of an imported event. No search finds such a record.
pub const IMPORT_PREFIX: &str = "import:";

/// A search query. Absent parts match everything.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct SearchQuery {
    /// The flow.
    pub flow: Option<String>,
    /// The outcome.
    pub outcome: Option<Outcome>,
    /// A reason code that the decision must have.
    pub reason: Option<String>,
    /// Earliest arrival time, inclusive.
    pub since: Option<TimestampMs>,
    /// Latest arrival time, exclusive.
    pub until: Option<TimestampMs>,
    /// Cursor from the previous page.
    pub cursor: Option<String>,
    /// Maximum hits in a page, 1 to 1,000; 0 means 50.
    pub limit: usize,
    /// Whether to include test decisions.
    pub include_test: bool,
    /// Whether to find the exposure records of flags in place of decisions.
    pub exposures: bool,
    /// The flows that the reader may see; all if absent.
    pub flows: Option<Vec<String>>,
    /// The unit.
    pub unit: Option<String>,
    /// The client's id of the request.
    pub request_id: Option<String>,
    /// Indexed fields with their values.
    pub values: Vec<(String, String)>,
    /// A rule that matched.
    pub rule: Option<String>,
    /// A model that was called, as `NAME` or `NAME@VERSION`.
    pub model: Option<String>,
    /// The revision of the catalogue.
    pub revision: Option<u64>,
    /// The lowest risk score.
    pub score_min: Option<i32>,
    /// The highest risk score.
    pub score_max: Option<i32>,
    /// The lowest and the highest amount, times `AMOUNT_SCALE`.
    pub amounts: Option<[i64; 2]>,
    /// Whether the caller reads the [`crate::Traits`] of each match.
    #[serde(skip)]
    pub reads_traits: bool,
    /// For each of `values`, other texts that match in its place. The journal's node adds them.
    #[serde(skip)]
    pub spellings: Vec<Vec<String>>,
}

impl SearchQuery {
    /// Returns whether the query covers a flow.
    #[must_use]
    pub fn has_flow(&self, flow: &str) -> bool {
        self.flow.as_ref().is_none_or(|wanted| wanted == flow)
            && self.flows.as_ref().is_none_or(|flows| flows.iter().any(|it| it == flow))
    }
}

/// The position of a record in the order of all searches. Its text is the cursor after the record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Rank {
    /// Arrival time of the request.
    pub at_ms: i64,
    /// The node that wrote the journal.
    pub node: u16,
    /// The record's place in it.
    pub place: Place,
}

impl Rank {
    pub(super) const fn first_at(at_ms: i64) -> Self {
        Self { at_ms, node: 0, place: Place(0) }
    }
}

impl std::fmt::Display for Rank {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "{}.{}.{}", self.at_ms, self.node, self.place.0)
    }
}

impl std::str::FromStr for Rank {
    type Err = JournalError;

    fn from_str(text: &str) -> Result<Self, JournalError> {
        let mut parts = text.split('.');
        let mut read = || {
            let (at_ms, node) = (parts.next()?.parse().ok()?, parts.next()?.parse().ok()?);
            Some(Self { at_ms, node, place: Place(parts.next()?.parse().ok()?) })
        };
        // Accept only text that a page returned: no plus sign and no leading zeros.
        read().filter(|rank| rank.to_string() == text).ok_or(JournalError::Cursor)
    }
}

/// A decision that a search found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hit {
    /// Its position in the order of searches.
    pub rank: Rank,
    /// Its id.
    pub id: DecisionId,
    /// Arrival time of its request.
    pub at: TimestampMs,
    /// The flow.
    pub flow: String,
    /// The outcome.
    pub outcome: Outcome,
    /// Reason codes.
    pub reasons: Vec<String>,
    /// Whether it was a test.
    pub test: bool,
}

/// A page of hits, newest first.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Page {
    /// The hits. A page may be short or even empty and still have a next one, because a search
    /// scans a limited number of rows.
    pub hits: Vec<Hit>,
    /// Cursor of the next page; `None` if there is nothing older.
    pub next: Option<String>,
}

impl Page {
    /// Makes a page of at most `limit` hits. `seen` is the rank from which on `hits` has every match, if
    /// older ones may be missing.
    #[must_use]
    pub fn of(mut hits: Vec<Hit>, seen: Option<Rank>, limit: usize) -> Self {
        hits.sort_by_key(|hit| std::cmp::Reverse(hit.rank));
        let last = hits.get(limit.saturating_sub(1)).filter(|_| hits.len() > limit);
        let next = seen.max(last.map(|hit| hit.rank));
        hits.retain(|hit| Some(hit.rank) >= next);
        Self { hits, next: next.map(|rank| rank.to_string()) }
    }
}
