//! Check of `docs/reference/codes.md`, the table of messages: each code once, with its title, an example of a
//! message and the advice.
//!
//! The test causes each message by a node or a command. Where that needs a broken disk or other
//! nodes, it takes the crate's error. Messages must not contain a library's own words. The examples
//! in the table must equal the program's messages, except for numbers. The test fails for a code
//! without a row, and for one that is neither caused nor excused. `WRITE_CODES=1` rewrites the
//! table.

use std::collections::BTreeMap;
use std::path::Path;
use std::process::Command;

use serde_json::{Value as Json, json};
use verdict_actors::RuntimeError;
use verdict_actors::outbox::OutboxError;
use verdict_config::Code;
use verdict_consensus::{ChangeRejected, LogError, ProposeError, disk_failure};
use verdict_journal::JournalError;

use crate::fixture::FILES;
use crate::process::{KEY, Node, VERDICT, VIEWER_KEY, write_files};

/// The caused messages, by code.
type Messages = BTreeMap<String, String>;

/// Records the first message of each code: the faults of a problem, or else its detail.
fn note(messages: &mut Messages, problem: &Json) {
    let mut put = |code: &Json, path: &Json, message: &Json| {
        let (Some(code), Some(message)) = (code.as_str(), message.as_str()) else { return };
        let path = path.as_str().unwrap_or_default();
        let text = if path.is_empty() { message.to_owned() } else { format!("{path}: {message}") };
        messages.entry(code.to_owned()).or_insert(text);
    };
    for fault in problem["faults"].as_array().into_iter().flatten() {
        put(&fault["code"], &fault["path"], &fault["message"]);
    }
    put(&problem["code"], &Json::Null, &problem["detail"]);
    // A command that fails as a whole has one text, which begins with the code.
    let whole = problem["error"].as_str().and_then(|text| text.split_once(' '));
    if let Some((code, text)) = whole.filter(|(code, _)| Code::from_text(code).is_some()) {
        put(&code.into(), &Json::Null, &text.into());
    }
}

/// A catalogue whose files cannot be parsed, with one fault per file.
const UNREADABLE: &[(&str, &str)] = &[
    ("rules/Bad Name.yaml", "rule_set: bad\nflow: f\nrules: []\n"),
    ("rules/syntax.yaml", "rule_set: [syntax\n"),
    ("rules/key.yaml", "rule_set: key\nflow: payment\nruels: []\n"),
    ("rules/missing.yaml", "rule_set: missing\nrules: []\n"),
    (
        "rules/value.yaml",
        "rule_set: value\nflow: payment\nrules: [{ id: a, severity: grave, when: 'true' }]\n",
    ),
    (
        "flags/one.flagd.json",
        r#"{"flags": {"same": {"state": "ENABLED", "variants": {"on": true}, "defaultVariant": "on"}}}"#,
    ),
    (
        "flags/two.flagd.json",
        r#"{"flags": {"same": {"state": "ENABLED", "variants": {"on": true}, "defaultVariant": "on"}}}"#,
    ),
];

/// A catalogue that can be parsed but not compiled.
const UNFIT: &[(&str, &str)] = &[
    (
        "flows/payment.yaml",
        "flow: payment\nfields:\n  amount: { type: int }\n  country: { type: symbol }\nrules: [risk, gone]\n",
    ),
    (
        "rules/risk.yaml",
        "rule_set: risk\nflow: payment\nrules:\n\
         \x20 - { id: syntax, severity: low, when: 'amount >', then: { points: 1, reason: A } }\n\
         \x20 - { id: type, severity: low, when: 'amount == \"x\"', then: { points: 1, reason: A } }\n\
         \x20 - { id: field, severity: low, when: 'amonut > 1', then: { points: 1, reason: A } }\n",
    ),
];

/// A flag with an invalid definition.
const FLAG: &[(&str, &str)] = &[(
    "flags/odd.flagd.json",
    r#"{"flags": {"odd": {"state": "ON", "variants": {"on": true}, "defaultVariant": "on"}}}"#,
)];

/// A decision table with an invalid cell.
const TABLE: &[(&str, &str)] = &[
    ("flows/payment.yaml", "flow: payment\nfields:\n  amount: { type: int }\nrules: [table]\n"),
    (
        "rules/table.yaml",
        "rule_set: table\nflow: payment\nrules:\n\
         \x20 - { id: by_table, severity: low, table: { name: bands }, then: { reason: A } }\n",
    ),
    ("tables/bands.csv", "amount,then.points\n\">= many\",10\n"),
];

/// A catalogue with failing tests.
const RED: &[(&str, &str)] = &[
    (
        "flows/payment.yaml",
        "flow: payment\nfields:\n  amount: { type: int }\nrules: [risk]\ntests:\n\
         \x20 - { description: a small payment, input: { amount: 1 }, expect: { outcome: review } }\n",
    ),
    (
        "rules/risk.yaml",
        "rule_set: risk\nflow: payment\nrules:\n\
         \x20 - id: large\n\
         \x20   severity: low\n\
         \x20   when: amount > 5000 && amount < 9000\n\
         \x20   then: { points: 1, reason: LARGE }\n\
         \x20   tests:\n\
         \x20     - { description: just above, given: { amount: 5000 }, expect: { hit: true } }\n",
    ),
];

fn command(folder: &Path, arguments: &[&str]) -> Json {
    let output = Command::new(VERDICT).args(arguments).arg("--json").current_dir(folder).output();
    let output = output.expect("the command runs");
    let printed = String::from_utf8_lossy(&output.stdout);
    serde_json::from_str(&printed)
        .unwrap_or_else(|error| panic!("{arguments:?}: {error}: {printed}"))
}

/// Returns a rule set whose patterns over a long text exceed the cost limit of a set.
fn costly() -> String {
    let rules = (0..30).map(|number| {
        format!(
            "  - {{ id: r{number}, severity: low, when: 'note.matches(r\"(a|b)*c{number}\")', \
             then: {{ points: 1, reason: A }} }}\n"
        )
    });
    format!("rule_set: risk\nflow: payment\nrules:\n{}", rules.collect::<String>())
}

fn by_commands(messages: &mut Messages) {
    let folder = tempfile::tempdir().expect("a folder");
    let flow =
        "flow: payment\nfields:\n  note: { type: string, max_chars: 1000000 }\nrules: [risk]\n";
    let costly = costly();
    write_files(
        &folder.path().join("costly"),
        &[("flows/payment.yaml", flow), ("rules/risk.yaml", &costly)],
    );
    note(messages, &command(folder.path(), &["check", "costly"]));
    for (name, files) in [
        ("unreadable", UNREADABLE),
        ("unfit", UNFIT),
        ("flag", FLAG),
        ("table", TABLE),
        ("red", RED),
    ] {
        write_files(&folder.path().join(name), files);
        note(messages, &command(folder.path(), &["check", name]));
    }
    let here = folder.path();
    write_files(
        here,
        &[
            ("data.csv", "amount,label\n1,\n2,b\n"),
            ("node.toml", "[http]\nadress = \"127.0.0.1:7700\"\n"),
            ("model/model.json", "{}"),
        ],
    );
    note(
        messages,
        &command(here, &["train", "--data", "data.csv", "--label", "label", "--out", "m"]),
    );
    write_files(here, &[("suite.yaml", "threshold: 2\n")]);
    note(messages, &command(here, &["model", "test", "model", "--suite", "suite.yaml"]));
    note(
        messages,
        &command(here, &["eval", "--model", "model", "--data", "data.csv", "--label", "label"]),
    );
    note(messages, &command(here, &["drift", "detect", "--data", "data.csv", "--column", "x"]));
    note(messages, &command(here, &["check-config", "--config", "node.toml"]));
}

/// Puts a rollout without a challenger, first to start and then as a draft, and pauses the draft.
fn by_rollouts(messages: &mut Messages, node: &Node) {
    for draft in [false, true] {
        let body = json!({ "rollout": "stricter", "draft": draft });
        let put = json!({ "kind": "rollout", "name": "stricter", "op": "put", "body": body });
        let request = json!({ "request_id": "rollout", "why": "a test", "changes": [put] });
        note(messages, &node.post("/v1/changes", &request).json());
    }
    let pause = json!({ "request_id": "pause", "why": "a test" });
    note(messages, &node.post("/v1/rollouts/stricter:pause", &pause).json());
}

/// Puts experiments that a node rejects.
fn by_experiments(messages: &mut Messages, node: &Node) {
    let running = |key: &str, member: &str, value: Json| {
        let arms = json!([{ "name": "a", "weight": 50 }, { "name": "b", "weight": 50 }]);
        let mut body = json!({ "experiment": key, "state": "running", "arms": arms });
        (body["metrics"], body[member]) = (json!(["paid"]), value);
        json!({ "kind": "experiment", "name": key, "op": "put", "body": body })
    };
    let metric = json!({ "metric": "paid", "type": "binary", "source": { "outcome": "paid" } });
    let layer = json!({ "name": "checkout", "from": 0, "until": 50 });
    let segments = (0..51).map(|at| (format!("s{at}"), json!({ "==": [{ "var": "n" }, at] })));
    for mut changes in [
        vec![running("stricter", "weights_total", json!(90))],
        vec![running("stricter", "state", json!("paused"))],
        vec![running("stricter", "layer", layer.clone()), running("milder", "layer", layer)],
        vec![running(
            "stricter",
            "analysis",
            json!({ "units": 900, "baseline": 0.1, "effect": 0.01 }),
        )],
        vec![running("stricter", "segments", segments.collect())],
    ] {
        changes.push(json!({ "kind": "metric", "name": "paid", "op": "put", "body": metric }));
        let body = json!({ "request_id": "e1", "why": "a test", "changes": changes });
        note(messages, &node.post("/v1/changes", &body).json());
    }
}

/// Sends requests that a node rejects.
fn by_node(messages: &mut Messages) {
    let node = Node::start(FILES);
    let mut post = |path: &str, body: &Json| {
        let answer = node.post(path, body);
        note(messages, &answer.json());
        answer.json()
    };
    let decide = "/v1/decisions/payment";
    post(decide, &json!({ "input": { "amount": "much" } }));
    post("/v1/decisions/none", &json!({ "input": {} }));
    post(decide, &json!({ "input": { "card": "a", "amount": 1 }, "request_id": "once" }));
    post(decide, &json!({ "input": { "card": "b", "amount": 1 }, "request_id": "once" }));
    post("/v1/outcomes", &json!({ "outcomes": [{ "id": "1" }] }));
    post("/v1/nothing", &json!({}));
    post("/v1/backtests/b:cancel", &json!({}));
    let flag = json!({ "state": "ENABLED", "variants": { "on": true }, "defaultVariant": "on" });
    let change = |name: &str, why: &str, revision: Option<u64>| {
        json!({ "request_id": name, "why": why, "changes": [
            { "kind": "flag", "name": "greeting", "op": "put", "body": flag, "expected_revision": revision },
        ] })
    };
    post("/v1/changes", &change("c1", "", None));
    post("/v1/changes", &change("c2", "a conflict", Some(99)));
    post("/v1/changes", &change("c3", &"long ".repeat(2_000), None));
    let invalid = json!({ "request_id": "c4", "why": "a flow without fields", "changes": [
        { "kind": "flow", "name": "empty", "op": "put", "body": { "flow": "empty" } },
    ] });
    post("/v1/changes", &invalid);
    let asked = json!({ "request_id": "m1", "why": "a test" });
    post("/v1/admin/members/999:promote", &asked);
    post("/v1/admin/authority/use", &asked);
    post("/v1/rollback", &json!({ "request_id": "r1", "why": "too far", "to_revision": 99 }));
    by_experiments(messages, &node);
    by_rollouts(messages, &node);
    for path in
        ["/v1/decisions/01K0V3Z6J8Q2M5X4T7B9C1D3E5", "/v1/models/none", "/v1/objects/list/none"]
    {
        note(messages, &node.get(path).json());
    }
    type Attempt<'a> = (&'a str, &'a str, &'a [(&'a str, &'a str)], &'a str);
    let requests: [Attempt<'_>; 8] = [
        ("GET", "/v1/status", &[("X-API-Key", "wrong")], ""),
        ("POST", "/v1/changes", &[("X-API-Key", VIEWER_KEY)], "{}"),
        ("POST", decide, &[("X-API-Key", KEY)], "{\"input\": "),
        ("DELETE", decide, &[("X-API-Key", KEY)], ""),
        ("POST", decide, &[("X-API-Key", KEY), ("Content-Type", "text/plain")], "{}"),
        ("GET", "/v1/status", &[("X-API-Key", KEY), ("X-Verdict-Min-Revision", "99")], ""),
        ("GET", "/v1/status", &[("X-API-Key", KEY), ("Host", "evil.example")], ""),
        ("POST", "/v1/changes", &[("X-API-Key", KEY), ("Origin", "https://evil.example")], "{}"),
    ];
    for (method, path, headers, body) in requests {
        note(messages, &node.request(method, path, headers, body.as_bytes()).json());
    }
    let large = vec![b' '; 3 << 20];
    let answer = node.request("POST", decide, &[("X-API-Key", KEY)], &large);
    note(messages, &answer.json());
}

/// Adds errors of the crates that normally need a broken disk, a wrong clock or other nodes.
fn by_errors(messages: &mut Messages) {
    let folder = || "verdict-dev/data/raft".to_owned();
    let damage = || LogError::Damaged {
        file: "verdict-dev/data/raft/store".to_owned(),
        offset: 4_096,
        detail: "the checksum does not fit".to_owned(),
    };
    let failure = disk_failure("a sync failed: No space left on device (os error 28)");
    let logs = [
        damage(),
        LogError::Obsolete("verdict-dev/data/log".into()),
        LogError::Newer { folder: folder(), found: 4, known: 3 },
        LogError::Locked(folder()),
        LogError::Gap {
            folder: folder(),
            detail: "entries 1041 to 1060 were acknowledged and are gone".to_owned(),
        },
        LogError::Foreign {
            folder: folder(),
            detail: "it belongs to node 2 of the cluster pay, not to node 3 of the cluster pay"
                .to_owned(),
        },
    ];
    let proposals = [
        ProposeError::NoLeader,
        ProposeError::OutcomeUnknown,
        ProposeError::ClockDoubtful,
        ProposeError::Overloaded,
        ChangeRejected::TooOld { request_id: "c1".to_owned() }.into(),
        ChangeRejected::ForeignRevision { revision: 1_009, after: 9, from: 1_000_000 }.into(),
    ];
    let requests = [
        RuntimeError::UnitErased,
        RuntimeError::ReplayUnavailable("revision 41 is no longer retained".to_owned()),
        RuntimeError::DeadlineExceeded,
        RuntimeError::Draining,
        RuntimeError::OutOfService(verdict_actors::Unfit {
            cause: verdict_actors::Cause::StalledDisk,
            detail: "its disk has finished no sync for 15 s".to_owned(),
            has_left: true,
            since_ms: 0,
        }),
        RuntimeError::NotReady(vec![(2, "the model risk is being fetched".to_owned())]),
    ];
    let mut put = |code: Code, text: String| {
        messages.entry(code.as_str().to_owned()).or_insert(text);
    };
    logs.iter().for_each(|error| put(error.code(), error.to_string()));
    proposals.iter().for_each(|error| put(error.code(), error.to_string()));
    requests.iter().for_each(|error| put(error.code(), error.to_string()));
    let full = OutboxError::Full { entries: 200_000, bytes: 30_000_000 };
    put(full.code(), full.to_string());
    let failed = JournalError::Failed(failure);
    put(failed.code(), failed.to_string());
}

/// Codes without a message in this test, each with the reason. Other tests cause them.
const ELSEWHERE: &[(Code, &str)] = &[
    (Code::FileUnread, "needs a misspelt folder: see harms.rs of node"),
    (Code::FlagNotFound, "OFREP has names of its own for errors"),
    (Code::UnitFull, "needs a full row: see experiments/homes.rs"),
    (Code::RowsFull, "needs a full node: see experiments/homes.rs"),
    (Code::BacktestLimit, "needs very many rows: see backtests/board.rs of actors"),
    (Code::UnitHeld, "needs a hold: see units.rs"),
    (Code::CaseNotFound, "needs a queue: see people/cases.rs"),
    (Code::CaseState, "needs a case: see people/cases.rs"),
    (Code::ModelInput, "needs a trained model"),
    (Code::LearningInvalid, "needs a model that learns: see learning/control.rs"),
    (Code::JobState, "needs a job: see learning/control.rs"),
    (Code::JobLimit, "needs a job: see learning/jobs.rs"),
    (Code::RebuildRefused, "needs a trained model: see learning/lineage.rs"),
    (Code::ValidationOverdue, "needs a trained model: see learning/lineage.rs"),
    (Code::PeerUnreachable, "needs a node that is away: see cluster.rs"),
    (Code::NotAVoter, "needs a learner: see admin_members.rs"),
    (Code::CertificateInvalid, "needs certificates: see provided_certificates.rs"),
    (Code::ApprovalMissing, "needs a guard: see people/drafts.rs"),
    (Code::DraftState, "needs a draft: see people/drafts.rs"),
    (Code::HarmNotAccepted, "needs a harmful change: see harms.rs of node"),
    (Code::NodeRemoved, "needs a removed node: see attacks.rs"),
    (Code::LeaderUnknown, "needs voters that are gone: see attacks.rs"),
    (Code::PeerTopicUnknown, "only other nodes receive it: see attacks_topics.rs"),
    (Code::PeerMessageInvalid, "only other nodes receive it: see attacks_topics.rs"),
    (Code::ClusterForming, "needs peers that are away: see bootstrap.rs"),
    (Code::StateOutdated, "needs an old copy of a disk: see bootstrap.rs"),
    (Code::EnvelopeInvalid, "needs a forged request: see verdict-admin"),
    (Code::EnvelopeExpired, "needs a request that waited: see verdict-admin"),
    (Code::EnvelopeReplayed, "needs a request that is sent twice: see verdict-admin"),
    (Code::EnvelopeForeign, "needs a request for another node: see verdict-admin"),
    (Code::OperatorUnknown, "needs a key that is not enrolled: see verdict-admin"),
    (Code::OutOfScope, "needs a limited key: see admin.rs"),
    (Code::ProofMissing, "needs a node that forwards: see attacks_proof.rs"),
    (Code::KeyNotInCatalogue, "needs a node that forwards: see attacks_proof.rs"),
    (Code::ProofInvalid, "needs a node that forwards: see attacks_proof.rs"),
    (Code::ResponseUnreadable, "needs a node of another version: see client.rs of node"),
    (Code::WrongRegion, "needs nodes in two regions: see regions/placement.rs"),
    (Code::RateExceeded, "needs a key with a rate: see guards_http/keys.rs"),
    (Code::AddressTooLong, "needs a raw socket: see guards_http/connections.rs"),
    (Code::HeadersTooLarge, "needs a raw socket: see guards_http/connections.rs"),
    (Code::SignOnRefused, "needs a provider: see people.test.js of the console"),
    (Code::ProviderUnreachable, "needs a provider: see people.test.js of the console"),
    (Code::Internal, "needs a fault of the program"),
];

/// Replaces the numbers in a message, because they differ from run to run.
fn shape(text: &str) -> String {
    let mut shape = String::new();
    for char in text.chars() {
        match char {
            '0'..='9' if shape.ends_with('#') => {}
            '0'..='9' => shape.push('#'),
            other => shape.push(other),
        }
    }
    shape
}

/// Returns the rows of the table: code, title, message, advice.
fn rows(text: &str) -> BTreeMap<&str, (&str, &str, &str)> {
    text.lines()
        .filter(|line| line.starts_with("| VD"))
        .filter_map(|line| {
            let mut cells = line.trim_matches('|').split(" | ").map(str::trim);
            Some((cells.next()?, (cells.next()?, cells.next()?, cells.next()?)))
        })
        .collect()
}

fn cell(text: &str) -> String {
    text.replace('|', "\\|").replace('\n', " ").replace('<', "&lt;")
}

#[test]
fn the_table_of_messages_has_each_code_once_and_says_what_people_read() {
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the repository");
    let file = file.join("docs/reference/codes.md");
    let text = std::fs::read_to_string(&file).expect("docs/reference/codes.md");
    let written = rows(&text);
    let mut messages = Messages::new();
    by_commands(&mut messages);
    by_node(&mut messages);
    by_errors(&mut messages);
    for (code, message) in &messages {
        for word in [
            "os error",
            "expected struct",
            "Error(",
            "StringRecord",
            "invalid type",
            "EOF",
            "panicked",
            "Some(",
            "openraft",
            "bincode",
            "serde",
            " { ",
        ] {
            assert!(!message.contains(word), "{code} shows the words of a library: {message}");
        }
    }
    let mut table = String::new();
    let mut wrong = Vec::new();
    for code in Code::ALL {
        let (title, advice) = (cell(code.title()), cell(code.advice()));
        let row = written.get(code.as_str());
        let provoked = messages.get(code.as_str()).map(|message| shape(&cell(message)));
        let says_same = row.is_some_and(|(t, m, a)| {
            (*t, *a) == (&*title, &*advice)
                && !m.is_empty()
                && provoked.is_none_or(|provoked| provoked == shape(m))
        });
        if !says_same {
            wrong.push(code.as_str());
        }
        let example = row.map(|(_, message, _)| (*message).to_owned());
        let message = messages.get(code.as_str()).map(|message| cell(message)).or(example);
        let message = message.unwrap_or_default();
        table.push_str(&format!("| {code} | {title} | {message} | {advice} |\n"));
    }
    if std::env::var_os("WRITE_CODES").is_some() {
        let head = text.split("| VD").next().expect("a head");
        std::fs::write(&file, format!("{head}{table}")).expect("docs/reference/codes.md");
    }
    assert_eq!(
        written.len(),
        Code::ALL.len(),
        "docs/reference/codes.md has other codes, or lacks some"
    );
    assert!(
        wrong.is_empty(),
        "rows of docs/reference/codes.md differ or are absent: {}",
        wrong.join(", ")
    );
    let excused: Vec<&str> = ELSEWHERE.iter().map(|(code, _)| code.as_str()).collect();
    let silent: Vec<&str> = Code::ALL.iter().map(|code| code.as_str()).collect();
    let silent = silent.into_iter().filter(|code| !messages.contains_key(*code));
    assert_eq!(
        silent.collect::<Vec<_>>(),
        excused,
        "codes that are not provoked, and those excused"
    );
}
