//! The flows that a restore leaves in the stores of other regions.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use verdict_config::ObjectKind;
use verdict_consensus::{Catalogue, read_backup};
use verdict_windows::{RestoredParts, Scope};

use super::places::{MemberPart, Step};

/// Returns the flows that no restored region serves, each with its regions.
pub(crate) fn flows_outside(
    catalogue: &Catalogue,
    restored: &BTreeSet<String>,
) -> BTreeMap<Scope, BTreeSet<String>> {
    #[derive(serde::Deserialize)]
    struct Limit {
        regions: BTreeSet<String>,
    }

    let mut flows = BTreeMap::new();
    for flow in catalogue.of_kind(ObjectKind::Flow) {
        if let Ok(Limit { regions }) = serde_json::from_slice::<Limit>(&flow.body)
            && !regions.is_empty()
            && regions.is_disjoint(restored)
        {
            flows.insert(Scope::of_flow(flow.id.name.as_str()), regions);
        }
    }
    flows
}

/// Drops the counts that other stores bring later. A restored member has such counts from the time
/// before their flow was limited.
pub(crate) fn drop_other_shares(
    parts: &mut RestoredParts,
    state: &Path,
    restored: &[&MemberPart],
) -> Step<()> {
    let (catalogue, _) = read_backup(state)?;
    let regions = restored.iter().map(|member| member.region.clone()).collect();
    let flows = flows_outside(&catalogue, &regions);

    let is_restored = |origin| restored.iter().any(|member| member.node_id == origin);
    parts.retain(|flow, origin| !flows.contains_key(&flow) || is_restored(origin));
    Ok(())
}
