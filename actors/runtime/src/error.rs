//! Errors of this crate's public interface.

use verdict_compiler::{CheckReport, ObjectFault};
use verdict_config::{Code, Fault, Faults};
use verdict_consensus::{ChangeRejected, ProposeError, ReadError};
use verdict_decisions::RequestRejected;

use crate::fitness::Unfit;

/// An error of the runtime. Every variant has a stable code, and `is_retryable` returns whether the
/// same request may succeed later.
#[derive(Debug, Clone, thiserror::Error)]
pub enum RuntimeError {
    /// The served revision has no flow of this name.
    #[error("there is no flow {0:?}")]
    FlowNotFound(String),
    /// A flow or an experiment is limited to other regions. The text names their members.
    #[error("{0}")]
    WrongRegion(String),
    /// The request does not fit the flow, with every fault.
    #[error(transparent)]
    Rejected(#[from] RequestRejected),
    /// An earlier request used this `request_id` with another body.
    #[error("request_id {0:?} was used with another body")]
    RequestIdConflict(String),
    /// The flow is `durable`, and the node with the first decision of this `request_id` is away.
    #[error(
        "node {node_id} has the first decision of this request_id and cannot be asked: {detail}"
    )]
    FirstDecisionAway {
        /// The node.
        node_id: u64,
        /// Why it gave no response.
        detail: String,
    },
    /// Valkey did not respond, and the sender of a batch waits for it.
    #[error("Valkey has the windows of this flow, and is unavailable")]
    WindowsUnavailable,
    /// A queue is full.
    #[error("too much waits at {0}: try again later")]
    Overloaded(&'static str),
    /// The deadline passed. Whether the request took effect is unknown.
    #[error("the request took too long")]
    DeadlineExceeded,
    /// The node does not serve that revision yet.
    #[error("revision {wanted} is not served yet; {serving} is")]
    RevisionNotReached {
        /// The requested revision.
        wanted: u64,
        /// The served revision.
        serving: u64,
    },
    /// The node is shutting down.
    #[error("the node is shutting down")]
    Draining,
    /// The node cannot be trusted with decisions.
    #[error("this node is out of service: {}", .0.detail)]
    OutOfService(Unfit),
    /// The journal has no such decision. Retention may have dropped it.
    #[error("there is no decision {0:?}")]
    DecisionNotFound(String),
    /// The request needs fields whose key was destroyed.
    #[error("the unit of this decision was erased: its sensitive fields cannot be read any more")]
    UnitErased,
    /// The decision cannot be computed again.
    #[error("the decision cannot be replayed: {0}")]
    ReplayUnavailable(String),
    /// An argument of a read is invalid.
    #[error("{0}")]
    Invalid(String),
    /// Invalid reported outcomes, with every fault. Paths begin with `outcomes[N]`.
    #[error(fmt = verdict_config::write_summary)]
    OutcomeInvalid(Faults),
    /// A change set was rejected or failed.
    #[error(transparent)]
    Change(#[from] ProposeError),
    /// The catalogue would not compile, or its tests fail, with every fault.
    #[error(fmt = write_report)]
    Check(Box<CheckReport>),
    /// Nodes did not fetch and load in time what the change needs: each with the reason. The change
    /// was not applied; the nodes continue to load.
    #[error("not ready: {}", .0.iter().map(|(id, why)| format!("node {id}: {why}")).collect::<Vec<_>>().join("; "))]
    NotReady(Vec<(u64, String)>),
    /// A model folder cannot be stored or read.
    #[error("{detail}")]
    Model {
        /// The stable error code.
        code: Code,
        /// Description of the problem.
        detail: String,
    },
    /// A backtest is refused or cannot go on.
    #[error("{detail}")]
    Backtest {
        /// The stable error code.
        code: Code,
        /// Description of the problem.
        detail: String,
    },
    /// The journal failed to read or write.
    #[error("{detail}")]
    Journal {
        /// The stable error code.
        code: Code,
        /// Description of the problem.
        detail: String,
        /// Whether a retry may succeed.
        retryable: bool,
    },
    /// A fault of the program: a panic in a rule, a model or a handler.
    #[error("{0}")]
    Internal(String),
}

impl From<ReadError> for RuntimeError {
    fn from(error: ReadError) -> Self {
        match error {
            ReadError::NoLeader => Self::Change(ProposeError::NoLeader),
            ReadError::Closed(_) => Self::Draining,
        }
    }
}

fn write_report(report: &CheckReport, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
    verdict_config::write_summary(&report.to_faults(), formatter)
}

impl RuntimeError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::FlowNotFound(_) => Code::FlowNotFound,
            Self::WrongRegion(_) => Code::WrongRegion,
            Self::Rejected(rejected) => rejected.code(),
            Self::RequestIdConflict(_) => Code::RequestIdConflict,
            Self::FirstDecisionAway { .. } | Self::WindowsUnavailable => Code::PeerUnreachable,
            Self::Overloaded(_) => Code::Overloaded,
            Self::DeadlineExceeded => Code::DeadlineExceeded,
            Self::RevisionNotReached { .. } => Code::RevisionNotReached,
            Self::Draining => Code::Draining,
            Self::OutOfService(unfit) => unfit.cause.code(),
            Self::DecisionNotFound(_) => Code::DecisionNotFound,
            Self::UnitErased => Code::UnitErased,
            Self::ReplayUnavailable(_) => Code::ReplayUnavailable,
            Self::Invalid(_) => Code::RequestInvalid,
            Self::OutcomeInvalid(_) => Code::OutcomeInvalid,
            Self::Change(error) => error.code(),
            Self::Check(_) => Code::ChangeInvalid,
            Self::NotReady(_) => Code::NotReady,
            Self::Model { code, .. } | Self::Backtest { code, .. } | Self::Journal { code, .. } => {
                *code
            }
            Self::Internal(_) => Code::Internal,
        }
    }

    /// Returns whether the same request may succeed later.
    #[must_use]
    pub const fn is_retryable(&self) -> bool {
        match self {
            Self::Overloaded(_)
            | Self::DeadlineExceeded
            | Self::FirstDecisionAway { .. }
            | Self::WindowsUnavailable
            | Self::RevisionNotReached { .. }
            | Self::NotReady(_)
            | Self::OutOfService(_)
            | Self::Draining => true,
            Self::Change(error) => error.is_retryable(),
            Self::Journal { retryable, .. } => *retryable,
            _ => false,
        }
    }

    /// Returns the faults to show, if there are any.
    #[must_use]
    pub fn faults(&self) -> Faults {
        match self {
            Self::Rejected(rejected) => rejected.faults.clone(),
            Self::OutcomeInvalid(faults) => faults.clone(),
            Self::Check(report) => report.to_faults(),
            Self::Change(ProposeError::Refused(ChangeRejected::Invalid(faults))) => faults.clone(),
            _ => Faults::new(),
        }
    }

    /// Creates an internal error with the message of another error.
    pub fn internal(error: impl std::fmt::Display) -> Self {
        Self::Internal(error.to_string())
    }
}

/// Error of the runtime's start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The log's catalogue cannot be compiled.
    #[error("the catalogue cannot be served: {}", .0.first().map_or_else(String::new, |fault| fault.fault.to_string()))]
    Catalogue(Vec<ObjectFault>),
    /// A setting, or a file that it names, is invalid.
    #[error("{}: {}", .0.path, .0.message)]
    Setting(Box<Fault>),
    /// The journal cannot be opened.
    #[error("{detail}")]
    Journal {
        /// The stable error code.
        code: Code,
        /// Description of the problem.
        detail: String,
    },
    /// The blob store cannot be opened.
    #[error(transparent)]
    Blobs(#[from] verdict_blobs::BlobError),
    /// The supervision tree cannot be started.
    #[error("the supervision tree cannot be started: {0}")]
    Tree(String),
}

impl StartError {
    /// Returns the stable error code.
    #[must_use]
    pub const fn code(&self) -> Code {
        match self {
            Self::Catalogue(_) => Code::ChangeInvalid,
            Self::Setting(fault) => fault.code,
            Self::Journal { code, .. } => *code,
            Self::Blobs(error) => error.code(),
            Self::Tree(_) => Code::Internal,
        }
    }
}
