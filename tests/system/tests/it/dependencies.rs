//! Checks of the dependencies between crates (ARCHITECTURE.md, "Layers") and of unused ones, against
//! cargo's metadata and the sources.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value as Json;

use crate::source_paths::{paths_of, rust_files};

/// The runtime dependencies of each crate on other crates of this workspace.
const DEPENDENCIES: &[(&str, &str)] = &[
    ("config", "values"),
    ("values", ""),
    ("decisions", "config rules stats"),
    ("drift", "config html stats trees"),
    ("engines", "config kernels stats trees"),
    ("experiments", "config html labels stats"),
    ("history", "config decisions html labels rules stats windows"),
    ("html", ""),
    ("kernels", ""),
    ("labels", "config stats"),
    ("learning", "config drift engines labels rules stats suites training"),
    ("monitoring", "config drift html labels stats"),
    ("rollouts", "config stats labels"),
    ("rules", "config"),
    ("stats", ""),
    ("suites", "config stats"),
    ("training", "config drift engines html kernels stats trees"),
    ("trees", "stats"),
    ("windows", "config rules"),
    ("consensus", "backoff config disk time"),
    ("backoff", ""),
    ("disk", ""),
    ("time", ""),
    (
        "actors",
        "backoff blobs compiler config consensus decisions disk drift engines experiments history \
         inference journal labels monitoring outbound rollouts rules store suites supervision \
         time training window-counts windows",
    ),
    ("admin", "api config consensus disk time"),
    ("alerts", "config outbound"),
    ("api", "config decisions experiments history labels monitoring rollouts"),
    ("blobs", "config consensus time"),
    (
        "cluster",
        "actors admin alerts api backoff blobs compiler config consensus decisions disk \
         experiments journal outbound rules supervision time window-counts windows",
    ),
    ("compiler", "config consensus decisions experiments inference journal rules"),
    ("inference", "blobs config decisions engines supervision"),
    ("jobs", "config disk engines learning training"),
    ("journal", "config consensus decisions disk experiments rules supervision time windows"),
    ("outbound", "backoff config"),
    ("rows", "config experiments"),
    ("store", "config decisions disk journal outbound supervision time"),
    ("supervision", "config time"),
    (
        "window-counts",
        "compiler config decisions disk experiments journal outbound rules supervision time windows",
    ),
    (
        "automation",
        "actors alerts api blobs cluster compiler config consensus experiment-runs experiments \
         jobs journal learning monitoring rollouts sets suites supervision time",
    ),
    (
        "experiment-runs",
        "actors api cluster config consensus disk experiments journal rows supervision time",
    ),
    (
        "people",
        "actors alerts api cluster config consensus decisions experiments journal outbound records rules \
         supervision time",
    ),
    (
        "records",
        "actors alerts api backoff backtests blobs cluster config consensus decisions disk \
         experiment-runs experiments journal rows store supervision time windows",
    ),
    (
        "backtests",
        "actors compiler config consensus decisions experiments history journal labels \
         supervision",
    ),
    (
        "sets",
        "actors config consensus decisions experiments history journal labels learning rules \
         supervision",
    ),
    (
        "cli",
        "actors admin api backoff cluster compiler config consensus decisions disk drift engines \
         experiments history history-files html labels learning monitoring outbound records replay rollouts rules \
         stats suites supervision tables training",
    ),
    ("history-files", "config decisions experiments history labels rules stats tables trees"),
    ("links", ""),
    (
        "replay",
        "actors alerts automation compiler config consensus decisions engines experiments history \
         history-files html journal labels learning monitoring rollouts rules training",
    ),
    ("tables", "values"),
    (
        "node",
        "actors admin api automation backoff blobs cli cluster compiler config consensus \
         decisions disk drift engines experiment-runs history jobs journal links people records server \
         stats store supervision tables",
    ),
    (
        "server",
        "actors admin alerts api automation blobs cluster compiler config consensus decisions \
         experiment-runs experiments gateway history inference journal labels monitoring people \
         records rollouts supervision",
    ),
    (
        "gateway",
        "actors api automation cluster config consensus decisions experiment-runs journal \
         outbound people records supervision telemetry",
    ),
    ("telemetry", "config outbound"),
    ("harness", "links"),
    ("simulation", "actors config consensus rules windows"),
    ("test-support", ""),
    (
        "tests",
        "actors admin api compiler config consensus decisions harness node rules supervision time",
    ),
];

/// Libraries that only some crates may use.
const RESTRICTED_LIBRARIES: &[(&str, &[&str])] = &[
    ("burn", &["engines", "training"]),
    ("sled", &["consensus"]),
    ("openraft", &["consensus"]),
    ("ractor", &["supervision", "actors", "admin"]),
    ("ureq", &["outbound", "tests", "harness"]),
    ("axum", &["gateway", "server", "tests"]),
    (
        "tokio",
        &[
            "consensus",
            "time",
            "actors",
            "admin",
            "cluster",
            "jobs",
            "supervision",
            "journal",
            "inference",
            "compiler",
            "window-counts",
            "experiment-runs",
            "records",
            "automation",
            "people",
            "backtests",
            "gateway",
            "server",
            "cli",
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
    /// Its library, programs and tests, as cargo describes them.
    pub targets: Vec<Json>,
    dependencies: Vec<Dependency>,
}

impl Package {
    fn short_name(&self) -> &str {
        self.name.trim_start_matches("verdict-")
    }
}

struct Dependency {
    name: String,
    /// The name in `use`, which the manifest may change.
    name_in_code: String,
    is_runtime: bool,
}

/// Reads the crates of this workspace from cargo, without the fuzz targets, which belong to no layer.
pub fn packages() -> Vec<Package> {
    let output = Command::new(env!("CARGO"))
        .args(["metadata", "--format-version", "1", "--no-deps", "--offline"])
        .current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."))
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
        targets: value["targets"].as_array().expect("a list").clone(),
        dependencies: value["dependencies"]
            .as_array()
            .expect("a list")
            .iter()
            .map(dependency)
            .collect(),
    };
    let packages = metadata["packages"].as_array().expect("packages").iter().map(package);
    packages.filter(|package| package.name != "verdict-fuzz").collect()
}

#[test]
fn crates_have_exactly_the_documented_dependencies() {
    let packages = packages();
    for package in &packages {
        let runtime = package.dependencies.iter().filter(|dependency| dependency.is_runtime);
        let found: BTreeSet<&str> =
            runtime.filter_map(|dependency| dependency.name.strip_prefix("verdict-")).collect();
        let documented = DEPENDENCIES.iter().find(|(name, _)| *name == package.short_name());
        let documented = documented.map(|(_, names)| names.split_whitespace().collect());
        assert_eq!(
            Some(&found),
            documented.as_ref(),
            "{}: correct DEPENDENCIES if the new layers are intended, and ARCHITECTURE.md",
            package.name
        );
    }
    for (name, _) in DEPENDENCIES {
        assert!(
            packages.iter().any(|package| package.short_name() == *name),
            "{name} is gone: delete it"
        );
    }
}

#[test]
fn no_dependency_points_to_a_higher_folder() {
    const LAYERS: [&str; 6] = ["config", "models", "consensus", "actors", "node", "tests"];
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the workspace");
    let layer = |package: &Package| {
        let found = LAYERS.iter().position(|name| package.folder.starts_with(root.join(name)));
        found.expect("a crate below one of the top folders")
    };
    let packages = packages();
    for package in &packages {
        for dependency in package.dependencies.iter().filter(|dependency| dependency.is_runtime) {
            let Some(used) = packages.iter().find(|it| it.name == dependency.name) else {
                continue;
            };
            assert!(layer(used) <= layer(package), "{} uses {}", package.name, used.name);
        }
    }
}

#[test]
fn restricted_libraries_are_used_only_where_allowed() {
    for package in packages() {
        let runtime = package.dependencies.iter().filter(|dependency| dependency.is_runtime);
        for dependency in runtime {
            let rule = RESTRICTED_LIBRARIES.iter().find(|(library, _)| *library == dependency.name);
            let is_allowed =
                rule.is_none_or(|(_, allowed)| allowed.contains(&package.short_name()));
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
    let root = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");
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
