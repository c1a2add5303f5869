//! Table of the stable error codes.
//!
//! A code never changes its meaning and is never reused. Ranges: `VD01` catalogue text and names,
//! `VD02` rules, `VD03` flags and experiments,
//! `VD04` decision input, `VD05` models, `VD06` changes and the log,
//! `VD07` journal and state folders, `VD08` HTTP, keys and limits, `VD09` internal errors.

use std::fmt;

macro_rules! codes {
    ($($(#[doc = $doc:literal])* $name:ident = $code:literal, $title:literal, $advice:literal;)*) => {
        /// A stable error code.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
        pub enum Code { $(#[doc = $title] $name,)* }

        impl Code {
            /// Every code, in order of its number.
            pub const ALL: &'static [Code] = &[$(Code::$name,)*];

            /// Returns the code as clients see it, for example `VD0101`.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Code::$name => $code,)* }
            }

            /// Returns the code for a text, or `None` if this program does not know it.
            #[must_use]
            pub fn from_text(text: &str) -> Option<Self> {
                Self::ALL.iter().copied().find(|code| code.as_str() == text)
            }

            /// Returns a short description of the error.
            #[must_use]
            pub const fn title(self) -> &'static str {
                match self { $(Code::$name => $title,)* }
            }

            /// Returns the recommended action for the user.
            #[must_use]
            pub const fn advice(self) -> &'static str {
                match self { $(Code::$name => $advice,)* }
            }
        }
    };
}

codes! {
    InvalidName = "VD0101", "invalid name", "Use 1 to 64 characters of a-z, 0-9, '.', '_' and '-', starting with a letter or digit.";
    InvalidSyntax = "VD0102", "the text cannot be parsed", "Correct the syntax at the position in the message.";
    UnknownKey = "VD0103", "unknown YAML or JSON field", "Remove the field, or correct its spelling.";
    InvalidValue = "VD0104", "invalid value", "Use a value that the message allows.";
    MissingKey = "VD0105", "a required field is missing", "Add the field or column that the message names.";
    DuplicateName = "VD0106", "a name is used twice", "Rename or remove one of the two.";
    UnknownReference = "VD0107", "a referenced object does not exist", "Create the object, or correct the name.";
    LimitExceeded = "VD0108", "a limit is exceeded", "Check the limit in the message, and stay within it.";
    FileUnread = "VD0109", "a file of the catalogue folder is not used", "Move or rename the file, or remove it from the catalogue folder.";
    RuleSyntax = "VD0201", "a rule expression cannot be parsed", "Correct the expression at the column in the message.";
    RuleType = "VD0202", "a rule expression mixes types", "Compare and combine only values of the same type.";
    RuleUnknownField = "VD0203", "a rule names an unknown field", "Correct the name, or define it in the flow.";
    RuleTestFailed = "VD0204", "a rule's test fails", "Correct the rule or its test.";
    RuleTooCostly = "VD0205", "a rule set may cost more than its limit", "Make the rules simpler or raise the limit.";
    TableInvalid = "VD0206", "a decision table is not valid", "Correct the row or column in the message.";
    FlowTestFailed = "VD0207", "a flow's test fails", "Compare the expected result with the actual one, and correct the flow, its rules or the test.";
    FlagInvalid = "VD0301", "a flag definition is not valid", "Correct the field that the message names.";
    FlagNotFound = "VD0302", "no such flag", "Create the flag or correct its key.";
    ExperimentInvalid = "VD0303", "an experiment, a metric or a label is not valid", "Correct the field that the message names.";
    ExperimentState = "VD0304", "the state of the experiment does not allow this", "Do what the message says, or create a new experiment.";
    ExperimentCollision = "VD0305", "experiments collide", "Put them into separate ranges of one layer, or stop one of them.";
    ExperimentUnderpowered = "VD0306", "the experiment's plan has too little power", "Raise the planned sample size (`units`) or the effect to detect.";
    ExperimentLimit = "VD0307", "an experiment limit is reached", "Stop or archive experiments, or raise the limit in the message.";
    RolloutInvalid = "VD0308", "a rollout is not valid", "Correct the field that the message names.";
    RolloutState = "VD0309", "the state of the rollout does not allow this", "Check the rollout's state with `verdict admin rollout show`.";
    InputNotJson = "VD0401", "the body is not JSON", "Send one JSON object in UTF-8.";
    InputInvalid = "VD0402", "the input does not fit the flow's schema", "Correct the fields that the message names.";
    FlowNotFound = "VD0403", "no such flow", "Correct the flow's name: GET /v1/objects/flow lists the flows.";
    DecisionNotFound = "VD0404", "no such decision", "Check the id. The decision may be past the journal's retention, or from another cluster.";
    RequestIdConflict = "VD0405", "this request_id was used with another body", "Use a new request_id for a new request.";
    UnitErased = "VD0406", "the customer or entity (`unit`) was erased", "Use only fields that are not sensitive: an erasure cannot be undone.";
    ReplayUnavailable = "VD0407", "the decision cannot be replayed", "Read the stored decision instead, with GET /v1/decisions/{id}.";
    OutcomeInvalid = "VD0408", "an outcome is not valid", "Correct the field that the message names.";
    UnitFull = "VD0409", "the customer or entity (`unit`) has too many outcomes", "Send sums instead of single values, or raise experiments.unit_events_max.";
    RowsFull = "VD0410", "a node stores too many customers or entities for experiments", "Add nodes, archive experiments, or raise experiments.rows_max.";
    BacktestNotFound = "VD0411", "no such backtest", "Start the backtest again: a node keeps only its newest backtests, and only until it restarts.";
    BacktestLimit = "VD0412", "a backtest has reached a limit", "Use a shorter period, with `since` and `until`.";
    UnitHeld = "VD0413", "the customer or entity (`unit`) is on legal hold", "Wait until the hold ends, or ask an operator to release it.";
    CaseNotFound = "VD0414", "no such case", "Check the number. The case may have been erased, or resolved too long ago.";
    CaseState = "VD0415", "the state of the case does not allow this", "Read the case again, or take the next one.";
    ModelNotFound = "VD0501", "no such model", "Push the model or correct its name.";
    ModelInvalid = "VD0502", "a model folder is not valid", "Check the file in the message. If it is incomplete or corrupted, export or train the model again.";
    ModelInput = "VD0503", "the input does not fit the model", "Send the columns that the model's schema names.";
    TrainingData = "VD0504", "the training data cannot be used", "Correct the file as the message describes.";
    SuiteInvalid = "VD0505", "a model's test suite cannot be run", "Correct the part of the suite or its data that the message names.";
    DriftData = "VD0506", "the data cannot be compared for drift", "Correct the file or the profile as the message describes.";
    LearningInvalid = "VD0507", "a learning object is not valid", "Correct the field that the message names.";
    JobState = "VD0508", "the state of the learning job does not allow this", "Check the job's state with `verdict admin learning show`.";
    JobLimit = "VD0509", "a learning job has reached a limit", "Raise the limit in the message, or train on fewer rows.";
    RebuildRefused = "VD0510", "the version cannot be rebuilt", "Train a new version instead.";
    ValidationOverdue = "VD0511", "the model version has no current validation", "Review the version, and record that with `verdict model validate`.";
    ChangeConflict = "VD0601", "another change came first", "Wait until that change ends, and read its result. Then send yours again, with the new revision if it names one.";
    ChangeInvalid = "VD0602", "the change set was rejected", "Correct every listed error. Nothing was applied.";
    RevisionNotRetained = "VD0603", "that revision is not retained", "Ask for a retained revision: GET /v1/history lists them.";
    ChangeTooOld = "VD0604", "the request_id has expired", "Send the change again under a new request_id.";
    ObjectNotFound = "VD0605", "no such object", "Correct the name: GET /v1/objects/{kind} lists the objects.";
    NoLeader = "VD0606", "the cluster has no leader that can be reached", "Try again, with the same request_id if there is one. Check that a majority of the voters is running.";
    OutcomeUnknown = "VD0607", "the change may or may not have been applied", "Send the change again with the same request_id: it is applied only once.";
    MembershipRefused = "VD0608", "the membership change was rejected", "Correct the cause in the message.";
    PeerUnreachable = "VD0609", "a required node cannot be reached", "Try again. Check that the node is running and that its peer address is reachable.";
    OutboxFull = "VD0610", "the queue for unreachable nodes is full", "Try again later. Start the nodes that are down, or remove those that will not return.";
    NotReady = "VD0611", "nodes are not ready for the change", "Try again when the listed nodes have loaded what the change needs. Nothing was applied.";
    AuthorityRefused = "VD0612", "the step of the certificate authority (CA) rotation was rejected", "Check each node's progress with GET /v1/admin/authority.";
    NotAVoter = "VD0613", "the node is not a voter", "Ask a voter: GET /v1/admin/members lists them.";
    CertificateInvalid = "VD0614", "the provided certificate cannot be used", "Check the files of cluster.tls_certificate, tls_key and tls_authorities.";
    RevisionForeign = "VD0615", "that revision was made in another cluster", "Read the objects again, and continue from the revision of that response: the cluster was restored or recovered from an older state.";
    ApprovalMissing = "VD0616", "the change needs the approval of a second person", "Save it as a draft, with --as-draft or in the console, and have it approved.";
    DraftState = "VD0617", "the state of the draft does not allow this", "Check the draft's state with `verdict drafts show`.";
    HarmNotAccepted = "VD0618", "the change would do harm", "Correct the change. If you want it as it is, accept the finding: `--accept FINDING --why TEXT`, or `accept` in the request.";
    NodeRemoved = "VD0620", "this node was removed from the cluster", "Stop the node. To add the machine again, start it with an empty state folder and a new token.";
    ClockDoubtful = "VD0621", "the node's clock may be wrong", "Correct the clock. If it is right, run `verdict admin clock confirm`.";
    LeaderUnknown = "VD0622", "the node cannot verify its leader", "Start the voters in this node's member list. If they are gone, stop the node and name a leader with `verdict recover --trust-leader NODE`.";
    PeerTopicUnknown = "VD0623", "another node does not support this request", "Use the same build of Verdict on all nodes: `verdict --version` shows it.";
    PeerMessageInvalid = "VD0624", "a message between nodes cannot be read", "Use the same release on all nodes. If the error remains, report it with the logs of both nodes.";
    ClusterForming = "VD0625", "the node has found no cluster yet", "Start all nodes of cluster.peers with the same cluster.secret, and open their peer addresses.";
    OutOfService = "VD0626", "the node is out of service", "Send the request to another node, and fix the cause in the message.";
    StateDamaged = "VD0701", "a file of the state folder is corrupted", "Restore the node from a backup, or replace the node, unless the message gives other advice.";
    StateVersion = "VD0702", "the state folder was written by a newer release", "Start the newer release, or restore a backup that this release wrote.";
    StateLocked = "VD0703", "another process uses the state folder", "Stop the other process first.";
    StorageFailed = "VD0704", "the disk refused a write", "Free space where the disk is full, else check its health. Then restart the node where the message says so.";
    StateGap = "VD0705", "acknowledged log entries are missing", "Move the folder away and join again under a new node id.";
    StateForeign = "VD0706", "the state folder belongs to another node or cluster", "Start with the folder that belongs to these settings.";
    StateObsolete = "VD0707", "the state folder has a log format from before the first release", "Start with an empty state folder, and apply your catalogue files again.";
    StateOutdated = "VD0708", "a member started from an old copy of its state folder", "Leave the other voters running until it has caught up. Next time, replace the member with an empty state folder.";
    Unauthenticated = "VD0801", "no valid API key", "Send Authorization: Bearer KEY, or X-API-Key.";
    Forbidden = "VD0802", "the API key's role may not do this", "Ask for an API key with the required role.";
    BodyTooLarge = "VD0803", "the body is too large", "Send a body within the limit in the message.";
    Overloaded = "VD0804", "the node is busy", "Try again after the time in Retry-After.";
    DeadlineExceeded = "VD0805", "the request took too long", "Try again with the same request_id: the first attempt may have succeeded.";
    RouteNotFound = "VD0806", "no such route", "Correct the path: GET /openapi.json lists the routes.";
    MethodNotAllowed = "VD0807", "the route does not take this method", "Use a method in the Allow header.";
    RequestInvalid = "VD0808", "the request is not valid", "Correct the request as the message describes.";
    RevisionNotReached = "VD0809", "the node has not reached that revision", "Try again, or ask another node.";
    MediaTypeUnsupported = "VD0810", "unsupported media type", "Send application/json.";
    Draining = "VD0811", "the node is shutting down", "Send the request to another node.";
    SettingsInvalid = "VD0812", "the settings are not valid", "Correct every listed error.";
    EnvelopeInvalid = "VD0813", "the admin request cannot be read", "Use a client of the cluster's version.";
    EnvelopeExpired = "VD0814", "the admin request has expired or is not yet valid", "Sign the request again, and check the clocks of both machines.";
    EnvelopeReplayed = "VD0815", "the admin request was seen before", "Sign the request again with a new nonce.";
    EnvelopeForeign = "VD0816", "the admin request is for another cluster or node", "Connect to the node that the request was signed for, with a key of its cluster.";
    OperatorUnknown = "VD0817", "the operator key is not accepted", "Ask an operator to enrol the key. It may have been revoked or have expired.";
    OutOfScope = "VD0818", "outside the scope of the key", "Use a key whose flows, regions and scope `labels` cover it.";
    ProofMissing = "VD0819", "the forwarded request has no user credentials", "Send the request with an API key, or as a signed admin request.";
    KeyNotInCatalogue = "VD0820", "the leader does not know the API key", "Put the key into the catalogue (docs/internals/keys.md): a key of one node's settings file counts on that node only.";
    ProofInvalid = "VD0821", "the signature does not match the request", "Sign this request, and send it again.";
    HostRefused = "VD0822", "the Host header names another host", "Use the node's address or localhost, or add the name to http.hosts.";
    OriginRefused = "VD0823", "a web page of another origin may not change anything here", "Add the page's origin to http.cors_origins if it is yours.";
    ResponseUnreadable = "VD0824", "the node's response cannot be read", "Use the same release as the node.";
    WrongRegion = "VD0825", "the flow is limited to other regions", "Send the request to a node in one of the flow's regions.";
    RateExceeded = "VD0826", "the API key has sent too many requests", "Try again after the time in Retry-After, or ask an operator to raise the key's requests_per_s.";
    AddressTooLong = "VD0827", "the request's URL is too long", "Send a shorter path and query.";
    HeadersTooLarge = "VD0828", "the request's headers are too large", "Send fewer or shorter headers.";
    SignOnRefused = "VD0829", "single sign-on (SSO) failed", "Sign in again, or show the message to an operator.";
    ProviderUnreachable = "VD0830", "the identity provider cannot be used", "Try again later. API keys and open sessions still work.";
    Internal = "VD0901", "internal error", "Report this bug with the decision or request id and the node's log. The node keeps running.";
}

impl fmt::Display for Code {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

impl serde::Serialize for Code {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn codes_are_unique_and_ordered() {
        for pair in Code::ALL.windows(2) {
            assert!(pair[0].as_str() < pair[1].as_str(), "{} before {}", pair[0], pair[1]);
        }
    }

    /// First words of all advice texts. Each is an action for the reader.
    const ACTIONS: [&str; 42] = [
        "Add", "Ask", "Begin", "Bring", "Change", "Check", "Choose", "Close", "Compare", "Confirm",
        "Connect", "Correct", "Create", "Do", "Free", "Give", "Have", "Leave", "Lower", "Make",
        "Move", "Name", "Push", "Put", "Raise", "Read", "Remove", "Rename", "Report", "Restore",
        "Review", "Save", "Send", "Sign", "Start", "Stop", "Train", "Try", "Upgrade", "Use",
        "Wait", "Write",
    ];

    #[test]
    fn each_code_says_what_happened_and_names_an_action() {
        for code in Code::ALL {
            let (title, advice) = (code.title(), code.advice());
            assert!(!title.is_empty() && !title.ends_with('.'), "{code}: {title}");
            let first = advice.split([' ', ',']).next().unwrap_or_default();
            assert!(ACTIONS.contains(&first) && advice.ends_with('.'), "{code}: {advice}");
        }
    }
}
