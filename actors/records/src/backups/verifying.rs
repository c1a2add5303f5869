//! A running cluster's verification of a backup. Each region reads the parts in its own store.

use verdict_api::BackupCheck;
use verdict_supervision::clock::now;

use super::choice::open_backup;
use super::places::Step;
use super::region_messages::{StoreTask, TaskResult};
use super::regions::run_in;
use super::restore::{describe_fault, verify_in};
use super::shared::blocking;
use super::verified::Verification;
use crate::Records;

/// Verifies a backup in all of its stores.
pub(crate) async fn verify_everywhere(
    cluster: &Records,
    id: &str,
    is_scheduled: bool,
) -> Step<Vec<BackupCheck>> {
    let settings = cluster.backups.settings.clone();
    let backup = id.to_owned();
    let reading = blocking(move || {
        let (_, manifest) = open_backup(&settings, Some(&backup))?;
        Ok(manifest.elsewhere)
    });
    let elsewhere = reading.await?;

    let task = StoreTask::Verify { id: id.to_owned() };
    let mut checks = Vec::new();
    for store in elsewhere {
        let region = store.region;
        cluster.backups.set_step(&format!("reading the store of {region}"));
        let fault = match run_in(cluster, &region, &task).await {
            Ok(Some(TaskResult::Checks(found))) => {
                for check in found {
                    checks
                        .push(BackupCheck { part: format!("{} in {region}", check.part), ..check });
                }
                continue;
            }
            Ok(_) => format!("no member in {region} can read it"),
            Err(error) => error.to_string(),
        };
        let part = format!("store of {region}");
        checks.push(BackupCheck { part, found: None, fault: Some(fault) });
    }
    verify_and_note(cluster, id, is_scheduled, checks).await
}

/// Verifies a backup in this node's store, and adds the checks of other stores. If the cluster owns the
/// backup, the result goes beside it. Only an operator may let records leave their regions.
pub(crate) async fn verify_and_note(
    cluster: &Records,
    id: &str,
    keeps_regions: bool,
    elsewhere: Vec<BackupCheck>,
) -> Step<Vec<BackupCheck>> {
    let cluster = cluster.clone();
    let id = id.to_owned();
    blocking(move || {
        let backups = &cluster.backups;
        let (places, manifest) = &open_backup(&backups.settings, Some(&id))?;
        let region = keeps_regions.then_some(backups.settings.node.region.as_str());
        let is_own = cluster.ownership().owns(&manifest.cluster_id);

        let progress = |step: &str| backups.set_step(step);
        let verified = backups.scratch().and_then(|scratch| {
            verify_in(&scratch.0, &backups.settings, places, manifest, region, &progress)
        });
        let verified = verified.map(|checks| [checks, elsewhere].concat());

        let fault = match &verified {
            Ok(checks) => checks.iter().find_map(describe_fault),
            Err(error) => Some(error.to_string()),
        };
        let places = backups.places()?;
        if is_own && places.complete_ids()?.contains(&id) {
            places.put_verification(&Verification { backup: id, at: now(), fault })?;
        }
        verified
    })
    .await
}
