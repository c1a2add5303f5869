//! `verdict stats` as a user runs it. `scripts/verify-stats` compares its numbers with scipy's.

use std::io::{Seek, Write};
use std::process::Command;

use serde_json::{Value as Json, json};

use crate::process::VERDICT;

const COMPARE: &str = "compare --data - --arm arm --metric y --kind";

/// Runs a command on rows of `arm,y,x` that are separated by spaces, and checks its exit status.
#[track_caller]
fn stats(arguments: &str, rows: &str, status: i32) -> Json {
    stats_with_header("arm,y,x", arguments, rows, status)
}

#[track_caller]
fn stats_with_header(header: &str, arguments: &str, rows: &str, status: i32) -> Json {
    let mut input = tempfile::tempfile().unwrap();
    write!(input, "{header}\n{}", rows.replace(' ', "\n")).unwrap();
    input.rewind().unwrap();
    let mut command = Command::new(VERDICT);
    let output = command.args(["stats", "--json"]).args(arguments.split(' ')).stdin(input).output();
    let output = output.unwrap();
    assert_eq!(output.status.code(), Some(status), "{arguments}: {output:?}");
    serde_json::from_slice(&output.stdout).unwrap()
}

#[track_caller]
fn compare(options: &str, rows: &str) -> Json {
    stats(&format!("{COMPARE} {options}"), rows, 0)["comparisons"][0].take()
}

fn binary_rows(arm: &str, successes: usize, units: usize) -> String {
    format!("{arm},1, ").repeat(successes) + &format!("{arm},0, ").repeat(units - successes)
}

#[track_caller]
fn check(value: &Json, expected: f64) {
    let is_close = value.as_f64().is_some_and(|value| (value / expected - 1.0).abs() < 2e-5);
    assert!(is_close, "{value} is not {expected}");
}

#[test]
fn the_example_of_the_page_runs() {
    let page = include_str!("../../../../../docs/internals/experiments/statistics.md");
    let example = page.split("```").nth(1).unwrap().trim_start_matches("sh");
    let script = format!("verdict() {{ \"$0\" \"$@\"; }}{example}");
    let folder = tempfile::tempdir().unwrap();
    let output = Command::new("sh").args(["-ec", &script, VERDICT]).current_dir(&folder).output();
    let output = output.unwrap();
    assert!(output.status.success() && output.stderr.is_empty(), "{output:?}");
    let text = String::from_utf8_lossy(&output.stdout);
    for part in ["14745", "0.02885", "0.565", "do not fit", "4.8769"] {
        assert!(text.contains(part), "{part}: {text}");
    }
}

#[test]
fn documents_have_the_reference_values() {
    let rows = binary_rows("better", 1_100, 10_050) + &binary_rows("control", 1_000, 10_000);
    let result = compare("binary", &rows);
    assert_eq!((&result["n_control"], &result["n_arm"]), (&json!(10_000), &json!(10_050)));
    check(&result["statistic"], 2.185_526);
    check(&result["lift"]["p_value"], 0.036_743_4);
    check(&result["anytime"]["ci"][0], -0.004_070_77);
    check(&compare("binary --method welch", &rows)["p_value"], 0.028_826_9);
    check(&compare("binary --method msprt", &rows)["p_value"], 0.564_997_5);
    let loss = compare("binary --direction decrease --margin 0.01792854", &rows);
    check(&loss["non_inferiority"]["p_value"], 0.025);
    let rows = binary_rows("a", 100, 1_000) + &binary_rows("b", 120, 1_000);
    check(&compare("binary --method bayes", &rows)["bayes"]["chance_to_win"], 0.923_183_44);
    check(&compare("binary --direction decrease", &rows)["bayes"]["chance_to_win"], 0.076_816_56);

    check(&stats("srm --counts 10000,10500", "", 0)["p_value"], 4.7915e-4);
    check(&stats("adjust --method bh --p 0.04,0.01", "", 0)["adjusted"][1], 0.02);
    check(&stats("sequential --looks 5 --spending pocock", "", 0)["bounds"][1], 2.4268);
    let plan = |options| stats(&format!("power --kind binary --baseline 0.1 {options}"), "", 0);
    check(&plan("--effect 0.01")["n_per_arm"], 14_744.104);
    // Blackwelder's formula: (z_alpha + z_beta)^2 2 p (1 - p) / margin^2.
    check(&plan("--margin 0.01")["n_per_arm"], (1.644_854_f64 + 0.841_621).powi(2) * 1_800.0);
}

#[test]
fn degenerate_data_give_a_result_with_its_reason() {
    for (kind, rows, reason) in [
        ("mean", "a,0.1, a,0.1, b,0.3, b,0.3,", "the variance is zero"),
        ("rank", "a,1, b,1,", "the variance is zero"),
        ("mean", "a,1, a,2, b,3,", "an arm has too few units"),
        ("binary", "a,1, a,0, b,,", "an arm has no units"),
        ("mean --weights a=1,b=1", "a,1, a,0,", "an arm has no units"),
        ("ratio --denominator x", "a,1,0 a,2,0 b,1,1 b,2,1", "the sum of the denominator is zero"),
    ] {
        let result = compare(kind, rows);
        assert_eq!((&result["p_value"], &result["reason"]), (&Json::Null, &json!(reason)));
    }
    let one_arm = stats(&format!("{COMPARE} mean"), "a,1, a,, ,3,", 0);
    assert_eq!((&one_arm["comparisons"], &one_arm["rows_skipped"]), (&json!([]), &json!(2)));
    assert_eq!(one_arm["warnings"].as_array().unwrap().len(), 2);
    assert_eq!(
        stats("srm --counts 1000000000000,0", "", 0)["reason"],
        "the p-value is below 1e-300"
    );
}

#[test]
fn a_small_arm_without_events_gets_a_warning_and_no_guarded_proof() {
    let rows = binary_rows("a", 50, 5_000) + &binary_rows("b", 0, 50);
    let plain = stats(&format!("{COMPARE} binary --weights a=100,b=1"), &rows, 0);
    assert!(plain["warnings"][0].as_str().unwrap().contains("--guard"), "{plain}");
    assert!(plain["comparisons"][0]["anytime"]["p_value"].as_f64().unwrap() < 1e-6);
    assert_eq!(compare("binary --guard", &rows)["anytime"]["p_value"], 1.0);
    let losses = compare("sum --guard --direction decrease --margin 0.1", &rows);
    assert_eq!(losses["non_inferiority"]["anytime"]["p_value"], 1.0);
}

#[test]
fn bad_cells_and_unused_options_are_refused_with_their_place() {
    for (kind, cell) in [("mean", "much"), ("mean", "1e999"), ("binary", "2")] {
        let fault =
            &stats(&format!("{COMPARE} {kind}"), &format!("a,1, b,{cell},"), 3)["faults"][0];
        assert_eq!(json!([fault["code"], fault["line"], fault["column"]]), json!(["VD0104", 3, 3]));
    }
    for arguments in [
        &format!("{COMPARE} mean --denominator x"),
        &format!("{COMPARE} rank --covariate x"),
        &format!("{COMPARE} mean --method fisher"),
        &format!("{COMPARE} mean --control c"),
        &format!("{COMPARE} mean --weights a=1"),
        &format!("{COMPARE} binary --method mcnemar --pair x"),
        "power --kind binary --baseline 0.1 --effect 0",
        "power --kind binary --baseline 0.1 --effect -0.2",
        "srm --counts 1,2 --weights 1",
        "sequential --looks 0",
        "sequential --fractions 0.5,0.4",
    ] {
        let option = arguments.rsplit(' ').nth(1).unwrap();
        assert_eq!(stats(arguments, "a,1,1 b,0,2", 3)["faults"][0]["path"], option);
    }
    stats("adjust --p 0.1,1.5", "", 2);
}

#[test]
fn a_lift_has_the_sign_of_the_difference() {
    let result = compare("mean", "a,-9, a,-11, b,-4, b,-6,");
    check(&result["relative"], 0.5);
    assert!(result["lift"]["statistic"].as_f64().unwrap() > 0.0, "{result}");
}

#[test]
fn a_missing_covariate_counts_as_zero() {
    let run = |missing: &str| {
        let rows = format!("a,1,2 a,4,5 a,2,{missing} b,2,2 b,4,4 b,9,{missing}");
        stats(&format!("{COMPARE} mean --covariate x"), &rows, 0)
    };
    let (empty, zero) = (run(""), run("0"));
    assert_eq!((&empty["comparisons"], &empty["rows_skipped"]), (&zero["comparisons"], &json!(0)));
    assert!(empty["warnings"].to_string().contains("without a covariate: 2"), "{empty}");
}

#[test]
fn the_rows_of_a_unit_are_reported_or_joined() {
    let rows = "b,1,1,u a,0,1,v a,1,2,u b,0,3,w a,0,1,v b,1,1,u a,1,1,x b,1,1,w";
    let run = |options: &str| {
        stats_with_header("arm,y,x,userId", &format!("{COMPARE} {options}"), rows, 0)
    };
    assert!(run("binary")["warnings"].to_string().contains("add --unit userId"));
    for (options, joined) in [
        ("binary", "b,1, a,0, b,1, a,1,"),
        ("sum", "b,3, a,0, b,1, a,1,"),
        ("mean", "b,1, a,0, b,0.5, a,1,"),
        ("duration", "b,1, a,0, b,0, a,1,"),
        ("ratio --denominator x", "b,3,4 a,0,2 b,1,4 a,1,1"),
        ("sum --covariate x", "b,3,1 a,0,1 b,1,3 a,1,1"),
    ] {
        let result = run(&format!("{options} --unit userId"));
        assert_eq!(result["comparisons"][0], compare(options, joined), "{options}");
        assert!(result["warnings"].to_string().contains("several arms: 1"), "{result}");
    }
}
