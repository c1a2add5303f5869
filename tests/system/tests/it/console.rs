//! Tests of what the console needs from a node: stored YAML, the one-time link, and the living demo.

use std::io::{BufRead, BufReader};
use std::process::{Command, Stdio};

use serde_json::{Value as Json, json};
use verdict_config::time::DAY_MS;
use verdict_harness::launcher::Process;

use crate::commands::run;
use crate::process::{KEY, Node, VERDICT, eventually, reserve_addresses, write_files};

const FLOW: &str = "# Ours.\nflow: pay\nfields:\n  amount: { type: int } # cents\n\
    score:\n  levels: { medium: 310, high: 600, critical: 850 } # agreed in May\n";

fn check(node: &Node, text: &str, revision: &Json) -> Json {
    let object = json!({ "kind": "flow", "name": "pay", "text": text, "revision": revision });
    node.post("/v1/checks", &json!({ "objects": [object] })).json()
}

fn publish(node: &Node, id: &str, changes: &Json) -> Json {
    let response =
        node.post("/v1/changes", &json!({ "request_id": id, "why": id, "changes": changes }));
    assert_eq!(response.status, 200, "{response:?}");
    response.json()
}

#[test]
fn an_editor_can_begin_an_object_from_the_list_of_kinds() {
    let node = Node::start(&[]);
    let list = node.get("/v1/kinds").json();
    let kinds = list["kinds"].as_array().unwrap();
    assert_eq!(kinds.len(), verdict_config::ObjectKind::ALL.len());
    let find = |name: &str| kinds.iter().find(|kind| kind["kind"] == name).unwrap();
    assert_eq!(find("guard")["title"], "Guards");
    assert_eq!(find("guard")["alters_decisions"], false);
    assert_eq!(find("list")["format"], "json");
    assert_eq!(find("list")["alters_decisions"], true);
    assert_eq!(find("hold")["can_be_restored"], false);

    assert_eq!(find("flow")["format"], "yaml");
    let text = find("flow")["first_text"].as_str().unwrap().replace("$NAME", "pay");
    let checked = check(&node, &text, &json!(0));
    assert_eq!(checked["faults"], json!([]));
    publish(&node, "first", &checked["changes"]);
    assert_eq!(node.get("/v1/files/flow/pay").json()["text"], text);
}

#[test]
fn a_watched_folder_and_an_editor_share_comments_in_both_directions() {
    let node = Node::start(&[("flows/pay.yaml", FLOW)]);
    let path = node.folder.join("catalogue/flows/pay.yaml");
    let file_becomes =
        |text: &str| eventually(|| std::fs::read_to_string(&path).unwrap(), |it| it == text);
    let stored = || node.get("/v1/files/flow/pay").json();
    let first = stored();
    assert_eq!(first["text"], FLOW);

    let faulty = check(&node, &FLOW.replace("int", "itn"), &first["revision"]);
    assert_eq!((&faulty["faults"][0]["line"], &faulty["changes"]), (&json!(4), &json!([])));
    let commented = FLOW.replace("Ours", "Theirs");
    let applied =
        publish(&node, "comment", &check(&node, &commented, &first["revision"])["changes"]);
    assert_eq!(applied["applied"], json!([]), "earlier clients do not know the kind");
    file_becomes(&commented);
    assert_eq!(check(&node, FLOW, &first["revision"])["conflicts"][0]["name"], "pay");

    let mut body = node.get("/v1/objects/flow/pay").json()["body"].clone();
    body["score"]["levels"]["high"] = json!(555);
    publish(&node, "level", &json!([{ "kind": "flow", "name": "pay", "op": "put", "body": body }]));
    file_becomes(&commented.replace("600", "555"));

    std::fs::write(&path, FLOW.replace("600", "555")).unwrap();
    eventually(stored, |file| file["text"] == FLOW.replace("600", "555"));
}

#[test]
fn apply_stores_the_text_and_export_returns_it_without_losing_a_comment() {
    let node = Node::start(&[]);
    let url = format!("http://{}", node.address);
    let command = |verb, dir| {
        let output = run(&node.folder, KEY, &[verb, dir, "--url", &url]);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
    };
    let write = |dir, text: &str| write_files(&node.folder.join(dir), &[("flows/pay.yaml", text)]);
    let copy = || std::fs::read_to_string(node.folder.join("copy/flows/pay.yaml")).unwrap();
    write("team", FLOW);
    command("apply", "team");
    assert!(command("apply", "team").contains("already"));
    command("export", "copy");
    assert_eq!(copy(), FLOW);

    let newer = FLOW.replace("May", "June");
    write("team", &newer);
    assert!(command("apply", "team").contains("~ flow pay (comments or layout)"));
    command("export", "copy");
    assert_eq!(copy(), newer);

    let own = FLOW.replace("May", "July");
    write("copy", &own);
    assert!(command("export", "copy").contains("keeps comments that the node lacks"));
    assert_eq!(copy(), own);
}

#[test]
fn the_living_demo_has_a_labelled_past_and_its_link_signs_in_once() {
    let folder = tempfile::tempdir().unwrap();
    let now = verdict_supervision::clock::now().0;
    // A short past saves time.
    write_files(folder.path(), &[("generated", &(now - 5 * DAY_MS).to_string())]);
    let mut command = Command::new(VERDICT);
    command.args(["dev", "--live", "--dir"]).arg(folder.path()).stdout(Stdio::piped());
    let settings = ["http.address", "cluster.peer_address", "admin.address"];
    for (setting, address) in settings.iter().zip(reserve_addresses()) {
        command.args(["--set", &format!("{setting}={address}")]);
    }
    let mut child = command.spawn().unwrap();
    let mut lines = BufReader::new(child.stdout.take().unwrap()).lines().map(Result::unwrap);
    let _dev = Process::Child(child);
    let line = lines.find(|line| line.contains("#token=")).unwrap();
    let (url, token) = line.split_whitespace().nth(1).unwrap().split_once("/ui#token=").unwrap();

    let page = ureq::get(url).call().unwrap();
    assert!(
        page.headers()["content-security-policy"].to_str().unwrap().contains("default-src 'none'")
    );
    let sign_in = || {
        let request =
            ureq::post(format!("{url}/sign-in")).header("Content-Type", "application/json");
        request.send(json!({ "token": token }).to_string())
    };
    let cookie = sign_in().unwrap().headers()["set-cookie"].to_str().unwrap().to_owned();
    assert!(matches!(sign_in(), Err(ureq::Error::StatusCode(401))));
    let get = |path: &str| -> Json {
        let request =
            ureq::get(format!("{url}{path}")).header("Cookie", cookie.split(';').next().unwrap());
        serde_json::from_str(&request.call().unwrap().body_mut().read_to_string().unwrap()).unwrap()
    };
    eventually(|| get("/v1/session"), |session| session["generated_percent"] == 100);
    let until = verdict_config::TimestampMs(now - DAY_MS);
    let past = get(&format!("/v1/decision-counts?flow=payment&by_rule=true&until={until}"));
    assert!(past["intervals"].as_array().unwrap().len() >= 4, "{past}");
    assert!(past["total"]["labels"]["positive"]["count"].as_u64() > Some(0), "{past}");
    let declined = get("/v1/decision-counts?flow=payment&outcome=decline&label=positive");
    assert_eq!(declined["total"]["count"], 0, "{declined}");
    let live = get(&format!("/v1/decision-counts?flow=payment&imported=false&until={until}"));
    assert_eq!(live["total"]["count"], 0, "{live}");
    let of_rule = get(&format!("/v1/decision-counts?flow=payment&rule=amount_band&until={until}"));
    assert_eq!(past["rules"]["amount_band"]["positive"], of_rule["total"]["labels"]["positive"]);
    eventually(|| get("/v1/rollouts"), |list| list["rollouts"][0]["phase"] == "shadow");
}

#[test]
fn a_search_by_rule_finds_an_id_that_two_sets_share() {
    let set = |name: &str, amount: u32| {
        let rule = format!("{{ id: big, when: amount == {amount}, then: {{ outcome: review }} }}");
        format!("rule_set: {name}\nflow: pay\nrules: [{rule}]\n")
    };
    let node = Node::start(&[
        ("flows/pay.yaml", &format!("{FLOW}rules: [one, two]\n")),
        ("rules/one.yaml", &set("one", 1)),
        ("rules/two.yaml", &set("two", 2)),
    ]);
    for amount in [1, 2, 2, 3] {
        let response = node.post("/v1/decisions/pay", &json!({ "input": { "amount": amount } }));
        assert_eq!(response.status, 200, "{response:?}");
    }
    for (rule, count) in [("big", 3), ("one/big", 1), ("two/big", 2), ("one", 0)] {
        let search = || node.get(&format!("/v1/decisions?flow=pay&rule={rule}")).json();
        eventually(search, |found| found["decisions"].as_array().map(Vec::len) == Some(count));
    }
}
