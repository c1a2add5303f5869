//! Tests of personal data that no mark protected when its record was written.

use serde_json::{Value as Json, json};
use verdict_actors::Handle;
use verdict_actors::search::{Search, View};
use verdict_decisions::ExplainOptions;
use verdict_decisions::decision::REDACTED;
use verdict_journal::{Sensitive, StoredRecord};

use crate::search::compact;
use crate::sets::fixture::{flow, pay, publish, report, review, rules, shop};
use crate::support::found;

const EMAIL: &str = "anna.berg@example.com";
const NUMBER: &str = "4111111111111111";

async fn publish_fields(handle: &Handle, marked: &[&str]) {
    let mut fields = json!({
        "card": {"type": "symbol"}, "amount": {"type": "int"}, "fee": {"type": "decimal"},
        "shop": {"type": "symbol", "sensitive": false}, "holder": {"type": "string"},
        "note": {"type": "string"}
    });
    for name in marked {
        fields[*name]["sensitive"] = true.into();
    }
    let reading = rules(r#"holder != "" && note != "" && card != "" && shop != """#);
    publish(handle, [flow(json!({"fields": fields})), reading]).await;
}

async fn export(handle: &Handle, sees_sensitive: bool) -> Json {
    found(handle, Search::default(), sees_sensitive, View::Record).await.remove(0)
}

/// Returns all that a viewer reads of the only decision.
async fn read_as_viewer(handle: &Handle, id: &str) -> String {
    let explained = handle.records().explain(id, ExplainOptions::default()).await.unwrap();
    let replay = handle.records().replay(id, false).await.unwrap();
    assert_eq!(replay.replayed.differences, []);
    json!([explained, replay, export(handle, false).await]).to_string()
}

fn stored(handle: &Handle, id: &str) -> StoredRecord {
    handle.journals().current().get(id.parse().unwrap()).unwrap().unwrap()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_viewer_reads_no_address_and_no_card_number() {
    let node = shop(1).await;
    let handle = &node.handle;
    publish_fields(handle, &[]).await;
    let note = format!("write to {EMAIL}");
    let input = json!({"card": NUMBER, "amount": 5, "shop": "x", "holder": "Ada", "note": note});
    let id = pay(handle, input.clone()).await;
    report(handle, review(&id, EMAIL)).await;

    let seen = read_as_viewer(handle, &id).await;
    assert!(!seen.contains(EMAIL) && !seen.contains(NUMBER), "{seen}");
    assert_eq!(export(handle, false).await["input"]["holder"], "Ada");
    let record = export(handle, true).await;
    assert_eq!(record["input"], input);
    assert!(
        record.to_string().contains("[redacted]@example.com"),
        "no outcome stores it: {record}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_erasure_takes_every_text_but_those_that_are_harmless() {
    // A record with a card number has a key of its unit, and the other one has none.
    for card in ["card-17", NUMBER] {
        let node = shop(1).await;
        let handle = &node.handle;
        publish_fields(handle, &[]).await;
        let kept = json!({"amount": 5, "fee": "1.50", "shop": "x"});
        let mut input = kept.clone();
        for (name, text) in [("card", card), ("holder", "Ada Berg"), ("note", "third floor")] {
            input[name] = text.into();
        }
        let id = pay(handle, input).await;
        compact(handle).await;

        handle.outcomes().erase_unit(card).await.unwrap();
        for _ in 0..2 {
            let record = export(handle, true).await;
            let text = record.to_string();
            assert_eq!(record["input"], kept);
            assert!(["Ada Berg", "floor", card].iter().all(|part| !text.contains(part)), "{text}");
            assert_eq!(stored(handle, &id).sensitive, Sensitive::Erased);
            compact(handle).await;
        }

        // Only a file that has lost the value cannot show it now.
        let fields = json!({"card": {"type": "symbol"}, "amount": {"type": "int"},
            "holder": {"type": "string", "sensitive": false}});
        publish(handle, [flow(json!({"fields": fields})), rules("amount > 9999")]).await;
        assert_eq!(export(handle, true).await["input"], kept);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_mark_hides_old_values_at_once_and_compaction_encrypts_them() {
    let node = shop(1).await;
    let handle = &node.handle;
    publish_fields(handle, &[]).await;
    let input =
        json!({"card": "card-17", "amount": 5, "shop": "x", "holder": "Ada Berg", "note": "n"});
    let id = pay(handle, input.clone()).await;
    compact(handle).await;
    assert!(read_as_viewer(handle, &id).await.contains("Ada Berg"));

    publish_fields(handle, &["holder", "card"]).await;
    let seen = read_as_viewer(handle, &id).await;
    assert!(!seen.contains("Ada Berg") && !seen.contains("card-17"), "{seen}");
    assert_eq!(export(handle, true).await["input"], input);

    // Without the mark, only the encryption still hides the values.
    compact(handle).await;
    publish_fields(handle, &[]).await;
    let record = export(handle, false).await;
    assert_eq!([&record["unit"], &record["input"]["holder"]], [REDACTED; 2]);

    handle.outcomes().erase_unit("card-17").await.unwrap();
    assert_eq!(export(handle, true).await["input"], json!({"amount": 5, "shop": "x"}));
}
