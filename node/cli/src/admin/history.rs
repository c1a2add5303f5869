//! The commands `verdict admin log`, `history`, `diff` and `rollback`.

pub mod audit;
mod export;
mod seal;
pub mod verify;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::time::Duration;

use clap::{Args, Subcommand};
use serde::Serialize;
use serde_json::{Value as Json, json};
use verdict_api::{
    DIFFERENCES, DifferenceParameters, HISTORY, HistoryEntry, HistoryFilter, ObjectReference,
    Operation, ROLLBACK, RevisionDifferences, RollbackRequest,
};
use verdict_config::ObjectKind;
use verdict_config::definition::{AUTOMATION_FREEZE_NAME, SESSION_PREFIX, is_cluster_author};

use super::changes::{self, WriteArgs};
use crate::client::{Client, Sent};
use crate::objects::overwrites;
use crate::output::{FAINT, GOOD, HEAD, Output, as_text};
use crate::{CommandResult, EXIT_OK, Failure};

/// Interval between requests for new entries.
const FOLLOW_INTERVAL: Duration = Duration::from_millis(500);
/// Maximum number of entries per request.
const PAGE_ENTRIES: u32 = 200;
/// Maximum number of pages in which `rollback --last` looks for a person's change.
const SEARCHED_PAGES_MAX: usize = 500;

/// Help of `log`.
pub const LOG_HELP: &str = "Examples:\n  \
    verdict admin log --follow\n  \
    verdict admin log --verify\n  \
    verdict admin log --export audit.jsonl\n  \
    verdict admin log --verify audit.jsonl";

/// Help of `rollback`.
pub const ROLLBACK_HELP: &str = "Examples:\n  \
    verdict admin rollback --last\n  \
    verdict admin rollback --to 41 --why \"false positives\"\n  \
    verdict admin rollback --to 41 --object rule_set/merchant_risk --object flag/new-checkout\n  \
    Example of looking first: verdict admin rollback --last --dry-run";

/// Arguments of `log`.
#[derive(Debug, Args)]
pub struct LogArgs {
    /// Keep showing new changes.
    #[arg(long)]
    follow: bool,
    /// Write all entries with their chain and the retained values to a file: one JSON object a line,
    /// newest first.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["follow", "limit"])]
    export: Option<PathBuf>,
    /// Verify the hash chain on every member, or offline in an exported file. An error gives
    /// the exit status 3.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["follow", "limit", "export"])]
    verify: Option<Option<PathBuf>>,
    /// The exported file for --verify.
    #[arg(long, value_name = "FILE", requires = "verify")]
    file: Option<PathBuf>,
    /// Show only reads of sensitive fields, exports, backups and erasures.
    #[arg(long, conflicts_with_all = ["follow", "export", "verify"])]
    accesses: bool,
    /// Show the changes before this revision.
    #[arg(long, value_name = "REVISION", conflicts_with_all = ["follow", "export", "verify", "accesses"])]
    before: Option<u64>,
    /// Number of entries.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
}

impl LogArgs {
    /// Returns the file to verify, if that is the command.
    pub fn file_to_verify(&self) -> Option<&Path> {
        self.verify.as_ref()?.as_deref().or(self.file.as_deref())
    }
}

/// Arguments of `history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// Kind of the objects.
    #[arg(value_name = "KIND", value_parser = kind)]
    kind: ObjectKind,
    /// Name of the object; default: all of the kind.
    #[arg(value_name = "NAME")]
    name: Option<String>,
    /// Show the changes before this revision.
    #[arg(long, value_name = "REVISION")]
    before: Option<u64>,
    /// Number of entries.
    #[arg(long, value_name = "N", default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
}

/// Arguments of `diff`.
#[derive(Debug, Args)]
pub struct DiffArgs {
    /// The older revision.
    #[arg(value_name = "FROM")]
    from: u64,
    /// The newer revision; default: the current one.
    #[arg(value_name = "TO")]
    to: Option<u64>,
}

/// Arguments of `rollback`.
#[derive(Debug, Args)]
#[group(id = "what", required = true, multiple = false, args = ["to", "last"])]
#[command(subcommand_negates_reqs = true)]
pub struct RollbackArgs {
    #[command(subcommand)]
    command: Option<RollbackCommand>,
    /// Revision to restore.
    #[arg(long, value_name = "REVISION")]
    to: Option<u64>,
    /// Undo a person's last change set by restoring the previous state of its objects. It skips the
    /// work of publishers and reviewers in lists, freezes and holds. A revoked key needs --object.
    #[arg(long)]
    last: bool,
    /// Restore only these objects, as KIND/NAME; default: all. A publisher's list returns to an older
    /// edition only if you name it. Only a named object can lose retention, `sensitive`, monitoring or
    /// a kill switch.
    #[arg(long = "object", value_name = "KIND/NAME", value_parser = object_name)]
    objects: Vec<ObjectReference>,
    /// Let the named objects too keep their retention, `sensitive`, monitoring and kill switch.
    #[arg(long, requires = "objects")]
    keep_protections: bool,
    #[command(flatten)]
    write: WriteArgs,
}

impl RollbackArgs {
    /// Returns the arguments of `verify`, if that is the command.
    pub fn verify(&self) -> Result<Option<&verify::VerifyArgs>, Failure> {
        let Some(RollbackCommand::Verify(arguments)) = &self.command else { return Ok(None) };
        // The parser's own rule would also refuse global options before `verify`.
        if self.to.is_some() || self.last || !self.objects.is_empty() {
            return Err(Failure::new(
                "verify restores nothing: leave out --to, --last and --object",
            ));
        }
        Ok(Some(arguments))
    }
}

/// Commands below `rollback`.
#[derive(Debug, Subcommand)]
enum RollbackCommand {
    /// Compute an automatic rollback again from the evidence in its entry.
    #[command(after_help = verify::HELP)]
    Verify(verify::VerifyArgs),
}

/// Parses a kind.
fn kind(text: &str) -> Result<ObjectKind, String> {
    text.parse().map_err(|fault: verdict_config::Fault| fault.message)
}

/// Parses an object's kind and name.
fn object_name(text: &str) -> Result<ObjectReference, String> {
    let (kind, name) = text.split_once('/').ok_or("expected KIND/NAME, like flag/new-checkout")?;
    Ok(ObjectReference { kind: self::kind(kind)?, name: name.to_owned() })
}

/// A page of the history, whose entries are printed as the node sent them.
#[derive(Serialize)]
struct Entries {
    entries: Vec<Sent<HistoryEntry>>,
}

/// Reads a page. A few long lists fill a response of the admin port, so only JSON gets the values.
fn read_page(
    client: &mut dyn Client,
    filter: &HistoryFilter,
) -> Result<export::Page<Sent<HistoryEntry>>, Failure> {
    client.call(&HISTORY.call(filter))?.read()
}

/// Returns the changes before a revision. A page of a long history may be short, so it reads on.
fn search(
    client: &mut dyn Client,
    (kind, name): (Option<ObjectKind>, Option<String>),
    before: Option<u64>,
    limit: u32,
    output: &Output,
) -> Result<Vec<Sent<HistoryEntry>>, Failure> {
    let cursor = before.map(|revision| format!("{revision}.0"));
    let mut filter =
        HistoryFilter { kind, name, cursor, limit: None, bodies: Some(output.is_json()) };

    let mut found = Vec::new();
    loop {
        filter.limit = Some(u64::from(limit) - found.len() as u64);
        let page = read_page(client, &filter)?;
        found.extend(page.entries);
        filter.cursor = page.next;
        if filter.cursor.is_none() || found.len() >= limit as usize {
            return Ok(found);
        }
    }
}

/// Shows the audit.
pub fn log(arguments: &LogArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    if let Some(path) = &arguments.export {
        return export::run(path, client, output);
    }
    if arguments.verify.is_some() {
        return audit::verify_cluster(client, output);
    }
    let (mut limit, mut last_revision, mut last_position) = (arguments.limit, 0, None);
    let mut has_accesses = arguments.before.is_none() && !(arguments.follow && output.is_json());
    // With `--follow` it runs until the user interrupts it.
    loop {
        let (mut changes, mut accesses) = (Vec::new(), Vec::new());
        if arguments.accesses {
            accesses = audit::accesses(client, limit, true)?;
        } else {
            changes = search(client, (None, None), arguments.before, limit, output)?;
            match has_accesses.then(|| audit::accesses(client, limit, false)) {
                None => {}
                Some(Ok(found)) => accesses = found,
                Some(Err(Failure::Failed(text))) if audit::is_unavailable(&text) => {
                    has_accesses = false;
                }
                Some(Err(_)) => output.warn("accesses are left out: --accesses shows the cause"),
            }
        }
        if output.is_json() && !arguments.follow {
            output.json(&json!({ "entries": changes, "accesses": accesses }));
            return Ok(EXIT_OK);
        }
        changes.retain(|entry| entry.revision > last_revision);
        accesses.retain(|access| access["position"].as_u64() > last_position);
        last_revision = last_revision.max(revision_of(changes.first()));
        last_position = accesses.first().map_or(last_position, |it| it["position"].as_u64());
        // The newest entry comes last, because `--follow` adds later ones below it.
        changes.reverse();
        show_entries(&changes, accesses, output);
        if !arguments.follow {
            return Ok(EXIT_OK);
        }
        limit = PAGE_ENTRIES;
        std::thread::sleep(FOLLOW_INTERVAL);
    }
}

fn revision_of(entry: Option<&Sent<HistoryEntry>>) -> u64 {
    entry.map_or(0, |entry| entry.revision)
}

/// Prints changes, which come oldest first, with the accesses between them, which come newest first.
fn show_entries(entries: &[Sent<HistoryEntry>], mut accesses: Vec<Json>, output: &Output) {
    if output.is_json() {
        entries.iter().for_each(|entry| output.json(entry));
        return;
    }
    let mut seen = BTreeSet::new();
    for entry in entries {
        let is_older = |access: &mut Json| access["revision"].as_u64() < Some(entry.revision);
        while let Some(access) = accesses.pop_if(is_older) {
            audit::show_access(&access, output);
        }
        if seen.insert(entry.revision) {
            // A node's own change has no address.
            let address = entry.address.as_ref().map(|address| format!(" from {address}"));
            output.line(format!(
                "{} {} by {}{}  {}",
                output.styled(HEAD, &format!("revision {}", entry.revision)),
                entry.at,
                output.styled(GOOD, &entry.author),
                address.unwrap_or_default(),
                entry.why,
            ));
            let (index, id) = (entry.log_index, &entry.request_id);
            output.print(output.styled(FAINT, &format!("  log index {index}, request {id}")));
        }
        output.print(format!("  {} {} {}", as_text(&entry.op), entry.kind, entry.name));
    }
    accesses.iter().rev().for_each(|access| audit::show_access(access, output));
}

/// Shows the history of an object.
pub fn history(arguments: &HistoryArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let HistoryArgs { kind, name, before, limit } = arguments;
    let found = search(client, (Some(*kind), name.clone()), *before, *limit, output)?;
    if output.is_json() {
        output.json(&Entries { entries: found });
        return Ok(EXIT_OK);
    }
    let rows = found.iter().map(|entry| {
        vec![
            entry.revision.to_string(),
            entry.at.to_string(),
            entry.author.clone(),
            as_text(&entry.address),
            as_text(&entry.op),
            entry.name.clone(),
            entry.why.clone(),
        ]
    });
    output.table(&["revision", "at", "author", "from", "op", "name", "why"], rows.collect());
    Ok(EXIT_OK)
}

/// Shows the differences between two revisions.
pub fn diff(arguments: &DiffArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let request =
        DIFFERENCES.call(&DifferenceParameters { from: arguments.from, to: arguments.to });
    client.call(&request)?.show(output, |found| show_differences(&found, output))
}

fn show_differences(found: &RevisionDifferences, output: &Output) {
    let RevisionDifferences { from, to, differences, left_out } = found;
    for difference in differences {
        let before = difference.before.as_ref().map(|object| &object.body);
        let after = difference.after.as_ref().map(|object| &object.body);
        changes::show_difference(difference.kind, &difference.name, before, after, output);
    }
    if *left_out > 0 {
        output.print(format!("{left_out} more objects differ."));
    }
    if differences.is_empty() {
        output.print(format!("Revisions {from} and {to} say the same."));
    }
}

/// Restores an older state.
pub fn rollback(
    arguments: &RollbackArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let (to_revision, objects) = match arguments.to {
        Some(to) => (to, arguments.objects.clone()),
        None => last_change(client, &arguments.objects, output)?,
    };
    let is_chosen_by_last = arguments.objects.is_empty() && !objects.is_empty();

    let why = arguments.write.why.clone();
    let request = ROLLBACK.call(&()).body(&RollbackRequest {
        request_id: changes::request_id(),
        why: why.unwrap_or_else(|| format!("rollback to revision {to_revision}")),
        dry_run: arguments.write.dry_run,
        to_revision,
        objects,
        keep_protections: arguments.keep_protections || is_chosen_by_last,
    });
    let response = client.call(&request)?;
    let status = changes::show_applied(&response, output)?;

    if let Ok(done) = changes::read_change(&response) {
        overwrites::name_undone(client, done, to_revision, output);
    }
    Ok(status)
}

/// Returns the objects of a person's last change set, and the revision before it.
fn last_change(
    client: &mut dyn Client,
    only: &[ObjectReference],
    output: &Output,
) -> Result<(u64, Vec<ObjectReference>), Failure> {
    let found = read_past_last_change(client, only)?;
    let (before, objects) = choose_last_change(&found, only)?;

    for list in skipped_lists(&found, before + 1, only) {
        output.note(format!("The list {list} keeps the changes of its publisher or reviewers."));
    }
    Ok((before, objects))
}

/// Reads the history up to the revision before a person's last change. Thousands of blocks may follow it.
fn read_past_last_change(
    client: &mut dyn Client,
    only: &[ObjectReference],
) -> Result<Vec<Sent<HistoryEntry>>, Failure> {
    let mut found: Vec<Sent<HistoryEntry>> = Vec::new();
    let mut filter = HistoryFilter {
        limit: Some(PAGE_ENTRIES.into()),
        bodies: Some(false),
        ..Default::default()
    };
    for _ in 0..SEARCHED_PAGES_MAX {
        let page = read_page(client, &filter)?;
        found.extend(page.entries);
        filter.cursor = page.next;

        let last = revision_of(found.iter().find(|entry| is_candidate(entry, only)));
        if filter.cursor.is_none() || revision_of(found.last()) < last {
            break;
        }
    }
    Ok(found)
}

/// Chooses among entries of the history, newest first. Changes that nodes make by themselves are
/// passed over: undoing the first operator's enrolment would lock that operator out.
///
/// A rollback is rejected, because undoing it would silently bring back the change that it undid.
/// The revision before comes from the history too, because a restored cluster skips revisions.
fn choose_last_change(
    found: &[Sent<HistoryEntry>],
    only: &[ObjectReference],
) -> Result<(u64, Vec<ObjectReference>), Failure> {
    let last = revision_of(found.iter().find(|entry| is_candidate(entry, only)));
    if last == 0 {
        return Err(Failure::new("nobody has changed anything lately: name a revision with --to"));
    }
    let touched = found.iter().filter(|entry| revision_of(Some(entry)) == last);
    if let Some(restored) = touched.clone().find_map(|entry| entry.restores) {
        return Err(Failure::new(format!(
            "the last change, revision {last}, is a rollback to revision {restored}, and undoing it \
             would bring back what it undid: name the revision to restore with --to"
        )));
    }
    if only.is_empty()
        && let Some(key) = touched.clone().find(|entry| is_revocation(entry))
    {
        return Err(Failure::new(format!(
            "the last change, revision {last}, revoked the key {name}: to accept that key again, add \
             --object key/{name}. To undo an earlier change, name the revision before it with --to",
            name = key.name
        )));
    }

    // The name of a list would ask for its older edition.
    let skipped = skipped_lists(found, last, only);
    let mut objects = Vec::new();
    for entry in touched.filter(|entry| is_undoable(entry)) {
        let object = ObjectReference { kind: entry.kind, name: entry.name.clone() };
        let is_skipped = entry.kind == ObjectKind::List && skipped.contains(entry.name.as_str());
        if (only.is_empty() && !is_skipped) || only.contains(&object) {
            objects.push(object);
        }
    }
    if objects.is_empty() && only.is_empty() {
        return Err(Failure::new(format!(
            "the last change, revision {last}, touched only lists whose entries have changed since: \
             name the revision before it with --to, which keeps these entries"
        )));
    }
    if objects.is_empty() {
        return Err(Failure::new(format!(
            "the last change, revision {last}, touched none of them"
        )));
    }
    let before = found.iter().map(|entry| revision_of(Some(entry))).find(|older| *older < last);
    Ok((before.unwrap_or(last - 1), objects))
}

/// Returns whether a change is the work of a publisher or a reviewer in a list that is not named.
fn is_skipped_fact(entry: &HistoryEntry, only: &[ObjectReference]) -> bool {
    entry.is_fact && !is_named(entry, only)
}

fn is_named(entry: &HistoryEntry, only: &[ObjectReference]) -> bool {
    only.iter().any(|named| named.kind == entry.kind && named.name == entry.name)
}

fn is_candidate(entry: &HistoryEntry, only: &[ObjectReference]) -> bool {
    !is_cluster_author(&entry.author) && is_undoable(entry) && !is_skipped_fact(entry, only)
}

/// Returns whether a change has left the value of its object as it was, as a patch of a list's rows does.
fn keeps_value(entry: &HistoryEntry) -> bool {
    let versions = entry.before.as_ref().zip(entry.after.as_ref());
    versions.is_some_and(|(before, after)| before.hash == after.hash)
}

/// Returns the lists that have such changes in a revision or after it. Later changes of rows do not
/// count, because the rollback of a list's value leaves them alone.
fn skipped_lists<'a>(
    found: &'a [Sent<HistoryEntry>],
    revision: u64,
    only: &[ObjectReference],
) -> BTreeSet<&'a str> {
    let skipped = found.iter().filter(|entry| {
        let is_later_value = entry.revision > revision && !keeps_value(entry);
        (entry.revision == revision || is_later_value) && is_skipped_fact(entry, only)
    });
    skipped.map(|entry| entry.name.as_str()).collect()
}

fn is_revocation(entry: &HistoryEntry) -> bool {
    entry.kind == ObjectKind::Key && entry.op == Operation::Delete && is_undoable(entry)
}

/// A comment on a draft, a sign-out, a freeze, a legal hold or a change of members must not hide the
/// change that a person wants to undo.
fn is_undoable(entry: &HistoryEntry) -> bool {
    let is_sign_out = entry.kind == ObjectKind::Key && entry.name.starts_with(SESSION_PREFIX);
    let is_freeze = entry.kind == ObjectKind::Automation && entry.name == AUTOMATION_FREEZE_NAME;
    !matches!(entry.kind, ObjectKind::ChangeDraft | ObjectKind::Hold | ObjectKind::Member)
        && !is_sign_out
        && !is_freeze
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn the_last_change_is_that_of_a_person() {
        let sent = |revision: u64, author: &str, object: (&str, &str), restores: Option<u64>| {
            let entry = json!({ "revision": revision, "log_index": revision, "request_id": "r",
                "at": "2026-01-02T03:04:05.000Z", "author": author, "why": "w", "kind": object.0,
                "name": object.1, "op": "put", "evidence": [], "restores": restores });
            serde_json::from_value::<Sent<HistoryEntry>>(entry).unwrap()
        };
        let entry = |revision: u64, author: &str, kind: &str, name: &str| {
            sent(revision, author, (kind, name), None)
        };
        let found = [
            entry(9, "duty:members", "member", "standing-4"),
            entry(8, "node:2", "member", "node-2"),
            entry(7, "alice", "flag", "a"),
            entry(7, "alice", "flag", "b"),
            entry(6, verdict_config::definition::FIRST_START, "key", "operator"),
        ];
        let name = |text: &str| object_name(text).unwrap();
        let (to, objects) = choose_last_change(&found, &[]).ok().unwrap();
        assert_eq!((to, objects), (6, vec![name("flag/a"), name("flag/b")]));
        let (_, objects) = choose_last_change(&found, &[name("flag/b")]).ok().unwrap();
        assert_eq!(objects, [name("flag/b")]);
        assert!(choose_last_change(&found[4..], &[]).is_err());
        let rollback = sent(10, "alice", ("flag", "a"), Some(6));
        assert!(choose_last_change(&[rollback, entry(7, "alice", "flag", "a")], &[]).is_err());
        let import = json!({ "revision": 8, "log_index": 8, "request_id": "r", "is_fact": true,
            "at": "2026-01-02T03:04:05.000Z", "author": "cron", "why": "w", "kind": "list",
            "name": "un", "op": "put", "evidence": [] });
        let imported = [
            serde_json::from_value(import).unwrap(),
            entry(7, "alice", "flag", "a"),
            entry(7, "alice", "list", "un"),
        ];
        assert_eq!(choose_last_change(&imported, &[]).ok().unwrap(), (6, vec![name("flag/a")]));
        assert_eq!(choose_last_change(&imported, &[name("list/un")]).ok().unwrap().0, 7);

        let version = json!({ "revision": 7, "hash": "ab", "bytes": 2, "body": null });
        let mut block = json!(entry(8, "bob", "list", "bins"));
        block["is_fact"] = json!(true);
        block["before"] = version.clone();
        block["after"] = version;
        let blocked = [serde_json::from_value(block).unwrap(), entry(7, "alice", "list", "bins")];
        assert_eq!(choose_last_change(&blocked, &[]).ok().unwrap(), (6, vec![name("list/bins")]));

        let frozen = [entry(8, "bob", "automation", "freeze"), entry(7, "alice", "flag", "a")];
        assert_eq!(choose_last_change(&frozen, &[]).ok().unwrap(), (6, vec![name("flag/a")]));

        let removed = [entry(8, "bob", "member", "standing-2"), entry(7, "alice", "flag", "a")];
        assert_eq!(choose_last_change(&removed, &[]).ok().unwrap(), (6, vec![name("flag/a")]));

        let drafted = [entry(8, "bob", "draft", "rules.pay"), entry(7, "alice", "flag", "a")];
        assert_eq!(choose_last_change(&drafted, &[]).ok().unwrap(), (6, vec![name("flag/a")]));

        let held = [entry(8, "bob", "hold", "9f86"), entry(7, "alice", "flag", "a")];
        assert_eq!(choose_last_change(&held, &[]).ok().unwrap(), (6, vec![name("flag/a")]));

        let mut revocation = json!(entry(8, "bob", "key", "shop"));
        revocation["op"] = json!("delete");
        let revoked = [serde_json::from_value(revocation).unwrap()];
        assert!(choose_last_change(&revoked, &[]).is_err());
        assert!(choose_last_change(&revoked, &[name("key/shop")]).is_ok());

        // The cluster was restored from revision 3.
        let restored = [entry(1_000_000, "alice", "flag", "a"), entry(3, "bob", "flag", "a")];
        assert_eq!(choose_last_change(&restored, &[]).ok().unwrap().0, 3);
        assert_eq!(choose_last_change(&restored[..1], &[]).ok().unwrap().0, 999_999);
    }
}
