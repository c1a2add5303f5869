//! A kind that exists in tests only. It shows that a new kind is this file and one row of the table.

use serde::{Deserialize, Serialize};

use crate::kinds::{
    CompiledInto, FileFormat, FileSpelling, FlowScope, Kind, PartsOf, Properties, Reference,
};
use crate::settings::Role;
use crate::{Code, Date, Fault, Faults, ObjectKind};

/// A limit for the decisions of a flow.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct DummyDefinition {
    /// The flow.
    pub flow: String,
    /// Decisions in a second, from 1.
    pub limit: u32,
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

impl Kind for DummyDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Dummies",
        first_text: Some("flow: $FLOW\nlimit: 5\n"),
        role: Role::Releaser,
        flow: FlowScope::Key,
        compiled_into: CompiledInto::Flows,
        refers_to: &[ObjectKind::Flow],
        creation_order: 5,
        file: Some(FileSpelling { folder: "dummies", format: FileFormat::Yaml }),
        example: ("pay", r#"{"flow":"payment","limit":5}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, _: &str) -> Faults {
        let fault = || Fault::new(Code::InvalidValue, "limit", "the limit is at least 1");
        (self.limit == 0).then(fault).into_iter().collect()
    }

    fn references(&self, _: &PartsOf<'_>) -> Vec<Reference> {
        vec![Reference::new(&[ObjectKind::Flow], &self.flow, "flow")]
    }
}
