//! The copies of other members' journals on this node, each in `copies/ID/`.
//!
//! One lock for each copy orders its pushes, its erasures, its opening and its inheritance. A copy
//! opens only for a reader, and the next push that changes a file closes it.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_disk::state_files::COPY_OWNER;
use verdict_disk::{Stored, parse_json};
use verdict_experiments::event::UnitId;
use verdict_journal::{
    CopyFolder, ErasureNote, Holdings, Journal, JournalError, JournalId, JournalOptions,
    JournalRole, Piece, Place, Push, erase_in_folder, files,
};

use super::{INHERITED_FOLDER, KeptJournals};
use crate::error::RuntimeError;

/// The folder below the state folder with one copy for each id.
const FOLDER_NAME: &str = "copies";
/// The part of a folder's name that marks a copy with frames that its owner lacks.
const ASIDE_MARK: &str = ".aside-";
/// The ending of a folder that is being deleted.
const DELETED_ENDING: &str = "deleted";
/// Maximum journals of which a process takes copies.
const COPIES_MAX: usize = 1_024;
/// Free bytes that copies leave beside two segments, so that they never stop the node's own journal.
const RESERVE_BYTES: u64 = 64 << 20;
/// The longest time that an inheritance waits for readers, which would not find the moved files.
const READERS_WAIT: Duration = Duration::from_secs(2);

/// The member that writes a journal. Node ids repeat in a recovered cluster.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CopyOwner {
    /// The node.
    pub node: u64,
    /// The id of its cluster.
    pub cluster: String,
}

/// A copy on this node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CopyInfo {
    /// The journal.
    pub id: JournalId,
    /// The member whose pushes it takes.
    pub owner: CopyOwner,
    /// The place after its newest frame.
    pub end: Place,
    /// Whether it has every older frame.
    pub is_complete: bool,
    /// Whether no member writes the journal, so that its heir may fetch files from this copy.
    pub is_orphan: bool,
}

struct Held {
    folder: CopyFolder,
    owner: CopyOwner,
    is_orphan: bool,
    open: Option<Journal>,
}

/// The copies on this node. All methods but [`Self::list`] block.
pub struct Copies {
    folder: PathBuf,
    reserve: u64,
    held: Mutex<BTreeMap<JournalId, Arc<Mutex<Option<Held>>>>>,
    /// What each copy was after its last change, so that a listing waits for none.
    listed: Mutex<BTreeMap<JournalId, CopyInfo>>,
}

fn absent(id: JournalId) -> RuntimeError {
    RuntimeError::Invalid(format!("this node has no journal {id}"))
}

fn refused(id: JournalId) -> RuntimeError {
    RuntimeError::Invalid(format!("the journal {id} has another owner"))
}

fn rename(from: &Path, to: &Path) -> Result<(), JournalError> {
    std::fs::rename(from, to).map_err(|error| JournalError::io(from, &error))?;
    [to, from].into_iter().filter_map(Path::parent).try_for_each(files::sync_folder)
}

fn remove(folder: &Path) -> Result<(), JournalError> {
    let deleted = folder.with_extension(DELETED_ENDING);
    let _ = std::fs::remove_dir_all(&deleted);
    if folder.exists() {
        rename(folder, &deleted)?;
        std::fs::remove_dir_all(&deleted).map_err(|error| JournalError::io(folder, &error))?;
    }
    Ok(())
}

impl Copies {
    /// Finds the copies in a state folder. One that cannot be read does not stop the node.
    pub(super) fn open(data_dir: &Path, options: &JournalOptions) -> Self {
        let (folder, (held, listed)) = (data_dir.join(FOLDER_NAME), Default::default());
        let copies =
            Self { folder, reserve: RESERVE_BYTES + 2 * options.segment_bytes, held, listed };
        for name in copies.names().iter().filter(|name| name.ends_with(DELETED_ENDING)) {
            let _ = std::fs::remove_dir_all(copies.folder.join(name));
        }
        for id in copies.names().iter().filter_map(|name| JournalId::parse(name)) {
            if let Err(error) = copies.load(id) {
                tracing::error!(%id, %error, "the copy of a journal cannot be read: check the disk");
            }
        }
        copies
    }

    fn load(&self, id: JournalId) -> Result<(), RuntimeError> {
        let path = self.path(id);
        let folder = CopyFolder::open(&path)?;
        let owner =
            COPY_OWNER.try_read(&path, parse_json::<CopyOwner>).map_err(JournalError::from)?;
        if owner == Stored::Absent && folder.end() == Place::default() {
            // A process has ended while it made the copy.
            return Ok(remove(&path)?);
        }
        // With a corrupted or missing file, the copy belongs to the member that lists the journal.
        let owner = owner.intact().unwrap_or_default();
        let held = Held { folder, owner, is_orphan: false, open: None };
        self.held.lock().insert(id, Arc::new(Mutex::new(Some(held))));
        self.change(id, |_| Ok(()))
    }

    fn names(&self) -> Vec<String> {
        files::names(&self.folder).unwrap_or_default()
    }

    fn path(&self, id: JournalId) -> PathBuf {
        self.folder.join(id.to_string())
    }

    /// Runs work under the lock of a copy, which it may create or end.
    fn change<T>(
        &self,
        id: JournalId,
        work: impl FnOnce(&mut Option<Held>) -> Result<T, RuntimeError>,
    ) -> Result<T, RuntimeError> {
        let entry = self.held.lock().get(&id).cloned();
        let Some(entry) = entry else { return Err(absent(id)) };
        let mut held = entry.lock();
        let result = work(&mut held);
        self.relist(id, held.as_ref());
        result
    }

    fn relist(&self, id: JournalId, held: Option<&Held>) {
        let mut listed = self.listed.lock();
        listed.remove(&id);
        listed.extend(held.map(|Held { folder, owner, is_orphan, .. }| {
            let (end, is_complete) = (folder.end(), folder.is_complete());
            (id, CopyInfo { id, owner: owner.clone(), end, is_complete, is_orphan: *is_orphan })
        }));
    }

    /// Runs work on a copy that has this owner.
    fn of_owner<T>(
        &self,
        id: JournalId,
        owner: &CopyOwner,
        work: impl FnOnce(&mut Held) -> Result<T, JournalError>,
    ) -> Result<T, RuntimeError> {
        self.change(id, |held| {
            let held = held.as_mut().filter(|it| it.owner == *owner).ok_or_else(|| refused(id))?;
            Ok(work(held)?)
        })
    }

    /// Lists the copies.
    #[must_use]
    pub fn list(&self) -> Vec<CopyInfo> {
        self.listed.lock().values().cloned().collect()
    }

    /// Returns the copies that have frames which their owner lacks, each with its folder.
    #[must_use]
    pub fn aside(&self) -> Vec<(JournalId, String)> {
        let describe = |name: &String| {
            let id = JournalId::parse(name.split_once(ASIDE_MARK)?.0)?;
            Some((id, format!("{FOLDER_NAME}/{name}")))
        };
        self.names().iter().filter_map(describe).collect()
    }

    fn set_aside(&self, id: JournalId) -> Result<PathBuf, JournalError> {
        let now = verdict_supervision::clock::now().0;
        let aside = self.folder.join(format!("{id}{ASIDE_MARK}{now}"));
        tracing::error!(
            folder = %aside.display(),
            "a copy has records that its owner has lost: it is set aside, and no search finds them"
        );
        rename(&self.path(id), &aside).map(|()| aside)
    }

    fn write_owner(&self, id: JournalId, owner: &CopyOwner) -> Result<(), JournalError> {
        Ok(COPY_OWNER.write_json(&self.path(id), owner)?)
    }

    /// Begins a link, and creates the copy if there is none or the existing one is to be set aside.
    ///
    /// # Errors
    /// The copy has another owner, the key is not the journal's, or the disk fails.
    pub fn begin(
        &self,
        id: JournalId,
        owner: &CopyOwner,
        master: &[u8],
        set_aside: bool,
    ) -> Result<Holdings, RuntimeError> {
        {
            let mut held = self.held.lock();
            if held.len() >= COPIES_MAX && !held.contains_key(&id) {
                return Err(RuntimeError::Overloaded("the list of copies"));
            }
            held.entry(id).or_default();
        }
        self.change(id, |held| {
            if held.as_ref().is_some_and(|held| held.owner != *owner) {
                return Err(refused(id));
            }
            let aside = held.take_if(|_| set_aside).map(|_| self.set_aside(id)).transpose()?;
            let held = match held {
                Some(held) => {
                    CopyFolder::prepare(&self.path(id), id, master)?;
                    if !COPY_OWNER.path(&self.path(id)).exists() {
                        self.write_owner(id, owner)?;
                    }
                    // The owner is upgraded, or it could not have called.
                    COPY_OWNER.add_checksum(&self.path(id)).map_err(JournalError::from)?;
                    held
                }
                None => {
                    let mut folder = CopyFolder::create(&self.path(id), id, master)?;
                    aside.iter().try_for_each(|aside| folder.erase_as(aside))?;
                    self.write_owner(id, owner)?;
                    self.folder.parent().into_iter().try_for_each(files::sync_folder)?;
                    held.insert(Held { folder, owner: owner.clone(), is_orphan: false, open: None })
                }
            };
            held.is_orphan = false;
            Ok(held.folder.begin()?)
        })
    }

    /// Applies a push of a copy's owner.
    ///
    /// # Errors
    /// The copy has another owner, the link has ended, or the disk fails or is full.
    pub fn push(&self, id: JournalId, owner: &CopyOwner, push: Push) -> Result<(), RuntimeError> {
        self.of_owner(id, owner, |held| {
            held.open.take_if(|_| !push.is_empty());
            held.folder.apply(push, self.reserve)
        })
    }

    /// Reads the folder of a copy for its owner.
    ///
    /// # Errors
    /// The copy has another owner, or the disk fails.
    pub fn read<T>(
        &self,
        id: JournalId,
        owner: &CopyOwner,
        read: impl FnOnce(&CopyFolder) -> Result<T, JournalError>,
    ) -> Result<T, RuntimeError> {
        self.of_owner(id, owner, |held| read(&held.folder))
    }

    /// Checks that no file of a copy is gone.
    ///
    /// # Errors
    /// The copy has another owner meanwhile, or the disk fails.
    pub fn check_presence(&self, copy: &CopyInfo) -> Result<(), RuntimeError> {
        self.of_owner(copy.id, &copy.owner, |held| held.folder.check_presence())
    }

    /// Compares a file of a copy with its checksums. Returns its size if it is intact.
    ///
    /// # Errors
    /// The copy is gone, or the disk fails.
    pub fn check(&self, id: JournalId, name: &str) -> Result<u64, RuntimeError> {
        // Pushes wait only for a file that seems corrupted, as one does in the middle of a push.
        if let Some(bytes) = CopyFolder::read_intact(&self.path(id), name) {
            return Ok(bytes);
        }
        self.change(id, |held| {
            held.as_mut().ok_or_else(|| absent(id))?.folder.check(name)?;
            Ok(0)
        })
    }

    /// Deletes a copy for its owner, or sets it aside if it has frames after `end`.
    ///
    /// # Errors
    /// The copy has another owner, or the disk fails.
    pub fn delete(&self, id: JournalId, owner: &CopyOwner, end: Place) -> Result<(), RuntimeError> {
        self.change(id, |held| {
            let gone = held.take_if(|held| held.owner == *owner).ok_or_else(|| refused(id))?;
            match gone.folder.end() > end {
                true => Ok(self.set_aside(id).map(drop)?),
                false => Ok(remove(&self.path(id))?),
            }
        })
    }

    /// Gives a copy whose owner no longer writes the journal to its heir, or marks it as an orphan.
    ///
    /// # Errors
    /// The copy has another owner meanwhile, or the disk fails.
    pub fn pass_on(&self, copy: &CopyInfo, heir: Option<CopyOwner>) -> Result<(), RuntimeError> {
        self.of_owner(copy.id, &copy.owner, |held| {
            held.is_orphan = heir.is_none();
            if let Some(heir) = heir {
                self.write_owner(copy.id, &heir)?;
                held.owner = heir;
            }
            Ok(())
        })
    }

    /// Reads the folder of an orphan.
    ///
    /// # Errors
    /// The journal has an owner, as far as this node knows, or the disk fails.
    pub fn read_orphan<T>(
        &self,
        id: JournalId,
        read: impl FnOnce(&CopyFolder) -> Result<T, JournalError>,
    ) -> Result<T, RuntimeError> {
        self.change(id, |held| {
            let held = held.as_ref().filter(|held| held.is_orphan).ok_or_else(|| refused(id))?;
            Ok(read(&held.folder)?)
        })
    }

    /// Adds a piece of another copy.
    ///
    /// # Errors
    /// The copy has another owner meanwhile, or the disk fails or is full.
    pub fn add(&self, copy: &CopyInfo, piece: Piece) -> Result<(), RuntimeError> {
        self.of_owner(copy.id, &copy.owner, |held| {
            held.open = None;
            held.folder.write(vec![piece], self.reserve)
        })
    }

    /// Erases a unit in every copy, also in those that are set aside. Returns whether one had a key.
    pub(crate) fn erase(
        &self,
        unit: &str,
        id: Option<UnitId>,
        ordered: Option<TimestampMs>,
    ) -> Result<bool, RuntimeError> {
        let erase = |held: &mut Option<Held>| {
            let Some(held) = held else { return Ok(false) };
            let found = held.folder.erase(unit, id, ordered);
            // The overlay may have outcomes of the unit, so only present readers keep it.
            held.open.take().iter().try_for_each(Journal::apply_erasure_notes)?;
            Ok(found?)
        };
        let journals: Vec<JournalId> = self.held.lock().keys().copied().collect();
        let mut results: Vec<_> = journals.iter().map(|it| self.change(*it, erase)).collect();
        for name in self.names() {
            let folder = self.folder.join(&name);
            let is_held = JournalId::parse(&name).is_some_and(|it| journals.contains(&it));
            if !is_held && folder.join("keys/units").exists() {
                let note = ErasureNote::new(&folder, unit, id, ordered);
                let erased = note.and_then(|note| erase_in_folder(&folder, &[note]));
                results.push(erased.map_err(Into::into));
            }
        }
        results.into_iter().try_fold(false, |found, result| Ok(found | result?))
    }
}

impl KeptJournals {
    /// Returns any journal of this node, and opens it if it is a copy. Blocking.
    pub fn find(&self, id: JournalId) -> Result<Journal, RuntimeError> {
        let owned = || self.owned().into_iter().find(|it| it.id() == id).ok_or_else(|| absent(id));
        owned().or_else(|_| {
            self.copies.change(id, |held| {
                // The copy may have been inherited meanwhile.
                let Some(held) = held else { return owned() };
                if held.open.is_none() && held.folder.is_complete() {
                    // The opening would pass over a corrupted frame of a plain segment.
                    let names = held.folder.checked_names()?;
                    let mut plain = names.iter().filter(|name| name.ends_with(".vj"));
                    plain.try_for_each(|name| held.folder.check(name))?;
                    if !held.folder.is_complete() {
                        let detail = format!("the copy of the journal {id} is corrupted");
                        let code = verdict_config::Code::StateDamaged;
                        return Err(RuntimeError::Journal { code, detail, retryable: true });
                    }
                }
                let open = || self.open_other(FOLDER_NAME, id, JournalRole::Copy);
                let journal = held.open.take().map_or_else(open, Ok)?;
                Ok(held.open.insert(journal).clone())
            })
        })
    }

    /// Makes a copy a journal that this node writes. Blocking.
    pub fn inherit(&self, copy: &CopyInfo) -> Result<(), RuntimeError> {
        let (id, inherited) = (copy.id, self.data_dir.join(INHERITED_FOLDER));
        self.copies.change(id, |entry| {
            let held =
                entry.as_mut().filter(|it| it.owner == copy.owner).ok_or_else(|| refused(id))?;
            let (open, started) = (held.open.take(), Instant::now());
            while open.as_ref().is_some_and(Journal::is_shared) && started.elapsed() < READERS_WAIT
            {
                std::thread::sleep(Duration::from_millis(5));
            }
            held.folder.end_link()?;
            files::make_folder(&inherited)?;
            files::sync_folder(&self.data_dir)?;
            let (from, to) = (self.copies.path(id), inherited.join(id.to_string()));
            rename(&from, &to)?;
            if let Err(error) = self.open_inherited(id) {
                rename(&to, &from)?;
                return Err(error.into());
            }
            *entry = None;
            Ok(())
        })
    }
}
