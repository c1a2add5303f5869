//! The features of a member. A new one is a crate above `verdict-cluster`, and a line in each function here.

#[cfg(test)]
mod tests;

use std::sync::Arc;

use verdict_automation::Automation;
use verdict_cluster::Cluster;
use verdict_cluster::registry::Registry;
use verdict_cluster::start::StartError;
use verdict_config::settings::Settings;
use verdict_experiment_runs::Experiments;
use verdict_people::{People, Provider};
use verdict_records::Records;
use verdict_server::features::Features;

/// Opens the state of each feature.
pub(crate) async fn open(
    cluster: &Cluster,
    provider: Option<Arc<Provider>>,
    settings: &Settings,
) -> Result<Features, StartError> {
    let experiments = Experiments::open(cluster.clone(), settings).await?;
    let records = Records::open(experiments.clone(), settings)?;
    let automation = Automation::new(experiments.clone(), settings);
    let people = People::new(records.clone(), provider, settings);
    Ok(Features { experiments, records, automation, people })
}

/// Returns the duties and topics of the cluster and of each feature.
pub(crate) fn registry(cluster: &Cluster, features: &Features) -> Registry {
    let Features { experiments, records, automation, people } = features.clone();
    Registry::new(cluster.clone())
        .with(experiments, verdict_experiment_runs::TABLES)
        .with(records, verdict_records::TABLES)
        .with(automation, verdict_automation::TABLES)
        .with(people, verdict_people::TABLES)
}
