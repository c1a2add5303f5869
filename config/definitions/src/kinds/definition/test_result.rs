//! Results of test suites. Only the leader writes them.

use serde::{Deserialize, Serialize};

use crate::TimestampMs;
use crate::kinds::{Kind, OwnershipPlace, Properties, Restoration};
use crate::settings::Role;

/// The result of a suite for a model version.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TestResultValue {
    /// The name of the model.
    pub model: String,
    /// The content hash of the model's folder.
    pub model_hash: String,
    /// The name of the suite.
    pub suite: String,
    /// SHA-256 of the suite's tests and of its tables.
    pub suite_hash: String,
    /// The content hash of the champion, if there was one.
    pub champion_hash: Option<String>,
    /// SHA-256 of the three other hashes and of `checks`.
    pub result_hash: String,
    /// The time of the run.
    pub at: TimestampMs,
    /// Who ran the suite, and for which purpose.
    pub by: String,
    /// Whether every check could run and none failed.
    pub passed: bool,
    /// The checks.
    pub checks: Vec<TestCheck>,
}

impl Kind for TestResultValue {
    const PROPERTIES: Properties = Properties {
        title: "Test results",
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        changed_only_by: Some(
            "the leader writes this object: `verdict model suite run` requests a test",
        ),
        restoration: Restoration::Never("comes only from a run of its suite"),
        example: (
            "02.champion",
            r#"{"model":"risk","model_hash":"02","suite":"champion","suite_hash":"03","result_hash":"04","at":"2026-01-01T00:00:00Z","by":"node:1","passed":false,"checks":[]}"#,
        ),
        ..Properties::PLAIN
    };
}

/// One measurement of a suite, with its judgement.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct TestCheck {
    /// The test and its measure, such as `slice.young.auc`.
    pub name: String,
    /// The judgement.
    pub status: TestStatus,
    /// The number of rows behind the value.
    pub rows: u64,
    /// The measured value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub value: Option<f64>,
    /// The confidence interval of the value.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub interval: Option<[f64; 2]>,
    /// The two-sided p-value of a comparison.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub p_value: Option<f64>,
    /// The limit, the first rows that failed, or the reason why the test did not run.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub detail: String,
}

/// The judgement of a check.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum TestStatus {
    /// The value is within its limit.
    Passed,
    /// The value is beyond its limit.
    Failed,
    /// The test could not run. The suite does not pass.
    NotRun,
    /// The suite sets no limit for the value.
    Info,
}
