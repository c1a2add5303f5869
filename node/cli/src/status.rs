//! Text output of a node's status.

use verdict_api::{Actor, ClusterStatus, NodeStatus, RuntimeStatus};

use crate::output::{BAD, HEAD, Output, WARN, as_text};

/// Shows a node's status.
pub fn show(node: &str, status: &NodeStatus, output: &Output) {
    output.print(format!("{} {node}", output.styled(HEAD, "node")));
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
        show_members(cluster, output);
        if let Some(held) = cluster.held_version {
            output.print(format!(
                "  {} at cluster version {held}: `verdict admin version release` lets it rise",
                output.styled(WARN, "held")
            ));
        }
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
    for fault in &status.publisher.faults {
        line(BAD, "fault", &fault.fault.message);
    }
    for finding in &status.publisher.findings {
        let (object, path, message) = (&finding.object, &finding.path, &finding.message);
        let text = format!("{}/{} {path}: {message}", object.kind, object.name);
        line(WARN, "finding", &text);
    }
    let mut rows = Vec::new();
    tree_rows(&status.tree, 0, &mut rows);
    output.table(&["actor", "state", "restarts", "queue"], rows);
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
}

fn tree_rows(actor: &Actor, depth: usize, rows: &mut Vec<Vec<String>>) {
    rows.push(vec![
        format!("{}{}", "  ".repeat(depth), actor.name),
        as_text(&actor.state),
        actor.restarts.to_string(),
        as_text(&actor.queue_depth),
    ]);
    for child in &actor.children {
        tree_rows(child, depth + 1, rows);
    }
}
