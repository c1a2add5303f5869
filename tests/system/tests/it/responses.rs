//! Golden texts of the HTTP interface: the JSON of each response, with its members in their order.
//!
//! `responses.txt` was written by the program before its responses had types. With
//! `WRITE_RESPONSES=1`, the test writes it anew; review the difference, because clients see it.

use std::borrow::Cow;
use std::path::Path;

use regex::Regex;
use serde_json::{Value as Json, json};

use crate::process::{KEY, Node, TextResponse, eventually};

const GOLDEN: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/responses.txt");

/// Numbers that differ from run to run, by the member that has them.
const VOLATILE_NUMBERS: &str = "took_us|log_index|bytes";

/// The public key of the first test vector of RFC 8032.
const PUBLIC_KEY: &str = "d75a980182b10ab7d54bfed3c964073a0ee172f3daa62325af021a68f707511a";

/// Replaces what differs from run to run, and nothing else, by fixed words.
struct Normaliser {
    replacements: Vec<(Regex, &'static str)>,
    numbers: Regex,
    /// A member of the supervision tree whose children are replaced already.
    actor: Regex,
}

impl Normaliser {
    fn new() -> Self {
        let volatile = format!(r#""({VOLATILE_NUMBERS})":\d+"#);
        let replacements = [
            (r"\b[0-9a-f]{32,}\b", "HEX"),
            (r"(?i)\b[0-7][0-9A-HJKMNP-TV-Z]{25}\b", "ID"),
            (r"\b\d{4}-\d\d-\d\dT[0-9:.]+Z", "TIME"),
            (r"127\.0\.0\.1:\d+", "ADDRESS"),
            (r#""token":"[^"]+""#, r#""token":"TOKEN""#),
            (r"token=[0-9a-f]+", "token=TOKEN"),
            (r#""duty_cpu_seconds":\{[^}]+\}"#, r#""duty_cpu_seconds":DUTIES"#),
            (volatile.as_str(), r#""$1":N"#),
        ];
        let replacements = replacements.map(|(pattern, text)| (Regex::new(pattern).unwrap(), text));
        let numbers = Regex::new(r"([:\[,])-?\d+(\.\d+)?").unwrap();
        let actor = concat!(
            r#"\{"name":"[^"]+","kind":"[a-z]+","state":"[a-z_]+","restarts":N,"last_panic":null,"#,
            r#""queue_depth":(N|null),"queue_limit":(N|null),"#,
            r#"("duty":\{"scheduled":.*?,"problem":null\},)?"children":\[(ACTOR,?)*\]\}"#,
        );
        let actor = Regex::new(actor).unwrap();
        Self { replacements: replacements.into(), numbers, actor }
    }

    fn apply(&self, text: &str) -> String {
        self.replacements.iter().fold(text.to_owned(), |text, (pattern, replacement)| {
            pattern.replace_all(&text, *replacement).into_owned()
        })
    }
}

/// Collects responses as text.
struct Transcript {
    node: Node,
    normaliser: Normaliser,
    text: String,
}

impl Transcript {
    fn add(&mut self, method: &str, path: &str, body: Option<&Json>) -> TextResponse {
        let bytes = body.map(|body| serde_json::to_vec(body).unwrap()).unwrap_or_default();
        let headers = [("x-api-key", KEY), ("content-type", "application/json")];
        let response = self.node.request(method, path, &headers, &bytes);
        let shown = self.normaliser.apply(&format!("{method} {path}"));
        let text = self.normaliser.apply(&response.text);
        self.text.push_str(&format!("{shown}\n{} {text}\n\n", response.status));
        response
    }

    fn get(&mut self, path: &str) -> TextResponse {
        self.add("GET", path, None)
    }

    fn post(&mut self, path: &str, body: &Json) -> TextResponse {
        self.add("POST", path, Some(body))
    }

    /// Adds a response whose numbers depend on the machine.
    fn get_without_numbers(&mut self, path: &str) {
        let before = self.text.len();
        self.get(path);
        let added = self.text.split_off(before);
        let (head, body) = added.split_once('\n').unwrap();
        let mut body = self.normaliser.numbers.replace_all(body, "${1}N").into_owned();
        // The number of workers depends on the machine: each leaf of the tree becomes a word, until
        // the tree is one.
        while let Cow::Owned(shorter) = self.normaliser.actor.replace_all(&body, "ACTOR") {
            body = shorter;
        }
        self.text.push_str(&format!("{head}\n{body}"));
    }
}

fn decisions(transcript: &mut Transcript) {
    let merchant = json!({ "input": { "name": "Lucky Star Ltd",
        "description": "online sports betting and casino games" } });
    transcript.post("/v1/decisions/merchant_onboarding", &merchant);
    let payment = json!({ "request_id": "r1", "as_of": "2026-01-31T12:00:00Z",
        "input": { "card": "c1", "amount": 6000, "note": "for the casino", "holder": "Ann" } });
    let decided = transcript.post("/v1/decisions/small", &payment).json();
    let id = decided["decision_id"].as_str().unwrap().to_owned();
    let test = json!({ "test": true, "input": { "card": "c2", "amount": 1 } });
    let items = json!({ "items": [test, { "input": {} }] });
    transcript.post("/v1/decisions/small:batch", &items);
    let outcomes = json!({ "outcomes": [
        { "id": "o1", "decision_id": id, "metric": "label", "value": "bad",
          "at": "2026-02-01T00:00:00Z" },
        { "id": "o2", "unit": "c1", "metric": "loss", "value": 1.5 }] });
    transcript.post("/v1/outcomes", &outcomes);
    transcript.post("/v1/outcomes", &outcomes);
    transcript.get(&format!("/v1/decisions/{id}"));
    transcript.add("POST", &format!("/v1/decisions/{id}:replay"), None);
    transcript.add("POST", &format!("/v1/decisions/{id}:replay?recompute=true"), None);
    transcript.get("/v1/decisions?flow=small&limit=1");
    transcript.get("/v1/decisions?flow=small&outcome=block");
    transcript.add("DELETE", "/v1/units/c1", None);
    transcript.get(&format!("/v1/decisions/{id}"));
}

fn changes(transcript: &mut Transcript) {
    let change = |dry_run: bool, value: &str| {
        json!({ "request_id": value, "why": "a list", "dry_run": dry_run, "changes": [
            { "kind": "list", "name": "words", "op": "put",
              "body": { "entries": [{ "value": value }] } }] })
    };
    transcript.post("/v1/changes", &change(true, "x"));
    let applied = transcript.post("/v1/changes", &change(false, "x")).json();
    let revision = applied["revision"].as_u64().unwrap();
    transcript.post("/v1/changes", &change(false, "x"));
    transcript.post("/v1/changes", &change(false, "y"));
    let rollback = |dry_run: bool| json!({ "request_id": "back", "why": "back", "dry_run": dry_run, "to_revision": revision });
    transcript.post("/v1/rollback", &rollback(true));
    transcript.post("/v1/rollback", &rollback(false));
    let stale = json!({ "request_id": "stale", "why": "stale", "changes": [
        { "kind": "list", "name": "words", "op": "delete", "expected_revision": 0 }] });
    transcript.post("/v1/changes", &stale);
    transcript.get("/v1/history?kind=list&name=words");
    transcript.get("/v1/history?kind=list&name=words&limit=1");
    transcript.get("/v1/objects/list/words");
    transcript.get(&format!("/v1/objects/list/words?revision={revision}"));
    transcript.get("/v1/objects/rule_set?bodies=false");
    transcript.get(&format!("/v1/watch?from={revision}&poll_ms=0"));
    transcript.get("/v1/watch?poll_ms=0");
    transcript.get(&format!("/v1/admin/diff?from={}&to={}", revision - 1, revision + 1));
}

fn flags(transcript: &mut Transcript) {
    let context = json!({ "context": { "targetingKey": "u", "country": "DE" } });
    transcript.post("/ofrep/v1/evaluate/flags/greeting", &context);
    transcript.post("/ofrep/v1/evaluate/flags/off", &context);
    transcript.post("/ofrep/v1/evaluate/flags/absent", &context);
    transcript.post("/ofrep/v1/evaluate/flags", &context);
}

fn operations(transcript: &mut Transcript) {
    for path in ["/v1/status", "/v1/status?state_hash=true", "/v1/admin/members"] {
        transcript.get_without_numbers(path);
    }
    for path in ["/v1/admin/actors", "/v1/admin/blobs", "/v1/admin/refusals"] {
        transcript.get_without_numbers(path);
    }
    transcript.get_without_numbers("/v1/admin/authority");
    transcript.get(&format!("/v1/models/{}:readiness", "ab".repeat(32)));
    let dry = json!({ "dry_run": true });
    transcript.post("/v1/admin/tokens", &dry);
    transcript.post("/v1/admin/tokens", &json!({ "valid_s": 60, "voter": false, "why": "grow" }));
    for verb in ["promote", "remove", "drain", "replace"] {
        transcript.post(&format!("/v1/admin/members/7:{verb}"), &dry);
    }
    transcript.post("/v1/admin/members/7:promote", &json!({ "request_id": "p", "why": "again" }));
    transcript.post("/v1/admin/members/7:replace", &json!({ "request_id": "q", "why": "dead" }));
    transcript.post("/v1/admin/loglevel", &json!({ "directives": "info", "dry_run": true }));
    transcript.post("/v1/admin/loglevel", &json!({ "directives": "info", "for_s": 5 }));
    transcript.post("/v1/admin/loglevel", &json!({}));
    transcript.add("POST", "/v1/admin/clock?dry_run=true", None);
    transcript.add("POST", "/v1/admin/clock", None);
    let time = json!({ "request_id": "t", "why": "a test", "dry_run": true });
    transcript.post("/v1/admin/time", &time);
    transcript.post("/v1/admin/drain", &dry);
    transcript.post("/v1/admin/certificates", &json!({ "name": "nobody" }));
    let key = json!({ "role": "viewer", "public_key": PUBLIC_KEY });
    transcript.post(
        "/v1/changes",
        &json!({ "request_id": "key", "why": "an operator",
        "changes": [{ "kind": "key", "name": "ann", "op": "put", "body": key }] }),
    );
    transcript.post("/v1/admin/certificates", &json!({ "name": "ann" }));
    let step = |dry_run: bool| json!({ "request_id": "a", "why": "a test", "dry_run": dry_run });
    transcript.post("/v1/admin/authority/install", &step(true));
    transcript.post("/v1/admin/authority/use", &step(false));
    let begun = transcript.post("/v1/admin/transfers", &json!({ "purpose": "model", "bytes": 3 }));
    let path = format!("/v1/admin/transfers/{}", begun.json()["id"].as_str().unwrap());
    transcript.post(&path, &json!({ "offset": 0, "data": "YWJj" }));
    transcript.get(&path);
    transcript.add("DELETE", &path, None);
    for path in ["/healthz", "/readyz", "/v1/nothing"] {
        transcript.get(path);
    }
    transcript.add("PUT", "/v1/status", None);
}

/// Writes the catalogue of the demo, and a small flow beside it.
fn write_catalogue(folder: &Path) {
    let write = |path: &str, bytes: &[u8]| {
        let path = folder.join("catalogue").join(path);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    };
    for (path, bytes) in verdict_node::demo_files::FILES {
        write(path, bytes);
    }
    for (path, text) in crate::fixture::FILES {
        let path = match *path {
            "flows/payment.yaml" => "flows/small.yaml",
            "rules/payment.yaml" => "rules/small.yaml",
            "flags/demo.flagd.json" => "flags/small.flagd.json",
            path => path,
        };
        write(path, text.replace("payment", "small").as_bytes());
    }
}

#[test]
fn responses_keep_their_text() {
    let folder = tempfile::tempdir().unwrap();
    write_catalogue(folder.path());
    let normaliser = Normaliser::new();
    let node = Node::start_in(folder.path());
    // A duty publishes the admin port's address shortly after the start.
    let member = || node.get("/v1/admin/members").json()["peers"][0]["member"].take();
    eventually(member, |member| member["attributes"]["admin_address"] != "");
    let mut transcript = Transcript { node, normaliser, text: String::new() };
    decisions(&mut transcript);
    changes(&mut transcript);
    flags(&mut transcript);
    operations(&mut transcript);
    if std::env::var_os("WRITE_RESPONSES").is_some() {
        std::fs::write(GOLDEN, &transcript.text).unwrap();
        return;
    }
    let golden = std::fs::read_to_string(GOLDEN).unwrap();
    for (found, expected) in transcript.text.split("\n\n").zip(golden.split("\n\n")) {
        assert_eq!(found, expected);
    }
    assert_eq!(transcript.text.len(), golden.len());
}
