//! The freeze of an unattended upgrade, as the chart and the .deb set and release it.
//!
//! A person may freeze the cluster for an incident, before or during the upgrade. These functions
//! never replace or release such a freeze. They read only a few fields of each response, because the
//! node may still run the release before this one.

use std::time::{Duration, Instant};

use serde::Deserialize;
use serde_json::json;
use verdict_api::{MEMBERS, MemberState, MembersParameters};
use verdict_config::ObjectKind;
use verdict_config::definition::{AUTOMATION_FREEZE_NAME, AutomationFreeze};
use verdict_consensus::peers::PROTOCOL;

use crate::admin::changes::{self, WriteArgs};
use crate::client::{Client, call_route};
use crate::output::Output;
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure};

/// The reason that marks a freeze as an upgrade's. The postinst of the .deb has the same text.
const REASON: &str = "unattended upgrade";
const POLL_INTERVAL: Duration = Duration::from_secs(1);

#[derive(Deserialize)]
struct Status {
    #[serde(default)]
    frozen: bool,
}

#[derive(Deserialize)]
struct Members {
    protocol: Option<u16>,
    health: Health,
}

#[derive(Deserialize)]
struct Health {
    members: Vec<Member>,
}

#[derive(Deserialize)]
struct Member {
    node_id: u64,
    state: MemberState,
}

/// Freezes the cluster, unless it is frozen.
pub fn begin(write: &WriteArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    if is_frozen(client)? {
        report_unchanged("The cluster is frozen already.", output);
        return Ok(EXIT_OK);
    }

    // With the revision 0, the leader refuses the change if somebody's freeze comes first.
    let freeze = changes::to_value(&AutomationFreeze { reason: REASON.to_owned() })?;
    let change = changes::put(ObjectKind::Automation, AUTOMATION_FREEZE_NAME, Some(0), freeze);
    changes::propose(client, vec![change], write, REASON, output)
}

/// Waits until the upgrade is complete, and releases its freeze.
pub fn finish(
    timeout: Duration,
    write: &WriteArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let started = Instant::now();
    loop {
        // Nodes restart meanwhile, so any request may fail.
        match require_complete(client).and_then(|()| release(write, client, output)) {
            Err(Failure::Failed(_)) if started.elapsed() < timeout => {
                std::thread::sleep(POLL_INTERVAL);
            }
            Err(Failure::Failed(reason)) => {
                report_unchanged(&format!("The freeze stays: {reason}."), output);
                return Ok(EXIT_FAULTS);
            }
            ended => return ended,
        }
    }
}

/// Fails unless every member is ready and has this program's protocol.
fn require_complete(client: &mut dyn Client) -> Result<(), Failure> {
    let parameters = MembersParameters { machine: None, health: Some(true) };
    let members: Members = call_route(client, MEMBERS.call(&parameters))?.untyped().read()?;
    if members.protocol != Some(PROTOCOL) {
        return Err(Failure::new("the responding node is not upgraded yet"));
    }

    // A member with another protocol does not respond to that node.
    match members.health.members.iter().find(|member| member.state != MemberState::Up) {
        Some(Member { node_id, .. }) => {
            Err(Failure::new(format!("node {node_id} is not upgraded yet, or not ready")))
        }
        None => Ok(()),
    }
}

fn release(write: &WriteArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    if !is_frozen(client)? {
        report_unchanged("The cluster is not frozen.", output);
        return Ok(EXIT_OK);
    }

    let object = changes::read(client, ObjectKind::Automation, AUTOMATION_FREEZE_NAME)?;
    let AutomationFreeze { reason } = changes::value(&object)?;
    if reason != REASON {
        let text = format!(
            "The upgrade is complete. Somebody froze the cluster for {reason:?}, so the freeze \
             stays until `verdict admin freeze --release`."
        );
        report_unchanged(&text, output);
        return Ok(EXIT_OK);
    }

    let change = changes::delete(object.kind, &object.name, Some(object.revision));
    changes::propose(client, vec![change], write, "the upgrade is complete", output)
}

fn is_frozen(client: &mut dyn Client) -> Result<bool, Failure> {
    Ok(client.status()?.read::<Status>()?.frozen)
}

fn report_unchanged(text: &str, output: &Output) {
    if output.is_json() {
        output.json(&json!({ "applied": [], "unchanged": true, "reason": text }));
    } else {
        output.print(text);
    }
}
