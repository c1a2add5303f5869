//! The runbook against the alerts in the sources and in the rules for Prometheus.

use std::collections::BTreeSet;
use std::path::Path;

use regex::Regex;

use crate::dependencies::packages;

const ROOT: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

/// The places in which the sources name an alert, without white space.
const NAMING: [&str; 7] = [
    r#"_ALERT:&str="(\w+)""#,
    r#"(?:Alert::new|set_trouble)\("(\w+)""#,
    r#"\("(\w+)",(?:AlertSeverity::)?(?:Info|Warning|Critical)\b"#,
    r#"=>"(rollout_\w+)""#,
    r#"\("(archive_\w+)","#,
    r#""(\w+_behind)","#,
    r#"InputCondition\{name:"(\w+)""#,
];

fn find_all(pattern: &str, text: &str) -> Vec<String> {
    Regex::new(pattern).unwrap().captures_iter(text).map(|found| found[1].to_owned()).collect()
}

fn add_alerts(path: &Path, names: &mut BTreeSet<String>) {
    for entry in path.read_dir().into_iter().flatten() {
        add_alerts(&entry.unwrap().path(), names);
    }
    let text = std::fs::read_to_string(path).unwrap_or_default();
    if text.contains("Alert::new(")
        || text.contains(".set_trouble(")
        || text.contains("fn troubles(")
        || text.contains("fn input_conditions(")
    {
        let text: String = text.split_whitespace().collect();
        names.extend(NAMING.iter().flat_map(|pattern| find_all(pattern, &text)));
    }
}

#[test]
fn the_runbook_has_a_section_for_each_alert_and_for_no_other() {
    let read = |path: &str| std::fs::read_to_string(Path::new(ROOT).join(path)).unwrap();
    let mut alerts = BTreeSet::new();
    for package in packages() {
        let is_of_node =
            |folder: &str| package.folder.ancestors().any(|path| path.ends_with(folder));
        let folders = ["actors", "models/monitoring", "node/gateway", "node/server"];
        let is_program = package.folder.ends_with("node");
        if is_program || folders.into_iter().any(is_of_node) {
            add_alerts(&package.folder.join("src"), &mut alerts);
        }
    }
    for rule in read("config/observability/alerts.yaml").split("- alert: ").skip(1) {
        let anchor = rule.lines().next().unwrap().to_lowercase();
        assert!(rule.contains(&format!("runbook: docs/runbook.md#{anchor}\n")), "{rule}");
        alerts.insert(anchor);
    }
    let sections = find_all(r"(?m)^### (\w+)$", &read("docs/runbook.md").to_lowercase());
    let sections = BTreeSet::from_iter(sections);
    assert_eq!(Vec::from_iter(alerts.symmetric_difference(&sections)), [""; 0]);
}

#[test]
fn the_runbook_has_the_action_of_each_page() {
    let runbook = std::fs::read_to_string(Path::new(ROOT).join("docs/runbook.md")).unwrap();

    for rule in &verdict_alerts::PAGE_RULES {
        let link = format!("| [`{0}`](#{0})", rule.name);
        let row = runbook.lines().find(|line| line.starts_with(&link));
        assert!(row.is_some_and(|row| row.contains(rule.action)), "{rule:?}");
        assert!(runbook.contains(&format!("### {}\n", rule.name)), "{rule:?}");
    }
}
