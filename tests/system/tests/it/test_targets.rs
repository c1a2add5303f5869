//! Check that `test = false` and `doctest = false` in a manifest hide no test.
//!
//! Crates without such tests have these lines, so that `cargo test` builds no empty program.

use std::path::{Path, PathBuf};

use crate::dependencies::packages;
use crate::source_paths::rust_files;

/// Languages of code blocks that rustdoc does not run.
const OTHER_LANGUAGES: [&str; 5] = ["json", "sh", "text", "toml", "yaml"];

fn has_unit_test(source: &str) -> bool {
    let attributes = ["#[test]", "#[tokio::test", "#[cfg(test)]"];
    attributes.iter().any(|attribute| source.contains(attribute))
}

fn has_doctest(source: &str) -> bool {
    let comments = source
        .lines()
        .map(str::trim_start)
        .filter_map(|line| line.strip_prefix("///").or_else(|| line.strip_prefix("//!")));
    let fences = comments.filter_map(|comment| comment.trim().strip_prefix("```"));

    // Every second fence closes a block.
    fences.step_by(2).any(|language| !OTHER_LANGUAGES.contains(&language))
}

/// Returns the source files of the library or program with this root file.
fn files_of(root: &Path) -> Vec<PathBuf> {
    let has_own_folder = root.ends_with("lib.rs") || root.ends_with("main.rs");
    if has_own_folder {
        return rust_files(root.parent().unwrap());
    }

    let mut files = rust_files(&root.with_extension(""));
    files.push(root.to_owned());
    files
}

#[test]
fn no_manifest_hides_a_test() {
    let mut hidden = Vec::new();

    for target in packages().into_iter().flat_map(|package| package.targets) {
        let is_library = target["kind"][0] == "lib";
        if !is_library && target["kind"][0] != "bin" {
            continue;
        }

        for file in files_of(Path::new(target["src_path"].as_str().unwrap())) {
            let source = std::fs::read_to_string(&file).unwrap();
            if target["test"] == false && has_unit_test(&source) {
                hidden.push(format!("{}: test = false", file.display()));
            }
            if is_library && target["doctest"] == false && has_doctest(&source) {
                hidden.push(format!("{}: doctest = false", file.display()));
            }
        }
    }

    assert!(
        hidden.is_empty(),
        "these tests do not run; delete the line in Cargo.toml: {hidden:#?}"
    );
}

#[test]
fn tests_and_examples_are_found_and_drawings_are_not() {
    assert!(has_unit_test("#[tokio::test(start_paused = true)] async fn waits() {}"));
    assert!(!has_unit_test("fn test() {}"));

    let drawing = "//! ```text\n//! a -> b\n//! ```\n";
    assert!(!has_doctest(drawing));
    assert!(has_doctest(&format!("{drawing}    /// ```\n    /// run();\n    /// ```\n")));
    assert!(has_doctest("/// ```no_run\n/// run();\n/// ```\n"));
}
