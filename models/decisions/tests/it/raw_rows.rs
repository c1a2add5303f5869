//! Tests of requests that are rows of a file, and of texts that mean "absent".

use serde_json::{Value as Json, json};
use verdict_decisions::request::parse_body;

use super::support::{World, request};

fn world() -> World {
    World::new(json!({
        "flow": "test",
        "raw_rows": {"ignore": ["Status"]},
        "fields": {
            "card": {"type": "symbol", "column": "Card ID", "empty": "absent"},
            "shop": {"type": "symbol", "spelling": {"float_ids": true, "missing_words": true}},
            "items": {"type": "int", "absent": ["unknown"]},
            "gift": {"type": "bool"},
            "fee": {"type": "decimal"},
            "total": {"type": "decimal", "column": "Total", "spelling": {"decimal": "comma"}},
            "since": {"type": "time", "spelling": {"date_order": "dmy", "time_zone": "Europe/Berlin"}},
        },
        "windows": {"tries": {"of": "count", "over": "1d", "key": "card"}},
    }))
}

/// Returns the recorded input of a raw row, or the message of its rejection.
fn record_of(input: &str) -> Result<Json, String> {
    let world = world();
    let flow = world.compile();
    let body = format!(r#"{{"input":{input}}}"#);
    let mut request = parse_body(body.as_bytes()).unwrap();
    flow.read_raw_row(&mut request).map_err(|rejected| rejected.to_string())?;

    let once = request.clone();
    flow.read_raw_row(&mut request).unwrap();
    assert_eq!(request, once, "a second reading changes {input}");

    flow.drop_unknown_fields(&mut request, |_| false);
    let decided = world.decide_request(request);
    if let Some(typed) = flow.slot_reader().unwrap().read(body.as_bytes()) {
        assert_eq!(world.decide_request(typed), decided, "the parsers differ for {input}");
    }

    let record = decided.seal(1, false).unwrap().record;
    world.assert_replays(&record);
    Ok(record.input().unwrap().into())
}

#[test]
fn a_raw_row_is_recorded_with_plain_names_and_values() {
    for (row, plain) in [
        (
            r#"{"Card ID":17,"items":"8","gift":1,"Status":"Paid"}"#,
            json!({"card": "17", "items": 8, "gift": true}),
        ),
        (
            r#"{"card":"c","items":8,"fee":"1.500"}"#,
            json!({"card": "c", "items": 8, "fee": "1.500"}),
        ),
        (r#"{"Card ID":123456789012345678901234}"#, json!({"card": "123456789012345678901234"})),
        (r#"{"card":" c "}"#, json!({"card": "c"})),
        (r#"{"card":""}"#, json!({})),
        (r#"{"shop":"17.0"}"#, json!({"shop": "17"})),
        (r#"{"shop":"NULL","items":"unknown","gift":"","fee":"n/a"}"#, json!({})),
        (r#"{"gift":"no","fee":"$1,500.10"}"#, json!({"gift": false, "fee": "1500.10"})),
        (r#"{"Total":"1.234"}"#, json!({"total": "1234"})),
        (r#"{"Total":"1,234"}"#, json!({"total": "1.2340"})),
        (r#"{"total":"12.50"}"#, json!({"total": "12.50"})),
        (r#"{"since":"01/02/2026 13:00"}"#, json!({"since": "2026-02-01T12:00:00Z"})),
    ] {
        assert_eq!(record_of(row), Ok(plain), "{row}");
    }
}

#[test]
fn a_row_with_two_readings_is_rejected() {
    assert!(record_of(r#"{"total":"1.234"}"#).unwrap_err().contains("two readings"));
    assert!(record_of(r#"{"card":"a","Card ID":"b"}"#).unwrap_err().contains("only one"));
}

#[test]
fn a_batch_orders_raw_rows_by_their_plain_keys() {
    let flow = world().compile();
    let keys = flow.window_keys(&request(json!({"Card ID": 17})));
    assert_eq!(keys.len(), 1);
    assert_eq!(keys, flow.window_keys(&request(json!({"card": "17"}))));
}

#[test]
fn guests_share_a_window_unless_empty_means_absent() {
    for (empty, events) in [("value", 1), ("absent", 0)] {
        let fields = json!({"card": {"type": "symbol", "empty": empty}});
        let world = world().with("raw_rows", Json::Null).with("fields", fields);
        let decided = world.decide(json!({"card": ""}));
        assert_eq!(decided.window_events.len(), events);
        assert_eq!(decided.record.input().unwrap().len(), events);
    }
}
