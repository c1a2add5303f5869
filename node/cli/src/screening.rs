//! The commands `screen` and `screening`.

mod terminations;

pub(crate) mod file;

use clap::{Args, Subcommand};
use verdict_api::{self as api, Screening, Signature, UnitHit, UnitNotes};
use verdict_config::party::{Party, PartyType};
use verdict_decisions::decision::NameHit;

use crate::CommandResult;
use crate::client::{HttpClient, call_route};
use crate::output::{HEAD, Output};

/// Arguments of `screen`.
#[derive(Debug, Args)]
pub struct ScreenArgs {
    /// The name of a person, company or vessel.
    name: String,
    /// The list to search.
    #[arg(long, value_name = "LIST")]
    list: String,
    /// person, company or vessel.
    #[arg(long = "type", value_name = "TYPE", value_parser = party_type)]
    party_type: Option<PartyType>,
    /// The birth, such as 1970-01-31 or 1970.
    #[arg(long, value_name = "DATE")]
    born: Option<String>,
    /// A country, as a code or a name. Repeat the option for several.
    #[arg(long)]
    country: Vec<String>,
    /// A passport, tax or registration number, an IMO number, a BIC, an ISIN or a wallet. Repeat the option for several.
    #[arg(long, value_name = "NUMBER")]
    identifier: Vec<String>,
    /// The least score of a candidate [default: 0.5].
    #[arg(long, value_name = "SCORE")]
    min_score: Option<f64>,
}

fn party_type(text: &str) -> Result<PartyType, &'static str> {
    PartyType::parse(text).ok_or("write person, company or vessel")
}

/// Arguments of `screening`.
#[derive(Debug, Args)]
pub struct ScreeningArgs {
    #[command(subcommand)]
    command: ScreeningCommand,
}

#[derive(Debug, Args)]
struct UnitArgs {
    /// The flow.
    flow: String,
    /// The merchant or customer (unit), as requests send it.
    unit: String,
}

#[derive(Debug, Subcommand)]
enum ScreeningCommand {
    /// Show the newest 20 screenings of a flow: lists, times, units and new hits.
    #[command(after_help = "Example: verdict screening report onboarding")]
    Report {
        /// The flow.
        flow: String,
        /// Show the screenings before this one.
        #[arg(long, value_name = "NUMBER")]
        before: Option<u64>,
    },
    /// Show the file of a merchant: its status, last known parties and links, and each hit.
    #[command(after_help = "Example: verdict screening file onboarding m-17")]
    File(UnitArgs),
    /// Show the dismissals and the new hits of a merchant or customer (unit).
    #[command(after_help = "Example: verdict screening unit onboarding m-17")]
    Unit(UnitArgs),
    /// Undo the dismissal of a hit.
    #[command(after_help = "Example: verdict screening take-back onboarding m-17 ID")]
    TakeBack {
        #[command(flatten)]
        of: UnitArgs,
        /// The id that `screening unit` shows.
        id: String,
    },
    /// End the monitoring of a unit. Its next request begins it again.
    #[command(after_help = "Example: verdict screening end onboarding m-17")]
    End(UnitArgs),
    /// Terminate a unit: list its parties and links, and open cases for the units that share one.
    #[command(
        after_help = "Example: verdict screening terminate onboarding m-17 --reason laundering"
    )]
    Terminate(terminations::TerminateArgs),
    /// End a termination: remove the unit's entries, and monitor it again.
    #[command(after_help = "Example: verdict screening reinstate onboarding m-17 --reason appeal")]
    Reinstate(terminations::StatusChangeArgs),
}

/// Lists the entries that resemble a name.
pub fn screen(arguments: &ScreenArgs, client: &mut HttpClient, output: &Output) -> CommandResult {
    let party = Party {
        name: arguments.name.clone(),
        party_type: arguments.party_type,
        born: arguments.born.clone(),
        country: arguments.country.first().cloned(),
        countries: arguments.country.iter().skip(1).cloned().collect(),
        identifier: arguments.identifier.first().cloned(),
        identifiers: arguments.identifier.iter().skip(1).cloned().collect(),
        role: None,
    };
    let request =
        api::ScreenRequest { list: arguments.list.clone(), party, min_score: arguments.min_score };
    call_route(client, api::SCREEN.call(&()).body(&request))?.show(output, |found| {
        show_hits(&found.hits, output);
        output.line(format!("{} candidate(s)", found.hits.len()));
        found.warnings.iter().for_each(|warning| output.warn(warning));
    })
}

/// Prints each party beside its entry.
pub(crate) fn show_hits(hits: &[NameHit], output: &Output) {
    for NameHit { party, name, entry_id, entry, score, explanation, details } in hits {
        output.line(
            output.styled(
                HEAD,
                &format!("{score:.3}  {party}:{entry_id}  {name:?} is like {entry:?}"),
            ),
        );
        details.iter().for_each(|(name, text)| output.line(format!("       {name}: {text}")));
        output.line(format!("       {explanation}"));
    }
}

/// Runs a command of `screening`.
pub fn run(arguments: &ScreeningArgs, client: &mut HttpClient, output: &Output) -> CommandResult {
    let flow = |of: &UnitArgs| api::ScreenedFlow { key: of.flow.clone() };
    let unit = |of: &UnitArgs| api::UnitChoice { unit: of.unit.clone() };
    let call = match &arguments.command {
        ScreeningCommand::Report { flow, before } => {
            let call = api::LIST_SCREENINGS
                .call(&api::ScreeningParameters { key: flow.clone(), before: *before });
            return call_route(client, call)?.show(output, |list| {
                list.screenings.iter().for_each(|screening| show_screening(screening, output));
                output.line(format!("{} screening(s)", list.screenings.len()));
            });
        }
        ScreeningCommand::File(of) => {
            let call = api::UNIT_FILE.call(&flow(of)).body(&unit(of));
            return call_route(client, call)?.show(output, |found| file::show_file(&found, output));
        }
        ScreeningCommand::Unit(of) => api::UNIT_NOTES.call(&flow(of)).body(&unit(of)),
        ScreeningCommand::Terminate(of) => return terminations::terminate(of, client, output),
        ScreeningCommand::Reinstate(of) => return terminations::reinstate(of, client, output),
        ScreeningCommand::End(of) => api::END_MONITORING.call(&flow(of)).body(&unit(of)),
        ScreeningCommand::TakeBack { of, id } => api::TAKE_BACK
            .call(&flow(of))
            .body(&api::DismissalChoice { unit: of.unit.clone(), id: id.clone() }),
    };
    call_route(client, call)?.show(output, |notes| show_notes(&notes, output))
}

fn describe(hit: &UnitHit) -> String {
    format!(
        "{}[{}] of {} against {} of {}",
        hit.field, hit.party, hit.decision_id, hit.entry_id, hit.list
    )
}

fn show_screening(screening: &Screening, output: &Output) {
    let Screening { number, started_at, units, unclear, reviewed, new_hits, .. } = screening;
    let end =
        screening.finished_at.map_or_else(|| "not finished".to_owned(), |at| format!("until {at}"));
    output.line(output.styled(HEAD, &format!("Screening {number}, from {started_at}, {end}")));
    for api::ScreenedList { name, revision, sha256, published, entries } in &screening.lists {
        let date = published.map(|date| format!(" of {date}")).unwrap_or_default();
        output
            .line(format!("  list {name}{date}: {entries} entries, revision {revision}, {sha256}"));
    }
    output.line(format!(
        "  {units} units, {new_hits} new hits, {reviewed} due for review, {unclear} not comparable"
    ));
    for hit in &screening.hits {
        let unit = hit.unit.as_ref().map(|unit| format!(", unit {unit:?}")).unwrap_or_default();
        output.line(format!("  hit: {}{unit}", describe(hit)));
    }
    screening.problems.iter().for_each(|problem| output.line(format!("  problem: {problem}")));
}

fn show_notes(notes: &UnitNotes, output: &Output) {
    let signed = |it: &Signature| format!("{} at {}", it.by, it.at);
    output.line(format!(
        "{} dismissal(s), {} new hit(s)",
        notes.dismissals.len(),
        notes.found.len()
    ));
    for it in &notes.dismissals {
        output.line(format!("dismissal {}: {}", it.hit.id, describe(&it.hit)));
        output.line(format!("  in case {} by {}", it.case, signed(&it.dismissed)));
        it.taken_back.iter().for_each(|it| output.line(format!("  taken back by {}", signed(it))));
    }
    notes
        .found
        .iter()
        .for_each(|it| output.line(format!("screening {}: {}", it.screening, describe(&it.hit))));
    notes.ended.iter().for_each(|it| output.line(format!("monitoring ended by {}", signed(it))));
}
