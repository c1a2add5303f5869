//! Tests of clusters that form and heal by themselves.

#[path = "bootstrap/one_cluster.rs"]
mod one_cluster;

use std::io::Read;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;
use verdict_consensus::peers::{NodeKey, StoredIdentity, check_chain_of_node};
use verdict_harness::launcher;
use verdict_supervision::clock::now;

use crate::commands::run;
use crate::process::{KEY, Node, VERDICT, eventually, reserve_addresses, write_files};

const SECRET: &str = "4f0c1d7a9be2436db85c7e01a3f96d52";

/// The folder and the addresses of a node: HTTP, peers and operators.
#[derive(Clone)]
struct Machine {
    folder: PathBuf,
    addresses: [String; 3],
}

fn machines<const N: usize>(root: &Path) -> [Machine; N] {
    std::array::from_fn(|n| Machine {
        folder: root.join(n.to_string()),
        addresses: reserve_addresses(),
    })
}

impl Machine {
    /// Writes settings that differ between machines in their paths and their HTTP address alone.
    fn configure(&self, cluster: &str) {
        let (folder, http) = (self.folder.display(), &self.addresses[0]);
        let hash = verdict_config::model::sha256_hex(KEY.as_bytes());
        let settings = format!(
            "[node]\ndata_dir = '{folder}/data'\n[http]\naddress = '{http}'\n\
             [admin]\nfirst_key = 'file:{folder}/operator'\n\
             first_key_file = '{folder}/data/operator.key'\n\
             [[keys]]\nname = 'tests'\nrole = 'operator'\nsha256 = '{hash}'\n\
             [[keys]]\nname = 'first'\nrole = 'viewer'\nkey = 'file:{folder}/api-key'\n\
             [cluster]\n{cluster}\n"
        );
        let (operator, key) = ("o".repeat(32), format!("\u{feff}{}\r\n", "k".repeat(32)));
        let files = [("node.toml", &*settings), ("operator", &operator), ("api-key", &key)];
        write_files(&self.folder, &files);
    }

    fn configure_peers(&self, peers: &[Machine], secret: &str) {
        self.configure_peers_and(peers, secret, "");
    }

    fn configure_peers_and(&self, peers: &[Machine], secret: &str, more: &str) {
        let peers = json!(peers.iter().map(|peer| &peer.addresses[1]).collect::<Vec<_>>());
        write_files(&self.folder, &[("secret", &format!("{secret}\n"))]);
        let file = self.folder.join("secret");
        self.configure(&format!("peers = {peers}\nsecret = 'file:{}'\n{more}", file.display()));
    }

    fn start(&self) -> Node {
        let node = Node::spawn(&self.folder, self.addresses[0].clone());
        node.wait_usable().unwrap();
        node
    }

    /// Starts the process, and waits for nothing.
    fn launch(&self) -> launcher::Node {
        let node = launcher::Node::new(1, &self.folder, &self.addresses[0], KEY);
        node.spawn(Command::new(VERDICT)).unwrap();
        node
    }

    /// Returns the status and the body of a response.
    fn get(&self, path: &str) -> Option<String> {
        let config = ureq::Agent::config_builder().http_status_as_error(false);
        let agent = config.timeout_global(Some(Duration::from_secs(10))).build().new_agent();
        let request = agent.get(format!("http://{}{path}", self.addresses[0]));
        let mut response = request.header("X-API-Key", KEY).call().ok()?;
        Some(format!("{} {}", response.status(), response.body_mut().read_to_string().ok()?))
    }

    /// Waits until the response of `/readyz` has all these parts.
    #[track_caller]
    fn wait_for_readiness(&self, parts: &[&str]) {
        let holds = |seen: &String| parts.iter().all(|part| seen.contains(part));
        eventually(|| self.get("/readyz"), |seen| seen.as_ref().is_some_and(holds));
    }

    /// Waits until `/readyz` is 503 with a cause.
    #[track_caller]
    fn wait_for_cause(&self, cause: &str) {
        self.wait_for_readiness(&["503", "VD0625", cause]);
    }

    /// Returns whether the doctor passes, and its text.
    fn doctor(&self) -> (bool, String) {
        let output = run(&self.folder, KEY, &["doctor", "--url", &self.addresses[0]]);
        (output.status.success(), String::from_utf8(output.stdout).unwrap())
    }

    fn lose_state(&self) {
        std::fs::remove_dir_all(self.folder.join("data")).unwrap();
    }

    fn copy_state_to(&self, other: &Machine) {
        let [from, to] = [self, other].map(|machine| machine.folder.join("data"));
        assert!(Command::new("cp").arg("-a").args([from, to]).status().unwrap().success());
    }

    fn identity_folder(&self) -> PathBuf {
        self.folder.join("data/identity")
    }

    fn identity(&self) -> StoredIdentity {
        StoredIdentity::load(&self.identity_folder()).unwrap().unwrap()
    }
}

fn start_all(machines: &[Machine]) -> Vec<Node> {
    std::thread::scope(|scope| {
        let starting: Vec<_> = machines.iter().map(|it| scope.spawn(|| it.start())).collect();
        starting.into_iter().map(|thread| thread.join().unwrap()).collect()
    })
}

fn form(machines: &[Machine]) -> Vec<Node> {
    machines.iter().for_each(|machine| machine.configure_peers(machines, SECRET));
    start_all(machines)
}

fn members(node: &Node) -> Vec<Json> {
    let peers = node.get("/v1/admin/members").json()["peers"].as_array().cloned();
    peers.unwrap_or_default().iter().map(|peer| peer["member"].clone()).collect()
}

fn wait_for_voters(node: &Node, count: usize) -> Vec<Json> {
    let all_vote = |members: &Vec<Json>| members.iter().all(|member| member["voter"] == true);
    eventually(|| members(node), |members| members.len() == count && all_vote(members))
}

fn put_list(node: &Node, name: &str) {
    let body = json!({ "entries": [{ "value": name }] });
    let change = json!({ "kind": "list", "name": name, "op": "put", "body": body });
    let set = json!({ "request_id": name, "why": name, "changes": [change] });
    eventually(|| node.post("/v1/changes", &set), |response| response.status == 200);
}

fn wait_for_list(node: &Node, name: &str) {
    eventually(|| node.get(&format!("/v1/objects/list/{name}")), |it| it.status == 200);
}

#[test]
fn nodes_wait_with_the_cause_until_all_expected_peers_have_the_secret() {
    let root = tempfile::tempdir().unwrap();
    let all: [Machine; 3] = machines(root.path());
    all.iter().for_each(|machine| machine.configure_peers(&all, SECRET));
    let (nodes, last) = std::thread::scope(|scope| {
        let first_two = scope.spawn(|| start_all(&all[..2]));
        all[0].wait_for_cause("2 of the 3 expected peers answer");

        all[2].configure_peers(&all, &SECRET.replace('4', "5"));
        let stranger = all[2].launch();
        all[0].wait_for_cause(&format!("{} has another cluster.secret", all[2].addresses[1]));
        all[2].wait_for_cause("1 of the 3");
        drop(stranger);

        all[2].configure_peers(&all, SECRET);
        let last = all[2].start();
        (first_two.join().unwrap(), last)
    });
    wait_for_voters(&last, 3);
    assert!(all.iter().all(|it| it.identity().cluster_id == all[0].identity().cluster_id));

    let key = "k".repeat(32);
    assert_eq!(nodes[0].request("GET", "/v1/status", &[("X-API-Key", &key)], &[]).status, 200);
    for machine in &all {
        let arguments = ["admin", "--key", "data/operator.key", "members"];
        eventually(|| run(&machine.folder, "", &arguments), |output| output.status.success());
    }
}

#[test]
fn a_new_secret_enrols_its_key_and_a_revoked_key_stays_revoked() {
    let root = tempfile::tempdir().unwrap();
    let [machine] = machines(root.path());
    machine.configure("");
    let start_with = |letter: &str| {
        write_files(&machine.folder, &[("operator", &letter.repeat(32))]);
        machine.start()
    };
    let admin = |line: &str| {
        let words: Vec<&str> = ["admin"].into_iter().chain(line.split(' ')).collect();
        run(&machine.folder, KEY, &words).status.success()
    };

    let node = start_with("a");
    eventually(|| admin("--key data/operator.key status"), |works| *works);
    assert!(!machine.doctor().1.contains("revoke"));
    drop(node);

    let node = start_with("b");
    eventually(|| admin("--key data/operator.key.old status"), |works| *works);
    assert!(machine.doctor().1.contains("`verdict admin keys revoke operator`"));
    assert!(admin(&format!("--url {} keys revoke operator", machine.addresses[0])));
    assert!(!machine.doctor().1.contains("revoke"));
    drop(node);

    let node = start_with("a");
    assert!(admin("--key data/operator.key status"));
    assert!(!admin("--key data/operator.key.old status"));
    assert!(!machine.doctor().1.contains("revoke"));
    assert_eq!(node.get("/v1/objects/key").json()["objects"].as_array().unwrap().len(), 1);
}

#[test]
#[ignore = "long: many changes of members"]
fn each_node_in_turn_loses_its_volume_and_a_fourth_joins() {
    let root = tempfile::tempdir().unwrap();
    let all: [Machine; 4] = machines(root.path());
    let mut nodes = form(&all[..3]);
    let cluster_id = all[0].identity().cluster_id;
    for (n, machine) in all[..3].iter().enumerate() {
        put_list(&nodes[n], &format!("before-{n}"));
        let former = machine.identity().node_id;
        nodes[n].kill();
        std::fs::remove_dir_all(machine.folder.join("data")).unwrap();
        nodes[n] = machine.start();
        let members = wait_for_voters(&nodes[n], 3);
        assert!(members.iter().all(|member| member["node_id"] != former), "{members:?}");
        assert_eq!(machine.identity().cluster_id, cluster_id);
    }
    all[3].configure_peers(&all[..3], SECRET);
    let fourth = all[3].start();
    wait_for_voters(&fourth, 4);
    (0..3).for_each(|n| wait_for_list(&fourth, &format!("before-{n}")));
}

#[test]
fn members_that_all_have_new_addresses_find_each_other() {
    let root = tempfile::tempdir().unwrap();
    let before: [Machine; 3] = machines(root.path());
    put_list(&form(&before)[0], "before");

    let after: [Machine; 3] = machines(root.path());
    let nodes = form(&after);
    put_list(&nodes[1], "after");
    wait_for_list(&nodes[2], "before");
    let is_new = |member: &Json| {
        let address = &member["attributes"]["peer_address"];
        member["node_id"].as_u64() <= Some(3) && after.iter().any(|it| *address == it.addresses[1])
    };
    eventually(|| members(&nodes[0]), |members| members.len() == 3 && members.iter().all(is_new));
}

#[test]
fn a_voter_and_a_learner_whose_certificates_have_expired_start_by_themselves() {
    let root = tempfile::tempdir().unwrap();
    let all: [Machine; 2] = machines(root.path());
    all[0].configure("");
    let voter = all[0].start();
    let token = voter.post("/v1/admin/tokens", &json!({ "voter": false })).json();
    write_files(&all[1].folder, &[("token", token["token"].as_str().unwrap())]);
    all[1].configure(&format!("join = 'file:{}/token'", all[1].folder.display()));
    drop((all[1].start(), voter));

    let lasts = |machine: &Machine, days: i64| {
        let (own, then) = (machine.identity(), TimestampMs(now().0 + days * DAY_MS));
        check_chain_of_node(&own.chain, &own.authorities, then).is_ok()
    };
    let authority = all[0].identity().authority().unwrap();
    for machine in &all {
        assert!(lasts(machine, 29) && !lasts(machine, 31));
        let mut own = machine.identity();
        let key = NodeKey::from_pem(&own.key_pem).unwrap().public();
        let (long_ago, day) = (TimestampMs(now().0 - 90 * DAY_MS), Duration::from_secs(86_400));
        own.chain = vec![authority.issue_for(own.node_id, &key, long_ago, day * 30).unwrap()];
        own.save(&machine.identity_folder()).unwrap();
    }
    let nodes = start_all(&all);
    put_list(&nodes[0], "renewed");
    wait_for_list(&nodes[1], "renewed");
    assert!(all.iter().all(|machine| lasts(machine, 29) && !lasts(machine, 31)));
}

#[test]
fn the_leader_reports_a_member_on_an_old_copy_of_its_disk_and_sends_the_entries_again() {
    let root = tempfile::tempdir().unwrap();
    let all: [Machine; 2] = machines(root.path());
    // With a single voter, no election can make the leader forget what the other node had.
    all[0].configure("");
    let leader = all[0].start();
    let token = leader.post("/v1/admin/tokens", &json!({ "voter": false })).json();
    all[1].configure(&format!("join = {}", token["token"]));
    drop(all[1].start());
    let (data, copy) = (all[1].folder.join("data"), root.path().join("copy"));
    assert!(Command::new("cp").arg("-a").args([&data, &copy]).status().unwrap().success());

    let follower = all[1].start();
    put_list(&leader, "lost");
    let is_stored = |status: &Json| status["peers"][1]["matched_index"] == status["last_index"];
    eventually(|| leader.get("/v1/admin/members").json(), is_stored);
    drop(follower);
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(copy, data).unwrap();
    wait_for_list(&all[1].start(), "lost");
    assert!(leader.log().contains("VD0708"), "{}", leader.log());
}

#[test]
fn a_node_joins_while_idle_strangers_fill_the_peer_port() {
    let root = tempfile::tempdir().unwrap();
    let all: [Machine; 2] = machines(root.path());
    all[0].configure("");
    let first = all[0].start();
    let token = first.post("/v1/admin/tokens", &json!({})).json();
    all[1].configure(&format!("join = {}", token["token"]));
    let connect = |_| TcpStream::connect(&all[0].addresses[1]).unwrap();
    let mut strangers: Vec<_> = (0..600).map(connect).collect();
    wait_for_voters(&all[1].start(), 2);
    assert!(matches!(strangers[0].read(&mut [0]), Ok(0) | Err(_)), "the oldest is closed");
}

#[test]
fn settings_that_could_not_form_one_cluster_are_refused() {
    let root = tempfile::tempdir().unwrap();
    let [machine] = machines(root.path());
    let peers = "peers = ['a:1', 'b:1', 'c:1', 'd:1']";
    for (cluster, cause) in [
        (peers.to_owned(), "cluster.secret"),
        (format!("{peers}\nsecret = 'short'"), "at least 32 characters"),
        (format!("{peers}\nsecret = 'file:absent'"), "absent cannot be read"),
        (format!("{peers}\nsecret = '{SECRET}'\nexpect = 2"), "two clusters could form"),
        (format!("peers = ['all:1']\nsecret = '{SECRET}'"), "cluster.expect"),
    ] {
        machine.configure(&cluster);
        let output = run(&machine.folder, "", &["check-config", "--config", "node.toml"]);
        let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert!(!output.status.success() && text.contains(cause), "{cluster}: {text}");
    }
}
