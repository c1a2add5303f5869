//! Reports of duties that keep failing or hang: one warning, one gauge and one alert for each.

use std::time::Instant;

use verdict_supervision::supervisor::{DutyProblem, DutyStatus, TreeEntry};

const DUTY_ALERT: &str = "duty_failing";

/// Reviews every duty, and logs the problems that have begun or ended.
pub(crate) fn review(tree: &TreeEntry) {
    let now = Instant::now();
    let mut failing = 0_u32;

    tree.for_each_duty(&mut |duty, health| {
        if health.review(now) {
            log_change(duty, health.status());
        }
        failing += u32::from(health.status().problem.is_some());
    });

    metrics::gauge!("verdict_duties_failing").set(failing);
}

fn log_change(duty: &str, status: &DutyStatus) {
    match (status.problem, &status.last_error) {
        (None, _) => tracing::info!(duty, "a duty no longer fails"),
        (Some(DutyProblem::Failing), Some(error)) => tracing::warn!(
            duty,
            code = %error.code,
            error = error.detail,
            "a duty keeps failing: see duty_failing in the runbook"
        ),
        (Some(_), _) => tracing::warn!(duty, "a duty hangs: see duty_failing in the runbook"),
    }
}

/// Returns the name and the summary of an alert for each duty with a problem.
pub(crate) fn troubles(tree: &TreeEntry) -> Vec<(String, String)> {
    let mut troubles = Vec::new();

    tree.for_each_duty(&mut |duty, health| {
        let status = health.status();

        // Alerts leave the cluster, and an error's detail may quote a URL or an input.
        let problem = match (status.problem, &status.last_error) {
            (None, _) => return,
            (Some(DutyProblem::Failing), Some(error)) => {
                format!("keeps failing with {} ({})", error.code, error.code.title())
            }
            (Some(_), _) => "hangs".to_owned(),
        };
        let summary = format!("the duty {duty} {problem}: run `verdict admin actors` at this node");
        troubles.push((format!("{DUTY_ALERT}/{duty}"), summary));
    });

    troubles
}
