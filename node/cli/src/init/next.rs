//! The commands that lead from a new catalogue to a node that has the history.

use std::path::Path;

use serde_json::{Map, Value as Json, json};
use verdict_config::TimestampMs;
use verdict_history_files::design::Design;

use super::reading::Found;
use super::{Initialised, report};

/// Returns a command as a shell takes it.
pub(super) fn line(words: &[String]) -> String {
    let quote = |text: &String| {
        let is_plain =
            text.chars().all(|letter| letter.is_alphanumeric() || "_-./:+".contains(letter));
        if is_plain { text.clone() } else { format!("'{}'", text.replace('\'', r"'\''")) }
    };
    format!("verdict {}", words.iter().map(quote).collect::<Vec<_>>().join(" "))
}

fn command(name: &str, options: &[(&str, Option<String>)]) -> Vec<String> {
    let given =
        options.iter().filter_map(|(option, value)| Some([(*option).to_owned(), value.clone()?]));
    name.split(' ').map(str::to_owned).chain(given.flatten()).collect()
}

pub(super) fn plan(dir: &Path, found: &Found) -> Initialised {
    let Found { description, design, options, .. } = found;
    let path = |path: &Path| path.display().to_string();
    let time = |time: Option<TimestampMs>| time.map(|at| at.to_string());

    let files = [
        ("--catalogue", Some(path(dir))),
        ("--flow", Some(description.flow.clone())),
        ("--data", description.decisions.file.as_deref().map(path)),
        ("--outcomes", description.outcomes.file.as_deref().map(path)),
    ];
    let on_files = |name: &str, more: &[(&'static str, Option<String>)]| {
        description.decisions.file.is_some().then(|| command(name, &[&files[..], more].concat()))
    };

    // A period that ends before the file does leaves the rest for the backtest.
    let test_from = options.until.or(design.test_from());
    let earlier = [
        ("--since", time(options.since)),
        ("--until", time(test_from)),
        ("--out", Some(path(&dir.join("models/risk")))),
    ];
    let train = on_files("train", &earlier).filter(|_| found.has_labels);
    let backtest = on_files("backtest", &[("--since", time(test_from.or(options.since)))]);
    let import = on_files("import history", &[]);

    let test = Some(vec!["test".to_owned(), path(dir)]);
    let serve = Some(command("dev", &files[..1]));
    let steps = [&test, &train, &backtest, &serve, &import].into_iter().flatten();

    let mut report = report::to_json(design);
    report["next"] = steps.map(|words| line(words)).collect();
    Initialised { train, backtest, import, request: example_input(design), report }
}

fn example_input(design: &Design) -> Json {
    let mut input = Map::new();
    for field in report::fields(design).into_iter().map(|at| &design.fields[at]) {
        let Some(text) = field.example_text() else { continue };

        // With a decimal comma, `1.500` is no number of JSON.
        let is_plain = field.field_type.is_number() && field.spelling(false).is_none();
        let number = text.parse().ok().filter(|_| is_plain);
        input.insert(field.name.clone(), number.map_or_else(|| json!(text), Json::Number));
    }
    input.into()
}
