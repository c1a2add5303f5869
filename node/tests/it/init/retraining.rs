//! The files of `train --learning`, and the lines that `train` proposes for a flow.

use std::fs;

use super::{HISTORY, TRAIN, assert_refused, history, succeed};

const TABLE: &str = "--data p.csv --label fraud --features amount --network trees --out m";

#[test]
fn only_the_option_writes_a_learning_object_and_a_second_training_keeps_edits() {
    let folder = history();
    let folder = folder.path();
    let path = folder.join("c/learning/risk.yaml");
    let train = format!("{TRAIN} {HISTORY} --out c/models/risk");

    succeed(folder, &format!("init c {HISTORY}"));
    succeed(folder, &train);
    assert!(!path.exists());

    succeed(folder, &format!("{train} --learning --review-share 0.02"));
    let written = fs::read_to_string(&path).unwrap();
    assert!(
        written.contains("schedule: auto") && written.contains("review_share: 0.02"),
        "{written}"
    );
    succeed(folder, "check c");

    let edited = written.replace("schedule: auto", "schedule: 3d # ours");
    fs::write(&path, &edited).unwrap();
    let again = succeed(folder, &format!("{train} --learning"));
    assert!(again["learning"]["notes"].to_string().contains("schedule: auto"), "{again}");
    assert_eq!(fs::read_to_string(&path).unwrap(), edited);
}

#[test]
fn a_generated_flow_takes_a_score_and_gets_what_its_loop_needs() {
    let folder = history();
    let folder = folder.path();
    let train = format!("{TRAIN} {TABLE}");
    assert_refused(folder, &format!("{train} --learning"), "run `verdict quickstart");
    succeed(folder, &train);
    assert_refused(folder, &format!("{train} --learning"), "has no label");

    let path = folder.join("c/flows/payment.yaml");
    let flow = fs::read_to_string(&path).unwrap().replace("need: optional", "sensitive: true");
    let lines = "label: fraud # ours\nmodels: { risk: { model: payment } }\n\
                 score: { levels: { medium: 0.05, high: 0.2, critical: 0.8 } }\n";
    fs::write(&path, flow + lines).unwrap();

    let label =
        "{ label: fraud, mature_after: 90d, outcomes: [{ outcome: chargeback, means: positive }] }";
    fs::create_dir(folder.join("c/labels")).unwrap();
    fs::write(folder.join("c/labels/fraud.yaml"), label).unwrap();

    succeed(folder, &format!("{train} --learning"));
    let flow = fs::read_to_string(&path).unwrap();
    for part in [lines, "sensitive: [amount]"] {
        assert!(flow.contains(part), "{flow}");
    }
    succeed(folder, "check c");
}
