//! The warnings about flags, for a change set that this node does not otherwise compile.

use verdict_compiler::{
    CatalogueObjects, CompileOptions, DISABLED_FLAG, ObjectFinding, UNREACHABLE_SHARE, compile,
    disables_flag, may_hide_share,
};
use verdict_consensus::Change;

use super::RuntimeCore;

/// Returns whether a change can cause a warning. It spares most changes of flags a compilation.
pub(super) fn may_warn(change: &Change) -> bool {
    may_hide_share(change) || disables_flag(change)
}

/// Warns of each changed flag whose share reaches nobody, or that a flow reads while it is disabled.
/// Blocking.
pub(super) fn find_warnings(core: &RuntimeCore, changes: &[Change]) -> Vec<ObjectFinding> {
    let objects = CatalogueObjects::from(&*core.log.catalogue()).changed(changes);
    let serving = core.serving.state();
    let options = CompileOptions { limits: core.options.limits, check: false };

    let mut findings = compile(&objects, Some(&serving), options).report.findings;
    findings.retain(|finding| [UNREACHABLE_SHARE, DISABLED_FLAG].contains(&finding.kind.as_str()));
    findings
}
