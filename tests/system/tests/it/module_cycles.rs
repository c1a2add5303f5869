//! Check that the top modules of a crate do not depend on each other in a circle.
//!
//! A circle means that nobody can understand, test or move one of its modules without the others. The
//! check reads `use` and paths written in full, also where a name is re-exported by the crate root.
//! Code that only tests compile does not count. A folder of a feature that has no code of its own,
//! such as `windows`, only groups top modules. Within a module of [`NESTED`], the items of its own file
//! count as one more module.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use crate::dependencies::packages;
use crate::source_paths::{paths_of, rust_files};

/// Crates that are one unit, whose files may use each other: parts of one store, commands that call others.
const UNITS: &[&str] = &["verdict-blobs", "verdict-cli", "verdict-compiler", "verdict-inference"];

/// Large modules whose children must not form a circle either, by crate.
const NESTED: &[(&str, &str)] = &[("verdict-gateway", "http"), ("verdict-server", "http")];

type Uses = BTreeMap<String, BTreeSet<String>>;

/// Returns the module that a file defines, from the root of the crate.
fn module_of(source: &Path, file: &Path) -> Vec<String> {
    let relative = file.strip_prefix(source).unwrap().with_extension("");
    let names = relative.iter().map(|name| name.to_str().unwrap().to_owned());
    names.filter(|name| !matches!(name.as_str(), "lib" | "mod")).collect()
}

/// Returns the path from the crate's root, or `None` for a path into another crate.
fn from_root(module: &[String], segments: &[String]) -> Option<Vec<String>> {
    let supers = segments.iter().take_while(|name| *name == "super").count();
    match segments.first()?.as_str() {
        "crate" => Some(segments[1..].to_vec()),
        "super" => {
            let above = &module[..module.len().checked_sub(supers)?];
            Some([above, &segments[supers..]].concat())
        }
        _ => None,
    }
}

/// Returns whether the file of a top module only declares other modules.
fn only_groups(source: &Path, name: &str) -> bool {
    let text = std::fs::read_to_string(source.join(name).with_extension("rs"));
    let is_declaration = |line: &str| {
        line.is_empty() || line.starts_with("//!") || line.contains("mod ") && line.ends_with(';')
    };
    text.is_ok_and(|text| text.lines().all(is_declaration))
}

/// Returns which top modules each top module of a crate uses, or the same for the children of `parent`.
fn uses_between_modules(source: &Path, parent: Option<&str>) -> Uses {
    let is_program =
        |file: &Path| file.ends_with("main.rs") || file.starts_with(source.join("bin"));
    let files = rust_files(source).into_iter().filter(|file| !is_program(file));
    let root: Vec<String> = parent.into_iter().map(str::to_owned).collect();
    let paths: Vec<_> = files
        .flat_map(|file| {
            let module = module_of(source, &file);
            paths_of(&file, module)
        })
        .filter(|path| !path.in_tests && path.module.starts_with(&root))
        .collect();
    let folder = source.join(parent.unwrap_or_default());
    let top = |path: &[String]| -> Option<String> {
        let depth = if only_groups(&folder, path.first()?) { 2 } else { 1 };
        Some(path.get(..depth)?.join("::"))
    };
    let modules: BTreeSet<String> =
        paths.iter().filter_map(|path| top(&path.module[root.len()..])).collect();
    let known = |path: &[String]| top(path).filter(|module| modules.contains(module));
    // What the root re-exports belongs to the module that it comes from.
    let of_root = || paths.iter().filter(|path| path.module == root && path.segments.len() > 1);
    let exported: BTreeMap<&String, String> = of_root()
        .filter_map(|path| Some((path.segments.last()?, known(&path.segments)?)))
        .collect();
    let is_imported = |name: &String| of_root().any(|path| path.segments.last() == Some(name));
    let own_items = parent.map(|name| format!("{name}.rs"));
    let mut uses = Uses::new();
    if let Some(own_items) = &own_items {
        uses.insert(
            own_items.clone(),
            of_root().filter_map(|path| known(&path.segments)).collect(),
        );
    }
    for path in &paths {
        let Some(user) = top(&path.module[root.len()..]) else { continue };
        let Some(target) = from_root(&path.module, &path.segments) else { continue };
        let Some(target @ [name, ..]) = target.strip_prefix(root.as_slice()) else { continue };
        let module = known(target).or_else(|| exported.get(name).cloned()).or_else(|| {
            own_items.clone().filter(|_| !is_imported(name) && !folder.join(name).is_dir())
        });
        if let Some(module) = module.filter(|module| *module != user) {
            uses.entry(user).or_default().insert(module);
        }
    }
    uses
}

/// Returns the modules that a module uses, also by others.
fn reached_from(uses: &Uses, module: &str) -> BTreeSet<String> {
    let (mut reached, mut open) = (BTreeSet::new(), vec![module.to_owned()]);
    while let Some(next) = open.pop() {
        for used in uses.get(&next).into_iter().flatten() {
            if reached.insert(used.clone()) {
                open.push(used.clone());
            }
        }
    }
    reached
}

/// Returns the groups of modules that all use each other.
fn circles(uses: &Uses) -> BTreeSet<BTreeSet<String>> {
    let reached: BTreeMap<&String, BTreeSet<String>> =
        uses.keys().map(|module| (module, reached_from(uses, module))).collect();
    let circle_of = |module: &String| -> BTreeSet<String> {
        let others = reached[module].iter();
        others
            .filter(|other| reached.get(other).is_some_and(|back| back.contains(module)))
            .cloned()
            .collect()
    };
    uses.keys().map(circle_of).filter(|circle| !circle.is_empty()).collect()
}

#[test]
fn top_modules_of_a_crate_have_no_circles() {
    let mut found = Vec::new();
    for package in packages().into_iter().filter(|it| !UNITS.contains(&it.name.as_str())) {
        let source = package.folder.join("src");
        let nested = NESTED.iter().filter(|(name, _)| *name == package.name);
        for parent in nested.map(|(_, module)| Some(*module)).chain([None]) {
            let uses = uses_between_modules(&source, parent);
            assert!(parent.is_none() || uses.len() > 1, "{parent:?} has no children");
            for circle in circles(&uses) {
                for module in &circle {
                    let used: Vec<_> = uses[module].intersection(&circle).cloned().collect();
                    found.push(format!("{}: {module} -> {}", package.name, used.join(", ")));
                }
            }
        }
    }
    assert!(found.is_empty(), "modules that use each other:\n{}", found.join("\n"));
}

#[test]
fn a_circle_by_a_re_export_and_by_super_is_found() {
    let source = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(source.path().join(name), text).unwrap();
    std::fs::create_dir(source.path().join("one")).unwrap();
    write("lib.rs", "mod one; mod two; mod three; pub use two::Two;");
    write("one.rs", "mod inner; #[cfg(test)] mod tests { use crate::three::Three; }");
    write("one/inner.rs", "fn f() { vec![crate::Two::new()]; }");
    write("two.rs", "use super::one::{self, inner}; pub struct Two;");
    write("three.rs", "use crate::one; pub struct Three;");
    let circles = circles(&uses_between_modules(source.path(), None));
    assert_eq!(circles, BTreeSet::from([BTreeSet::from(["one".to_owned(), "two".to_owned()])]));
}

#[test]
fn a_circle_within_a_module_is_found_also_by_its_own_items() {
    let source = tempfile::tempdir().unwrap();
    let write = |name: &str, text: &str| std::fs::write(source.path().join(name), text).unwrap();
    std::fs::create_dir(source.path().join("web")).unwrap();
    write("lib.rs", "mod web;");
    write(
        "web.rs",
        "mod a; mod b; mod c; mod d; use c::C; use d::D; use std::fmt;\nstruct Shared;",
    );
    write("web/a.rs", "use crate::web::b::B;");
    write("web/b.rs", "use super::a::A;");
    write("web/c.rs", "use super::{D, Shared};");
    write("web/d.rs", "use super::fmt;");
    assert!(circles(&uses_between_modules(source.path(), None)).is_empty());
    let found = circles(&uses_between_modules(source.path(), Some("web")));
    let expected =
        [["a", "b"], ["c", "web.rs"]].map(|names| BTreeSet::from(names.map(str::to_owned)));
    assert_eq!(found, BTreeSet::from(expected));
}
