//! Tests of the sign-on with providers that are slow, fail, or have their own claims.

#[path = "signon/provider.rs"]
mod provider;

use std::time::Duration;

use serde_json::{Value as Json, json};

use self::provider::{Provider, parameter};
use crate::cluster::harness::{Cluster, JsonResponse, read_response};
use crate::experiments::support::{change, put};
use crate::process::eventually;
use crate::rollouts::controller::shop::Shop;

const PAGE: &str = include_str!("../../../../../docs/internals/people/sign-on.md");
const DESK: &str = "groups = [{ group = 'desk', role = 'reviewer' }]";
const BACK: &str = "http://127.0.0.1:7707/callback";

/// Starts voters, and a provider that has Ann in the group `desk`.
fn start(voters: usize, settings: &str) -> (Cluster, Provider) {
    let provider = Provider::start();
    provider.state.lock().claims = json!({ "email": "ann@example.com", "groups": ["desk"] });
    let issuer = &provider.issuer;
    let section = format!("[sign_on]\nissuer = '{issuer}'\nclient_id = 'verdict'\n{settings}");
    (Shop::open(&["eu"; 3][..voters], &section).cluster, provider)
}

/// Posts to a node, and waits for longer than the harness does.
fn post(url: &str, key: &str, body: &Json) -> JsonResponse {
    let config = ureq::Agent::config_builder().http_status_as_error(false);
    let agent = config.timeout_global(Some(Duration::from_secs(180))).build().new_agent();
    let request = agent.post(url).header("X-API-Key", key).content_type("application/json");
    read_response(request.send(body.to_string())).expect("a response")
}

/// Returns the request that finishes a new sign-on.
fn begin(node: &str) -> Json {
    let begun = post(&format!("{node}/sign-on"), "", &json!({ "redirect_uri": BACK })).body;
    let url = begun["url"].as_str().unwrap_or_else(|| panic!("{begun}"));
    json!({ "redirect_uri": BACK, "verifier": begun["verifier"], "code": parameter(url, "nonce") })
}

fn finish(node: &str, request: &Json) -> Json {
    post(&format!("{node}/sign-on/finish"), "", request).body
}

fn sign_on(node: &str) -> Json {
    finish(node, &begin(node))
}

#[track_caller]
fn assert_names(refusal: &Json, cause: &str) {
    assert!(refusal["detail"].as_str().is_some_and(|it| it.contains(cause)), "{cause}: {refusal}");
}

#[test]
fn the_cause_of_a_refusal_reaches_the_person_and_the_log() {
    let (cluster, provider) = start(1, DESK);
    let node = &cluster.nodes[0];
    let check = |request: &Json, cause: &str| {
        assert_names(&finish(&node.http, request), cause);
        eventually(|| node.log(), |log| log.contains(cause));
    };
    let mut returned = begin(&node.http);
    returned["error"] = json!("not assigned\nto the application");
    check(&returned, "not assigned to the application");
    assert!(provider.state.lock().codes.is_empty());

    provider.state.lock().claims = json!({ "email": "ann@example.com" });
    check(&begin(&node.http), "The claim groups is missing");
    provider.state.lock().claims["_claim_names"] = json!({ "groups": "src1" });
    check(&begin(&node.http), "too many groups");
    for (path, status, description, cause) in [
        ("/info", 403, "no consent", "too many groups"),
        ("/info", 403, "no consent", "no consent"),
        ("/token", 401, "the secret has expired", "the secret has expired"),
        ("/token", 503, "closed for repairs", "closed for repairs"),
    ] {
        let body = json!({ "error": "failed", "error_description": description });
        provider.state.lock().failure = Some((path, status, body));
        check(&begin(&node.http), cause);
    }
}

#[test]
fn a_sign_out_names_the_address_at_the_provider_and_works_without_it() {
    let (cluster, provider) = start(1, DESK);
    let node = &cluster.nodes[0].http;
    let sign_out = |session: &Json| {
        let request = cluster.agent.delete(format!("{node}/v1/session"));
        let key = session["key"].as_str().expect("a key");
        read_response(request.header("X-API-Key", key).call()).expect("a response")
    };
    let [first, second] = [sign_on(node), sign_on(node)];
    assert!(first["id_token"].is_string(), "{first}");
    let expected = format!("{}/leave?client_id=verdict", provider.issuer);
    assert_eq!(sign_out(&first).body["sign_out_url"], expected);

    provider.state.lock().failure = Some(("/.well-known/openid-configuration", 502, Json::Null));
    let ended = sign_out(&second);
    assert_eq!((ended.status, ended.body.get("sign_out_url")), (200, None));
    assert_eq!(sign_out(&second).status, 401);
}

#[test]
fn a_slow_provider_works_at_a_follower_and_gets_each_code_once() {
    let (cluster, provider) = start(3, DESK);
    let leader = cluster.leader(0);
    let follower = &cluster.nodes[(leader + 1) % 3].http;
    let [first, second] = [begin(follower), begin(follower)];
    {
        // Four such requests take longer than a request between nodes, or a usual one over HTTP.
        let mut state = provider.state.lock();
        state.delay = Duration::from_millis(2_600);
        state.claims = json!({ "email": "ann@example.com" });
        state.info = json!({ "groups": { "desk": { "1001": "example.com" } } });
    }
    let session = finish(follower, &first);
    assert_eq!(session["role"], "reviewer", "{session}");
    assert_names(&finish(follower, &first), "used before");

    std::thread::scope(|scope| {
        let finishing = scope.spawn(|| finish(follower, &second));
        eventually(|| provider.state.lock().codes.len(), |count| *count == 2);
        cluster.signal(leader, "-KILL");
        assert_names(&finishing.join().unwrap(), "leader changed");
    });
    assert_eq!(json!(provider.state.lock().codes), json!([first["code"], second["code"]]));
}

#[test]
fn a_sign_on_at_a_follower_overtakes_drafts_that_are_being_saved() {
    let (cluster, _provider) = start(2, DESK);
    let fields = json!({ "card": { "type": "symbol", "max_chars": 16 } });
    let flow = json!({ "flow": "scan", "unit": "card", "fields": fields, "rules": ["patterns"] });
    let patterns = |draft: usize, count: usize| {
        let rule = |number| {
            let when =
                format!(r#"card.matches(r"(?i)^d{draft}r{number}[a-z]{{2,20}}\d{{2,12}}$")"#);
            json!({ "id": format!("r{number}"), "when": when, "then": { "points": 1 } })
        };
        let rules: Json = (0..count).map(rule).collect();
        put(
            "rule_set",
            "patterns",
            &json!({ "rule_set": "patterns", "flow": "scan", "rules": rules }),
        )
    };
    change(&cluster, &[put("flow", "scan", &flow), patterns(0, 1)]);
    let follower = &cluster.nodes[1 - cluster.leader(0)].http;
    let key = &cluster.key;
    let save = |draft: usize| {
        let body = json!({ "why": "more rules", "changes": [patterns(draft, 250)] });
        post(&format!("{follower}/v1/drafts/d{draft}"), key, &body)
    };
    let request = begin(follower);
    std::thread::scope(|scope| {
        // A connection between nodes takes four at once, so some still wait when the first has ended.
        let saves: Vec<_> = (0..9).map(|draft| scope.spawn(move || save(draft))).collect();
        let count_running = || saves.iter().filter(|it| !it.is_finished()).count();
        eventually(count_running, |running| *running < 9);
        assert_eq!(finish(follower, &request)["role"], "reviewer");
        assert!(count_running() >= 2, "the sign-on has waited for the drafts");
        for saved in saves.into_iter().map(|it| it.join().unwrap()) {
            assert_eq!(saved.status, 200, "{}", saved.body);
        }
    });
}

#[test]
fn each_recipe_of_the_manual_admits_a_person_with_the_claims_of_its_provider() {
    let ann = "ann@example.com";
    // Okta keeps the ID token of the code flow thin, and has the groups in its user info.
    for (heading, claims, info) in [
        (
            "Google",
            json!({ "email": ann, "email_verified": true, "hd": "example.com" }),
            Json::Null,
        ),
        ("Entra", json!({ "upn": ann, "roles": ["fraud-desk"], "hasgroups": true }), Json::Null),
        ("Okta", json!({ "preferred_username": ann }), json!({ "groups": ["fraud-desk"] })),
        (
            "Keycloak",
            json!({ "preferred_username": ann, "email_verified": false, "groups": ["/fraud-desk"] }),
            Json::Null,
        ),
    ] {
        let section = PAGE.split_once(&format!("### {heading}\n")).expect("a recipe").1;
        let block = section.split_once("[sign_on]\n").expect("settings").1;
        let lines = block.lines().take_while(|line| *line != "```");
        let is_of_client = |line: &str| line.starts_with("issuer") || line.starts_with("client_");
        let settings: Vec<&str> = lines.filter(|line| !is_of_client(line)).collect();
        let (cluster, provider) = start(1, &settings.join("\n"));
        provider.state.lock().claims = claims;
        provider.state.lock().info = info;
        let session = sign_on(&cluster.nodes[0].http);
        assert_eq!([&session["name"], &session["role"]], [ann, "reviewer"], "{heading}: {session}");
    }
}
