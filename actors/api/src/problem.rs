//! Errors.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// An error as RFC 9457 problem details.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    /// A URN that ends with the code.
    #[serde(rename = "type")]
    pub kind: String,
    /// The code's title.
    pub title: String,
    /// The HTTP status.
    #[schemars(range(min = 400, max = 599))]
    pub status: u16,
    /// Description of this occurrence.
    pub detail: String,
    /// The stable code.
    #[schemars(regex(pattern = "^VD[0-9]{4}$"))]
    pub code: String,
    /// All faults that were found.
    #[serde(default)]
    pub faults: Vec<Fault>,
}

/// A fault and its location.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Fault {
    /// Path to the value: keys joined by dots, positions in brackets.
    pub path: String,
    /// The stable code.
    #[schemars(regex(pattern = "^VD[0-9]{4}$"))]
    pub code: String,
    /// Description of the fault and of the expected value.
    pub message: String,
    /// The catalogue file; absent for a value that comes from no file.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Line in the file, from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub line: Option<u32>,
    /// Column in the line in characters, from 1.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub column: Option<u32>,
}

impl From<&verdict_config::Fault> for Fault {
    fn from(fault: &verdict_config::Fault) -> Self {
        let verdict_config::Fault { path, code, message, file, line, column } = fault;
        Self {
            path: path.clone(),
            code: code.as_str().to_owned(),
            message: message.clone(),
            file: file.clone(),
            line: *line,
            column: *column,
        }
    }
}
