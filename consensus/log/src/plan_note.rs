//! The remarks with which a plan explains what it leaves in place.

use verdict_config::ObjectId;

/// A remark for the author of a change about what its plan does to one object.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PlanNote {
    /// The object.
    pub object: ObjectId,
    /// The kind of the finding.
    pub kind: &'static str,
    /// A sentence that names the object.
    pub message: String,
}
