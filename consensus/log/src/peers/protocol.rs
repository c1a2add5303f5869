//! The number of the protocol between nodes, and the members that have another one.
//!
//! Nodes of different protocols refuse each other at the handshake. So no code reads or writes the
//! messages of another release, and an upgrade is a short partition.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;

/// The number of this program's messages. Raise it whenever one of them changes: the test
/// `protocol` of `tests/system` fails until then. It is independent of the cluster's version.
pub const PROTOCOL: u16 = 14;

/// The time after the last refusal from which a member counts as down. Nodes retry every second.
const REFUSAL_EXPIRY: Duration = Duration::from_secs(10);

/// The protocol of a node that cannot talk to this one. `None` if its refusal has no number, as
/// those of protocol 13 and before.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it has {}, and this node has protocol {PROTOCOL}: run one release on all nodes", name(*.0))]
pub struct OtherProtocol(pub Option<u16>);

fn name(protocol: Option<u16>) -> String {
    match protocol {
        Some(number) => format!("protocol {number}"),
        None => "an older protocol".to_owned(),
    }
}

/// The handshakes with one member that failed for its protocol.
#[derive(Debug, Clone, Copy)]
pub struct ProtocolRefusal {
    /// The member's protocol.
    pub protocol: OtherProtocol,
    first_at: Instant,
    last_at: Instant,
    is_resolved: bool,
}

impl ProtocolRefusal {
    /// Returns the time since the first refusal.
    #[must_use]
    pub fn age(&self) -> Duration {
        self.first_at.elapsed()
    }

    fn is_current(&self) -> bool {
        !self.is_resolved && self.last_at.elapsed() < REFUSAL_EXPIRY
    }
}

/// The members that have refused this node for its protocol, or that this node has refused.
#[derive(Debug, Default)]
pub struct ProtocolRefusals(Mutex<BTreeMap<u64, ProtocolRefusal>>);

impl ProtocolRefusals {
    /// Records the result of a handshake with a member, in either direction.
    pub fn record(&self, node_id: u64, result: Result<(), OtherProtocol>) {
        let mut refusals = self.0.lock();
        let current = refusals.get_mut(&node_id).filter(|refusal| refusal.is_current());

        match (current, result) {
            (None, Ok(())) => {}
            (Some(refusal), Ok(())) => {
                tracing::info!(node_id, "a member has this node's protocol now");
                refusal.is_resolved = true;
            }
            (Some(refusal), Err(OtherProtocol(number))) => {
                refusal.protocol = OtherProtocol(number.or(refusal.protocol.0));
                refusal.last_at = Instant::now();
            }
            (None, Err(protocol)) => {
                tracing::warn!(node_id, cause = %protocol, "a member has another protocol");
                let refusal = ProtocolRefusal {
                    protocol,
                    first_at: Instant::now(),
                    last_at: Instant::now(),
                    is_resolved: false,
                };
                refusals.insert(node_id, refusal);
            }
        }
    }

    /// Returns the members that run with another protocol now.
    #[must_use]
    pub fn current(&self) -> BTreeMap<u64, ProtocolRefusal> {
        let mut refusals = self.0.lock().clone();
        refusals.retain(|_, refusal| refusal.is_current());
        refusals
    }

    /// Returns the time since a member last ran with another protocol: zero while it does, and
    /// `None` if it never did. A refusal is a sign of life.
    #[must_use]
    pub fn time_since_last(&self, node_id: u64) -> Option<Duration> {
        let refusal = self.0.lock().get(&node_id).copied()?;
        Some(refusal.last_at.elapsed().saturating_sub(REFUSAL_EXPIRY))
    }

    pub(super) fn retain_members(&self, is_member: impl Fn(u64) -> bool) {
        self.0.lock().retain(|node_id, _| is_member(*node_id));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_refusal_ends_with_a_handshake_or_with_silence() {
        let refusals = ProtocolRefusals::default();
        for node_id in [2, 3] {
            refusals.record(node_id, Err(OtherProtocol(Some(13))));
            refusals.record(node_id, Err(OtherProtocol(None)));
        }
        assert_eq!(refusals.current()[&2].protocol, OtherProtocol(Some(13)));

        refusals.record(2, Ok(()));
        assert_eq!(Vec::from_iter(refusals.current().into_keys()), [3]);
        assert_eq!(
            refusals.time_since_last(2),
            Some(Duration::ZERO),
            "the log may not have its response yet"
        );

        tokio::time::advance(REFUSAL_EXPIRY * 3).await;
        assert!(refusals.current().is_empty());
        assert_eq!(refusals.time_since_last(3), Some(REFUSAL_EXPIRY * 2));
        assert_eq!(refusals.time_since_last(4), None);
    }
}
