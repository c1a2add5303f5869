//! The warnings about flags' shares, for a change set that this node does not otherwise compile.

use verdict_compiler::{
    CatalogueObjects, CompileOptions, ObjectFinding, UNREACHABLE_SHARE, compile,
};
use verdict_consensus::Change;

use super::RuntimeCore;

/// Returns a warning for each changed flag whose share reaches nobody. Blocking.
pub(super) fn find_unreachable(core: &RuntimeCore, changes: &[Change]) -> Vec<ObjectFinding> {
    let objects = CatalogueObjects::from(&*core.log.catalogue()).changed(changes);
    let serving = core.serving.state();
    let options = CompileOptions { limits: core.options.limits, check: false };

    let mut findings = compile(&objects, Some(&serving), options).report.findings;
    findings.retain(|finding| finding.kind == UNREACHABLE_SHARE);
    findings
}
