//! Tests of windows and features as columns of sets and exports, and of imported events as rows.

use serde_json::{Value as Json, json};
use verdict_actors::{Elsewhere, EventImport, Handle, HistoryImport, PastEvent, PastRequest};
use verdict_config::definition::{LabelValue, Outcome};
use verdict_config::model::{ColumnKind, ModelColumn};
use verdict_config::{Code, TimestampMs};
use verdict_history::{Knowledge, PastDecision, Timeline};
use verdict_learning::set::TrainingSet;
use verdict_sets::plan_query;

use super::fixture::*;
use crate::models::model_object;
use crate::support::{now, request};

const HOUR_MS: i64 = 3_600_000;

fn slices(names: &[&str]) -> Json {
    json!({"gates": {"slices": names}})
}

/// Builds the set of a champion that reads the amount and some further numbers.
async fn build_for(handle: &Handle, names: &[&str], data: Json) -> TrainingSet {
    let mut champion = model_object("first").manifest;
    let column = |name: &&str| ModelColumn { name: (*name).to_owned(), kind: ColumnKind::Number };
    champion.columns.extend(names.iter().map(column));
    let definition = json!({"learning": "risk", "flow": "shop", "data": data});
    let definition = serde_json::from_value(definition).unwrap();
    let query = plan_query(&handle.log().catalogue(), &definition, &champion, boundary().await);
    gather(handle, &query.unwrap()).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_feature_is_recorded_or_computed_as_of_its_row() {
    let node = shop(1).await;
    let handle = &node.handle;
    let early = json!({"kept": "amount * 2", "changed": "amount + 1"});
    publish(handle, [flow(json!({"features": early}))]).await;
    let first = pay(handle, json!({"card": "a", "amount": 1, "shop": "x"})).await;
    pay_labelled(handle, json!({"card": "a", "amount": 2, "shop": "y"})).await;
    boundary().await;
    report(handle, review(&first, "fraud")).await;
    pay_labelled(handle, json!({"card": "a", "amount": 4, "shop": "z"})).await;
    let windows = json!({
        "spent": {"of": "sum", "over": "1h", "key": "card", "value": "amount"},
        "frauds": {"of": "count", "over": "1h", "key": "card", "where": "label == 'positive'"},
        "last_shop": {"of": "last", "over": "1h", "key": "card", "value": "shop"},
    });
    let features = json!({"kept": "amount * 2", "changed": "features.kept + windows.spent"});
    handle.windows().install_window_key([7; 32]).await.unwrap();
    publish(handle, [flow(json!({"windows": windows, "features": features}))]).await;

    let set = build_for(handle, &["kept"], json!({})).await;
    assert_eq!((column(&set, 1), set.manifest.backfilled), (json!([2, 4, 8]), 0));
    let set = build_for(handle, &["changed", "frauds"], json!({})).await;
    assert_eq!((column(&set, 1), column(&set, 2)), (json!([2, 5, 11]), json!([0, 0, 1])));
    assert_eq!(Vec::from_iter(set.manifest.definitions.keys()), ["changed", "frauds"]);
    assert_eq!(column(&build(handle, slices(&["last_shop"])).await, 1), json!([null, "x", "y"]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_events_are_rows_once_they_are_warm_and_mature() {
    let node = shop(1).await;
    let handle = &node.handle;
    let windows = json!({
        "payments": {"of": "count", "over": "5h", "key": "card"},
        "frauds": {
            "of": "count", "over": "4h", "delay": "1h", "key": "card", "where": "label == 'positive'"
        },
    });
    handle.windows().install_window_key([7; 32]).await.unwrap();
    publish(handle, [label("12h", "negative"), flow(json!({"windows": windows}))]).await;
    let start = now().0 - 40 * HOUR_MS;
    let at = |hour: i64| TimestampMs(start + hour * HOUR_MS);
    // The label of the hour 10 arrives between the two payments that follow it.
    let event = |hour: i64| PastEvent {
        id: hour.to_string(),
        at: at(hour),
        input: request(json!({"card": "a", "amount": hour})).input,
        label: (hour == 10).then(|| json!("positive")),
        labelled_at: (hour == 10).then(|| at(13)),
        ..PastEvent::default()
    };
    let events = [14, 0, 39, 10, 2, 12].map(event).into();
    let import =
        EventImport { flow: "shop".to_owned(), events, complete_from: None, replace: false };
    handle.windows().import_events(import, Elsewhere::default()).await.unwrap();

    let set = build_for(handle, &["payments", "frauds"], json!({})).await;
    assert_eq!((column(&set, 0), labels(&set)), (json!([10, 12, 14]), vec!["bad", "good", "good"]));
    assert_eq!((column(&set, 1), column(&set, 2)), (json!([0, 1, 2]), json!([0, 0, 1])));
    assert_eq!(left_out(&set), json!({"immature": 1, "cold_window": 2}));
    assert!(build_for(handle, &["payments"], json!({"imported": false})).await.rows.is_empty());
    assert!(build(handle, json!({})).await.rows.is_empty());
    assert_eq!(build(handle, json!({"data": {"imported": true}})).await.rows.len(), 5);

    handle.outcomes().erase_unit("a").await.unwrap();
    let set = build_for(handle, &["payments"], json!({})).await;
    assert_eq!(left_out(&set), json!({"erased": 6}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_feature_of_a_sensitive_field_is_sensitive_and_a_key_is_not() {
    let node = shop(1).await;
    let handle = &node.handle;
    let windows = json!({"visits": {"of": "count", "over": "1h", "key": "holder"}});
    let features = json!({"is_ada": "holder == 'Ada'", "twice": "amount * 2"});
    handle.windows().install_window_key([7; 32]).await.unwrap();
    publish(handle, [flow(json!({"windows": windows, "features": features}))]).await;
    for amount in [1, 2] {
        pay_labelled(handle, json!({"card": "a", "amount": amount, "holder": "Ada"})).await;
    }
    assert_eq!(column(&build(handle, slices(&["visits"])).await, 1), json!([0, 1]));
    let query = plan(handle, slices(&["is_ada"])).await.unwrap();
    let error = gather_from(&[handle], &[1], &query).await.unwrap_err();
    assert_eq!(error.code, Code::TrainingData);
    assert!(error.detail.contains("sensitive: [holder]"), "{error}");

    let export = async |may_see_sensitive| {
        let view = verdict_actors::search::View::Record;
        let page = crate::support::found(handle, Default::default(), may_see_sensitive, view).await;
        json!([page[0]["windows"], page[0]["features"]])
    };
    assert_eq!(export(true).await, json!([{"visits": 1}, {"is_ada": true, "twice": 4}]));
    assert_eq!(export(false).await[1]["is_ada"], verdict_decisions::decision::REDACTED);
    handle.outcomes().erase_unit("a").await.unwrap();
    assert_eq!(export(true).await[1], json!({"twice": 4}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_imported_history_matures_from_its_own_time_and_changes_no_earlier_set() {
    let node = shop(1).await;
    let handle = &node.handle;
    let windows = json!({"payments": {"of": "count", "over": "5h", "key": "card"}});
    handle.windows().install_window_key([7; 32]).await.unwrap();
    publish(handle, [label("12h", "negative"), flow(json!({"windows": windows}))]).await;
    let earlier = plan(handle, json!({})).await.unwrap();
    boundary().await;

    let start = now().0 - 40 * HOUR_MS;
    let row = |hour: i64| PastRequest {
        request_id: hour.to_string(),
        at: TimestampMs(start + hour * HOUR_MS),
        input: request(json!({"card": "a", "amount": hour})).input,
        outcome: Some(if hour == 2 { Outcome::Decline } else { Outcome::Approve }),
        ..PastRequest::default()
    };
    let rows = [1, 2, 3, 39].map(row).into();
    let import = HistoryImport { flow: "shop".to_owned(), rows, ..HistoryImport::default() };
    handle.windows().import_history(import, Elsewhere::default()).await.unwrap();

    let set = build_for(handle, &["payments"], json!({})).await;
    assert_eq!((column(&set, 0), column(&set, 1)), (json!([1, 3]), json!([0, 2])));
    assert_eq!(left_out(&set), json!({"immature": 1, "declined_without_label": 1}));
    assert!(gather(handle, &earlier).await.rows.is_empty());

    // A year later the history still counts, and a live decision does not.
    pay(handle, json!({"card": "b", "amount": 50})).await;
    let mut later = plan(handle, json!({})).await.unwrap();
    later.as_of.0 += 365 * 24 * HOUR_MS;
    assert_eq!(column(&gather(handle, &later).await, 0), json!([1, 3, 39]));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_set_has_the_cells_of_a_backtest() {
    let node = shop(1).await;
    let handle = &node.handle;
    let mut windows = json!({
        "payments": {"of": "count", "over": "5h", "key": "card"},
        "shops": {"of": "distinct", "over": "5h", "key": "card", "value": "shop"},
        "frauds": {
            "of": "count", "over": "4h", "delay": "1h", "key": "card", "where": "label == 'positive'"
        },
    });
    for function in ["sum", "max", "stddev", "last"] {
        windows[format!("amount_{function}")] =
            json!({"of": function, "over": "5h", "key": "card", "value": "amount"});
    }
    handle.windows().install_window_key([7; 32]).await.unwrap();
    publish(handle, [label("12h", "negative"), flow(json!({"windows": windows}))]).await;

    let start = now().0 - 80 * HOUR_MS;
    let event = |number: i64| {
        let at = TimestampMs(start + number * HOUR_MS / 4);
        let input = json!({
            "card": format!("c{}", number % 3), "shop": format!("s{}", number * number % 7),
            "amount": number * 37 % 101,
        });
        PastEvent {
            id: number.to_string(),
            at,
            input: request(input).input,
            label: (number % 5 == 0).then(|| json!("positive")),
            labelled_at: (number % 5 == 0).then_some(TimestampMs(at.0 + 3 * HOUR_MS)),
            ..PastEvent::default()
        }
    };
    let events = (0..120).rev().map(event).collect();
    let import =
        EventImport { flow: "shop".to_owned(), events, complete_from: None, replace: false };
    handle.windows().import_events(import, Elsewhere::default()).await.unwrap();

    let names: Vec<&str> = windows.as_object().unwrap().keys().map(String::as_str).collect();
    let set = build_for(handle, &names, json!({})).await;
    assert!(set.manifest.backfilled > 90, "{:?}", set.manifest);

    let served = handle.job_access().serving().flows.get("shop").unwrap().flow.clone();
    let knowledge = Knowledge { labels: true, other_flows: true };
    let mut timeline = Timeline::new(served, Default::default(), knowledge);
    let mut expected = std::collections::BTreeMap::new();
    for PastEvent { at, input, labelled_at, .. } in (0..120).map(event) {
        let labels = Vec::from_iter(labelled_at.map(|arrival| (LabelValue::Positive, arrival)));
        let past = PastDecision { as_of: at, input, labels, ..PastDecision::default() };
        let session = timeline.begin(&past).unwrap();
        expected.insert(at, session.training_cells(&set.manifest.query.columns));
        timeline.count(&session, &past, None);
    }

    for row in &set.rows {
        assert_eq!(row.cells, expected[&row.at], "{}", row.at);
    }
}
