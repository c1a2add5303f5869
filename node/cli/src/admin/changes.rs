//! Changes of a single object: read, edit, show the difference, send.

use std::time::{Duration, Instant};

use clap::Args;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use similar::{Algorithm, DiffTag, capture_diff_slices_deadline};
use verdict_admin::{ChangeRequest, ObjectChange};
use verdict_api::{ChangeResponse, Object, ObjectDifference, ObjectFinding, Operation};
use verdict_config::ObjectKind;
use verdict_consensus::Op;

use crate::accept::AcceptArgs;
use crate::client::{Client, Response, Sent, read_part, unreadable};
use crate::output::{BAD, FAINT, GOOD, Output, WARN};
use crate::{CommandResult, EXIT_OK, Failure};

/// Maximum number of lines shown in an object's difference.
const LINES_SHOWN: usize = 200;
const DIFFERENCE_TIME: Duration = Duration::from_secs(2);

/// Arguments of every command that writes.
#[derive(Debug, Clone, Default, Args)]
pub struct WriteArgs {
    /// Reason for the history.
    #[arg(long, value_name = "TEXT")]
    pub why: Option<String>,
    /// Only show the diff.
    #[arg(long)]
    pub dry_run: bool,
    /// The accepted findings.
    #[command(flatten)]
    pub accepted: AcceptArgs,
}

impl WriteArgs {
    /// Returns the reason for the history, with the accepted findings.
    pub fn reason(&self, default: &str) -> String {
        self.accepted.add_to(self.why.as_deref().unwrap_or(default))
    }
}

/// Returns a new request id, which makes a repeated request harmless.
pub fn request_id() -> String {
    ulid::Ulid::generate().to_string()
}

/// Reads an object.
pub fn read(client: &mut dyn Client, kind: ObjectKind, name: &str) -> Result<Object, Failure> {
    client.object(kind, name, None)?.read()
}

/// Reads an object's value into a type.
///
/// Commands have types of their own for this, with the members that they use. The types of the
/// catalogue reject unknown members, and a newer cluster may have some.
pub fn value<T: DeserializeOwned>(object: &Object) -> Result<T, Failure> {
    let place = format!("{} {}", object.kind, object.name);
    read_part(&object.body).map_err(|reason| unreadable(&format!("{place}: {reason}")))
}

/// Returns a change that writes an object. It fails if another change has come since `revision`.
pub fn put(kind: ObjectKind, name: &str, revision: Option<u64>, body: Json) -> ObjectChange {
    let body = Some(body);
    ObjectChange { kind, name: name.to_owned(), op: Op::Put, expected_revision: revision, body }
}

/// Returns a change that deletes an object.
pub fn delete(kind: ObjectKind, name: &str, revision: Option<u64>) -> ObjectChange {
    let (op, body) = (Op::Delete, None);
    ObjectChange { kind, name: name.to_owned(), op, expected_revision: revision, body }
}

/// Returns a definition as the value of an object.
pub fn to_value(definition: &impl Serialize) -> Result<Json, Failure> {
    serde_json::to_value(definition).map_err(|error| anyhow::Error::from(error).into())
}

/// Replaces members of an object's value by those of a patch, and keeps all others. A member that
/// is `null` in the patch is removed.
pub fn patch(value: &mut Json, patch: &impl Serialize) -> Result<(), Failure> {
    let (Json::Object(members), Json::Object(patch)) = (value, to_value(patch)?) else {
        return Err(unreadable(&"expected an object"));
    };
    for (name, member) in patch {
        if member.is_null() {
            members.shift_remove(&name);
        } else {
            members.insert(name, member);
        }
    }
    Ok(())
}

/// An edit of one object.
pub struct Edit<'a> {
    /// Options of the command.
    pub write: &'a WriteArgs,
    /// Default reason.
    pub why: String,
}

/// The result of an edit that changes nothing.
#[derive(Serialize)]
struct Unchanged {
    revision: u64,
    applied: [(); 0],
    unchanged: bool,
}

/// Sends the edited value of an object. Without a difference nothing is sent, because an empty
/// revision would clutter the history.
pub fn replace(
    client: &mut dyn Client,
    object: &Object,
    edited: Json,
    edit: &Edit<'_>,
    output: &Output,
) -> CommandResult {
    let Object { kind, name, revision, body, .. } = object;
    if edited == *body {
        return show_unchanged(*kind, name, *revision, output);
    }
    let change = put(*kind, name, Some(*revision), edited);
    propose(client, vec![change], edit.write, &edit.why, output)
}

/// Reports that an edit would leave an object as it is.
pub fn show_unchanged(
    kind: ObjectKind,
    name: &str,
    revision: u64,
    output: &Output,
) -> CommandResult {
    if output.is_json() {
        output.json(&Unchanged { revision, applied: [], unchanged: true });
    } else {
        output.print(format!(
            "Nothing to change: {kind} {name} says so already, since revision {revision}."
        ));
    }
    Ok(EXIT_OK)
}

/// Sends a change set, or shows its effect with `--dry-run`.
pub fn propose(
    client: &mut dyn Client,
    changes: Vec<ObjectChange>,
    write: &WriteArgs,
    default_why: &str,
    output: &Output,
) -> CommandResult {
    show_applied(&send(client, changes, write, default_why)?, output)
}

/// Sends a change set and returns the response.
pub fn send(
    client: &mut dyn Client,
    changes: Vec<ObjectChange>,
    write: &WriteArgs,
    default_why: &str,
) -> Result<Response, Failure> {
    let request = ChangeRequest {
        request_id: request_id(),
        why: write.reason(default_why),
        dry_run: write.dry_run,
        changes,
    };
    client.call(&request.route())
}

/// Reads the response to a change or a rollback.
pub fn read_change(response: &Response) -> Result<ChangeResponse, Failure> {
    /// The member that only the response to a dry run has.
    #[derive(Deserialize)]
    struct Mark {
        #[serde(default)]
        dry_run: bool,
    }
    // The type is chosen here, because an error of an untagged type names no member.
    Ok(match response.read::<Mark>()?.dry_run {
        true => ChangeResponse::DryRun(response.read()?),
        false => ChangeResponse::Applied(response.read()?),
    })
}

/// Shows the response to a change or a rollback.
pub fn show_applied(response: &Response, output: &Output) -> CommandResult {
    if output.is_json() {
        output.json(&response.json);
        return Ok(EXIT_OK);
    }
    match read_change(response)? {
        ChangeResponse::DryRun(effect) => {
            for ObjectDifference { kind, name, before, after, .. } in &effect.differences {
                let before = before.as_ref().map(|version| &version.body);
                show_difference(*kind, name, before, after.as_ref().map(|it| &it.body), output);
            }
            show_findings(&effect.findings, output);
            output.print(format!("Would make revision {}.", effect.revision));
        }
        ChangeResponse::Applied(done) => {
            for change in done.applied {
                let sign = match change.op {
                    Operation::Delete => output.styled(BAD, "-"),
                    Operation::Put | Operation::Patch => output.styled(GOOD, "+"),
                };
                output.print(format!("{sign} {} {}", change.kind, change.name));
            }
            show_findings(&done.findings, output);
            output.print(format!("Revision {}.", done.revision));
        }
    }
    Ok(EXIT_OK)
}

/// Shows the findings of a change.
pub fn show_findings(findings: &[ObjectFinding], output: &Output) {
    for ObjectFinding { kind, name, finding, message, .. } in findings {
        output.print(format!("{kind}/{name} {} {message}", output.styled(WARN, finding)));
    }
}

/// Shows the difference of one object line by line. A value is absent if the object does not exist.
pub fn show_difference(
    kind: ObjectKind,
    name: &str,
    before: Option<&Json>,
    after: Option<&Json>,
    output: &Output,
) {
    show_lines(&format!("{kind} {name}"), [before, after], LINES_SHOWN, output);
}

/// Shows up to `limit` lines of the difference between two values.
pub fn show_lines(title: &str, [before, after]: [Option<&Json>; 2], limit: usize, output: &Output) {
    output.print(output.styled(WARN, title));
    let lines = |value: Option<&Json>| -> Vec<String> {
        let value = value.filter(|value| !value.is_null());
        let text = value.and_then(|value| serde_json::to_string_pretty(value).ok());
        text.unwrap_or_default().lines().map(str::to_owned).collect()
    };
    let (before, after) = (lines(before), lines(after));
    let differing = differing_lines(&before, &after);
    let hidden = differing.len().saturating_sub(limit);
    for line in differing.into_iter().take(limit) {
        output.print(match line {
            Line::Removed(text) => output.styled(BAD, &format!("  - {text}")),
            Line::Added(text) => output.styled(GOOD, &format!("  + {text}")),
            Line::Skipped(count) => {
                output.styled(FAINT, &format!("    ... {count} lines as before"))
            }
        });
    }
    if hidden > 0 {
        output.print(output.styled(WARN, &format!("    ... {hidden} more lines are not shown")));
    }
}

/// A line of a difference.
#[derive(Debug, PartialEq, Eq)]
enum Line<'a> {
    Removed(&'a str),
    Added(&'a str),
    Skipped(usize),
}

/// Returns the lines that differ. After the time limit the result is still right, but longer.
fn differing_lines<'a>(before: &'a [String], after: &'a [String]) -> Vec<Line<'a>> {
    let (deadline, mut lines) = (Instant::now() + DIFFERENCE_TIME, Vec::new());
    for step in capture_diff_slices_deadline(Algorithm::Myers, before, after, Some(deadline)) {
        match step.as_tag_tuple() {
            (DiffTag::Equal, same, _) => lines.push(Line::Skipped(same.len())),
            (_, removed, added) => {
                lines.extend(before[removed].iter().map(|line| Line::Removed(line)));
                lines.extend(after[added].iter().map(|line| Line::Added(line)));
            }
        }
    }
    lines
}

/// An object as shown by commands that show one.
#[derive(Serialize)]
struct ShownObject<'a> {
    kind: ObjectKind,
    name: &'a str,
    revision: u64,
    body: &'a Json,
}

/// Shows an object as JSON.
pub fn show_object(
    client: &mut dyn Client,
    kind: ObjectKind,
    name: &str,
    output: &Output,
) -> CommandResult {
    let Object { revision, body, .. } = read(client, kind, name)?;
    show_value(kind, name, revision, &body, output);
    Ok(EXIT_OK)
}

/// Returns the YAML comment above a shown object, up to its revision.
pub fn heading(kind: ObjectKind, name: &str) -> String {
    format!("# {kind} {name}, revision ")
}

/// Shows the value of an object as JSON.
pub fn show_value(kind: ObjectKind, name: &str, revision: u64, body: &Json, output: &Output) {
    if output.is_json() {
        output.json(&ShownObject { kind, name, revision, body });
    } else {
        output.print(output.styled(FAINT, &format!("{}{revision}", heading(kind, name))));
        output.print(serde_json::to_string_pretty(body).unwrap_or_default());
    }
}

/// Returns the objects of a kind.
pub fn list(client: &mut dyn Client, kind: ObjectKind) -> Result<Vec<Sent<Object>>, Failure> {
    /// The response, whose objects are printed as the node sent them.
    #[derive(Deserialize)]
    struct Listed {
        objects: Vec<Sent<Object>>,
    }
    let response = client.objects(kind)?;
    Ok(response.read::<Listed>()?.objects)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_differing_lines_are_shown() {
        let lines = |text: &str| text.split(' ').map(str::to_owned).collect::<Vec<_>>();
        let (before, after) = (lines("a b c d"), lines("a x c d"));
        let expected = [Line::Skipped(1), Line::Removed("b"), Line::Added("x"), Line::Skipped(2)];
        assert_eq!(differing_lines(&before, &after), expected);
        let apart = [Line::Removed("a"), Line::Skipped(2), Line::Removed("d")];
        assert_eq!(differing_lines(&before, &lines("b c")), apart);
        assert_eq!(differing_lines(&[], &lines("a")), [Line::Added("a")]);
        assert_eq!(differing_lines(&before, &before), [Line::Skipped(4)]);
        let expected = [Line::Skipped(2), Line::Added("b")];
        assert_eq!(differing_lines(&lines("a b"), &lines("a b b")), expected);
    }

    #[test]
    fn a_patch_keeps_the_other_members() {
        #[derive(Serialize)]
        struct Patch {
            off: Option<u8>,
            state: u8,
        }
        let mut value = serde_json::json!({ "state": 1, "off": 2, "colour": "red" });
        patch(&mut value, &Patch { off: None, state: 3 }).ok().unwrap();
        assert_eq!(value.to_string(), r#"{"state":3,"colour":"red"}"#);
    }
}
