//! The rule that says who may do what to a draft. Pure.
//!
//! Every route that writes a draft asks here, so no verb can do what another one forbids.

use verdict_api::{DraftView, Role};
use verdict_config::Code;
use verdict_consensus::Denied;
use verdict_consensus::guards::{Demand, is_same_person};

/// What a person wants to do to an open draft.
#[derive(Debug, Clone, Copy)]
pub(super) enum Verb<'a> {
    /// Adds a comment or a backtest.
    Annotate,
    /// Deletes the draft, or saves other content over it.
    Remove,
    Approve,
    Unschedule,
    /// Publishes it, now or at a set time. `lacking` is what the guards still demand.
    Publish {
        lacking: Option<&'a Demand>,
        is_emergency: bool,
    },
}

/// Checks that a person who may write drafts may do this to one of them.
pub(super) fn check(
    name: &str,
    role: Role,
    verb: Verb<'_>,
    found: &DraftView,
) -> Result<(), Denied> {
    let is_author = found.draft.authors.iter().any(|author| is_same_person(author, name));
    let (needs, what) = match verb {
        Verb::Annotate => return Ok(()),
        Verb::Remove if found.draft.schedule.is_some() => {
            (Role::Editor, "replace or discard a scheduled draft")
        }
        Verb::Remove if is_author => return Ok(()),
        Verb::Remove => (Role::Editor, "replace or discard another person's draft"),
        Verb::Approve if is_author => {
            let detail =
                format!("{name} is an author of the draft: another person must approve it.");
            return Err(Denied::new(Code::Forbidden, detail));
        }
        Verb::Approve => (found.needs.unwrap_or(Role::Editor), "approve this draft"),
        Verb::Unschedule => (Role::Editor, "cancel the time of a draft"),
        Verb::Publish { lacking: None, .. } => (Role::Editor, "publish a draft"),
        Verb::Publish { lacking: Some(demand), is_emergency } => {
            let overriding = demand.override_role.filter(|_| is_emergency);
            (overriding.ok_or_else(|| demand.refusal())?, "publish without an approval")
        }
    };
    if role >= needs {
        return Ok(());
    }
    let detail = format!("To {what} needs the role {needs}; the key {name} has the role {role}.");
    Err(Denied::new(Code::Forbidden, detail))
}
