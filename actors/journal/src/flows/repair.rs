//! The files that the flow store needs, and their return from a copy.

use std::sync::atomic::Ordering;

use super::manifest::{Manifest, file_name, parse_file_name};
use super::{Entry, FOLDER_NAME, FlowStore, Inventory};
use crate::{JournalError, files};

fn path_of(name: &str) -> String {
    format!("{FOLDER_NAME}/{name}")
}

impl Inventory {
    /// Returns the path under which it needs the content of a file, if it does. A manifest that it does
    /// not have and has not deleted was gone at the start.
    fn needed_name(&self, path: &str, oldest_segment: u64) -> Option<String> {
        let name = path.strip_prefix("flows/")?;
        let Some((hash, last_segment)) = parse_file_name(name) else {
            let is_needed = name.ends_with(".chunk") && !self.chunks.is_orphan(name);
            return is_needed.then(|| path.to_owned());
        };
        if let Some(entry) = self.flows.get(&hash) {
            return Some(path_of(&file_name(hash, entry.last_segment)));
        }
        let is_expired = last_segment.is_some_and(|last| last < oldest_segment);
        (!is_expired && !self.deleted.contains(&hash)).then(|| path.to_owned())
    }
}

impl FlowStore {
    /// Returns the paths of all files that it needs, within the journal's folder.
    pub(crate) fn needed_names(&self) -> Vec<String> {
        let inventory = self.inventory.lock();
        let flows = inventory.flows.iter().map(|(hash, it)| file_name(*hash, it.last_segment));
        flows.chain(inventory.chunks.names()).map(|name| path_of(&name)).collect()
    }

    /// Returns the path under which it needs the content of a file, if it does.
    pub(crate) fn needed_name(&self, path: &str, oldest_segment: u64) -> Option<String> {
        self.inventory.lock().needed_name(path, oldest_segment)
    }

    /// Returns whether a path names a manifest that the store does not list. An earlier run or owner
    /// may have deleted that flow.
    pub(crate) fn is_unlisted(&self, path: &str) -> bool {
        let manifest = path.strip_prefix("flows/").and_then(parse_file_name);
        let inventory = self.inventory.lock();
        manifest.is_some_and(|(hash, _)| {
            !inventory.flows.contains_key(&hash) && !inventory.deleted.contains(&hash)
        })
    }

    /// Calls `read` with the needed path. A flow can go and return under the same name, so only the lock
    /// proves that an absent file is lost.
    pub(crate) fn read_needed<T>(
        &self,
        path: &str,
        oldest_segment: u64,
        read: impl FnOnce(&str) -> T,
    ) -> Option<T> {
        let inventory = self.inventory.lock();
        inventory.needed_name(path, oldest_segment).as_deref().map(read)
    }

    /// Stores the intact content of a file.
    pub(crate) fn restore(
        &self,
        path: &str,
        content: &[u8],
        newest_segment: u64,
    ) -> Result<(), JournalError> {
        let inventory = &mut *self.inventory.lock();
        let Some(name) = path.strip_prefix("flows/") else { return Ok(()) };
        files::make_folder(&self.folder)?;
        self.changes.fetch_add(1, Ordering::Release);
        let Some((hash, named_segment)) = parse_file_name(name) else {
            return files::replace_file(&self.folder, name, content);
        };
        let known = inventory.flows.get(&hash).map(|entry| entry.last_segment);
        let last_segment = known.unwrap_or(named_segment.or(Some(newest_segment)));
        let name = file_name(hash, last_segment);
        files::replace_file(&self.folder, &name, content)?;
        let manifest = Manifest::read(&self.folder.join(name), hash)?;
        let entry = inventory.flows.entry(hash).or_insert_with(|| {
            self.bytes.fetch_add(content.len() as u64, Ordering::Relaxed);
            Entry {
                compiled: None,
                names: manifest.flow_names(),
                bytes: content.len() as u64,
                last_segment,
            }
        });
        if entry.compiled.replace(manifest.compiled).is_none() {
            self.bytes.fetch_add(inventory.chunks.add(&manifest), Ordering::Relaxed);
        }
        Ok(())
    }
}
