//! The command `verdict import sanctions`: publishers' files become a list in a folder or a cluster.

mod csv_files;
mod dismissals;
mod download;
mod entries;
mod numbers;
mod open_sanctions;
mod table;
#[cfg(test)]
mod tests;
mod us_screening_list;
mod xml_files;

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::time::UNIX_EPOCH;

use clap::Args;
use serde::Serialize;
use verdict_admin::{ChangeRequest, ObjectChange};
use verdict_api::ChangeResponse;
use verdict_config::catalogue::{read_files, write_files};
use verdict_config::csv::decode_table;
use verdict_config::definition::{ListDefinition, ListEntry, Maintainer};
use verdict_config::time::{DAY_MS, DurationMs};
use verdict_config::{Code, Date, ObjectId, ObjectKind, TimestampMs};
use verdict_consensus::lists::{
    EDITION_PREFIX, EditionTime, OLDER_EDITION_PREFIX, WITHDRAWN_EDITION,
};
use verdict_decisions::screening::changed_entries;
use verdict_rules::names::NameList;
use verdict_supervision::clock;

use self::entries::Reading;
use crate::admin::changes::{self, WriteArgs};
use crate::client::Client;
use crate::connect::Target;
use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure, data};

pub(super) const HELP: &str = "\
The files replace the whole list. The format of each file is detected.

Example: verdict import sanctions sdn.csv alt.csv add.csv sdn_comments.csv --out catalogue/lists/ofac.csv
         verdict import sanctions consolidated.xml --list un --max-age 7d";

/// The most entries of each kind of change that the table shows.
const SHOWN_MAX: usize = 200;

/// Arguments of `import sanctions`.
#[derive(Debug, Args)]
pub struct SanctionsArgs {
    /// The files, as they are downloaded.
    #[arg(value_name = "FILE", required = true)]
    files: Vec<PathBuf>,
    /// Write the list to this file, and its dates to NAME.yaml beside it.
    #[arg(long, value_name = "DIR/lists/NAME.csv", required_unless_present = "list")]
    out: Option<PathBuf>,
    /// Update this list in a running cluster.
    #[arg(long, value_name = "LIST", conflicts_with = "out")]
    list: Option<String>,
    /// The list's date [default: the oldest in the files, or of their downloads].
    #[arg(long, value_name = "DATE")]
    published: Option<Date>,
    /// The age from which the list is stale, such as 7d [default: as it was, or else 30d].
    #[arg(long, value_name = "TIME", value_parser = crate::cases::duration)]
    max_age: Option<DurationMs>,
    /// Also take those whom OpenSanctions has only as counter-sanctioned, as by Russia or China.
    #[arg(long)]
    counter_sanctions: bool,
    /// Accept the loss of half of the entries, of a tenth of the aliases, or of any name to files of the list's own day.
    #[arg(long)]
    allow_shrink: bool,
    /// Accept files that are older than the list, or were withdrawn. It needs --why.
    #[arg(long, requires = "why")]
    allow_older: bool,
    #[command(flatten)]
    write: WriteArgs,
    #[command(flatten)]
    target: Target,
}

#[derive(Serialize)]
struct Named {
    id: String,
    name: String,
}

#[derive(Default, Serialize)]
struct Report {
    entries: usize,
    published: Option<Date>,
    came: Vec<Named>,
    went: Vec<Named>,
    changed: Vec<Named>,
    notes: Vec<String>,
    /// The number of values in each field that screening does not compare.
    unread: BTreeMap<String, u64>,
    dry_run: bool,
}

/// Reads one file, and returns the date that it states.
fn read_text(text: &str, reading: &mut Reading) -> Result<Option<Date>, String> {
    let is_padding = |sign: char| sign.is_whitespace() || ['\u{feff}', '\u{1a}'].contains(&sign);
    // A tab at the end stands before an empty cell.
    let text = text
        .trim_start_matches(is_padding)
        .trim_end_matches(|sign: char| sign != '\t' && is_padding(sign));
    match text.bytes().next() {
        None => Err("the file is empty: download it again".to_owned()),
        Some(b'<') => xml_files::read(text, reading),
        Some(b'{') => open_sanctions::read(text, reading).map(|()| None),
        Some(_) => csv_files::read(text, reading),
    }
}

/// A CSV file that is cut in the last cell of a row still parses, unlike XML and JSON.
fn ends_inside_a_row(text: &str) -> bool {
    !text.trim_end_matches([' ', '\u{1a}']).ends_with(['\n', '\r', '>', '}'])
}

fn invalid(cause: String) -> Failure {
    Failure::new(cause).with_code(Code::InvalidValue)
}

/// The signs of a file's age.
struct FileTime {
    /// The date in its content.
    stated: Option<Date>,
    written: Option<TimestampMs>,
}

impl FileTime {
    fn date(&self) -> Option<Date> {
        self.stated.or_else(|| entries::date(&self.written?.to_string()))
    }
}

fn read_file(path: &Path, reading: &mut Reading) -> Result<FileTime, Failure> {
    let failure =
        |code, cause: &str| Failure::new(format!("{}: {cause}", path.display())).with_code(code);
    let metadata = path.metadata().map_err(|error| Failure::new(data::unreadable(path, &error)))?;
    let bytes = download::read(path)?;
    if bytes.starts_with(b"PK\x03\x04") || bytes.starts_with(b"\x1f\x8b") {
        return Err(failure(
            Code::InvalidSyntax,
            "the file is compressed, or a spreadsheet: give the plain file",
        ));
    }
    let bytes = decode_table(&bytes);
    let text = str::from_utf8(&bytes).map_err(|_| {
        "the text is not UTF-8: give the file as it was downloaded, or save it in UTF-8".to_owned()
    });
    if text.as_deref().is_ok_and(ends_inside_a_row) {
        reading.unfinished.push(path.display().to_string());
    }
    let stated = text
        .and_then(|text| read_text(text, reading))
        .map_err(|it| failure(Code::InvalidSyntax, &it))?;
    if let Some(cause) = &reading.oversized {
        return Err(failure(Code::LimitExceeded, cause));
    }
    let modified = metadata.modified().ok().and_then(|at| at.duration_since(UNIX_EPOCH).ok());
    let written = modified.map(|since| TimestampMs(since.as_millis() as i64));
    Ok(FileTime { stated, written })
}

/// Returns the two files of a list, each with its path in a catalogue.
fn files_of(out: &Path) -> [(String, PathBuf); 2] {
    ["csv", "yaml"].map(|ending| (format!("lists/list.{ending}"), out.with_extension(ending)))
}

fn read_folder(out: &Path) -> Result<(ObjectId, ListDefinition), Failure> {
    if out.extension().is_none_or(|ending| ending != "csv") {
        return Err(Failure::new("--out names a file NAME.csv"));
    }
    let mut files = BTreeMap::from([("lists/list.csv".to_owned(), b"value\n".to_vec())]);
    for (name, path) in files_of(out).into_iter().filter(|(_, path)| path.exists()) {
        files.insert(name, data::read_bytes(&path)?);
    }
    let found =
        read_files(&files).map_err(|faults| data::in_file(faults, out))?.objects.pop_first();
    let found = found.and_then(|(id, it)| Some((id, serde_json::from_value(it.body).ok()?)));
    found.ok_or_else(|| Failure::new(format!("{} is no list", out.display())))
}

pub(super) fn import(arguments: &SanctionsArgs, output: &Output) -> CommandResult {
    let mut reading = Reading::default();
    reading.takes_counter_sanctions = arguments.counter_sanctions;
    let mut dates = Vec::new();
    let progress = output.progress(arguments.files.len() as u64, "reading");
    for path in progress.wrap_iter(arguments.files.iter()) {
        dates.push(read_file(path, &mut reading)?);
    }
    progress.finish_and_clear();
    reading.ofac.check_complete().map_err(invalid)?;
    let time = find_time(&dates, reading.generated_at);
    let (mut entries, mut notes) = reading.finish().map_err(invalid)?;
    if let Some(cause) = reading.oversized.take() {
        return Err(Failure::new(cause).with_code(Code::LimitExceeded));
    }
    if arguments.published.is_none() && dates.iter().any(|file| file.stated.is_none()) {
        notes.push("a file states no date that can be read, so its own time counts".to_owned());
    }
    if entries.is_empty() {
        return Err(invalid("the files have no entry: check the download".to_owned()));
    }
    // A wrong time in the future would make all later editions look older.
    let tomorrow = TimestampMs(clock::now().0 + DAY_MS);
    let published_at = find_latest_time(&dates, arguments.published, reading.last_generated_at)
        .filter(|at| *at <= tomorrow);
    let update = |before: &ListDefinition| -> Result<ListDefinition, Failure> {
        dismissals::link(&mut entries, before, &reading.documents);
        let mut list = ListDefinition {
            shrinks_to: arguments.allow_shrink.then_some(entries.len() as u64),
            published: arguments.published.or(dates.iter().filter_map(FileTime::date).min()),
            published_at,
            max_age: arguments.max_age.or(before.max_age),
            entries: entries.into(),
            ..before.clone()
        };
        // Without the checksum, an approval policy judges the entries that the change removes.
        list.checksum = (!arguments.allow_older).then(|| list.compute_checksum());
        check(arguments, &list, before, time)?;

        // The cluster may not have the folder's last import of this day yet, whose loss a person accepted.
        let is_unordered = list.compare_edition(before).is_eq();
        if arguments.out.is_some() && is_unordered && before.shrinks_to.is_some() {
            list.shrinks_to = Some(list.entries.len() as u64);
        }
        Ok(list)
    };
    let (before, list);
    if let Some(out) = &arguments.out {
        let id;
        (id, before) = read_folder(out)?;
        list = update(&before)?;
        let files = write_files(&[(id, changes::to_value(&list)?)].into())?;
        let placed = files_of(out).map(|(name, path)| Some((path, files.get(&name)?.as_slice())));
        if !arguments.write.dry_run {
            data::write_together(&placed.into_iter().flatten().collect::<Vec<_>>())?;
        }
    } else {
        let (name, client) =
            (arguments.list.as_deref().unwrap_or_default(), &mut arguments.target.connect()?);
        let present = match changes::read(client, ObjectKind::List, name) {
            Ok(object) => Some(object),
            Err(_) => changes::list(client, ObjectKind::List)?
                .iter()
                .find(|it| it.name == name)
                .map(|it| (**it).clone()),
        };
        notes.extend(
            present.is_none().then(|| format!("the list {name} is new, so no rule reads it yet")),
        );
        before = present.as_ref().map(changes::value).transpose()?.unwrap_or_default();
        list = update(&before)?;
        if present.is_none() {
            check_new_list(client, name, &list)?;
        }
        if list != before {
            let change = changes::put(
                ObjectKind::List,
                name,
                present.map(|it| it.revision),
                changes::to_value(&list)?,
            );
            notes.extend(send_edition(client, change, time, arguments)?);
        }
    }
    if list.compare_edition(&before).is_lt() {
        let date = before.describe_date();
        notes.push(format!("these files are older than the list{date} that they replace"));
    }
    if list.stale_from().is_some_and(|from| from <= clock::now()) {
        notes.push("the list is already older than its max_age".to_owned());
    }
    let dry_run = arguments.write.dry_run;
    show(&Report { notes, unread: reading.unread, dry_run, ..compare(&before, &list) }, output);
    Ok(EXIT_OK)
}

/// Refuses a new list that has most of its entries in common with a stored one. Its name is probably
/// mistyped, and the stored list would go stale.
fn check_new_list(
    client: &mut dyn Client,
    name: &str,
    list: &ListDefinition,
) -> Result<(), Failure> {
    let identify = |entry: ListEntry| Some((entry.qualifiers.get("id")?.clone(), entry.value));
    let parties: BTreeSet<_> = list.entries.iter().filter_map(identify).collect();

    for object in changes::list(client, ObjectKind::List)? {
        let Ok(stored) = changes::value::<ListDefinition>(&object) else { continue };
        let stored_parties = stored.entries.iter().filter_map(identify);
        let shared = stored_parties.filter(|party| parties.contains(party)).count();
        if 2 * shared > list.entries.len().max(stored.entries.len()) {
            let other = &object.name;
            return Err(invalid(format!(
                "there is no list {name}, and the list {other} has most of these entries: give \
                 --list {other}. To create a second list, use --out and `verdict apply`"
            )));
        }
    }
    Ok(())
}

/// Returns the time by which the cluster orders these files among its editions.
fn find_time(files: &[FileTime], generated_at: Option<TimestampMs>) -> Option<EditionTime> {
    if files.iter().any(|file| file.stated.is_none()) {
        return files.iter().filter_map(|file| file.written).min().map(EditionTime::Downloaded);
    }

    let day = files.iter().filter_map(|file| file.stated).min()?;
    generated_at.or_else(|| TimestampMs::parse(&day.to_string()).ok()).map(EditionTime::Stated)
}

/// Returns the latest time in the files. A file without a time counts only if its day is after another's.
fn find_latest_time(
    files: &[FileTime],
    given: Option<Date>,
    generated_at: Option<TimestampMs>,
) -> Option<TimestampMs> {
    let days = files.iter().filter_map(|file| file.stated.or(given).or_else(|| file.date()));
    let first = days.clone().min();
    let last = days.max().filter(|day| Some(*day) > first);

    let midnight = last.and_then(|day| TimestampMs::parse(&day.to_string()).ok());
    generated_at.max(midnight)
}

/// Sends the list as an edition, and returns the node's warnings about it.
fn send_edition(
    client: &mut dyn Client,
    change: ObjectChange,
    time: Option<EditionTime>,
    arguments: &SanctionsArgs,
) -> Result<Vec<String>, Failure> {
    let prefix = if arguments.allow_older { OLDER_EDITION_PREFIX } else { "" };
    let reason = arguments.write.reason("verdict import sanctions");
    let suffix = time.map(EditionTime::to_suffix).unwrap_or_default();
    let request = ChangeRequest {
        request_id: format!("{EDITION_PREFIX}{}{suffix}", changes::request_id()),
        why: format!("{prefix}{reason}"),
        dry_run: arguments.write.dry_run,
        changes: vec![change],
    };
    let response = client.call(&request.route())?;

    let mut findings = match changes::read_change(&response)? {
        ChangeResponse::Applied(done) => done.findings,
        ChangeResponse::DryRun(effect) => effect.findings,
    };
    findings.retain(|found| found.finding == "tests_failing" || found.finding == WITHDRAWN_EDITION);
    Ok(findings.into_iter().map(|found| found.message).collect())
}

fn check(
    arguments: &SanctionsArgs,
    list: &ListDefinition,
    before: &ListDefinition,
    time: Option<EditionTime>,
) -> Result<(), Failure> {
    NameList::build(list)?;
    if before.managed_by == Some(Maintainer::Reviewers) {
        return Err(invalid("reviewers manage this list: import into another one".to_owned()));
    }

    let may_go_back = arguments.allow_older || before.managed_by == Some(Maintainer::Folder);
    // A copy of an old download looks new, so a folder takes back the undated files that only add
    // entries. The cluster still compares them with its own edition.
    let repairs_folder = || {
        arguments.out.is_some()
            && matches!(time, Some(EditionTime::Downloaded(_)))
            && list.entries.len() > before.entries.len()
            && changed_entries(before, list).is_empty()
    };
    if !may_go_back && list.is_older_than(before) && !repairs_folder() {
        let date = list.describe_date();
        let present = before.describe_date();
        return Err(invalid(format!(
            "these files{date} are older than the list{present}: check the download, or add \
             --allow-older and --why"
        )));
    }
    if let Some(date) = list.published.filter(|date| date.days_until(clock::now()) < -1) {
        return Err(invalid(format!("the date {date} is in the future: give --published")));
    }
    let unordered_loss = || list.find_unordered_loss(before).filter(|_| !may_go_back);
    let loss = find_loss(list, before).filter(|_| !arguments.allow_shrink).or_else(unordered_loss);
    loss.map_or(Ok(()), |loss| {
        Err(invalid(format!("the list would {loss}: check the files, or add --allow-shrink")))
    })
}

/// Describes a loss that a cut or mistaken file explains best.
fn find_loss(list: &ListDefinition, before: &ListDefinition) -> Option<String> {
    if list.shrinking_fault(before, clock::now()).is_some() {
        return Some(format!(
            "shrink from {} to {} entries",
            before.entries.len(),
            list.entries.len()
        ));
    }
    // An alias that turns weak is not lost.
    let aliases = |entry: &ListEntry| {
        let cells = ["aliases", "weak_aliases"].map(|column| entry.qualifiers.get(column));
        cells.into_iter().flatten().map(|cell| cell.split(';').count()).sum::<usize>()
    };
    let [old, new] = [before, list].map(|list| {
        let counts = list
            .entries
            .iter()
            .filter_map(|it| Some((it.qualifiers.get("id")?.clone(), aliases(&it))));
        counts.collect::<BTreeMap<_, _>>()
    });
    let gone = old.keys().filter(|id| !new.contains_key(*id)).count();
    if old.len() >= 100 && 2 * gone >= old.len() {
        return Some(format!("lose {gone} of its {} entries", old.len()));
    }
    let lost: usize =
        old.iter().filter_map(|(id, count)| Some(count.saturating_sub(*new.get(id)?))).sum();
    (lost >= 100 && 10 * lost >= old.values().sum())
        .then(|| format!("lose {lost} aliases of entries that stay"))
}

fn named(entry: ListEntry) -> Named {
    Named { id: entry.qualifiers.get("id").unwrap_or(&entry.value).clone(), name: entry.value }
}

fn compare(before: &ListDefinition, list: &ListDefinition) -> Report {
    let [old, new] =
        [before, list].map(|it| it.entries.iter().map(|it| named(it).id).collect::<BTreeSet<_>>());
    let (changed, came) =
        changed_entries(list, before).into_iter().map(named).partition(|it| old.contains(&it.id));
    let went = before.entries.iter().map(named).filter(|it| !new.contains(&it.id)).collect();
    let (entries, published) = (list.entries.len(), list.published);
    Report { entries, published, came, went, changed, ..Report::default() }
}

fn show(report: &Report, output: &Output) {
    if output.is_json() {
        return output.json(report);
    }
    let Report { entries, came, went, changed, .. } = report;
    let mut rows = Vec::new();
    for (word, all) in [("came", came), ("went", went), ("changed", changed)] {
        // At a first import everybody comes.
        let count = if all.len() == *entries { 10 } else { SHOWN_MAX };
        rows.extend(
            all.iter().take(count).map(|it| [word, &it.id, &it.name].map(str::to_owned).to_vec()),
        );
        if all.len() > count {
            rows.push(vec![
                word.to_owned(),
                String::new(),
                format!("{} more: see --json", all.len() - count),
            ]);
        }
    }
    if !rows.is_empty() {
        output.table(&["change", "id", "name"], rows);
    }
    report.notes.iter().for_each(|note| output.warn(note));
    if !report.unread.is_empty() {
        let values: u64 = report.unread.values().sum();
        output.print(format!("Left out {values} values of fields that screening does not compare: --json counts them by field."));
    }
    let date = report.published.map(|date| format!(" of {date}")).unwrap_or_default();
    let end = if report.dry_run { " Nothing was written." } else { "" };
    let [came, went, changed] = [came, went, changed].map(Vec::len);
    output.print(format!(
        "{entries} entries{date}: {came} came, {went} went, {changed} changed.{end}"
    ));
}
