//! Tests of named losses, and of lost volumes.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output};

use serde_json::{Value as Json, json};
use tempfile::TempDir;
use verdict_harness::launcher::Node;

use crate::cluster::harness::{JsonResponse, read_response};
use crate::commands::run;
use crate::experiments::support::put;
use crate::process::{KEY, VERDICT, eventually, reserve_addresses, write_files};

/// Three nodes that form and heal by a secret, with a store that keeps one backup.
struct Site {
    nodes: Vec<Node>,
    peer_addresses: [String; 3],
    root: TempDir,
}

fn names_in(folder: &Path) -> BTreeSet<String> {
    let entries = folder.read_dir().into_iter().flatten().flatten();
    entries.map(|entry| entry.file_name().to_string_lossy().into_owned()).collect()
}

fn parse(output: &Output) -> Json {
    serde_json::from_slice(&output.stdout).unwrap_or_else(|error| panic!("{error}: {output:?}"))
}

impl Site {
    fn form(journal: &str) -> Self {
        let root = tempfile::tempdir().unwrap();
        let addresses: [[String; 3]; 3] = std::array::from_fn(|_| reserve_addresses());
        let peers = json!(addresses.each_ref().map(|ports| &ports[1]));
        write_files(root.path(), &[("secret", "93be07c4d1a85f62e4b7a0c35d918f2e")]);
        let (shared, hash) =
            (root.path().display(), verdict_config::model::sha256_hex(KEY.as_bytes()));
        let mut nodes = Vec::new();
        for (position, [http, ..]) in addresses.iter().enumerate() {
            let dir = root.path().join(position.to_string());
            let settings = format!(
                "[node]\ndata_dir = '{shared}/{position}/data'\n[http]\naddress = '{http}'\n\
                 [cluster]\npeers = {peers}\nsecret = 'file:{shared}/secret'\n\
                 [admin]\nfirst_key = 'file:{shared}/secret'\n\
                 first_key_file = '{shared}/{position}/data/operator.key'\n\
                 [archive]\nurl = '{shared}/store'\n[backup]\nkeep = 1\n[journal]\n{journal}\n\
                 [[keys]]\nname = 'tests'\nrole = 'operator'\nsha256 = '{hash}'\n"
            );
            write_files(&dir, &[("node.toml", &settings)]);
            nodes.push(Node::new(position as u64, &dir, http, KEY));
        }
        let peer_addresses = addresses.map(|[_, peer, _]| peer);
        let site = Self { nodes, peer_addresses, root };
        site.start(&[0, 1, 2]);
        let fields = json!({ "card": { "type": "string", "sensitive": true, "indexed": true } });
        let rule = json!({ "id": "often", "when": "window_count(\"1h\", card) > 9",
            "then": { "outcome": "decline" } });
        // A queue would open the replica of a stopped node before a test can corrupt it.
        let set = json!({ "request_id": "flow", "why": "a test", "changes": [
            { "op": "put", "kind": "flow", "name": "pay",
              "body": { "flow": "pay", "unit": "card", "fields": fields, "rules": ["pay"],
                "review": { "queue": "none" } } },
            { "op": "put", "kind": "rule_set", "name": "pay",
              "body": { "rule_set": "pay", "flow": "pay", "rules": [rule] } },
        ] });
        site.post(0, "/v1/changes", &set);

        if !journal.contains("copy = false") {
            site.wait_until_copies_rest();
        }
        site
    }

    /// Waits until each node holds one copy. While the cluster forms, a node may push to its second
    /// choice, which keeps that copy for some seconds.
    fn wait_until_copies_rest(&self) {
        let count_copies = |node: usize| names_in(&self.data(node).join("copies")).len();
        eventually(|| [0, 1, 2].map(count_copies), |counts| *counts == [1; 3]);
    }

    fn start(&self, nodes: &[usize]) {
        nodes.iter().for_each(|node| self.nodes[*node].spawn(Command::new(VERDICT)).unwrap());
        nodes.iter().for_each(|node| self.nodes[*node].wait_ready().unwrap());
    }

    fn data(&self, node: usize) -> PathBuf {
        self.nodes[node].dir.join("data")
    }

    fn destroy(&self, node: usize) {
        self.nodes[node].kill();
        std::fs::remove_dir_all(self.data(node)).unwrap();
    }

    fn get(&self, node: usize, path: &str) -> Json {
        let Node { agent, http, .. } = &self.nodes[node];
        let request = agent.get(format!("{http}{path}")).header("X-API-Key", KEY);
        read_response(request.call()).map(|response| response.body).unwrap_or_default()
    }

    /// Repeats a request until it succeeds.
    fn post(&self, node: usize, path: &str, body: &Json) -> Json {
        let Node { agent, http, .. } = &self.nodes[node];
        let send = || {
            let request = agent.post(format!("{http}{path}")).header("X-API-Key", KEY);
            let sent = request.content_type("application/json").send(body.to_string());
            read_response(sent).map(|JsonResponse { status, body }| (status, body))
        };
        eventually(send, |seen| matches!(seen, Some((200, _)))).unwrap().1
    }

    fn decide(&self, node: usize, card: &str) -> String {
        let decided = self.post(node, "/v1/decisions/pay", &json!({ "input": { "card": card } }));
        decided["decision_id"].as_str().unwrap().to_owned()
    }

    fn decide_on_all(&self) -> BTreeSet<String> {
        (0..9).map(|number| self.decide(number % 3, &format!("card-{number}"))).collect()
    }

    fn id_of(&self, node: usize) -> u64 {
        self.get(node, "/v1/admin/members")["node_id"].as_u64().unwrap()
    }

    fn holder_of(&self, node: usize) -> usize {
        let status = || self.get(node, "/v1/status")["runtime"]["journal"]["copy"].clone();
        let copy = eventually(status, |copy| copy["complete"] == true && copy["holder"].is_u64());
        (0..3).find(|other| copy["holder"] == self.id_of(*other)).unwrap()
    }

    /// Returns the decisions that a search of the cluster finds, and the nodes that it names as missing.
    fn search(&self, node: usize, filter: &str) -> (BTreeSet<String>, Json) {
        let page = self.get(node, &format!("/v1/decisions?scope=cluster{filter}"));
        let decisions = page["decisions"].as_array().into_iter().flatten();
        let ids = decisions.map(|it| it["decision_id"].as_str().unwrap().to_owned());
        (ids.collect(), page["missing"].clone())
    }

    /// Returns the severity of each alert about lost records.
    fn loss_alerts(&self, node: usize) -> Vec<Json> {
        let list = self.get(node, "/v1/alerts");
        let alerts = list["alerts"].as_array().unwrap().iter();
        let lost = alerts.filter(|alert| alert["name"] == "records_lost");
        lost.map(|alert| alert["severity"].clone()).collect()
    }

    fn command(&self, node: usize, arguments: &[&str]) -> Output {
        run(&self.nodes[node].dir, KEY, &[&["--json"], arguments].concat())
    }

    /// Runs an admin command. It waits until the node has written a key file that the cluster accepts.
    fn admin(&self, node: usize, arguments: &[&str]) -> Output {
        let start = ["admin", "--key", "data/operator.key"];
        let members = [&start[..], &["members"]].concat();
        eventually(|| self.command(node, &members), |output| output.status.success());
        self.command(node, &[&start[..], arguments].concat())
    }

    fn wait_until_safe(&self, asked: usize, node_id: u64) {
        let check = || self.admin(asked, &["safe-to-stop", &node_id.to_string()]);
        eventually(check, |output| output.status.success());
    }

    fn wait_partial(&self, node: usize, is_partial: bool) {
        let probe = json!({ "input": { "card": "probe" }, "test": true });
        let decide = || self.post(node, "/v1/decisions/pay", &probe);
        eventually(decide, |decision| decision["windows"]["partial"] == is_partial);
    }

    /// Starts a node whose connections to one member are refused, as by a firewall.
    fn start_without_route(&self, node: usize, member: u64) {
        let path = self.nodes[node].dir.join("node.toml");
        let settings = std::fs::read_to_string(&path).unwrap();
        let [closed, ..]: [String; 3] = reserve_addresses();
        let section = format!("[cluster]\npeer_routes = {{ {member} = '{closed}' }}");

        std::fs::write(&path, settings.replace("[cluster]", &section)).unwrap();
        self.start(&[node]);
        std::fs::write(&path, settings).unwrap();
    }

    fn back_up(&self, node: usize) {
        let arguments = ["backup", "--url", &self.nodes[node].http];
        eventually(|| self.command(node, &arguments), |output| output.status.success());
    }

    /// Runs `between`, and then starts the first node from an image of its volume from before that.
    fn roll_volume_back(&self, between: impl FnOnce()) {
        let image = self.root.path().join("image");
        self.nodes[0].terminate().unwrap();
        let copied = Command::new("cp").arg("-a").args([&self.data(0), &image]).status();
        assert!(copied.unwrap().success());
        self.start(&[0]);
        between();
        self.nodes[0].terminate().unwrap();
        std::fs::remove_dir_all(self.data(0)).unwrap();
        std::fs::rename(&image, self.data(0)).unwrap();
        self.start(&[0]);
    }

    fn erase(&self, node: usize, card: &str) {
        let Node { agent, http, .. } = &self.nodes[node];
        let request = || agent.delete(format!("{http}/v1/units/{card}")).header("X-API-Key", KEY);
        let send = || read_response(request().call()).map(|response| response.status);
        eventually(send, |status| matches!(status, Some(200 | 202)));
    }

    fn wait_until_erased(&self, node: usize, id: &str) {
        let read = || self.get(node, &format!("/v1/decisions/{id}"));
        eventually(read, |response| response["code"] == "VD0406");
    }

    fn recover(&self, node: usize, options: &[&str]) -> Output {
        self.command(node, &[&["recover", "--config", "node.toml"], options].concat())
    }
}

#[test]
fn a_replacement_is_ready_only_when_each_journal_has_two_copies() {
    let site = Site::form("");
    let ids = site.decide_on_all();
    (0..3).for_each(|node| site.wait_until_safe(node, site.id_of(node)));
    let heir = site.holder_of(0);
    let (heir_id, other) = (site.id_of(heir), 3 - heir);
    assert_eq!(site.admin(other, &["safe-to-stop", "no-such-node"]).status.code(), Some(1));

    // A file in the place of its folder keeps the holder from inheriting the journal.
    let obstacle = site.data(heir).join("inherited");
    std::fs::write(&obstacle, "").unwrap();
    site.destroy(0);
    let unsafe_now = site.admin(heir, &["safe-to-stop", &site.id_of(other).to_string()]);
    assert_eq!(unsafe_now.status.code(), Some(3), "{unsafe_now:?}");
    assert!(parse(&unsafe_now)["reasons"].to_string().contains("1 of 3 voters"), "{unsafe_now:?}");
    site.nodes[0].spawn(Command::new(VERDICT)).unwrap();
    let progress = || site.get(0, "/readyz")["details"].to_string();
    eventually(progress, |text| text.contains("3 of 4 journals") && text.contains("no heir"));
    let meanwhile = site.decide(other, "meanwhile");
    let check = || site.admin(other, &["safe-to-stop", &heir_id.to_string()]);
    let unsafe_now = check();
    assert_eq!(unsafe_now.status.code(), Some(3), "{unsafe_now:?}");
    assert!(parse(&unsafe_now)["reasons"].to_string().contains("the journal"), "{unsafe_now:?}");
    assert!(progress().contains("no heir"));

    std::fs::remove_file(obstacle).unwrap();
    site.nodes[0].wait_ready().unwrap();
    site.destroy(heir);
    site.start(&[heir]);
    let (found, _) = site.search(heir, "");
    assert!(found.is_superset(&ids) && found.contains(&meanwhile), "{found:?}");
    let losses = site.get(other, "/v1/admin/losses");
    assert!(
        losses["losses"].as_array().unwrap().iter().all(|it| it["certain"] == false),
        "{losses}"
    );
}

#[test]
#[ignore = "long: many changes of members"]
fn only_a_node_that_may_have_gone_on_deciding_leaves_a_loss() {
    let site = Site::form("");
    let mut ids = site.decide_on_all();
    let first_id = site.id_of(0);
    site.wait_until_safe(site.holder_of(0), first_id);
    ids.insert(site.decide(0, "just before the stop"));
    site.nodes[0].terminate().unwrap();
    for node in [1, 2] {
        eventually(|| site.search(node, ""), |found| *found == (ids.clone(), json!([])));
    }
    site.destroy(0);
    site.start(&[0]);
    assert_eq!(site.search(0, ""), (ids.clone(), json!([])));
    assert_eq!(site.get(1, "/v1/admin/losses"), json!({ "losses": [] }));

    // The other members cannot tell a paused node from one that is cut off.
    let (paused_id, holder) = (site.id_of(1), site.holder_of(1));
    site.nodes[1].signal("-STOP").unwrap();
    let path = format!("/v1/admin/safe-to-stop?node={paused_id}");
    for node in [0, 2] {
        eventually(|| site.get(node, &path), |it| it["reasons"].to_string().contains("cut off"));
    }
    site.destroy(1);
    site.start(&[1]);
    eventually(|| site.search(holder, ""), |found| *found == (ids.clone(), json!([paused_id])));
    assert_eq!(site.search(holder, "&until=2020-01-01").1, json!([]));
    eventually(|| site.loss_alerts(holder), |severities| *severities == ["warning"]);
}

#[test]
fn a_stop_holds_until_the_node_may_have_started_again() {
    let site = Site::form("");
    let ids = [0, 1].map(|node| site.id_of(node));
    (0..3).for_each(|node| site.wait_partial(node, false));
    site.wait_until_safe(0, ids[0]);

    // Only the last node sees the whole stop, and then its end.
    site.nodes[0].terminate().unwrap();
    site.nodes[1].terminate().unwrap();
    site.start_without_route(1, ids[0]);
    site.wait_partial(1, false);
    site.start_without_route(0, ids[1]);
    site.wait_partial(1, true);

    let path = format!("/v1/admin/safe-to-stop?node={}", ids[0]);
    let check = || site.get(2, &path)["reasons"].to_string();
    eventually(check, |reasons| !reasons.contains("copy"));
    site.nodes[0].terminate().unwrap();
    assert!(!check().contains("cut off"));

    // A silent address looks like a node that decides behind a partition.
    let silent = std::net::TcpListener::bind(&site.peer_addresses[0]).unwrap();
    eventually(check, |reasons| reasons.contains("cut off"));
    // One timeout can give that reason, but the stop holds until a new start could have decided.
    eventually(|| site.nodes[2].log(), |log| log.contains("may have started again"));
    site.wait_partial(2, true);
    drop(silent);
    site.destroy(0);
    site.start(&[0]);
    eventually(|| site.loss_alerts(2), |severities| *severities == ["warning"]);
    (0..3).for_each(|node| site.wait_partial(node, true));

    assert!(site.admin(2, &["losses", "accept", "--why", "a test"]).status.success());
    (0..3).for_each(|node| site.wait_partial(node, false));
}

#[test]
fn the_volume_of_a_retired_node_is_replaced_without_a_loss_although_its_address_is_silent() {
    let site = Site::form("");
    let ids = site.decide_on_all();
    let retired = site.id_of(0);
    site.wait_until_safe(1, retired);

    let retire = || site.admin(1, &["members", "retire", &retired.to_string()]);
    eventually(retire, |output| output.status.success());
    site.destroy(0);
    let silent = std::net::TcpListener::bind(&site.peer_addresses[0]).unwrap();
    eventually(|| site.search(1, ""), |found| *found == (ids.clone(), json!([])));
    (1..3).for_each(|node| site.wait_partial(node, false));

    drop(silent);
    site.start(&[0]);
    site.wait_until_safe(1, site.id_of(2));
    (0..3).for_each(|node| site.wait_partial(node, false));
    assert_eq!(site.get(1, "/v1/admin/losses"), json!({ "losses": [] }));
}

#[test]
fn the_last_decision_of_an_idle_node_is_kept_or_named() {
    let site = Site::form("");
    let (node_id, holder) = (site.id_of(0), site.holder_of(0));
    site.decide(0, "the first one");
    site.wait_until_safe(holder, node_id);
    let id = site.decide(0, "the last one");
    site.destroy(0);
    site.start(&[0]);
    let is_told = |(found, missing): &(BTreeSet<String>, Json)| {
        found.contains(&id) || *missing == json!([node_id])
    };
    eventually(|| site.search(holder, ""), is_told);
}

#[test]
#[ignore = "long: many changes of members"]
fn an_erasure_outlasts_an_old_volume_and_a_recovery_of_a_node_that_missed_it() {
    let site = Site::form("");
    let [rolled_back, missed] = ["rolled-back", "missed"].map(|card| site.decide(0, card));
    site.roll_volume_back(|| site.erase(0, "rolled-back"));
    site.wait_until_erased(0, &rolled_back);
    assert_eq!(site.search(0, "&unit=rolled-back").0, BTreeSet::new());

    site.wait_until_safe(0, site.id_of(0));
    let holder = site.holder_of(0);
    site.nodes[0].kill();
    // No backup has the journal, so its note comes from the holder of its copy.
    site.erase(holder, "missed");
    eventually(|| names_in(&site.data(holder).join("erasures")), BTreeSet::is_empty);
    site.destroy(1);
    site.destroy(2);
    assert!(site.recover(0, &["--accept-loss"]).status.success());
    site.start(&[0]);
    site.wait_until_erased(0, &missed);
    assert_eq!(site.search(0, "&unit=missed").0, BTreeSet::new());
}

#[test]
fn the_label_of_a_resolution_returns_after_its_loss() {
    let site = Site::form("");
    let fields = json!({ "card": { "type": "string", "sensitive": true, "indexed": true } });
    let flow = json!({ "flow": "pay", "unit": "card", "fields": fields, "rules": ["pay"],
        "review": { "queue": "desk" } });
    let rule = json!({ "id": "all", "when": "card != \"\"", "then": { "outcome": "review" } });
    let rules = json!({ "rule_set": "pay", "flow": "pay", "rules": [rule] });
    let changes = [
        put("queue", "desk", &json!({ "queue": "desk" })),
        put("flow", "pay", &flow),
        put("rule_set", "pay", &rules),
    ];
    site.post(
        0,
        "/v1/changes",
        &json!({ "request_id": "desk", "why": "a test", "changes": changes }),
    );
    site.decide(0, "doubtful");
    let is_labelled = || {
        let read = || site.get(0, "/v1/records?scope=node&flow=pay").to_string();
        eventually(read, |text| text.contains("verdict:resolution"));
    };
    let page_after = |page: &Json| {
        let path = format!("/v1/streams/resolutions?cursor={}", page["cursor"].as_str().unwrap());
        eventually(|| site.get(1, &path), |page| page["cursor"].is_string())
    };
    let before = page_after(&json!({ "cursor": "now" }));
    site.roll_volume_back(|| {
        let take = || site.post(1, "/v1/cases:next", &json!({ "queue": "desk" }))["case"].take();
        let case = eventually(take, |case| case["id"].is_u64());
        let review = json!({ "reason": "fraud", "lease": case["lease"]["id"] });
        site.post(1, &format!("/v1/cases/{}:resolve", case["id"]), &review);
        is_labelled();
    });
    eventually(|| site.loss_alerts(1), |severities| !severities.is_empty());
    is_labelled();
    let gap = eventually(|| page_after(&before), |page| page["has_gap"] == true);
    assert_eq!(page_after(&gap)["has_gap"], false);
}

#[test]
fn an_old_volume_names_its_loss_and_repeats_erasures_without_its_former_holder() {
    let site = Site::form("");
    let erased = site.decide(0, "erased");
    let image = site.root.path().join("image");
    site.nodes[0].terminate().unwrap();
    assert!(Command::new("cp").arg("-a").args([&site.data(0), &image]).status().unwrap().success());
    site.start(&[0]);
    site.erase(0, "erased");
    eventually(|| names_in(&site.data(0).join("erasures")), BTreeSet::is_empty);
    site.wait_until_safe(0, site.id_of(0));
    let holder = site.holder_of(0);
    let other = 3 - holder;
    // Only a member that has pulled windows from the lost run can show it.
    site.decide(0, "counted");
    let count = || {
        let probe = json!({ "input": { "card": "counted" }, "test": true });
        let id = site.post(other, "/v1/decisions/pay", &probe)["decision_id"].take();
        site.get(other, &format!("/v1/decisions/{}", id.as_str().unwrap()))["windows"][0]["value"]
            .take()
    };
    eventually(count, |count| *count == 1);
    let notes = site.root.path().join("store/erasures");
    for journal in names_in(&notes) {
        std::fs::write(notes.join(journal).join("0-corrupted"), "{").unwrap();
    }
    site.nodes[holder].kill();
    site.destroy(0);
    std::fs::rename(&image, site.data(0)).unwrap();
    site.start(&[0]);
    site.wait_until_erased(0, &erased);
    assert_eq!(site.search(0, "&unit=erased").0, BTreeSet::new());
    eventually(|| site.loss_alerts(other), |severities| *severities == ["warning"]);
}

#[test]
fn a_stream_passes_over_no_corrupted_frame_of_a_copy() {
    stream_from_a_corrupted_copy(false);
}

#[test]
#[ignore = "long: a further cluster for a rare case"]
fn a_stream_passes_over_no_frame_that_is_corrupted_in_an_open_copy() {
    stream_from_a_corrupted_copy(true);
}

fn stream_from_a_corrupted_copy(is_open: bool) {
    let site = Site::form("");
    let ids: BTreeSet<String> =
        (0..9).map(|number| site.decide(0, &format!("c{number}"))).collect();
    site.wait_until_safe(0, site.id_of(0));
    let (holder, own) = (site.holder_of(0), site.id_of(0));
    let page = site.get(holder, "/v1/streams/decisions?limit=1");
    site.nodes[0].terminate().unwrap();
    if is_open {
        let read_all = || site.get(holder, "/v1/streams/decisions")["items"].to_string();
        eventually(read_all, |items| ids.iter().all(|id| items.contains(id)));
    }
    let copies = site.data(holder).join("copies");
    let copy = names_in(&copies).into_iter().find(|id| id.ends_with(&format!("{own:04x}")));
    let segment = copies.join(copy.unwrap()).join("segment-0000000001.vj");
    let mut bytes = std::fs::read(&segment).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&segment, bytes).unwrap();

    let (mut cursor, mut read) = (page["cursor"].clone(), page["items"].to_string());
    let mut read_on = || {
        let path = format!("/v1/streams/decisions?cursor={}", cursor.as_str().unwrap());
        let page = eventually(|| site.get(holder, &path), |page| page["cursor"].is_string());
        cursor = page["cursor"].clone();
        read += &page["items"].to_string();
        (page["silent"].clone(), ids.iter().all(|id| read.contains(id)))
    };
    assert_eq!(read_on(), (json!([own]), false));
    // The intake of cases may have opened the copy in time, and a search then reads its index in memory.
    let (found, missing) = site.search(holder, "");
    assert_eq!(missing, if found == ids { json!([]) } else { json!([own]) }, "{found:?}");
    site.start(&[0]);
    eventually(read_on, |(_, has_all)| *has_all);
}

#[test]
#[ignore = "long: many changes of members"]
fn a_replacement_begins_no_second_store_and_a_waiting_erasure_keeps_its_node() {
    let site = Site::form("");
    site.decide_on_all();
    site.back_up(0);
    let (store, away) = (site.root.path().join("store"), site.root.path().join("away"));
    site.wait_until_safe(0, site.id_of(2));
    std::fs::rename(&store, &away).unwrap();
    site.destroy(2);
    site.start(&[2]);
    site.erase(2, "card-0");
    let check = || parse(&site.admin(0, &["safe-to-stop", &site.id_of(2).to_string()])).to_string();
    eventually(check, |text| text.contains("the store has not taken"));
    assert!(!store.join(".verdict-store").exists());
}

#[test]
fn recover_takes_from_the_store_what_the_survivor_lacks() {
    let site = Site::form("");
    let mut ids = site.decide_on_all();
    let erased = [1, 2].map(|node| site.decide(node, "erased"));
    let lost_ids = BTreeSet::from([site.id_of(1), site.id_of(2)]);
    (0..3).for_each(|node| site.wait_until_safe(node, site.id_of(node)));
    site.back_up(0);
    site.erase(0, "erased");
    let notes = site.root.path().join("store/erasures");
    eventually(|| names_in(&notes).len(), |journals| *journals == 3);
    ids.insert(site.decide(0, "after the backup"));
    site.destroy(1);
    site.destroy(2);
    site.nodes[0].terminate().unwrap();
    // The survivor lacks one journal, and its copy of the other had only just begun.
    let copies = site.data(0).join("copies");
    for copy in names_in(&copies).iter().map(|name| copies.join(name)) {
        let is_old = |name: &String| name == "complete" || name.starts_with("segment-");
        for name in names_in(&copy).into_iter().filter(is_old) {
            std::fs::remove_file(copy.join(name)).unwrap();
        }
    }

    let (keys, hidden) = (site.root.path().join("store/keys"), site.root.path().join("hidden"));
    std::fs::rename(&keys, &hidden).unwrap();
    let refused = site.recover(0, &["--accept-loss"]);
    assert!(!refused.status.success() && format!("{refused:?}").contains("--without-store"));
    std::fs::rename(&hidden, &keys).unwrap();
    let recovered = parse(&site.recover(0, &["--accept-loss"]));
    assert_eq!(recovered["journals"].as_array().unwrap().len(), 2, "{recovered}");
    site.start(&[0]);
    site.start(&[1, 2]);
    let is_back = |(found, missing): &(BTreeSet<String>, Json)| {
        found.is_superset(&ids) && *missing == json!(lost_ids)
    };
    eventually(|| site.search(0, ""), is_back);
    assert_eq!(site.search(0, "&field.card=erased").0, BTreeSet::new());
    erased.iter().for_each(|id| site.wait_until_erased(0, id));
    eventually(|| site.loss_alerts(0), |severities| *severities == ["warning"; 2]);

    // A possible loss matters only for a request that the search does not find.
    site.post(0, "/v1/decisions/pay", &json!({ "request_id": "known", "input": { "card": "c" } }));
    eventually(
        || site.search(0, "&request_id=known"),
        |(found, missing)| found.len() == 1 && *missing == json!([]),
    );
    eventually(|| site.search(0, "&request_id=unknown").1, |missing| *missing == json!(lost_ids));

    assert_eq!(site.admin(1, &["losses", "accept", "no-such-loss"]).status.code(), Some(1));
    let accepted = parse(&site.admin(0, &["losses", "accept", "--why", "a drill"]));
    assert!(accepted["losses"].as_array().unwrap().iter().all(|it| it["accepted_by"].is_string()));
    eventually(|| site.search(2, "").1, |missing| *missing == json!([]));
    eventually(|| site.loss_alerts(0), Vec::is_empty);
    let audit = || site.get(0, "/v1/audit").to_string();
    eventually(audit, |text| text.contains("loss_accepted") && text.contains("a drill"));
}

#[test]
fn a_lost_journal_is_named_and_its_backup_stays_until_it_is_back() {
    let site = Site::form("copy = false");
    let ids = site.decide_on_all();
    let lost_id = site.id_of(2);
    assert_eq!(site.admin(0, &["safe-to-stop", &lost_id.to_string()]).status.code(), Some(3));
    site.back_up(0);
    let page_after = |page: &Json| {
        let path = format!("/v1/streams/decisions?cursor={}", page["cursor"].as_str().unwrap());
        eventually(|| site.get(0, &path), |page| page["cursor"].is_string())
    };
    let before = page_after(&json!({ "cursor": "now" }));
    site.destroy(2);
    site.start(&[2]);
    eventually(|| site.loss_alerts(0), |severities| *severities == ["critical"]);
    let gap = page_after(&before);
    assert_eq!([&gap["has_gap"], &page_after(&gap)["has_gap"]], [true, false]);
    let (found, missing) = site.search(0, "");
    assert_eq!((found.len(), missing), (6, json!([lost_id])));
    let doctor = site.admin(0, &["doctor"]);
    assert!(!doctor.status.success() && parse(&doctor).to_string().contains("records_lost"));
    let loss = &parse(&site.admin(0, &["losses"]))["losses"][0];
    let options = ["--journal", loss["journal"].as_str().unwrap()];

    site.back_up(0);
    assert!(!site.recover(1, &options).status.success(), "the node runs");
    site.nodes[1].terminate().unwrap();
    assert!(!site.recover(1, &["--journal", "0123456789abcdef"]).status.success());
    assert_eq!(parse(&site.recover(1, &options))["records"], 3);
    site.start(&[1]);
    eventually(|| site.loss_alerts(0), |severities| *severities == ["warning"]);
    eventually(|| site.search(0, ""), |found| *found == (ids.clone(), json!([lost_id])));
    for search in [&["decisions"][..], &["decisions", "--counts"]] {
        let arguments = [search, &["--url", site.nodes[0].http.as_str()]].concat();
        assert_eq!(site.command(0, &arguments).status.code(), Some(3), "{search:?}");
    }
}
