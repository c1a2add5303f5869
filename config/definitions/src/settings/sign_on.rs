//! Settings of the sign-on by OpenID Connect. They are not in the catalogue, so no API key can make a
//! node trust another provider.

use serde::{Deserialize, Serialize};

use super::{Role, SecretText};
use crate::name::is_plain_name;

const GROUPS_MAX: usize = 256;

/// The identity provider. The leader checks every sign-on, so all nodes need the same values.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct SignOnSettings {
    /// The provider's issuer URL; no sign-on if empty.
    pub issuer: String,
    /// The id under which the provider knows Verdict.
    pub client_id: String,
    /// The secret of that client, unless it is a public one.
    pub client_secret: Option<SecretText>,
    /// The scopes to ask for, beside `openid`.
    pub scopes: Vec<String>,
    /// The claim with a person's name. People must be unable to change it.
    pub name_claim: String,
    /// The claim with a person's groups. Dots lead into nested claims.
    pub groups_claim: String,
    /// The rights of each group.
    pub groups: Vec<GroupRights>,
    /// The length of a session.
    pub session_seconds: u64,
    /// A PEM file with the certificate authority of the provider, in place of the public ones.
    pub ca_file: Option<String>,
    /// The URL of an HTTP proxy for the provider.
    pub proxy: Option<SecretText>,
}

impl Default for SignOnSettings {
    fn default() -> Self {
        Self {
            issuer: String::new(),
            client_id: String::new(),
            client_secret: None,
            scopes: vec!["email".to_owned(), "profile".to_owned()],
            name_claim: "email".to_owned(),
            groups_claim: "groups".to_owned(),
            groups: Vec::new(),
            session_seconds: 12 * 3_600,
            ca_file: None,
            proxy: None,
        }
    }
}

/// The rights of the people in one group of the provider.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct GroupRights {
    /// The group, as the provider names it.
    pub group: String,
    /// The role.
    pub role: Role,
    /// The flows; all if absent.
    #[serde(default)]
    pub flows: Option<Vec<String>>,
    /// Whether a viewer may write drafts.
    #[serde(default)]
    pub drafts: bool,
    /// Whether an editor or a releaser may review cases.
    #[serde(default)]
    pub cases: bool,
    /// Whether its people see sensitive fields.
    #[serde(default)]
    pub sensitive: bool,
}

/// Returns whether a URL is safe for secrets: it has TLS, or stays on the machine.
#[must_use]
pub fn is_private_url(url: &str) -> bool {
    let host = url.strip_prefix("http://").and_then(|rest| rest.split('/').next());
    let host = host.map(|host| host.trim_end_matches(|it: char| it.is_ascii_digit()));
    url.starts_with("https://") || matches!(host, Some("127.0.0.1:" | "localhost:" | "[::1]:"))
}

impl SignOnSettings {
    /// Reports each invalid setting with its path.
    pub(super) fn validate(&self, fault: &mut impl FnMut(&str, String)) {
        let mut require = |holds: bool, key: &str, message: &str| {
            if !holds {
                fault(&format!("sign_on.{key}"), message.to_owned());
            }
        };
        if self.issuer.is_empty() {
            let is_unused = self.client_id.is_empty() && self.groups.is_empty();
            return require(is_unused, "issuer", "write the provider's URL");
        }
        require(is_private_url(&self.issuer), "issuer", "write a URL with https://");
        require(!self.client_id.is_empty(), "client_id", "write the id from the provider");
        require((1..=GROUPS_MAX).contains(&self.groups.len()), "groups", "name 1 to 256 groups");
        let is_in_range = (1..=7 * 86_400).contains(&self.session_seconds);
        require(is_in_range, "session_seconds", "write 1 to 604800");
        for (position, group) in self.groups.iter().enumerate() {
            let path = |key: &str| format!("groups[{position}].{key}");
            require(group.role > Role::Decider, &path("role"), "write viewer or a stronger role");
            let are_names = group.flows.iter().flatten().all(|flow| is_plain_name(flow));
            require(are_names, &path("flows"), "write names of flows");
        }
    }
}
