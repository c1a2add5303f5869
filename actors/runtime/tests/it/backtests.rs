//! Tests of backtests on the records of runtimes in this process.

use std::sync::Arc;

use futures::future::BoxFuture;
use serde_json::json;
use verdict_actors::backtests::{BacktestOrder, Grant, Period, Question, refusal};
use verdict_actors::{Handle, RuntimeError};
use verdict_backtests::{Backtests, Page, PageQuery, Peers};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::Change;
use verdict_history::backtest::BacktestOptions;
use verdict_history::{BacktestJob, BacktestState};

use crate::sets::fixture::{boundary, flow, pay, publish, report, review, rules, shop};
use crate::support::{decide, json_of, request, until};

/// The second node of a cluster.
enum Other {
    Absent,
    Serving(Handle),
    Away,
    Silent,
}

impl Peers for Other {
    fn nodes(&self, _: &[String]) -> Vec<u64> {
        if matches!(self, Self::Absent) { Vec::new() } else { vec![2] }
    }

    fn removed_since(&self, _: TimestampMs) -> Vec<u64> {
        Vec::new()
    }

    fn read_page(&self, _: u64, query: PageQuery) -> BoxFuture<'_, Result<Page, RuntimeError>> {
        Box::pin(async move {
            match self {
                Self::Serving(handle) => {
                    Backtests::new(handle).serve_page(query, &grant(true), 1).await
                }
                Self::Silent => std::future::pending().await,
                Self::Absent | Self::Away => Err(refusal(Code::PeerUnreachable, "node 2 is away")),
            }
        })
    }
}

fn grant(sees_sensitive: bool) -> Grant {
    Grant { key: "analyst".to_owned(), flows: None, sees_sensitive }
}

fn order(question: Question) -> BacktestOrder {
    BacktestOrder {
        draft: None,
        question,
        period: Period::default(),
        options: BacktestOptions::default(),
        grant: grant(false),
    }
}

fn compare(draft: Vec<Change>) -> BacktestOrder {
    order(Question::Compare { flow: "shop".to_owned(), draft, base: Vec::new(), keeps_rows: true })
}

async fn run(handle: &Handle, order: BacktestOrder, other: Other) -> BacktestJob {
    let id = Backtests::new(handle).start(order, Arc::new(other)).await.unwrap().id;
    let status = || Backtests::new(handle).status(&id, &grant(true), None).unwrap();
    until("the end of the backtest", || status().state.has_ended()).await;
    status()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_window_is_warm_and_counts_all_nodes_but_no_test() {
    let (first, second) = (shop(1).await, shop(2).await);
    let (here, there) = (&first.handle, &second.handle);
    let live = "window_count(\"1h\", card) == 1";
    publish(here, [rules(live)]).await;
    pay(there, json!({"card": "a", "amount": 1})).await;
    let mut test = request(json!({"card": "a", "amount": 2}));
    test.test = true;
    decide(here, "shop", test).await.unwrap();
    let since = Some(boundary().await);
    let fraud = pay(here, json!({"card": "a", "amount": 3, "holder": "Ada"})).await;
    report(here, review(&fraud, "fraud")).await;
    pay(there, json!({"card": "a", "amount": 4})).await;
    pay(here, json!({"card": "gone", "amount": 5, "holder": "Bob"})).await;
    here.outcomes().erase_unit("gone").await.unwrap();

    let draft = compare(vec![rules("window_sum(\"2h\", card, amount) == 1")]);
    let draft = BacktestOrder { period: Period { since, until: None }, ..draft };
    let job = run(here, draft, Other::Serving(there.clone())).await;
    let result = job.report.as_ref().unwrap_or_else(|| panic!("{job:?}"));
    assert_eq!((result.decisions, result.total.positives), (2, 1));
    assert!(result.notes.iter().any(|note| note.contains("erased: 1")), "{:?}", result.notes);
    let page = Backtests::new(here).rows(&job.id, 0, &grant(false), None).unwrap();
    let outcomes: Vec<_> =
        page.rows.iter().map(|row| json!([row["amount"], row["outcome"] == "review"])).collect();
    assert_eq!(outcomes, [json!([3, true]), json!([4, false])]);
    assert!(
        page.columns.contains(&"scores.risk".to_owned())
            && !page.columns.contains(&"holder".to_owned())
    );

    let next = decide(here, "shop", request(json!({"card": "a", "amount": 1}))).await.unwrap();
    assert_eq!(json_of(&next)["outcome"], "review", "the live window has its one payment");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_changed_rate_is_no_change_of_the_candidate() {
    let node = shop(1).await;
    let handle = &node.handle;
    let at_rate = |rate: f64| {
        let symbol = json!({"type": "symbol"});
        let fields = json!({"card": symbol, "amount": {"type": "int"}, "currency": symbol});
        let record = json!({"reporting_currency": "EUR", "rates": {"USD": rate}});
        flow(json!({"fields": fields, "record": record}))
    };
    let limit_in = |length| rules(&format!("window_sum(\"{length}\", card, amount) > 500"));
    let payment = json!({"card": "a", "amount": 600, "currency": "USD"});

    publish(handle, [at_rate(1.0), limit_in("1h")]).await;
    pay(handle, payment.clone()).await;
    publish(handle, [at_rate(0.5)]).await;
    pay(handle, payment).await;

    let report = run(handle, compare(vec![limit_in("2h")]), Other::Absent).await.report.unwrap();
    assert_eq!((report.decisions, report.changed), (2, 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_and_a_new_mark_reach_a_finished_backtest() {
    let node = shop(1).await;
    let handle = &node.handle;
    pay(handle, json!({"card": "gone", "amount": 1, "shop": "corner"})).await;
    pay(handle, json!({"card": "kept", "amount": 2, "shop": "mall"})).await;
    let job = run(handle, compare(Vec::new()), Other::Absent).await;
    let read = || Backtests::new(handle).rows(&job.id, 0, &grant(false), None);
    let has_shop = || {
        let status = Backtests::new(handle).status(&job.id, &grant(false), None).unwrap();
        status.report.unwrap().segments.iter().any(|segment| segment.value == "corner")
    };
    assert!(has_shop());

    handle.outcomes().erase_unit("gone").await.unwrap();
    assert!(!has_shop());
    let rows = read().unwrap().rows;
    assert_eq!(Vec::from_iter(rows.iter().map(|row| &row["card"])), ["kept"]);

    let marked = json!({"type": "symbol", "sensitive": true});
    let holder = json!({"type": "string", "sensitive": true});
    let fields = json!({"card": marked, "amount": {"type": "int"}, "holder": holder});
    publish(handle, [flow(json!({"fields": fields}))]).await;
    assert_eq!(read().unwrap_err().code(), Code::Forbidden);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_draft_must_compile_and_keep_to_the_grant() {
    let node = shop(1).await;
    let backtests = Backtests::new(&node.handle);
    let refused = async |order| backtests.start(order, Arc::new(Other::Absent)).await.unwrap_err();
    let faults = refused(compare(vec![rules("amont > 1")])).await.faults();
    assert!(faults[0].path.ends_with("guards.rules[1].when"), "{faults:?}");

    let curious = compare(vec![rules("holder == \"Ada\"")]);
    assert_eq!(refused(curious.clone()).await.code(), Code::Forbidden);
    let fields = json!({"card": {"type": "symbol"}, "amount": {"type": "int"}, "holder": {"type": "string"}});
    assert_eq!(
        refused(compare(vec![flow(json!({"fields": fields}))])).await.code(),
        Code::Forbidden
    );
    let keyed = compare(vec![rules("window_count(\"1h\", holder) > 1")]);
    assert_eq!(run(&node.handle, keyed, Other::Absent).await.state, BacktestState::Done);

    let job =
        run(&node.handle, BacktestOrder { grant: grant(true), ..curious }, Other::Absent).await;
    assert_eq!(backtests.status(&job.id, &grant(false), None).unwrap_err().code(), Code::Forbidden);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_are_bounded_and_end_by_cancel_or_with_an_absent_member() {
    let node = shop(1).await;
    let backtests = Backtests::new(&node.handle);
    let start = || backtests.start(compare(Vec::new()), Arc::new(Other::Silent));
    let mut ids = Vec::new();
    for _ in 0..4 {
        ids.push(start().await.unwrap().id);
    }
    assert_eq!(start().await.unwrap_err().code(), Code::Overloaded);
    let colleague = Grant { key: "colleague".to_owned(), ..grant(false) };
    assert_eq!(backtests.cancel(&ids[0], &colleague, None).unwrap_err().code(), Code::Forbidden);
    for id in &ids {
        assert_eq!(
            backtests.cancel(id, &grant(false), None).unwrap().state,
            BacktestState::Cancelled
        );
    }
    let failed = run(&node.handle, compare(Vec::new()), Other::Away).await;
    assert!(failed.error.unwrap().contains("node 2 is away"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn blame_and_recall_compute_a_window_that_a_revision_removed() {
    let node = shop(1).await;
    let handle = &node.handle;
    publish(handle, [rules("window_count(\"1h\", card) >= 1")]).await;
    pay(handle, json!({"card": "a", "amount": 1})).await;
    publish(handle, [rules("amount > 9999")]).await;
    let revision = handle.serving().revision;
    publish(handle, [flow(json!({"description": "a later change"}))]).await;
    let altered = pay(handle, json!({"card": "a", "amount": 2})).await;
    pay(handle, json!({"card": "b", "amount": 3})).await;

    let blame =
        run(handle, order(Question::Blame(altered.clone())), Other::Absent).await.blame.unwrap();
    assert_eq!(
        blame.cause.map(|cause| (cause.revision, cause.author)),
        Some((revision, "test".to_owned()))
    );
    let job =
        run(handle, order(Question::Recall { flow: "shop".to_owned(), revision }), Other::Absent)
            .await;
    let recall = job.recall.unwrap();
    assert_eq!((recall.decisions, recall.changed, recall.amount), (2, 1, Some(2.0)));
    let page = Backtests::new(handle).rows(&job.id, 0, &grant(false), None).unwrap();
    assert_eq!(page.rows[0]["decision_id"], altered);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn windows_of_several_keys_equal_a_recount() {
    let node = shop(1).await;
    let handle = &node.handle;
    let mut paid = Vec::new();
    let mut expected = Vec::new();
    for number in 0..40 {
        let keys = [number % 7, number * number % 5];
        let earlier = |at: usize| paid.iter().filter(|it: &&[i32; 2]| it[at] == keys[at]).count();
        expected.push(earlier(0) + 4 > earlier(1));
        // A card and a shop may have the same value.
        let [card, shop] = keys.map(|key| format!("k{key}"));
        pay(handle, json!({"card": card, "shop": shop, "amount": 1})).await;
        paid.push(keys);
    }
    let draft = rules("window_count(\"2h\", card) + 4 > window_count(\"2h\", shop)");
    let job = run(handle, compare(vec![draft]), Other::Absent).await;
    let page = Backtests::new(handle).rows(&job.id, 0, &grant(false), None).unwrap();
    let reviewed: Vec<_> = page.rows.iter().map(|row| row["outcome"] == "review").collect();
    assert!(expected.contains(&true) && expected.contains(&false));
    assert_eq!(reviewed, expected);
}
