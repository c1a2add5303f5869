//! API keys in the catalogue.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, Properties, Restoration};
use crate::name::is_plain_name;
use crate::settings::{GroupRights, Role};
use crate::{Code, Date, Fault, Faults, TimestampMs};

/// Maximum number of flows in a key.
pub const KEY_FLOWS_MAX: usize = 256;
/// Maximum length of a key's comment in characters.
pub const KEY_COMMENT_MAX: usize = 512;

/// The beginning of the names of keys that a sign-on has made.
pub const SESSION_PREFIX: &str = "session.";

/// The author of the first operator's key.
pub const FIRST_START: &str = "first start";

/// Returns whether an author is the cluster itself, such as `duty:rollout`. No key has such a name.
#[must_use]
pub fn is_cluster_author(name: &str) -> bool {
    name.contains(':') || name == FIRST_START
}

/// Returns whether a text can name a person.
#[must_use]
pub fn is_person_name(name: &str) -> bool {
    let is_hidden = name.contains(|it: char| it.is_control() || crate::is_invisible(it));
    let is_plain = name.trim() == name && !is_hidden && !is_cluster_author(name);
    is_plain && (1..=64).contains(&name.chars().count())
}

/// An API key. Only its SHA-256 is stored, never the key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct KeyDefinition {
    /// Role of the key.
    pub role: Role,
    /// SHA-256 of an API key, 64 hexadecimal digits.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub hash: Option<String>,
    /// Alternatively an operator's Ed25519 public key, 64 hexadecimal digits. Its owner signs
    /// requests to admin actors.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub public_key: Option<String>,
    /// Owner of the key, for people.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub comment: Option<String>,
    /// The flows that the key may use for decisions and may change; all flows if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub flows: Option<Vec<String>>,
    /// The regions whose flags the key may change; all objects in all regions if absent.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub regions: Option<Vec<String>>,
    /// Whether the key may report outcomes that a flow's label reads, which models learn from. If
    /// absent, only an operator's key may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub labels: Option<bool>,
    /// Whether the key may make, list and verify backups in the store, whatever its role.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub backups: Option<bool>,
    /// Whether a viewer's key may write drafts. Editors always may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drafts: Option<bool>,
    /// Whether an editor's or releaser's key may review cases. Reviewers and operators always may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cases: Option<bool>,
    /// Whether the key sees sensitive fields. The audit has each such read. Operators always do.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub sensitive: Option<bool>,
    /// In place of a key: a group of the identity provider, whose people get these rights at a sign-on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub group: Option<String>,
    /// The person under whose name an API key acts. All keys of a person count as one for approvals.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub person: Option<String>,
    /// Requests a second that each node accepts with this API key; `http.key_requests_per_s` if
    /// absent. 0 means no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub requests_per_s: Option<u32>,
    /// Time from which the key is rejected.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires: Option<TimestampMs>,
    /// Who answers for the object: a person or a team.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub owner: Option<String>,
    /// Why the object exists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub purpose: Option<String>,
    /// The last day on which the object may be in use without a new review.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub review_by: Option<Date>,
}

impl KeyDefinition {
    fn group_fault(&self) -> Option<Fault> {
        let has_key = self.hash.is_some() || self.public_key.is_some();
        let has_limit = self.regions.is_some() || self.requests_per_s.is_some();
        let has_scope = [self.labels, self.backups].contains(&Some(true));
        let is_named = (1..=KEY_COMMENT_MAX).contains(&self.group.as_ref()?.len());
        let message =
            "a group has a name, and no hash, public_key, regions, rate, labels or backups";
        (has_key || has_limit || has_scope || !is_named)
            .then(|| Fault::new(Code::InvalidValue, "group", message))
    }

    /// Returns the rights of a group's people, or `None` for a key.
    #[must_use]
    pub fn into_group(self) -> Option<GroupRights> {
        let [drafts, cases, sensitive] =
            [self.drafts, self.cases, self.sensitive].map(|it| it == Some(true));
        Some(GroupRights {
            group: self.group?,
            role: self.role,
            flows: self.flows,
            drafts,
            cases,
            sensitive,
        })
    }

    /// Checks the value beyond its types and returns its faults.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let mut faults = Faults::new();
        let is_digest =
            |text: &str| text.len() == 64 && text.bytes().all(|digit| digit.is_ascii_hexdigit());
        match (&self.hash, &self.public_key) {
            _ if self.group.is_some() => faults.extend(self.group_fault()),
            (Some(hash), None) if !is_digest(hash) => {
                let message = "expected the key's SHA-256: 64 hexadecimal digits";
                faults.push(Fault::new(Code::InvalidValue, "hash", message));
            }
            (None, Some(key)) if !is_digest(key) => {
                let message = "expected an Ed25519 public key: 64 hexadecimal digits";
                faults.push(Fault::new(Code::InvalidValue, "public_key", message));
            }
            (Some(_), None) | (None, Some(_)) => {}
            (None, None) | (Some(_), Some(_)) => {
                let message = "expected either hash (an API key) or public_key (an operator's)";
                faults.push(Fault::new(Code::InvalidValue, "hash", message));
            }
        }
        if self.public_key.is_some() && self.requests_per_s.is_some() {
            let message = "only an API key has a rate: remove it from this operator's key";
            faults.push(Fault::new(Code::InvalidValue, "requests_per_s", message));
        }
        if self.person.as_ref().is_some_and(|name| self.hash.is_none() || !is_person_name(name)) {
            let message = "only an API key has a person, of 1 to 64 characters without a colon";
            faults.push(Fault::new(Code::InvalidValue, "person", message));
        }
        let regions = self.regions.as_deref().unwrap_or_default();
        if regions.len() > KEY_FLOWS_MAX {
            let message = format!("a key names at most {KEY_FLOWS_MAX} regions");
            faults.push(Fault::new(Code::LimitExceeded, "regions", message));
        }
        if self.comment.as_ref().is_some_and(|text| text.chars().count() > KEY_COMMENT_MAX) {
            let message = format!("a comment has at most {KEY_COMMENT_MAX} characters");
            faults.push(Fault::new(Code::LimitExceeded, "comment", message));
        }
        let flows = self.flows.as_deref().unwrap_or_default();
        if flows.len() > KEY_FLOWS_MAX {
            let message = format!("a key names at most {KEY_FLOWS_MAX} flows");
            faults.push(Fault::new(Code::LimitExceeded, "flows", message));
        }
        for (position, flow) in flows.iter().enumerate().take(KEY_FLOWS_MAX) {
            if !is_plain_name(flow) {
                let path = format!("flows[{position}]");
                let message = format!("{flow:?} is no name of a flow");
                faults.push(Fault::new(Code::InvalidName, path, message));
            }
        }
        faults
    }
}

impl Kind for KeyDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Keys",
        role: Role::Operator,
        // A rollback of everything would accept revoked keys again and delete newer ones.
        restoration: Restoration::ByName,
        example: (
            "shop",
            r#"{"role":"decider","hash":"0000000000000000000000000000000000000000000000000000000000000001"}"#,
        ),
        ..Properties::PLAIN
    };

    fn validate(&self, _: &str) -> Faults {
        self.faults()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(body: serde_json::Value, expected: &[&str]) {
        let key: KeyDefinition = serde_json::from_value(body).unwrap();
        let paths: Vec<String> = key.faults().into_iter().map(|fault| fault.path).collect();
        assert_eq!(paths, expected);
    }

    #[test]
    fn a_key_is_checked() {
        let hash = "0123456789abcdefABCDEF0123456789".repeat(2);
        check(json!({ "role": "decider", "hash": hash }), &[]);
        let whole = json!({ "role": "operator", "hash": hash, "comment": "the shop",
            "flows": ["payment"], "expires": "2030-01-01T00:00:00Z" });
        check(whole, &[]);
        check(json!({ "role": "viewer", "hash": "abc" }), &["hash"]);
        check(json!({ "role": "viewer", "public_key": hash, "regions": ["eu"] }), &[]);
        check(json!({ "role": "viewer", "public_key": "abc" }), &["public_key"]);
        check(json!({ "role": "viewer", "hash": hash, "public_key": hash }), &["hash"]);
        check(json!({ "role": "viewer" }), &["hash"]);
        check(json!({ "role": "viewer", "hash": "g".repeat(64) }), &["hash"]);
        let flows: Vec<String> = (0..300).map(|n| format!("Flow {n}")).take(257).collect();
        let key =
            json!({ "role": "viewer", "hash": hash, "flows": flows, "comment": "x".repeat(513) });
        let key: KeyDefinition = serde_json::from_value(key).unwrap();
        assert_eq!(key.faults().len(), 2 + KEY_FLOWS_MAX);
    }

    #[test]
    fn unknown_roles_and_fields_are_rejected() {
        for body in [json!({ "role": "king", "hash": "" }), json!({ "hash": "" })] {
            assert!(serde_json::from_value::<KeyDefinition>(body).is_err());
        }
        let body = json!({ "role": "viewer", "hash": "", "key": "secret" });
        assert!(serde_json::from_value::<KeyDefinition>(body).is_err());
    }
}
