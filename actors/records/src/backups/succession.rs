//! The checks and warnings about restored clusters that have not adopted their ancestors.
//!
//! A test cluster that begins after production's last sign of life leaves the same objects in the store as
//! a real successor. Only an operator can distinguish them.

use std::collections::BTreeSet;
use std::time::Duration;

use verdict_config::TimestampMs;
use verdict_config::settings::Settings;

use super::newest::age_at;
use super::owners::Owners;
use super::places::{Places, Step, time_of};
use super::stored_notes::NoteName;

/// Time that an operator has for the adoption before its alert.
const ADOPTION_GRACE: Duration = Duration::from_secs(3_600);
/// Least time without a backup after which an ancestor counts as stopped. It may have the default schedule.
const SILENCE_MIN: Duration = Duration::from_secs(2 * 86_400);

/// Returns whether a cluster with these settings writes to systems that the old cluster may use.
#[must_use]
pub fn writes_to_services(settings: &Settings) -> bool {
    !settings.alerts.targets.is_empty() || !settings.windows.valkey.is_empty()
}

/// Refuses a new cluster that would repeat the webhooks of a running one, or count in its Valkey.
pub(crate) fn require_no_shared_services(settings: &Settings, old_cluster: &str) -> Step<()> {
    if settings.archive.url.is_empty() || !writes_to_services(settings) {
        return Ok(());
    }

    let state = match Places::require(settings)?.is_running(old_cluster) {
        Ok(false) => return Ok(()),
        Ok(true) => "still runs".to_owned(),
        Err(error) => format!("may still run ({error})"),
    };
    Err(format!(
        "cluster {old_cluster} {state}, and the new cluster would use the webhooks or the Valkey \
         of these settings beside it. For a test, add --drill. To replace that cluster, stop it. \
         For a lasting copy, restore without alerts.targets and windows.valkey, and add its own \
         afterwards"
    )
    .into())
}

/// Returns a warning if a restore has chosen the backup of a cluster that may be a test.
pub(super) fn describe_choice(owners: &Owners, chosen: &str) -> Option<String> {
    let ancestor = owners.unadopted_ancestor(chosen)?;
    let backups = owners.backups_of(ancestor);
    let (backup, _) = backups.iter().rfind(|(_, backup)| backup.is_complete)?;

    Some(format!(
        "this backup is of cluster {chosen}, which was restored from cluster {ancestor} and has not \
         adopted it. If {chosen} was only a test, empty the state folder, and run \
         `verdict restore {backup} --ignore-cluster {chosen}` with the same options"
    ))
}

/// Returns a warning for each cluster that may be a test, and whose erasures a restore applies.
pub(super) fn describe_erasures(owners: &Owners, owner: &str, notes: &[NoteName]) -> Vec<String> {
    let mut authors: BTreeSet<&str> =
        notes.iter().filter_map(|note| note.cluster_id.as_deref()).collect();
    authors.retain(|author| {
        owners.erases_in_backups(author, owner) && !owners.destroys_keys_of(author, owner)
    });

    let describe = |author: &str| {
        format!(
            "this restore applies the erasures of cluster {author}, which was restored from cluster \
             {owner} and has not adopted it. If {author} was only a test, empty the state folder, and \
             restore again with --ignore-cluster {author}"
        )
    };
    authors.into_iter().map(describe).collect()
}

/// Returns the text of the alert `adoption_waiting`, if no cluster seems to write the archive any more.
pub(super) fn describe_late_adoption(
    owners: &Owners,
    own: &str,
    backup_interval: Duration,
    now: TimestampMs,
) -> Option<String> {
    let ancestor = owners.unadopted_ancestor(own)?;
    let restored_at = owners.origin(own)?.restored_at?;
    if age_at(restored_at, now).is_some_and(|age| age < ADOPTION_GRACE) {
        return None;
    }

    // After a planned move the ancestor has run beside this cluster, and has stopped later.
    let writers = owners.adopters(ancestor).into_iter().chain([ancestor]);
    let backups = writers.flat_map(|writer| owners.backups_of(writer));
    let last_sign = backups.filter_map(|(id, _)| time_of(id)).fold(restored_at, Ord::max);
    let silence_max = backup_interval.saturating_mul(2).max(SILENCE_MIN);
    let is_silent = age_at(last_sign, now).is_some_and(|age| age > silence_max);
    let has_stopped = is_silent && !backup_interval.is_zero();

    (has_stopped || owners.has_replaced(own, ancestor)).then(|| {
        format!(
            "parquet/ gets no new rows, and erasures reach no older backup, until this cluster adopts \
             cluster {ancestor}; if it replaces that cluster for good, run `verdict backup --adopt`"
        )
    })
}
