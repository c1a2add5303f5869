//! Search queries and results.

use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;

use super::DecisionId;

/// The start of the `flow` of an exposure record; the flag's key follows. No flow has such a name.
pub const FLAG_PREFIX: &str = "flag:";
/// The start of the flow's name in the record of an imported event. No search finds such a record.
pub const IMPORT_PREFIX: &str = "import:";

/// A search query. Absent parts match everything.
#[derive(Debug, Clone, PartialEq, Eq, Default)]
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
}

/// A decision that a search found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hit {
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
