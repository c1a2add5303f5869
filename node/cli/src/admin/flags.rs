//! The command `verdict admin flag`.

use clap::Subcommand;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_api::Object;
use verdict_config::ObjectKind;
use verdict_config::flags::FlagState;

use super::changes::{self, Edit, WriteArgs};
use crate::catalogue_dir::describe_kill;
use crate::client::{Client, Sent};
use crate::output::{BAD, FAINT, GOOD, Output, as_text};
use crate::{CommandResult, EXIT_OK, Failure, completion, data, error_text};

/// The members of a flag that commands read.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "camelCase", default)]
struct Flag {
    state: Option<FlagState>,
    variants: Map<String, Json>,
    default_variant: Option<String>,
    targeting: Option<Json>,
    off: Option<String>,
    /// Any value, because older programs stored it unread.
    kill_variant: Json,
}

/// The members of a flag that commands change, each by a patch of its own.
#[derive(Serialize)]
#[serde(untagged, rename_all_fields = "camelCase")]
enum FlagPatch<'a> {
    Default { default_variant: &'a str },
    State { state: FlagState },
    Off { off: Option<&'a str> },
}

/// Commands for flags.
#[derive(Debug, Subcommand)]
pub enum FlagCommand {
    /// List the flags with their state and default.
    #[command(after_help = "Example: verdict admin flag list")]
    List,
    /// Show a flag.
    #[command(after_help = "Example: verdict admin flag get industry-model")]
    Get {
        /// Name of the flag.
        #[arg(add = completion::object_names(ObjectKind::Flag))]
        name: String,
    },
    /// Set a flag's default variant, or replace its definition by a file.
    #[command(after_help = "Example: verdict admin flag set new-checkout on --why \"go\"")]
    Set {
        /// Name of the flag.
        #[arg(add = completion::object_names(ObjectKind::Flag))]
        name: String,
        /// Name of the variant.
        #[arg(required_unless_present = "file", add = completion::variant_names("set"))]
        variant: Option<String>,
        /// JSON file with the complete definition.
        #[arg(long, value_name = "FILE", conflicts_with = "variant")]
        file: Option<std::path::PathBuf>,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Enable a disabled flag, or disable an enabled one.
    #[command(after_help = "Example: verdict admin flag toggle new-checkout")]
    Toggle {
        /// Name of the flag.
        #[arg(add = completion::object_names(ObjectKind::Flag))]
        name: String,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Serve one variant to everybody regardless of the flag's other rules, or undo that. First
    /// shows the variant and who is affected.
    #[command(after_help = "Example: verdict admin flag kill new-checkout --variant off")]
    Kill {
        /// Name of the flag.
        #[arg(add = completion::object_names(ObjectKind::Flag))]
        name: String,
        /// Variant to serve; default: the flag's `killVariant`, a variant that is `false`, or else its default variant.
        #[arg(long, value_name = "VARIANT", add = completion::variant_names("kill"))]
        variant: Option<String>,
        /// Apply the flag's own rules again.
        #[arg(long, conflicts_with = "variant")]
        undo: bool,
        #[command(flatten)]
        write: WriteArgs,
    },
}

/// Runs a flag command.
pub fn run(command: &FlagCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    let kind = ObjectKind::Flag;
    match command {
        FlagCommand::List => list(client, output),
        FlagCommand::Get { name } => changes::show_object(client, kind, name, output),
        FlagCommand::Set { name, file: Some(file), write, .. } => {
            let bytes = data::read_bytes(file)?;
            let body: Json = serde_json::from_slice(&bytes).map_err(|error| {
                Failure::new(format!("{}: {}", file.display(), error_text::json(&error)))
            })?;
            set_from_file(client, name, body, write, output)
        }
        FlagCommand::Set { name, variant, write, .. } => {
            let variant = variant.as_deref().unwrap_or_default();
            let why = format!("set flag {name} to {variant}");
            edit(client, name, Edit { write, why }, output, |flag| {
                flag.require_variant(variant)?;
                Ok(FlagPatch::Default { default_variant: variant })
            })
        }
        FlagCommand::Toggle { name, write } => {
            let why = format!("toggle flag {name}");
            edit(client, name, Edit { write, why }, output, |flag| {
                let state = match flag.state {
                    Some(FlagState::Enabled) => FlagState::Disabled,
                    Some(FlagState::Disabled) | None => FlagState::Enabled,
                };
                flag.check_state(name, Some(state))?;
                Ok(FlagPatch::State { state })
            })
        }
        FlagCommand::Kill { name, undo: true, write, .. } => {
            let why = format!("revive flag {name}");
            edit(client, name, Edit { write, why }, output, |flag| match flag.off {
                Some(_) => Ok(FlagPatch::Off { off: None }),
                None => {
                    Err(Failure::new("the flag was not killed, so that there is nothing to undo"))
                }
            })
        }
        FlagCommand::Kill { name, variant, write, .. } => {
            kill(client, name, variant.as_deref(), write, output)
        }
    }
}

/// Replaces a flag's definition. A kill stays, because the file may be older than the incident.
fn set_from_file(
    client: &mut dyn Client,
    name: &str,
    mut body: Json,
    write: &WriteArgs,
    output: &Output,
) -> CommandResult {
    let flags = changes::list(client, ObjectKind::Flag)?;
    let stored = flags.iter().find(|object| object.name == name);

    if let Some(stored) = stored {
        let flag: Flag = changes::value(stored)?;
        flag.check_state(name, serde_json::from_value(body["state"].clone()).ok())?;
        if let Some(off) = flag.off.as_deref().filter(|off| body["off"] != *off) {
            changes::patch(&mut body, &FlagPatch::Off { off: Some(off) })?;
            output.warn(describe_kill(name, off));
        }
    }

    let change = changes::put(ObjectKind::Flag, name, stored.map(|object| object.revision), body);
    changes::propose(client, vec![change], write, &format!("set flag {name} from a file"), output)
}

/// Fixes a flag to one variant, after showing the variant and who is affected.
fn kill(
    client: &mut dyn Client,
    name: &str,
    variant: Option<&str>,
    write: &WriteArgs,
    output: &Output,
) -> CommandResult {
    /// The response to the change, and its effect on users.
    #[derive(Serialize)]
    struct Killed<'a> {
        #[serde(flatten)]
        change: &'a Json,
        effect: &'a Effect,
    }
    let object = changes::read(client, ObjectKind::Flag, name)?;
    let flag: Flag = changes::value(&object)?;
    let variant = variant.or_else(|| flag.find_off_variant());
    let is_named = variant.is_some();
    let variant = variant.or(flag.default_variant.as_deref()).ok_or_else(|| {
        Failure::new(format!(
            "the flag {name} has no default variant: name one with --variant; there are {}",
            flag.variant_names().join(", ")
        ))
    })?;
    flag.require_variant(variant)?;
    let effect = Effect::new(name, &flag, variant, is_named);
    effect.show(output);
    let mut body = object.body.clone();
    changes::patch(&mut body, &FlagPatch::Off { off: Some(variant) })?;
    let change = changes::put(ObjectKind::Flag, name, Some(object.revision), body);
    let response = changes::send(client, vec![change], write, &format!("kill flag {name}"))?;
    if output.is_json() {
        output.json(&Killed { change: &response.json, effect: &effect });
        return Ok(EXIT_OK);
    }
    changes::show_applied(&response, output)
}

/// Effect of fixing a flag to a variant.
#[derive(Debug, Serialize)]
struct Effect {
    serves: String,
    value: Json,
    /// Description of the users who get another variant than before.
    changes_for: String,
    warning: Option<String>,
    #[serde(skip)]
    is_disabled: bool,
}

impl Effect {
    fn new(name: &str, flag: &Flag, variant: &str, is_named: bool) -> Self {
        let default = flag.default_variant.as_deref();
        let others: Vec<&str> =
            flag.variant_names().into_iter().filter(|other| *other != variant).collect();
        let has_targeting = flag.targeting.as_ref().is_some_and(|targeting| {
            targeting.as_object().is_none_or(|targeting| !targeting.is_empty())
        });
        let is_disabled = flag.state != Some(FlagState::Enabled);
        let (changes_for, changes_nothing) = match flag.off.as_deref() {
            _ if is_disabled => ("nobody".to_owned(), true),
            Some(off) if off == variant => ("nobody".to_owned(), true),
            Some(off) => (format!("everybody: the flag is fixed to {off} now"), false),
            None if has_targeting && default == Some(variant) => {
                ("those to whom the targeting gives another variant".to_owned(), false)
            }
            None if has_targeting => {
                let default = default.unwrap_or("no variant");
                (
                    format!(
                        "everybody who gets {default} now, or another variant by the targeting"
                    ),
                    false,
                )
            }
            None if default == Some(variant) => ("nobody".to_owned(), true),
            None => (
                format!("everybody, who has got {} so far", default.unwrap_or("no variant")),
                false,
            ),
        };
        let choice = match others.as_slice() {
            [] => "the flag has no other variant".to_owned(),
            others => format!("name another with --variant: {}", others.join(", ")),
        };
        let warning = if is_disabled {
            Some(format!(
                "the kill has no effect while {name} is disabled: applications use their fallback, and \
                 a flow's switches stay on. Enable it with `verdict admin flag toggle {name}`"
            ))
        } else if changes_nothing {
            Some(format!("nothing changes: {name} gives {variant} to everybody already; {choice}"))
        } else if is_named {
            None
        } else {
            Some(format!(
                "{variant} is the default variant of {name}, which most may get already; to stop \
                 {variant} itself, {choice}"
            ))
        };
        let value = flag.variants.get(variant).cloned().unwrap_or_default();
        Self { serves: variant.to_owned(), value, changes_for, warning, is_disabled }
    }

    fn show(&self, output: &Output) {
        let value = self.value.to_string();
        let short: String = value.chars().take(80).collect();
        let condition = if self.is_disabled { " once the flag is enabled" } else { "" };
        output.print(format!("Everybody gets {} ({short}){condition}.", self.serves));
        output.print(format!("It changes for {}.", self.changes_for));
        if let Some(warning) = &self.warning {
            output.warn(warning);
        }
    }
}

impl Flag {
    fn variant_names(&self) -> Vec<&str> {
        self.variants.keys().map(String::as_str).collect()
    }

    /// Returns the variant that turns the flag off. The console proposes the same one.
    fn find_off_variant(&self) -> Option<&str> {
        let named = self.kill_variant.as_str().filter(|name| self.variants.contains_key(*name));
        let false_variant = self.variants.iter().find(|(_, value)| value.as_bool() == Some(false));
        named.or_else(|| false_variant.map(|(name, _)| name.as_str()))
    }

    /// Refuses to disable a killed flag, because a disabled flag does not serve the kill's variant.
    fn check_state(&self, name: &str, wanted: Option<FlagState>) -> Result<(), Failure> {
        let disables =
            self.state == Some(FlagState::Enabled) && wanted == Some(FlagState::Disabled);
        match &self.off {
            Some(off) if disables => Err(Failure::new(format!(
                "disabling would give applications their own fallback, so {}",
                describe_kill(name, off)
            ))),
            _ => Ok(()),
        }
    }

    fn require_variant(&self, variant: &str) -> Result<(), Failure> {
        if self.variants.contains_key(variant) {
            return Ok(());
        }
        let known = self.variant_names().join(", ");
        Err(Failure::new(format!("the flag has no variant {variant:?}; it has {known}")))
    }
}

/// Changes members of a flag.
fn edit<'a>(
    client: &mut dyn Client,
    name: &str,
    edit: Edit<'_>,
    output: &Output,
    change: impl FnOnce(&Flag) -> Result<FlagPatch<'a>, Failure>,
) -> CommandResult {
    let object = changes::read(client, ObjectKind::Flag, name)?;
    let mut edited = object.body.clone();
    changes::patch(&mut edited, &change(&changes::value(&object)?)?)?;
    changes::replace(client, &object, edited, &edit, output)
}

fn list(client: &mut dyn Client, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct Flags {
        flags: Vec<Sent<Object>>,
    }
    let flags = changes::list(client, ObjectKind::Flag)?;
    if output.is_json() {
        output.json(&Flags { flags });
        return Ok(EXIT_OK);
    }
    let rows = flags.iter().map(|object| {
        let flag: Flag = changes::value(object)?;
        let state = match (&flag.off, flag.state) {
            (Some(off), _) => output.styled(BAD, &format!("killed: {off}")),
            (None, Some(FlagState::Enabled)) => output.styled(GOOD, "enabled"),
            (None, _) => output.styled(FAINT, "disabled"),
        };
        Ok(vec![
            object.name.clone(),
            state,
            as_text(&flag.default_variant),
            flag.variants.len().to_string(),
            object.revision.to_string(),
        ])
    });
    let rows = rows.collect::<Result<_, Failure>>()?;
    output.table(&["flag", "state", "default", "variants", "revision"], rows);
    Ok(EXIT_OK)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn check(flag: Json, variant: &str, is_named: bool, changes_for: &str, warning: Option<&str>) {
        let mut flag = flag;
        flag["variants"] = json!({ "old": "model-1", "new": "model-2" });
        let flag: Flag = serde_json::from_value(flag).unwrap();
        let effect = Effect::new("risk-model", &flag, variant, is_named);
        assert!(effect.changes_for.contains(changes_for), "{effect:?}");
        assert_eq!(effect.warning.is_some(), warning.is_some(), "{effect:?}");
        let text = effect.warning.clone().unwrap_or_default();
        assert!(text.contains(warning.unwrap_or_default()), "{effect:?}");
    }

    #[test]
    fn a_kill_without_a_variant_turns_the_flag_off() {
        let find = |variants: Json, kill_variant: Json| {
            let flag = json!({ "variants": variants, "killVariant": kill_variant });
            let flag: Flag = serde_json::from_value(flag).unwrap();
            flag.find_off_variant().map(str::to_owned)
        };
        let boolean = json!({ "yes": true, "no": false });
        assert_eq!(find(boolean.clone(), Json::Null).as_deref(), Some("no"));
        assert_eq!(find(boolean.clone(), json!("gone")).as_deref(), Some("no"));
        assert_eq!(find(boolean, json!("yes")).as_deref(), Some("yes"));
        assert_eq!(find(json!({ "old": "a", "new": "b" }), Json::Null), None);
    }

    #[test]
    fn fixing_a_flag_describes_who_is_affected() {
        let plain = json!({ "state": "ENABLED", "defaultVariant": "new" });
        let nothing = Some("name another with --variant: old");
        check(plain.clone(), "new", false, "nobody", nothing);
        check(plain.clone(), "new", true, "nobody", nothing);
        check(plain, "old", true, "has got new so far", None);
        let targeted = json!({ "state": "ENABLED", "defaultVariant": "old",
            "targeting": { "if": [true, "new", null] } });
        check(
            targeted.clone(),
            "old",
            false,
            "the targeting gives another",
            Some("--variant: new"),
        );
        check(targeted, "new", true, "who gets old now", None);
        let fixed = json!({ "state": "ENABLED", "defaultVariant": "new", "off": "old" });
        check(fixed.clone(), "old", true, "nobody", Some("gives old to everybody"));
        check(fixed, "new", true, "fixed to old now", None);
        let disabled = json!({ "state": "DISABLED", "defaultVariant": "new" });
        check(disabled, "old", true, "nobody", Some("no effect while risk-model is disabled"));
    }
}
