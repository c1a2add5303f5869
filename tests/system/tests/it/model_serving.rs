//! Tests of models in a real node: principal reasons, spans and memory.

use std::path::Path;
use std::process::Command;

use serde_json::{Value as Json, json};

use crate::process::{KEY, Node, VERDICT, eventually, write_files};

const FLOW: &str = "flow: loan
fields:
  note: { type: string }
  late: { type: int, description: Months in arrears }
models: { risk: { model: risk, label: bad, points_per_logit: 200 } }
score: { base: 500 }
abstain: { out_of_distribution: false }
principal_reasons: { budget_ms: 5000 }
";

/// Runs a command in a folder and returns its output.
fn verdict(folder: &Path, arguments: &str) -> String {
    let mut command = Command::new(VERDICT);
    command.args(arguments.split(' ')).env("VERDICT_API_KEY", KEY).current_dir(folder);
    let output = command.output().unwrap();
    assert!(output.status.success(), "{arguments}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Starts a node with a model for which the word "casino" and many late months are each bad.
fn start_loans(folder: &Path) -> Node {
    let mut data = String::from("note,late,label\n");
    for row in 0..600 {
        let (word, late) = (["casino", "garden", "school", "roof", "car"][row % 5], row % 7);
        let label = if word == "casino" || late > 4 { "bad" } else { "good" };
        data.push_str(&format!("money for the {word} number {row},{late},{label}\n"));
    }
    write_files(folder, &[("data.csv", &data), ("catalogue/flows/loan.yaml", FLOW)]);
    verdict(
        folder,
        "train --data data.csv --label label --text note --features late --out catalogue/models/risk",
    );
    write_files(folder, &[("catalogue/models/risk/README.md", "Not part of the content hash.")]);
    Node::start_in(folder)
}

#[test]
fn a_decision_names_the_column_that_caused_it_and_explains_words_by_spans() {
    let folder = tempfile::tempdir().unwrap();
    let node = start_loans(folder.path());
    let decide = |note: &str, late: u8| {
        node.post("/v1/decisions/loan", &json!({"input": {"note": note, "late": late}})).json()
    };
    assert_eq!(decide("money for the roof", 0)["principal_reasons"], json!([]));
    let late = decide("money for the roof", 6);
    assert_eq!(late["principal_reasons"][0]["text"], "Months in arrears", "{late}");
    let casino = decide("€€ money for the Casino", 0);
    assert_eq!(casino["principal_reasons"][0]["code"], "note", "{casino}");

    let id = casino["decision_id"].as_str().unwrap();
    let replayed =
        node.post(&format!("/v1/decisions/{id}:replay?recompute=true"), &json!({})).json();
    assert_eq!(replayed["equal"], true, "{replayed}");
    assert_eq!(replayed["engine_changed"], false);
    let explained = node.get(&format!("/v1/decisions/{id}")).json();
    assert_eq!(explained["models"][0]["contributions"][0]["span"], json!([17, 23]), "{explained}");
    let shown = verdict(folder.path(), &format!("explain {id} --url http://{}", node.address));
    assert!(shown.contains("17..23") && shown.contains("principal reason"), "{shown}");

    // The watcher notices a large file in a subfolder that changes and keeps its size.
    for letter in ["a", "b"] {
        let text = letter.repeat(2 << 20);
        write_files(folder.path(), &[("catalogue/models/risk/extra/large.bin", &text)]);
        let hash = verdict_config::model::sha256_hex(text.as_bytes());
        eventually(|| node.get("/v1/objects/model/risk").text, |object| object.contains(&hash));
    }
}

#[test]
fn a_text_beyond_the_tokens_of_a_model_is_reported() {
    let folder = tempfile::tempdir().unwrap();
    let flow =
        "flow: f\nfields: { text: { type: string } }\nmodels: { m: { model: m, label: high } }\n";
    write_files(folder.path(), &[("catalogue/flows/f.yaml", flow)]);
    let encoder =
        concat!(env!("CARGO_MANIFEST_DIR"), "/../../models/training/tests/fixtures/encoders/bert");
    let mut import = Command::new(VERDICT);
    import.args(["model", "import", encoder, "--out", "catalogue/models/m"]);
    assert!(import.current_dir(folder.path()).output().unwrap().status.success());
    let node = Node::start_in(folder.path());
    let rows = [json!({"text": "win cash"}), json!({"text": ".".repeat(100) + "win cash"})];
    let [short, padded] =
        rows.each_ref().map(|row| node.post("/v1/decisions/f", &json!({"input": row})).json());
    assert_eq!(json!([short["degraded"], padded["degraded"]]), json!([[], ["text_cut:m"]]));
    let replay =
        format!("/v1/decisions/{}:replay?recompute=true", padded["decision_id"].as_str().unwrap());
    assert_eq!(node.post(&replay, &json!({})).json()["equal"], true);
    assert_eq!(
        node.post("/v1/models/m:infer", &json!({"rows": rows})).json()["cut_rows"],
        json!([1])
    );
}

/// Returns the number after a prefix at the start of a line.
fn number_after(text: &str, prefix: &str) -> u64 {
    let rest = text.lines().find_map(|line| line.strip_prefix(prefix)).unwrap();
    rest.split_whitespace().next().unwrap().parse().unwrap()
}

#[cfg(target_os = "linux")]
#[test]
#[ignore = "long: 200 swaps of a model"]
fn equal_models_are_shared_and_200_swaps_leave_the_resident_set_flat() {
    let node = Node::start(&[]);
    let demo = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../node/demo/models/payment-risk");
    let files = verdict_cli::catalogue_dir::read_dir(&demo).unwrap();
    let folder = node.folder.join("pushed");
    std::fs::create_dir(&folder).unwrap();
    files.iter().for_each(|(path, bytes)| std::fs::write(folder.join(path), bytes).unwrap());
    let mut manifest: Json = serde_json::from_slice(&files["model.json"]).unwrap();
    manifest.as_object_mut().unwrap().remove("reference_profile");
    let mut push = |name: &str, seed: u64| {
        // Another seed makes it another model, which the node cannot share.
        (manifest["version"], manifest["seed"]) = (json!(name), json!(seed));
        std::fs::write(folder.join("model.json"), manifest.to_string()).unwrap();
        verdict(
            &node.folder,
            &format!("model push pushed --name {name} --url http://{}", node.address),
        );
        let inferred = node.post(&format!("/v1/models/{name}:infer"), &json!({"rows": [{}]}));
        assert_eq!(inferred.json()["version"], name, "{inferred:?}");
    };
    let loaded_bytes = || number_after(&node.get("/metrics").text, "verdict_model_resident_bytes ");
    push("first", 0);
    let model_bytes = loaded_bytes();
    push("second", 0);
    assert_eq!(loaded_bytes(), model_bytes);

    let mut resident = Vec::new();
    for seed in 1..=200 {
        push("second", seed);
        let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
        resident.push(number_after(&status, "RssAnon:") << 10);
    }
    eventually(loaded_bytes, |bytes| *bytes <= 3 * model_bytes);
    // The allocator returns memory in waves, so the test compares the lowest values.
    let [early, late] =
        [&resident[30..60], &resident[170..]].map(|part| *part.iter().min().unwrap());
    println!("a model has {model_bytes} bytes; the resident set went from {early} to {late}");
    assert!(late < early + 20 * model_bytes, "{resident:?}");
}

#[test]
fn any_spelling_gets_equal_scores_from_a_file_a_request_and_a_flow() {
    use rand::seq::IndexedRandom;
    use rand::{RngExt, SeedableRng};

    let mut data = String::from("vip,tier,amount,label\n");
    for row in 0..600 {
        let (vip, tier, amount) = (row % 2, row % 3, row % 7 * 500);
        let label = if vip + tier + amount / 1_000 > 2 { "bad" } else { "good" };
        data.push_str(&format!(
            "{},{},{amount},{label}\n",
            ["False", "True"][vip],
            ["a", "b", "c"][tier]
        ));
    }
    let fields = "  vip: { type: symbol }\n  tier: { type: symbol }\n  amount: { type: decimal }\n";
    let models = "models: { risk: { model: risk, label: bad, points_per_logit: 50 } }";
    let flow = format!("flow: loan\nfields:\n{fields}{models}\nscore: {{ base: 500 }}\n");
    let mut random = rand_chacha::ChaCha8Rng::seed_from_u64(7);
    let (mut file, mut requests, mut learnt) =
        ("vip;tier;amount\n".to_owned(), Vec::new(), Vec::new());
    for _ in 0..60 {
        let words = [["False", "false", "NO", "0"], ["True", "TRUE", "yes", "1.0"]]
            .choose(&mut random)
            .unwrap();
        let (tier, amount) =
            (["a", "b", "c"].choose(&mut random).unwrap(), random.random_range(0..3_000));
        let mut vip = || words.choose(&mut random).unwrap();
        file.push_str(&format!("{}; {tier};{amount},50 €\n", vip()));
        requests.push(
            json!({ "vip": vip(), "tier": format!("{tier} "), "amount": format!("{amount}.5") }),
        );
        learnt.push(json!({ "vip": words[0], "tier": tier, "amount": f64::from(amount) + 0.5 }));
    }
    for network in ["trees", "bag"] {
        let folder = tempfile::tempdir().unwrap();
        let here = folder.path();
        write_files(
            here,
            &[("data.csv", &data), ("new.csv", &file), ("catalogue/flows/loan.yaml", &flow)],
        );
        verdict(
            here,
            &format!(
                "train --data data.csv --label label --network {network} --positive-label bad --out catalogue/models/risk"
            ),
        );
        verdict(here, "predict --model catalogue/models/risk --data new.csv --out scored.jsonl");
        let node = Node::start_in(here);
        let infer = |rows: &[Json]| {
            node.post("/v1/models/risk:infer", &json!({ "rows": rows })).json()["outputs"].clone()
        };
        let expected = infer(&learnt);
        assert_eq!(infer(&requests), expected, "{network}");
        let scored = std::fs::read_to_string(here.join("scored.jsonl")).unwrap();
        assert_eq!(scored.lines().count(), requests.len());
        for (at, line) in scored.lines().enumerate() {
            let of_file = serde_json::from_str::<Json>(line).unwrap()["score"].as_f64().unwrap();
            let of_request = expected[at]["scores"]["bad"].as_f64().unwrap();
            assert!((of_file - of_request).abs() < 1e-6, "{network}: {line}");
            let body = json!({ "input": requests[at] });
            let decision = node.post("/v1/decisions/loan", &body).json();
            let of_flow = decision["models"][0]["score"].as_f64().expect("a score");
            assert!((of_flow - of_request).abs() < 1e-5, "{network}: {decision}");
        }
    }
}
