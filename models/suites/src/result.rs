//! The judgement of a run, and the hashes that bind it to what was tested.

use serde::Serialize;
use verdict_config::definition::{
    SuiteDefinition, TableDefinition, TestCheck, TestResultValue, TestStatus,
};
use verdict_config::model::sha256_hex;

use crate::check::Check;

fn hash(value: &impl Serialize) -> String {
    sha256_hex(&serde_json::to_vec(value).unwrap_or_default())
}

/// Returns the SHA-256 of a table as compact JSON.
#[must_use]
pub fn table_hash(table: &TableDefinition) -> String {
    hash(table)
}

/// Returns the SHA-256 of a suite's tests and of the hashes of its tables. Ownership, candidates
/// and pins that hold have no effect on it, because they have none on the result.
pub fn suite_hash(suite: &SuiteDefinition, hash_of: impl Fn(&str) -> Option<String>) -> String {
    let tables: Vec<Option<String>> = suite.tables().into_iter().map(&hash_of).collect();
    let mut tests =
        SuiteDefinition { owner: None, purpose: None, review_by: None, ..suite.clone() };
    tests.candidates.clear();
    tests.pins.retain(|name, pin| hash_of(name).as_ref() != Some(pin));
    hash(&(tests, tables))
}

/// Returns whether a check keeps its suite from passing.
#[must_use]
pub const fn blocks(check: &TestCheck) -> bool {
    matches!(check.status, TestStatus::Failed | TestStatus::NotRun)
}

/// Creates the check of a test that could not run.
#[must_use]
pub fn not_run(test: &str, reason: &str) -> TestCheck {
    Check::not_run("", reason).finish(test)
}

/// Computes `passed` and `result_hash` from the other members.
#[must_use]
pub fn conclude(result: TestResultValue) -> TestResultValue {
    let TestResultValue { model_hash, suite_hash, champion_hash, checks, .. } = &result;
    TestResultValue {
        passed: !checks.is_empty() && !checks.iter().any(blocks),
        result_hash: hash(&(model_hash, suite_hash, champion_hash, checks)),
        ..result
    }
}

/// Describes a result in one sentence, with the first three checks that block it.
#[must_use]
pub fn summary(result: &TestResultValue) -> String {
    let TestResultValue { model, suite, checks, .. } = result;
    let blocking = checks.iter().filter(|check| blocks(check));
    let names: Vec<&str> = blocking.map(|check| check.name.as_str()).collect();
    if result.passed {
        return format!("the model {model} passed the suite {suite}");
    }
    let (first, others) = names.split_at(names.len().min(3));
    let more =
        if others.is_empty() { String::new() } else { format!(" and {} more", others.len()) };
    format!("the model {model} did not pass the suite {suite}: {}{more}", first.join(", "))
}
