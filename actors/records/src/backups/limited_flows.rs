//! The flows that a restore leaves in the stores of other regions.

use std::collections::{BTreeMap, BTreeSet};

use verdict_config::ObjectKind;
use verdict_consensus::Catalogue;
use verdict_windows::Scope;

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
