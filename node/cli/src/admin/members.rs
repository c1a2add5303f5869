//! The command `verdict admin members`.

use clap::{Args, Subcommand};
use serde::Deserialize;
use verdict_api::{
    CHANGE_MEMBER, IssuedToken, MAKE_TOKEN, MEMBERS, MemberAction, MemberHomes, MemberParameters,
    MemberRequest, MemberSet, MembersResponse, RouteCall, TokenRequest,
};

use super::changes::{self, WriteArgs};
use super::operations;
use crate::client::{Client, Response};
use crate::output::{BAD, FAINT, GOOD, Output, as_text};
use crate::{CommandResult, EXIT_OK};

/// Commands for the members of the cluster.
#[derive(Debug, Subcommand)]
pub enum MembersCommand {
    /// List the members with region, zone, lag of log and windows, and homes.
    #[command(after_help = "Example: verdict admin members list")]
    List,
    /// Issue a one-time token that lets a node join.
    #[command(after_help = "Example: verdict admin members token --valid-s 600 --why \"rack 4\"")]
    Token {
        /// Validity of the token in seconds.
        #[arg(long, value_name = "SECONDS", default_value_t = 3_600)]
        valid_s: u64,
        /// Keep the node as a learner.
        #[arg(long)]
        learner: bool,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Promote a learner to a voter.
    #[command(after_help = "Example: verdict admin members promote 4 --dry-run")]
    Promote(MemberArgs),
    /// Permanently remove a member. Fails if the remaining members would have no majority.
    #[command(after_help = "Example: verdict admin members remove 4 --why \"the disk is gone\"")]
    Remove(MemberArgs),
    /// Issue a token for a node that replaces a lost one, in one change once it has caught up.
    #[command(after_help = "Example: verdict admin members replace 3 --why \"new machine\"")]
    Replace(MemberArgs),
    /// Permanently remove a running member. If it leads, it transfers its leadership first.
    #[command(after_help = "Example: verdict admin members retire 3 --dry-run")]
    Retire(MemberArgs),
}

/// A member and the options of a change.
#[derive(Debug, Args)]
pub struct MemberArgs {
    /// Id of the node; for `replace`, of the lost node.
    #[arg(value_name = "NODE")]
    node_id: u64,
    #[command(flatten)]
    write: WriteArgs,
}

impl MemberArgs {
    fn request(&self, action: MemberAction) -> RouteCall {
        let parameters = MemberParameters { key: self.node_id.to_string(), dry_run: None };
        let body = MemberRequest {
            request_id: Some(changes::request_id()),
            why: self.write.why.clone(),
            dry_run: self.write.dry_run,
        };
        CHANGE_MEMBER.call(&parameters).verb(action.as_str()).body(&body).into()
    }
}

/// Runs a members command.
pub fn run(command: &MembersCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    use MembersCommand as C;
    let gone = |of: &MemberArgs| format!("Node {} is no member any more.", of.node_id);
    let (request, write, done) = match command {
        C::List => return list(client, output),
        C::Token { valid_s, learner, write } => {
            let WriteArgs { why, dry_run, .. } = write.clone();
            let body = TokenRequest { valid_s: *valid_s, voter: !learner, why, dry_run };
            (MAKE_TOKEN.call(&Default::default()).body(&body).into(), write, None)
        }
        C::Replace(of) => (of.request(MemberAction::Replace), &of.write, None),
        C::Retire(of) => (of.request(MemberAction::Drain), &of.write, Some(gone(of))),
        C::Remove(of) => (of.request(MemberAction::Remove), &of.write, Some(gone(of))),
        C::Promote(of) => {
            let done = format!("Node {} is a voter.", of.node_id);
            (of.request(MemberAction::Promote), &of.write, Some(done))
        }
    };
    let response = client.call(&request)?;
    if write.dry_run {
        return response.show(output, |plan| show_plan(&plan, output));
    }
    if response.read::<Rotation>()?.authority.is_some() {
        client.follow_rotation(output);
    }
    match done {
        Some(done) => operations::report_done(&response, &done, output),
        None => show_token(&response, output),
    }
}

/// The part of a response that describes a rotation of the certificate authority.
#[derive(Deserialize)]
struct Rotation {
    authority: Option<String>,
}

/// The effect that a change of the members or a token would have.
#[derive(Deserialize)]
struct Plan {
    before: MemberSet,
    after: MemberSet,
    #[serde(default)]
    lead_goes_to_one_of: Option<Vec<u64>>,
}

/// Shows the members before and after a change as a difference, one per line.
fn show_plan(plan: &Plan, output: &Output) {
    for (text, change) in plan_lines(plan) {
        output.print(match change {
            Some(Change::Goes) => output.styled(BAD, &text),
            Some(Change::Comes) => output.styled(GOOD, &text),
            Some(Change::Stays) => output.styled(FAINT, &text),
            None => text,
        });
    }
}

/// Effect of a change on a member.
enum Change {
    Goes,
    Comes,
    Stays,
}

fn plan_lines(plan: &Plan) -> Vec<(String, Option<Change>)> {
    let named = |side: &MemberSet| -> Vec<String> {
        let members = side.members.iter().map(|member| {
            let role = as_text(&member.standing);
            match member.node_id {
                Some(node_id) => format!("node {node_id} {role}"),
                None => format!("the node that joins {role}"),
            }
        });
        members.collect()
    };
    let (before, after) = (named(&plan.before), named(&plan.after));
    let mut lines = Vec::new();
    for member in &before {
        lines.push(if after.contains(member) {
            (format!("    {member}"), Some(Change::Stays))
        } else {
            (format!("  - {member}"), Some(Change::Goes))
        });
    }
    let new = after.iter().filter(|member| !before.contains(member));
    lines.extend(new.map(|member| (format!("  + {member}"), Some(Change::Comes))));
    let count = |side: &MemberSet| format!("{} voters, majority {}", side.voters, side.majority);
    let (now, then) = (count(&plan.before), count(&plan.after));
    let counts = if now == then { now } else { format!("{now}; then {then}") };
    lines.push((format!("{counts}."), None));
    if let Some(candidates) = plan.lead_goes_to_one_of.as_ref().filter(|found| !found.is_empty()) {
        let candidates: Vec<String> = candidates.iter().map(u64::to_string).collect();
        let candidates = candidates.join(", ");
        lines.push((format!("The lead goes to one of the nodes {candidates} first."), None));
    }
    if before == after {
        lines.push(("Nothing would change.".to_owned(), None));
    }
    lines
}

/// Prints a token. It is secret and shown only once.
fn show_token(response: &Response, output: &Output) -> CommandResult {
    if output.is_json() {
        output.json(&response.json);
        return Ok(EXIT_OK);
    }
    let IssuedToken { token, certificate_name, .. } = response.read()?;
    output.raw(token);
    if let Some(name) = certificate_name {
        output.note(format!("The node's certificate has to be for {name}."));
    }
    Ok(EXIT_OK)
}

fn list(client: &mut dyn Client, output: &Output) -> CommandResult {
    client
        .call(&MEMBERS.call(&Default::default()))?
        .show(output, |members| show_members(&members, output))
}

fn show_members(MembersResponse { cluster, members, .. }: &MembersResponse, output: &Output) {
    let unknown = || "-".to_owned();
    let rows = cluster.peers.iter().map(|peer| {
        let (member, attributes) = (&peer.member, &peer.member.attributes);
        let role = if member.voter { "voter" } else { "learner" };
        let leads = Some(member.node_id) == cluster.leader;
        let summary = members.iter().find(|summary| summary.node_id == member.node_id);
        let windows_lag_ms = summary.and_then(|summary| summary.windows_lag_ms);
        vec![
            member.node_id.to_string(),
            if leads { output.styled(GOOD, "leader") } else { role.to_owned() },
            summary.map_or(&attributes.region, |summary| &summary.region).clone(),
            attributes.zone.clone(),
            summary.and_then(|summary| summary.lag).map_or_else(unknown, |lag| lag.to_string()),
            windows_lag_ms.map_or_else(unknown, |lag_ms| format!("{lag_ms} ms")),
            summary.map_or_else(unknown, |summary| describe_homes(&summary.homes)),
            attributes.http_address.clone(),
            attributes.admin_address.clone(),
        ]
    });
    let head = ["node", "role", "region", "zone", "lag", "windows lag", "homes", "http", "admin"];
    output.table(&head, rows.collect());
    output.print(format!("The id of the cluster is {}.", cluster.cluster_id));
}

fn describe_homes(homes: &MemberHomes) -> String {
    let slots = match homes.window_slots.zip(homes.window_slots_exact) {
        None => String::new(),
        Some((all, exact)) if exact >= all => format!("{all} slots, "),
        Some((all, exact)) => format!("{all} slots ({} inexact), ", all - exact),
    };
    format!("{slots}{} shards", homes.unit_shards)
}

#[cfg(test)]
mod tests {
    use serde_json::{Value as Json, json};

    use super::*;

    #[test]
    fn a_plan_shows_changed_members_and_the_majority() {
        let side = |members: &[(Json, &str)], voters: u64| {
            let one = |(id, standing): &(Json, &str)| json!({"node_id": id, "standing": standing});
            let members: Vec<Json> = members.iter().map(one).collect();
            json!({ "members": members, "voters": voters, "majority": voters / 2 + 1 })
        };
        let texts = |response: &Json| -> Vec<String> {
            let plan = Plan::deserialize(response).unwrap();
            plan_lines(&plan).into_iter().map(|(text, _)| text).collect()
        };
        let before = side(&[(json!(1), "voter"), (json!(2), "voter"), (json!(4), "learner")], 2);
        let after = side(&[(json!(1), "voter"), (json!(4), "voter"), (json!(null), "voter")], 3);
        let plan = json!({ "before": before, "after": after, "lead_goes_to_one_of": [1, 4] });
        let expected = [
            "    node 1 voter",
            "  - node 2 voter",
            "  - node 4 learner",
            "  + node 4 voter",
            "  + the node that joins voter",
            "2 voters, majority 2; then 3 voters, majority 2.",
            "The lead goes to one of the nodes 1, 4 first.",
        ];
        assert_eq!(texts(&plan), expected);
        let same = json!({ "before": before, "after": before, "lead_goes_to_one_of": [] });
        let lines = texts(&same);
        assert_eq!(lines[3..], ["2 voters, majority 2.", "Nothing would change."]);
    }
}
