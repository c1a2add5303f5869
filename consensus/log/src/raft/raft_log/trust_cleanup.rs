//! The end of a node's initial trust. Once the log names the nodes to follow, only the log counts.
//!
//! Every Raft request reads that trust, so it must not be locked during the write of the file. A
//! copy is written on a blocking thread, and replaces the trust once it is durable. A failed write
//! is retried with growing delays.

use std::path::PathBuf;
use std::time::Duration;

use parking_lot::RwLock;
use tokio::time::Instant;
use verdict_backoff::BackOff;

use super::super::admission::TrustRoot;
use super::super::core::RaftCore;
use super::super::types::NodeId;
use crate::error::LogError;

/// The first delay after a failed write. It doubles with each failure.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(60);

/// The task that removes initial trust that the log has replaced.
#[derive(Debug)]
pub struct TrustCleanup {
    pauses: BackOff,
    not_before: Instant,
}

impl TrustCleanup {
    pub fn new() -> Self {
        Self { pauses: BackOff::new(RETRY_MIN, RETRY_MAX), not_before: Instant::now() }
    }

    /// Removes the part of the trust that the log has replaced.
    pub async fn run(&mut self, core: &RaftCore) {
        let remaining_trust = {
            let root = core.membership.root.read();
            if root.voters.is_empty() && root.named.is_none() {
                return;
            }
            let state = core.shared.state();
            let members = state.members.membership();
            let is_voter = |id: NodeId| members.voter_ids().any(|voter| voter == id);
            remaining(&root, members.get_node(&core.node_id).is_some(), is_voter)
        };
        let folder = PathBuf::from(&core.folder);
        self.replace(&core.membership.root, remaining_trust, move |remaining_trust| {
            remaining_trust.save(&folder)
        })
        .await;
    }

    /// Writes the remaining trust, and then makes it effective.
    async fn replace(
        &mut self,
        root: &RwLock<TrustRoot>,
        remaining_trust: TrustRoot,
        save: impl FnOnce(&TrustRoot) -> Result<(), LogError> + Send + 'static,
    ) {
        if *root.read() == remaining_trust || Instant::now() < self.not_before {
            return;
        }
        let saving = move || save(&remaining_trust).map(|()| remaining_trust);
        let failure = match tokio::task::spawn_blocking(saving).await {
            Ok(Ok(remaining_trust)) => {
                *root.write() = remaining_trust;
                tracing::info!(
                    "the log says whom this node follows: what it was told is forgotten"
                );
                return *self = Self::new();
            }
            Ok(Err(error)) => error.to_string(),
            Err(error) => error.to_string(),
        };
        let pause = self.pauses.next_pause();
        tracing::warn!(error = failure, again_in = ?pause, "what this node was told to trust is not forgotten yet");
        self.not_before = Instant::now() + pause;
    }
}

/// Returns the trust that still counts. The join response counts until the log contains this node.
/// The leader that an operator set counts until the log names it as a voter.
fn remaining(root: &TrustRoot, is_member: bool, is_voter: impl Fn(NodeId) -> bool) -> TrustRoot {
    let mut remaining_trust = root.clone();
    if is_member {
        remaining_trust.voters.clear();
    }
    remaining_trust.named = remaining_trust.named.filter(|leader| !is_voter(*leader));
    remaining_trust
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use super::*;

    fn initial_trust() -> TrustRoot {
        TrustRoot { voters: BTreeMap::from([(1, "a".to_owned())]), named: Some(2) }
    }

    #[test]
    fn trust_ends_once_the_log_names_the_nodes() {
        assert_eq!(remaining(&initial_trust(), false, |_| false), initial_trust());
        assert_eq!(remaining(&initial_trust(), false, |id| id == 1), initial_trust());
        let named = TrustRoot { voters: BTreeMap::new(), ..initial_trust() };
        assert_eq!(remaining(&initial_trust(), true, |_| false), named);
        assert_eq!(remaining(&initial_trust(), true, |id| id == 2), TrustRoot::default());
    }

    #[tokio::test]
    async fn writing_the_trust_does_not_block_requests() {
        let folder = tempfile::tempdir().unwrap();
        initial_trust().save(folder.path()).unwrap();
        let root = Arc::new(RwLock::new(initial_trust()));
        let (read, path) = (Arc::clone(&root), folder.path().to_owned());
        let save = move |remaining_trust: &TrustRoot| {
            // A concurrent request is not blocked, and reads the same trust as the disk holds.
            assert_eq!(*read.try_write().expect("it is not locked"), initial_trust());
            remaining_trust.save(&path)
        };
        TrustCleanup::new().replace(&root, TrustRoot::default(), save).await;
        assert_eq!(*root.read(), TrustRoot::default());
        assert_eq!(TrustRoot::load(folder.path()).unwrap(), TrustRoot::default());
    }

    #[tokio::test(start_paused = true)]
    async fn a_failed_write_is_retried_with_growing_delays() {
        let folder = tempfile::tempdir().unwrap();
        initial_trust().save(folder.path()).unwrap();
        // Blocks the creation of the temporary file.
        let blocked = folder.path().join("trust.tmp");
        std::fs::create_dir(&blocked).unwrap();
        let root = RwLock::new(initial_trust());
        let mut trust_cleanup = TrustCleanup::new();
        let tries = Arc::new(parking_lot::Mutex::new(0));
        let begun = Instant::now();
        while begun.elapsed() < Duration::from_secs(600) {
            let (tries, path) = (Arc::clone(&tries), folder.path().to_owned());
            let save = move |remaining_trust: &TrustRoot| {
                *tries.lock() += 1;
                remaining_trust.save(&path)
            };
            trust_cleanup.replace(&root, TrustRoot::default(), save).await;
            // Memory and disk always hold the same trust.
            assert_eq!(*root.read(), initial_trust());
            assert_eq!(TrustRoot::load(folder.path()).unwrap(), initial_trust());
            tokio::time::advance(Duration::from_millis(500)).await;
        }
        // Attempts at 0, 1, 3, 7, 15, 31 and 63 seconds, then one each minute: 8 more in ten
        // minutes.
        assert_eq!(*tries.lock(), 15);
        std::fs::remove_dir(&blocked).unwrap();
        tokio::time::advance(RETRY_MAX).await;
        let path = folder.path().to_owned();
        trust_cleanup
            .replace(&root, TrustRoot::default(), move |remaining_trust| {
                remaining_trust.save(&path)
            })
            .await;
        assert_eq!(*root.read(), TrustRoot::default());
        assert_eq!(TrustRoot::load(folder.path()).unwrap(), TrustRoot::default());
    }
}
