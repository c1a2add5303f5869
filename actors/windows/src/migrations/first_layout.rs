//! The end of the first layout in Valkey, which 38e8aa1b wrote and which is the only one it reads.
//!
//! All members share the keys. So an upgraded node only reads them until every member is upgraded, and
//! its entries wait in its journal. Its cursor does not move meanwhile, so all other members mark their
//! counts. Afterwards each fold converts a key.

use std::time::Duration;

/// The silence after which a member counts as gone. A dead member must not hold the writes for ever.
const SILENCE_MAX: Duration = Duration::from_secs(300);

/// What a node knows of another member that has a cursor in a lane.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Sender {
    /// The time since its last write.
    pub silence: Duration,
    /// Whether it has exchanged windows with this process. The handshake refuses all older programs.
    pub is_heard: bool,
}

/// Returns whether a lane must stay untouched. `has_extended_cursor` proves an earlier write of the
/// compact layout, which every member could read.
pub(crate) fn holds_writes(
    has_extended_cursor: bool,
    mut senders: impl Iterator<Item = Sender>,
) -> bool {
    !has_extended_cursor && senders.any(|sender| !sender.is_heard && sender.silence < SILENCE_MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_wait_only_for_a_living_member_that_may_run_the_first_layout() {
        let old = Sender { silence: Duration::from_secs(1), is_heard: false };
        let upgraded = Sender { is_heard: true, ..old };
        let dead = Sender { silence: SILENCE_MAX, ..old };

        assert!(holds_writes(false, [upgraded, old].into_iter()));
        assert!(!holds_writes(true, [upgraded, old].into_iter()));
        assert!(!holds_writes(false, [upgraded, dead].into_iter()));
        assert!(!holds_writes(false, [].into_iter()));
    }
}
