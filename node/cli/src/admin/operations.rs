//! The commands `verdict admin status`, `drain`, `loglevel`, `blobs`, `actors` and `refusals`.

use verdict_api::{
    ACTORS, Actor, ActorState, BLOBS, BlobDistribution, CONFIRM_CLOCK, ClockStatus, DRAIN,
    DrainDryRun, DrainRequest, DryRunParameters, DutyStatus, LogLevelDryRun, LogLevelRequest,
    NodeStatus, REFUSALS, RESET_TIME, RejectionReport, SET_LOG_LEVEL, TimeResetRequest,
    TimeResetResponse,
};

use super::changes;
use crate::client::{Client, Response};
use crate::output::{BAD, FAINT, GOOD, Output, WARN, as_text};
use crate::{CommandResult, EXIT_OK, status as node_status};

/// Number of digits of a content hash in tables.
const DIGITS_SHOWN: usize = 12;

/// Reports that a command has succeeded.
pub fn report_done(response: &Response, text: &str, output: &Output) -> CommandResult {
    if output.is_json() {
        output.json(&response.json);
    } else {
        output.print(output.styled(GOOD, text));
    }
    Ok(EXIT_OK)
}

/// Returns the name of the node that responded.
fn node_name(response: &Response) -> String {
    // Over HTTP, only the body can name the node.
    let body = &response.json;
    let named = body["node_id"].as_u64().or_else(|| body["cluster"]["node_id"].as_u64());

    response.node_id.or(named).map_or_else(|| "the node".to_owned(), |id| format!("node {id}"))
}

/// Shows the nodes as seen by the responding one.
pub fn status(client: &mut dyn Client, output: &Output) -> CommandResult {
    let response = client.status()?;
    let title = node_name(&response);
    response.show(output, |status: NodeStatus| node_status::show(&title, &status, output))
}

/// Drains and stops the node, or shows the effect.
pub fn drain(dry_run: bool, client: &mut dyn Client, output: &Output) -> CommandResult {
    let response = client.call(&DRAIN.call(&Default::default()).body(&DrainRequest { dry_run }))?;
    let mut node = node_name(&response);
    node[..1].make_ascii_uppercase();
    if !dry_run {
        return report_done(&response, &format!("{node} finishes what runs and ends."), output);
    }
    response.show(output, |plan| output.print(describe_drain(&node, &plan)))
}

/// Describes the effect of a drain.
fn describe_drain(node: &str, plan: &DrainDryRun) -> String {
    let lead = match (plan.leads, plan.lead_goes_to) {
        (false, _) => "does not lead".to_owned(),
        (true, Some(next)) => format!("leads, and would give leadership to node {next}"),
        (true, None) => "leads, and no other voter can lead: changes would wait".to_owned(),
    };
    format!(
        "{node} {lead}. It would finish the requests that it has, and end. It stays \
             a member."
    )
}

/// Commands for a node's clock.
#[derive(Debug, clap::Subcommand)]
pub enum ClockCommand {
    /// Confirm that the node's clock is right. If its clock differs much from the newest time it
    /// knows and most voters do not confirm it, the node does not lead and lets nothing expire
    /// until then.
    #[command(after_help = "Example: verdict admin --node 127.0.0.1:7722 clock confirm")]
    Confirm {
        /// Only show the clock's time.
        #[arg(long)]
        dry_run: bool,
    },
    /// Reset the log's time after a wrong clock has written timestamps in the future. Without a
    /// reset, all later changes get that time. Nothing is deleted.
    #[command(
        after_help = "Example: verdict admin clock reset --why \"node 2 ran two years ahead\""
    )]
    Reset {
        /// Reason for people to read.
        #[arg(long)]
        why: String,
        /// Only show both times.
        #[arg(long)]
        dry_run: bool,
    },
}

/// Confirms a node's clock or resets the log's time, or shows both.
pub fn clock(command: &ClockCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    match command {
        ClockCommand::Confirm { dry_run } => confirm_clock(*dry_run, client, output),
        ClockCommand::Reset { why, dry_run } => {
            let (request_id, why, dry_run) = (changes::request_id(), why.clone(), *dry_run);
            let body = TimeResetRequest { request_id, why, dry_run };
            let request = RESET_TIME.call(&Default::default()).body(&body);
            client.call(&request)?.show(output, |reset| output.print(describe_reset(&reset)))
        }
    }
}

/// Describes a reset of the log's time.
fn describe_reset(reset: &TimeResetResponse) -> String {
    let TimeResetResponse { newest, now, ahead, revision, .. } = reset;
    match revision {
        _ if !ahead => format!("The newest change is of {newest}, which is not ahead of {now}."),
        None => format!("The newest change is of {newest}; the next would be of {now}."),
        Some(revision) => {
            format!("Revision {revision} brought the time back from {newest} to {now}.")
        }
    }
}

fn confirm_clock(dry_run: bool, client: &mut dyn Client, output: &Output) -> CommandResult {
    let parameters = DryRunParameters { dry_run: dry_run.then_some(true) };
    let response = client.call(&CONFIRM_CLOCK.call(&parameters))?;
    let node = node_name(&response);
    response.show(output, |ClockStatus { now, doubted, doubt, .. }| {
        output.print(match (doubted, dry_run) {
            (false, _) => format!("The clock of {node} shows {now} and is not in doubt."),
            (true, true) => {
                let newest = as_text(&doubt.map(|doubt| doubt.newest));
                format!("The clock of {node} shows {now}; the newest time it knows is {newest}.")
            }
            (true, false) => format!("The clock of {node} shows {now} and is confirmed."),
        });
    })
}

/// Changes the node's log directives, or shows the effect.
pub fn log_level(
    directives: Option<String>,
    for_s: u64,
    dry_run: bool,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let body = LogLevelRequest { directives, for_s: Some(for_s), dry_run };
    let response = client.call(&SET_LOG_LEVEL.call(&Default::default()).body(&body))?;
    if !dry_run {
        return report_done(&response, "The node logs so now.", output);
    }
    response.show(output, |LogLevelDryRun { before, after, for_s, then, .. }| {
        output.print(output.styled(BAD, &format!("  - {before}")));
        output.print(output.styled(GOOD, &format!("  + {after}")));
        if let Some(seconds) = for_s {
            output.print(format!("For {seconds} s, then {then}."));
        }
    })
}

/// Shows the blobs on each node.
pub fn blobs(client: &mut dyn Client, output: &Output) -> CommandResult {
    client.call(&BLOBS.call(&()))?.show(output, |blobs| show_blobs(&blobs, output))
}

fn show_blobs(blobs: &BlobDistribution, output: &Output) {
    let mut rows = Vec::new();
    for node in &blobs.nodes {
        for model in &node.models {
            let state = match (model.present, model.loaded) {
                (_, true) => output.styled(GOOD, "loaded"),
                (true, false) => "on disk".to_owned(),
                (false, false) => output.styled(WARN, "absent"),
            };
            let hash = model.content_hash.chars().take(DIGITS_SHOWN).collect();
            rows.push(vec![node.node_id.to_string(), model.model.clone(), hash, state]);
        }
    }
    output.table(&["node", "model", "content", "state"], rows);
    let rows = blobs.nodes.iter().map(|node| {
        vec![
            node.node_id.to_string(),
            node.folders.to_string(),
            megabytes(node.folder_bytes),
            node.unnamed.len().to_string(),
            node.objects.to_string(),
            megabytes(node.object_bytes),
        ]
    });
    let head = ["node", "model folders", "MB", "of no model", "large objects", "MB"];
    output.table(&head, rows.collect());
    for node in &blobs.not_asked {
        let text = format!("node {} could not be asked: {}", node.node_id, node.reason);
        output.print(output.styled(BAD, &text));
    }
}

/// Formats bytes as megabytes with one decimal.
fn megabytes(bytes: u64) -> String {
    let tenths = bytes.div_ceil(100_000);
    format!("{}.{}", tenths / 10, tenths % 10)
}

/// Shows the supervision tree.
pub fn actors(client: &mut dyn Client, output: &Output) -> CommandResult {
    let response = client.call(&ACTORS.call(&()))?;
    let node = node_name(&response);
    response.show(output, |tree| {
        output.print(output.styled(FAINT, &node));
        draw_tree(&tree, "", "", output);
    })
}

fn draw_tree(actor: &Actor, lead: &str, below: &str, output: &Output) {
    let style = match actor.state {
        ActorState::Running => GOOD,
        ActorState::Starting | ActorState::BackingOff => WARN,
        ActorState::Stopped => BAD,
    };
    let queue = match (actor.queue_depth, actor.queue_limit) {
        (Some(depth), Some(limit)) => format!("  queue {depth}/{limit}"),
        _ => String::new(),
    };
    let restarts = match actor.restarts {
        0 => String::new(),
        count => output.styled(WARN, &format!("  restarts {count}")),
    };
    let panic = match &actor.last_panic {
        Some(text) => output.styled(BAD, &format!("  last panic: {text}")),
        None => String::new(),
    };
    let (name, state) = (&actor.name, output.styled(style, &as_text(&actor.state)));
    let duty = actor.duty.as_ref().map(|duty| describe_duty(duty, output)).unwrap_or_default();
    output.print(format!("{lead}{name} {state}{queue}{restarts}{panic}{duty}"));
    for (position, child) in actor.children.iter().enumerate() {
        let last = position + 1 == actor.children.len();
        let (branch, trunk) = if last { ("└─ ", "   ") } else { ("├─ ", "│  ") };
        draw_tree(child, &format!("{below}{branch}"), &format!("{below}{trunk}"), output);
    }
}

fn describe_duty(duty: &DutyStatus, output: &Output) -> String {
    let mut text = String::new();

    if let Some(problem) = duty.problem {
        text += &output.styled(BAD, &format!("  {}", as_text(&problem)));
    }
    if let Some(at) = duty.last_success_at {
        text += &format!("  last success {at}");
    }
    if let Some(error) = &duty.last_error {
        text += &format!("  last error {}: {} {}", error.at, error.code, error.detail);
    }

    text
}

/// Shows the rejected admin requests.
pub fn refusals(client: &mut dyn Client, output: &Output) -> CommandResult {
    client.call(&REFUSALS.call(&()))?.show(output, |RejectionReport { total, refusals }| {
        let rows = refusals.into_iter().map(|refusal| {
            vec![as_text(&refusal.at), as_text(&refusal.key), refusal.code, refusal.detail]
        });
        output.table(&["at", "key", "code", "detail"], rows.collect());
        output.print(format!("{total} since the start."));
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_drain_describes_the_leadership_transfer() {
        let check = |leads: bool, lead_goes_to: Option<u64>, part: &str| {
            let plan = DrainDryRun {
                dry_run: true,
                node_id: Some(3),
                leads,
                lead_goes_to,
                other_voters: 2,
                finishes_what_runs: true,
                stays_member: true,
            };
            let text = describe_drain("Node 3", &plan);
            assert!(text.contains(part) && text.contains("stays a member"), "{text}");
        };
        check(true, Some(2), "give leadership to node 2");
        check(true, None, "no other voter");
        check(false, None, "does not lead");
    }
}
