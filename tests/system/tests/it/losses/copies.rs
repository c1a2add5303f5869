//! Tests of copies that protect against damage.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use hyper::Method;
use serde_json::{Value as Json, json};
use verdict_harness::cluster::Cluster;
use verdict_harness::http::ApiRequest;
use verdict_harness::layout::Layout;
use verdict_harness::topology::Place;
use verdict_test_support::{until, until_some};

use crate::process::VERDICT;

const BOUND: u64 = 4 << 20;

fn layout() -> Layout {
    let layout = Layout::near(&[Place::voter("local", "local"); 3]);
    layout.with("VERDICT_JOURNAL_SEGMENT_BYTES", "1048576")
}

async fn start(folder: &Path, layout: Layout) -> Cluster {
    let cluster = Cluster::start_in(Path::new(VERDICT), folder, layout).await.unwrap();
    let fields = json!({ "card": { "type": "string", "sensitive": true },
        "note": { "type": "string", "sensitive": true } });
    let flow = json!({ "flow": "pay", "unit": "card", "fields": fields });
    let change = json!({ "request_id": "flow", "why": "a test", "changes": [
        { "kind": "flow", "name": "pay", "op": "put", "body": flow } ] });
    until_some("the flow", async || {
        ask(&cluster, 1, ApiRequest::post("/v1/changes", &change)).await
    })
    .await;
    cluster
}

async fn ask(cluster: &Cluster, node: u64, request: ApiRequest<'_>) -> Option<Json> {
    cluster.ask(node, request).await.ok().filter(|it| it.status == 200).map(|it| it.body)
}

/// Waits until the response to a `GET` fits.
async fn get_when(cluster: &Cluster, node: u64, path: &str, fits: impl Fn(&Json) -> bool) -> Json {
    until_some(path, async || ask(cluster, node, ApiRequest::get(path)).await.filter(&fits)).await
}

/// Makes decisions whose encrypted notes do not compress. About 260 fill a segment.
async fn pay(cluster: &Cluster, node: u64, count: usize) -> Vec<String> {
    let mut ids = Vec::new();
    while ids.len() < count {
        let item =
            |card| json!({ "input": { "card": format!("c{card}"), "note": "n".repeat(3_800) } });
        let items: Vec<Json> = (ids.len()..count).take(50).map(item).collect();
        let batch = json!({ "items": items });
        let post =
            async || ask(cluster, node, ApiRequest::post("/v1/decisions/pay:batch", &batch)).await;
        let decided = until_some("a batch", post).await;
        let id_of = |item: &Json| item["decision_id"].as_str().unwrap().to_owned();
        ids.extend(decided["items"].as_array().unwrap().iter().map(id_of));
    }
    ids
}

/// Waits until a holder has all that a node wrote before this call.
async fn wait_for_copy(cluster: &Cluster, node: u64, holder: u64) {
    let since = std::time::Instant::now();
    let look = async || {
        let waited = since.elapsed().as_millis() as u64;
        let status = ask(cluster, node, ApiRequest::get("/v1/status")).await?;
        let copy = &status["runtime"]["journal"]["copy"];
        let is_current = copy["lag_ms"].as_u64()? < waited;
        (is_current && copy["complete"] == true && copy["holder"] == holder).then_some(())
    };
    until_some(&format!("the copy of node {node} at node {holder}"), look).await;
}

/// Returns the entries of a folder whose names begin and end in a way, in order.
fn entries(folder: &Path, start: &str, end: &str) -> Vec<PathBuf> {
    let fits = |name: &str| name.starts_with(start) && name.ends_with(end);
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let fitting = entries.filter(|entry| fits(&entry.file_name().to_string_lossy()));
    Vec::from_iter(fitting.map(|entry| entry.path()).collect::<BTreeSet<_>>())
}

fn flip(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(path, bytes).unwrap();
}

async fn wait_for_alert(cluster: &Cluster, node: u64, name: &str) {
    let fires =
        |body: &Json| body["alerts"].as_array().unwrap().iter().any(|it| it["name"] == name);
    get_when(cluster, node, "/v1/alerts", fires).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn damage_on_one_disk_is_repaired_and_damage_on_both_is_a_named_loss() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = &start(folder.path(), layout()).await;
    let ids = pay(cluster, 1, 900).await;
    wait_for_copy(cluster, 1, 2).await;
    let own = cluster.dir(1).join("data/journal");
    let copy = entries(&cluster.dir(2).join("data/copies"), "", "0001").remove(0);
    let is_compacted =
        || entries(&copy, "", ".vi").len() >= 3 && entries(&copy, "", ".vj").len() == 1;
    until("three compacted segments", is_compacted).await;
    let [blocks, copied] = [&own, &copy].map(|folder| entries(folder, "", ".vp"));
    let intact: Vec<Vec<u8>> = blocks.iter().map(|path| fs::read(path).unwrap()).collect();
    let flows = || entries(&own.join("flows"), "", ".flow");
    // On a busy machine node 3 stands in for the holder at times, and its copy would repair the owner.
    let others = || entries(&cluster.dir(3).join("data/copies"), "", "0001");
    wait_for_copy(cluster, 1, 2).await;
    until("the deletion of the surplus copy", || others().is_empty()).await;

    // The repair waits for the holder, which then must not lose what the owner lacks.
    [1, 2].into_iter().for_each(|node| cluster.kill(node));
    flip(&blocks[0]);
    flip(&own.join("keys/units"));
    for path in [entries(&own, "segment-0000000002", ""), flows()].concat() {
        fs::remove_file(path).unwrap();
    }
    flip(&copied[2]);
    cluster.restart(1).await.unwrap();
    wait_for_alert(cluster, 3, "journal_corrupted").await;
    let page = get_when(cluster, 3, "/v1/decisions?scope=cluster&limit=1", |_| true).await;
    assert!(page["missing"].as_array().unwrap().contains(&json!(1)), "{page}");
    cluster.restart(2).await.unwrap();
    for (path, bytes) in [&blocks, &copied].into_iter().flat_map(|paths| paths.iter().zip(&intact))
    {
        until(&format!("{}", path.display()), || fs::read(path).is_ok_and(|it| it == *bytes)).await;
    }
    get_when(cluster, 3, "/v1/decisions?scope=cluster&limit=1", |page| {
        page["missing"] == json!([])
    })
    .await;
    for id in ids.iter().step_by(20) {
        get_when(cluster, 3, &format!("/v1/decisions/{id}"), |_| true).await;
    }

    // A reader gets the record at once, although the owner has not found the damage yet.
    wait_for_copy(cluster, 1, 2).await;
    fs::remove_file(&blocks[0]).unwrap();
    let path = format!("/v1/decisions/{}", ids[0]);
    assert!(ask(cluster, 3, ApiRequest::get(&path)).await.is_some());
    until("the file", || blocks[0].exists()).await;
    assert_eq!(get_when(cluster, 3, "/v1/admin/losses", |_| true).await["losses"], json!([]));

    until("the deletion of the surplus copy", || others().is_empty()).await;
    cluster.kill(1);
    [&blocks[1], &copied[1]].into_iter().for_each(|path| flip(path));
    cluster.restart(1).await.unwrap();
    wait_for_alert(cluster, 3, "records_lost").await;
    let losses = get_when(cluster, 3, "/v1/admin/losses", |it| it["losses"] != json!([])).await;
    assert_eq!(losses["losses"][0]["part"], "segment 2", "{losses}");
    wait_for_copy(cluster, 1, 2).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_only_copy_of_records_is_set_aside_after_a_start_from_an_old_image() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = &start(folder.path(), layout()).await;
    let (data, image) = (cluster.dir(1).join("data"), folder.path().join("image"));
    pay(cluster, 1, 1).await;
    cluster.kill(1);
    assert!(Command::new("cp").arg("-a").args([&data, &image]).status().unwrap().success());
    cluster.restart(1).await.unwrap();
    pay(cluster, 1, 5).await;
    wait_for_copy(cluster, 1, 2).await;
    [1, 2].into_iter().for_each(|node| cluster.kill(node));
    let copies = cluster.dir(2).join("data/copies");
    let segment = "segment-0000000001.vj";
    let held = fs::read(entries(&copies, "", "0001")[0].join(segment)).unwrap();

    fs::remove_dir_all(&data).unwrap();
    fs::rename(&image, &data).unwrap();
    cluster.restart(1).await.unwrap();
    pay(cluster, 1, 300).await;
    until("the compaction", || !data.join("journal").join(segment).exists()).await;
    wait_for_copy(cluster, 1, 3).await;
    cluster.restart(2).await.unwrap();
    wait_for_copy(cluster, 1, 2).await;
    for alert in ["copy_diverged", "records_lost"] {
        wait_for_alert(cluster, 3, alert).await;
    }

    // The acceptance ends the alert, and deletes nothing.
    let names_copy = |list: &Json| list.to_string().contains(".aside-");
    let list = get_when(cluster, 3, "/v1/admin/losses", names_copy).await;
    let ids: Json =
        list["losses"].as_array().unwrap().iter().map(|loss| loss["id"].clone()).collect();
    let body = json!({ "ids": ids });
    let accept = async || ask(cluster, 3, ApiRequest::post("/v1/admin/losses/accept", &body)).await;
    until_some("the acceptance", accept).await;

    let has_ended = |body: &Json| !body["alerts"].to_string().contains("copy_diverged");
    get_when(cluster, 3, "/v1/alerts", has_ended).await;

    let is_aside = |path: &PathBuf| path.to_string_lossy().contains("0001.aside-");
    let aside = entries(&copies, "", "").into_iter().find(is_aside).unwrap();
    assert!(fs::read(aside.join(segment)).unwrap() == held);
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: waits for timeouts"]
async fn a_stalled_holder_is_passed_over_and_the_lag_of_a_stalled_owner_shows() {
    let folder = tempfile::tempdir().unwrap();
    // The nodes stay in service, so that only the copies react.
    let layout = layout().with("VERDICT_CLUSTER_DISK_STALL_S", "300");
    let cluster = &start(folder.path(), layout.with_stalls(folder.path()).unwrap()).await;
    wait_for_copy(cluster, 1, 2).await;
    for (is_stalled, holder) in [(true, 3), (false, 2)] {
        cluster.set_stalled(2, is_stalled).unwrap();
        pay(cluster, 1, 1).await;
        wait_for_copy(cluster, 1, holder).await;
    }
    pay(cluster, 3, 1).await;
    cluster.set_stalled(3, true).unwrap();
    pay(cluster, 3, 1).await;
    let is_behind = |it: &Json| it["name"] == "copy_missing" && it["subject"] == "node/3";
    get_when(cluster, 1, "/v1/alerts", |it| it["alerts"].as_array().unwrap().iter().any(is_behind))
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_heir_keeps_its_journals_within_one_bound() {
    let folder = tempfile::tempdir().unwrap();
    let layout = layout().with("VERDICT_JOURNAL_RETENTION_BYTES", &BOUND.to_string());
    let cluster = &start(folder.path(), layout).await;
    let inherited = pay(cluster, 3, 800).await;
    let own = pay(cluster, 1, 400).await;
    wait_for_copy(cluster, 3, 1).await;
    cluster.kill(3);
    cluster.change_member(3, "remove").await.unwrap();

    let data = cluster.dir(1).join("data");
    let is_within = || {
        let mut journals = entries(&data.join("inherited"), "", "");
        journals.push(data.join("journal"));
        let files = journals.iter().flat_map(|journal| entries(journal, "segment-", ""));
        let bytes: u64 = files.filter_map(|path| path.metadata().ok()).map(|it| it.len()).sum();
        journals.len() == 2 && bytes <= BOUND
    };
    until("one bound for both journals", is_within).await;
    for id in [&own[0], &inherited[799]] {
        get_when(cluster, 2, &format!("/v1/decisions/{id}"), |_| true).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long: it waits for the timeouts of a silent member"]
async fn a_legal_retention_trusts_no_copy_of_a_member_that_may_still_decide() {
    let folder = tempfile::tempdir().unwrap();
    let cluster = &start(folder.path(), layout()).await;
    let flow = json!({ "flow": "join", "unit": "shop", "fields": { "shop": { "type": "string" } },
        "record": { "keep_days": 1, "legal_days": 1 } });
    let change = json!({ "request_id": "join", "why": "a test", "changes": [
        { "kind": "flow", "name": "join", "op": "put", "body": flow } ] });
    ask(cluster, 1, ApiRequest::post("/v1/changes", &change)).await.unwrap();
    wait_for_copy(cluster, 3, 1).await;
    let erasure = ApiRequest { method: Method::DELETE, ..ApiRequest::get("/v1/units/stranger") };
    let erase = async || cluster.ask(1, erasure.clone()).await.ok();

    cluster.signal(3, "-STOP").unwrap();
    let refused = until_some("the refusal", async || {
        let response = erase().await?;
        assert_ne!(response.status, 200);
        response.body.to_string().contains("may still decide").then_some(response)
    })
    .await;
    assert_eq!(refused.status, 503);

    cluster.signal(3, "-CONT").unwrap();
    until_some("the erasure", async || erase().await.filter(|response| response.status == 200))
        .await;
}
