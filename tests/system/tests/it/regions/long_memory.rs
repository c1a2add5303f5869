//! Long windows on two nodes, across imports, corrections, erasures, crashes and a restore.

use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;
use verdict_harness::http::ApiRequest;

use super::backups::layout;
use super::support::{Layout, Place, Regions};
use crate::process::{eventually, files_in, write_files};

const FLOW: &str = r#"flow: pay
unit: card
label: fraud
fields:
  card: { type: symbol, sensitive: true }
  shop: { type: symbol }
  amount: { type: int, unit: money }
windows:
  paid: { of: sum, over: ever, key: card, value: amount }
  lost: { of: sum, over: ever, key: card, value: amount, where: 'label == "positive"' }
  visits: { of: count, over: 400d, key: [shop, card] }
  sales: { of: count, over: ever, key: shop }
"#;
const LABEL: &str =
    "label: fraud\nmature_after: 2d\noutcomes: [{ outcome: chargeback, means: positive }]\n";

/// Waits until both nodes have these windows for a card at the shop 7.
fn assert_windows(cluster: &Regions, card: &str, expected: &[u32]) {
    assert_at(cluster, &[1, 2], card, expected);
}

fn import(cluster: &Regions, kind: &str, text: &str) -> Json {
    write_files(cluster.folder.path(), &[("rows.csv", text)]);
    let report = cluster.run(1, &["--json", "import", kind, "rows.csv", "--flow", "pay"]);
    serde_json::from_str(&report).unwrap()
}

fn erase(cluster: &Regions, path: &str) {
    let erased =
        cluster.send(1, ApiRequest { method: hyper::Method::DELETE, ..ApiRequest::get(path) });
    assert_eq!(erased.status, 200, "{}", erased.body);
}

fn assert_at(cluster: &Regions, nodes: &[u64], card: &str, expected: &[u32]) {
    for &id in nodes {
        let read = || {
            let request = json!({"input": {"card": card, "shop": "7"}, "test": true});
            let record = cluster.record(id, &cluster.decide(id, "pay", &request));
            record["windows"].as_array().unwrap().iter().map(|it| it["value"].clone()).collect()
        };
        eventually(read, |values: &Json| *values == json!(expected));
    }
}

#[test]
fn long_series_take_corrections_end_when_idle_and_go_with_their_unit() {
    let cluster =
        Regions::start(Layout::near(&[Place::voter("eu", "a"), Place::learner("eu", "b")]));
    cluster.apply(&[("flows/pay.yaml", FLOW), ("labels/fraud.yaml", LABEL)]);
    let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_millis() as i64;
    let [idle, old, newer, new] = [1_300, 700, 350, 3].map(|days| TimestampMs(now - days * DAY_MS));
    let import = |kind: &str, text: &str| import(&cluster, kind, text);
    let events = format!(
        "id,time,card,shop,amount\na,{idle},7.0,7,1\nb,{old},7.0,7,2\nc,{newer},7.0,7,99\n\
         c,{newer},7.0,7,4\nd,{new},8.0,7,8\ne,{new},NULL,7,16\n"
    );
    assert_eq!(import("events", &events)["imported"], 5);
    import("outcomes", &format!("id,time,is_fraud\nc,{new},1\nd,{new},0\n"));
    cluster.decide(2, "pay", &json!({"input": {"card": "7", "shop": "7", "amount": "$1,000"}}));
    assert_windows(&cluster, "7", &[1_006, 4, 2, 5]);
    assert_windows(&cluster, "NULL", &[0, 0, 0, 5]);

    let corrected = events.replace(",7,4\n", ",7,40\n");
    assert_eq!(import("events", &corrected)["replaced"], 1);
    assert_eq!(import("events", &corrected)["repeated"], 5);
    assert_eq!(import("outcomes", "id,metric\nc,chargeback\n")["imported"], 1);
    assert_windows(&cluster, "7", &[1_042, 40, 2, 5]);
    let wider = format!("{FLOW}  turnover: {{ of: sum, over: ever, key: shop, value: amount }}\n");
    cluster.apply(&[("flows/pay.yaml", &wider)]);
    assert_windows(&cluster, "7", &[1_042, 40, 2, 5, 1_066]);

    erase(&cluster, "/v1/units/7");
    assert_windows(&cluster, "7", &[0, 0, 0, 5, 1_066]);
    cluster.decide(1, "pay", &json!({"input": {"card": "7", "shop": "7", "amount": 3}}));
    for id in [1, 2] {
        cluster.kill(id);
        cluster.start_again(id);
    }
    assert_windows(&cluster, "7", &[3, 0, 1, 6, 1_069]);
    assert_windows(&cluster, "8", &[8, 0, 1, 6, 1_069]);
}

#[test]
fn imports_count_once_and_an_open_unit_stays_erased_after_a_restore() {
    let folder = tempfile::tempdir().unwrap();
    let store = folder.path().join("store");
    let old = Regions::start(layout(&store, 1));
    let flow = FLOW.replace(", sensitive: true", "");
    old.apply(&[("flows/pay.yaml", &flow), ("labels/fraud.yaml", LABEL)]);
    let at = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() - 60;
    let events = format!("id,time,card,shop,amount\na,{at},x,7,1\nb,{at},y,7,2\nc,{at},z,7,4\n");
    import(&old, "events", &events);
    erase(&old, "/v1/units/x");
    import(&old, "outcomes", &format!("id,time\na,{at}\nc,{at}\n"));
    old.apply(&[(
        "flows/pay.yaml",
        &format!("{flow}  later: {{ of: count, over: 200d, key: card }}\n"),
    )]);
    assert_at(&old, &[1], "z", &[4, 4, 1, 3, 1]);
    assert_at(&old, &[1], "x", &[0, 0, 0, 3, 0]);
    old.run(1, &["backup"]);
    let earlier = files_in(&store).iter().filter(|it| it.0.contains("erasures/")).count();
    erase(&old, "/v1/units/y");
    let notes = || files_in(&store.join("erasures")).len();
    eventually(notes, |count| *count > earlier);
    drop(old);

    let new = Regions::restore_from_store(layout(&store, 1));
    assert_eq!(import(&new, "events", &events)["repeated"], 3);

    // The rebuild has no record of the erased cards, so the shop's count loses them too.
    assert_at(&new, &[1], "z", &[4, 4, 1, 1, 1]);
    for card in ["x", "y"] {
        assert_at(&new, &[1], card, &[0, 0, 0, 1, 0]);
    }
}

#[test]
fn a_correction_reaches_filled_windows_and_marks_a_removed_one() {
    let cluster = Regions::start(Layout::near(&[Place::voter("eu", "a")]));
    let flow = format!("rules: [much]\n{FLOW}");
    let rules = "rule_set: much\nflow: pay\nrules: [{ id: much, when: windows.paid > 9, then: { points: 1 } }]\n";
    cluster.apply(&[
        ("flows/pay.yaml", &flow),
        ("rules/much.yaml", rules),
        ("labels/fraud.yaml", LABEL),
    ]);
    let at = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs() - 60;
    let event = |amount| format!("id,time,card,shop,amount\na,{at},x,7,{amount}\n");
    let marks = || {
        let request = json!({"input": {"card": "x", "shop": "7"}, "test": true});
        cluster.decide(1, "pay", &request)["degraded"].clone()
    };
    import(&cluster, "events", &event(5));
    import(&cluster, "outcomes", &format!("id,time\na,{at}\n"));
    let wider = format!(
        "{flow}  bad: {{ of: sum, over: 9d, key: shop, value: amount, where: 'label == \"positive\"' }}\n"
    );
    cluster.apply(&[("flows/pay.yaml", &wider)]);
    assert_at(&cluster, &[1], "x", &[5, 5, 1, 1, 5]);
    assert_eq!(import(&cluster, "events", &event(7))["replaced"], 1);
    assert_at(&cluster, &[1], "x", &[7, 7, 1, 1, 7]);
    assert_eq!(marks(), json!([]));

    cluster.apply(&[("flows/pay.yaml", &wider.replacen("over: ever", "over: 5d", 1))]);
    eventually(|| import(&cluster, "events", &event(8)), |report| report["replaced"] == 1);
    cluster.kill(1);
    cluster.start_again(1);
    cluster.apply(&[("flows/pay.yaml", &wider)]);
    eventually(
        || cluster.get(1, "/v1/status").body.to_string(),
        |text| text.contains("while the window was removed"),
    );
    cluster.run(
        1,
        &["import", "events", "rows.csv", "--flow", "pay", "--complete-from", "2000-01-01"],
    );
    assert_eq!(marks(), json!(["windows_partial"]));
}
