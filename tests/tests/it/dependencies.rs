//! Checks of the dependencies between crates (ARCHITECTURE.md, "Layers") and of unused ones, against
//! cargo's metadata and the sources.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value as Json;

use crate::source_paths::{paths_of, rust_files};

/// The runtime dependencies of each crate on other crates of this workspace.
const DEPENDENCIES: &[(&str, &[&str])] = &[
    ("verdict-config", &[]),
    ("verdict-test-support", &[]),
    ("verdict-rules", &["config"]),
    ("verdict-windows", &["config", "rules"]),
    ("verdict-stats", &[]),
    ("verdict-trees", &["stats"]),
    ("verdict-kernels", &[]),
    ("verdict-engines", &["config", "drift", "kernels", "stats", "trees"]),
    ("verdict-decisions", &["config", "rules", "stats"]),
    ("verdict-experiments", &["config", "html", "stats"]),
    ("verdict-drift", &["config", "html", "stats", "trees"]),
    ("verdict-monitoring", &["config", "drift", "html", "stats"]),
    ("verdict-suites", &["config", "stats"]),
    ("verdict-rollouts", &["config", "stats"]),
    ("verdict-learning", &["config", "drift", "neural", "stats", "suites"]),
    ("verdict-disk", &[]),
    ("verdict-consensus", &["config", "disk"]),
    (
        "verdict-actors",
        &[
            "config",
            "consensus",
            "decisions",
            "disk",
            "drift",
            "experiments",
            "learning",
            "monitoring",
            "neural",
            "rollouts",
            "rules",
            "suites",
            "windows",
        ],
    ),
    ("verdict-admin", &["api", "config", "consensus", "disk"]),
    ("verdict-api", &["config", "decisions", "experiments", "monitoring", "rollouts"]),
    ("verdict-alerts", &["config"]),
    (
        "verdict-cluster",
        &[
            "actors",
            "admin",
            "alerts",
            "api",
            "config",
            "consensus",
            "decisions",
            "experiments",
            "jobs",
            "learning",
            "monitoring",
            "rollouts",
            "rows",
            "rules",
            "suites",
            "windows",
        ],
    ),
    ("verdict-jobs", &["config", "disk", "learning", "neural"]),
    ("verdict-rows", &["config", "experiments"]),
    ("verdict-telemetry", &["config"]),
    (
        "verdict-node",
        &[
            "actors",
            "admin",
            "alerts",
            "api",
            "cluster",
            "config",
            "consensus",
            "decisions",
            "disk",
            "drift",
            "experiments",
            "jobs",
            "links",
            "monitoring",
            "neural",
            "rollouts",
            "rules",
            "stats",
            "suites",
            "telemetry",
        ],
    ),
    (
        "verdict-tests",
        &[
            "actors",
            "admin",
            "cluster",
            "config",
            "consensus",
            "decisions",
            "harness",
            "node",
            "rules",
        ],
    ),
    ("verdict-simulation", &["actors", "config", "consensus", "rules", "windows"]),
    ("verdict-harness", &["links"]),
    ("verdict-links", &[]),
];

/// Libraries that only some crates may use.
const RESTRICTED_LIBRARIES: &[(&str, &[&str])] = &[
    ("burn", &["neural"]),
    ("sled", &["consensus"]),
    ("openraft", &["consensus"]),
    ("ractor", &["actors", "admin", "cluster", "node"]),
    ("axum", &["node", "tests"]),
    (
        "tokio",
        &[
            "consensus",
            "actors",
            "admin",
            "cluster",
            "jobs",
            "node",
            "tests",
            "harness",
            "links",
            "test-support",
        ],
    ),
];

/// A crate of this workspace.
pub struct Package {
    /// The name, for example `verdict-config`.
    pub name: String,
    /// The folder of its manifest.
    pub folder: PathBuf,
    dependencies: Vec<Dependency>,
}

struct Dependency {
    name: String,
    /// The name in `use`, which the manifest may change.
    name_in_code: String,
    is_runtime: bool,
}

/// Reads the crates of this workspace from cargo.
pub fn packages() -> Vec<Package> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--no-deps", "--offline"])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
        .output()
        .expect("cargo runs");
    let metadata: Json = serde_json::from_slice(&output.stdout).expect("cargo prints JSON");
    let text = |value: &Json| value.as_str().expect("text").to_owned();
    let dependency = |value: &Json| Dependency {
        name: text(&value["name"]),
        name_in_code: value["rename"].as_str().unwrap_or(&text(&value["name"])).replace('-', "_"),
        is_runtime: value["kind"].is_null(),
    };
    let package = |value: &Json| Package {
        name: text(&value["name"]),
        folder: Path::new(&text(&value["manifest_path"])).parent().expect("a folder").to_owned(),
        dependencies: value["dependencies"]
            .as_array()
            .expect("a list")
            .iter()
            .map(dependency)
            .collect(),
    };
    metadata["packages"].as_array().expect("packages").iter().map(package).collect()
}

#[test]
fn crates_have_exactly_the_documented_dependencies() {
    let packages = packages();
    for package in &packages {
        let runtime = package.dependencies.iter().filter(|dependency| dependency.is_runtime);
        let found: BTreeSet<&str> =
            runtime.filter_map(|dependency| dependency.name.strip_prefix("verdict-")).collect();
        let documented = DEPENDENCIES.iter().find(|(name, _)| *name == package.name);
        let documented = documented.map(|(_, names)| names.iter().copied().collect());
        assert_eq!(
            Some(&found),
            documented.as_ref(),
            "{}: correct DEPENDENCIES if the new layers are intended, and ARCHITECTURE.md",
            package.name
        );
    }
    for (name, _) in DEPENDENCIES {
        assert!(packages.iter().any(|package| package.name == *name), "{name} is gone: delete it");
    }
}

#[test]
fn restricted_libraries_are_used_only_where_allowed() {
    for package in packages() {
        let runtime = package.dependencies.iter().filter(|dependency| dependency.is_runtime);
        for dependency in runtime {
            let rule = RESTRICTED_LIBRARIES.iter().find(|(library, _)| *library == dependency.name);
            let short = package.name.trim_start_matches("verdict-");
            let is_allowed = rule.is_none_or(|(_, allowed)| allowed.contains(&short));
            assert!(is_allowed, "{} must not use {}", package.name, dependency.name);
        }
    }
}

#[test]
fn every_dependency_is_used() {
    let mut unused = Vec::new();
    for package in packages() {
        let roots = |folders: &[&str]| -> BTreeSet<String> {
            let files = folders.iter().flat_map(|folder| rust_files(&package.folder.join(folder)));
            let paths = files.flat_map(|file| paths_of(&file, Vec::new()));
            paths.filter_map(|path| path.segments.into_iter().next()).collect()
        };
        let (runtime, tests) = (roots(&["src"]), roots(&["tests", "benches", "examples"]));
        for dependency in &package.dependencies {
            let name = &dependency.name_in_code;
            let is_used = runtime.contains(name) || !dependency.is_runtime && tests.contains(name);
            if !is_used {
                unused.push(format!("{}: {}", package.name, dependency.name));
            }
        }
    }
    assert!(unused.is_empty(), "delete these from Cargo.toml: {unused:#?}");
}

#[test]
fn unsafe_code_is_forbidden_in_all_files_but_one() {
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/..");
    let workspace = std::fs::read_to_string(format!("{root}/Cargo.toml")).expect("Cargo.toml");
    assert!(workspace.contains("unsafe_code = \"forbid\""));
    for package in packages() {
        let manifest =
            std::fs::read_to_string(package.folder.join("Cargo.toml")).expect("manifest");
        if package.name == "verdict-kernels" {
            assert!(manifest.contains("unsafe_code = \"deny\""));
            let mut files = rust_files(&package.folder);
            files.retain(|file| {
                std::fs::read_to_string(file).expect("a source").contains("unsafe_code")
            });
            assert_eq!(files, [package.folder.join("src/simd/x86.rs")]);
            continue;
        }
        assert!(
            manifest.contains("[lints]\nworkspace = true"),
            "{} must inherit the lints",
            package.name
        );
    }
}
