//! Tests of searches and counts on real records, in memory and compacted.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};
use verdict_actors::search::{FateFilter, LABELS, Reader, Search, View};
use verdict_actors::{Handle, NewOutcomeInput};
use verdict_config::definition::{LabelValue, Outcome};
use verdict_config::{Code, TimestampMs};
use verdict_decisions::DecideRequest;
use verdict_decisions::decision::REDACTED;
use verdict_journal::{AMOUNT_SCALE, Cursor, FileKind, SearchQuery};
use verdict_labels::fate::Passage;

use crate::sets::fixture::{flow, label, pay, publish, report, review, shop};
use crate::support::{decide, found, request, until};

/// Compacts all records.
pub async fn compact(handle: &Handle) {
    handle.windows().install_window_key([7; 32]).await.unwrap();
    let journal = handle.journals().current();
    until("the compaction", || {
        journal.set_policy(handle.journals().policy()).unwrap();
        journal.compact().unwrap();
        let files = journal.files(journal.places().end).unwrap();
        files.iter().filter(|file| file.kind == FileKind::Growing).count() == 1
    })
    .await;
}

/// Marks fields of the flow as indexed.
async fn index(handle: &Handle, names: &[&str]) {
    let mut fields = json!({
        "card": {"type": "symbol"}, "amount": {"type": "int"}, "shop": {"type": "symbol"},
        "holder": {"type": "string", "sensitive": true}
    });
    names.iter().for_each(|name| fields[*name]["indexed"] = true.into());
    publish(handle, [flow(json!({"fields": fields}))]).await;
}

/// Returns a search with some filters.
fn with(filters: Json) -> Search {
    let mut query = json!(SearchQuery::default());
    query.as_object_mut().unwrap().extend(filters.as_object().unwrap().clone());
    Search { query: serde_json::from_value(query).unwrap(), ..Search::default() }
}

async fn ids(handle: &Handle, mut search: Search) -> Json {
    handle.records().prepare_search(&mut search.query).unwrap();
    let page = found(handle, search, false, View::Summary).await;
    page.iter().map(|hit| hit["decision_id"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn filters_find_records_before_and_after_compaction_and_not_after_an_erasure() {
    let node = shop(1).await;
    let handle = &node.handle;
    index(handle, &["holder"]).await;
    let old = handle.serving().revision;
    let ada = pay(handle, json!({"card": "a", "amount": 5.0, "holder": "Ada", "shop": "x"})).await;
    let large = pay(handle, json!({"card": "b", "amount": 10_000, "holder": "Ada"})).await;
    index(handle, &["holder", "amount"]).await;
    let stolen = request(json!({"card": "stolen", "amount": 5, "shop": "x"}));
    let stolen = DecideRequest { request_id: Some("r1".into()), ..stolen };
    crate::sets::fixture::boundary().await;
    let stolen = decide(handle, "shop", stolen).await.unwrap().decision_id.to_string();

    let all = found(handle, Search::default(), false, View::Input).await;
    assert_eq!(
        all[2]["input"],
        json!({"card": "a", "amount": 5.0, "shop": "x", "holder": REDACTED})
    );
    assert_eq!((&all[2]["unit"], &all[2]["revision"]), (&json!("a"), &json!(old)));
    let score = &all[2]["score"];
    let of_score = all.iter().filter(|hit| hit["score"] == *score);
    let of_score: Json = of_score.map(|hit| hit["decision_id"].clone()).collect();
    assert!(score.is_i64(), "{score}");
    let cases = [
        (json!({"unit": "a"}), json!([ada])),
        (json!({"request_id": "r1"}), json!([stolen])),
        (json!({"rule": "other"}), json!([large])),
        (json!({"model": "first", "revision": old}), json!([large, ada])),
        (json!({"model": "firs"}), json!([])),
        (json!({"revision": old}), json!([large, ada])),
        (json!({"score_min": score, "score_max": score}), of_score),
        (json!({"score_min": 1_001}), json!([])),
        (json!({"values": [["holder", "Ada"]]}), json!([large, ada])),
        (json!({"values": [["holder", "ada"]]}), json!([])),
        (json!({"values": [["amount", "05"]]}), json!([stolen, ada])),
        (json!({"values": [["amount", "5"], ["holder", "Ada"]]}), json!([ada])),
    ];
    for is_compacted in [false, true] {
        for (filters, expected) in &cases {
            let found = ids(handle, with(filters.clone())).await;
            assert_eq!(&found, expected, "{filters}, compacted: {is_compacted}");
        }
        compact(handle).await;
    }

    let by_shop = || with(json!({"values": [["shop", "x"]]}));
    let refused = handle.records().prepare_search(&mut by_shop().query).unwrap_err();
    assert_eq!(refused.code(), Code::RequestInvalid);
    let page = handle.records().page(by_shop(), Reader::default(), View::Summary).await.unwrap();
    assert!(page.left_out.flows["shop"].contains("does not index"));
    let by_absent_field = with(json!({"values": [["device", "x"]]}));
    let page = handle.records().page(by_absent_field, Reader::default(), View::Summary).await;
    assert!(page.unwrap().left_out.flows.is_empty());

    index(handle, &["holder", "shop"]).await;
    assert_eq!(ids(handle, by_shop()).await, json!([stolen, ada]));
    let of_other_flow = Reader { flows: Some(vec!["other".to_owned()]), ..Reader::default() };
    let page = handle.records().page(by_shop(), of_other_flow, View::Record).await.unwrap();
    assert!(page.lines.is_empty() && page.left_out.flows.is_empty());

    handle.outcomes().erase_unit("a").await.unwrap();
    for _ in 0..2 {
        assert_eq!(ids(handle, with(json!({"unit": "a"}))).await, json!([]));
        let by_holder = with(json!({"values": [["holder", "Ada"]]}));
        assert_eq!(ids(handle, by_holder).await, json!([large]));
        compact(handle).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_decision_from_before_its_flow_had_a_unit_stays_erased_after_compaction() {
    let node = shop(1).await;
    let handle = &node.handle;
    publish(handle, [flow(json!({"unit": null}))]).await;
    let erased = pay(handle, json!({"card": "a", "amount": 5, "holder": "Ada"})).await;
    let kept = pay(handle, json!({"card": "b", "amount": 5, "holder": "Bob"})).await;

    index(handle, &["card", "holder"]).await;
    until("the journal has the unit", || {
        !handle.journals().current().policy().unit_fields.is_empty()
    })
    .await;
    handle.outcomes().erase_unit("a").await.unwrap();

    for is_compacted in [false, true] {
        let refused = handle.records().replay(&erased, false).await.unwrap_err();
        assert_eq!(refused.code(), Code::UnitErased, "compacted: {is_compacted}");
        assert!(handle.records().replay(&kept, false).await.is_ok());

        for (field, value, expected) in
            [("card", "a", json!([])), ("holder", "Ada", json!([])), ("card", "b", json!([kept]))]
        {
            let found = ids(handle, with(json!({"values": [[field, value]]}))).await;
            assert_eq!(found, expected, "{field} {value}, compacted: {is_compacted}");
        }
        compact(handle).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counts_and_the_filter_of_labels_equal_a_recount() {
    // Only the long interval can use the summaries of segments.
    compare_with_recount(3).await;
    compare_with_recount(3_600_000).await;
}

async fn compare_with_recount(interval_ms: i64) {
    let node = shop(1).await;
    let handle = &node.handle;
    publish(handle, [label("0s", "negative")]).await;
    let mut paid = Vec::new();
    for (card, amount) in [("a", 1), ("b", 2), ("c", 4), ("c", 10_000), ("stolen", 8), ("d", 16)] {
        paid.push(pay(handle, json!({"card": card, "amount": amount})).await);
    }
    // The first rule of the label outranks a later outcome.
    report(handle, review(&paid[0], "fraud")).await;
    report(handle, review(&paid[0], "fine")).await;
    report(handle, review(&paid[1], "fine")).await;
    let unit = Some("c".into());
    report(handle, NewOutcomeInput { decision_id: None, unit, ..review("", "fraud") }).await;
    let names = handle.rollouts().label_outcome_names();
    let page = handle.rollouts().unit_outcomes(Cursor::default(), names).await.unwrap();
    handle.rollouts().copy_outcomes(page).await.unwrap();
    // An outcome of a unit does not label its later decisions.
    pay(handle, json!({"card": "c", "amount": 32})).await;

    let (yes, no, unknown) = (Some(LabelValue::Positive), Some(LabelValue::Negative), None);
    for (mature_after, expected) in [
        ("0s", [no, no, unknown, yes, yes, no, yes]),
        ("1d", [unknown, unknown, unknown, yes, yes, no, yes]),
    ] {
        publish(handle, [label(mature_after, "negative")]).await;
        let all = found(handle, Search::default(), true, View::Input).await;
        assert_eq!(all.len(), expected.len());
        let mut recount = BTreeMap::<_, (u64, i128)>::new();
        for (hit, label) in all.iter().zip(expected) {
            assert_eq!(hit["label"], label.map_or(json!("unknown"), |it| json!(it)), "{hit}");
            let at = TimestampMs::parse(hit["at"].as_str().unwrap()).unwrap().0;
            let outcome = Outcome::ALL.iter().position(|it| hit["outcome"] == it.as_str());
            let label = LABELS.iter().position(|it| *it == label);
            let sum = recount.entry((at - at % interval_ms, outcome, label)).or_default();
            sum.0 += 1;
            sum.1 += (hit["input"]["amount"].as_f64().unwrap() * AMOUNT_SCALE) as i128;
        }
        let (search, reader) = (Search::default(), Reader::default());
        let (mut counted, mut next) = (BTreeMap::<_, (u64, i128)>::new(), Some(u64::MAX));
        while let Some(end) = next {
            let counts = handle.records().count(search.clone(), reader.clone(), interval_ms, end);
            let counts = counts.await.unwrap();
            for (start, bucket) in counts.buckets {
                for (at, tally) in bucket.iter().flatten().enumerate().filter(|it| it.1.count > 0) {
                    let key = (start, Some(at / LABELS.len()), Some(at % LABELS.len()));
                    let sum = counted.entry(key).or_default();
                    *sum = (sum.0 + tally.count, sum.1 + tally.amount);
                }
            }
            next = counts.next;
        }
        assert_eq!(counted, recount, "{mature_after}");
        for wanted in LABELS {
            let labelled = all.iter().zip(expected).filter(|(_, label)| *label == wanted);
            let labelled: Json = labelled.map(|(hit, _)| hit["decision_id"].clone()).collect();
            let search = Search { label: Some(wanted), ..Search::default() };
            assert_eq!(ids(handle, search).await, labelled, "{wanted:?}");
        }
        compact(handle).await;
    }

    // The erasure removes the unit's fraud, which must not make its decisions good.
    publish(handle, [label("0s", "negative")]).await;
    pay(handle, json!({"card": "c", "amount": 64})).await;
    let good = || Search { label: Some(no), ..Search::default() };
    assert_eq!(ids(handle, good()).await.as_array().unwrap().len(), 4);
    handle.outcomes().erase_unit("c").await.unwrap();
    assert_eq!(ids(handle, good()).await, json!([paid[5], paid[1]]));
    let is_scrubbed = || handle.journals().current().unscrubbed_units().is_empty();
    until("the files have lost the unit", is_scrubbed).await;
    assert_eq!(ids(handle, good()).await, json!([paid[5], paid[1]]));
    compact(handle).await;
    assert_eq!(ids(handle, good()).await, json!([paid[5], paid[1]]));
    let all = found(handle, Search::default(), true, View::Input).await;
    assert_eq!(all.iter().filter(|hit| hit["label"] == "negative").count(), 2);
}

/// Returns the money of each currency that is in review, or that went through.
async fn money_by_currency(handle: &Handle, passage: Passage) -> Json {
    let fate = FateFilter { passage: Some(passage), ..FateFilter::default() };
    let mut sums = BTreeMap::<String, f64>::new();

    let mut next = Some(u64::MAX);
    while let Some(end) = next {
        let search = Search { fate, ..Search::default() };
        let counts =
            handle.records().count(search, Reader::default(), i64::MAX, end).await.unwrap();
        assert!(counts.has_all_fates());

        for part in counts.fates.parts {
            let tallies = part.intervals.values().flat_map(|tallies| &tallies.0);
            let amount: i128 = tallies.map(|(_, tally)| tally.amount).sum();
            *sums.entry(part.currency).or_default() += amount as f64 / AMOUNT_SCALE;
        }
        next = counts.next;
    }
    json!(sums)
}

#[tokio::test(flavor = "multi_thread")]
async fn currencies_stay_apart_also_in_segments_that_were_compacted_without_them() {
    let node = shop(1).await;
    let handle = &node.handle;
    for (code, amount) in [("eur", 1), (" EUR", 2), ("JPY", 400), ("JPY", 10_000)] {
        pay(handle, json!({"card": "usd", "shop": code, "amount": amount})).await;
    }
    compact(handle).await;
    assert_eq!(money_by_currency(handle, Passage::WentThrough).await, json!({"": 403.0}));

    for (field, went_through, in_review) in [
        ("shop", json!({"EUR": 3.0, "JPY": 400.0}), json!({"JPY": 10_000.0})),
        ("card", json!({"USD": 403.0}), json!({"USD": 10_000.0})),
    ] {
        publish(handle, [flow(json!({"record": {"currency": field}}))]).await;
        assert_eq!(money_by_currency(handle, Passage::WentThrough).await, went_through);

        compact(handle).await;
        assert_eq!(money_by_currency(handle, Passage::WentThrough).await, went_through);
        assert_eq!(money_by_currency(handle, Passage::InReview).await, in_review);
    }
}
