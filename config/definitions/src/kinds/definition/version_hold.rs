//! Order to keep the cluster's version: the object `version` of the kind `member`.

use serde::{Deserialize, Serialize};

use crate::kinds::{Kind, Properties, Restoration};
use crate::{Code, Fault, Faults};

/// Name of the object with the [`VersionHold`].
pub const VERSION_HOLD_NAME: &str = "version";

/// A limit of the cluster's version. While it exists, an upgrade can be taken back node by node,
/// because the leader does not raise the version beyond it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct VersionHold {
    /// The highest version that the cluster may have.
    pub version: u16,
}

impl Kind for VersionHold {
    const PROPERTIES: Properties = Properties {
        restoration: Restoration::Never(
            "is changed by `verdict admin version hold` and `release` alone",
        ),
        example: (VERSION_HOLD_NAME, r#"{"version":3}"#),
        ..Properties::MEMBER
    };

    fn validate(&self, _: &str) -> Faults {
        let fault = || Fault::new(Code::InvalidValue, "version", "the first cluster version is 1");
        (self.version == 0).then(fault).into_iter().collect()
    }
}
