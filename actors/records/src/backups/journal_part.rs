//! A journal on its way into a backup. Each file must match the checksums that it carries, also one that
//! the store already has. Every function blocks.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{Read, Write};
use std::path::Path;
use std::time::{Duration, Instant};

use verdict_journal::JournalPart as CheckedPart;
use verdict_journal::{
    FileKind, Journal, JournalFile, JournalRole, Place, files, hash_if_intact, is_intact,
};
use verdict_store::{StoreError, journal_object};

use super::lanes::in_lanes;
use super::places::{Item, JournalPart, Places, Step, hash_bytes, path_in};
use super::unpacking::open_journal;
use crate::Records;

const CHECKPOINT: &str = "windows.checkpoint";
/// The erasures that a copy has and its owner may have missed.
const COPY_ERASURES: &str = "erasures";
/// Attempts to link a journal's files while its upkeep replaces them.
const ATTEMPTS_MAX: usize = 8;
const UNITS: &str = "keys/units";
/// Time for which a backup waits until the node has repaired a file from its copy or the archive.
const REPAIR_WAIT: Duration = Duration::from_secs(20);
const REPAIR_POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Links the files of one instant into a folder, where no upkeep deletes them. Upkeep causes the
/// absence of a file, unless this is the last attempt.
fn link_files(journal: &Journal, folder: &Path, is_last: bool) -> Step<(Place, Vec<JournalFile>)> {
    let link = |name: &str| -> Step<()> {
        let (from, to) = (journal.folder().join(name), path_in(folder, name)?);
        let _ = std::fs::remove_file(&to);
        Ok(std::fs::hard_link(&from, &to).or_else(|_| std::fs::copy(&from, &to).map(drop))?)
    };
    let read_position = |folder: &Path| -> Step<Vec<u8>> {
        let mut head = Vec::new();
        File::open(folder.join(CHECKPOINT))?.take(48).read_to_end(&mut head)?;
        Ok(head)
    };
    let is_own = journal.role() == JournalRole::Own;
    if is_own {
        journal.checkpoint_windows()?;
        link(CHECKPOINT)?;
    }
    let mut end = journal.places().end;
    if journal.role() == JournalRole::Copy {
        // Its last segment is the overlay.
        end = Place::new(end.segment(), 0);
    }
    let mut files = journal.files(end)?;
    files.retain(|file| file.kind != FileKind::Growing || file.bytes > 0);
    if journal.folder().join(COPY_ERASURES).exists() {
        let name = COPY_ERASURES.to_owned();
        files.push(JournalFile { name, bytes: 0, kind: FileKind::State });
    }
    // A compaction drops window events, and first writes a checkpoint that has them.
    if is_own && read_position(folder)? != read_position(journal.folder())? {
        return Err("the windows change too fast".into());
    }
    for file in files.iter().filter(|file| file.kind != FileKind::Evicted) {
        if !is_last || journal.folder().join(&file.name).exists() {
            link(&file.name)?;
        }
    }
    if is_own {
        files.push(JournalFile { name: CHECKPOINT.to_owned(), bytes: 0, kind: FileKind::State });
    }
    Ok((end, files))
}

/// Writes a journal. It fails for a corrupted or absent file, unless an operator has accepted the loss.
pub(crate) fn write_journal(cluster: &Records, id: &str, journal: &Journal) -> Step<JournalPart> {
    let mut unaccepted = None;
    // The first attempt may find damage that the node then repairs.
    for _ in 0..2 {
        wait_for_repairs(journal)?;
        let part = write_files(cluster, id, journal)?;
        unaccepted = find_unaccepted(cluster, journal, &part.damaged);
        if unaccepted.is_none() {
            return Ok(part);
        }
    }
    Err(damage_error(journal, unaccepted.unwrap_or_default()).into())
}

/// Refuses a journal with records that must not go to the region of this node's store.
pub(crate) fn check_region(cluster: &Records, journal: &Journal) -> Step<()> {
    let region = &cluster.backups.settings.node.region;
    Ok(cluster.backups.places()?.data.check_region(region, &journal.limited_flows())?)
}

fn damage_error(journal: &Journal, part: impl std::fmt::Display) -> String {
    let advice = "try again after the node has repaired it; if `verdict admin losses` lists it, \
        accept that loss";
    format!("journal {} has damage in {part}: {advice}", journal.id())
}

/// Finds the files that have vanished, which no listing shows, and waits for all repairs.
fn wait_for_repairs(journal: &Journal) -> Step<()> {
    if journal.role() == JournalRole::Copy {
        return Ok(());
    }
    journal.check_presence()?;
    journal.check_suspects()?;
    for part in journal.parts().iter().filter(|part| !matches!(part, CheckedPart::Segment(_))) {
        journal.check(part)?;
    }
    let started = Instant::now();
    while let Some(part) = journal.corrupted_parts().first() {
        if started.elapsed() > REPAIR_WAIT {
            return Err(damage_error(journal, part).into());
        }
        std::thread::sleep(REPAIR_POLL_INTERVAL);
    }
    Ok(())
}

/// Returns a damaged file whose loss no operator has accepted.
fn find_unaccepted(cluster: &Records, journal: &Journal, damaged: &[String]) -> Option<String> {
    let (id, mut losses) = (journal.id().to_string(), cluster.list_losses().losses);
    losses.retain(|loss| loss.accepted_by.is_some() && loss.journal.as_ref() == Some(&id));
    let is_accepted = |part: CheckedPart| {
        let part = part.to_string();
        losses.iter().any(|loss| loss.part == part)
    };
    damaged.iter().find(|name| !CheckedPart::of(name).is_some_and(is_accepted)).cloned()
}

/// Writes the best content of each file, and lists those that are not intact.
fn write_files(cluster: &Records, id: &str, journal: &Journal) -> Step<JournalPart> {
    let (places, scratch) = (cluster.backups.places()?, cluster.backups.scratch()?);
    let (folder, trial) = (scratch.0.join("linked"), scratch.0.join("trial"));
    let mut linked = link_files(journal, &folder, false);
    for attempt in 2..=ATTEMPTS_MAX {
        linked = linked.or_else(|_| link_files(journal, &folder, attempt == ATTEMPTS_MAX));
    }
    let ((end, listed), journal_id) = (linked?, journal.id());
    check_region(cluster, journal)?;
    let has_units = listed.iter().any(|file| file.name == UNITS);
    let is_shared = |file: &JournalFile| matches!(file.kind, FileKind::Fixed | FileKind::Evicted);
    let (shared, own): (Vec<_>, Vec<_>) = listed.into_iter().partition(is_shared);
    let pin: String = shared.iter().flat_map(|file| [&file.name, "\n"]).collect();
    places.data.put(&format!("pins/{journal_id}/{id}"), pin.as_bytes())?;
    let (mut keys, mut items, mut evicted) = (Vec::new(), Vec::new(), Vec::new());
    let mut damaged = BTreeSet::new();
    damaged.extend((!has_units).then(|| UNITS.to_owned()));
    let own_prefix = format!("backups/{id}/journals/{journal_id}/");
    let apart = (!cluster.ownership().may_archive(journal_id)).then_some(own_prefix.as_str());
    for (file, item, is_stored) in share_all(places, journal, &folder, &shared, apart)? {
        let list = if file.kind == FileKind::Evicted { &mut evicted } else { &mut items };
        list.extend(item);
        damaged.extend((!is_stored).then(|| file.name.clone()));
    }
    for JournalFile { name, bytes, kind } in own {
        let object = match kind {
            FileKind::Key => format!("keys/{id}/{journal_id}/{}", name.trim_start_matches("keys/")),
            _ => format!("{own_prefix}{name}"),
        };
        if name == UNITS && folder.join(UNITS).exists() {
            let path = path_in(&trial, UNITS)?;
            damaged.extend((!copy_units(&folder.join(UNITS), &path)?).then_some(name));
            // Erasures change the object, so it has no hash.
            places.put_key_file(&object, &path)?;
            let bytes = path.metadata()?.len();
            keys.push(Item { name: UNITS.to_owned(), object, bytes, sha256: None, key: None });
            std::fs::remove_file(path)?;
            continue;
        }
        let mut local = files::read_if_present(&folder, &name)?;
        if let Some(content) = local.as_mut().filter(|_| kind == FileKind::Growing) {
            content.truncate(bytes as usize);
        }
        let is_whole = |content: &[u8]| content.len() as u64 >= bytes || kind != FileKind::Growing;
        let is_good = local.as_deref().is_some_and(|it| is_whole(it) && is_intact(&name, it));
        damaged.extend((!is_good).then(|| name.clone()));
        let Some(content) = local else { continue };
        if name == CHECKPOINT {
            // It has the values of `last` windows in clear.
            let sealed =
                places.put_sealed(id, &format!("journals/{journal_id}/{name}"), content)?;
            items.push(Item { name, ..sealed });
            continue;
        }
        let item = places.put(&name, object, &content)?;
        if kind == FileKind::Key {
            std::fs::write(path_in(&trial, &name)?, content)?;
            keys.push(item);
        } else {
            items.push(item);
        }
    }
    // Only an opening checks the window key, and that the master key is there.
    if damaged.is_empty() {
        let (settings, node) = (&cluster.backups.settings, journal_id.node());
        let (opened, _) = open_journal(places, settings, &trial, node, JournalRole::Inherited)?;
        damaged.extend((opened.id() != journal_id).then(|| "keys/master".to_owned()));
    }
    for name in &damaged {
        journal.suspect(name);
    }
    // A compaction may delete an index during the count. Expiry only lowers the count.
    let count = || journal.inspect(end, false);
    let contents = count().or_else(|_| count()).or_else(|_| count());
    Ok(JournalPart {
        id: journal_id,
        end,
        contents: if damaged.is_empty() { contents? } else { contents.unwrap_or_default() },
        has_windows: journal.role() == JournalRole::Own,
        limited: journal.limited_flows(),
        keys,
        files: items,
        evicted,
        damaged: damaged.into_iter().collect(),
    })
}

/// Copies the keys of units, which may exceed the memory. Returns whether all are intact.
fn copy_units(from: &Path, to: &Path) -> Step<bool> {
    const BLOCK_BYTES: u64 = 1 << 20;
    let source = File::open(from)?;
    let mut source = (&source).take(source.metadata()?.len());
    let mut target = files::open_private(to)?;
    let mut block = Vec::with_capacity(BLOCK_BYTES as usize);
    let mut is_good = true;
    while source.by_ref().take(BLOCK_BYTES).read_to_end(&mut block)? > 0 {
        is_good &= is_intact(UNITS, &block);
        target.write_all(&block)?;
        block.clear();
    }
    Ok(is_good)
}

/// Runs [`share`] for each file.
fn share_all<'a>(
    places: &Places,
    journal: &Journal,
    folder: &Path,
    shared: &'a [JournalFile],
    apart: Option<&str>,
) -> Step<Vec<(&'a JournalFile, Option<Item>, bool)>> {
    in_lanes(shared, |file| {
        let (name, local) = (&file.name, files::read_if_present(folder, &file.name)?);
        let hash = local.as_deref().and_then(|content| hash_if_intact(name, content));
        if hash.is_none() && file.kind != FileKind::Evicted {
            journal.suspect(name);
        }
        let (item, is_stored) =
            share(places, name, journal_object(journal.id(), name), local, hash, apart)?;
        Ok((file, item, is_stored))
    })
}

/// Makes sure that the store has the best content of a file that backups share with the archive. Returns
/// its entry in the manifest, and whether that content is intact. If the archive is another cluster's, a
/// file that differs from it goes below the prefix `apart`. Only an intact local file has a `local_hash`.
fn share(
    places: &Places,
    name: &str,
    object: String,
    local: Option<Vec<u8>>,
    local_hash: Option<String>,
    apart: Option<&str>,
) -> Step<(Option<Item>, bool)> {
    let is_local_good = local_hash.is_some();
    let stored = match places.data.get(&object, None) {
        Err(StoreError::Absent(_)) => None,
        stored => Some(stored?),
    };
    // Two clusters can give different indexes the same name.
    if let (Some(prefix), Some(content)) = (apart, &local)
        && (stored.is_none() || (is_local_good && stored != local))
    {
        return Ok((Some(places.put(name, format!("{prefix}{name}"), content)?), is_local_good));
    }

    // A comparison costs far less than another hash of the same bytes.
    let stored_hash = match stored == local {
        true => local_hash,
        false => stored.as_deref().and_then(|content| hash_if_intact(name, content)),
    };
    let is_stored_good = stored_hash.is_some();
    match (stored.filter(|_| is_stored_good || !is_local_good), local) {
        (Some(content), _) => {
            let bytes = content.len() as u64;
            let sha256 = Some(stored_hash.unwrap_or_else(|| hash_bytes(&content)));
            let item = Item { name: name.to_owned(), object, bytes, sha256, key: None };
            Ok((Some(item), is_stored_good))
        }
        (None, Some(content)) => Ok((Some(places.put(name, object, &content)?), is_local_good)),
        (None, None) => Ok((None, false)),
    }
}
