//! The commands of `verdict decisions` for one unit and for holds.

use clap::{Args, Subcommand};
use serde_json::Value as Json;
use verdict_api::{
    FieldValue, GET_UNIT, Hold, HoldFilter, HoldList, LIST_HOLDS, UNIT_UNKNOWN, UnitView,
    UnitViewParameters, check_held_unit, check_hold_reason,
};
use verdict_config::definition::HoldDefinition;
use verdict_config::time::DurationMs;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_decisions::decision::REDACTED;

use crate::admin::changes::{self, WriteArgs};
use crate::admin::snooze::read_key;
use crate::client::{Client, call_route};
use crate::export_decisions::parse_time;
use crate::output::{HEAD, Output, as_text};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};

/// Commands for units.
#[derive(Debug, Subcommand)]
pub enum UnitCommand {
    /// Show the data of a customer or card (unit): decisions, outcomes, exposures, windows.
    #[command(after_help = "Example: verdict decisions unit acc-17")]
    Unit {
        /// The customer or card (unit); `-` reads it from standard input.
        #[arg(allow_negative_numbers = true)]
        unit: String,
        /// The most decisions and exposure records of the page; default: 100.
        #[arg(long, value_name = "COUNT")]
        limit: Option<u64>,
        /// Continue after an earlier page.
        #[arg(long, value_name = "CURSOR")]
        cursor: Option<String>,
        /// Also name the other units that share an indexed value, such as a card.
        #[arg(long)]
        linked: bool,
    },
    /// Place a hold: keep a unit's data from erasure and expiry. Repeat to extend it, or for another reason.
    #[command(
        after_help = "Example: verdict decisions hold acc-17 --for 180d --reason 'case 4711'"
    )]
    Hold(HoldArgs),
    /// List the holds.
    #[command(after_help = "Example: verdict decisions holds")]
    Holds,
    /// Release the hold of a unit.
    #[command(after_help = "Example: verdict decisions release acc-17 --why 'case 4711 is closed'")]
    Release {
        /// The unit, or the hash that `holds` shows; `-` reads it from standard input.
        #[arg(allow_negative_numbers = true)]
        unit: String,
        /// Options of the change.
        #[command(flatten)]
        write: WriteArgs,
    },
}

/// Arguments of `decisions hold`.
#[derive(Debug, Args)]
#[group(id = "end", required = true, multiple = false, args = ["until", "duration"])]
pub struct HoldArgs {
    /// The customer or card (unit); `-` reads it from standard input.
    #[arg(allow_negative_numbers = true)]
    unit: String,
    /// The reason. Viewers read it and the audit keeps it, so it must not name a person.
    #[arg(long, value_name = "TEXT")]
    reason: String,
    /// The end: a date in UTC, or a time in RFC 3339.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<TimestampMs>,
    /// Duration, like 180d or 2w.
    #[arg(long = "for", value_name = "TIME", value_parser = parse_hold_duration)]
    duration: Option<DurationMs>,
    #[command(flatten)]
    write: WriteArgs,
}

/// Parses the duration of a hold. It refuses `6m`, which is six minutes, because people mean months.
fn parse_hold_duration(text: &str) -> Result<DurationMs, String> {
    if text.strip_suffix('m').is_some_and(|number| number.parse::<u64>().is_ok()) {
        return Err(
            "`m` means minutes, not months: write days, such as 180d, or give --until".into()
        );
    }
    DurationMs::try_from(text.to_owned())
}

/// Runs a command for units. A view that lacks records ends with [`EXIT_FAULTS`].
pub fn run(command: &UnitCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    match command {
        UnitCommand::Unit { unit, limit, cursor, linked } => {
            let (key, cursor) = (read_key(unit)?, cursor.clone());
            let linked = linked.then_some(true);
            let call = GET_UNIT.call(&UnitViewParameters { key, cursor, limit: *limit, linked });
            let response = call_route(client, call)?;
            let view = response.read()?;
            response.show(output, |view| show_view(&view, output))?;
            let is_whole = view.missing.is_empty() && view.unreadable.is_empty();
            Ok(if is_whole { EXIT_OK } else { EXIT_FAULTS })
        }
        UnitCommand::Hold(arguments) => hold(arguments, client, output),
        UnitCommand::Holds => {
            call_route(client, LIST_HOLDS.call(&HoldFilter::default()))?.show(output, |list| {
                if list.holds.is_empty() {
                    output.print("No unit has a hold.");
                }
                show_holds(&list.holds, output);
            })
        }
        UnitCommand::Release { unit, write } => release(&read_key(unit)?, write, client, output),
    }
}

/// Returns the holds of a unit, or all.
fn read_holds(client: &mut dyn Client, unit: Option<&str>) -> Result<HoldList, Failure> {
    call_route(client, LIST_HOLDS.call(&HoldFilter { unit: unit.map(str::to_owned) }))?.read()
}

/// Refuses a unit without records. The node cannot, because a change set has only the unit's hash.
fn check_unit(client: &mut dyn Client, unit: &str, output: &Output) -> Result<(), Failure> {
    let page =
        UnitViewParameters { key: unit.to_owned(), cursor: None, limit: Some(1), linked: None };
    let view = call_route(client, GET_UNIT.call(&page))?.read()?;
    if view.decisions.is_empty() && !view.missing.is_empty() {
        output.warn("a node's records are missing, and the others have no decision of this unit: check the id");
    }
    check_held_unit(&view).map_err(|fault| Failure::Faults(vec![fault]))
}

// Both commands send a change set, because the leader can compare that with an operator's signature.
fn hold(arguments: &HoldArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let HoldArgs { unit, reason, until, duration, write } = arguments;
    let unit = read_key(unit)?;
    for text in write.why.iter().chain([reason]) {
        check_hold_reason(&unit, text).map_err(Failure::new)?;
    }
    if !write.accepted.accept.iter().any(|finding| finding == UNIT_UNKNOWN) {
        check_unit(client, &unit, output)?;
    }

    let now = verdict_supervision::clock::now();
    let after = TimestampMs(now.0.saturating_add(duration.as_ref().map_or(0, |it| it.0)));
    let HoldList { unit_hash, caller: author, .. } = read_holds(client, Some(&unit))?;
    let hold = HoldDefinition { reason: reason.clone(), author, until: until.unwrap_or(after) };
    let (name, value) = (unit_hash.unwrap_or_default(), changes::to_value(&hold)?);
    let change = changes::put(ObjectKind::Hold, &name, None, value);
    changes::propose(client, vec![change], write, reason, output)
}

fn release(
    unit: &str,
    write: &WriteArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let mut found = read_holds(client, Some(unit))?.holds.pop();
    if found.is_some() {
        check_hold_reason(unit, write.why.as_deref().unwrap_or_default()).map_err(Failure::new)?;
    } else {
        found = read_holds(client, None)?.holds.into_iter().find(|hold| hold.unit_hash == unit);
    }
    let absent = || Failure::new("the unit has no hold: `verdict decisions holds` lists them");
    let change = changes::delete(ObjectKind::Hold, &found.ok_or_else(absent)?.unit_hash, None);
    changes::propose(client, vec![change], write, "verdict decisions release", output)
}

fn section(title: &str, head: &[&str], rows: impl Iterator<Item = Vec<String>>, output: &Output) {
    let rows: Vec<_> = rows.collect();
    if !rows.is_empty() {
        output.print(format!("\n{}", output.styled(HEAD, title)));
        output.table(head, rows);
    }
}

fn show_holds(holds: &[Hold], output: &Output) {
    let rows = holds.iter().cloned().map(|it| {
        let state = if it.active { "active" } else { "ended" };
        vec![it.unit_hash, state.to_owned(), it.until.to_string(), it.author, it.reason]
    });
    section("Holds", &["unit", "state", "until", "author", "reason"], rows, output);
}

/// Returns a value, or the start of its hash if it is redacted.
fn value_or_hash(value: &str, hash: &str) -> String {
    if value == REDACTED { format!("#{hash:.12}") } else { value.to_owned() }
}

fn describe(value: &FieldValue) -> String {
    format!("{}={}", value.field, value_or_hash(&as_text(&value.value), &value.hash))
}

fn show_view(view: &UnitView, output: &Output) {
    let (decisions, outcomes) = (view.decisions.len(), view.outcomes.len());
    output.line(format!(
        "Unit {}. Decisions: {decisions}, outcomes: {outcomes}, exposures: {}.",
        view.unit_hash,
        view.exposures.len()
    ));
    if decisions == 0 && view.next.is_none() {
        output.note(
            "a unit is the value of a flow's `unit` field. For another field, run \
             `verdict decisions --field NAME=VALUE`",
        );
    }

    show_holds(view.hold.as_slice(), output);
    let rows = view.decisions.iter().map(|it| {
        let outcome = format!("{}{}", as_text(&it.outcome), if it.test { " (test)" } else { "" });
        vec![
            it.at.to_string(),
            it.decision_id.clone(),
            it.flow.clone(),
            outcome,
            it.reasons.join(", "),
        ]
    });
    section("Decisions", &["time", "decision", "flow", "outcome", "reasons"], rows, output);
    let rows = view.outcomes.iter().map(|it| {
        let at = it.at.map(|at| at.to_string()).unwrap_or_default();
        vec![at, it.decision_id.clone().unwrap_or_default(), it.metric.clone(), as_text(&it.value)]
    });
    section("Outcomes", &["time", "decision", "metric", "value"], rows, output);
    let rows = view.exposures.iter().cloned().map(|it| {
        vec![it.at.to_string(), it.id, format!("{}/{}", as_text(&it.kind), it.key), it.arm]
    });
    section("Exposures", &["time", "record", "of", "arm"], rows, output);
    let rows = view.windows.iter().map(|it| {
        let value = if it.value == Json::Null { "unknown".to_owned() } else { as_text(&it.value) };
        let mark = if it.partial { " (partial)" } else { "" };
        vec![it.flow.clone(), it.window.clone(), describe(&it.key), value + mark]
    });
    section("Windows", &["flow", "window", "key", "value"], rows, output);
    let rows = view.linked.iter().flat_map(|value| {
        value.units.iter().map(|it| {
            let unit = value_or_hash(&it.unit, &it.unit_hash);
            vec![describe(&value.shared), unit, it.at.to_string(), it.decision_id.clone()]
        })
    });
    section("Other units", &["shared", "unit", "last seen", "decision"], rows, output);
    for value in view.linked.iter().filter(|value| value.more) {
        output.note(format!("more units may have {}: search for it", describe(&value.shared)));
    }
    for record in &view.unreadable {
        output.warn(format!("{} cannot be read: {}", record.decision_id, record.detail));
    }
    for member in view.silent.iter().filter(|member| !view.missing.contains(member)) {
        output.note(format!("node {member} did not answer: its copy was read"));
    }
    view.missing.iter().for_each(|it| output.warn(format!("records of node {it} are missing")));
    view.notes.iter().for_each(|note| output.warn(note));
    if let Some(next) = &view.next {
        output.note(format!("there may be older records: add --cursor {next}"));
    }
}
