//! Windows, their limits, and the claims about unused rules and flags.

use std::collections::BTreeMap;

use serde_json::json;
use verdict_config::TimestampMs;
use verdict_config::model::{ModelManifest, ModelTask};
use verdict_config::settings::MonitoringSettings;
use verdict_drift::{Accumulator, Reference};
use verdict_monitoring::tables::Page;
use verdict_monitoring::{
    Counts, Dimension, Gathered, Label, ModelKey, Query, ReportScope, SERIES_BYTES_MAX, SLICES_MAX,
    Sample, Scale, Series, Subject, Summary, Target, Usage, Windows,
};

fn settings() -> MonitoringSettings {
    MonitoringSettings { window_ms: 1_000, windows: 4, models_max: 2, ..Default::default() }
}

fn node() -> (Windows, Usage) {
    let mut usage = Usage::default();
    let flows = ["pay", "idle"].map(|flow| (flow, ["rare", "dead"].into_iter()));
    usage.follow(flows.into_iter(), ["<old>"].into_iter(), TimestampMs(0));
    (Windows::new(&settings(), BTreeMap::new()), usage)
}

/// Gathers at 9,500 ms. Node N is in the region `rN`.
fn gather(subject: Subject, scope: ReportScope, nodes: &[Option<&(Windows, Usage)>]) -> Gathered {
    let query = Query::new(subject, scope, &settings(), TimestampMs(9_500));
    let responses = (1..).zip(nodes).map(|(id, node)| {
        let summary =
            node.map(|node| Summary::new(&query, &node.0, &node.1, Some(&format!("r{id}"))));
        (id, summary.ok_or_else(|| "it is down".to_owned()))
    });
    Gathered::new(query.clone(), &settings(), responses)
}

#[test]
fn windows_tumble_slide_expire_and_keep_to_a_scope() {
    let mut node = node();
    for requests in 0..10 {
        let at = TimestampMs(requests as i64 * 1_000);
        node.0
            .at(at)
            .flow(&"pay".into())
            .unwrap()
            .count(&Counts { requests, ..Counts::default() }, at);
        node.0.expire(at);
    }
    assert!(node.0.get(TimestampMs(5_999)).is_none());
    let report = |scope| {
        gather(Subject::Flow("pay".into()), scope, &[Some(&node), None, Some(&node)]).flow("pay")
    };
    let all = report(ReportScope::default());
    let windows: Vec<_> =
        all.windows.iter().map(|window| (window.measures.requests, window.open)).collect();
    assert_eq!(windows, [(12, false), (14, false), (16, false), (18, true)]);
    assert_eq!((all.total.requests, all.by.region["r3"].requests), (60, 30));
    assert_eq!((all.coverage.nodes, all.coverage.missing_nodes), (vec![1, 3], vec![2]));
    assert_eq!(all.total.throughput, 60.0 / 3.5);
    let only = |name: &str| Some(vec![name.to_owned()]);
    for (scope, requests) in [
        (ReportScope { last_ms: Some(1_000), ..Default::default() }, 34),
        (ReportScope { regions: only("r1"), ..Default::default() }, 30),
        (ReportScope { flows: only("idle"), ..Default::default() }, 0),
    ] {
        assert_eq!(report(scope).total.requests, requests);
    }
    let too_long = report(ReportScope { last_ms: Some(i64::MAX), ..Default::default() });
    assert!(too_long.coverage.notes.iter().any(|note| note.contains("later than you asked")));
}

#[test]
fn a_full_series_has_the_stated_memory() {
    let slices: Vec<_> =
        (0..SLICES_MAX + 5).map(|arm| (Dimension::Arm, format!("{arm:129}").into())).collect();
    let mut series = Series::default();
    for step in 0..20_000 {
        let share = step as f64 / 20_000.0;
        let score = Some((Scale::Confidence, 1.0 / (1.0 + (16.0 - 32.0 * share).exp())));
        let time = Some((64.0 * share).exp2() as u64 - 1);
        let sample = Sample { weight: 1, latency_us: time, score, class: Some(step) };
        series.add_sample(&sample);
        series.add_to_slices(&sample, Counts::default(), &slices);
        let target = Target::Class { predicted: step, actual: step, squared_error: 0.0 };
        series.add_label(
            &Label { weight: 1, score, target, delay_ms: time, cost: None, amount: None },
            &slices,
        );
    }
    assert!(
        (SERIES_BYTES_MAX * 9 / 10..=SERIES_BYTES_MAX).contains(&series.bytes()),
        "{}",
        series.bytes()
    );
}

#[test]
fn a_model_of_twenty_columns_has_the_stated_memory() {
    let column = |at| serde_json::from_value(json!({ "name": format!("c{at}"), "kind": "number" }));
    let columns = (0..20).map(|at| column(at).unwrap()).collect();
    let manifest = ModelManifest::new(ModelTask::Classification, "trees", columns);
    let window = SERIES_BYTES_MAX + Accumulator::bytes_max(&Reference::of_model(&manifest, None));
    assert!(window * MonitoringSettings::default().windows as usize <= 63 << 20, "{window}");
}

#[test]
fn models_beyond_the_limit_are_counted() {
    let mut node = node();
    for label in ["a@1", "b@1", "c@1", "a@1"] {
        let key = ModelKey { label: label.into(), content_hash: "0".into() };
        node.0.at(TimestampMs(9_000)).model(&key, &"pay".into());
    }
    let report = gather(Subject::Overview, ReportScope::default(), &[Some(&node)]).overview(1);
    assert_eq!((report.models.len(), report.coverage.dropped["models_limit"]), (2, 1));
}

#[test]
fn only_what_every_node_watched_is_called_unused() {
    let overview = |nodes: &[Option<&(Windows, Usage)>]| {
        gather(Subject::Overview, ReportScope::default(), nodes).overview(5_000)
    };
    let names = |nodes: &[Option<&(Windows, Usage)>]| -> Vec<String> {
        overview(nodes).unused.into_iter().map(|unused| unused.name).collect()
    };
    let (mut first, mut second, late) = (node(), node(), TimestampMs(8_000));
    first.1.note_decision("pay", late);
    first.1.note_hit("pay", "dead", TimestampMs(100));
    second.1.note_hit("pay", "rare", late);
    assert_eq!(names(&[Some(&first)]), ["dead", "rare", "<old>"]);
    assert!(Page::of_overview(&overview(&[Some(&first)])).html(None).contains("&lt;old&gt;"));
    assert_eq!(names(&[Some(&first), Some(&second)]), ["dead", "<old>"]);
    assert!(names(&[Some(&first), None]).is_empty());
    second.1.note_all_flags(late);
    assert_eq!(names(&[Some(&first), Some(&second)]), ["dead"]);

    first.1.follow(
        [("pay", ["dead", "new"].into_iter())].into_iter(),
        [].into_iter(),
        TimestampMs(7_000),
    );
    assert_eq!(names(&[Some(&first)]), ["dead"]);
    first.1.follow_removals(12, TimestampMs(7_000));
    assert!(names(&[Some(&first)]).is_empty());
}

#[test]
fn many_declines_with_chargebacks_become_a_note() {
    let mut node = node();
    let window = node.0.at(TimestampMs(9_000));
    window.count_dropped("declined_without_label", 90);
    window.count_dropped("declined_with_chargeback", 10);

    let gathered = gather(Subject::Flow("pay".into()), ReportScope::default(), &[Some(&node)]);
    let coverage = gathered.flow("pay").coverage;

    assert!(coverage.notes.concat().contains("do not seem to be enforced: 10 of 100"));
    assert_eq!(Vec::from_iter(coverage.dropped.keys()), ["declined_without_label"]);
}
