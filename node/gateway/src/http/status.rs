//! The mapping from error codes to HTTP statuses.
//!
//! The match has no wildcard, so a new code does not compile without a status.

use axum::http::StatusCode;
use verdict_config::Code;

/// Returns the HTTP status of an error code.
#[must_use]
pub const fn status(code: Code) -> StatusCode {
    match code {
        Code::InputNotJson
        | Code::InputInvalid
        | Code::OutcomeInvalid
        | Code::ModelInput
        | Code::RequestInvalid
        | Code::EnvelopeInvalid
        | Code::EnvelopeForeign => StatusCode::BAD_REQUEST,
        Code::Unauthenticated
        | Code::SignOnRefused
        | Code::OperatorUnknown
        | Code::EnvelopeExpired
        | Code::EnvelopeReplayed => StatusCode::UNAUTHORIZED,
        Code::Forbidden
        | Code::OutOfScope
        | Code::ApprovalMissing
        | Code::ProofMissing
        | Code::KeyNotInCatalogue
        | Code::ProofInvalid
        | Code::OriginRefused => StatusCode::FORBIDDEN,
        Code::HostRefused | Code::WrongRegion => StatusCode::MISDIRECTED_REQUEST,
        Code::FlagNotFound
        | Code::FlowNotFound
        | Code::DecisionNotFound
        | Code::BacktestNotFound
        | Code::CaseNotFound
        | Code::ModelNotFound
        | Code::ObjectNotFound
        | Code::RouteNotFound => StatusCode::NOT_FOUND,
        Code::MethodNotAllowed => StatusCode::METHOD_NOT_ALLOWED,
        Code::RequestIdConflict
        | Code::ChangeConflict
        | Code::ChangeTooOld
        | Code::ExperimentState
        | Code::JobState
        | Code::JobLimit
        | Code::BacktestLimit
        | Code::UnitHeld
        | Code::CaseState
        | Code::DraftState
        | Code::RebuildRefused
        | Code::RolloutState
        | Code::MembershipRefused
        | Code::AuthorityRefused => StatusCode::CONFLICT,
        Code::UnitErased
        | Code::ReplayUnavailable
        | Code::RevisionNotRetained
        | Code::RevisionForeign => StatusCode::GONE,
        Code::RevisionNotReached => StatusCode::PRECONDITION_FAILED,
        Code::BodyTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
        Code::MediaTypeUnsupported => StatusCode::UNSUPPORTED_MEDIA_TYPE,
        Code::InvalidName
        | Code::FileUnread
        | Code::HarmNotAccepted
        | Code::InvalidSyntax
        | Code::UnknownKey
        | Code::InvalidValue
        | Code::MissingKey
        | Code::DuplicateName
        | Code::UnknownReference
        | Code::LimitExceeded
        | Code::RuleSyntax
        | Code::RuleType
        | Code::RuleUnknownField
        | Code::RuleTestFailed
        | Code::FlowTestFailed
        | Code::RuleTooCostly
        | Code::TableInvalid
        | Code::FlagInvalid
        | Code::ExperimentInvalid
        | Code::ExperimentCollision
        | Code::ExperimentUnderpowered
        | Code::ExperimentLimit
        | Code::LearningInvalid
        | Code::ValidationOverdue
        | Code::RolloutInvalid
        | Code::SuiteInvalid
        | Code::DriftData
        | Code::UnitFull
        | Code::ModelInvalid
        | Code::TrainingData
        | Code::ChangeInvalid => StatusCode::UNPROCESSABLE_ENTITY,
        Code::Overloaded | Code::RateExceeded => StatusCode::TOO_MANY_REQUESTS,
        Code::AddressTooLong => StatusCode::URI_TOO_LONG,
        Code::HeadersTooLarge => StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE,
        Code::StateDamaged
        | Code::StateVersion
        | Code::StateLocked
        | Code::StateGap
        | Code::StateForeign
        | Code::StateObsolete
        | Code::StateOutdated
        | Code::NoLeader
        | Code::ClusterForming
        | Code::OutcomeUnknown
        | Code::PeerUnreachable
        | Code::ProviderUnreachable
        | Code::OutboxFull
        | Code::RowsFull
        | Code::NotReady
        | Code::NotAVoter
        | Code::NodeRemoved
        | Code::OutOfService
        | Code::ClockDoubtful
        | Code::LeaderUnknown
        | Code::PeerTopicUnknown
        | Code::PeerMessageInvalid
        | Code::StorageFailed
        | Code::DeadlineExceeded
        | Code::Draining => StatusCode::SERVICE_UNAVAILABLE,
        Code::SettingsInvalid
        | Code::CertificateInvalid
        | Code::ResponseUnreadable
        | Code::Internal => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
