//! The origin of a model version, and its validation. Both objects have the content hash of the
//! version as their name, so they follow it under any name.

use serde::{Deserialize, Serialize};

use super::{LearningDefinition, LearningMethod, LearningReport, SetManifest};
use crate::TimestampMs;
use crate::kinds::{Kind, OwnershipPlace, Properties, Restoration};
use crate::settings::Role;
use crate::{Code, Fault, Faults};

/// The name of the [`ValidationPolicy`].
pub const VALIDATION_POLICY_NAME: &str = "policy";
/// The most findings of a validation.
pub const VALIDATION_FINDINGS_MAX: usize = 32;
/// The longest finding in bytes.
pub const VALIDATION_FINDING_BYTES_MAX: usize = 600;

/// The origin of a version that a job has trained. It has all that a rebuild needs.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Lineage {
    /// The learning object of the job.
    pub definition: LearningDefinition,
    /// The number of the job, which is the version.
    pub number: u64,
    /// The model's name in its own manifest.
    pub name: String,
    /// The content hash of the champion.
    pub parent: String,
    /// The method.
    pub method: LearningMethod,
    /// The seed.
    pub seed: u64,
    /// The version of the program.
    pub program: String,
    /// The set.
    pub manifest: SetManifest,
    /// The checks and gates.
    pub report: LearningReport,
    /// The key or the duty that started the job.
    pub started_by: String,
    /// The operator who accepted suspect labels.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub released_by: Option<String>,
    /// The approver, or without approvers the author of the learning object.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approver: Option<String>,
    /// The rows of the set whose units were erased afterwards.
    #[serde(default)]
    pub erased_rows: u64,
    /// The newest erasure among them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub erased_at: Option<TimestampMs>,
}

impl Kind for Lineage {
    const PROPERTIES: Properties = Properties {
        title: "Lineages",
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        changed_only_by: Some("learning jobs write this object"),
        restoration: Restoration::Never("records the origin of a version"),
        example: (
            "02",
            r#"{"definition":{"learning":"risk","flow":"payment"},"number":2,"name":"risk","parent":"01","method":"full","seed":1,"program":"0.1.0","manifest":{"query":{"flow":"payment","as_of":"2026-01-01T00:00:00Z","data":{},"training":{}},"content_hash":"03","rows":0},"report":{},"started_by":"ann"}"#,
        ),
        ..Properties::PLAIN
    };
}

/// The newest validation of a version. The object's history has the earlier ones.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ValidationEntry {
    /// The releaser, or the duty if only the gates of a job have judged the version.
    pub by: String,
    /// The time of the validation.
    pub at: TimestampMs,
    /// The time from which it is overdue.
    pub until: TimestampMs,
    /// The findings, in sentences.
    #[serde(default)]
    pub findings: Vec<String>,
}

impl Kind for ValidationEntry {
    const PROPERTIES: Properties = Properties {
        title: "Validations",
        changed_only_by: Some("`verdict model validate` and learning jobs write this object"),
        restoration: Restoration::Never("records a validation: validate the version again"),
        example: (
            "02",
            r#"{"by":"ann","at":"2026-01-01T00:00:00Z","until":"2027-01-01T00:00:00Z"}"#,
        ),
        ..Lineage::PROPERTIES
    };

    fn validate(&self, _: &str) -> Faults {
        let fits = self.findings.len() <= VALIDATION_FINDINGS_MAX
            && self.findings.iter().all(|it| it.len() <= VALIDATION_FINDING_BYTES_MAX);
        let requirements = [
            ("until", self.until > self.at, "write a time in the future"),
            ("findings", fits, "list at most 32 findings of 600 bytes"),
        ];
        let unmet = requirements.into_iter().filter(|(_, holds, _)| !holds);
        unmet.map(|(path, _, advice)| Fault::new(Code::LearningInvalid, path, advice)).collect()
    }
}

/// The versions that no change may bring into use: `validation/policy`. It never stops a rollback, nor
/// a version that serves already.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct ValidationPolicy {
    /// Whether versions with an overdue validation are refused.
    pub refuse_overdue: bool,
    /// Whether versions without a validation are refused.
    pub refuse_missing: bool,
}

impl Kind for ValidationPolicy {
    // The policy binds releasers, so they cannot change it.
    const PROPERTIES: Properties = Properties {
        role: Role::Operator,
        ownership: OwnershipPlace::Nowhere,
        restoration: Restoration::ByName,
        example: (VALIDATION_POLICY_NAME, r#"{"refuse_overdue":true}"#),
        ..Properties::PLAIN
    };
}
