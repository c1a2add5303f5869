//! Access tests: every combination of role, scope and route.
//!
//! Each route declares who may use it, and every combination of a role and a scope is sent through
//! the gateway. The table here is written by hand: it shows a declaration that changed by accident.

use axum::body::Body;
use axum::http::{Method, Request};
use serde_json::json;
use verdict_api::{Access, Route};
use verdict_cluster::keys::digest;
use verdict_config::settings::Role;
use verdict_server::http::declarations;

use crate::gateway::{World, payment};

use Access::{Open, WholeScope};
use Role::{Decider, Editor, Operator, Releaser, Viewer};

const fn role(role: Role) -> Access {
    Access::Role(role)
}

const MATRIX: &[(&str, &str, Access)] = &[
    ("get", "/v1/decisions", role(Viewer)),
    ("get", "/v1/records", role(Viewer)),
    ("get", "/v1/decision-counts", role(Viewer)),
    ("get", "/v1/exposures", WholeScope(Viewer)),
    ("get", "/v1/exposures/{key}", WholeScope(Viewer)),
    ("get", "/v1/experiments/{key}/export", WholeScope(Viewer)),
    ("get", "/v1/decisions/{key}", role(Viewer)),
    ("post", "/v1/decisions/{key}", role(Decider)),
    ("post", "/v1/outcomes", role(Decider)),
    ("get", "/v1/offsets/{key}", role(Decider)),
    ("post", "/v1/offsets/{key}", role(Decider)),
    ("delete", "/v1/units/{key}", WholeScope(Operator)),
    ("get", "/v1/units/{key}", role(Viewer)),
    ("get", "/v1/holds", WholeScope(Viewer)),
    ("post", "/v1/holds", WholeScope(Operator)),
    ("delete", "/v1/holds/{key}", WholeScope(Operator)),
    ("post", "/v1/events/{key}", role(Releaser)),
    ("post", "/v1/past-decisions/{key}", role(Releaser)),
    ("post", "/v1/backtests", role(Viewer)),
    ("get", "/v1/backtests/{key}", role(Viewer)),
    ("post", "/v1/backtests/{key}", role(Viewer)),
    ("get", "/v1/backtests/{key}/rows", role(Viewer)),
    ("get", "/v1/monitoring", role(Viewer)),
    ("get", "/v1/models/{name}/monitoring", role(Viewer)),
    ("get", "/v1/flows/{name}/monitoring", role(Viewer)),
    ("get", "/v1/flows/{name}/readiness", role(Viewer)),
    ("get", "/v1/models/{name}/live-profile", role(Releaser)),
    ("get", "/v1/experiments/{key}/results", role(Viewer)),
    ("get", "/v1/experiments/{key}/chart", role(Viewer)),
    ("get", "/v1/experiments/{key}/report", role(Viewer)),
    ("post", "/v1/changes", role(Editor)),
    ("post", "/v1/rollback", role(Releaser)),
    ("post", "/v1/experiments/{key}", role(Releaser)),
    ("post", "/v1/rollouts/{key}", role(Releaser)),
    ("post", "/v1/rollouts/{key}/answers", role(Decider)),
    ("get", "/v1/history", role(Viewer)),
    ("get", "/v1/audit", WholeScope(Viewer)),
    ("get", "/v1/admin/audit", WholeScope(Viewer)),
    ("get", "/v1/history/rollouts", WholeScope(Viewer)),
    ("get", "/v1/rollouts", role(Viewer)),
    ("get", "/v1/rollouts/{key}", role(Viewer)),
    ("get", "/v1/learning/jobs", WholeScope(Viewer)),
    ("post", "/v1/learning/jobs", WholeScope(Releaser)),
    ("get", "/v1/learning/jobs/{key}", WholeScope(Viewer)),
    ("post", "/v1/learning/jobs/{key}", WholeScope(Releaser)),
    ("get", "/v1/learning/models/{key}", WholeScope(Viewer)),
    ("get", "/v1/lineage/{key}", WholeScope(Viewer)),
    ("get", "/v1/lineage", WholeScope(Operator)),
    ("post", "/v1/validations", WholeScope(Releaser)),
    ("get", "/v1/kinds", role(Viewer)),
    ("get", "/v1/objects/{kind}", role(Viewer)),
    ("get", "/v1/objects/{kind}/{name}", role(Viewer)),
    ("get", "/v1/lists/{name}/rows", role(Viewer)),
    ("post", "/v1/models", role(Editor)),
    ("get", "/v1/models/{name}", role(Viewer)),
    ("post", "/v1/models/{name}", role(Decider)),
    ("get", "/v1/watch", role(Viewer)),
    ("get", "/v1/status", role(Viewer)),
    ("get", "/v1/triggers", WholeScope(Viewer)),
    ("get", "/v1/alerts", role(Viewer)),
    ("post", "/v1/admin/alerts/test", WholeScope(Operator)),
    ("get", "/v1/admin/members", role(Viewer)),
    ("post", "/v1/admin/members/{key}", WholeScope(Operator)),
    ("get", "/v1/admin/backup", WholeScope(Operator)),
    ("get", "/v1/admin/backups", WholeScope(Operator)),
    ("post", "/v1/admin/backups", WholeScope(Operator)),
    ("post", "/v1/admin/backups/adopt", WholeScope(Operator)),
    ("get", "/v1/admin/losses", WholeScope(Operator)),
    ("post", "/v1/admin/losses/accept", WholeScope(Operator)),
    ("get", "/v1/admin/safe-to-stop", WholeScope(Operator)),
    ("post", "/v1/admin/tokens", WholeScope(Operator)),
    ("get", "/v1/admin/diff", role(Viewer)),
    ("post", "/v1/admin/recount", WholeScope(Viewer)),
    ("post", "/v1/admin/windows", WholeScope(Operator)),
    ("get", "/v1/admin/actors", role(Viewer)),
    ("get", "/v1/admin/blobs", role(Viewer)),
    ("get", "/v1/admin/refusals", WholeScope(Operator)),
    ("post", "/v1/admin/loglevel", WholeScope(Operator)),
    ("post", "/v1/admin/clock", WholeScope(Operator)),
    ("post", "/v1/admin/time", WholeScope(Operator)),
    ("post", "/v1/admin/drain", WholeScope(Operator)),
    ("post", "/v1/admin/certificates", WholeScope(Operator)),
    ("post", "/v1/admin/certificates/own", role(Decider)),
    ("get", "/v1/admin/authority", role(Viewer)),
    ("post", "/v1/admin/authority/{step}", WholeScope(Operator)),
    ("post", "/v1/admin/transfers", role(Editor)),
    ("get", "/v1/admin/transfers/{id}", role(Editor)),
    ("post", "/v1/admin/transfers/{id}", role(Editor)),
    ("delete", "/v1/admin/transfers/{id}", role(Editor)),
    ("post", "/ofrep/v1/evaluate/flags", role(Decider)),
    ("post", "/ofrep/v1/evaluate/flags/{key}", role(Decider)),
    ("get", "/ofrep/v1/events", role(Decider)),
    ("get", "/v2", role(Decider)),
    ("get", "/v2/models", role(Decider)),
    ("post", "/v2/repository/index", role(Decider)),
    ("get", "/openai/v1/models", role(Decider)),
    ("post", "/openai/v1/embeddings", role(Decider)),
    ("get", "/v2/health/live", Open),
    ("get", "/v2/health/ready", Open),
    ("post", "/sign-in", Open),
    ("get", "/sign-on", Open),
    ("post", "/sign-on", Open),
    ("post", "/sign-on/finish", Open),
    ("get", "/healthz", Open),
    ("get", "/readyz", Open),
    ("get", "/metrics", Open),
    ("get", "/openapi.json", Open),
];

/// Returns whether a key may use a route. `None` is a request without a key.
fn admits(access: Access, key: Option<(Role, bool)>) -> bool {
    match (access, key) {
        (Open, _) => true,
        (_, None) => false,
        (Access::Role(needs), Some((role, _))) => role >= needs,
        (WholeScope(needs), Some((role, limited))) => role >= needs && !limited,
    }
}

/// Returns a path of a route with example values for its parameters.
fn path_of(route: &str) -> String {
    let segment = |segment: &str| match segment {
        "{kind}" => "list".to_owned(),
        "{name}" => "n".to_owned(),
        "{step}" => "use".to_owned(),
        "{id}" => "0".to_owned(),
        segment if segment.starts_with("{key}:") => segment.replace("{key}", "3"),
        segment if segment.starts_with('{') => "3".to_owned(),
        segment => segment.to_owned(),
    };
    match route {
        "/v1/admin/members/{key}" => "/v1/admin/members/3:promote".to_owned(),
        "/v1/experiments/{key}" => "/v1/experiments/e:start".to_owned(),
        "/v1/flows/{name}/readiness" => "/v1/flows/payment/readiness".to_owned(),
        "/v1/flows/{name}/monitoring" => "/v1/flows/payment/monitoring".to_owned(),
        "/v1/events/{key}" | "/v1/offsets/{key}" | "/v1/past-decisions/{key}" => {
            route.replace("{key}", "payment")
        }
        "/v1/decisions/{key}" => "/v1/decisions/payment".to_owned(),
        _ => route.split('/').map(segment).collect::<Vec<_>>().join("/"),
    }
}

fn method_of(route: &Route) -> String {
    route.method.as_str().to_lowercase()
}

#[test]
fn routes_keep_their_access() {
    for (method, path, access) in MATRIX {
        let routes = declarations().into_iter();
        let mut found = routes.filter(|route| route.path == *path && method_of(route) == *method);
        let route = found.next().unwrap_or_else(|| panic!("{method} {path} is gone"));
        assert_eq!(route.access, *access, "{method} {path}");
    }
}

/// A route without a key, or a change by operators that a limited key may make, is an exception
/// that the table names.
#[test]
fn new_routes_are_guarded() {
    for route in declarations() {
        let is_known = MATRIX
            .iter()
            .any(|(method, path, _)| route.path == *path && method_of(route) == *method);
        let changes_cluster = route.path.starts_with("/v1/admin/") && method_of(route) != "get";
        let is_strict = match route.access {
            Open => false,
            Access::Role(_) => !changes_cluster,
            WholeScope(_) => true,
        };
        assert!(is_known || is_strict, "{} needs a row in MATRIX", route.operation);
    }
}

async fn status(world: &World, key: Option<&str>, method: &str, path: &str) -> (u16, String) {
    let mut request = Request::builder()
        .method(method.to_uppercase().parse::<Method>().unwrap())
        .uri(path)
        .header("content-type", "application/json");
    if let Some(key) = key {
        request = request.header("x-api-key", key);
    }
    // No route accepts this body, so accepted requests have no effect.
    let body = if method == "get" { Body::empty() } else { Body::from("[1]") };
    let answer = world.gateway.handle(request.body(body).unwrap()).await;
    let status = answer.status().as_u16();
    if status != 403 {
        return (status, String::new());
    }
    let bytes = axum::body::to_bytes(answer.into_body(), 1 << 16).await.unwrap();
    (status, String::from_utf8_lossy(&bytes).into_owned())
}

#[tokio::test(flavor = "multi_thread")]
async fn every_route_checks_role_and_scope() {
    let world = World::start(|_| {}).await;
    let limits = [("flows", "payment"), ("regions", "eu")];
    let mut keys = vec![(None, None)];
    for role in Role::ALL {
        keys.push((Some(role.to_string()), Some((role, false))));
        for (limit, value) in limits {
            let (name, secret) = (format!("{role}-{limit}"), format!("vk_{role}_{limit}"));
            let body =
                json!({ "role": role, "hash": hex::encode(digest(&secret)), limit: [value] });
            let change = json!({ "kind": "key", "name": name, "op": "put", "body": body });
            let set =
                json!({ "request_id": name, "why": "a key of each role", "changes": [change] });
            let reply = world.post("/v1/changes", set).await;
            assert_eq!(reply.status, 200, "{reply:?}");
            keys.push((Some(secret), Some((role, true))));
        }
    }
    for declaration in declarations() {
        let (route, needs) = (declaration.path, declaration.access);
        let method = &method_of(declaration);
        for (secret, key) in &keys {
            let (status, text) = status(&world, secret.as_deref(), method, &path_of(route)).await;
            let refused = matches!(status, 401 | 403);
            // `people/roles.rs` of the tests with real processes has the rights of reviewers and drafters.
            let has_own_right = ["scope `drafts`", "scope `cases`", "A reviewer works on cases"];
            // `models.rs` has the models that a limited key may ask.
            let is_other_model = text.contains("no flow that calls the model");
            if is_other_model || has_own_right.iter().any(|words| text.contains(words)) {
                continue;
            }
            assert_eq!(
                !refused,
                admits(needs, *key),
                "{method} {route} by {key:?}: {status} {text}"
            );
            if secret.is_none() && needs != Open {
                assert_eq!(status, 401, "{method} {route}");
            } else if refused {
                let code = if admits(needs, key.map(|(role, _)| (role, false))) {
                    "VD0818"
                } else {
                    "VD0802"
                };
                assert!(text.contains(code), "{method} {route} by {key:?}: {text}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_limited_to_a_flow_reads_only_decisions_of_that_flow() {
    let world = World::start(|_| {}).await;
    for flow in ["payment", "message"] {
        let body = json!({ "role": "viewer", "hash": hex::encode(digest(flow)), "flows": [flow] });
        let change = json!({ "kind": "key", "name": flow, "op": "put", "body": body });
        let set = json!({ "request_id": flow, "why": "a key of a flow", "changes": [change] });
        assert_eq!(world.post("/v1/changes", set).await.status, 200);
    }
    let decided = world.post("/v1/decisions/payment", payment(10.0)).await.json();
    let id = decided["decision_id"].as_str().unwrap();
    for (key, status, found) in [("payment", 200, 1), ("message", 403, 0)] {
        let read = world.send(key, "GET", &format!("/v1/decisions/{id}"), b"").await;
        assert_eq!(read.status, status, "{read:?}");
        let replayed = world.send(key, "POST", &format!("/v1/decisions/{id}:replay"), b"").await;
        assert_eq!(replayed.status, status, "{replayed:?}");
        let search = world.send(key, "GET", "/v1/decisions", b"").await.json();
        assert_eq!(search["decisions"].as_array().unwrap().len(), found, "{search}");
        let export = world.send(key, "GET", "/v1/records", b"").await.json();
        assert_eq!(export["records"].as_array().unwrap().len(), found, "{export}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_key_limited_to_a_flow_reports_only_outcomes_of_that_flow() {
    let world = World::start(|_| {}).await;
    for flow in ["payment", "message"] {
        let body = json!({ "role": "decider", "hash": hex::encode(digest(flow)), "flows": [flow] });
        let change = json!({ "kind": "key", "name": flow, "op": "put", "body": body });
        let set = json!({ "request_id": flow, "why": "a key of a flow", "changes": [change] });
        assert_eq!(world.post("/v1/changes", set).await.status, 200);
    }
    let decided = world.post("/v1/decisions/payment", payment(10.0)).await.json();
    for (key, status) in [("message", 400), ("payment", 200)] {
        let outcome = json!({ "id": key, "decision_id": decided["decision_id"],
            "metric": "chargeback", "value": true });
        let body = json!({ "outcomes": [outcome] }).to_string();
        let reported = world.send(key, "POST", "/v1/outcomes", body.as_bytes()).await;
        assert_eq!(reported.status, status, "{reported:?}");
    }
}
