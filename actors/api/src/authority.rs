//! The cluster's certificate authorities, their rotation, and the certificates of operators.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::definition::{ClusterAuthority, PendingRotation, TrustedAuthority};

use crate::{ChangeResponse, Role, Route, Typed, is_false};

/// The trusted certificate authorities, and each node's progress in a rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct AuthorityStatus {
    /// Id of the cluster.
    pub cluster_id: String,
    /// Revision of the last change of the authorities; 0 before the first one.
    pub revision: u64,
    /// SHA-256 of the certificate of the signing authority, in hexadecimal digits.
    pub issues: String,
    /// Trusted authorities, in the order of their installation.
    pub trusted: Vec<TrustedAuthority>,
    /// The next step.
    pub next: RotationStep,
    /// What the next step waits for, each in a sentence.
    pub waits_for: Vec<String>,
    /// The rotation that replaces the key of a removed voter, until it is complete.
    pub pending: Option<PendingRotation>,
    /// The progress of each member.
    pub members: Vec<MemberTrust>,
}

/// The certificate authorities of one member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberTrust {
    /// Id of the node.
    pub node_id: u64,
    /// Whether the member is a voter.
    pub voter: bool,
    /// Whether the member responded. If not, the other members are `null`.
    pub reached: bool,
    /// SHA-256 of the certificates of the trusted authorities.
    pub trusts: Option<Vec<String>>,
    /// SHA-256 of the certificate of the authority that signed the node's certificate.
    pub certified_by: Option<String>,
    /// SHA-256 of the certificates of the authorities whose private keys the node has.
    pub keys: Option<Vec<String>>,
}

/// A step in the rotation of the certificate authority.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RotationStep {
    /// Creates a new authority, which is trusted beside the current one.
    Install,
    /// Makes the new authority current: it signs a certificate for every node.
    Use,
    /// Ends the trust in the old authority and deletes its private key.
    Remove,
    /// Ends the trust in the new authority, which has signed nothing yet.
    Abandon,
}

impl RotationStep {
    /// Every step.
    pub const ALL: [Self; 4] = [Self::Install, Self::Use, Self::Remove, Self::Abandon];

    /// Returns the step as written in routes and JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Install => "install",
            Self::Use => "use",
            Self::Remove => "remove",
            Self::Abandon => "abandon",
        }
    }
}

/// Options of a step in the rotation.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RotationRequest {
    /// Request id, which makes a retry harmless for 24 h.
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[!-~]+$"))]
    pub request_id: String,
    /// Reason for people to read: at least one word.
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: String,
    /// Only report what would happen.
    #[serde(default, skip_serializing_if = "is_false")]
    pub dry_run: bool,
}

/// A request for an operator's certificate.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct CertificateRequest {
    /// Name of the key object, which must have a `public_key`.
    #[schemars(length(min = 1, max = 64))]
    pub name: String,
}

/// What an operator's key file needs beside the private key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Enrolment {
    /// Id of the cluster.
    pub cluster_id: String,
    /// Name of the key.
    pub name: String,
    /// The operator's certificate and intermediates, DER in hexadecimal digits.
    pub chain: Vec<String>,
    /// CA certificates, the current one first, DER in hexadecimal digits.
    pub authorities: Vec<String>,
    /// Endorsements of the authorities; absent if the cluster has always had the same one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "ClusterAuthority")]
    pub authority: Option<ClusterAuthority>,
    /// Addresses of the nodes.
    pub addresses: Vec<AdminAddress>,
}

/// The address of a node for operators.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct AdminAddress {
    /// Id of the node.
    pub node_id: u64,
    /// Host and port.
    pub address: String,
}

/// The step of [`ROTATE_AUTHORITY`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RotationParameters {
    /// The step.
    pub step: RotationStep,
}

/// Certificate authorities of the cluster.
pub const AUTHORITY: Typed<(), (), AuthorityStatus> = Route::get(
    "/v1/admin/authority",
    "authority",
    "Returns the trusted certificate authorities, each node's progress, and the next step.",
)
.role(Role::Viewer)
.counted_as("/v1/admin")
.returns("The authorities.")
.refuses(&[404, 409]);

/// Rotation of the certificate authority.
pub const ROTATE_AUTHORITY: Typed<RotationParameters, RotationRequest, ChangeResponse> = Route::post(
    "/v1/admin/authority/{step}",
    "rotate_authority",
    "Takes a step in the rotation of the certificate authority.",
)
.describe(
    "`install` adds a new trusted authority; `use` makes it sign; `remove` ends the trust in the \
     old one; `abandon` drops the new one before it signs.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.parameters()
.body()
.returns("The result; or, with `dry_run`, the effect.")
.refuses(&[404, 409, 422]);

/// Certificates of operators.
pub const CERTIFY: Typed<(), CertificateRequest, Enrolment> = Route::post(
    "/v1/admin/certificates",
    "certify",
    "Signs an operator's public key, so that the operator can connect to admin actors.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.body()
.returns("Certificate, trust and addresses.")
.refuses(&[404]);

/// Renewal of the caller's certificate.
pub const RENEW_CERTIFICATE: Typed<(), (), Enrolment> = Route::post(
    "/v1/admin/certificates/own",
    "renew_certificate",
    "Renews the certificate of the calling operator.",
)
.describe(
    "The current certificate authority signs the key. Keys for HTTP only have no certificate.",
)
.role(Role::Decider)
.counted_as("/v1/admin")
.returns("Certificate, trust and addresses.")
.refuses(&[404]);
