//! Snoozes: a rule has no effect for one unit until a given time.
//!
//! Snoozes are objects of the kind `setting` whose names begin with `snooze-`. The catalogue never
//! contains the unit, only a salted hash of it: see [`hash_unit`].

use serde::{Deserialize, Serialize};

pub use crate::flags::hash_unit;
use crate::kinds::{
    CompiledInto, FileFormat, FileSpelling, FlowScope, Kind, OwnershipPlace, Properties,
};
use crate::name::is_plain_name;
use crate::{Code, Fault, Faults, TimestampMs};

/// Prefix of the names of snoozes.
pub const SNOOZE_PREFIX: &str = "snooze-";
/// Maximum number of snoozes in a catalogue, including expired ones that were not removed.
pub const SNOOZES_MAX: usize = 1_000;
/// Maximum number of salts in the snoozes of one flow. A decision hashes its unit once for each
/// salt.
pub const SNOOZE_SALTS_MAX: usize = 8;
/// Maximum length of a comment in characters.
pub const SNOOZE_COMMENT_MAX: usize = 512;
/// Number of hexadecimal digits in a salt.
pub const SNOOZE_SALT_DIGITS: usize = 32;

/// A rule that has no effect for one unit until a given time.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct SnoozeDefinition {
    /// The flow whose decisions are affected.
    pub flow: String,
    /// The rule set. It belongs to the flow.
    pub rule_set: String,
    /// The rule's id in the set.
    pub rule: String,
    /// Random salt, 32 hexadecimal digits in lower case.
    pub salt: String,
    /// [`hash_unit`] of the unit, 64 hexadecimal digits in lower case.
    pub unit_hash: String,
    /// Time from which the rule has an effect again.
    pub until: TimestampMs,
    /// Reason for the snooze.
    pub comment: String,
}

impl SnoozeDefinition {
    /// Returns the hash as bytes, or `None` if it is invalid.
    #[must_use]
    pub fn hash_bytes(&self) -> Option<[u8; 32]> {
        hex::decode(&self.unit_hash).ok()?.try_into().ok()
    }

    /// Checks the value beyond its types and returns its faults. The check ignores the time and the
    /// rest of the catalogue.
    #[must_use]
    pub fn faults(&self) -> Faults {
        let mut faults = Faults::new();
        let names = [("flow", &self.flow), ("rule_set", &self.rule_set), ("rule", &self.rule)];
        for (path, name) in names.into_iter().filter(|(_, name)| !is_plain_name(name)) {
            let message = format!("{name:?}: {}", Code::InvalidName.advice());
            faults.push(Fault::new(Code::InvalidName, path, message));
        }
        let digits = [("salt", &self.salt, SNOOZE_SALT_DIGITS), ("unit_hash", &self.unit_hash, 64)];
        for (path, text, count) in digits {
            let is_hex = |byte: u8| byte.is_ascii_digit() || (b'a'..=b'f').contains(&byte);
            if text.len() != count || !text.bytes().all(is_hex) {
                let message = format!("expected {count} hexadecimal digits in lower case");
                faults.push(Fault::new(Code::InvalidValue, path, message));
            }
        }
        if self.comment.trim().is_empty() {
            let message = "give a reason for the audit";
            faults.push(Fault::new(Code::InvalidValue, "comment", message));
        } else if self.comment.chars().count() > SNOOZE_COMMENT_MAX {
            let message = format!("a comment has at most {SNOOZE_COMMENT_MAX} characters");
            faults.push(Fault::new(Code::LimitExceeded, "comment", message));
        }
        faults
    }
}

impl Kind for SnoozeDefinition {
    const PROPERTIES: Properties = Properties {
        flow: FlowScope::Key,
        compiled_into: CompiledInto::UntestedFlows,
        // The rule of a snooze must exist.
        creation_order: 5,
        file: Some(FileSpelling { folder: "settings", format: FileFormat::Json }),
        // It ends by itself, and its comment says why it is there.
        ownership: OwnershipPlace::Nowhere,
        example: (
            "snooze-1",
            r#"{"flow":"payment","rule_set":"fraud","rule":"large","salt":"00000000000000000000000000000001","unit_hash":"0000000000000000000000000000000000000000000000000000000000000001","until":"2030-01-01T00:00:00Z","comment":"case 7"}"#,
        ),
        ..Properties::PLAIN
    };

    fn validate(&self, _: &str) -> Faults {
        self.faults()
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};
    use sha2::{Digest, Sha256};

    use super::*;

    fn body() -> Json {
        json!({ "flow": "payment", "rule_set": "fraud", "rule": "large", "salt": "0a".repeat(16),
            "unit_hash": "0b".repeat(32), "until": "2030-01-01T00:00:00Z", "comment": "case 7" })
    }

    #[test]
    fn a_snooze_is_checked() {
        let check = |key: &str, value: Json, code: Code| {
            let mut changed = body();
            changed[key] = value;
            let snooze: SnoozeDefinition = serde_json::from_value(changed).unwrap();
            let faults = snooze.faults();
            let found: Vec<_> = faults.iter().map(|f| (f.path.as_str(), f.code)).collect();
            assert_eq!(found, [(key, code)]);
        };
        let right: SnoozeDefinition = serde_json::from_value(body()).unwrap();
        assert!(right.faults().is_empty() && right.hash_bytes() == Some([0x0b; 32]));
        for key in ["flow", "rule_set", "rule"] {
            check(key, json!("Not Plain"), Code::InvalidName);
        }
        check("salt", json!("0A".repeat(16)), Code::InvalidValue);
        check("salt", json!("0a"), Code::InvalidValue);
        check("unit_hash", json!("the unit itself"), Code::InvalidValue);
        check("comment", json!("  "), Code::InvalidValue);
        check("comment", json!("x".repeat(513)), Code::LimitExceeded);
        let mut more = body();
        more["unit"] = json!("the unit itself");
        assert!(serde_json::from_value::<SnoozeDefinition>(more).is_err());
    }

    #[test]
    fn the_unit_hash_has_its_documented_form() {
        let hash = hash_unit("00112233445566778899aabbccddeeff", "payment", "card-1");
        let text = b"verdict-snooze-1:00112233445566778899aabbccddeeff:payment:card-1";
        let plain: [u8; 32] = Sha256::digest(text).into();
        assert_eq!(hash, plain);
        assert_ne!(hash, hash_unit("00112233445566778899aabbccddeeff", "merchant", "card-1"));
    }
}
