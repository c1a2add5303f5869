//! The check of a node's duties. It needs no leader, unlike the alert `duty_failing`.

use verdict_api::{Actor, DutyProblem, DutyStatus};

use super::{Level, Report};

const REMEDY: &str =
    "Run `verdict admin actors` for the error, and follow the runbook under duty_failing.";

pub(super) fn check_duties(tree: &Actor, report: &mut Report) {
    let actors = tree.children.iter().flat_map(|branch| &branch.children).chain(&tree.children);
    let duties: Vec<_> =
        actors.filter_map(|actor| Some((&actor.name, actor.duty.as_ref()?))).collect();

    let problems: Vec<_> = duties.iter().filter_map(|(name, duty)| describe(name, duty)).collect();
    if problems.is_empty() {
        report.pass("duties", &format!("none of {} keeps failing or hangs", duties.len()));
    }
    for problem in problems {
        report.add("duties", Level::Failure, &problem, REMEDY);
    }
}

fn describe(name: &str, duty: &DutyStatus) -> Option<String> {
    let problem = match (duty.problem?, &duty.last_error) {
        (DutyProblem::Failing, Some(error)) => format!("keeps failing with {}", error.code),
        _ => "hangs".to_owned(),
    };
    let success = match duty.last_success_at {
        Some(at) => format!("it last succeeded at {at}"),
        None => "it has not succeeded since the node started".to_owned(),
    };

    Some(format!("the duty {name} {problem}; {success}"))
}
