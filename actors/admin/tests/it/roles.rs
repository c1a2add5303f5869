//! Tests of the roles that commands need, against the table in the docs.

use std::collections::BTreeSet;

use verdict_admin::every_request;
use verdict_config::settings::Role;

fn table() -> String {
    let mut text = String::from("| command | route |");
    for role in Role::ALL {
        text.push_str(&format!(" {role} |"));
    }
    text.push_str("\n|---|---|---|---|---|---|---|---|\n");
    for request in every_request() {
        let route = request.route();
        let path = route.path.split('?').next().unwrap_or_default();
        text.push_str(&format!("| {} | `{} {path}` |", request.name(), route.method));
        for role in Role::ALL {
            // A reviewer changes nothing but cases.
            let is_excepted = role == Role::Reviewer && request.name() == "answer";
            text.push_str(if role >= request.required_role() && !is_excepted {
                " yes |"
            } else {
                " |"
            });
        }
        text.push('\n');
    }
    text
}

/// With `WRITE_ROLES=1`, the test rewrites the docs.
#[test]
fn the_roles_of_commands_stand_in_the_docs() {
    let path = concat!(env!("CARGO_MANIFEST_DIR"), "/../../docs/internals/admin.md");
    let docs = std::fs::read_to_string(path).unwrap();
    let (head, rest) = docs.split_once("_stand_in_the_docs` -->\n").unwrap();
    let (found, tail) = rest.split_once("<!-- end of roles -->").unwrap();
    if std::env::var_os("WRITE_ROLES").is_some() {
        let written =
            format!("{head}_stand_in_the_docs` -->\n{}<!-- end of roles -->{tail}", table());
        std::fs::write(path, written).unwrap();
        return;
    }
    assert_eq!(found, table(), "run this test with WRITE_ROLES=1");
}

#[test]
fn every_request_covers_every_command() {
    let source = include_str!("../../src/request.rs");
    let names = source.split_once("pub const fn name(").expect("names").1;
    let names = names.split("pub const fn required_role(").next().unwrap_or_default();
    let variants = names.lines().filter(|line| line.contains(" => \"") && line.contains("Self::"));
    let request_names: BTreeSet<&str> =
        every_request().iter().map(|request| request.name()).collect();
    assert_eq!(variants.count(), request_names.len());
}

#[test]
fn viewers_cannot_send_writing_commands() {
    // An answer needs no role: the leader checks the key or the signature that its gate names.
    for request in every_request().into_iter().filter(|request| request.name() != "answer") {
        assert!(!request.writes() || request.required_role() > Role::Viewer, "{}", request.name());
    }
}
