//! Tests of filling on one node: new windows, the seam with live counting, crashes, losses, imports
//! and the carry-over to a window key.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use verdict_actors::{
    Elsewhere, EventImport, Handle, HistoryImport, PastEvent, PastRequest, Proposed, Rollback,
    RowResult, Runtime, RuntimeOptions,
};
use verdict_config::{Code, ObjectKind, TimestampMs, Value};
use verdict_consensus::{Author, Catalogue, MemoryLog};
use verdict_decisions::DecideRequest;
use verdict_journal::SearchQuery;

use crate::support::{TIMEOUT, decide, json_of, now, payment_flow, propose, put, request, until};

const KEY: [u8; 32] = [7; 32];
const COUNT: &str = r#"window_count("1h", card)"#;
const DAY_COUNT: &str = r#"window_count("24h", card)"#;
const SUM: &str = r#"window_sum("1h", card, amount)"#;
const HOLDERS: &str = r#"window_distinct("1h", card, holder)"#;

type Adjust = fn(&mut RuntimeOptions);

/// A runtime with the flow `payment`.
struct Node {
    handle: Handle,
    folder: TempDir,
    adjust: Adjust,
}

fn defaults(_: &mut RuntimeOptions) {}

fn without_waiting(options: &mut RuntimeOptions) {
    options.windows.fill_wait_ms = 0;
}

fn short_journal(options: &mut RuntimeOptions) {
    (options.journal.segment_bytes, options.journal.bytes_max) = (64 << 10, 128 << 10);
}

fn copy_folder(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap().map(Result::unwrap) {
        if entry.path().is_dir() {
            copy_folder(&entry.path(), &to.join(entry.file_name()));
        } else if let Ok(bytes) = std::fs::read(entry.path()) {
            std::fs::write(to.join(entry.file_name()), bytes).unwrap();
        }
    }
}

impl Node {
    async fn open(folder: TempDir, catalogue: Arc<Catalogue>, adjust: Adjust) -> Self {
        let log = Arc::new(MemoryLog::new(catalogue, now));
        let mut options = RuntimeOptions::new(folder.path(), log);
        options.windows.fill_wait_ms = 60_000;
        adjust(&mut options);
        Self { handle: Runtime::start(options).await.unwrap().0, folder, adjust }
    }

    async fn without_key(adjust: Adjust, windows: &[&str]) -> Self {
        let node = Self::open(tempfile::tempdir().unwrap(), Arc::default(), adjust).await;
        node.change(&payment_flow(), windows).await;
        node
    }

    async fn start(adjust: Adjust, windows: &[&str]) -> Self {
        let node = Self::without_key(adjust, windows).await;
        node.install(KEY).await;
        node
    }

    async fn install(&self, key: [u8; 32]) {
        self.handle.windows().install_window_key(key).await.unwrap();
        self.handle.windows().wait_for_filling().await;
    }

    /// Starts a second node on the files as they are, which is what `kill -9` leaves.
    async fn crashed(&self) -> Self {
        let folder = tempfile::tempdir().unwrap();
        copy_folder(self.folder.path(), folder.path());
        Self::open(folder, self.handle.log().catalogue(), self.adjust).await
    }

    async fn change(&self, flow: &Json, windows: &[&str]) -> Proposed {
        let rules = windows.iter().enumerate().map(|(number, window)| {
            json!({"id": format!("r{number}"), "when": format!("{window} > 1000000"), "then": {"points": 1}})
        });
        let set = json!({"rule_set": "payment_risk", "flow": "payment", "rules": rules.collect::<Vec<_>>()});
        let changes = vec![
            put(ObjectKind::Flow, "payment", flow),
            put(ObjectKind::RuleSet, "payment_risk", &set),
        ];
        let id = format!("change-{}", self.handle.log().catalogue().revision());
        propose(&self.handle, &id, changes).await.unwrap()
    }

    async fn read(&self, windows: &[&str]) -> Proposed {
        self.change(&payment_flow(), windows).await
    }

    async fn pay(&self, card: &str, times: u32) {
        for number in 0..times {
            let input = json!({"card": card, "amount": 2, "holder": format!("h{}", number % 3)});
            decide(&self.handle, "payment", request(input)).await.unwrap();
        }
    }

    /// Makes a test decision, and returns whether its windows are partial.
    async fn is_partial(&self, card: &str) -> bool {
        let test = DecideRequest { test: true, ..request(json!({"card": card, "amount": 1})) };
        json_of(&decide(&self.handle, "payment", test).await.unwrap())["windows"]["partial"] == true
    }

    fn value(&self, window: &str, card: &str) -> f64 {
        let (state, journal) = (self.handle.serving(), self.handle.windows().window_journal());
        let read = state.flows["payment"].flow.find_window(window).unwrap();
        let series = journal.series("payment", read, &Value::Text(card.into()));
        let reading = journal.read_series(series, read, now());
        reading.unwrap().value.unwrap().as_f64().unwrap()
    }

    /// Returns the warnings of the status about windows.
    fn warnings(&self) -> String {
        let warnings = self.handle.health().status().warnings.into_iter();
        warnings.filter(|warning| warning.starts_with("window_")).collect()
    }

    async fn wait_until_filled(&self) {
        until("the fill ends", || !self.warnings().contains("being filled")).await;
    }

    /// Decides other cards until retention has dropped everything before.
    async fn outlast_journal(&self) {
        let dropped = || self.handle.health().status().journal.segments_dropped;
        let enough = dropped() + self.handle.health().status().journal.segments;
        while dropped() < enough {
            self.pay("other", 20).await;
        }
    }

    async fn import(&self, events: Vec<PastEvent>, complete_from: Option<TimestampMs>) -> [u64; 3] {
        let import =
            EventImport { flow: "payment".to_owned(), events, complete_from, replace: false };
        let result =
            self.handle.windows().import_events(import, Elsewhere::default()).await.unwrap();
        [result.imported, result.repeated, result.rejected.len() as u64]
    }
}

fn past(id: &str, at: TimestampMs, input: Json) -> PastEvent {
    PastEvent { id: id.to_owned(), at, input: request(input).input, ..PastEvent::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_window_is_complete_when_its_change_takes_effect_and_when_it_returns() {
    let node = Node::start(defaults, &[COUNT]).await;
    node.pay("a", 300).await;
    let added = node.read(&[COUNT, SUM, HOLDERS]).await;
    assert!(added.check.findings.iter().all(|found| found.kind != "windows_partial"));
    assert_eq!([COUNT, SUM, HOLDERS].map(|window| node.value(window, "a")), [300.0, 600.0, 3.0]);
    assert!(!node.is_partial("a").await);

    node.pay("a", 5).await;
    node.read(&[DAY_COUNT]).await;
    node.pay("a", 5).await;
    node.read(&[COUNT, SUM]).await;
    let crashed = node.crashed().await;
    for node in [&node, &crashed] {
        assert_eq!([COUNT, SUM].map(|window| node.value(window, "a")), [310.0, 620.0]);
        assert!(!node.is_partial("a").await, "{}", node.warnings());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn decisions_in_flight_count_once_in_windows_that_come_and_go() {
    let node = Node::start(without_waiting, &[COUNT]).await;
    let (stop, handle) = (Arc::new(AtomicBool::new(false)), node.handle.clone());
    let is_stopped = Arc::clone(&stop);
    let mut payers = tokio::task::JoinSet::new();
    // A batch keeps one serving state for all its requests.
    payers.spawn(async move {
        while !is_stopped.load(Ordering::Relaxed) {
            let batch = (0..40).map(|_| Ok(request(json!({"card": "a", "amount": 2})))).collect();
            let options = verdict_actors::DecideOptions::within(TIMEOUT);
            let results = handle.decide_batch("payment", batch, options).await.unwrap();
            assert!(results.iter().all(Result::is_ok));
        }
    });
    for _ in 0..6 {
        node.read(&[COUNT, DAY_COUNT]).await;
        node.pay("b", 3).await;
        node.read(&[COUNT, SUM]).await;
        node.pay("b", 3).await;
    }
    node.read(&[COUNT, SUM, DAY_COUNT]).await;
    stop.store(true, Ordering::Relaxed);
    payers.join_all().await;
    node.wait_until_filled().await;
    let count = node.value(COUNT, "a");
    assert!(count >= 40.0);
    assert_eq!([DAY_COUNT, SUM].map(|window| node.value(window, "a")), [count, 2.0 * count]);
    assert!(!node.is_partial("a").await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_crash_at_any_step_of_a_fill_loses_and_doubles_nothing() {
    let node = Node::start(without_waiting, &[COUNT]).await;
    node.pay("a", 1_500).await;
    node.read(&[COUNT, SUM]).await;
    let mut folders = Vec::new();
    for with_checkpoint in [false, true, true, true] {
        if with_checkpoint {
            node.handle.windows().window_journal().checkpoint_windows().unwrap();
        }
        let (is_partial, sum) = (node.is_partial("a").await, node.value(SUM, "a"));
        assert!(is_partial || sum == 3_000.0, "{sum} is not marked");
        folders.push(tempfile::tempdir().unwrap());
        copy_folder(node.folder.path(), folders.last().unwrap().path());
    }
    // Also without the ledger, and with a corrupted checkpoint.
    std::fs::write(folders[2].path().join("journal/windows.gaps"), "{").unwrap();
    std::fs::write(folders[3].path().join("journal/windows.checkpoint"), "x").unwrap();
    for folder in folders {
        let crashed = Node::open(folder, node.handle.log().catalogue(), defaults).await;
        assert_eq!([COUNT, SUM].map(|window| crashed.value(window, "a")), [1_500.0, 3_000.0]);
        assert!(!crashed.is_partial("a").await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_first_rate_counts_earlier_payments_and_keeps_the_rates_of_their_time() {
    let flow_with = |rates: Json| {
        let mut flow = payment_flow();
        flow["fields"]["currency"] = json!({"type": "symbol"});
        flow["record"] = json!({"reporting_currency": "EUR", "rates": rates});
        flow
    };
    let node = Node::start(defaults, &[COUNT]).await;
    node.change(&flow_with(json!({"USD": 0.5})), &[SUM]).await;
    for currency in ["USD", "GBP"] {
        let input = json!({"card": "a", "amount": 100, "currency": currency});
        decide(&node.handle, "payment", request(input)).await.unwrap();
    }
    assert_eq!(node.value(SUM, "a"), 50.0);

    node.change(&flow_with(json!({"USD": 0.25, "GBP": 2.0})), &[SUM]).await;
    assert_eq!(node.value(SUM, "a"), 250.0);
    assert!(!node.is_partial("a").await, "{}", node.warnings());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_window_that_lacks_a_field_stays_partial_and_an_erasure_is_no_loss() {
    let node = Node::start(defaults, &[COUNT]).await;
    node.pay("a", 3).await;
    node.pay("b", 3).await;
    node.handle.outcomes().erase_unit("b").await.unwrap();
    node.read(&[SUM]).await;
    assert!(!node.is_partial("a").await, "the sum needs no sensitive field");
    node.read(&[HOLDERS]).await;
    assert!(!node.is_partial("a").await, "{}", node.warnings());
    assert_eq!([node.value(HOLDERS, "a"), node.value(HOLDERS, "b")], [3.0, 0.0]);

    let mut flow = payment_flow();
    flow["fields"]["fee"] = json!({"type": "int"});
    let added = node.change(&flow, &[r#"window_sum("1h", card, fee)"#]).await;
    assert!(added.check.findings.iter().any(|found| found.message.contains("field fee")));
    let crashed = node.crashed().await;
    for node in [&node, &crashed] {
        assert!(node.is_partial("a").await);
        assert!(node.warnings().contains("the field fee did not exist"), "{}", node.warnings());
    }
    let as_of = Some(TimestampMs(now().0 + 3_600_000));
    let later = DecideRequest { as_of, test: true, ..request(json!({"card": "a", "amount": 1})) };
    let answer = json_of(&decide(&node.handle, "payment", later).await.unwrap());
    assert_eq!(answer["windows"]["partial"], false, "the missing events have left the window");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_replaces_what_retention_has_dropped() {
    let node = Node::start(short_journal, &[COUNT]).await;
    node.pay("a", 2).await;
    node.outlast_journal().await;
    let added = node.read(&[COUNT, DAY_COUNT]).await;
    assert!(added.check.findings.iter().any(|found| found.kind == "windows_partial"));
    assert!(node.is_partial("a").await);
    assert!(node.warnings().contains("does not reach back"), "{}", node.warnings());

    let hours_ago = |hours: i64| TimestampMs(now().0 - hours * 3_600_000);
    let events = vec![past("1", hours_ago(3), json!({"card": "a"}))];
    assert_eq!(node.import(events.clone(), Some(hours_ago(5))).await, [1, 0, 0]);
    assert!(node.is_partial("a").await, "five hours are not a day");
    assert_eq!(node.import(events, Some(hours_ago(25))).await, [0, 1, 0]);
    assert!(!node.is_partial("a").await);
    assert_eq!(node.value(DAY_COUNT, "a"), 1.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn imported_events_count_once_also_in_later_windows_and_can_be_erased() {
    let node = Node::start(defaults, &[COUNT]).await;
    let decided = DecideRequest {
        request_id: Some("decided".to_owned()),
        ..request(json!({"card": "a", "amount": 1}))
    };
    decide(&node.handle, "payment", decided).await.unwrap();
    let (at, input) =
        (TimestampMs(now().0 - 60_000), json!({"card": "a", "amount": "2.5", "holder": "Secret"}));
    let events = vec![
        past("1", at, input.clone()),
        past("1", at, input.clone()),
        past("2", at, input.clone()),
        past("decided", at, input.clone()),
        past("future", TimestampMs(now().0 + 3_600_000), input),
        past("type", at, json!({"card": "a", "amount": true})),
        past("unknown", at, json!({"card": "a", "colour": "red"})),
    ];
    assert_eq!(node.import(events.clone(), None).await, [2, 2, 3]);
    let node = node.crashed().await;
    assert_eq!(node.import(events, None).await, [0, 4, 3]);
    node.read(&[COUNT, SUM, HOLDERS]).await;
    assert_eq!([COUNT, SUM, HOLDERS].map(|window| node.value(window, "a")), [3.0, 6.0, 1.0]);

    let found = node.handle.windows().window_journal().search(&SearchQuery::default()).unwrap();
    assert_eq!(found.hits.len(), 1, "an imported event is no decision");
    let segment =
        std::fs::read_dir(node.folder.path().join("journal")).unwrap().map(|it| it.unwrap().path());
    let bytes: Vec<u8> = segment.filter_map(|path| std::fs::read(path).ok()).flatten().collect();
    assert!(!bytes.windows(6).any(|part| part == b"Secret"));
    node.handle.outcomes().erase_unit("a").await.unwrap();
    let later = r#"window_distinct("2h", card, holder)"#;
    node.read(&[later]).await;
    assert_eq!(node.value(later, "a"), 0.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn windows_are_carried_over_to_the_first_key_and_filled_again_under_another() {
    let node = Node::without_key(defaults, &[COUNT, HOLDERS]).await;
    node.pay("a", 4).await;
    node.read(&[COUNT, HOLDERS, SUM]).await;
    assert!(node.is_partial("a").await, "without a key nothing is filled");
    node.pay("a", 3).await;
    for (key, count) in [(KEY, 8.0), ([8; 32], 9.0)] {
        node.install(key).await;
        node.pay("a", 1).await;
        let crashed = node.crashed().await;
        for node in [&node, &crashed] {
            let values = [COUNT, SUM, HOLDERS].map(|window| node.value(window, "a"));
            assert_eq!(values, [count, 2.0 * count, 3.0]);
            assert!(!node.is_partial("a").await, "{}", node.warnings());
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn counts_whose_records_are_gone_survive_the_carry_over() {
    let node = Node::without_key(short_journal, &[COUNT]).await;
    node.pay("a", 5).await;
    node.outlast_journal().await;
    node.pay("a", 1).await;
    node.install(KEY).await;
    assert_eq!(node.value(COUNT, "a"), 6.0, "one record renames the whole series");
    assert!(!node.is_partial("a").await, "{}", node.warnings());

    let node = Node::without_key(short_journal, &[COUNT]).await;
    node.pay("a", 5).await;
    node.outlast_journal().await;
    node.install(KEY).await;
    assert!(node.warnings().contains("before the window key"), "{}", node.warnings());
    assert!(node.is_partial("a").await, "other members lack this count");
    assert_eq!(node.value(COUNT, "a"), 5.0, "the request has renamed the series");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupted_record_makes_a_later_window_partial() {
    let node = Node::start(defaults, &[COUNT]).await;
    node.pay("a", 20).await;
    let files = std::fs::read_dir(node.folder.path().join("journal")).unwrap();
    let mut paths = files.map(|entry| entry.unwrap().path());
    let segment = paths.find(|path| path.extension().is_some_and(|it| it == "vj")).unwrap();
    let mut bytes = std::fs::read(&segment).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(segment, bytes).unwrap();
    // The first node still has the record in its index, and the second one does not.
    let crashed = node.crashed().await;
    for node in [&node, &crashed] {
        node.read(&[SUM]).await;
        assert_eq!(node.value(SUM, "a"), 38.0);
        assert!(node.is_partial("a").await);
        assert!(node.warnings().contains("cannot be read"), "{}", node.warnings());
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_change_waits_for_a_member_and_a_rollback_does_not() {
    let node = Node::start(|options| options.windows.partial_after_ms = 600_000, &[COUNT]).await;
    let first = node.handle.serving().revision;
    node.read(&[SUM]).await;
    // This member is heard from, and never announces a window.
    let peers = node.handle.windows().window_peers();
    peers.set_roster([(2, "")].into_iter(), None);
    peers.record_complete(2, peers.now());
    assert!(node.is_partial("a").await);

    let rolling_back = async {
        until("the change is committed", || node.handle.log().catalogue().revision() > first + 1)
            .await;
        until("the node is ready", || {
            let status = node.handle.health().publisher();
            status.catalogue_revision == first + 2 && node.handle.health().readiness().ready
        })
        .await;
        assert_eq!(node.handle.serving().revision, first + 1, "the change waits");
        let (request_id, why, author) =
            ("back".to_owned(), "a test".to_owned(), Author::named("test"));
        let rollback =
            Rollback { request_id, why, to_revision: first, objects: Vec::new(), author };
        node.handle.changes().rollback(rollback).await.unwrap()
    };
    let (_, rolled_back) = tokio::join!(node.read(&[DAY_COUNT]), rolling_back);
    assert!(rolled_back.served, "it brings a window back, which the member has not filled either");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn old_series_of_another_window_make_none_partial() {
    let node = Node::without_key(defaults, &[COUNT, r#"window_count("1h", amount)"#]).await;
    node.pay("a", 3).await;
    node.read(&[COUNT]).await;
    node.install(KEY).await;
    assert_eq!(node.value(COUNT, "a"), 3.0);
    assert!(!node.is_partial("a").await, "{}", node.warnings());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_outcome_of_an_imported_event_counts_once_in_present_and_later_windows() {
    let node = Node::start(defaults, &[COUNT]).await;
    let label = json!({"label": "fraud", "mature_after": "7d", "outcomes": [
        {"outcome": "chargeback", "means": "positive"}]});
    propose(&node.handle, "label", vec![put(ObjectKind::Label, "fraud", &label)]).await.unwrap();
    let (mut flow, positive) = (payment_flow(), r#"label == "positive""#);
    flow["label"] = json!("fraud");
    flow["windows"] =
        json!({"frauds": {"of": "count", "over": "1d", "key": "card", "where": positive}});
    node.change(&flow, &["windows.frauds"]).await;

    let event = |id: &str, label: Option<bool>| PastEvent {
        label: label.map(Json::from),
        ..past(id, TimestampMs(now().0 - 60_000), json!({"card": "a", "amount": 2}))
    };
    let events = vec![event("a", None), event("b", Some(true)), event("c", Some(false))];
    assert_eq!(node.import(events, None).await, [3, 0, 0]);
    let outcomes = node.handle.outcomes();
    for (id, request_id) in [("1", "a"), ("1", "a"), ("2", "a"), ("3", "b"), ("4", "c")] {
        let outcome = json!({"id": id, "metric": "chargeback", "value": true});
        let mut outcome: verdict_actors::NewOutcomeInput = serde_json::from_value(outcome).unwrap();
        let own_id = verdict_actors::OwnId { request_id: Some(request_id.to_owned()), flow: None };
        let query = own_id.into_query(0, &outcome, None).unwrap().unwrap();
        let flows = vec!["payment".to_owned()];
        let matches = outcomes.find_ids(vec![query.clone()], flows.clone()).await.unwrap();
        outcome.decision_id = Some(query.choose(matches, None, None, 1).unwrap().to_string());
        outcomes.check_outcome_flows(std::slice::from_ref(&outcome), &flows).await.unwrap();
        outcomes.record_outcomes(vec![outcome]).await.unwrap();
    }
    assert_eq!(node.value("windows.frauds", "a"), 3.0);

    flow["windows"]["lost"] =
        json!({"of": "sum", "over": "1d", "key": "card", "value": "amount", "where": positive});
    let windows = ["windows.frauds", "windows.lost"];
    node.change(&flow, &windows).await;
    let crashed = node.crashed().await;
    for node in [&node, &crashed] {
        node.wait_until_filled().await;
        assert_eq!(windows.map(|window| node.value(window, "a")), [3.0, 6.0]);
    }

    flow["windows"]["of_shop"] =
        json!({"of": "count", "over": "1d", "key": "shop", "where": positive});
    flow["fields"]["shop"] = json!({"type": "symbol", "sensitive": false});
    node.change(&flow, &["windows.frauds", "windows.of_shop"]).await;
    the_label_of_an_erased_unit_counts_only_for_its_shop(&node).await;
}

async fn the_label_of_an_erased_unit_counts_only_for_its_shop(node: &Node) {
    let mut chargebacks: Vec<verdict_actors::NewOutcomeInput> = Vec::new();
    for card in ["erased", "kept"] {
        // Only a record with a sensitive field has a key to erase.
        let input = json!({"card": card, "amount": 1, "holder": "h", "shop": "kiosk"});
        let paid = json_of(&decide(&node.handle, "payment", request(input)).await.unwrap());
        let id = &paid["decision_id"];
        let outcome = json!({"id": card, "decision_id": id, "metric": "chargeback", "value": true});
        chargebacks.push(serde_json::from_value(outcome).unwrap());
    }
    assert!(node.handle.outcomes().erase_unit("erased").await.unwrap());
    node.handle.outcomes().record_outcomes(chargebacks).await.unwrap();
    until("the other label counts", || node.value("windows.frauds", "kept") == 1.0).await;
    assert_eq!(node.value("windows.frauds", "erased"), 0.0);
    until("both labels count for the shop", || node.value("windows.of_shop", "kiosk") == 2.0).await;
}

fn history(at: TimestampMs) -> HistoryImport {
    let input = request(json!({"card": "a", "amount": 1})).input;
    let row = PastRequest { request_id: "1".to_owned(), at, input, ..PastRequest::default() };
    HistoryImport { flow: "payment".to_owned(), rows: vec![row], ..HistoryImport::default() }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_history_is_not_counted_again_after_its_records_have_expired() {
    let node = Node::start(short_journal, &[COUNT]).await;
    let import = |history| node.handle.windows().import_history(history, Elsewhere::default());
    let history = history(TimestampMs(now().0 - 60_000));

    import(history.clone()).await.unwrap();
    node.outlast_journal().await;

    assert_eq!(import(history.clone()).await.unwrap(), [RowResult::Expired]);
    assert_eq!(node.value(COUNT, "a"), 1.0);

    import(HistoryImport { include_expired: true, ..history }).await.unwrap();
    assert_eq!(node.value(COUNT, "a"), 2.0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_history_stays_expired_in_an_inherited_journal() {
    let node = Node::start(short_journal, &[COUNT]).await;
    let history = history(TimestampMs(now().0 - 60_000));
    node.handle.windows().import_history(history.clone(), Elsewhere::default()).await.unwrap();
    node.outlast_journal().await;

    let journal = node.handle.windows().window_journal();
    let has_first_segment = || {
        let mut files = std::fs::read_dir(journal.folder()).unwrap().map(Result::unwrap);
        files.any(|file| file.file_name().to_string_lossy().starts_with("segment-0000000001"))
    };
    until("the last reader of the dropped segment lets it go", || !has_first_segment()).await;

    let folder = tempfile::tempdir().unwrap();
    let inherited = folder.path().join(verdict_actors::journals::INHERITED_FOLDER);
    copy_folder(journal.folder(), &inherited.join(journal.id().to_string()));
    let heir = Node::open(folder, node.handle.log().catalogue(), defaults).await;
    heir.install(KEY).await;

    let results = heir.handle.windows().import_history(history, Elsewhere::default()).await;
    assert_eq!(results.unwrap(), [RowResult::Expired]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_member_must_wait_for_rows_that_this_node_is_importing() {
    let node = Node::start(defaults, &[COUNT]).await;
    let windows = node.handle.windows();
    let history = history(now());
    let ask = || windows.known_events("payment".to_owned(), history.marks());
    let before = ask().await.unwrap();

    let claim = windows.claim_import(&history.marks());
    assert_eq!(ask().await.unwrap_err().code(), Code::Overloaded);

    windows.import_history(history.clone(), claim).await.unwrap();
    assert_ne!(ask().await.unwrap(), before);
}
