//! Settings from file, environment and command line; later sources override earlier ones.
//!
//! figment merges the sources and records where each value came from. This module collects the
//! faults value by value, because a deserializer stops at the first fault and an operator needs all
//! of them.
//!
//! | source | `http.address` is written as |
//! |---|---|
//! | file | `[http]` `address = "127.0.0.1:7700"` |
//! | environment | `VERDICT_HTTP_ADDRESS=127.0.0.1:7700` |
//! | command line | `--set http.address=127.0.0.1:7700` |

use std::collections::BTreeMap;
use std::path::Path;

use figment::providers::{Format, Toml};
use figment::util::nest;
use figment::value::{Dict, Value};
use figment::{Figment, Metadata, Profile, Provider};
use serde_json::{Map, Value as Json};
use verdict_config::settings::Settings;
use verdict_config::{Code, Fault, Faults};

const ENV_PREFIX: &str = "VERDICT_";

/// Variables with the prefix `VERDICT_` that are options of commands, not settings.
pub const ENV_OTHERS: [&str; 5] =
    ["VERDICT_TESTDATA", "VERDICT_URL", "VERDICT_API_KEY", "VERDICT_FROM_API_KEY", "VERDICT_LOG"];

/// Sources of settings, in order of precedence.
#[derive(Debug, Default)]
pub struct Sources<'source> {
    /// Defaults of the program. Every other source overrides them.
    pub base: Settings,
    /// The settings file.
    pub file: Option<&'source Path>,
    /// The environment variables of the process.
    pub environment: BTreeMap<String, String>,
    /// Assignments `PATH=VALUE` from the command line.
    pub assignments: &'source [String],
}

/// Reads and validates settings.
///
/// # Errors
/// All faults of all sources: invalid TOML, unknown keys, wrong types, values out of range.
pub fn load(sources: Sources<'_>) -> Result<Settings, Faults> {
    let mut faults = Faults::new();
    let base = serde_json::to_value(&sources.base).unwrap_or_default();
    let paths = leaf_paths(&base);
    let figment = merge(&sources, &paths, &mut faults);
    let written: Json = match figment.extract() {
        Ok(written) => written,
        Err(error) => {
            faults.extend(error.into_iter().map(|error| syntax_fault(&error, sources.file)));
            return Err(faults);
        }
    };
    let mut known = base;
    merge_values(&mut known, &written, &figment, &mut faults);
    match serde_json::from_value::<Settings>(known) {
        Ok(settings) => {
            faults.extend(settings.validate());
            if faults.is_empty() { Ok(settings) } else { Err(faults) }
        }
        Err(error) => {
            faults.push(Fault::new(Code::SettingsInvalid, "", error.to_string()));
            Err(faults)
        }
    }
}

fn merge(sources: &Sources<'_>, paths: &BTreeMap<String, String>, faults: &mut Faults) -> Figment {
    let mut figment = Figment::new();
    if let Some(file) = sources.file {
        if !file.is_file() {
            let message = format!("{} is not a file: name a settings file", file.display());
            faults.push(Fault::new(Code::SettingsInvalid, "", message));
        } else {
            figment = figment.merge(Toml::file_exact(file));
        }
    }
    for (name, value) in &sources.environment {
        let Some(suffix) = name.strip_prefix(ENV_PREFIX) else { continue };
        if ENV_OTHERS.contains(&name.as_str()) {
            continue;
        }
        match paths.get(suffix) {
            Some(path) => {
                figment = figment.merge(SingleValue { path, value, source: "environment" })
            }
            None if is_service_link(name, value) => {}
            None => faults.push(Fault::new(
                Code::SettingsInvalid,
                name.as_str(),
                "no setting has this name; `verdict node --help` says how they are named",
            )),
        }
    }
    for assignment in sources.assignments {
        match assignment.split_once('=') {
            Some((path, value)) => {
                let path = path.trim();
                figment = figment.merge(SingleValue { path, value, source: "command line" });
            }
            None => faults.push(Fault::new(
                Code::SettingsInvalid,
                assignment.as_str(),
                "write it as PATH=VALUE, for example http.address=127.0.0.1:7700",
            )),
        }
    }
    figment
}

/// Returns whether a variable has a form that Kubernetes sets for each Service of the namespace,
/// such as one named `verdict` or `verdict-admin`.
fn is_service_link(name: &str, value: &str) -> bool {
    let is_protocol = |word: &str| matches!(&*word.to_lowercase(), "tcp" | "udp" | "sctp");
    let words: Vec<&str> = name.split('_').collect();
    let is_port = |words: &[&str]| matches!(words, ["PORT", port, protocol] if port.parse::<u16>().is_ok() && is_protocol(protocol));
    let is_url = value.split_once("://").is_some_and(|(scheme, _)| is_protocol(scheme));
    words.windows(2).any(|words| matches!(words, ["SERVICE", "HOST" | "PORT"]))
        || words.windows(3).any(is_port)
        || (name.ends_with("_PORT") && is_url)
}

/// One value with its dotted path. figment parses the value like a variable: as a number, boolean,
/// array or table if possible, else as text.
struct SingleValue<'value> {
    path: &'value str,
    value: &'value str,
    source: &'static str,
}

impl Provider for SingleValue<'_> {
    fn metadata(&self) -> Metadata {
        Metadata::named(self.source)
    }

    fn data(&self) -> Result<figment::value::Map<Profile, Dict>, figment::Error> {
        let value: Value = self.value.parse().unwrap_or_else(|never| match never {});
        let dict = nest(self.path, value).into_dict().unwrap_or_default();
        Ok([(Profile::Default, dict)].into())
    }
}

/// Maps the environment name of each setting (`HTTP_ADDRESS`) to its dotted path.
fn leaf_paths(base: &Json) -> BTreeMap<String, String> {
    let mut paths = BTreeMap::new();
    for (section, members) in base.as_object().into_iter().flatten() {
        match members.as_object() {
            None => {
                paths.insert(section.to_uppercase(), section.clone());
            }
            Some(members) => paths.extend(members.keys().map(|key| {
                (format!("{section}_{key}").to_uppercase(), format!("{section}.{key}"))
            })),
        }
    }
    paths
}

/// Merges the written values into the known ones, one by one. An invalid value is reported and
/// skipped, so that later faults are found too.
fn merge_values(known: &mut Json, written: &Json, figment: &Figment, faults: &mut Faults) {
    let empty = Map::new();
    for (section, value) in written.as_object().unwrap_or(&empty) {
        let names = known.as_object().map(|known| known.keys().cloned().collect::<Vec<_>>());
        let Some(current) = known.get(section).cloned() else {
            faults.push(unknown_setting(section, &names.unwrap_or_default(), figment));
            continue;
        };
        let (Some(members), Some(current)) = (value.as_object(), current.as_object()) else {
            set_value(known, &[section], value, figment, faults);
            continue;
        };
        for (key, value) in members {
            // The operator chooses the names of sources.
            if current.contains_key(key) || section == "sources" {
                set_value(known, &[section, key], value, figment, faults);
            } else {
                let names: Vec<String> = current.keys().cloned().collect();
                faults.push(unknown_setting(&format!("{section}.{key}"), &names, figment));
            }
        }
    }
}

/// Sets one value and checks that the settings still parse.
fn set_value(
    known: &mut Json,
    path: &[&str],
    value: &Json,
    figment: &Figment,
    faults: &mut Faults,
) {
    let mut tried = known.clone();
    let mut slot = &mut tried;
    for key in path {
        slot = &mut slot[*key];
    }
    *slot = value.clone();
    let text = tried.to_string();
    let mut deserializer = serde_json::Deserializer::from_str(&text);
    match serde_path_to_error::deserialize::<_, Settings>(&mut deserializer) {
        Ok(_) => *known = tried,
        Err(error) => {
            let at = error.path().to_string();
            let at = if at == "." { path.join(".") } else { at };
            let message = error.into_inner().to_string();
            // The position refers to JSON generated here and would mislead.
            let message = message.split(" at line ").next().unwrap_or_default();
            let message = verdict_config::error_messages::user_message(message);
            faults.push(with_source(
                &path.join("."),
                figment,
                Fault::new(Code::SettingsInvalid, at, message),
            ));
        }
    }
}

fn unknown_setting(path: &str, names: &[String], figment: &Figment) -> Fault {
    let key = path.rsplit('.').next().unwrap_or(path);
    let near =
        verdict_config::name_suggestions::suggest_name(key, names.iter().map(String::as_str));
    let known = names.join(", ");
    let message = match near {
        Some(near) => {
            format!("there is no such setting; did you mean {near}? The settings here are {known}")
        }
        None => format!("there is no such setting; the settings here are {known}"),
    };
    with_source(path, figment, Fault::new(Code::SettingsInvalid, path, message))
}

/// Adds the source of a value to a fault.
fn with_source(path: &str, figment: &Figment, mut fault: Fault) -> Fault {
    if let Some(metadata) = figment.find_metadata(path) {
        match metadata.source.as_ref().and_then(|source| source.file_path()) {
            Some(file) => fault.file = Some(file.display().to_string()),
            None => fault.message = format!("{} (from the {})", fault.message, metadata.name),
        }
    }
    fault
}

/// Returns the fault of invalid TOML, with its line and column.
fn syntax_fault(error: &figment::Error, file: Option<&Path>) -> Fault {
    let text = error.kind.to_string();
    let number = |lead: &str| {
        let digits = text.split_once(lead)?.1;
        let end = digits.find(|character: char| !character.is_ascii_digit());
        digits[..end.unwrap_or(digits.len())].parse::<u32>().ok()
    };
    // figment prints the faulty line below its first sentence; the last line is the reason.
    let reason = text.lines().map(str::trim).rfind(|line| !line.is_empty()).unwrap_or_default();
    let message = format!(
        "the text cannot be read as TOML here ({reason}): write settings like \
         address = \"127.0.0.1:7700\" below [http]"
    );
    let mut fault = Fault::new(Code::SettingsInvalid, error.path.join("."), message);
    fault.file = file.map(|file| file.display().to_string());
    fault.line = number("line ");
    fault.column = number("column ");
    fault
}

/// Returns the effective settings as JSON, without secrets.
#[must_use]
pub fn redacted(settings: &Settings) -> Json {
    let mut json = serde_json::to_value(settings).unwrap_or_default();
    for key in json["keys"].as_array_mut().into_iter().flatten() {
        key["sha256"] = Json::from("(redacted)");
    }
    // An unused token admits a node.
    if !settings.cluster.join.is_empty() {
        json["cluster"]["join"] = Json::from("(redacted)");
    }
    json
}

/// Returns the variables of the process that are text.
#[must_use]
pub fn environment() -> BTreeMap<String, String> {
    std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .collect()
}

/// Loads the settings from a file and the environment.
pub fn load_file(config: &Path, assignments: &[String]) -> Result<Settings, crate::Failure> {
    load(Sources {
        file: Some(config),
        environment: environment(),
        assignments,
        ..Sources::default()
    })
    .map_err(crate::Failure::Faults)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn load_text(
        text: &str,
        environment: &[(&str, &str)],
        set: &[&str],
    ) -> Result<Settings, Vec<String>> {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("node.toml");
        std::fs::write(&file, text).unwrap();
        let assignments: Vec<String> = set.iter().map(|&text| text.to_owned()).collect();
        load(Sources {
            file: Some(&file),
            environment: environment.iter().map(|&(k, v)| (k.to_owned(), v.to_owned())).collect(),
            assignments: &assignments,
            ..Sources::default()
        })
        .map_err(|faults| faults.into_iter().map(|fault| fault.path).collect())
    }

    #[test]
    fn later_sources_take_precedence() {
        let text = "[http]\naddress = \"127.0.0.1:1\"\nrequests_max = 7\n[node]\nid = 3\n";
        let settings = load_text(
            text,
            &[("VERDICT_HTTP_ADDRESS", "127.0.0.1:2"), ("VERDICT_NODE_ID", "4"), ("PATH", "/bin")],
            &["http.address=127.0.0.1:3"],
        )
        .unwrap();
        assert_eq!(settings.http.address.port(), 3);
        assert_eq!(settings.node.id, 4);
        assert_eq!(settings.http.requests_max, 7);
        assert_eq!(settings.http.batch_items_max, Settings::default().http.batch_items_max);
    }

    #[test]
    fn faults_of_all_sources_are_reported() {
        let text = "[http]\nadress = 1\nrequests_max = \"many\"\n[nodes]\nid = 3\n[node]\nid = 0\n";
        let faults =
            load_text(text, &[("VERDICT_HTTP_PORT", "1")], &["log.format=xml", "nonsense"]);
        let mut paths = faults.unwrap_err();
        paths.sort();
        let expected = [
            "VERDICT_HTTP_PORT",
            "http.adress",
            "http.requests_max",
            "log.format",
            "node.id",
            "nodes",
            "nonsense",
        ];
        assert_eq!(paths, expected);
    }

    #[test]
    fn invalid_toml_is_reported_with_its_file() {
        assert_eq!(load_text("[http\n", &[], &[]).unwrap_err(), [""]);
    }

    #[test]
    fn a_missing_file_is_one_fault() {
        let file = Some(Path::new("nowhere.toml"));
        let faults = load(Sources { file, ..Sources::default() }).unwrap_err();
        assert_eq!(faults.len(), 1, "{faults:?}");
        assert!(faults[0].message.contains("nowhere.toml"), "{faults:?}");
    }

    #[test]
    fn lists_are_read_from_the_environment() {
        let hash = "a".repeat(64);
        let keys = format!("[{{name=\"shop\",role=\"decider\",sha256=\"{hash}\"}}]");
        let settings = load_text("", &[("VERDICT_KEYS", &keys)], &[]).unwrap();
        assert_eq!(settings.keys[0].name, "shop");
        assert!(!redacted(&settings).to_string().contains(&hash));
    }
}
