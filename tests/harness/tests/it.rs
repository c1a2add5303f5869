//! Tests of the crate's programs that need no node.

use std::process::Command;

#[test]
fn the_benchmark_of_regions_names_a_wrong_argument_and_prints_no_figure() {
    for (topology, expected) in [("moon", "three-regions"), ("one-region", "/no/such/verdict")] {
        let mut command = Command::new(env!("CARGO_BIN_EXE_verdict-bench-regions"));
        let output = command.args(["/no/such/verdict", "--topology", topology]).output().unwrap();
        assert!(!output.status.success() && output.stdout.is_empty(), "{output:?}");
        assert!(String::from_utf8_lossy(&output.stderr).contains(expected), "{output:?}");
    }
}
