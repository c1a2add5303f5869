//! Tests of the guards against an empty cluster, a split and a clone.

use serde_json::json;

use super::{Machine, SECRET, form, machines, members, put_list, start_all, wait_for_list};
use crate::commands::run;
use crate::process::{KEY, eventually, write_files};

const OUT_OF_SERVICE: &str = "VD0626";

#[test]
fn nodes_that_lost_all_state_wait_beside_their_backups_until_one_is_restored() {
    let root = tempfile::tempdir().unwrap();
    let all: [Machine; 2] = machines(root.path());
    let store = format!("[archive]\nurl = '{}/store'", root.path().display());
    all.iter().for_each(|machine| machine.configure_peers_and(&all, SECRET, &store));
    let nodes = start_all(&all);
    put_list(&nodes[0], "kept");
    let backup = || run(&all[0].folder, KEY, &["backup", "--url", &all[0].addresses[0]]);
    eventually(backup, |output| output.status.success());
    drop(nodes);
    all.iter().for_each(Machine::lose_state);

    let _waiting = all.each_ref().map(Machine::launch);
    for machine in &all {
        machine.wait_for_readiness(&["503", "has backups", "`verdict restore`"]);
    }
    let restored = run(&all[1].folder, "", &["restore", "--config", "node.toml"]);
    assert!(restored.status.success(), "{restored:?}");
    for machine in &all {
        machine.wait_for_readiness(&["200 OK"]);
        assert!(machine.get("/v1/objects/list/kept").unwrap().starts_with("200"));
    }
}

#[test]
fn a_single_node_founds_only_without_an_id_and_once_its_store_answers() {
    let root = tempfile::tempdir().unwrap();
    let [machine] = machines(root.path());
    machine.configure("id = 'earlier'");
    let waiting = machine.launch();
    machine.wait_for_readiness(&["503", "cluster.id is earlier", "`verdict restore`"]);
    let refused = machine.get("/v1/status").unwrap();
    assert!(refused.starts_with("503") && refused.contains("`verdict restore`"), "{refused}");
    drop(waiting);

    // A file stands where the store needs a folder.
    write_files(root.path(), &[("store/backups", "")]);
    machine.configure(&format!("[archive]\nurl = '{}/store'", root.path().display()));
    let waiting = machine.launch();
    machine.wait_for_cause("cannot be asked");
    std::fs::remove_file(root.path().join("store/backups")).unwrap();
    machine.wait_for_readiness(&["200 OK"]);
    drop(waiting);

    for (settings, is_warned) in [("", true), ("id = 'earlier'", false)] {
        machine.configure(settings);
        let _node = machine.start();
        let (_, findings) = machine.doctor();
        assert_eq!(findings.contains("Set cluster.id"), is_warned, "{findings}");
    }
}

#[test]
fn of_two_nodes_that_ran_alone_one_leaves_and_both_show_the_split() {
    let root = tempfile::tempdir().unwrap();
    let all: [Machine; 2] = machines(root.path());
    all.iter().for_each(|machine| machine.configure(""));
    put_list(&start_all(&all)[1], "used");
    all.iter().for_each(|machine| machine.configure_peers(&all, SECRET));
    let [tried, used] = &all;
    let running = tried.start();
    let _used = used.start();

    tried.wait_for_readiness(&["503", OUT_OF_SERVICE, "a peer is in another cluster"]);
    used.wait_for_readiness(&["200 OK", "a peer is in another cluster", &tried.addresses[1]]);
    let refused = running.post("/v1/decisions/pay", &json!({ "input": {} }));
    assert_eq!(refused.json()["code"], OUT_OF_SERVICE);
    for machine in &all {
        eventually(|| machine.doctor(), |(passes, _)| !passes);
    }

    drop(running);
    tried.lose_state();
    wait_for_list(&tried.start(), "used");
    eventually(|| used.get("/readyz").unwrap(), |seen| !seen.contains("another cluster"));
}

#[test]
fn the_later_of_a_clone_and_its_original_leaves() {
    let root = tempfile::tempdir().unwrap();
    let [first, original, clone] = machines(root.path());
    first.configure("");
    let leader = first.start();
    let token = leader.post("/v1/admin/tokens", &json!({ "voter": false })).json();
    original.configure(&format!("join = {}", token["token"]));
    clone.configure("");
    drop(original.start());
    original.copy_state_to(&clone);
    let wait_for_address = |machine: &Machine| {
        let address = || members(&leader)[1]["attributes"]["peer_address"].clone();
        eventually(address, |address| *address == machine.addresses[1]);
    };

    let running = original.start();
    let later = clone.launch();
    clone.wait_for_readiness(&["503", OUT_OF_SERVICE, "clone", &original.addresses[1]]);
    original.wait_for_readiness(&["200 OK", "a clone of node 2", &clone.addresses[1]]);
    eventually(|| first.doctor(), |(passes, text)| !passes && text.contains("clone"));
    wait_for_address(&original);
    drop(later);

    // While the original is silent, the clone counts as the member at a new address.
    running.signal("-STOP").unwrap();
    let _later = clone.launch();
    wait_for_address(&clone);
    running.signal("-CONT").unwrap();
    clone.wait_for_readiness(&["503", OUT_OF_SERVICE]);
    wait_for_address(&original);
    put_list(&leader, "after");
    wait_for_list(&running, "after");
}

#[test]
fn a_founder_with_a_high_id_waits_for_its_voters_and_their_loss_names_recover() {
    let root = tempfile::tempdir().unwrap();
    let all: [Machine; 3] = machines(root.path());
    for machine in &all {
        machine.configure_peers(&all, SECRET);
        let settings = std::fs::read_to_string(machine.folder.join("node.toml")).unwrap();
        let settings = settings.replace("[node]\n", "[node]\nid = 7\n");
        write_files(&machine.folder, &[("node.toml", &settings)]);
    }
    let launched = all.each_ref().map(Machine::launch);
    let is_ready = |it: &&Machine| it.get("/readyz").is_some_and(|seen| seen.starts_with("200"));
    let view = eventually(|| all.iter().find(is_ready)?.get("/v1/admin/members"), Option::is_some);
    assert_eq!(view.unwrap().matches("\"voter\":true").count(), 3);
    drop(launched);

    let mut nodes = form(&all);
    let find_leader = || {
        let leads = |it: &Machine| it.get("/v1/admin/members").unwrap().contains(":\"leader\"");
        all.iter().position(leads)
    };
    let leader = eventually(find_leader, Option::is_some).unwrap();
    let [one, other] = [1, 2].map(|step| (leader + step) % 3);
    for lost in [one, other] {
        nodes[lost].kill();
        all[lost].lose_state();
    }
    let _empty = [all[one].launch(), all[other].launch()];
    all[one].wait_for_cause("`verdict recover`");
    let (_, findings) = all[leader].doctor();
    assert!(findings.contains("`verdict recover`") && !findings.contains("replace"), "{findings}");
}

#[test]
fn a_state_folder_that_the_user_may_not_write_gets_no_advice_to_free_space() {
    let denied = std::io::Error::from_raw_os_error(13);
    let text = verdict_cluster::start::with_advice(verdict_config::Code::StorageFailed, &denied);
    assert!(text.contains("owner of node.data_dir") && !text.contains("space"), "{text}");
}
