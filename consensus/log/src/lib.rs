//! The replicated state of a cluster: commands, catalogue, history and the durable log.
//!
//! ```text
//!  ChangeSet --propose--> Log: stamps author, time, index --> Command (versioned envelope)
//!                          |                                      |
//!                          | durable first                        v
//!                          |                    apply(..) -> Transition | ChangeRejected
//!                          v                                      |
//!                  acknowledged Applied <-------------------------+--> watch<Arc<Catalogue>>
//! ```
//!
//! [`apply`](apply::apply) is pure: the same catalogue and command give the same catalogue on every
//! node. It applies a command whole or not at all. The trait [`Log`] appends commands. [`RaftLog`]
//! is the log of a cluster, which may have one node. [`MemoryLog`] applies changes in the same way
//! and stores nothing.
//!
//! Only `state_folder`, `durable` and `raft` access files. Callers pass in the clock that stamps changes.
//! Types of openraft and sled are not public.

pub mod apply;
pub mod catalogue;
mod checkpoints;
pub mod command;
mod digest;
mod durable;
pub mod election;
mod error;
pub mod experiments;
mod fault_paths;
pub mod guards;
mod json;
pub mod learning;
pub mod lists;
mod log;
mod members;
mod memory_log;
mod migrations;
pub mod peers;
pub mod permissions;
mod plan_note;
mod proof;
mod proof_check;
mod protections;
mod raft;
mod references;
pub mod regions;
mod rollback;
pub mod rollouts;
pub mod sources;
mod state_folder;
mod status;
mod transport;
mod unit_key;
mod validate;

pub use apply::{Applied, Difference, DryRun, LogPosition, Transition, apply, apply_at, dry_run};
pub use catalogue::{
    AppliedPatch, Catalogue, ChangeHead, ChangeSummary, FormerFields, HistoryEntry, HistoryError,
    HistoryPage, HistoryQuery, Limits, ListSize, Object, REVISION_STEP, RevisionGap, Version,
    audit,
};
pub use checkpoints::{
    CASE_PREFIX, CHECKPOINT_BYTES_MAX, CHECKPOINTS_BYTES_MAX, CheckpointWrites, Checkpoints,
};
pub use command::{
    AppliedChange, Author, BODY_BYTES_MAX, BlobRef, CHANGES_MAX, Change, ChangeSet, Command,
    EnvelopeError, Evidence, INLINE_BYTES_MAX, Op, Propose, Requirement, Restores,
    STORED_BYTES_MAX,
};
pub use digest::ContentHash;
pub use durable::{EngineBatch, EngineOpener, LogEngine, open_sled};
pub use error::{
    ChangeRejected, Conflict, LogError, ProposeError, ReadError, disk_failure, is_disk_full,
};
pub use fault_paths::split_fault_path;
pub use log::{Log, LogFuture, NO_CONTACT};
pub use members::{Member, MemberCommand, Members, NodeAttributes, NodeId};
pub use memory_log::MemoryLog;
pub use migrations::entries::CLUSTER_VERSION;
pub use migrations::folder::migrate_state_folder;
pub use plan_note::PlanNote;
pub use proof::{Denied, Proof, ProofV1};
pub use proof_check::{Forwarded, ProofCheck};
pub use protections::PROTECTION_KEPT;
pub use raft::{
    BackupInfo, BlobLoader, FolderIdentity, FolderStart, InProcessNetwork, LinkStatus, MemberPlan,
    MemberResponse, MembersWatch, MembershipError, PEER_FRAME_BYTES_MAX, PeerHandler,
    PlannedMember, Probe, RaftLog, RaftLogOptions, RaftLogRecovery, Seed, Step, SurvivorReport,
    WritePause, check_backup, create_raft_folder, read_backup, recover_survivor, restore_backup,
    trust_leader, write_last_time,
};
pub use references::interface_hash;
pub use rollback::{RollbackOptions, plan_rollback, plan_rollback_with_notes};
pub use state_folder::{check_state_folder, write_whole};
pub use status::{ClockDoubt, ClusterStatus, LogStatus, PeerStatus};
pub use transport::{NoPeers, Peer, PeerChannel, PeerError, PeerFuture, PeerTransport};
pub use unit_key::UnitKey;
pub use validate::holds::HOLDS_MAX;
pub use validate::{DefinitionValidator, NoValidation, Validator};
pub use verdict_config::OrderedMap;
