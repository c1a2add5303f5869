//! The options of a Raft log.

use std::sync::Arc;
use std::time::Duration;

use verdict_config::TimestampMs;

use super::blobs::BlobLoader;
use crate::catalogue::Limits;
use crate::command::STORED_BYTES_MAX;
use crate::durable::{EngineOpener, open_sled};
use crate::election::{APPEND_TIMEOUT_MAX, Timeouts};
use crate::error::LogError;
use crate::proof_check::ProofCheck;
use crate::validate::{DefinitionValidator, Validator};

use super::probe::{Probe, no_probe};

/// The shortest heartbeat interval. Shorter ones cost more than they gain.
const HEARTBEAT_MIN: Duration = Duration::from_millis(150);

/// The options of a Raft log. All nodes of a cluster should have the same timeouts.
#[derive(Clone)]
pub struct RaftLogOptions {
    /// The clock that the leader uses to stamp change sets.
    pub clock: Arc<dyn Fn() -> TimestampMs + Send + Sync>,
    /// The leader's validator of values and catalogues.
    pub validator: Arc<dyn Validator>,
    /// Retention limits of a new catalogue. An existing catalogue keeps its own.
    pub limits: Limits,
    /// Opens the storage engine of the log.
    pub engine: EngineOpener,
    /// The blob store for large values. Without it, the log stores them inline.
    pub blobs: Option<Arc<dyn BlobLoader>>,
    /// The interval of the leader's heartbeats. It is also the shortest timeout for a follower to
    /// accept entries. Measured round trips lengthen this time and the two election timeouts.
    pub heartbeat: Duration,
    /// The shortest random delay before a follower starts an election. The delay begins after
    /// `election_timeout_max` without contact with a leader.
    pub election_timeout_min: Duration,
    /// The time without contact after which a leader counts as lost. It is also the longest random
    /// delay before an election.
    pub election_timeout_max: Duration,
    /// Number of entries after which the log writes a snapshot.
    pub snapshot_entries: u64,
    /// Number of change sets after which the log writes a snapshot, however few entries contain
    /// them. It bounds the replay at a start.
    pub snapshot_changes: u64,
    /// Bytes of entries after which the log writes a snapshot.
    pub snapshot_bytes: u64,
    /// Number of entries that are kept after a snapshot, for followers that lag slightly.
    pub entries_kept: u64,
    /// Most queued proposals. Further ones are rejected as overload.
    pub queue_max: usize,
    /// Most bytes of values in queued proposals. Further proposals are rejected as overload.
    pub queue_bytes_max: usize,
    /// Most change sets in an entry.
    pub batch_max: usize,
    /// Length in bytes from which an entry accepts no further change set.
    pub batch_bytes: usize,
    /// The timeout of a proposal or a linearizable read.
    pub timeout: Duration,
    /// The largest difference between the clock and the newest time known to the node. Beyond it,
    /// most voters or an operator must confirm the clock.
    pub clock_bound: Duration,
    /// The same limit for a node that is the only voter. It covers the time that the node may be
    /// switched off.
    pub clock_bound_alone: Duration,
    /// The time of the node's last run according to its other files. It serves folders of older
    /// programs, which recorded no time. A cluster of one node without changes for months has no
    /// other evidence.
    pub last_run: Option<TimestampMs>,
    /// The number of Raft threads.
    pub threads: usize,
    /// Checks requests that other nodes forward. Without it, nodes trust each other. Only tests of
    /// the log itself omit it.
    pub proofs: Option<Arc<dyn ProofCheck>>,
    /// A function that is called before each step. Tests use it to interrupt steps.
    pub probe: Probe,
}

impl RaftLogOptions {
    /// Returns the default options with a clock.
    pub fn new(clock: impl Fn() -> TimestampMs + Send + Sync + 'static) -> Self {
        Self {
            clock: Arc::new(clock),
            validator: Arc::new(DefinitionValidator),
            limits: Limits::default(),
            engine: Arc::new(open_sled),
            blobs: None,
            heartbeat: Duration::from_millis(150),
            election_timeout_min: Duration::from_millis(200),
            election_timeout_max: Duration::from_millis(500),
            snapshot_entries: 10_000,
            snapshot_changes: 20_000,
            snapshot_bytes: 64 << 20,
            entries_kept: 1_000,
            queue_max: 4_096,
            queue_bytes_max: (64 << 20) + STORED_BYTES_MAX as usize,
            batch_max: 512,
            batch_bytes: 1 << 20,
            timeout: Duration::from_secs(8),
            clock_bound: Duration::from_secs(3_600),
            clock_bound_alone: Duration::from_secs(60 * 86_400),
            last_run: None,
            threads: 2,
            proofs: None,
            probe: no_probe(),
        }
    }

    /// Adapts the timeouts to the round-trip time between voters.
    ///
    /// A follower must respond to entries within a heartbeat interval, or the leader sends them
    /// again. Therefore the interval is three round trips plus 50 ms for a sync. An election begins
    /// after three missed heartbeats and lasts longer than a vote takes.
    #[must_use]
    pub fn for_round_trip(mut self, round_trip: Duration) -> Self {
        self.heartbeat = (round_trip * 3 + Duration::from_millis(50)).max(HEARTBEAT_MIN);
        let missed = self.heartbeat * 3;
        self.election_timeout_min = missed.max(self.election_timeout_min);
        self.election_timeout_max = (missed * 2).max(self.election_timeout_max);
        self.timeout = (self.election_timeout_max * 5).max(self.timeout);
        self
    }

    /// Returns the timeouts before any measurement.
    #[must_use]
    pub const fn timeouts(&self) -> Timeouts {
        Timeouts {
            heartbeat: self.heartbeat,
            lease: self.election_timeout_max,
            delay_min: self.election_timeout_min,
            delay_max: self.election_timeout_max,
        }
    }

    /// Converts the options to openraft's configuration.
    pub(super) fn config(&self, cluster_id: &str) -> Result<Arc<openraft::Config>, LogError> {
        let millis = |duration: Duration| u64::try_from(duration.as_millis()).unwrap_or(u64::MAX);
        let entries = self.snapshot_entries.max(1);
        let config = openraft::Config {
            cluster_name: cluster_id.to_owned(),
            heartbeat_interval: millis(self.heartbeat),
            election_timeout_min: millis(self.election_timeout_min),
            election_timeout_max: millis(self.election_timeout_max),
            // The module `elector` triggers elections instead of openraft.
            enable_elect: false,
            enable_heartbeat: false,
            install_snapshot_timeout: 60_000,
            snapshot_policy: openraft::SnapshotPolicy::LogsSinceLast(entries),
            replication_lag_threshold: entries.saturating_mul(2),
            max_in_snapshot_log_to_keep: self.entries_kept,
            purge_batch_size: self.entries_kept.clamp(1, 256),
            max_payload_entries: 256,
            ..openraft::Config::default()
        };
        let mut config = config.validate().map_err(|error| LogError::Start(error.to_string()))?;
        // Without its own timers, openraft uses these two values as timeouts of requests: the first
        // for entries, the second for votes. They must leave room for the measured round trips.
        config.heartbeat_interval = millis(self.heartbeat.max(APPEND_TIMEOUT_MAX)) + 100;
        config.election_timeout_min = config.election_timeout_max - 1;
        Ok(Arc::new(config))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_follow_the_round_trip() {
        let lan = RaftLogOptions::new(|| TimestampMs(0));
        for round_trip_ms in [0, 1, 20, 75, 150, 300, 1_000] {
            let round_trip = Duration::from_millis(round_trip_ms);
            let options = lan.clone().for_round_trip(round_trip);
            // Sending entries, the response and a sync fit into a heartbeat interval.
            assert!(options.heartbeat >= round_trip * 2 + Duration::from_millis(50));
            // A vote with its sync completes before the next election may begin.
            let least = options.heartbeat * 2 + round_trip;
            assert!(options.election_timeout_min >= least, "{round_trip_ms} ms");
            let spread = options.election_timeout_max - options.election_timeout_min;
            assert!(spread >= round_trip, "two candidates must come apart");
            // A proposal outlasts two elections.
            assert!(options.timeout >= options.election_timeout_max * 4);
            assert!(options.config("c").is_ok());
        }
        let near = lan.clone().for_round_trip(Duration::from_millis(1));
        assert_eq!(near.heartbeat, lan.heartbeat);
        assert!(near.election_timeout_min <= lan.heartbeat * 3);
    }
}
