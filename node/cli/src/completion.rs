//! Shell completion of names, fetched from the cluster.
//!
//! The command line typed so far selects the node and the key. Completion has a short timeout and
//! never asks for a passphrase. If no node responds, it offers nothing.

use std::ffi::OsString;
use std::path::PathBuf;
use std::sync::mpsc;
use std::time::Duration;

use clap_complete::engine::{ArgValueCandidates, CompletionCandidate};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::Map;
use verdict_api::ObjectList;
use verdict_config::{ObjectKind, ObjectType};

use super::admin::changes;
use super::admin::rules::RuleSet;
use super::admin_target::AdminTarget;

/// Maximum time that a shell waits for names.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// Maximum number of offered names.
const NAMES_MAX: usize = 10_000;

/// Completes the names of a kind's objects.
pub fn object_names(kind: ObjectKind) -> ArgValueCandidates {
    names_of(kind.object_type())
}

/// Completes the names of one row of the table of kinds.
pub fn names_of(wanted: ObjectType) -> ArgValueCandidates {
    ArgValueCandidates::new(move || candidates(wanted))
}

/// Completes the variants of the flag after a given subcommand.
pub fn variant_names(subcommand: &'static str) -> ArgValueCandidates {
    #[derive(Deserialize)]
    struct Flag {
        variants: Map<String, serde_json::Value>,
    }
    part_names(ObjectKind::Flag, subcommand, |flag: Flag| {
        flag.variants.into_iter().map(|(name, _)| name).collect()
    })
}

/// Completes the ids of the rules in the rule set after a given subcommand.
pub fn rule_ids(subcommand: &'static str) -> ArgValueCandidates {
    part_names(ObjectKind::RuleSet, subcommand, |set: RuleSet| {
        set.rules.into_iter().map(|rule| rule.id).collect()
    })
}

fn part_names<Value: DeserializeOwned + 'static>(
    kind: ObjectKind,
    subcommand: &'static str,
    parts: fn(Value) -> Vec<String>,
) -> ArgValueCandidates {
    ArgValueCandidates::new(move || {
        let words = std::env::args_os().filter_map(|word| word.into_string().ok());
        let Some(name) = name_after(words, subcommand) else { return Vec::new() };
        fetch_candidates(move || {
            let mut client = target(std::env::args_os()).connect_without_prompt()?;
            let object = changes::read(&mut *client, kind, &name).ok()?;
            Some(parts(changes::value(&object).ok()?))
        })
    })
}

/// Returns the first word after a subcommand that is not an option. It is the name of the object.
fn name_after(words: impl Iterator<Item = String>, subcommand: &str) -> Option<String> {
    words.skip_while(|word| word != subcommand).skip(1).find(|word| !word.starts_with('-'))
}

fn candidates(wanted: ObjectType) -> Vec<CompletionCandidate> {
    fetch_candidates(move || {
        let kind = wanted.kind();
        // A kind stands for all its objects, also for those with a row of their own.
        let is_wanted =
            |name: &String| wanted == kind.object_type() || ObjectType::of(kind, name) == wanted;
        Some(fetch(kind)?.into_iter().filter(is_wanted).collect())
    })
}

/// Returns the names that are fetched before the timeout.
fn fetch_candidates(
    fetch: impl FnOnce() -> Option<Vec<String>> + Send + 'static,
) -> Vec<CompletionCandidate> {
    let (sender, names) = mpsc::sync_channel(1);
    // If the thread takes too long, it is abandoned, and the process ends after the output.
    std::thread::spawn(move || {
        let _ = sender.send(fetch().unwrap_or_default());
    });
    let names = names.recv_timeout(FETCH_TIMEOUT).unwrap_or_default();
    names.into_iter().take(NAMES_MAX).map(CompletionCandidate::new).collect()
}

fn fetch(kind: ObjectKind) -> Option<Vec<String>> {
    let mut client = target(std::env::args_os()).connect_without_prompt()?;
    let response = client.object_names(kind).ok()?;
    let ObjectList { objects } = response.read().ok()?;
    Some(objects.into_iter().map(|object| object.name).collect())
}

/// Returns the nodes and the key named in an unfinished command line.
fn target(words: impl Iterator<Item = OsString>) -> AdminTarget {
    let words: Vec<String> = words.filter_map(|word| word.into_string().ok()).collect();
    let values = |option: &str| {
        let joined = format!("{option}=");
        let apart = words.windows(2).filter(|pair| pair[0] == option).map(|pair| pair[1].clone());
        let together = words.iter().filter_map(|word| word.strip_prefix(&joined));
        apart.chain(together.map(str::to_owned)).collect::<Vec<_>>()
    };
    let path = |option: &str| values(option).pop().map(PathBuf::from);
    AdminTarget {
        nodes: values("--node"),
        key: path("--key"),
        passphrase_file: path("--passphrase-file"),
        url: values("--url").pop(),
        ca: path("--ca"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_typed_words_select_node_and_key() {
        let words = "verdict -- verdict admin --node a:1 --key=own.key --node b:2 flag get x";
        let found = target(words.split(' ').map(OsString::from));
        let expected = AdminTarget {
            nodes: vec!["a:1".to_owned(), "b:2".to_owned()],
            key: Some(PathBuf::from("own.key")),
            ..AdminTarget::default()
        };
        assert_eq!(found, expected);
        let words = "verdict -- verdict admin --node a:1 flag set --dry-run new-checkout o";
        let name = name_after(words.split(' ').map(str::to_owned), "set");
        assert_eq!(name.as_deref(), Some("new-checkout"));
        let none = target("verdict -- verdict admin flag get --key".split(' ').map(OsString::from));
        assert_eq!(none, AdminTarget::default());
    }
}
