//! Tests of the rows of one journal: labels, time, senders, declines and windows.

use serde_json::json;
use verdict_actors::NewOutcomeInput;
use verdict_config::definition::Outcome;
use verdict_config::{Code, ObjectKind};
use verdict_decisions::DecideRequest;
use verdict_journal::{Cursor, OutcomeState};
use verdict_sets::TrainingSets;

use super::fixture::*;
use crate::models::model;
use crate::support::{decide, put, request, restart};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_query_gives_the_same_rows_whatever_happens_later() {
    let node = shop(1).await;
    let handle = &node.handle;
    let first = pay(handle, json!({"card": "a", "amount": 10})).await;
    report(handle, review(&first, "fine")).await;
    report(handle, review(&pay(handle, json!({"card": "b"})).await, "fraud")).await;
    let late = pay(handle, json!({"card": "c", "amount": 30})).await;
    let test = DecideRequest { test: true, ..request(json!({"card": "t", "amount": 1})) };
    report(handle, review(&decide(handle, "shop", test).await.unwrap().decision_id, "fine")).await;
    let query = plan(handle, json!({})).await.unwrap();
    let set = gather(handle, &query).await;
    assert_eq!((column(&set, 0), labels(&set)), (json!([10, null]), vec!["good", "bad"]));
    assert_eq!(left_out(&set), json!({"unlabelled": 1}));
    assert_eq!(json!(set.manifest.labels), json!({"bad": 1, "good": 1}));
    assert_eq!(set.rows[0].unit, TrainingSets::new(handle).unit_hash("a"));

    report(handle, review(&first, "fraud")).await;
    report(handle, review(&late, "fine")).await;
    let promotion = [model("second"), put(ObjectKind::Alias, "risk", &json!({"model": "second"}))];
    publish(handle, promotion.into_iter().chain([label("0s", "negative")])).await;
    pay(handle, json!({"card": "d", "amount": 40})).await;
    assert_eq!(gather(handle, &query).await, set);
    let newer = build(handle, json!({})).await;
    assert_eq!(labels(&newer), ["bad", "bad", "good", "good"]);
    assert_ne!(newer.manifest.content_hash, set.manifest.content_hash);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_mature_decisions_of_the_window_count() {
    let node = shop(1).await;
    publish(&node.handle, [label("1h", "negative")]).await;
    pay_labelled(&node.handle, json!({"card": "a", "amount": 10})).await;
    let mut query = plan(&node.handle, json!({"data": {"window": "1d"}})).await.unwrap();
    assert_eq!(left_out(&gather(&node.handle, &query).await), json!({"immature": 1}));
    query.as_of.0 += 24 * 3_600_000;
    assert_eq!(labels(&gather(&node.handle, &query).await), ["good"]);
    query.as_of.0 += 3_600_000;
    assert_eq!(left_out(&gather(&node.handle, &query).await), json!({"before_window": 1}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silence_makes_no_decline_a_negative() {
    let node = shop(1).await;
    let handle = &node.handle;
    publish(handle, [label("0s", "negative")]).await;
    pay(handle, json!({"card": "a", "amount": 1})).await;
    pay(handle, json!({"card": "stolen", "amount": 2})).await;
    report(handle, review(&pay(handle, json!({"card": "stolen", "amount": 3})).await, "fraud"))
        .await;
    let set = build(handle, json!({})).await;
    assert_eq!((column(&set, 0), labels(&set)), (json!([1, 3]), vec!["good", "bad"]));
    assert_eq!([set.rows[0].declined, set.rows[1].declined], [false, true]);
    assert_eq!(left_out(&set), json!({"declined_without_label": 1}));

    let declined = set.unlabelled[0].context;
    assert_eq!((declined.rule_outcome, declined.money), (Outcome::Block, Some(2.0)));
    assert!(declined.is_stopped && set.rows[0].context.score.is_some());

    let folder = node.folder.path().join("job");
    TrainingSets::new(handle).store_set(&folder, set.clone().into(), u64::MAX).await.unwrap();
    assert_eq!(TrainingSets::new(handle).load_set(&folder).await.unwrap(), Some(set));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_of_the_control_group_stands_for_all_declines() {
    let node = shop(1).await;
    let declining = flow(json!({"score": {"base": 1000}, "training": {"control_group": 10}}));
    publish(&node.handle, [declining, label("0s", "negative")]).await;
    for card in 0..80 {
        let payment = request(json!({"card": card.to_string(), "amount": 1}));
        decide(&node.handle, "shop", payment).await.unwrap();
    }
    let set = build(&node.handle, json!({})).await;
    assert!((1..20).contains(&set.rows.len()), "{:?}", set.manifest);
    assert!(set.rows.iter().all(|row| row.declined && row.weight == 10.0));
    assert_eq!(left_out(&set), json!({"declined_without_label": 80 - set.rows.len()}));
}

fn sent(outcome: NewOutcomeInput, key: &str, source: Option<&str>) -> NewOutcomeInput {
    NewOutcomeInput { key: Some(key.to_owned()), source: source.map(str::to_owned), ..outcome }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_quarantine_takes_out_the_labels_of_a_sender() {
    let (node, other) = (shop(1).await, shop(2).await);
    let handle = &node.handle;
    publish(handle, [label("0s", "negative")]).await;
    let first = review(&pay(handle, json!({"card": "a", "amount": 1})).await, "fraud");
    report(handle, sent(first.clone(), "desk", Some("calls"))).await;
    let again =
        handle.outcomes().record_outcomes(vec![sent(first, "rotated", None)]).await.unwrap();
    assert_eq!(again, [OutcomeState::Repeated]);
    let since = boundary().await;
    let second = pay(handle, json!({"card": "b", "amount": 2})).await;
    report(handle, review(&second, "fine")).await;
    report(handle, sent(review(&second, "fraud"), "desk", None)).await;
    // An outcome of a unit arrives on another node, and is copied.
    pay(handle, json!({"card": "c", "amount": 3})).await;
    let of_unit =
        NewOutcomeInput { decision_id: None, unit: Some("c".into()), ..review("", "fraud") };
    report(&other.handle, sent(of_unit, "desk", Some("bank"))).await;
    let page = other
        .handle
        .rollouts()
        .unit_outcomes(Cursor::default(), handle.rollouts().label_outcome_names())
        .await
        .unwrap();
    handle.rollouts().copy_outcomes(page).await.unwrap();

    let flow_without_model = flow(json!({"models": {}}));
    publish(handle, [flow_without_model]).await;
    handle.drain(crate::support::TIMEOUT).await;
    let node = restart(node).await;
    let set = build(&node.handle, json!({})).await;
    let senders: Vec<_> = set.rows.iter().map(|row| json!([row.key, row.source])).collect();
    assert_eq!(json!(senders), json!([["desk", "calls"], ["desk", null], ["desk", "bank"]]));
    assert_eq!(labels(&set), ["bad"; 3]);

    let quarantine = |value| put(ObjectKind::Quarantine, "suspect", &value);
    publish(&node.handle, [quarantine(json!({"key": "desk", "since": since}))]).await;
    let set = build(&node.handle, json!({})).await;
    assert_eq!((labels(&set), left_out(&set)), (vec!["bad", "good"], json!({"quarantined": 1})));
    publish(&node.handle, [quarantine(json!({"source": "calls", "since": "2020-01-01"}))]).await;
    assert_eq!(column(&build(&node.handle, json!({})).await, 0), json!([2, 3]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_window_is_computed_as_an_early_one_was_read() {
    const SUM: &str = "window_sum(\"1h\", card, amount)";
    let (late, early) = (shop(1).await, shop(1).await);
    let reading = || rules(&format!("{SUM} > 9999"));
    // A flow that begins with a window has it complete.
    let [flow_id, rules_id] = [(ObjectKind::Flow, "shop"), (ObjectKind::RuleSet, "guards")];
    let deletions =
        [flow_id, rules_id].map(|(kind, name)| verdict_consensus::Change::delete(kind, name));
    publish(&early.handle, deletions).await;
    publish(&early.handle, [flow(json!({})), reading()]).await;
    for handle in [&late.handle, &early.handle] {
        pay(handle, json!({"card": "a", "amount": 1})).await;
        for (card, amount) in [("a", 2), ("b", 4), ("a", 8)] {
            pay_labelled(handle, json!({"card": card, "amount": amount})).await;
        }
    }
    let slices = json!({"gates": {"slices": ["window_sum('60m',card,amount)"]}});
    let query = plan(&late.handle, slices.clone()).await.unwrap();
    let error = gather_from(&[&late.handle], &[1], &query).await.unwrap_err();
    assert_eq!(error.code, Code::TrainingData);
    publish(&late.handle, [reading()]).await;
    for (handle, backfilled) in [(&late.handle, 4), (&early.handle, 0)] {
        pay_labelled(handle, json!({"card": "a", "amount": 16})).await;
        let set = build(handle, slices.clone()).await;
        assert_eq!((column(&set, 1), set.manifest.backfilled), (json!([1, 0, 3, 11]), backfilled));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resolution_labels_a_row_unless_an_outcome_of_the_label_does() {
    let node = shop(1).await;
    for (amount, reported) in [(1, None), (2, Some("fine"))] {
        let id = pay(&node.handle, json!({"card": format!("c{amount}"), "amount": amount})).await;
        let mut resolution = review(&id, "");
        resolution.metric = verdict_config::definition::RESOLUTION_OUTCOME.to_owned();
        resolution.value = json!(true);
        for outcome in reported.map(|value| review(&id, value)).into_iter().chain([resolution]) {
            report(&node.handle, outcome).await;
        }
    }
    assert_eq!(labels(&build(&node.handle, json!({})).await), ["bad", "good"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn charged_back_declines_give_a_warning_and_shadow_mode_labels_all() {
    for (mode, rows, warnings) in [("live", 5, 1), ("shadow", 8, 0)] {
        let node = shop(1).await;
        let handle = &node.handle;
        publish(handle, [flow(json!({"mode": mode})), label("0s", "negative")]).await;

        for amount in 0..8 {
            let decision = pay(handle, json!({"card": "stolen", "amount": amount})).await;
            if amount < 5 {
                let metric = "chargeback".to_owned();
                report(handle, NewOutcomeInput { metric, ..review(&decision, "fraud") }).await;
            }
        }

        let set = build(handle, json!({})).await;
        assert_eq!((set.rows.len(), set.manifest.warnings.len()), (rows, warnings), "{mode}");
        assert_eq!(set.manifest.left_out.values().sum::<u64>(), 8 - rows as u64);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_row_keeps_its_partial_window_if_the_journal_cannot_complete_it() {
    let node = shop(1).await;
    let handle = &node.handle;
    pay_labelled(handle, json!({"card": "a", "amount": 1})).await;

    // The first decision lacks the field that the new window sums.
    let fields =
        json!({"card": {"type": "symbol"}, "amount": {"type": "int"}, "tip": {"type": "int"}});
    let tips = "window_sum(\"1h\", card, tip)";
    publish(handle, [flow(json!({"fields": fields})), rules(&format!("{tips} > 9999"))]).await;
    for tip in [2, 3] {
        pay_labelled(handle, json!({"card": "a", "amount": 1, "tip": tip})).await;
    }

    let set = build(handle, json!({"gates": {"slices": [tips]}})).await;
    assert_eq!((column(&set, 1), left_out(&set)), (json!([0, 2]), json!({"cold_window": 1})));
    assert!(set.rows.iter().all(|row| row.context.has_partial_windows && !row.backfilled));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_classifier_does_not_learn_the_sample_for_its_target_accuracy() {
    let node = shop(1).await;
    let handle = &node.handle;
    pay_labelled(handle, json!({"card": "a", "amount": 10})).await;

    let accuracy = json!({"target": 0.9, "sample_percent": 100, "abstain": false});
    let classify = json!({"scheme": "kinds", "model": "risk", "accuracy": accuracy});
    let sampling = flow(json!({"models": {}, "classify": classify, "review": {"queue": "desk"}}));
    publish(handle, [put(ObjectKind::Queue, "desk", &json!({"queue": "desk"})), sampling]).await;
    pay_labelled(handle, json!({"card": "b", "amount": 20})).await;

    let set = build(handle, json!({})).await;
    assert_eq!((column(&set, 0), left_out(&set)), (json!([10]), json!({"accuracy_sample": 1})));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_classifier_gets_frequent_new_classes_and_its_unlabelled_decisions() {
    let node = shop(1).await;
    let handle = &node.handle;
    let kinds = json!({"label": "fraud", "mature_after": "30d", "silence": "unknown",
        "outcomes": [{"outcome": "review", "means": "positive"}]});
    let classify = json!({"scheme": "kinds", "model": "risk"});
    let classifying = flow(json!({"models": {}, "classify": classify}));
    publish(handle, [put(ObjectKind::Label, "fraud", &kinds), classifying]).await;

    let classes = std::iter::repeat_n("clinic", 20).chain(["clinik", "bad"]);
    for (card, class) in classes.enumerate() {
        let decision = pay(handle, json!({"card": format!("c{card}"), "amount": 10})).await;
        report(handle, review(&decision, class)).await;
    }
    pay(handle, json!({"card": "silent", "amount": 20})).await;

    let set = build(handle, json!({})).await;
    assert_eq!(json!(set.manifest.labels), json!({"bad": 1, "clinic": 20}));
    assert_eq!((set.unlabelled.len(), &left_out(&set)["without_class"]), (1, &json!(1)));
    assert!(set.rows.iter().all(|row| row.context.provenance.origin.is_some()));

    let sets = TrainingSets::new(handle);
    let folder = node.folder.path().join("job");
    sets.store_set(&folder, set.clone().into(), u64::MAX).await.unwrap();
    assert_eq!(sets.load_set(&folder).await.unwrap(), Some(set));
}
