//! Tests of observations and their subscribers.

use std::sync::Arc;

use serde_json::json;
use verdict_actors::observation::SUBSCRIBERS_MAX;
use verdict_config::{Code, ObjectKind};
use verdict_decisions::DecideRequest;

use crate::models::{TestLoader, model, model_object};
use crate::support::{
    TIMEOUT, decide, json_of, node, payment, payment_flow, payment_node, put, request,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_decision_gives_one_observation_without_sensitive_fields() {
    let mut flow = payment_flow();
    flow["models"] = json!({"risk": {"model": "risk"}});
    let mut changes = payment();
    changes[0] = put(ObjectKind::Flow, "payment", &flow);
    changes.push(model("risk"));
    let node = node(Some(Arc::new(TestLoader)), changes).await;
    let mut subscription = node.handle.subscribe("test", 8).unwrap();
    let payment = || DecideRequest {
        request_id: Some("once".into()),
        ..request(json!({"card": "c", "amount": 250, "holder": "Lovelace"}))
    };
    let response = decide(&node.handle, "payment", payment()).await.unwrap();
    assert!(decide(&node.handle, "payment", payment()).await.unwrap().repeated);
    node.handle.drain(TIMEOUT).await;

    let observation = subscription.next().await.unwrap();
    assert_eq!(serde_json::to_value(&observation.decision).unwrap(), json_of(&response));
    let fields: Vec<&str> = observation.features.iter().map(|(name, _)| name).collect();
    assert_eq!(fields, ["card", "amount"]);
    assert!(!format!("{observation:?}").contains("Lovelace"));
    let [call] = &observation.models[..] else { panic!("{observation:?}") };
    assert_eq!(*call.content_hash, model_object("risk").content_hash);
    assert_eq!(call.result.as_ref().unwrap().bits, [0.75, 0.25].map(f32::to_bits));
    let durations = observation.durations;
    assert!([durations.windows, durations.rules, durations.models].iter().all(Option::is_some));
    assert!(subscription.next().await.is_none(), "a retry is no new decision");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_queue_affects_only_its_subscriber() {
    let node = payment_node().await;
    let slow = node.handle.subscribe("slow", 2).unwrap();
    let mut fast = node.handle.subscribe("fast", 2).unwrap();
    for _ in 0..10 {
        let payment = request(json!({"card": "c", "amount": 1}));
        let response = decide(&node.handle, "payment", payment).await.unwrap();
        assert_eq!(fast.next().await.unwrap().decision.decision_id, response.decision_id);
    }
    assert_eq!((slow.missed(), fast.missed()), (8, 0));
    assert_eq!(node.handle.health().counts(TIMEOUT * 100)["payment"].decisions, 10);

    let subscribe = || node.handle.subscribe("other", 1);
    let _others: Vec<_> = (2..SUBSCRIBERS_MAX).map(|_| subscribe().unwrap()).collect();
    assert_eq!(subscribe().unwrap_err().code(), Code::Overloaded);
    drop(slow);
    assert!(subscribe().is_ok());
}
