//! Tests of erasure beside copies, ended windows and open fields.

use serde_json::{Value as Json, json};

use crate::cluster::harness::{Cluster, read_response};
use crate::experiments::support::{change, put};
use crate::process::{Node, eventually};

#[test]
fn no_search_of_a_copy_and_no_read_finds_an_erased_unit_whether_it_is_sensitive_or_not() {
    let mut cluster = Cluster::bare();
    let peers: Vec<_> = (1..=3).map(|it| format!("127.0.0.1:{}", cluster.port(it) + 1)).collect();
    let secret = cluster.folder.path().join("secret");
    std::fs::write(&secret, "a-secret-of-the-test-0123456789abcdef").unwrap();
    let section = format!(
        "peers = {peers:?}\nsecret = \"file:{}\"\n[journal]\nsegment_seconds = 2",
        secret.display()
    );
    for place in 1..=3 {
        let node = cluster.add_stopped(place, &section);
        cluster.spawn(node);
    }
    (0..3).for_each(|node| cluster.wait_ready(node));
    let flow = |name: &str, sensitive: bool| {
        let account = json!({ "type": "string", "sensitive": sensitive, "indexed": true });
        let fields = json!({ "account": account, "amount": { "type": "int" } });
        let rules = [format!("{name}_rules")];
        put(
            "flow",
            name,
            &json!({ "flow": name, "unit": "account", "fields": fields, "rules": rules }),
        )
    };
    let rules = |flow: &str| {
        let rule =
            json!({ "id": "any", "when": "account != \"\"", "then": { "outcome": "decline" } });
        let name = format!("{flow}_rules");
        put("rule_set", &name, &json!({ "rule_set": name, "flow": flow, "rules": [rule] }))
    };
    let objects = [flow("open", false), flow("hidden", true), rules("open"), rules("hidden")];
    let revision = change(&cluster, &objects);
    let owner = (cluster.leader(0) + 1) % 3;
    let reader = (owner + 1) % 3;
    let decide = |flow: &str, account: &str| {
        let body = json!({ "input": { "account": account, "amount": 7 } });
        let decided = cluster.post(owner, &format!("/v1/decisions/{flow}"), &body, revision);
        decided.unwrap().body["decision_id"].as_str().unwrap().to_owned()
    };
    let ids = [decide("open", "erased-one"), decide("hidden", "erased-one")];
    decide("open", "kept-one");
    let read = |cluster: &Cluster, path: &str| {
        cluster.get(reader, path, revision).map_or(Json::Null, |response| response.body)
    };
    let found = |cluster: &Cluster, account: &str| {
        let filters = ["unit", "flow=open&field.account", "flow=hidden&field.account"];
        filters.map(|filter| {
            let page = read(cluster, &format!("/v1/decisions?scope=cluster&{filter}={account}"));
            page["decisions"].as_array().map(Vec::len)
        })
    };
    // An index of a closed segment has the unit's terms.
    let has_index = || {
        let copies =
            cluster.nodes.iter().filter_map(|it| it.dir.join("data/copies").read_dir().ok());
        let files = copies.flatten().flatten().filter_map(|copy| copy.path().read_dir().ok());
        files.flatten().flatten().any(|file| file.path().extension().is_some_and(|it| it == "vi"))
    };
    eventually(has_index, |is_there| *is_there);
    cluster.nodes[owner].terminate().unwrap();
    eventually(|| found(&cluster, "erased-one"), |seen| *seen == [Some(2), Some(1), Some(1)]);

    let url = format!("{}/v1/units/erased-one", cluster.nodes[reader].http);
    let erased = read_response(cluster.agent.delete(url).header("X-API-Key", &cluster.key).call());
    assert_eq!(erased.unwrap().status, 202);
    let check = |cluster: &Cluster| {
        assert_eq!(found(cluster, "erased-one"), [Some(0); 3]);
        assert_eq!(found(cluster, "kept-one"), [Some(1), Some(1), Some(0)]);
        let export = read(cluster, "/v1/records?scope=cluster&flow=open").to_string();
        assert!(export.contains("kept-one") && export.contains(&ids[0]), "{export}");
        assert!(!export.contains("erased-one"), "{export}");
        for id in &ids {
            assert_eq!(read(cluster, &format!("/v1/decisions/{id}"))["code"], "VD0406");
        }
    };
    check(&cluster);
    cluster.restart(owner);
    check(&cluster);

    let url = format!("{}/v1/units/kept-one", cluster.nodes[reader].http);
    let erase =
        || read_response(cluster.agent.delete(&url).header("X-API-Key", &cluster.key).call());
    assert_eq!([erase(), erase()].map(|it| it.unwrap().body["found"].clone()), [true, false]);
}

#[test]
fn the_last_value_of_an_ended_window_or_an_erased_unit_leaves_the_checkpoint() {
    let flow = "flow: visit\nunit: guest\nfields: { guest: { type: string }, room: { type: string } }\n\
                windows: { last_room: { of: last, over: 1m, key: guest, value: room } }\n";
    let mut node = Node::start(&[("flows/visit.yaml", flow)]);
    let now = verdict_supervision::clock::now().0;
    let visits =
        [("a", "the-old-room", 600_000), ("b", "the-new-room", 0), ("c", "the-erased-room", 0)];
    for (guest, room, age_ms) in visits {
        let as_of = verdict_config::TimestampMs(now - age_ms);
        let body = json!({ "input": { "guest": guest, "room": room }, "as_of": as_of });
        assert_eq!(node.post("/v1/decisions/visit", &body).status, 200);
    }
    assert_eq!(node.delete("/v1/units/c").status, 200);
    assert_eq!(node.terminate(), Some(0));
    let checkpoint = std::fs::read(node.folder.join("data/journal/windows.checkpoint")).unwrap();
    let checkpoint = String::from_utf8_lossy(&checkpoint);
    assert!(checkpoint.contains("the-new-room") && !checkpoint.contains("the-old-room"));
    assert!(!checkpoint.contains("the-erased-room"));
}
