//! The command `verdict admin authority`: replacement of the cluster's certificate authority
//! without downtime.

use clap::Subcommand;
use verdict_api::{
    AUTHORITY, AuthorityStatus, ROTATE_AUTHORITY, RotationParameters, RotationRequest, RotationStep,
};

use super::changes::{self, WriteArgs};
use crate::CommandResult;
use crate::client::Client;
use crate::output::{FAINT, GOOD, Output, WARN, as_text};

/// Number of digits of an authority's SHA-256 in tables.
const DIGITS_SHOWN: usize = 12;

/// Commands for the cluster's certificate authority.
#[derive(Debug, Subcommand)]
pub enum AuthorityCommand {
    /// Show the trusted CAs, each node's progress, and the next step.
    #[command(after_help = "Example: verdict admin authority show")]
    Show,
    /// Create a new certificate authority (CA). Every node trusts it in addition to the current CA.
    #[command(after_help = "Example: verdict admin authority install --why \"yearly\"")]
    Install(WriteArgs),
    /// Let the new CA sign. Every node gets a new certificate without a restart. Fails until
    /// all nodes trust the new CA.
    #[command(after_help = "Example: verdict admin authority use")]
    Use(WriteArgs),
    /// Stop trusting the old CA, and erase its private key. Fails until all nodes have a
    /// certificate of the new CA. Key files not used since `install` must be renewed with `verdict
    /// admin keys renew`.
    #[command(after_help = "Example: verdict admin authority remove")]
    Remove(WriteArgs),
    /// Abandon a new CA that does not sign yet.
    #[command(after_help = "Example: verdict admin authority abandon --why \"by mistake\"")]
    Abandon(WriteArgs),
}

/// Runs an authority command.
pub fn run(command: &AuthorityCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    let (step, write) = match command {
        AuthorityCommand::Show => return show(client, output),
        AuthorityCommand::Install(write) => (RotationStep::Install, write),
        AuthorityCommand::Use(write) => (RotationStep::Use, write),
        AuthorityCommand::Remove(write) => (RotationStep::Remove, write),
        AuthorityCommand::Abandon(write) => (RotationStep::Abandon, write),
    };
    // The connection must not use a certificate of the removed authority, or the response would be
    // cut off. This first request renews the certificate of this key.
    client.call(&AUTHORITY.call(&()))?;
    let why = write.why.clone();
    let request = ROTATE_AUTHORITY.call(&RotationParameters { step }).body(&RotationRequest {
        request_id: changes::request_id(),
        why: why.unwrap_or_else(|| format!("{} the authority", step.as_str())),
        dry_run: write.dry_run,
    });
    let done = changes::show_applied(&client.call(&request)?, output)?;
    if !write.dry_run {
        output.print(match step {
            RotationStep::Install => "Next, once every node trusts it: verdict admin authority use",
            RotationStep::Use => {
                "Next, once every node has its certificate, and every operator \
                 used a key file: verdict admin authority remove"
            }
            RotationStep::Remove | RotationStep::Abandon => "See verdict admin authority show.",
        });
    }
    Ok(done)
}

fn show(client: &mut dyn Client, output: &Output) -> CommandResult {
    client.call(&AUTHORITY.call(&()))?.show(output, |status| show_status(&status, output))
}

fn show_status(status: &AuthorityStatus, output: &Output) {
    let authorities = status.trusted.iter().map(|authority| {
        let signs = authority.sha256 == status.issues;
        let state = if signs { output.styled(GOOD, "signs") } else { "trusted".to_owned() };
        let endorsed_by = authority.endorsed.as_ref().map(|endorsement| endorsement.by.as_str());
        vec![authority.sha256.clone(), state, short(endorsed_by)]
    });
    output.table(&["authority", "state", "signed by"], authorities.collect());
    let list = |hashes: &Option<Vec<String>>| {
        let hashes = hashes.iter().flatten().map(|hash| short(Some(hash)));
        hashes.collect::<Vec<_>>().join(", ")
    };
    let members = status.members.iter().map(|member| {
        let id = member.node_id.to_string();
        if !member.reached {
            return vec![id, output.styled(WARN, "not reached"), String::new(), String::new()];
        }
        let certified_by = short(member.certified_by.as_deref());
        vec![id, certified_by, list(&member.trusts), list(&member.keys)]
    });
    output.table(&["node", "certificate of", "trusts", "keys"], members.collect());
    for reason in &status.waits_for {
        output.print(output.styled(WARN, &format!("Waits: {reason}.")));
    }
    let next = format!("Next: verdict admin authority {}", as_text(&status.next));
    output.print(output.styled(FAINT, &next));
}

/// Shortens a SHA-256.
fn short(sha256: Option<&str>) -> String {
    sha256.unwrap_or("-").chars().take(DIGITS_SHOWN).collect()
}
