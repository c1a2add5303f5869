//! Tests of windows whose key is an expression.

use serde_json::{Value as Json, json};
use verdict_config::Value;

use super::support::{World, flow, request};

/// Returns a flow with the window `w`, the unit `card`, and sensitive addresses.
fn world(key: Json, when: &str) -> World {
    let windows = json!({"w": {"of": "count", "over": "1h", "key": key}});
    let rules = json!([{"id": "window", "when": when, "then": {"outcome": "review"}}]);
    let mut world = World::new(flow())
        .with("windows", windows)
        .with("unit", json!("card"))
        .rules("risk", rules)
        .list("risky", &["XX"])
        .table("regions", json!(["country", "region"]), json!([["DE", "EU"]]));
    world.flow["fields"]["ip"] = json!({"type": "symbol", "sensitive": true});
    world.flow["fields"]["email"] = json!({"type": "symbol", "sensitive": true});
    world
}

fn text(text: &str) -> Option<Value> {
    Some(Value::Text(text.into()))
}

#[test]
fn reads_events_and_backfills_have_one_key() {
    let pair = Value::Set(["c".into(), "2001:db8::/64".into()].into());
    for (key, input, expected) in [
        ("network(ip)", json!({"ip": "::ffff:203.0.113.9"}), text("203.0.113.0/24")),
        ("network(ip)", json!({"ip": "unknown"}), None),
        ("network(ip)", json!({}), None),
        ("email_domain(email)", json!({"email": "Ann@Mail.example"}), text("mail.example")),
        ("has(email) ? email : card", json!({"email": " ", "card": "c"}), text("c")),
        ("amount > 5", json!({"amount": 6}), Some(Value::Bool(true))),
        (r#"lookup("regions", "region", country)"#, json!({"country": "DE"}), text("EU")),
        ("[card, network(ip)]", json!({"card": "c", "ip": "2001:DB8::1"}), Some(pair)),
    ] {
        let parts = key.strip_prefix('[').map(|rest| rest.trim_end_matches(']').split(", "));
        let named = parts.map_or(json!(key), |parts| parts.collect());
        let world = world(named, &format!(r#"window_count("1h", {key}) > 1"#));
        let flow = world.compile();
        let expected: Vec<&Value> = expected.iter().chain(&expected).collect();

        let session = world.begin(&flow, request(input.clone()));
        let read: Vec<_> = session.window_queries().iter().map(|query| &query.key).collect();
        assert_eq!(read, expected, "{key}");

        let decided = world.decide(input);
        let added: Vec<_> = decided.window_events.iter().map(|event| &event.key).collect();
        assert_eq!(added, expected, "{key}");
        assert_eq!(flow.window_events(&decided.record), decided.window_events, "{key}");
    }
}

#[test]
fn a_key_has_one_series_in_all_spellings_and_its_own_number() {
    let when = r#"window_count("1h", network(ip)) + window_count("1h", ip)
        + window_count("1h", network(ip, 16)) > 1"#;
    let flow = world(json!("ip.network( )"), when).compile();
    let [named, called, plain, wider] = flow.windows() else { panic!("expected four windows") };

    // Journals store hashes of this text.
    assert_eq!([named.series_text(), called.series_text()], [r#""1h", network(ip))"#; 2]);
    assert_eq!(named.key_field, called.key_field);
    assert!(called.key_field != plain.key_field && called.key_field != wider.key_field);
}

#[test]
fn only_a_key_that_shows_content_makes_a_window_sensitive() {
    for (key, is_sensitive) in [("network(ip)", false), ("ip.substring(0, 1)", true)] {
        let flow = world(json!(key), "windows.w > 1").compile();
        assert_eq!(flow.column("w").unwrap().is_sensitive, is_sensitive);
        assert_eq!(flow.fields_revealed_by(|_, _| true, false).contains("ip"), is_sensitive);
        assert_eq!(flow.grouping_fields(&flow.windows()[0]).is_empty(), is_sensitive);
        assert!(flow.fields_read_by_value().contains("ip"), "a pseudonym has no network");
    }
}

#[test]
fn an_erasure_reaches_keys_from_the_unit_but_no_shared_ones() {
    for (key, position) in [
        (json!(["network(ip)", "card"]), Some(1)),
        (json!("has(card) ? card : email"), Some(0)),
        (json!("email_domain(card)"), None),
    ] {
        let flow = world(key, "windows.w > 1").compile();
        assert_eq!(flow.windows()[0].storage.unit_position, position);
    }
}

#[test]
fn a_call_in_a_feature_is_in_the_store_of_its_flow() {
    let flow = world(json!("card"), "features.tries > 1")
        .with("features", json!({"tries": r#"window_count("1d", card)"#}))
        .with("window_store", json!("valkey"))
        .compile();
    assert_eq!(flow.windows()[1].storage_text(), " in valkey by key 0");
}

#[test]
fn a_key_that_a_backfill_cannot_compute_is_refused() {
    for (key, message) in [
        ("as_of.date()", "only the request's fields"),
        (r#"listed("risky", country)"#, "only the request's fields"),
        (r#"window_count("1h", card)"#, "only the request's fields"),
        ("windows.w + 1", "only the request's fields"),
        ("amount * 2", "this key is decimal"),
        ("1", "reads no field"),
        ("network(ip, 33)", "from 1 to 32"),
        ("network(pi)", "there is no field \"pi\""),
    ] {
        world(json!(key), "amount > 1").assert_fault(message);
        world(json!("card"), &format!(r#"window_count("1h", {key}) > 1"#)).assert_fault(message);
    }
    world(json!(["network(ip", "16)"]), "amount > 1").assert_fault("with a comma in quotes");
}
