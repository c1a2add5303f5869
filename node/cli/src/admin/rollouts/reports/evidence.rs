//! The live evidence of a rollout as tables.

use verdict_api::{RolloutNode, RolloutReport, ShadowComparison};
use verdict_rollouts::sequential::Side;
use verdict_rollouts::{Finding, Scope, Subject};

use crate::output::{BAD, FAINT, GOOD, Output, WARN};

/// The cells of the bar that shows a test's way to its threshold.
const BAR_CELLS: usize = 10;

pub(super) fn show(report: &RolloutReport, output: &Output) {
    if let Some(shadow) = report.shadow.as_ref().filter(|shadow| shadow.decisions > 0) {
        let ShadowComparison { decisions, disagreements, declines, reviews } = shadow;
        output.print("");
        output.print(format!(
            "On the same {decisions} requests, {disagreements} outcomes differ: declines go from {} \
             to {}, and reviews from {} to {}.",
            declines[1], declines[0], reviews[1], reviews[0]
        ));
    }
    // Segments and regions can make hundreds of tests. `--json` has all of them.
    let shown = report.guardrails.iter().filter(|it| it.scope == Scope::All || it.progress() > 0.0);
    let rows: Vec<_> = shown.map(|finding| guardrail_row(finding, output)).collect();
    if report.guardrails.iter().any(|finding| finding.canary.count > 0) {
        output.print("");
        output.table(
            &["guardrail", "challenger", "control", "allowed", "samples", "proof of harm"],
            rows,
        );
    }
    let silent =
        report.silent_nodes.iter().map(|id| vec![id.to_string(), output.styled(BAD, "silent")]);
    let rows: Vec<_> =
        report.nodes.iter().map(|node| node_row(node, output)).chain(silent).collect();
    if report.traffic.is_some() {
        output.print("");
        output.table(
            &["node", "state", "region", "revision", "samples", "fallbacks", "dropped"],
            rows,
        );
    }
}

fn guardrail_row(finding: &Finding, output: &Output) -> Vec<String> {
    let Finding { subject, scope, claim, statistic, canary, control, .. } = finding;
    let name =
        if *scope == Scope::All { subject.to_string() } else { format!("{subject} in {scope}") };
    let sign = if claim.side == Side::Above { '+' } else { '-' };
    let allowed = format!("{sign}{}", (claim.bound.abs() * 1e6).round() / 1e6);
    let [challenger, champion, allowed] = match subject {
        _ if canary.count.min(control.count) == 0 => ["-", "-", "-"].map(str::to_owned),
        Subject::Latency { control_us, limit_us, .. } => [
            format!("{:.1} % over", statistic.canary * 100.0),
            format!("{:.1} ms", *control_us as f64 / 1e3),
            format!("{:.1} ms", *limit_us as f64 / 1e3),
        ],
        _ => [format!("{:.4}", statistic.canary), format!("{:.4}", statistic.control), allowed],
    };
    let filled = (finding.progress().clamp(0.0, 1.0) * BAR_CELLS as f64) as usize;
    let bar = output.styled(if finding.is_proven() { BAD } else { WARN }, &"█".repeat(filled))
        + &output.styled(FAINT, &"·".repeat(BAR_CELLS - filled));
    vec![name, challenger, champion, allowed, format!("{} / {}", canary.count, control.count), bar]
}

fn node_row(node: &RolloutNode, output: &Output) -> Vec<String> {
    let state = match node.breaker_open_since {
        Some(_) => output.styled(BAD, "breaker open"),
        None if node.ready => output.styled(GOOD, "ready"),
        None => output.styled(WARN, "not ready"),
    };
    vec![
        node.node_id.to_string(),
        state,
        node.region.clone(),
        node.revision.to_string(),
        format!("{} / {}", node.canary, node.control),
        node.fallbacks.to_string(),
        node.shadow_dropped.to_string(),
    ]
}
