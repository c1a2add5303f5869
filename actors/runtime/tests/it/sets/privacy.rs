//! Tests of sensitive fields, erasures and the file of a set.

use std::sync::Arc;

use serde_json::json;
use verdict_config::Code;
use verdict_sets::TrainingSets;

use super::fixture::*;
use crate::support::{TIMEOUT, restart};

fn allowing() -> verdict_consensus::Change {
    flow(json!({"training": {"sensitive": ["holder"]}, "models": {}}))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_node_must_allow_a_sensitive_field() {
    let (first, second) = (shop(1).await, shop(2).await);
    let nodes = [&first.handle, &second.handle];
    let holder = json!({"gates": {"slices": ["holder"]}});
    pay_labelled(nodes[1], json!({"card": "a", "amount": 1, "holder": "Ada"})).await;
    let error = plan(nodes[0], holder.clone()).await.unwrap_err();
    assert_eq!(error.code, Code::TrainingData);
    assert!(error.detail.contains("sensitive: [holder]"), "{error}");

    publish(nodes[0], [rules("window_distinct(\"1h\", card, holder) > 99")]).await;
    let derived = json!({"gates": {"slices": ["window_distinct(\"1h\", card, holder)"]}});
    let error = gather_from(&nodes, &[1], &plan(nodes[0], derived).await.unwrap()).await;
    assert!(error.unwrap_err().detail.contains("sensitive: [holder]"));

    publish(nodes[0], [allowing()]).await;
    let query = plan(nodes[0], holder.clone()).await.unwrap();
    let error = gather_from(&nodes, &[1, 2], &query).await.unwrap_err();
    assert_eq!((error.code, error.node), (Code::TrainingData, Some(2)));
    publish(nodes[1], [allowing()]).await;
    assert_eq!(column(&gather_from(&nodes, &[1, 2], &query).await.unwrap(), 1), json!(["Ada"]));

    // The value stays sensitive when its field no longer is.
    let fields = json!({"card": {"type": "symbol"}, "amount": {"type": "int"}, "holder": {"type": "string"}});
    publish(nodes[1], [flow(json!({"fields": fields}))]).await;
    assert_eq!(left_out(&build(nodes[1], holder).await), json!({"sensitive": 1}));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_ends_a_stored_set_and_is_absent_from_the_next() {
    let (trainer, other) = (shop(1).await, shop(2).await);
    let nodes = [&trainer.handle, &other.handle];
    for handle in nodes {
        publish(handle, [allowing()]).await;
    }
    pay_labelled(nodes[1], json!({"card": "a", "amount": 1, "holder": "Ada Lovelace"})).await;
    pay_labelled(nodes[1], json!({"card": "b", "amount": 2})).await;
    pay_labelled(nodes[1], json!({"card": "c", "amount": 3})).await;
    let query = plan(nodes[0], json!({"gates": {"slices": ["holder"]}})).await.unwrap();
    let set = Arc::new(gather_from(&nodes, &[1, 2], &query).await.unwrap());
    let folder = trainer.folder.path().join("job");
    TrainingSets::new(nodes[0]).store_set(&folder, Arc::clone(&set), 1 << 20).await.unwrap();
    let bytes = String::from_utf8_lossy(&std::fs::read(folder.join("set")).unwrap()).into_owned();
    assert!(!bytes.contains("Lovelace") && !bytes.contains("holder"));
    let key = TrainingSets::new(nodes[0]).checkpoint_key("job");
    assert!(
        key != TrainingSets::new(nodes[0]).checkpoint_key("other")
            && key != TrainingSets::new(nodes[1]).checkpoint_key("job")
    );
    assert_eq!(TrainingSets::new(nodes[1]).load_set(&copy_of(&folder)).await.unwrap(), None);

    trainer.handle.drain(TIMEOUT).await;
    let trainer = restart(trainer).await;
    let nodes = [&trainer.handle, &other.handle];
    assert_eq!(TrainingSets::new(nodes[0]).checkpoint_key("job"), key);
    assert_eq!(TrainingSets::new(nodes[0]).load_set(&folder).await.unwrap().as_ref(), Some(&*set));
    assert_eq!(nodes[0].health().status().journal.units, 3);
    nodes[0].outcomes().erase_unit("a").await.unwrap();
    assert_eq!(
        nodes[0].health().status().journal.units,
        2,
        "the key of the unit's cells is destroyed"
    );
    assert_eq!(TrainingSets::new(nodes[0]).load_set(&folder).await.unwrap(), None);
    let error = TrainingSets::new(nodes[0])
        .store_set(&folder, Arc::clone(&set), 1 << 20)
        .await
        .unwrap_err();
    assert_eq!((error.code, nodes[0].health().status().journal.units), (Code::UnitErased, 2));
    assert!(!folder.join("set").exists());

    // Either node's erasure is enough, also for a record without a sensitive part.
    nodes[1].outcomes().erase_unit("b").await.unwrap();
    let next = gather_from(&nodes, &[1, 2], &query).await.unwrap();
    assert_eq!((column(&next, 0), left_out(&next)), (json!([3]), json!({"erased": 2})));
    trainer.handle.drain(TIMEOUT).await;
    let trainer = restart(trainer).await;
    let erased = TrainingSets::new(&trainer.handle).erased_since(query.as_of);
    assert_eq!(erased.iter().map(|entry| Some(entry.0)).collect::<Vec<_>>(), [set.rows[0].unit]);
    assert_eq!(TrainingSets::new(&trainer.handle).erased_since(boundary().await), []);
}

fn copy_of(folder: &std::path::Path) -> std::path::PathBuf {
    let copy = folder.with_extension("copy");
    std::fs::create_dir(&copy).unwrap();
    std::fs::copy(folder.join("set"), copy.join("set")).unwrap();
    copy
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_file_is_bounded_and_never_read_in_part() {
    let node = shop(1).await;
    pay_labelled(&node.handle, json!({"card": "a", "amount": 1})).await;
    let set = Arc::new(build(&node.handle, json!({})).await);
    let (folder, handle) = (node.folder.path().join("job"), &node.handle);
    assert_eq!(TrainingSets::new(handle).load_set(&folder).await.unwrap(), None);
    let error =
        TrainingSets::new(handle).store_set(&folder, Arc::clone(&set), 100).await.unwrap_err();
    assert_eq!((error.code, folder.join("set").exists()), (Code::JobLimit, false));
    TrainingSets::new(handle).store_set(&folder, Arc::clone(&set), 1 << 20).await.unwrap();
    let whole = std::fs::read(folder.join("set")).unwrap();
    for position in (0..whole.len()).step_by(7) {
        let mut flipped = whole.clone();
        flipped[position] ^= 0x80;
        for bytes in [&whole[..position], &flipped[..]] {
            std::fs::write(folder.join("set"), bytes).unwrap();

            // The reference to the node's key has an id and a unit of 0, which no reader uses.
            if let Some(loaded) = TrainingSets::new(handle).load_set(&folder).await.unwrap() {
                assert_eq!((bytes.len(), whole[position]), (whole.len(), 0));
                assert_eq!(loaded, *set);
            }
        }
    }
}
