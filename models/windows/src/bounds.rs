//! The bounds on the memory of a store.

/// Maximum size of an origin's coverage in bytes.
pub const COVERAGE_BYTES_MAX: usize = 256 << 10;

/// The bounds of a store.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct StoreOptions {
    /// Maximum series of all origins together, at least 64. A series with several parts counts once.
    pub series_max: usize,
    /// Maximum memory of these series.
    pub bytes_max: usize,
    /// Number of own requests, and of the others' requests, that the store remembers at least. It
    /// holds up to 1,024 more of each.
    pub requests_max: usize,
    /// Milliseconds for which a request id names one request.
    pub request_ms: u64,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            series_max: 1_000_000,
            bytes_max: usize::MAX,
            requests_max: 500_000,
            request_ms: 24 * 3_600_000,
        }
    }
}
