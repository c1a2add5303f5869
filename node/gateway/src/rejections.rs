//! Rejected admin requests. All are counted, the latest are kept, and those that name a known key
//! are logged.

use std::collections::VecDeque;

use parking_lot::Mutex;
use verdict_api::{RejectedRequest, RejectionReport};
use verdict_config::{Code, TimestampMs};

/// Maximum number of stored rejections.
const REJECTIONS_MAX: usize = 256;

/// The latest rejected requests.
#[derive(Debug, Default)]
pub struct RecentRejections {
    log: Mutex<RejectionLog>,
}

#[derive(Debug, Default)]
struct RejectionLog {
    total: u64,
    last: VecDeque<RejectedRequest>,
}

impl RecentRejections {
    /// Counts and stores a rejection. It is logged only if it names a known key, so that unknown
    /// senders cannot fill the log.
    pub fn add(&self, at: TimestampMs, key: Option<&str>, code: Code, detail: &str) {
        metrics::counter!("verdict_admin_refusals_total", "code" => code.as_str()).increment(1);
        if let Some(key) = key {
            tracing::warn!(key, code = code.as_str(), detail, "an admin request was refused");
        }
        let detail = detail.chars().take(256).collect();
        let rejected = RejectedRequest {
            at,
            key: key.map(str::to_owned),
            code: code.as_str().to_owned(),
            detail,
        };
        let mut log = self.log.lock();
        log.total += 1;
        if log.last.len() == REJECTIONS_MAX {
            log.last.pop_back();
        }
        log.last.push_front(rejected);
    }

    /// Returns the report.
    #[must_use]
    pub fn report(&self) -> RejectionReport {
        let log = self.log.lock();
        RejectionReport { total: log.total, refusals: log.last.iter().cloned().collect() }
    }
}
