//! Tests of owners and review dates through the command line, against a real node.

use std::process::Command;

use serde_json::json;

use crate::admin::Operator;
use crate::process::VERDICT;

#[test]
fn the_inventory_keeps_the_owner_of_a_moved_alias_and_exports_no_formula() {
    let operator = Operator::new(1);
    let alias = json!({ "model": "payment-risk", "owner": "=1+1", "purpose": "a,b\u{1b}[2J",
        "review_by": "2020-01-31" });
    let change = json!({ "kind": "alias", "name": "champion", "op": "put", "body": alias });
    ureq::post(format!("{}/v1/changes", operator.cluster.nodes[0].http))
        .header("Authorization", format!("Bearer {}", operator.cluster.key))
        .send_json(json!({ "request_id": "alias", "why": "a test", "changes": [change] }))
        .unwrap();

    operator.run(&["model", "activate", "champion", "industry"]);
    let first = &operator.run(&["inventory", "--overdue"])["objects"][0];
    assert_eq!((&first["name"], &first["owner"]), (&json!("champion"), &json!("=1+1")));

    let output = Command::new(VERDICT)
        .args(["admin", "--key"])
        .arg(&operator.key)
        .args(["inventory", "--csv"])
        .output()
        .unwrap();
    let csv = String::from_utf8(output.stdout).unwrap();
    let row = csv.lines().nth(1).expect("a row after the header");
    assert!(row.starts_with(r#"alias,champion,'=1+1,"a,b\u{1b}[2J",2020-01-31,"#), "{csv}");
}
