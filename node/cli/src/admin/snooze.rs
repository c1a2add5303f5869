//! The command `verdict admin snooze`: a rule is ignored for one key until a given time.
//!
//! The key stays on this machine; only a salted hash of it is sent. `docs/internals/admin.md` describes what
//! that protects.

use clap::{Args, Subcommand};
use serde::Serialize;
use verdict_config::definition::{SNOOZE_PREFIX, SNOOZE_SALT_DIGITS, SnoozeDefinition, hash_unit};
use verdict_config::time::{DAY_MS, parse_duration_ms};
use verdict_config::{ObjectKind, ObjectType, TimestampMs};

use super::changes::{self, WriteArgs};
use super::rules::RuleSet;
use crate::client::Client;
use crate::output::{FAINT, GOOD, Output};
use crate::{CommandResult, EXIT_OK, Failure, completion};

/// Number of hexadecimal digits after the prefix of an object's name.
const NAME_DIGITS: usize = 16;
/// Maximum value of `--for` in milliseconds: ten years.
const FOR_MS_MAX: i64 = 3_653 * DAY_MS;

const ADD_HELP: &str = "Examples:\n  \
    verdict admin snooze add payment_fraud blocked_device --unit card-77 --for 7d --comment \"case 12\"\n  \
    verdict admin snooze add payment_fraud blocked_device --unit - --until 2027-01-31 --comment \"case 12\"\n\
    The second reads the key from the standard input, so that it appears in no list of processes.";

/// Commands for snoozes.
#[derive(Debug, Subcommand)]
pub enum SnoozeCommand {
    /// Ignore a rule for one grouping key, such as a card, until a given time. Repeating it sets a
    /// new time.
    #[command(after_help = ADD_HELP)]
    Add(AddArgs),
    /// List the snoozes, including expired ones.
    #[command(after_help = "Example: verdict admin snooze list --unit card-77")]
    List {
        /// Only snoozes for this grouping key; `-` reads it from the standard input.
        #[arg(long, value_name = "KEY")]
        unit: Option<String>,
    },
    /// Apply snoozed rules again.
    #[command(after_help = "Examples:\n  verdict admin snooze remove snooze-0f3a9c517be2d468\n  \
                            verdict admin snooze remove --expired")]
    Remove {
        /// Names of the snoozes, as shown by `list`.
        #[arg(
            value_name = "NAME", required_unless_present = "expired", add = completion::names_of(ObjectType::Snooze)
        )]
        names: Vec<String>,
        /// Remove all expired snoozes.
        #[arg(long, conflicts_with = "names")]
        expired: bool,
        #[command(flatten)]
        write: WriteArgs,
    },
}

/// Arguments of `snooze add`.
#[derive(Debug, Args)]
#[group(id = "end", required = true, multiple = false, args = ["for_ms", "until"])]
pub struct AddArgs {
    /// Name of the rule set.
    #[arg(value_name = "RULE_SET", add = completion::object_names(ObjectKind::RuleSet))]
    rule_set: String,
    /// Id of the rule in the set.
    #[arg(value_name = "RULE", add = completion::rule_ids("add"))]
    rule: String,
    /// Unit of the flow's decisions, as in requests; `-` reads it from the standard input.
    #[arg(long, value_name = "KEY")]
    unit: String,
    /// Duration, like 90m, 1h30m, 7d or 2w.
    #[arg(long = "for", value_name = "TIME", value_parser = duration_ms)]
    for_ms: Option<i64>,
    /// End time.
    #[arg(long, value_name = "TIME", value_parser = TimestampMs::parse)]
    until: Option<TimestampMs>,
    /// Reason for people to read.
    #[arg(long, value_name = "TEXT")]
    comment: String,
    #[command(flatten)]
    write: WriteArgs,
}

/// Parses a duration such as `90m`, `12h`, `7d` or `2w` to milliseconds.
fn duration_ms(text: &str) -> Result<i64, String> {
    let length = parse_duration_ms(text).filter(|ms| (1..=FOR_MS_MAX).contains(ms));
    length.ok_or_else(|| "expected a duration like 90m, 7d or 2w, and at most ten years".to_owned())
}

/// Returns the given key, or the first line of the standard input for `-`.
pub(crate) fn read_key(given: &str) -> Result<String, Failure> {
    let key = if given == "-" {
        let mut line = String::new();
        std::io::stdin().read_line(&mut line).map_err(|error| {
            let reason = crate::error_text::io(&error);
            Failure::new(format!("the key cannot be read from standard input: {reason}"))
        })?;
        line.trim_end_matches(['\r', '\n']).to_owned()
    } else {
        given.to_owned()
    };
    if key.is_empty() { Err(Failure::new("the key is empty")) } else { Ok(key) }
}

fn now() -> TimestampMs {
    verdict_supervision::clock::now()
}

/// A snooze in the catalogue.
struct StoredSnooze {
    name: String,
    revision: u64,
    snooze: SnoozeDefinition,
}

fn fetch_all(client: &mut dyn Client) -> Result<Vec<StoredSnooze>, Failure> {
    let settings = changes::list(client, ObjectKind::Setting)?;
    let is_snooze = |name: &str| ObjectType::of(ObjectKind::Setting, name) == ObjectType::Snooze;
    let found = settings.iter().filter(|setting| is_snooze(&setting.name));
    let found = found.filter_map(|setting| {
        let snooze = changes::value(setting).ok()?;
        Some(StoredSnooze { name: setting.name.clone(), revision: setting.revision, snooze })
    });
    Ok(found.collect())
}

/// Runs a snooze command.
pub fn run(command: &SnoozeCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    match command {
        SnoozeCommand::Add(add) => self::add(add, client, output),
        SnoozeCommand::List { unit } => list(unit.as_deref(), client, output),
        SnoozeCommand::Remove { names, expired, write } => {
            remove(names, *expired, write, client, output)
        }
    }
}

fn add(arguments: &AddArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let AddArgs { rule_set, rule, for_ms, until, comment, write, .. } = arguments;
    let key = read_key(&arguments.unit)?;
    let set = changes::read(client, ObjectKind::RuleSet, rule_set)?;
    let RuleSet { flow, .. } = changes::value(&set)?;
    let end = for_ms.map(|for_ms| TimestampMs(now().0.saturating_add(for_ms)));
    let end = end.or(*until).ok_or_else(|| Failure::new("say --for or --until"))?;
    // All snoozes of a flow share one salt, so that a decision hashes its unit only once.
    let known = fetch_all(client)?.into_iter().find(|known| known.snooze.flow == flow);
    let salt = known.map_or_else(new_salt, |known| known.snooze.salt);
    let snooze = SnoozeDefinition {
        unit_hash: hex::encode(hash_unit(&salt, &flow, &key)),
        rule_set: rule_set.clone(),
        rule: rule.clone(),
        until: end,
        comment: comment.clone(),
        flow,
        salt,
    };
    let name = name_of(&snooze);
    let why = format!("snooze {rule_set}/{rule} until {end}: {comment}");
    let change = changes::put(ObjectKind::Setting, &name, None, changes::to_value(&snooze)?);
    changes::propose(client, vec![change], write, &why, output)
}

fn new_salt() -> String {
    let salt: [u8; SNOOZE_SALT_DIGITS / 2] = rand::random();
    hex::encode(salt)
}

/// Returns the name of a snooze's object. It depends only on the rule and the key, so that there is
/// one snooze for both.
fn name_of(snooze: &SnoozeDefinition) -> String {
    let SnoozeDefinition { rule_set, rule, unit_hash, salt, .. } = snooze;
    let mut digits = hex::encode(hash_unit(salt, rule_set, &format!("{rule}:{unit_hash}")));
    digits.truncate(NAME_DIGITS);
    format!("{SNOOZE_PREFIX}{digits}")
}

/// The snoozes as listed.
#[derive(Serialize)]
struct Snoozes<'a> {
    snoozes: Vec<ListedSnooze<'a>>,
}

/// A snooze without the hash of its key.
#[derive(Serialize)]
struct ListedSnooze<'a> {
    name: &'a str,
    revision: u64,
    flow: &'a str,
    rule_set: &'a str,
    rule: &'a str,
    until: TimestampMs,
    expired: bool,
    comment: &'a str,
}

fn list(key: Option<&str>, client: &mut dyn Client, output: &Output) -> CommandResult {
    let key = key.map(read_key).transpose()?;
    let mut found = fetch_all(client)?;
    if let Some(key) = &key {
        found.retain(|known| {
            let SnoozeDefinition { salt, flow, unit_hash, .. } = &known.snooze;
            hex::encode(hash_unit(salt, flow, key)) == *unit_hash
        });
    }
    found.sort_by(|a, b| (a.snooze.until, &a.name).cmp(&(b.snooze.until, &b.name)));
    let now = now();
    if output.is_json() {
        let listed = found.iter().map(|StoredSnooze { name, revision, snooze }| ListedSnooze {
            name,
            revision: *revision,
            flow: &snooze.flow,
            rule_set: &snooze.rule_set,
            rule: &snooze.rule,
            until: snooze.until,
            expired: snooze.until <= now,
            comment: &snooze.comment,
        });
        output.json(&Snoozes { snoozes: listed.collect() });
        return Ok(EXIT_OK);
    }
    let rows = found.iter().map(|StoredSnooze { name, snooze, .. }| {
        let state = match snooze.until <= now {
            true => output.styled(FAINT, "over"),
            false => output.styled(GOOD, "sleeps"),
        };
        vec![
            name.clone(),
            snooze.flow.clone(),
            format!("{}/{}", snooze.rule_set, snooze.rule),
            snooze.until.to_string(),
            state,
            snooze.comment.clone(),
        ]
    });
    output.table(&["snooze", "flow", "rule", "until", "state", "comment"], rows.collect());
    Ok(EXIT_OK)
}

fn remove(
    names: &[String],
    expired: bool,
    write: &WriteArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let (found, now) = (fetch_all(client)?, now());
    let removed: Vec<&StoredSnooze> = if expired {
        found.iter().filter(|known| known.snooze.until <= now).collect()
    } else {
        let one = |name: &String| {
            let known = found.iter().find(|known| known.name == *name);
            known.ok_or_else(|| Failure::new(format!("there is no snooze {name:?}")))
        };
        names.iter().map(one).collect::<Result<_, _>>()?
    };
    if removed.is_empty() {
        return Err(Failure::new("no snooze's time is over"));
    }
    let rules: Vec<String> = removed
        .iter()
        .map(|known| format!("{}/{}", known.snooze.rule_set, known.snooze.rule))
        .collect();
    let why = format!("{} again", rules.join(", "));
    let mut why: String = why.chars().take(500).collect();
    why.insert_str(0, "count ");
    let changes = removed
        .iter()
        .map(|known| changes::delete(ObjectKind::Setting, &known.name, Some(known.revision)));
    changes::propose(client, changes.collect(), write, &why, output)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations_are_parsed() {
        for (text, ms) in [("90m", 5_400_000), ("12h", 43_200_000), ("7d", 604_800_000)] {
            assert_eq!(duration_ms(text), Ok(ms), "{text}");
        }
        assert_eq!(duration_ms("2w"), duration_ms("14d"));
        for wrong in ["", "7", "d", "-1d", "0d", "7y", "99999w", "1.5h", "7 d", "7é"] {
            assert!(duration_ms(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn snooze_names_depend_only_on_rule_and_key() {
        let snooze = |rule: &str, unit: &str| SnoozeDefinition {
            flow: "payment".to_owned(),
            rule_set: "fraud".to_owned(),
            rule: rule.to_owned(),
            salt: "0a".repeat(16),
            unit_hash: hex::encode(hash_unit(&"0a".repeat(16), "payment", unit)),
            until: TimestampMs(1),
            comment: "case 7".to_owned(),
        };
        let name = name_of(&snooze("large", "c1"));
        assert!(verdict_config::ObjectName::new(ObjectKind::Setting, name.as_str()).is_ok());
        let later = SnoozeDefinition { until: TimestampMs(9), ..snooze("large", "c1") };
        assert_eq!(name_of(&later), name);
        assert_ne!(name_of(&snooze("large", "c2")), name);
        assert_ne!(name_of(&snooze("small", "c1")), name);
    }
}
