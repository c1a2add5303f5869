//! Text output of a node's status.

use verdict_api::{Actor, ActorState, ClusterStatus, NodeStatus, RuntimeStatus};

use crate::output::{BAD, HEAD, Output, WARN, as_text};

/// Maximum number of actors that the status names. `verdict admin actors` shows all of them.
const NAMED_ACTORS_MAX: usize = 5;

/// Shows a node's status.
pub fn show(node: &str, status: &NodeStatus, output: &Output) {
    output.print(output.styled(HEAD, node));
    let line = |name: &str, text: String| output.print(format!("  {name:<10} {text}"));
    line("version", status.version.clone());
    line("revision", status.revision.to_string());
    line("draining", status.draining.to_string());
    line("flags", status.flags.to_string());
    line("flows", status.flows.join(", "));
    line("models", status.models.join(", "));
    if status.stale {
        output.print(format!("  {} the cluster is out of reach", output.styled(WARN, "stale")));
    }
    if let Some(cluster) = &status.cluster {
        line("cluster", format!("version {}", cluster.version));
        show_members(cluster, output);
    }
    show_runtime(&status.runtime, output);
}

fn show_runtime(status: &RuntimeStatus, output: &Output) {
    let line = |style, kind: &str, text: &str| {
        output.print(format!("  {} {text}", output.styled(style, kind)));
    };
    for reason in &status.readiness.reasons {
        line(WARN, "not ready", reason);
    }
    for warning in &status.warnings {
        line(WARN, "warning", warning);
    }
    if let Some(days) = status.journal.days_held {
        let wanted = status.journal.retention_days;
        output.print(format!("  {:<10} {days:.1} of {wanted} days at the present rate", "records"));
    }
    if let Some(copy) = &status.journal.copy {
        let seconds = copy.lag_ms as f64 / 1_000.0;
        let older = if copy.complete { "" } else { "; older records follow" };
        let text = match copy.holder {
            Some(holder) => format!("on node {holder}, at most {seconds:.1} s behind{older}"),
            None => format!("no member has taken new records for {seconds:.0} s"),
        };
        output.print(format!("  {:<10} {text}", "copy"));
    }
    for (flow, counts) in &status.flows {
        for (cause, count) in &counts.degraded_by_cause {
            let decisions = counts.decisions;
            let percent = 100.0 * *count as f64 / decisions.max(1) as f64;
            output.print(format!(
                "  {:<10} {flow}: {percent:.1} % by {cause} ({count} of {decisions} in the last hour)",
                "degraded"
            ));
        }
    }
    for fault in &status.publisher.faults {
        line(BAD, "fault", &fault.fault.message);
    }
    for finding in &status.publisher.findings {
        let (object, path, message) = (&finding.object, &finding.path, &finding.message);
        let text = format!("{}/{} {path}: {message}", object.kind, object.name);
        line(WARN, "finding", &text);
    }
    let (summary, problems) = describe_actors(&status.tree);
    output.print(format!("  {:<10} {summary}", "actors"));
    for problem in &problems {
        line(WARN, "actor", problem);
    }
}

/// Shows the members of the cluster as seen by the node.
fn show_members(cluster: &ClusterStatus, output: &Output) {
    let rows = cluster.peers.iter().map(|peer| {
        let (member, attributes) = (&peer.member, &peer.member.attributes);
        let role = match (Some(member.node_id) == cluster.leader, member.voter) {
            (true, _) => "leader",
            (false, true) => "voter",
            (false, false) => "learner",
        };
        // Only the leader knows the progress of the other members.
        let lag = peer.matched_index.map(|matched| cluster.last_index.saturating_sub(matched));
        let here = if member.node_id == cluster.node_id { "here" } else { "" };
        vec![
            member.node_id.to_string(),
            role.to_owned(),
            attributes.region.clone(),
            attributes.zone.clone(),
            attributes.http_address.clone(),
            lag.map(|lag| lag.to_string()).unwrap_or_default(),
            here.to_owned(),
        ]
    });
    let rows: Vec<Vec<String>> = rows.collect();
    if !rows.is_empty() {
        output.table(&["node", "role", "region", "zone", "http", "entries behind", ""], rows);
    }

    for peer in &cluster.peers {
        if let Some(cause) = &peer.unreachable {
            let label = output.styled(WARN, "unreachable");
            output.print(format!("  {label} node {}: {cause}", peer.member.node_id));
        }
    }
}

/// Returns a summary of the tree, and a line for each of the first actors that need attention.
fn describe_actors(root: &Actor) -> (String, Vec<String>) {
    let mut actors = Vec::new();
    collect_actors(root, root.name.clone(), &mut actors);
    let running = actors.iter().filter(|(_, actor)| actor.state == ActorState::Running).count();
    let summary =
        format!("{running} of {} running; `verdict admin actors` shows the tree", actors.len());
    // An actor that does not run matters more than one that restarted.
    actors.sort_by_key(|(_, actor)| actor.state == ActorState::Running);
    let mut problems: Vec<String> =
        actors.iter().filter_map(|(path, actor)| describe_problem(path, actor)).collect();
    if problems.len() > NAMED_ACTORS_MAX {
        let more = problems.len() - NAMED_ACTORS_MAX;
        problems.truncate(NAMED_ACTORS_MAX);
        problems.push(format!("and {more} more"));
    }
    (summary, problems)
}

fn collect_actors<'a>(actor: &'a Actor, path: String, actors: &mut Vec<(String, &'a Actor)>) {
    actors.push((path.clone(), actor));
    for child in &actor.children {
        collect_actors(child, format!("{path}/{}", child.name), actors);
    }
}

/// Returns a line about an actor that does not run, keeps failing, has restarted, or has a full queue.
fn describe_problem(path: &str, actor: &Actor) -> Option<String> {
    let mut facts = Vec::new();
    if actor.state != ActorState::Running {
        facts.push(as_text(&actor.state));
    }
    if let Some(problem) = actor.duty.as_ref().and_then(|duty| duty.problem) {
        facts.push(as_text(&problem));
    }
    if actor.restarts > 0 {
        facts.push(format!("restarts {}", actor.restarts));
    }
    if let (Some(depth), Some(limit @ 1..)) = (actor.queue_depth, actor.queue_limit)
        && depth >= limit
    {
        facts.push(format!("queue {depth}/{limit}"));
    }
    (!facts.is_empty()).then(|| format!("{path}: {}", facts.join(", ")))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn actor(name: &str, children: Vec<Actor>) -> Actor {
        Actor {
            name: name.to_owned(),
            kind: "worker".to_owned(),
            state: ActorState::Running,
            restarts: 0,
            last_panic: None,
            duty: None,
            queue_depth: Some(1),
            queue_limit: Some(8),
            children,
        }
    }

    #[test]
    fn only_actors_that_need_attention_are_named() {
        let children = vec![
            actor("healthy", vec![]),
            Actor { restarts: 2, ..actor("journal", vec![]) },
            Actor { queue_depth: Some(8), ..actor("rules", vec![]) },
            Actor { state: ActorState::Stopped, ..actor("alerts", vec![]) },
        ];
        let (summary, problems) = describe_actors(&actor("root", children));
        assert!(summary.starts_with("4 of 5 running;"), "{summary}");
        let expected =
            ["root/alerts: stopped", "root/journal: restarts 2", "root/rules: queue 8/8"];
        assert_eq!(problems, expected);
    }

    #[test]
    fn the_number_of_named_actors_is_bounded() {
        let restarted = (0..40).map(|_| Actor { restarts: 1, ..actor("worker", vec![]) });
        let (_, problems) = describe_actors(&actor("root", restarted.collect()));
        assert_eq!(problems[NAMED_ACTORS_MAX..], ["and 35 more"]);
    }
}
