//! A state folder from a backup in the store. A verification builds the same in a scratch folder.
//!
//! The old journals become inherited ones. A new own journal gets all window counts, and the node
//! rebuilds them at its first start. Every function blocks.

use std::collections::BTreeSet;
use std::path::Path;

use verdict_api::{BackupCheck, StoredBackup};
use verdict_config::ObjectKind;
use verdict_config::definition::allows_region;
use verdict_config::settings::Settings;
use verdict_consensus::{BackupInfo, Change, check_backup};
use verdict_journal::files;
use verdict_supervision::clock::now;

use super::choice::{open_backup, other_verified};
use super::places::{Manifest, Places, Scratch, Step, StoreSummary, time_of};
use super::succession::{describe_choice, describe_erasures, require_no_shared_services};
use super::unpacking::Unpacking;
use crate::recovery::{self, NewCluster, RowsReport};

/// What a restore is asked to do.
pub struct RestoreOptions<'a> {
    /// The id of the backup; the newest if absent.
    pub backup: Option<&'a str>,
    /// Whether it keeps nothing.
    pub dry_run: bool,
    /// Whether the node may get records of flows that are limited to other regions.
    pub outside_regions: bool,
    /// Whether it goes on without the files of journals that the store has lost.
    pub accept_loss: bool,
    /// Whether the new cluster is a drill.
    pub drill: bool,
    /// Settings that name the stores of other regions, whose parts the node takes too.
    pub other_stores: &'a [Settings],
    /// The restored clusters that were only tests, so that their erasures do not apply.
    pub ignored_clusters: &'a [String],
    /// Gets the name of each step.
    pub progress: &'a dyn Fn(&str),
}

/// What a restore has brought back.
pub struct Restored {
    /// The backup.
    pub backup: StoredBackup,
    /// Its state.
    pub info: BackupInfo,
    /// Its rows.
    pub rows: RowsReport,
    /// Its parts.
    pub checks: Vec<BackupCheck>,
    /// What stays in the stores of other regions, and how to get it.
    pub left_out: Vec<String>,
    /// What it has taken from clusters that may be tests, and how to avoid that.
    pub warnings: Vec<String>,
}

fn temporary_folder() -> Step<Scratch> {
    Scratch::new(std::env::temp_dir().join(format!("verdict-restore-{}", ulid::Ulid::generate())))
}

/// Returns whether a text is the id of a backup.
#[must_use]
pub fn is_backup_id(text: &str) -> bool {
    time_of(text).is_some()
}

/// Restores a backup into a temporary folder, and reads all of it. Returns its id and the findings.
///
/// # Errors
/// The store fails, or has no such backup.
pub fn verify(
    settings: &Settings,
    id: Option<&str>,
    progress: &dyn Fn(&str),
) -> Step<(String, Vec<BackupCheck>)> {
    let (places, manifest) = &open_backup(settings, id)?;
    let mut checks = verify_in(&temporary_folder()?.0, settings, places, manifest, None, progress)?;

    for StoreSummary { region, records, .. } in &manifest.elsewhere {
        let found = format!("{records} records: not read; verify them with settings of {region}");
        checks.push(BackupCheck {
            part: format!("store of {region}"),
            found: Some(found),
            fault: None,
        });
    }
    Ok((manifest.id.clone(), checks))
}

/// Verifies a backup in a folder. With a `region`, it reads no journal whose records must not go there.
pub(crate) fn verify_in(
    folder: &Path,
    settings: &Settings,
    places: &Places,
    manifest: &Manifest,
    region: Option<&str>,
    progress: &dyn Fn(&str),
) -> Step<Vec<BackupCheck>> {
    let unpacking = Unpacking {
        places,
        manifest,
        owners: &places.owners()?,
        other_stores: &[],
        is_archive: true,
        settings,
        folder,
        is_trial: true,
        region,
        accept_loss: false,
        takes_rows: true,
    };
    Ok(unpacking.run(progress))
}

/// Opens the same backup in the stores of other regions.
fn open_other_stores(manifest: &Manifest, all: &[Settings]) -> Step<Vec<(Places, Manifest)>> {
    let mut seen: BTreeSet<_> = manifest.journals().map(|part| part.id).collect();
    let mut stores = Vec::new();
    for settings in all {
        let (places, other) = open_backup(settings, Some(&manifest.id))?;
        if !other.journals().all(|part| seen.insert(part.id)) {
            return Err(
                format!("{} is named twice: name each store once", settings.archive.url).into()
            );
        }
        stores.push((places, other));
    }
    Ok(stores)
}

fn describe_left_out(store: &StoreSummary) -> String {
    let StoreSummary { region, records, journals, .. } = store;
    let ids: Vec<String> = journals.iter().map(ToString::to_string).collect();
    format!(
        "{records} records stay in the store of {region}, and running experiments begin again. Let a node \
         of {region} join, stop it, and run `verdict recover --journal ID` there for {}. To restore \
         everything on this node, use --with-store",
        ids.join(", ")
    )
}

/// Creates the state folder for the first node of a new cluster.
///
/// # Errors
/// The folder has state, a part or a key of the backup is missing or corrupted, or the node is outside
/// the regions of a flow.
pub fn restore(settings: &Settings, options: &RestoreOptions<'_>) -> Step<Restored> {
    let (data_dir, region) = (Path::new(&settings.node.data_dir), &settings.node.region);
    recovery::require_no_state(data_dir)?;
    let (places, manifest) = &open_backup(settings, options.backup)?;
    let other_stores = &open_other_stores(manifest, options.other_stores)?;
    let ignored: BTreeSet<String> = options.ignored_clusters.iter().cloned().collect();
    let owners = &places.owners()?.ignoring(ignored.clone())?;

    let owner = &manifest.cluster_id;
    if ignored.contains(owner) {
        let advice = "name the backup of another cluster";
        return Err(format!("backup {} is of the ignored cluster: {advice}", manifest.id).into());
    }
    let mut warnings = describe_erasures(owners, owner, &places.note_names()?);
    if options.backup.is_none() {
        warnings.extend(describe_choice(owners, owner));
    }
    if !options.drill && !options.dry_run {
        require_no_shared_services(settings, owner)?;
    }

    let of_others = other_stores.iter().flat_map(|(_, manifest)| manifest.journals());
    let parts: Vec<_> = manifest.journals().chain(of_others).collect();
    let is_left_out =
        |store: &&StoreSummary| !parts.iter().any(|part| store.journals.contains(&part.id));
    let left_out: Vec<String> =
        manifest.elsewhere.iter().filter(is_left_out).map(describe_left_out).collect();
    let elsewhere = manifest.elsewhere.iter().flat_map(|store| &store.journals);
    let members =
        other_stores.iter().flat_map(|(_, other)| &other.members).chain(&manifest.members);
    let regions = members.map(|member| member.region.clone());
    let new = NewCluster {
        regions: if left_out.is_empty() { BTreeSet::new() } else { regions.collect() },
        journals: parts.iter().map(|part| part.id).chain(elsewhere.copied()).collect(),
        // The rows of an experiment are spread over all regions.
        has_rows: left_out.is_empty(),
        is_drill: options.drill,
        shares_store: true,
        ignored,
        restored_at: owners.backups.keys().filter_map(|id| time_of(id)).fold(now(), Ord::max),
    };

    let limited = parts.iter().flat_map(|journal| &journal.limited);
    let outside = limited.filter(|(_, regions)| !allows_region(regions, region));
    let outside: BTreeSet<_> =
        outside.map(|(flow, regions)| format!("{flow} {regions:?}")).collect();
    if !outside.is_empty() && !options.outside_regions {
        let flows = Vec::from_iter(outside).join(", ");
        let advice = "change node.region, or accept it with --outside-regions";
        return Err(
            format!("a node in {region} may not have the records of {flows}: {advice}").into()
        );
    }
    let is_trial = options.dry_run;
    let scratch =
        if is_trial { temporary_folder() } else { Scratch::new(data_dir.join("restoring")) };
    let (scratch, state) = (scratch?, "state");
    let (folder, region, accept_loss) = (&scratch.0, None, options.accept_loss);
    let unpacking = Unpacking {
        places,
        manifest,
        owners,
        other_stores,
        is_archive: true,
        settings,
        folder,
        is_trial,
        region,
        accept_loss,
        takes_rows: new.has_rows,
    };
    let mut checks = unpacking.run(options.progress);
    require_no_fault(&checks, places, manifest, accept_loss)?;

    let info = check_backup(&folder.join(state))?;
    let rows = recovery::check_state(&folder.join(state), &info, settings, &new)?;
    let later = places.later_changes(owners, &folder.join(state), &info)?;
    checks.extend(describe_revoked(&later));
    checks.extend(describe_holds(&later));
    if !is_trial {
        move_all_but(state, folder, data_dir)?;
        recovery::begin_cluster(&folder.join(state), &info, settings, &new, &later)?;
    }
    Ok(Restored { backup: manifest.describe(), info, rows, checks, left_out, warnings })
}

/// Moves the unpacked parts into the state folder.
fn move_all_but(state: &str, folder: &Path, data_dir: &Path) -> Step<()> {
    let mut names = files::names(folder)?;
    names.retain(|name| name != state);
    // A node that waits for a restore has made some folders.
    for path in names.iter().map(|name| data_dir.join(name)).filter(|it| has_only_folders(it)) {
        std::fs::remove_dir_all(path)?;
    }
    if let Some(name) = names.iter().find(|name| data_dir.join(name).exists()) {
        return Err(format!("{} has {name}: restore into a new folder", data_dir.display()).into());
    }
    for name in names {
        std::fs::rename(folder.join(&name), data_dir.join(&name))?;
    }
    files::sync_folder(data_dir)?;
    Ok(())
}

fn describe_holds(later: &[Change]) -> Option<BackupCheck> {
    let count = later.iter().filter(|change| change.kind == ObjectKind::Hold).count();
    let found = Some(format!("{count} placed or released after the backup"));
    (count > 0).then(|| BackupCheck { part: "holds".to_owned(), found, fault: None })
}

fn describe_revoked(later: &[Change]) -> Option<BackupCheck> {
    let keys = later.iter().filter(|change| change.kind == ObjectKind::Key);
    let names: Vec<&str> = keys.map(|change| change.name.as_str()).collect();
    let found = Some(format!("{} stay revoked", names.join(", ")));
    (!names.is_empty()).then(|| BackupCheck { part: "access".to_owned(), found, fault: None })
}

/// Refuses a backup with a part that failed its check, and names the ways to go on.
fn require_no_fault(
    checks: &[BackupCheck],
    places: &Places,
    manifest: &Manifest,
    accept_loss: bool,
) -> Step<()> {
    let faults: Vec<String> = checks.iter().filter_map(describe_fault).collect();
    if faults.is_empty() {
        return Ok(());
    }

    let mut lines = vec![format!("backup {} cannot be restored", manifest.id)];
    lines.extend(faults.iter().map(|fault| format!("  {fault}")));
    if let Some(id) = other_verified(places, manifest) {
        lines.push(format!("The last verified backup is {id}."));
    }
    if !accept_loss && faults.iter().any(|fault| fault.starts_with("journal")) {
        let advice = "With --accept-loss, a restore goes on without the lost files of journals.";
        lines.push(advice.to_owned());
    }
    Err(lines.join("\n").into())
}

pub(super) fn describe_fault(check: &BackupCheck) -> Option<String> {
    Some(format!("{}: {}", check.part, check.fault.as_ref()?))
}

/// Returns whether a path is a folder with nothing but folders below it.
fn has_only_folders(path: &Path) -> bool {
    let entries = std::fs::read_dir(path);
    entries
        .is_ok_and(|mut entries| entries.all(|it| it.is_ok_and(|it| has_only_folders(&it.path()))))
}
