//! The outcome by which a reopened case takes its resolution back.
//!
//! A journal never changes an outcome. So readers of labels skip the outcomes that a later one names.

use std::sync::LazyLock;

use verdict_config::definition::{CODE_OUTCOME, RESOLUTION_OUTCOME};
use verdict_experiments::event::{OutcomeEvent, OutcomeValue, TextHash};

/// The name of the outcome. Its value is the time of the withdrawn resolution, in milliseconds.
pub const REOPENING_OUTCOME: &str = "verdict:reopening";

static REOPENING: LazyLock<TextHash> = LazyLock::new(|| TextHash::new(REOPENING_OUTCOME));
static OF_REVIEWS: LazyLock<[TextHash; 2]> =
    LazyLock::new(|| [RESOLUTION_OUTCOME, CODE_OUTCOME].map(TextHash::new));

pub(crate) fn is_reopening(name: TextHash) -> bool {
    name == *REOPENING
}

/// Returns whether an outcome is the label or the code of a resolution that one of `all` takes back.
pub(crate) fn is_withdrawn<'a>(
    name: TextHash,
    at_ms: i64,
    mut all: impl Iterator<Item = &'a OutcomeEvent>,
) -> bool {
    let time = OutcomeValue::Number(at_ms as f64);
    OF_REVIEWS.contains(&name) && all.any(|other| is_reopening(other.name) && other.value == time)
}
