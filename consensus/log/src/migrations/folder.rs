//! The migration of the files that a node alone owns, at its start: each small state file gets a checksum.
//!
//! Each step replaces one file atomically, and readers take both forms. So a crash loses nothing, and the
//! next start repeats the steps. The replicas in `copies/` belong to other members, and stay as they are.

use std::fs;
use std::path::{Path, PathBuf};

use verdict_disk::state_files::{ALL, IDENTITY, JOURNAL_FORMAT, RAFT_FORMAT, WINDOWS_ORIGINAL};
use verdict_disk::{Check, StateFile};

use crate::error::LogError;
use crate::peers::StoredIdentity;
use crate::raft::folder::RAFT;
use crate::state_folder::Folder;

/// One atomic write.
enum Step<'a> {
    /// The new format of the identity. Earlier releases read this file first, and then refuse the folder.
    Identity(StoredIdentity, PathBuf),
    Checksum(&'static StateFile, PathBuf),
    /// The new format of the log's folder, which ends the migration.
    Finish(&'a Folder),
}

/// Migrates the state folder of an earlier release. Only the start of a node may call it, because that
/// release cannot use the folder afterwards.
///
/// # Errors
/// The folder is in use, corrupted or newer than the program, or the disk fails.
pub fn migrate_state_folder(data_dir: &Path) -> Result<(), LogError> {
    // A node without a log has not finished its join, and writes its files again.
    let log_path = data_dir.join(RAFT_FORMAT.folder);
    if !RAFT_FORMAT.path(&log_path).exists() {
        return Ok(());
    }

    // The lock proves that no earlier release still runs on the folder.
    let log = Folder::open(&log_path, RAFT)?;
    for step in plan(data_dir, &log)? {
        step.run()?;
    }
    Ok(())
}

fn plan<'a>(data_dir: &Path, log: &'a Folder) -> Result<Vec<Step<'a>>, LogError> {
    let identity_folder = data_dir.join(IDENTITY.folder);
    let identity = StoredIdentity::load(&identity_folder)?;
    let Some(identity) = identity.filter(|_| log.is_outdated) else { return Ok(Vec::new()) };

    let inherited = fs::read_dir(data_dir.join("inherited")).into_iter().flatten().flatten();
    let inherited: Vec<PathBuf> = inherited.map(|journal| journal.path()).collect();

    let mut steps = vec![Step::Identity(identity, identity_folder)];
    for file in ALL.iter().filter(|file| needs_checksum(file)) {
        steps.push(Step::Checksum(file, data_dir.join(file.folder)));
        if file.folder == JOURNAL_FORMAT.folder {
            steps.extend(inherited.iter().map(|journal| Step::Checksum(file, journal.clone())));
        }
    }
    steps.push(Step::Finish(log));
    Ok(steps)
}

fn needs_checksum(file: &StateFile) -> bool {
    let had_checksum = matches!(file.check, Check::Crc32 | Check::Sha256);
    let is_in_replica = file.folder.contains('*');
    // `windows.original` has its own time of creation, so a new file would look like a copied folder.
    // Each start writes it again.
    let has_own_step = [IDENTITY, RAFT_FORMAT, WINDOWS_ORIGINAL].contains(file);

    !(had_checksum || is_in_replica || has_own_step)
}

impl Step<'_> {
    fn run(&self) -> Result<(), LogError> {
        match self {
            Self::Identity(identity, folder) => identity.save(folder),
            Self::Checksum(file, folder) => Ok(file.add_checksum(folder)?),
            Self::Finish(log) => {
                log.finish_new()?;
                tracing::info!("the state folder is migrated: earlier releases cannot use it");
                Ok(())
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::Code;
    use verdict_disk::state_files::{COPY_OWNER, DROPPED, RAFT_TRUST};

    use super::*;
    use crate::peers::NodeKey;

    /// A file as an earlier release wrote it.
    struct OldFile {
        file: &'static StateFile,
        folder: PathBuf,
        body: Vec<u8>,
    }

    impl OldFile {
        fn bytes(&self) -> Vec<u8> {
            fs::read(self.file.path(&self.folder)).unwrap()
        }
    }

    fn write_old_folder(data_dir: &Path, identity: &StoredIdentity) -> Vec<OldFile> {
        let unchecked =
            ALL.iter().filter(|file| !matches!(file.check, Check::Crc32 | Check::Sha256));
        let own = unchecked.map(|file| (file, file.folder.replace('*', "7")));

        let mut files = Vec::new();
        for (file, folder) in own.chain([(&DROPPED, "inherited/9".to_owned())]) {
            let body = match file.check {
                _ if *file == RAFT_FORMAT => b"verdict raft 1\n".to_vec(),
                _ if *file == IDENTITY => serde_json::to_vec_pretty(identity).unwrap(),
                Check::Text => b"17 19".to_vec(),
                _ => br#"{"version":1,"count":17}"#.to_vec(),
            };
            let folder = data_dir.join(folder);
            fs::create_dir_all(&folder).unwrap();
            fs::write(file.path(&folder), &body).unwrap();
            files.push(OldFile { file, folder, body });
        }
        files
    }

    fn old_identity() -> StoredIdentity {
        StoredIdentity { format: 1, ..StoredIdentity::joining(&NodeKey::generate().unwrap()) }
    }

    /// Asserts that all files have their content, and that an earlier release refuses a changed folder.
    fn assert_whole(data_dir: &Path, files: &[OldFile], identity: &StoredIdentity) {
        let stored = StoredIdentity::load(&data_dir.join(IDENTITY.folder)).unwrap().unwrap();
        let is_changed = files.iter().any(|old| old.bytes() != old.body);
        assert_eq!(stored.format, if is_changed { 3 } else { 1 });
        assert_eq!(StoredIdentity { format: 1, ..stored }, *identity);

        for old in files.iter().filter(|old| ![IDENTITY, RAFT_FORMAT].contains(old.file)) {
            assert_eq!(*old.file.decode(&old.bytes()).unwrap(), *old.body, "{}", old.file.name);
        }
    }

    #[test]
    fn a_crash_at_any_step_loses_nothing_and_the_next_start_finishes() {
        let identity = old_identity();

        for done in 0.. {
            let data_dir = tempfile::tempdir().unwrap();
            let data_dir = data_dir.path();
            let files = write_old_folder(data_dir, &identity);

            let log = Folder::open(&data_dir.join("raft"), RAFT).unwrap();
            let steps = plan(data_dir, &log).unwrap();
            let is_last = done == steps.len();
            steps[..done].iter().for_each(|step| step.run().unwrap());
            drop(steps);
            drop(log);

            // A step that is cut off leaves a part of its temporary file.
            for old in &files {
                fs::write(old.file.path(&old.folder).with_added_extension("tmp"), "crc").unwrap();
            }
            assert_whole(data_dir, &files, &identity);

            migrate_state_folder(data_dir).unwrap();
            assert_whole(data_dir, &files, &identity);
            for old in &files {
                let stays = [COPY_OWNER, WINDOWS_ORIGINAL].contains(old.file);
                assert_eq!(old.bytes() == old.body, stays, "{} after {done} steps", old.file.name);
            }

            if is_last {
                break;
            }
        }
    }

    #[test]
    fn a_folder_in_use_stays_untouched() {
        let data_dir = tempfile::tempdir().unwrap();
        let files = write_old_folder(data_dir.path(), &old_identity());
        let _running = Folder::open(&data_dir.path().join("raft"), RAFT).unwrap();

        assert_eq!(migrate_state_folder(data_dir.path()).unwrap_err().code(), Code::StateLocked);
        assert!(files.iter().all(|old| old.bytes() == old.body));
    }

    #[test]
    fn a_corrupted_file_gets_no_checksum() {
        let data_dir = tempfile::tempdir().unwrap();
        write_old_folder(data_dir.path(), &old_identity());
        let path = RAFT_TRUST.path(&data_dir.path().join("raft"));
        fs::write(&path, "{").unwrap();

        migrate_state_folder(data_dir.path()).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"{");
    }
}
