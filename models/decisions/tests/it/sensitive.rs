//! Tests that sensitive fields never appear in the response, and only in the encrypted part of the
//! record.

use serde_json::{Value as Json, json};
use verdict_config::Value;
use verdict_decisions::explain::{ExplainOptions, explain};
use verdict_decisions::record::DecisionRecord;
use verdict_decisions::replay::{ReplayError, ReplayOptions, replay};
use verdict_rules::Scratch;

use super::support::{World, fields};

const SECRETS: [&str; 4] = ["zarkov", "4111", "7777", "bronstein"];

fn world() -> World {
    let mut flow = json!({"flow": "test", "unit": "card", "fields": fields(), "rules": ["risk"]});
    for field in ["name", "card", "amount"] {
        flow["fields"][field]["sensitive"] = json!(true);
    }
    World::new(flow)
        .list("words", &["bronstein"])
        .list("sanctioned", &["Zarkov Bronstein"])
        .rules("risk", json!([
            {"id": "word", "when": "keywords(\"words\", name)", "then": {"points": 10}},
            {"id": "like", "category": "sanctions", "when": "name_match(\"sanctioned\", name) >= 0.7", "then": {"outcome": "block"}},
            {"id": "big", "when": "amount > 100.5 && country == \"DE\"", "then": {"points": 10}},
            {"id": "sum", "when": "window_sum(\"24h\", card, amount) > 1", "then": {"points": 1}},
            {"id": "count", "when": "window_count(\"24h\", card) > 1", "then": {"points": 1}},
        ]))
        .window("window_sum(\"24h\", card, amount)", Value::Decimal(77_777.into()))
        .window("window_count(\"24h\", card)", Value::Int(3))
}

fn input() -> Json {
    json!({"name": "Zarkov Bronstein", "card": "4111", "amount": "7777.25", "country": "DE"})
}

fn has_secret(bytes: &[u8]) -> Option<&'static str> {
    let text = String::from_utf8_lossy(bytes).to_lowercase();
    SECRETS.into_iter().find(|secret| text.contains(secret))
}

#[test]
fn response_and_open_record_contain_no_secret() {
    let decided = world().decide(input());
    assert_eq!(decided.unit.as_deref(), Some("4111"));
    let sealed = decided.seal(1, false).unwrap();
    assert_eq!(has_secret(&sealed.answer), None, "{}", String::from_utf8_lossy(&sealed.answer));
    let open = sealed.record.encode_open().unwrap();
    assert_eq!(has_secret(&open), None);
    let sensitive = sealed.record.encode_sensitive().unwrap().unwrap();
    assert_eq!(has_secret(&sensitive), Some("zarkov"));
    let answer: Json = serde_json::from_slice(&sealed.answer).unwrap();
    assert_eq!(answer["rules"]["hits"], json!(["big", "count", "like", "sum", "word"]));
    let text = String::from_utf8_lossy(&sealed.answer);
    assert!(text.contains("[redacted]"));
    let back = DecisionRecord::decode(&open, Some(&sensitive)).unwrap();
    assert_eq!(back, sealed.record);
}

#[test]
fn an_erased_unit_cannot_be_replayed_or_explained() {
    let world = world();
    let sealed = world.decide(input()).seal(1, false).unwrap();
    let open = sealed.record.encode_open().unwrap();
    let erased = DecisionRecord::decode(&open, None).unwrap();
    assert!(erased.is_erased());
    let flow = world.compile();
    let mut scratch = Scratch::default();
    let error = replay(&erased, &flow, ReplayOptions::default(), &mut scratch).unwrap_err();
    assert_eq!((&error, error.code().as_str()), (&ReplayError::UnitErased, "VD0406"));
    let error = explain(&erased, &flow, ExplainOptions::default(), &mut scratch).unwrap_err();
    assert_eq!(error, ReplayError::UnitErased);
    // Windows count only the data that is still known.
    let events = flow.window_events(&erased);
    assert!(events.is_empty(), "both windows are keyed by the card");
}

#[test]
fn explanations_show_secrets_only_with_permission() {
    let world = world();
    let sealed = world.decide(input()).seal(1, false).unwrap();
    let flow = world.compile();
    let text = |may_see_sensitive: bool| {
        let options = ExplainOptions { may_see_sensitive };
        let explanation = explain(&sealed.record, &flow, options, &mut Scratch::default()).unwrap();
        serde_json::to_vec(&explanation).unwrap()
    };
    assert_eq!(has_secret(&text(false)), None, "{}", String::from_utf8_lossy(&text(false)));
    let shown = String::from_utf8(text(true)).unwrap().to_lowercase();
    for secret in SECRETS {
        assert!(shown.contains(secret), "{secret}");
    }
}

#[test]
fn a_record_without_secrets_has_no_sensitive_part() {
    let sealed = world().decide(json!({"country": "DE"})).seal(1, false).unwrap();
    assert_eq!(sealed.record.sensitive, None);
    assert!(!sealed.record.open.has_sensitive);
    assert!(
        !DecisionRecord::decode(&sealed.record.encode_open().unwrap(), None).unwrap().is_erased()
    );
}

#[test]
fn the_domain_of_a_sensitive_address_is_open_only_if_the_flow_says_so() {
    let world = |feature: serde_json::Value| {
        let rule =
            json!({"id": "a", "when": "features.domain != \"\"", "then": {"outcome": "review"}});
        let fields = json!({"email": {"type": "string", "sensitive": true}});
        World::new(json!({"flow": "test", "fields": fields, "rules": ["risk"]}))
            .with("features", json!({"domain": feature}))
            .rules("risk", json!([rule]))
    };
    let open = |value: &str| json!({"value": value, "description": "Domain", "sensitive": false});

    for (feature, is_open) in
        [(json!("email_domain(email)"), false), (open("email_domain(email)"), true)]
    {
        let decided = world(feature).decide(json!({"email": "ann.lee@Mail.example"}));
        assert_eq!(decided.decision.outcome.as_str(), "review");

        let bytes = decided.seal(1, false).unwrap().record.encode_open().unwrap();
        let record = String::from_utf8_lossy(&bytes);
        assert_eq!(record.contains("mail.example"), is_open);
        assert!(!record.contains("ann.lee"));
    }

    for leak in ["lower(email)", r#"email_domain(email == "x" ? "a@yes.example" : "a@no.example")"#]
    {
        world(open(leak)).assert_fault("exactly email_domain(FIELD)");
    }
}
