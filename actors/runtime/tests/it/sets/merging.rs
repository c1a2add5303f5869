//! Tests of the merge of several journals and of tables.

use serde_json::json;
use verdict_config::{Code, ObjectKind};
use verdict_sets::TrainingSets;

use super::fixture::*;
use crate::support::{decide, put, request};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_order_of_nodes_changes_no_row() {
    let (first, second) = (shop(1).await, shop(2).await);
    let nodes = [&first.handle, &second.handle];
    publish(nodes[0], [flow(json!({"training": {"one_row_per_unit": true}}))]).await;
    for (amount, card) in ["a", "b", "c", "d", "b", "e", "e"].into_iter().enumerate() {
        pay_labelled(nodes[amount % 2], json!({"card": card, "amount": amount})).await;
    }
    pay(nodes[1], json!({"card": "e", "amount": 7})).await;
    for (rows_max, amounts) in [(9, json!([0, 2, 3, 4, 6])), (3, json!([3, 4, 6]))] {
        let data = json!({"data": {"rows_max": rows_max, "recent_rows": 1}});
        let query = plan(nodes[0], data).await.unwrap();
        let set = gather_from(&nodes, &[1, 2], &query).await.unwrap();
        assert_eq!(column(&set, 0), amounts);
        assert_eq!(set.manifest.left_out.values().sum::<u64>() + set.manifest.rows, 8);
        assert_eq!(json!(set.manifest.sources[1]), json!({"node": 2, "rows": 1}));
        let reversed = gather_from(&nodes, &[2, 1], &query).await.unwrap();
        assert_eq!(reversed.manifest.content_hash, set.manifest.content_hash);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn pages_and_segments_lose_and_repeat_no_decision() {
    let node = shop(1).await;
    let fields =
        json!({"card": {"type": "symbol"}, "amount": {"type": "int"}, "note": {"type": "string"}});
    publish(&node.handle, [flow(json!({"fields": fields})), label("0s", "negative")]).await;
    for amount in 100..500 {
        let input = json!({"card": "a", "amount": amount, "note": "x".repeat(8_000)});
        decide(&node.handle, "shop", request(input)).await.unwrap();
    }
    assert!(node.handle.health().status().journal.segments > 1);
    let mut query = plan(&node.handle, json!({"gates": {"slices": ["note"]}})).await.unwrap();
    let set = gather(&node.handle, &query).await;
    assert_eq!((set.rows.len(), left_out(&set)), (400, json!({})));
    (query.data.rows_max, query.data.recent_rows) = (150, Some(1));
    let newest = gather(&node.handle, &query).await;
    assert!(newest.rows == set.rows[250..]);
    assert_eq!(left_out(&newest), json!({"beyond_rows_max": 250}));
    let folder = node.folder.path().join("job");
    TrainingSets::new(&node.handle).store_set(&folder, set.clone().into(), u64::MAX).await.unwrap();
    assert!(TrainingSets::new(&node.handle).load_set(&folder).await.unwrap() == Some(set));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tables_add_columns_and_old_rows() {
    let node = shop(1).await;
    let handle = &node.handle;
    let table = |name, columns, rows| {
        put(ObjectKind::Table, name, &json!({"columns": columns, "rows": rows}))
    };
    let shops =
        |region| table("shops", json!(["shop", "region", "amount"]), json!([["s", region, "7"]]));
    let history = |label| {
        let rows = json!([["x", "5", label], ["gone", "6", "good"]]);
        table("history", json!(["card", "amount", "truth"]), rows)
    };
    publish(handle, [shops("north"), history("bad")]).await;
    handle.outcomes().erase_unit("gone").await.unwrap();
    pay_labelled(handle, json!({"card": "a", "shop": "s"})).await;
    pay_labelled(handle, json!({"card": "b", "shop": "unlisted", "amount": 2})).await;
    let files = json!([{"table": "shops", "key": "shop"}, {"table": "history", "label": "truth"}]);
    let keys = json!({"data": {"files": files}, "gates": {"slices": ["region"]}});
    let set = build(handle, keys.clone()).await;
    // The first decision saw no amount, so the table does not give it one.
    assert_eq!(
        (column(&set, 0), column(&set, 1)),
        (json!([5, null, 2]), json!([null, "north", null]))
    );
    assert_eq!((labels(&set), left_out(&set)), (vec!["bad", "good", "good"], json!({"erased": 1})));
    assert_eq!((set.rows[0].at.0, set.rows[0].decision >> 80), (0, 0), "a file's row has no time");
    assert_ne!(set.rows[1].at.0, 0);
    assert_eq!(set.rows[1].cells.len(), 2);

    publish(handle, [shops("south"), history("awful")]).await;
    assert_eq!(gather(handle, &set.manifest.query).await, set);
    let query = plan(handle, keys).await.unwrap();
    assert_ne!(query.tables, set.manifest.query.tables);
    let error = gather_from(&[handle], &[1], &query).await.unwrap_err();
    assert_eq!(error.code, Code::TrainingData);
    assert!(error.detail.starts_with("table history, row 1"), "{error}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_later_window_is_computed_from_the_decisions_of_all_nodes() {
    let (first, second) = (shop(1).await, shop(2).await);
    let nodes = [&first.handle, &second.handle];
    for (position, amount) in [2, 1, 4, 8].into_iter().enumerate() {
        pay_labelled(nodes[position % 2], json!({"card": "a", "amount": amount})).await;
    }
    let windows = json!({"windows": {
        "large": {"of": "sum", "over": "1h", "key": "card", "value": "amount", "where": "amount > 1"},
        "frauds": {"of": "count", "over": "1h", "key": "card", "where": "label == 'positive'"},
    }});
    for node in nodes {
        node.windows().install_window_key([7; 32]).await.unwrap();
        publish(node, [flow(windows.clone())]).await;
    }
    let gather = async |slice: &str| {
        let query = plan(nodes[0], json!({"gates": {"slices": [slice]}})).await.unwrap();
        gather_from(&nodes, &[2, 1], &query).await
    };
    assert_eq!(column(&gather("windows.large").await.unwrap(), 1), json!([0, 2, 2, 6]));
    assert_eq!(column(&gather("frauds").await.unwrap(), 1), json!([0, 0, 0, 0]));

    // A stored query of an older program gives the same rows.
    let query = plan(nodes[0], json!({"gates": {"slices": ["windows.large"]}})).await.unwrap();
    let query = verdict_config::definition::SetQuery { stage: None, ..query };
    let computed = gather_from(&nodes, &[2, 1], &query).await.unwrap();
    let older = verdict_config::definition::SetQuery { computed: None, ..query };
    let set = gather_from(&nodes, &[2, 1], &older).await.unwrap();
    assert_eq!(set.manifest.content_hash, computed.manifest.content_hash);
}
