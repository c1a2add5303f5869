//! Drills: restored clusters that must have no effect on the systems around production.
//!
//! The mark is a part of the cluster's id. So each member has it before it opens any connection, also one
//! that joins later with production's settings.

use verdict_config::settings::Settings;

/// The beginning of a drill's cluster id.
pub const ID_PREFIX: &str = "restore-drill-";

/// Returns whether `verdict restore --drill` made a cluster.
#[must_use]
pub fn is_drill(cluster_id: &str) -> bool {
    cluster_id.starts_with(ID_PREFIX)
}

/// Returns the settings that a member of a cluster uses. A drill has no webhooks, sources or Valkey.
#[must_use]
pub fn effective_settings(settings: &Settings, cluster_id: &str) -> Settings {
    let mut settings = settings.clone();
    if is_drill(cluster_id) {
        settings.alerts.targets.clear();
        settings.sources.clear();
        settings.windows.valkey.clear();
    }
    settings
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_drill_loses_its_webhooks_sources_and_valkey() {
        let settings = serde_json::json!({
            "alerts": { "targets": [{ "name": "shop", "url": "https://shop.example" }] },
            "sources": { "registry": { "url": "https://registry.example" } },
            "windows": { "valkey": ["redis://valkey.example"] },
        });
        let settings: Settings = serde_json::from_value(settings).unwrap();

        assert_eq!(effective_settings(&settings, "production"), settings);
        assert_eq!(effective_settings(&settings, "restore-drill-1"), Settings::default());
    }
}
