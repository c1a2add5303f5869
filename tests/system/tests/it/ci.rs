//! Tests that no check is left out of both runs of CI.

use std::collections::BTreeSet;
use std::path::Path;

/// Returns the words of the steps in `.ci/run`. Comments and the help text run nothing.
fn words_of_steps(script: &str) -> BTreeSet<String> {
    script
        .replace("\\\n", " ")
        .lines()
        .filter_map(|line| line.split('#').next()?.split_once("step \""))
        .flat_map(|(_, step)| step.split_whitespace().map(str::to_owned))
        .collect()
}

/// Returns the functions of `.ci/run` that no code names. `long_NAME` runs if `long_parts` has NAME.
fn uncalled_functions(script: &str) -> Vec<&str> {
    let parts = script.lines().find_map(|line| line.strip_prefix("long_parts=")).unwrap();
    let parts: Vec<&str> = parts.split(['(', ' ', ')']).collect();

    let code = script.lines().filter(|line| !line.trim_start().starts_with('#'));
    let words: BTreeSet<&str> =
        code.flat_map(str::split_whitespace).map(|word| word.trim_start_matches("<(")).collect();

    let functions = script.lines().filter_map(|line| Some(line.split_once("() {")?.0));
    functions
        .filter(|function| match function.strip_prefix("long_") {
            Some(part) => !parts.contains(&part),
            None => !words.contains(function),
        })
        .collect()
}

#[test]
fn every_verify_script_is_in_the_short_or_the_long_run() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    let run = std::fs::read_to_string(root.join(".ci/run")).unwrap();
    let words = words_of_steps(&run);
    assert_eq!(uncalled_functions(&run), [""; 0], "the steps of these functions never run");

    let mut scripts: Vec<String> = std::fs::read_dir(root.join("scripts"))
        .unwrap()
        .map(|entry| format!("scripts/{}", entry.unwrap().file_name().display()))
        .filter(|script| script.starts_with("scripts/verify-"))
        .collect();
    assert!(!scripts.is_empty());

    scripts.retain(|script| !words.contains(script));
    assert_eq!(scripts, [""; 0], "give each of these scripts a step in .ci/run");
}

#[test]
fn the_weekly_workflow_has_every_part_of_the_long_run() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    let run = std::fs::read_to_string(root.join(".ci/run")).unwrap();
    let workflow = std::fs::read_to_string(root.join(".github/workflows/ci.yaml")).unwrap();

    let jobs = workflow.split('"').filter_map(|text| text.strip_prefix("--long "));
    let scheduled: BTreeSet<&str> = jobs.flat_map(str::split_whitespace).collect();
    let parts = run.lines().find_map(|line| line.strip_prefix("long_parts=")).unwrap();
    let parts: BTreeSet<&str> = parts.trim_matches(['(', ')']).split(' ').collect();

    assert_eq!(scheduled, parts);
}

#[test]
fn only_a_step_counts_as_a_run() {
    let words = words_of_steps("# step \"old\" first\necho second\nA=1 step \"new\" \\\n third");

    assert_eq!(["first", "second", "third"].map(|word| words.contains(word)), [false, false, true]);
}

#[test]
fn a_function_that_no_run_calls_is_found() {
    let script = "long_parts=(a)\nlong_a() {\nlong_b() {\nc() {\nd() {\nstart c\n# start d";

    assert_eq!(uncalled_functions(script), ["long_b", "d"]);
}
