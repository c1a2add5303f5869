//! The lags of this node's followers.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

/// The start of a follower's unfinished work.
#[derive(Clone, Copy)]
pub(crate) struct Behind {
    pub since: Instant,
    /// The term, if only the leader does the work.
    pub term: Option<u64>,
}

/// The followers on this node by their names, each with its unfinished work.
#[derive(Default)]
pub(crate) struct Lags(Mutex<BTreeMap<String, Option<Behind>>>);

impl Lags {
    pub fn begin(&self, follower: &str, behind: Behind) {
        let mut followers = self.0.lock();
        let known = followers.entry(follower.to_owned()).or_default();
        *known = known.filter(|known| known.term == behind.term).or(Some(behind));
    }

    pub fn end(&self, follower: &str) {
        self.0.lock().insert(follower.to_owned(), None);
    }

    /// Returns the lag of each follower. The work of an ended term is that of another node.
    pub fn at(&self, now: Instant, leading_term: Option<u64>) -> BTreeMap<String, Duration> {
        let lag_of = |behind: Option<Behind>| {
            let behind = behind.filter(|it| it.term.is_none() || it.term == leading_term);
            behind.map(|it| now.saturating_duration_since(it.since)).unwrap_or_default()
        };
        self.0.lock().iter().map(|(name, behind)| (name.clone(), lag_of(*behind))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_lag_of_a_follower_that_hangs_grows_until_its_term_ends() {
        let (lags, start) = (Lags::default(), Instant::now());
        let minute = Duration::from_secs(60);
        let later = start + minute;
        lags.begin("cases", Behind { since: start, term: Some(3) });
        lags.begin("cases", Behind { since: later, term: Some(3) });
        lags.begin("archive", Behind { since: start, term: None });
        let both = |term| ["cases", "archive"].map(|name| lags.at(later, term)[name]);
        assert_eq!(both(Some(3)), [minute, minute]);
        assert_eq!(both(None), [Duration::ZERO, minute]);
    }
}
