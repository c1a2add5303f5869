//! The command `decisions`: searches and counts over the records of the cluster.

mod fates;
pub mod filters;

use clap::Args;
use verdict_api::{
    COUNT_DECISIONS, CountParameters, Counted, DecisionCounts, DecisionPage, FoundDecision,
    SEARCH_DECISIONS, Scanned, SearchParameters,
};
use verdict_config::definition::Outcome;

use self::filters::{FilterArgs, add_coverage, report_coverage};
use crate::client::{Client, call_route};
use crate::output::{Output, as_text};
use crate::units::{self, UnitCommand};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};

/// The text below the options of `decisions`.
pub const HELP: &str = "It ends with status 3 if the records of a member are missing.

Examples:
  verdict decisions --unit acc-17 --input
  verdict decisions --flow payment --field device_id=dev-4 --score-min 600
  verdict decisions --flow payment --since 2026-12-01 --counts --interval 1d
  verdict decisions --flow payment --since 2026-12-01 --counts --estimate";

/// The most decisions of one request.
pub(crate) const PAGE_MAX: u64 = 1_000;
const BAR_WIDTH: u64 = 24;

/// Arguments of `decisions`.
#[derive(Debug, Args)]
pub struct DecisionsArgs {
    #[command(subcommand)]
    command: Option<UnitCommand>,
    #[command(flatten)]
    filters: FilterArgs,
    /// Search only the node that is asked, and not the whole cluster.
    #[arg(long)]
    local: bool,
    /// The most decisions to list. `export-decisions` writes any number.
    #[arg(long, value_name = "COUNT", default_value_t = 50, value_parser = clap::value_parser!(u64).range(1..=100_000))]
    limit: u64,
    /// Continue after an earlier list.
    #[arg(long, value_name = "CURSOR")]
    cursor: Option<String>,
    /// Add unit, score, revision, label and input.
    #[arg(long)]
    input: bool,
    /// Let --field name a field without an index. The search then reads each decision, so set --since.
    #[arg(long, requires = "field", conflicts_with = "counts")]
    scan: bool,
    /// Count the decisions over time, by outcome and label, with their money.
    #[arg(long, conflicts_with_all = ["input", "limit", "cursor"])]
    counts: bool,
    /// The length of an interval of --counts, like 15m or 1h; default: 1d.
    #[arg(long, value_name = "TIME", requires = "counts")]
    interval: Option<String>,
    /// Estimate the losses of --counts once all chargebacks have arrived.
    #[arg(long, requires_all = ["counts", "flow"])]
    estimate: bool,
}

/// Lists or counts decisions, or runs a command for units.
pub fn run(arguments: &DecisionsArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    if let Some(command) = &arguments.command {
        let DecisionsArgs { filters, local, input, counts, cursor, .. } = arguments;
        if *filters != FilterArgs::default() || *local || *input || *counts || cursor.is_some() {
            return Err(Failure::new("the options of a search do not apply to this command"));
        }
        return units::run(command, client, output);
    }
    let filter = arguments.filters.to_filter(!arguments.local)?;
    let coverage = if arguments.counts {
        let parameters = CountParameters {
            filter,
            interval: arguments.interval.clone(),
            by_rule: None,
            estimate: arguments.estimate.then_some(true),
        };
        let counts = call_route(client, COUNT_DECISIONS.call(&parameters))?.read()?;
        if output.is_json() {
            output.json(&counts)
        } else {
            show_counts(&counts, output)
        }
        counts.coverage
    } else {
        let (cursor, input) = (arguments.cursor.clone(), Some(arguments.input));
        let scan = arguments.scan.then_some(true);
        let parameters = SearchParameters { filter, cursor, limit: None, input, scan };
        let page = find(client, parameters, arguments.limit, output)?;
        if output.is_json() {
            output.json(&page)
        } else {
            show(&page, arguments.input, output)
        }
        if let Some(Scanned { decisions, back_to: Some(time) }) = page.end.scanned {
            output.note(format!("The scan read {decisions} decisions, back to {time}."));
        }
        page.end.coverage
    };
    Ok(if report_coverage(&coverage, output) { EXIT_OK } else { EXIT_FAULTS })
}

/// Follows the pages of a search until it has `limit` decisions.
pub(crate) fn find(
    client: &mut dyn Client,
    mut parameters: SearchParameters,
    limit: u64,
    output: &Output,
) -> Result<DecisionPage, Failure> {
    let mut all = DecisionPage { decisions: Vec::new(), end: Default::default() };
    let bar = output.progress(limit, "searching");
    while (all.decisions.len() as u64) < limit {
        parameters.limit = Some(PAGE_MAX.min(limit - all.decisions.len() as u64));
        let page = call_route(client, SEARCH_DECISIONS.call(&parameters))?.read()?;
        all.decisions.extend(page.decisions);
        add_coverage(&mut all.end.coverage, page.end.coverage);
        if let Some(scanned) = page.end.scanned {
            let total = all.end.scanned.get_or_insert_default();
            total.decisions += scanned.decisions;
            total.back_to = scanned.back_to.or(total.back_to);
        }
        bar.set_position(all.decisions.len() as u64);
        parameters.cursor = page.end.next;
        if parameters.cursor.is_none() {
            break;
        }
    }
    bar.finish_and_clear();
    all.end.next = parameters.cursor;
    Ok(all)
}

/// Shows decisions as a table.
pub(crate) fn show(page: &DecisionPage, has_input: bool, output: &Output) {
    let mut head = vec!["decision", "time", "flow", "outcome", "reasons"];
    if has_input {
        head.extend(["unit", "score", "revision", "label", "input", "fate"]);
    }
    let row = |it: &FoundDecision| {
        let outcome = format!("{}{}", it.outcome.as_str(), if it.test { " (test)" } else { "" });
        let (id, reasons) = (it.decision_id.clone(), it.reasons.join(" "));
        let mut row = vec![id, it.at.to_string(), it.flow.clone(), outcome, reasons];
        if has_input {
            row.extend([as_text(&it.unit), as_text(&it.score), as_text(&it.revision)]);
            row.push(as_text(&it.label));
            row.push(it.unreadable.clone().unwrap_or_else(|| as_text(&it.input)));
            row.push(fates::describe(it));
        }
        row
    };
    if page.decisions.is_empty() {
        return output.print("No decision matches.");
    }
    output.table(&head, page.decisions.iter().map(row).collect());
    if let Some(next) = &page.end.next {
        output.note(format!("There may be more: raise --limit, or add --cursor {next}"));
    }
}

/// Shows the intervals with a bar each, and the whole period by outcome and label.
fn show_counts(counts: &DecisionCounts, output: &Output) {
    let Some(most) = counts.intervals.iter().map(|it| it.counted.tally.count).max() else {
        return output.print("No decision matches.");
    };
    let outcomes = Outcome::ALL.iter().map(|outcome| outcome.as_str());
    let outcomes: Vec<&str> =
        outcomes.filter(|it| counts.total.outcomes.contains_key(*it)).collect();
    let row = |start: String, counted: &Counted| {
        let Counted { tally, labels, .. } = counted;
        let mut row = vec![start, tally.count.to_string(), amount_text(tally.amount)];
        let tallies = outcomes.iter().map(|outcome| counted.outcomes.get(*outcome));
        let tallies = tallies.chain([labels.get("positive")]);
        row.extend(tallies.map(|tally| tally.map_or(0, |it| it.count).to_string()));
        row.push("█".repeat(tally.count.saturating_mul(BAR_WIDTH).div_ceil(most.max(1)) as usize));
        row
    };
    let head = [&["from", "decisions", "amount"][..], &outcomes, &["positive", ""]].concat();
    let rows = counts.intervals.iter().map(|it| row(it.at.to_string(), &it.counted));
    output.table(&head, rows.collect());
    let groups = counts.total.groups.iter().map(|it| {
        let (count, amount) = (it.tally.count.to_string(), amount_text(it.tally.amount));
        vec![as_text(&it.outcome), as_text(&it.label), count, amount]
    });
    output.table(&["outcome", "label", "decisions", "amount"], groups.collect());
    fates::show(counts, output);
}

/// A count with several currencies has no plain sums. Its fates show the money.
fn amount_text(amount: Option<f64>) -> String {
    amount.map_or_else(|| "-".to_owned(), |amount| format!("{amount:.2}"))
}
