//! The log of a cluster: openraft over our own log store. Types of openraft stay inside this
//! module.
//!
//! ```text
//!  propose ─> queue ─> proposer ──leader here?──> evaluate on the applied catalogue, one entry
//!                         │                         for all that wait ─> openraft ─> log store
//!                         └─leader elsewhere─> PeerTransport: Propose                  │
//!                                                                        quorum ─> state machine
//!  peers ─> PeerHandler: append, vote, snapshot, propose, read index        watch<Arc<Catalogue>>
//! ```
//!
//! A leader has at most one entry of change sets in progress. Proposals that arrive meanwhile share
//! the next entry. The leader therefore evaluates every change set on the exact catalogue that it
//! will be applied to, and a rejection depends on committed state only. Under load, entries get
//! longer, not more numerous.
//!
//! Raft has its own threads, so that a leader keeps its leadership while decisions use every core.

mod admission;
mod backup;
mod blobs;
mod clock;
mod core;
mod elector;
mod entry;
pub(crate) mod folder;
mod handler;
mod in_process;
mod log_store;
mod members;
mod messages;
mod network;
mod options;
mod probe;
mod proposer;
mod raft_log;
mod replicated_state;
mod snapshot_file;
mod snapshots;
mod speculative_apply;
mod state_machine;
mod status;
mod types;
mod wire;

#[cfg(test)]
mod suite;

pub use admission::trust_leader;
pub use backup::{
    BackupInfo, SurvivorReport, check_backup, read_backup, recover_survivor, restore_backup,
};
pub use blobs::BlobLoader;
pub use clock::write_last_time;
pub use folder::{FolderIdentity, FolderStart, Seed, create_raft_folder};
pub use handler::PeerHandler;
pub use in_process::InProcessNetwork;
pub use members::{MemberPlan, MemberResponse, MembersWatch, MembershipError, PlannedMember};
pub use messages::PEER_FRAME_BYTES_MAX;
pub use options::RaftLogOptions;
pub use probe::{Probe, Step};
pub use raft_log::{LinkStatus, RaftLog, RaftLogRecovery, WritePause};
