//! Members of the cluster: their status, join tokens, and membership changes.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::definition::{MembershipState, PendingRotation};

use crate::{Machine, Role, Route, Typed, is_false};

/// The cluster as a node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterStatus {
    /// Id of the cluster.
    pub cluster_id: String,
    /// Id of this node.
    pub node_id: u64,
    /// `leader`, `follower`, `candidate`, `learner` or `shutdown`.
    pub role: String,
    /// Id of the leader, if it is known.
    pub leader: Option<u64>,
    /// The term.
    pub term: u64,
    /// The cluster's version: the format of its replicated state.
    pub version: u16,
    /// The protocol of this node. It talks only to members with the same one.
    #[serde(default)]
    pub protocol: u16,
    /// Index of the last entry of the log.
    pub last_index: u64,
    /// Index of the last applied entry.
    pub applied_index: u64,
    /// Index up to which this node would apply entries after a power loss, even without contact
    /// with others.
    pub committed_durable_index: u64,
    /// The last index in the newest snapshot.
    pub snapshot_index: u64,
    /// The last index that was purged from the log.
    pub purged_index: u64,
    /// Time since a majority last responded, in milliseconds; only on the leader.
    pub quorum_age_ms: Option<u64>,
    /// Time between proposing and applying the last entry, in microseconds; 0 on other nodes than
    /// the leader.
    pub commit_us_last: u64,
    /// Syncs since the start.
    pub syncs: u64,
    /// Duration of the longest sync in microseconds.
    pub sync_us_max: u64,
    /// The reason why this node's clock is not trusted, if so.
    pub clock_doubt: Option<ClockDoubt>,
    /// The members.
    pub peers: Vec<MemberStatus>,
}

/// The members, with a pending rotation of the certificate authority.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MembersResponse {
    /// The cluster as this node sees it.
    #[serde(flatten)]
    pub cluster: ClusterStatus,
    /// The rotation that replaces the key of a removed voter, until it is complete.
    pub rotation: Option<PendingRotation>,
    /// Place, lag and homes of each member.
    #[serde(default)]
    pub members: Vec<MemberSummary>,
    /// The machine of the responding node; absent if it was not requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub machine: Option<Machine>,
    /// The state of each member, and the last backup; absent if it was not requested.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub health: Option<ClusterHealth>,
}

/// The state of each member, and the last backup.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClusterHealth {
    /// The members, which the responding node has asked just now.
    pub members: Vec<MemberHealth>,
    /// The backups; `null` if the responding node has no store for them.
    pub backups: Option<BackupHealth>,
}

/// The state and the traffic of a member.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberHealth {
    /// Id of the node.
    pub node_id: u64,
    /// Whether the member responds and is ready.
    pub state: MemberState,
    /// Its traffic; `null` if it did not respond.
    pub traffic: Option<MemberTraffic>,
}

/// Whether a member responds and is ready.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MemberState {
    /// It responds and is ready for traffic.
    Up,
    /// It responds, but its `/readyz` fails.
    NotReady,
    /// It did not respond to this node within two seconds.
    Down,
}

/// The decisions of all flows on one member, in the current minute and the four before it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberTraffic {
    /// Decisions.
    pub decisions: u64,
    /// Decisions in which something deviated from the flow's definition.
    pub degraded: u64,
    /// Requests that got an error instead of a decision.
    pub errors: u64,
    /// Mean duration of a decision in microseconds.
    pub took_us_mean: u64,
    /// Longest duration of a decision in microseconds.
    pub took_us_max: u64,
}

/// The schedule of backups and the newest one. A node looks at the store once a minute.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct BackupHealth {
    /// Time between two scheduled backups in seconds; 0 without a schedule.
    pub interval_seconds: u64,
    /// Start of the newest complete backup; `null` if there is none.
    pub last_at: Option<TimestampMs>,
    /// Whether the last verification of a backup failed.
    pub verification_failed: bool,
}

/// Options of [`MEMBERS`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MembersParameters {
    /// Whether to return the clock, limits, disk and certificates of the responding node.
    pub machine: Option<bool>,
    /// Whether to ask each member for its state and traffic, and to return the last backup.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub health: Option<bool>,
}

/// Place, lag and homes of a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberSummary {
    /// Id of the node.
    pub node_id: u64,
    /// The region in effect: from the catalogue, or else from the node's settings.
    pub region: String,
    /// The zone in the region.
    pub zone: String,
    /// Entries of the log that the member lacks; `null` if that is unknown.
    pub lag: Option<u64>,
    /// Age of the member's windows on the responding node, in milliseconds; `null` if that node has
    /// not caught up with the member since its start.
    pub windows_lag_ms: Option<u64>,
    /// The data whose home the member is.
    pub homes: MemberHomes,
}

/// The data whose home a member is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberHomes {
    /// Slots of exact windows, of 256 in each region; `null` if the member did not respond.
    pub window_slots: Option<u32>,
    /// Those of them whose decisions are exact now.
    pub window_slots_exact: Option<u32>,
    /// Shards of the units of experiments that name no regions.
    pub unit_shards: u32,
}

/// A clock that differs from the newest time known to the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ClockDoubt {
    /// The time that the clock shows.
    pub shown: TimestampMs,
    /// The newest time known to this node.
    pub newest: TimestampMs,
}

/// The status of a member as this node sees it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberStatus {
    /// The member.
    pub member: Member,
    /// Index of the last entry that the member has; only on the leader.
    pub matched_index: Option<u64>,
    /// Time since the member's last response, in milliseconds; only on the leader, and `null` if
    /// there was no response.
    pub heard_ms: Option<u64>,
    /// The reason why this node cannot reach the member although it runs: it has another protocol.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub unreachable: Option<String>,
}

/// A member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Member {
    /// Id of the node.
    pub node_id: u64,
    /// Whether the member is a voter. Otherwise it is a learner.
    pub voter: bool,
    /// The attributes of the node.
    pub attributes: NodeAttributes,
}

/// The attributes of a node that all members know. An unknown one is empty.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct NodeAttributes {
    /// The name given by an operator.
    pub name: String,
    /// Address of its peer listener.
    pub peer_address: String,
    /// Address of its HTTP listener.
    pub http_address: String,
    /// Address of its admin listener.
    pub admin_address: String,
    /// The region.
    pub region: String,
    /// The zone in the region.
    pub zone: String,
}

/// Options of a join token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct TokenRequest {
    /// Validity in seconds.
    #[schemars(range(min = 1, max = 604_800))]
    pub valid_s: u64,
    /// Whether the node becomes a voter once it has caught up.
    pub voter: bool,
    /// Reason for people to read: at least one word.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: Option<String>,
    /// Only report what would happen.
    #[serde(skip_serializing_if = "is_false")]
    pub dry_run: bool,
}

impl Default for TokenRequest {
    fn default() -> Self {
        Self { valid_s: 3_600, voter: true, why: None, dry_run: false }
    }
}

/// The response to a request for a token: the token or, with `dry_run`, the members.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum TokenResponse {
    /// No token was issued.
    DryRun(TokenDryRun),
    /// The token.
    Issued(IssuedToken),
}

/// The members before and after a node joins with a token.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TokenDryRun {
    /// Always true: no token was issued.
    pub dry_run: bool,
    /// Validity in seconds.
    pub valid_s: u64,
    /// The members now.
    pub before: MemberSet,
    /// The members once the node has caught up.
    pub after: MemberSet,
}

/// A one-time token that lets a node join.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct IssuedToken {
    /// The token: a secret that is shown once.
    pub token: String,
    /// The node id reserved for the token; only if the operator provides the certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u64")]
    pub joins_as: Option<u64>,
    /// The name that the node's certificate needs; only if the operator provides the certificates.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub certificate_name: Option<String>,
}

/// Members with their roles.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberSet {
    /// The members.
    pub members: Vec<PlannedMember>,
    /// Number of voters.
    pub voters: u64,
    /// Number of voters that a majority needs.
    pub majority: u64,
}

/// A member in a plan.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PlannedMember {
    /// Id of the node; `null` for one that has not joined yet.
    pub node_id: Option<u64>,
    /// Its role.
    pub standing: MembershipState,
}

/// Kind of a membership change, as the verb of its route.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum MemberAction {
    /// Makes a learner a voter.
    Promote,
    /// Removes a member permanently.
    Remove,
    /// Removes a member permanently. A leader first transfers its leadership.
    Drain,
    /// Creates a token for a node that replaces the member.
    Replace,
}

impl MemberAction {
    /// Every action.
    pub const ALL: [Self; 4] = [Self::Promote, Self::Remove, Self::Drain, Self::Replace];

    /// Returns the action as written in routes and JSON.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Promote => "promote",
            Self::Remove => "remove",
            Self::Drain => "drain",
            Self::Replace => "replace",
        }
    }
}

/// Options of a membership change.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct MemberRequest {
    /// Request id, which makes a retry harmless for 24 h. The node creates one if it is absent.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 128), regex(pattern = "^[!-~]+$"))]
    pub request_id: Option<String>,
    /// Reason for people to read: at least one word.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(length(min = 1, max = 512), regex(pattern = r"\S"))]
    pub why: Option<String>,
    /// Only report what would happen.
    #[serde(skip_serializing_if = "is_false")]
    pub dry_run: bool,
}

/// The response to a membership change: its result or, with `dry_run`, its effect.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
pub enum MemberResponse {
    /// The members were not changed.
    DryRun(MemberDryRun),
    /// The token for the node that replaces the member.
    Replacing(MemberReplacement),
    /// The members were changed.
    Changed(MemberChanged),
}

/// The effect that a membership change would have.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberDryRun {
    /// The members now.
    pub before: MemberSet,
    /// The members after the change.
    pub after: MemberSet,
    /// Id of the leader; absent for a replacement.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "u64")]
    pub leader: Option<u64>,
    /// The voters that would be asked to lead, in this order; only for `drain`. Empty if the member
    /// does not lead.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Vec<u64>")]
    pub lead_goes_to_one_of: Option<Vec<u64>>,
    /// Always true: the members were not changed.
    pub dry_run: bool,
    /// Id of the node.
    pub node_id: u64,
    /// The change.
    pub would: MemberAction,
}

/// The token for the node that replaces a member.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberReplacement {
    /// The token.
    #[serde(flatten)]
    pub token: IssuedToken,
    /// Id of the node to replace.
    pub node_id: u64,
}

/// The result of a membership change.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberChanged {
    /// The change.
    pub done: MemberAction,
    /// What happens to the certificate authority; only after the removal of a voter.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(with = "String")]
    pub authority: Option<String>,
    /// Id of the node.
    pub node_id: u64,
}

/// Options of requests that can be a dry run. The body can request one as well.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DryRunParameters {
    /// Only report what would happen.
    pub dry_run: Option<bool>,
}

/// The member of [`CHANGE_MEMBER`].
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct MemberParameters {
    /// The node's id and the change, for example `3:promote`.
    #[schemars(regex(pattern = "^[0-9]{1,20}:(promote|remove|drain|replace)$"))]
    pub key: String,
    /// Only report what would happen. The body can request this as well.
    pub dry_run: Option<bool>,
}

/// Members of the cluster.
pub const MEMBERS: Typed<MembersParameters, (), MembersResponse> = Route::get(
    "/v1/admin/members",
    "members",
    "Lists the members with their place, lag and homes, as seen by this node.",
)
.role(Role::Viewer)
.counted_as("/v1/admin")
.parameters()
.returns("The members.")
.refuses(&[404]);

/// Join tokens.
pub const MAKE_TOKEN: Typed<DryRunParameters, TokenRequest, TokenResponse> =
    Route::post("/v1/admin/tokens", "make_token", "Issues a one-time token that lets a node join.")
        .describe("With `dry_run`, it only reports the members before and after.")
        .whole_scope(Role::Operator)
        .counted_as("/v1/admin")
        .parameters()
        .body()
        .returns("The token, a secret that is shown once; or the members.")
        .refuses(&[404, 409]);

/// Membership changes.
pub const CHANGE_MEMBER: Typed<MemberParameters, MemberRequest, MemberResponse> = Route::post(
    "/v1/admin/members/{key}",
    "change_member",
    "Promotes, removes, drains or replaces a member.",
)
.describe(
    "The verbs are `{id}:promote`, `{id}:remove`, `{id}:drain` and `{id}:replace`; the body is \
     optional. `drain` permanently removes a member; a leader transfers its leadership first. \
     `replace` returns a token: the node that joins with it replaces the member in one change, \
     once it has caught up. Each change has an entry in the history: the object \
     `member/standing-ID`.",
)
.whole_scope(Role::Operator)
.counted_as("/v1/admin")
.parameters()
.optional_body()
.returns("The result; or, with `dry_run`, the members before and after.")
.refuses(&[404, 409]);
