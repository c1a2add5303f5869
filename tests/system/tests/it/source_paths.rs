//! The paths that Rust sources use, read with a real parser. The checks of dependencies between
//! crates and between modules build on them.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use proc_macro2::{TokenStream, TokenTree};
use syn::visit::Visit;

/// A path with the module in which it stands, both from the root of the crate.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct UsedPath {
    /// The module that contains the path.
    pub module: Vec<String>,
    /// The segments as written, for example `crate`, `raft`, `Member`.
    pub segments: Vec<String>,
    /// Whether only tests use it.
    pub in_tests: bool,
}

/// Returns all Rust files below a folder.
pub fn rust_files(folder: &Path) -> Vec<PathBuf> {
    let Ok(entries) = std::fs::read_dir(folder) else { return Vec::new() };
    let mut files = Vec::new();
    for entry in entries {
        let path = entry.unwrap().path();
        if path.is_dir() {
            files.extend(rust_files(&path));
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            files.push(path);
        }
    }
    files.sort();
    files
}

/// Returns the paths that a file uses. `module` is the module that the file defines.
pub fn paths_of(file: &Path, module: Vec<String>) -> BTreeSet<UsedPath> {
    let text = std::fs::read_to_string(file).unwrap();
    let parsed = syn::parse_file(&text);
    let parsed = parsed.unwrap_or_else(|error| panic!("{}: {error}", file.display()));
    let in_tests = module.last().is_some_and(|name| name == "tests");
    let mut visitor = PathVisitor { module, in_tests, found: BTreeSet::new() };
    visitor.visit_file(&parsed);
    visitor.found
}

struct PathVisitor {
    module: Vec<String>,
    in_tests: bool,
    found: BTreeSet<UsedPath>,
}

impl PathVisitor {
    fn add(&mut self, segments: Vec<String>) {
        let (module, in_tests) = (self.module.clone(), self.in_tests);
        self.found.insert(UsedPath { module, segments, in_tests });
    }

    fn add_use(&mut self, tree: &syn::UseTree, before: &[String]) {
        let with = |name: &syn::Ident| [before, &[name.to_string()]].concat();
        match tree {
            syn::UseTree::Path(path) => self.add_use(&path.tree, &with(&path.ident)),
            syn::UseTree::Name(name) => self.add(with(&name.ident)),
            syn::UseTree::Rename(rename) => self.add(with(&rename.ident)),
            syn::UseTree::Glob(_) => self.add(before.to_vec()),
            syn::UseTree::Group(group) => {
                group.items.iter().for_each(|tree| self.add_use(tree, before));
            }
        }
    }

    /// Finds paths in the text of a macro call, which is no syntax tree.
    fn add_tokens(&mut self, tokens: TokenStream) {
        let (mut segments, mut colons) = (Vec::new(), 0);
        for token in tokens {
            match token {
                TokenTree::Punct(punct) if punct.as_char() == ':' => colons += 1,
                TokenTree::Ident(name) => {
                    if colons != 2 {
                        self.finish(&mut segments);
                    }
                    segments.push(name.to_string());
                    colons = 0;
                }
                other => {
                    self.finish(&mut segments);
                    colons = 0;
                    if let TokenTree::Group(group) = other {
                        self.add_tokens(group.stream());
                    }
                }
            }
        }
        self.finish(&mut segments);
    }

    fn finish(&mut self, segments: &mut Vec<String>) {
        let segments = std::mem::take(segments);
        if segments.len() > 1 {
            self.add(segments);
        }
    }

    /// Visits an item, and marks its paths if only tests compile it.
    fn within(&mut self, attributes: &[syn::Attribute], visit: impl FnOnce(&mut Self)) {
        let before = self.in_tests;
        self.in_tests |= attributes.iter().any(is_for_tests);
        visit(self);
        self.in_tests = before;
    }
}

fn is_for_tests(attribute: &syn::Attribute) -> bool {
    let syn::Meta::List(list) = &attribute.meta else { return false };
    list.path.is_ident("cfg") && list.tokens.to_string() == "test"
}

impl<'file> Visit<'file> for PathVisitor {
    fn visit_item_mod(&mut self, item: &'file syn::ItemMod) {
        self.within(&item.attrs, |visitor| {
            visitor.module.push(item.ident.to_string());
            syn::visit::visit_item_mod(visitor, item);
            visitor.module.pop();
        });
    }

    fn visit_item_use(&mut self, item: &'file syn::ItemUse) {
        self.within(&item.attrs, |visitor| visitor.add_use(&item.tree, &[]));
    }

    fn visit_item_fn(&mut self, item: &'file syn::ItemFn) {
        self.within(&item.attrs, |visitor| syn::visit::visit_item_fn(visitor, item));
    }

    fn visit_item_impl(&mut self, item: &'file syn::ItemImpl) {
        self.within(&item.attrs, |visitor| syn::visit::visit_item_impl(visitor, item));
    }

    fn visit_impl_item_fn(&mut self, item: &'file syn::ImplItemFn) {
        self.within(&item.attrs, |visitor| syn::visit::visit_impl_item_fn(visitor, item));
    }

    fn visit_path(&mut self, path: &'file syn::Path) {
        self.add(path.segments.iter().map(|segment| segment.ident.to_string()).collect());
        syn::visit::visit_path(self, path);
    }

    fn visit_macro(&mut self, call: &'file syn::Macro) {
        self.visit_path(&call.path);
        self.add_tokens(call.tokens.clone());
    }

    fn visit_attribute(&mut self, attribute: &'file syn::Attribute) {
        self.visit_path(attribute.path());
        if let syn::Meta::List(list) = &attribute.meta {
            self.add_tokens(list.tokens.clone());
        }
    }
}
