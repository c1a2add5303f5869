//! The table of small state files: where each one is, how it is checked, and what its corruption causes.
//!
//! `docs/internals/formats.md` shows the same table, and a test compares the two.

use crate::state_file::{Check, OnDamage, Replication, StateFile};

/// The limit of files whose size does not depend on the traffic or the catalogue.
const FIXED_BYTES_MAX: u64 = 1 << 20;
const GROWING_BYTES_MAX: u64 = 1 << 30;

/// Describes a file whose corruption stops the node.
const fn essential(folder: &'static str, name: &'static str) -> StateFile {
    StateFile {
        folder,
        name,
        version: 1,
        bytes_max: FIXED_BYTES_MAX,
        check: Check::Json,
        on_damage: OnDamage::Stop,
        replication: Replication::Local,
    }
}

/// Describes a file without which the node can continue.
const fn recoverable(
    folder: &'static str,
    name: &'static str,
    check: Check,
    effect: &'static str,
) -> StateFile {
    StateFile {
        bytes_max: GROWING_BYTES_MAX,
        check,
        on_damage: OnDamage::Continue(effect),
        ..essential(folder, name)
    }
}

/// Defines the constants together with their list, so that no file escapes the tests.
macro_rules! table {
    ($($(#[$doc:meta])* $name:ident = $file:expr;)*) => {
        $($(#[$doc])* pub const $name: StateFile = $file;)*

        /// All rows.
        pub const ALL: &[StateFile] = &[$($name),*];
    };
}

table! {
    /// The layout of the log's folder.
    RAFT_FORMAT = StateFile {
        version: 2,
        check: Check::Text,
        ..essential("raft", "format")
    };

    /// The cluster and the node that the log belongs to.
    RAFT_IDENTITY = essential("raft", "identity");

    /// The nodes to follow until the log names the voters.
    RAFT_TRUST = essential("raft", "trust");

    /// The time of the last run.
    RAFT_CLOCK = recoverable("raft", "clock", Check::Text,
        "the node checks its clock without the time of its last run");

    /// The node's id, key and certificates.
    IDENTITY = StateFile {
        version: 3,
        ..essential("identity", "identity.json")
    };

    /// The voters that admitted the node, until it has a log.
    VOTERS = essential("identity", "voters.json");

    /// The node that may found the cluster, until it is formed.
    FORMING = recoverable("identity", "forming.json", Check::Json,
        "the node chooses a founder again");

    /// The layout of the journal's folder.
    JOURNAL_FORMAT = StateFile {
        version: 2,
        check: Check::Text,
        replication: Replication::CopyAndBackup,
        ..essential("journal", "format")
    };

    /// The days and indexes of flows, holds, and what has expired.
    RETENTION = StateFile {
        replication: Replication::CopyAndBackup,
        ..recoverable("journal", "retention", Check::Crc32,
            "records of deleted flows stay for journal.retention_days")
    };

    /// The segments that retention has dropped.
    DROPPED = StateFile {
        replication: Replication::Copy,
        ..recoverable("journal", "dropped", Check::Text,
            "this start does not detect a missing segment")
    };

    /// The synced length of the newest segment.
    SEGMENT_MARK = recoverable("journal", "mark", Check::Crc32,
        "this start does not detect a truncated segment");

    /// The synced length of the keys of units.
    KEYS_MARK = recoverable("journal", "mark.keys", Check::Crc32,
        "this start does not detect truncated keys");

    /// The position up to which events of experiments are delivered.
    RELEASED = recoverable("journal", "released", Check::Crc32,
        "the count of dropped events starts at 0 again");

    /// The parts that wait for a repair or are lost.
    REPAIRS = recoverable("journal", "repairs", Check::Crc32,
        "corrupted parts are repaired only when a check finds them again");

    /// The epoch of the last run.
    WINDOWS_EPOCH = recoverable("journal", "windows.epoch", Check::Text,
        "members cannot detect that this start is from an old snapshot");

    /// The file's own time of creation, which a copy does not keep.
    WINDOWS_ORIGINAL = recoverable("journal", "windows.original", Check::Text,
        "this start does not detect a copied folder");

    /// The time until which events are lost; if empty, until the next start.
    WINDOWS_LOST = recoverable("journal", "windows.lost", Check::Text,
        "decisions say windows_partial until the windows are full again");

    /// The segment before which windows were backfilled after a lost checkpoint.
    WINDOWS_REFILLED = recoverable("journal", "windows.refilled", Check::Text,
        "decisions say windows_partial until the windows are full again");

    /// The start of each window, until the node has the window key.
    WINDOWS_SINCE = recoverable("journal", "windows.since", Check::VersionedJson,
        "decisions say windows_partial until the windows are full again");

    /// The parts of the journal that each window did not count.
    WINDOWS_GAPS = recoverable("journal", "windows.gaps", Check::VersionedJson,
        "the backfill reads the journal again");

    /// The checksum of a checkpoint, and the names of its evicted series.
    WINDOWS_EVICTED = recoverable("journal", "windows.evicted", Check::Crc32,
        "after an eviction, more decisions say windows_partial");

    /// The removed members.
    WINDOWS_DEPARTURES = recoverable("journal", "windows.departures", Check::VersionedJson,
        "decisions say windows_partial while a window may hold a removed member's events");

    /// The offset from which frames may have entries for Valkey.
    WINDOWS_VALKEY = recoverable("journal", "windows.valkey", Check::Text,
        "an empty Valkey is filled from the start of the journal");

    /// The journal's end at each recent start, for the cursors in Valkey.
    WINDOWS_STARTS = recoverable("journal", "windows.starts", Check::Crc32,
        "cursors in Valkey are checked only against this start");

    /// The highest offsets of other journals that the node has seen in Valkey.
    WINDOWS_SEEN = recoverable("journal", "windows.seen", Check::Crc32,
        "an earlier loss in Valkey of an absent member's events gives only windows_partial");

    /// The times at which unlisted objects of the archive are deleted.
    ARCHIVE_DUE = recoverable("journal", "archive.due", Check::Json,
        "unlisted objects stay in the archive for another 30 days");

    /// The definition of a rollout's tally.
    ROLLOUT_PLAN = recoverable("journal/evidence", "*.plan", Check::Crc32,
        "the node cannot recount the evidence of that rollout");

    /// The checkpoint of a rollout's tally.
    ROLLOUT_TALLY = recoverable("journal/evidence", "*.tally", Check::Crc32,
        "the tally is counted again from the journal");

    /// The cursors up to which outcomes of units are copied.
    LABEL_CURSORS = recoverable("journal/evidence", "copies", Check::Crc32,
        "the node fetches the outcomes of units again");

    /// The member whose journal a copy holds.
    COPY_OWNER = recoverable("copies/*", "owner", Check::Json,
        "the copy belongs to the member that lists the journal");

    /// The events that the rows of experiments contain.
    ROWS_LEDGER = recoverable("rows", "ledger", Check::Sha256,
        "the node merges the other copies of the rows again");

    /// The time at which the folder proved to be an old snapshot, until the loss is listed.
    OLD_SNAPSHOT = recoverable("", "old-snapshot", Check::Text,
        "the loss is listed with the present time");

    /// The archive's folder, once it was in use.
    ARCHIVE_FOLDER = recoverable("", "archive.folder", Check::Text,
        "this start does not detect that the archive's disk is missing");

    /// The keys that present and former secrets have given for backups.
    BACKUP_WRAPPING = recoverable("", "backup.wrapping", Check::Crc32,
        "backups from before a change of the secret at this start need the former secret");

    /// The keys of the settings that sent labels before the upgrade, without stating that scope.
    LABEL_KEYS = recoverable("", "keys.labels", Check::Crc32,
        "older keys of the settings send labels only with labels = true");

    /// The last state on which the catalogue and its folder agreed.
    FOLDER_SYNC = recoverable("", "catalogue-folder.json", Check::Json,
        "the folder is compared with the catalogue as at the first start");
}
