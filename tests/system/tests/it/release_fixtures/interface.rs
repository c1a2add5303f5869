//! Tests that no name of a release has gone from the HTTP API, the commands or the settings.
//! New names and changed descriptions pass.

use std::collections::{BTreeMap, BTreeSet};

use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use super::support::{Release, read_json, run, test_later_releases};

type Names = BTreeSet<String>;

test_later_releases!(
    no_name_of_the_http_api_has_gone,
    no_command_or_option_has_gone,
    no_setting_has_gone,
);

fn unpack_interface(release: &Release) -> TempDir {
    let folder = TempDir::new().unwrap();
    release.unpack("interface.tar.gz", folder.path());
    folder
}

fn gone(recorded: &Names, found: &Names) -> Vec<String> {
    recorded.difference(found).cloned().collect()
}

/// Returns the routes, methods, parameters, statuses, fields and enum values of an OpenAPI
/// document, each with its path.
fn api_names(document: &Json) -> Names {
    let mut names = Names::new();
    add_api_names("", document, &mut names);
    names
}

fn add_api_names(path: &str, value: &Json, names: &mut Names) {
    if let Some(items) = value.as_array() {
        return items.iter().for_each(|item| add_api_names(path, item, names));
    }
    for (keyword, inner) in value.as_object().into_iter().flatten() {
        match keyword.as_str() {
            "paths" | "schemas" | "properties" | "responses" | "headers" | "content" => {
                for (name, named) in inner.as_object().into_iter().flatten() {
                    let path = format!("{path} {name}");
                    add_api_names(&path, named, names);
                    names.insert(path);
                }
            }
            "parameters" => {
                for parameter in inner.as_array().into_iter().flatten() {
                    let path = format!("{path} {} in {}", parameter["name"], parameter["in"]);
                    add_api_names(&path, parameter, names);
                    names.insert(path);
                }
            }
            "enum" => {
                names.extend(inner.as_array().unwrap().iter().map(|it| format!("{path} = {it}")));
            }
            "const" | "operationId" | "$ref" => {
                names.insert(format!("{path} = {inner}"));
            }
            // A schema that gains an alternative keeps its names.
            "oneOf" | "anyOf" | "allOf" => add_api_names(path, inner, names),
            "example" | "examples" | "default" => {}
            _ => add_api_names(&format!("{path} {keyword}"), inner, names),
        }
    }
}

/// Returns the options of a help text, with their short forms, aliases, variables and values.
fn option_names(help: &str) -> Names {
    let mut names = Names::new();
    let mut blocks: Vec<String> = Vec::new();
    let sections = help.lines().skip_while(|line| !matches!(*line, "Arguments:" | "Options:"));
    for line in sections.filter(|line| line.starts_with("  ")) {
        let text = line.trim_start();
        // Descriptions have a deeper indent than options and arguments.
        if line.len() - text.len() <= 6 && text.starts_with(['-', '<', '[']) {
            blocks.push(format!("{text}  "));
        } else if let Some(block) = blocks.last_mut() {
            *block += &format!("{text} ");
        }
        if let Some((value, _)) = text.strip_prefix("- ").and_then(|text| text.split_once(':')) {
            let option = blocks.last().map(|block| forms(block)).unwrap_or_default();
            names.extend(option.last().map(|option| format!("{option} {value}")));
        }
    }
    for block in &blocks {
        let forms = forms(block);
        let option = forms.last().unwrap();
        let text = block.split_whitespace().collect::<Vec<_>>().join(" ");
        for label in ["[possible values: ", "[aliases: ", "[env: "] {
            let Some((_, rest)) = text.split_once(label) else { continue };
            let list = rest.split([']', '=']).next().unwrap();
            names.extend(list.split(", ").map(|value| format!("{option} {value}")));
        }
        names.extend(forms);
    }
    names
}

/// Returns the short and the long form of the option that a text begins with, or its argument.
fn forms(block: &str) -> Vec<String> {
    let head = block.split("  ").next().unwrap();
    let name = |form: &str| {
        form.split(' ').next().unwrap().trim_matches(['<', '>', '[', ']', '.']).to_owned()
    };
    // An argument such as `<DIR|FILE>` may get further forms.
    head.split(", ")
        .map(name)
        .flat_map(|it| Vec::from_iter(it.split('|').map(str::to_owned)))
        .collect()
}

/// Returns the dotted paths of all settings.
fn setting_names(path: &str, value: &Json) -> Names {
    match value {
        Json::Object(fields) if !fields.is_empty() => fields
            .iter()
            .flat_map(|(name, value)| setting_names(&format!("{path}.{name}"), value))
            .collect(),
        Json::Array(tables) if tables.first().is_some_and(Json::is_object) => {
            setting_names(path, &tables[0])
        }
        _ => Names::from([path.to_owned()]),
    }
}

fn no_name_of_the_http_api_has_gone(release: &Release) {
    let folder = unpack_interface(release);
    let recorded = api_names(&read_json(&folder.path().join("interface/openapi.json")));
    let found = api_names(&serde_json::from_str(&run(folder.path(), &["openapi"])).unwrap());
    assert!(recorded.len() > 2_000, "only {} names", recorded.len());
    assert_eq!(gone(&recorded, &found), [""; 0]);
}

/// Returns today's help of a command such as `verdict.model.push`. The tests of all releases share it.
fn help_of(command: &str) -> String {
    static TEXTS: Mutex<BTreeMap<String, String>> = Mutex::new(BTreeMap::new());

    let arguments: Vec<&str> = command.split('.').skip(1).chain(["--help"]).collect();
    let mut texts = TEXTS.lock();
    texts
        .entry(command.to_owned())
        .or_insert_with(|| run(&std::env::temp_dir(), &arguments))
        .clone()
}

fn no_command_or_option_has_gone(release: &Release) {
    let folder = unpack_interface(release);
    let files: Vec<_> = std::fs::read_dir(folder.path().join("interface/help")).unwrap().collect();
    assert!(files.len() > 100, "only {} commands", files.len());
    for file in files {
        let path = file.unwrap().path();
        let recorded = option_names(&std::fs::read_to_string(&path).unwrap());
        assert!(recorded.contains("--help"), "{}: {recorded:?}", path.display());
        // The file of `verdict model push` is `verdict.model.push.txt`.
        let command = path.file_stem().unwrap().to_str().unwrap();
        let found = option_names(&help_of(command));
        assert_eq!(gone(&recorded, &found), [""; 0], "{command}");
    }
    // No help text shows these aliases. An unknown option fails before `--help` applies.
    run(folder.path(), &["apply", "--node", "x", "--help"]);
    run(folder.path(), &["import", "events", "--as-of", "x", "--help"]);
    run(folder.path(), &["backtest", "--amount", "x", "--help"]);
    run(folder.path(), &["predict", "--format", "ndjson", "--help"]);
}

fn no_setting_has_gone(release: &Release) {
    let folder = unpack_interface(release);
    let recorded = setting_names("", &read_json(&folder.path().join("interface/settings.json")));
    let shown = run(&release.fixture(""), &["check-config", "--json", "--config", "settings.toml"]);
    let found = setting_names("", &serde_json::from_str(&shown).unwrap());
    assert!(recorded.contains(".http.address") && recorded.contains(".alerts.targets.secret"));
    assert_eq!(gone(&recorded, &found), [""; 0]);
}

#[test]
fn a_removed_name_of_the_api_is_detected_and_an_added_one_is_not() {
    let document = |method: &str, parameter: &str, field: &str, values: &[&str]| {
        api_names(&json!({
            "paths": { "/a": { method: {
                "operationId": "a", "parameters": [{ "name": parameter, "in": "query" }] } } },
            "components": { "schemas": { "A": { "properties": { field: { "enum": values } } } } },
        }))
    };
    let recorded = document("get", "limit", "default", &["on"]);
    assert_eq!(gone(&recorded, &document("get", "limit", "default", &["off", "on"])), [""; 0]);
    for changed in [
        document("post", "limit", "default", &["on"]),
        document("get", "count", "default", &["on"]),
        document("get", "limit", "other", &["on"]),
        document("get", "limit", "default", &["off"]),
    ] {
        assert_ne!(gone(&recorded, &changed), [""; 0], "{changed:?}");
    }
}

#[test]
fn options_are_read_from_both_layouts_of_help() {
    let help = "\
Arguments:
  [DIR]...  A folder

Options:
  -u, --url <URL>  A node, not
                   --other [env: URL=] [possible
                   values: a, b]
      --color <WHEN>
          Possible values:
          - auto: On a terminal
";
    let expected =
        ["--color", "--color auto", "--url", "--url URL", "--url a", "--url b", "-u", "DIR"];
    assert_eq!(Vec::from_iter(option_names(help)), expected);
}
