//! A run of `scripts/demo-experiment`, which checks each part of its story itself.

use std::net::TcpStream;
use std::process::Command;

use verdict_tests::ports::PortBlock;

use crate::process::VERDICT;

#[test]
fn the_demo_holds_and_leaves_only_its_report() {
    let (folder, ports) = (tempfile::tempdir().unwrap(), PortBlock::claim().unwrap());
    let output = Command::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../scripts/demo-experiment"))
        .args(["--verdict", VERDICT, "--report", "report.html", "--base-port"])
        .arg(ports.first().to_string())
        .env("TMPDIR", folder.path())
        .current_dir(folder.path())
        .output()
        .unwrap();
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(output.status.success() && text.contains("Every part held"), "{text}");
    assert!(!text.contains("warning"), "{text}");

    let left = std::fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().file_name());
    assert_eq!(left.collect::<Vec<_>>(), ["report.html"]);
    for node in 1..=3 {
        assert!(TcpStream::connect(("127.0.0.1", ports.first() + 10 * node)).is_err());
    }
}
