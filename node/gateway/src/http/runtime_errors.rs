//! The conversion of the runtime's errors to problems.

use verdict_actors::RuntimeError;
use verdict_config::{Code, Fault};
use verdict_consensus::{ChangeRejected, ProposeError};
use verdict_decisions::RequestRejected;

use super::problem::Problem;

/// Converts an error of the runtime to a problem.
pub fn problem_of(error: &RuntimeError) -> Problem {
    match error {
        RuntimeError::Rejected(rejected) => rejected_problem(rejected),
        RuntimeError::Change(change) => proposal_problem(change),
        other => {
            let detail = format!("{other}. {}", other.code().advice());
            Problem::new(other.code(), detail).with_faults(other.faults())
        }
    }
}

/// Converts a rejected request body to a problem.
pub(super) fn rejected_problem(rejected: &RequestRejected) -> Problem {
    let code = match rejected.code() {
        // A batch that is too long is an invalid request, regardless of its items.
        Code::LimitExceeded => Code::RequestInvalid,
        code => code,
    };
    let detail = match rejected.faults.as_slice() {
        [] => code.advice().to_owned(),
        faults => verdict_config::summary(faults),
    };
    Problem::new(code, detail).with_faults(rejected.faults.clone())
}

/// Converts a failed proposal to a problem.
fn proposal_problem(error: &ProposeError) -> Problem {
    match error {
        ProposeError::Refused(refused) => rejection_problem(refused),
        ProposeError::Overloaded
        | ProposeError::Draining
        | ProposeError::Storage(_)
        | ProposeError::NoLeader
        | ProposeError::ClockDoubtful
        | ProposeError::OutcomeUnknown
        | ProposeError::Denied(_) => Problem::new(error.code(), error.to_string()),
    }
}

/// Returns the problem for a rejected change.
pub fn rejection_problem(refused: &ChangeRejected) -> Problem {
    let problem = Problem::new(refused.code(), refused.to_string());
    match refused {
        ChangeRejected::Invalid(faults) => problem.with_faults(faults.clone()),
        ChangeRejected::Conflict(conflicts) => {
            let faults = conflicts.iter().map(|conflict| {
                let path = conflict.object.to_string();
                Fault::new(Code::ChangeConflict, path, conflict.message.clone())
            });
            problem.with_faults(faults.collect())
        }
        ChangeRejected::RequestIdConflict { .. }
        | ChangeRejected::TooOld { .. }
        | ChangeRejected::NotRetained { .. }
        | ChangeRejected::ForeignRevision { .. } => problem,
    }
}
