//! Check of the patches in `tests/bugs`: `scripts/verify-bugs` can apply each, and knows what must
//! catch it.

use std::path::Path;
use std::process::Command;

#[test]
fn every_deliberate_bug_applies_and_names_the_check_that_catches_it() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).unwrap();
    let patches = std::fs::read_dir(root.join("tests/bugs")).unwrap();
    let patches: Vec<_> = patches.map(|entry| entry.unwrap().path()).collect();
    assert!(patches.len() >= 4, "{patches:?}");
    for patch in patches {
        let text = std::fs::read_to_string(&patch).unwrap();
        assert!(
            ["check ", "the test ", "the simulated year, with "]
                .iter()
                .any(|check| text.contains(&format!("\nCaught by {check}"))),
            "{} names no check",
            patch.display()
        );
        assert!(text.contains("BUG"), "{} would be on beside every other bug", patch.display());

        let checked =
            Command::new("git").args(["apply", "--check"]).arg(&patch).current_dir(root).output();
        let checked = checked.expect("git runs");
        let reason = String::from_utf8_lossy(&checked.stderr);
        assert!(
            checked.status.success(),
            "{} does not apply any more: make the same bug in today's code, and write the difference \
             into the patch\n{reason}",
            patch.display()
        );
    }
}
