//! The commands `verdict admin rollout list`, `show` and `history`.

mod evidence;
mod timeline;

use clap::Subcommand;
use verdict_api::{self as api, RolloutHistory, RolloutList, RolloutReport, RolloutSummary};
use verdict_config::ObjectKind;
use verdict_config::definition::RolloutMode;

use crate::client::{Client, call_route};
use crate::output::{FAINT, HEAD, Output, WARN, as_text};
use crate::{CommandResult, completion};
use timeline::{describe_elapsed, describe_event, describe_phase, describe_time, style_of};

/// Commands that read rollouts.
#[derive(Debug, Subcommand)]
pub enum ReportCommand {
    /// List the rollouts with their phases.
    #[command(after_help = "Example: verdict admin rollout list")]
    List,
    /// Draw a rollout's timeline, what it waits for, and its guardrails in both arms.
    #[command(after_help = "Example: verdict admin rollout show stricter")]
    Show {
        /// Key of the rollout.
        #[arg(value_name = "KEY", add = completion::object_names(ObjectKind::Rollout))]
        rollout: String,
    },
    /// Show how past rollouts ended, and how many succeeded.
    #[command(after_help = "Example: verdict admin rollout history")]
    History,
}

/// Runs a command that reads rollouts.
pub fn run(command: &ReportCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    match command {
        ReportCommand::List => {
            call_route(client, api::LIST_ROLLOUTS.call(&()))?.show(output, |all| list(&all, output))
        }
        ReportCommand::History => call_route(client, api::ROLLOUT_HISTORY.call(&()))?
            .show(output, |all| history(&all, output)),
        ReportCommand::Show { rollout } => {
            let parameters = api::RolloutReportParameters { key: rollout.clone() };
            call_route(client, api::GET_ROLLOUT.call(&parameters))?
                .show(output, |report| show(&report, output))
        }
    }
}

fn list(list: &RolloutList, output: &Output) {
    if list.frozen {
        output.warn("all automatic actions are frozen until `verdict admin freeze --release`");
    }
    if list.rollouts.is_empty() {
        return output
            .print("There is no rollout. A file rollouts/KEY.yaml in the catalogue starts one.");
    }
    let rows = list.rollouts.iter().map(|summary| {
        vec![
            summary.rollout.clone(),
            describe_state(summary, output),
            summary.since.map(describe_time).unwrap_or_default(),
            summary.flow.clone().unwrap_or_default(),
            summary.challenger.join(", "),
        ]
    });
    output.table(&["rollout", "phase", "since", "flow", "changes"], rows.collect());
    output.print(format!("Automatic actions left today: {}", list.budget_left));
}

fn show(report: &RolloutReport, output: &Output) {
    let summary = &report.summary;
    let title = output.styled(HEAD, &format!("Rollout {}", summary.rollout));
    output.print(format!("{title}: {}", describe_state(summary, output)));
    let excluded = (report.traffic.iter())
        .flat_map(|it| it.excluded_segments.iter().chain(&it.excluded_regions).cloned());
    let facts = [
        ("about", summary.description.clone().unwrap_or_default()),
        ("flow", summary.flow.clone().unwrap_or_default()),
        ("changes", summary.challenger.join(", ")),
        ("without", excluded.collect::<Vec<_>>().join(", ")),
        ("since", summary.since.map(describe_time).unwrap_or_default()),
    ];
    for (name, value) in facts.into_iter().filter(|(_, value)| !value.is_empty()) {
        output.print(format!("  {} {value}", output.styled(FAINT, &format!("{name:<8}"))));
    }
    output.print("");
    timeline::draw(report, output);
    evidence::show(report, output);
    report.warnings.iter().for_each(|warning| output.warn(warning));
}

fn history(history: &RolloutHistory, output: &Output) {
    let rows = history.events.iter().map(|event| {
        vec![
            event.revision.to_string(),
            describe_time(event.at),
            event.rollout.clone(),
            output.styled(style_of(event.phase), &describe_event(event)),
            describe_elapsed(event.elapsed_ms),
            event.author.clone(),
            event.reason.clone(),
        ]
    });
    if !history.events.is_empty() {
        output.table(
            &["revision", "at", "rollout", "result", "after", "by", "reason"],
            rows.collect(),
        );
    }
    let counts = &history.statistics;
    output.print(format!(
        "Runs: {} started, {} completed, {} rolled back, {} failed",
        counts.started, counts.completed, counts.rolled_back, counts.failed
    ));
    if let Some(rate) = history.success_rate {
        output.print(format!("Success: {:.0} % of the runs that have ended", rate * 100.0));
    }
    let strategies =
        counts.by_strategy.iter().map(|(name, count)| format!("{count} {}", as_text(name)));
    let strategies = strategies.collect::<Vec<_>>().join(", ");
    if !strategies.is_empty() {
        let (automatic, manual) = (counts.automatic_rollbacks, counts.manual_rollbacks);
        output.print(format!("Rollbacks: {automatic} automatic, {manual} by hand ({strategies})"));
    }
}

fn describe_state(summary: &RolloutSummary, output: &Output) -> String {
    let Some(phase) = summary.phase else {
        return output.styled(FAINT, if summary.draft { "draft" } else { "not started" });
    };
    let text = output.styled(style_of(phase), &describe_phase(phase, Some(summary.share)));
    match summary.mode {
        RolloutMode::Running => text,
        mode => format!("{text}, {}", output.styled(WARN, &as_text(&mode))),
    }
}
