//! Errors as HTTP problems: the form in which nodes of cluster version 4 and before send them.
//!
//! The status says whether the request itself was wrong (400 to 499) or the node could not answer
//! it. The body is the JSON of RFC 9457.

use serde::{Deserialize, Serialize};
use verdict_config::{Code, Faults};

use crate::ClusterError;
use crate::wire::CodedFault;

#[derive(Serialize, Deserialize)]
struct ProblemJson {
    #[serde(rename = "type", default)]
    kind: String,
    #[serde(default)]
    title: String,
    #[serde(default)]
    status: u16,
    #[serde(default)]
    detail: String,
    #[serde(default)]
    code: String,
    #[serde(default)]
    faults: Vec<CodedFault>,
}

/// Returns the status and the body of an error.
pub fn to_problem(error: &ClusterError) -> (u16, Vec<u8>) {
    let status = status_of(error.code);
    let problem = ProblemJson {
        kind: format!("urn:verdict:error:{}", error.code),
        title: error.code.title().to_owned(),
        status,
        detail: error.detail.clone(),
        code: error.code.as_str().to_owned(),
        faults: error.faults.iter().map(CodedFault::new).collect(),
    };
    // A problem has only texts and numbers, so it always serializes.
    (status, serde_json::to_vec(&problem).unwrap_or_default())
}

/// Reads the error that another node sent.
pub(super) fn from_problem(status: u16, body: &[u8]) -> ClusterError {
    let retryable = status == 429 || status >= 500;
    let Ok(problem) = serde_json::from_slice::<ProblemJson>(body) else {
        let detail = format!("the node sends the status {status} without an explanation");
        return ClusterError::new(Code::PeerUnreachable, detail, retryable);
    };
    let faults: Faults = problem.faults.into_iter().filter_map(CodedFault::into_fault).collect();
    let code = Code::from_text(&problem.code).unwrap_or(Code::PeerUnreachable);
    ClusterError { code, detail: problem.detail, retryable, faults }
}

/// Returns the HTTP status of a code that reading a decision or recording an outcome can have.
const fn status_of(code: Code) -> u16 {
    match code {
        Code::OutcomeInvalid | Code::RequestInvalid | Code::InputInvalid | Code::ModelInput => 400,
        Code::Forbidden | Code::OutOfScope => 403,
        Code::DecisionNotFound | Code::FlowNotFound | Code::ModelNotFound => 404,
        Code::RequestIdConflict | Code::ChangeConflict | Code::ChangeTooOld => 409,
        Code::UnitErased
        | Code::ReplayUnavailable
        | Code::RevisionNotRetained
        | Code::RevisionForeign => 410,
        Code::ChangeInvalid | Code::ModelInvalid | Code::LimitExceeded => 422,
        Code::Overloaded => 429,
        Code::Internal => 500,
        _ => 503,
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::Fault;

    use super::*;

    /// The JSON that a node of cluster version 3 sends and reads.
    const PROBLEM: &str = "{\"type\":\"urn:verdict:error:VD0106\",\"title\":\"TITLE\",\"status\":400,\
        \"detail\":\"no\",\"code\":\"VD0106\",\
        \"faults\":[{\"path\":\"outcomes[0].id\",\"code\":\"VD0106\",\"message\":\"long\"}]}";

    #[test]
    fn errors_keep_the_form_of_nodes_before() {
        let code = Code::OutcomeInvalid;
        let faults = vec![Fault::new(code, "outcomes[0].id", "long")];
        let error = ClusterError { faults, ..ClusterError::new(code, "no", false) };
        let (status, body) = to_problem(&error);
        let expected = PROBLEM.replace("VD0106", code.as_str()).replace("TITLE", code.title());
        assert_eq!((status, std::str::from_utf8(&body).unwrap()), (400, &*expected));
        assert_eq!(from_problem(status, &body), error);
    }

    #[test]
    fn only_errors_of_the_node_can_be_retried() {
        for (code, retryable) in [
            (Code::UnitErased, false),
            (Code::Overloaded, true),
            (Code::StorageFailed, true),
            (Code::PeerUnreachable, true),
        ] {
            let (status, body) = to_problem(&ClusterError::new(code, "x", retryable));
            let read = from_problem(status, &body);
            assert_eq!((read.code, read.retryable), (code, retryable), "{status}");
        }
        assert!(from_problem(502, b"").retryable);
    }
}
