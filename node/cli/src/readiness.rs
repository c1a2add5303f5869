//! The command `verdict readiness`.

use clap::Args;
use verdict_api::{self as api, FlowMonitoringParameters, FlowReadiness, Payments, ShadowOutcome};
use verdict_config::definition::FlowMode;
use verdict_config::time::DurationMs;
use verdict_monitoring::readiness::{InputComparison, InputState, ReadinessCheck, ReadinessResult};

use crate::client::{Client, call_route};
use crate::output::{BAD, GOOD, HEAD, Output, WARN, as_text};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK};

/// The end of `--help`.
pub const HELP: &str = "The exit status is 0 if the flow can go live, and 3 otherwise.

Example: verdict readiness payment
Example: verdict readiness payment --last 6h --json";

/// Arguments of `readiness`.
#[derive(Debug, Args)]
pub struct ReadinessArgs {
    /// The flow.
    #[arg(value_name = "FLOW")]
    flow: String,
    /// Check only this recent period, such as 6h after a fix. Default: 30 days of outcomes, and
    /// the inputs that monitoring keeps.
    #[arg(long, value_name = "DURATION", value_parser = |text: &str| DurationMs::try_from(text.to_owned()))]
    last: Option<DurationMs>,
}

/// Shows whether a flow can go live.
///
/// # Errors
/// The node cannot be reached, or has no such flow.
pub fn run(arguments: &ReadinessArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let parameters =
        FlowMonitoringParameters { name: arguments.flow.clone(), last: arguments.last };
    let response = call_route(client, api::FLOW_READINESS.call(&parameters))?;
    let report: FlowReadiness = response.read()?;

    if output.is_json() {
        output.json(&response.untyped().json);
    } else {
        show(&report, output);
    }
    Ok(if report.ready { EXIT_OK } else { EXIT_FAULTS })
}

fn show(report: &FlowReadiness, output: &Output) {
    let show_table = |title: String, head: &[&str], rows: Vec<Vec<String>>| {
        if !rows.is_empty() {
            output.print(output.styled(HEAD, &title));
            output.table(head, rows);
            output.print("");
        }
    };

    show_table(
        format!("What the flow would have done since {}", report.since),
        &["outcome", "share", "payments", "fraud so far", "good", "undisputed"],
        report.outcomes.iter().map(outcome_row).collect(),
    );
    let differing = report.inputs.iter().filter(|input| input.state <= InputState::Shifted);
    show_table(
        format!("Inputs that differ from training since {}", report.inputs_since),
        &["model", "input", "state", "distance", "absent in training", "absent live"],
        differing.map(input_row).collect(),
    );

    for check in &report.checks {
        show_check(check, output);
    }

    let flow = &report.flow;
    let conclusion = match (report.ready, report.mode) {
        (true, FlowMode::Shadow) => {
            format!("{flow} is ready: set `mode: live`, and apply it or roll it out.")
        }
        (true, FlowMode::Live) => format!("{flow} is live, and nothing speaks against that."),
        (false, FlowMode::Shadow) => {
            format!("{flow} is not ready. After a fix, --last leaves out the hours before it.")
        }
        (false, FlowMode::Live) => {
            format!("{flow} is live, but not ready. With `mode: shadow` it stops nobody.")
        }
    };
    output.print("");
    output.print(output.styled(if report.ready { GOOD } else { BAD }, &conclusion));
}

fn show_check(check: &ReadinessCheck, output: &Output) {
    let result = match check.result {
        ReadinessResult::Failed => output.styled(BAD, "failed "),
        ReadinessResult::Warning => output.styled(WARN, "warning"),
        ReadinessResult::Passed => output.styled(GOOD, "passed "),
    };
    output.print(format!("{result}  {:<8}  {}", check.check, check.found));
    if let Some(advice) = &check.advice {
        output.print(format!("{:19}{advice}", ""));
    }
}

fn percent(share: f64) -> String {
    format!("{:.1} %", 100.0 * share)
}

fn describe_payments(payments: &Payments) -> String {
    let sums = payments.money.iter().map(|(currency, sum)| format!("{sum:.2} {currency}"));
    let sums: Vec<String> = sums.map(|sum| sum.trim_end().to_owned()).collect();
    if sums.is_empty() {
        return payments.count.to_string();
    }
    format!("{} ({})", payments.count, sums.join(", "))
}

fn outcome_row(ShadowOutcome { outcome, share, payments }: &ShadowOutcome) -> Vec<String> {
    let parts = [&payments.all, &payments.fraud, &payments.good, &payments.undisputed];
    [outcome.to_string(), percent(*share)].into_iter().chain(parts.map(describe_payments)).collect()
}

fn input_row(input: &InputComparison) -> Vec<String> {
    vec![
        input.model.clone(),
        input.column.clone(),
        as_text(&input.state),
        as_text(&input.distance.map(|distance| format!("{distance:.2}"))),
        as_text(&input.absent_in_training.map(percent)),
        as_text(&input.absent_live.map(percent)),
    ]
}
