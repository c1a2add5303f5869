//! Tests of the demo's flows and models in a real process, and of windows that a change adds.

use std::path::Path;

use serde_json::{Value as Json, json};

use crate::fixture::FILES;
use crate::process::Node;

/// Copies a folder with all its contents.
pub fn copy(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).expect("a folder");
    for entry in std::fs::read_dir(from).expect("the folder").map(|entry| entry.expect("an entry"))
    {
        let target = to.join(entry.file_name());
        if entry.file_type().expect("a type").is_dir() {
            copy(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), &target).expect("a copy");
        }
    }
}

/// Requests a decision from the demo. Checks that all models responded and that the only marks
/// are for fields that the input lacks.
pub fn decided(node: &Node, flow: &str, input: &Json) -> Json {
    let answer = node.post(&format!("/v1/decisions/{flow}"), &json!({ "input": input }));
    assert_eq!(answer.status, 200, "{flow} {input}: {}", answer.text);
    let answer = answer.json();

    for mark in answer["degraded"].as_array().expect("a list") {
        let absent = mark.as_str().and_then(|mark| mark.strip_prefix("absent_input:"));
        assert!(absent.is_some_and(|field| input[field].is_null()), "{flow} {input}: {answer}");
    }

    for kind in ["models", "shadow"] {
        for model in answer[kind].as_array().expect("a list") {
            assert_eq!(model["failure"], json!(null), "{flow} {input}: {model}");
            assert!(model["score"].is_number(), "{flow} {input}: {model}");
        }
    }
    answer
}

fn stages(answer: &Json) -> Vec<&str> {
    let models = answer["models"].as_array().expect("a list").iter();
    models.filter_map(|model| model["stage"].as_str()).collect()
}

#[test]
fn each_flow_of_the_demo_uses_its_models() {
    let temporary = tempfile::tempdir().expect("a temporary folder");
    let demo = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../node/demo");
    copy(&demo, &temporary.path().join("catalogue"));
    let node = Node::start_in(temporary.path());
    crate::process::eventually(
        || node.get("/v1/objects/flow").json(),
        |flows| flows.to_string().contains("payment"),
    );

    let mut shadowed = 0;
    for unit in 0..40 {
        let payment = json!({"amount": 20 + 5 * unit, "currency": "EUR", "account_id": format!("acc-{unit}"),
            "card_id": format!("tok-{unit}"), "channel": "online", "card_country": "DE", "mcc": "5411",
            "merchant_country": "DE", "ip_country": "DE", "basket": "groceries", "items": 3});
        let answer = decided(&node, "payment", &payment);
        assert_eq!(stages(&answer), ["scores.risk", "scores.anomaly"], "{answer}");
        shadowed += answer["shadow"].as_array().expect("a list").len();
    }
    assert!(shadowed > 0, "a fifth of the units has the anomaly forest in shadow");
    let recurring =
        json!({"amount": 9, "currency": "EUR", "channel": "recurring", "card_id": "tok-r"});
    assert_eq!(stages(&decided(&node, "payment", &recurring)), ["scores.anomaly"]);

    let bank = json!({"name": "Haus am See", "description": "Guest rooms with breakfast and a terrace",
        "country": "DE", "registration_number": "HRB 1"});
    let answer = decided(&node, "merchant_onboarding", &bank);
    let expected = [
        "classify",
        "scores.banned",
        "scores.gambling",
        "scores.pharmacy",
        "scores.mcc",
        "scores.no_business",
    ];
    assert_eq!(stages(&answer), expected, "{answer}");
    assert!(answer["classification"]["source"].as_str().is_some_and(|by| by.starts_with("model:")));

    let message =
        json!({"text": "The meeting moved to room 4, see you at ten.", "sender": "office"});
    assert_eq!(stages(&decided(&node, "message", &message)), ["scores.fraud"]);
}

/// Name, description, merchant category and NAICS sector. The model was not trained on these sentences.
const ORDINARY_MERCHANTS: [(&str, &str, &str, &str); 10] = [
    ("Smile Dental", "Check-ups, fillings and teeth whitening for the whole family", "8021", "62"),
    ("Hop Yard", "We brew craft beer and sell it in cans and kegs", "5921", "31"),
    ("Top Roofs", "We fix leaking roofs and replace gutters on houses", "1761", "23"),
    ("Lotus", "Yoga studio with morning and evening classes", "7997", "71"),
    ("Da Mario", "Wood-fired pizza, eat in or take away", "5812", "72"),
    ("Cut Above", "Hair salon for women and men", "7230", "81"),
    ("Petals", "We sell fresh flowers and bouquets for weddings", "5992", "44"),
    ("Happy Paws", "Vet for cats and dogs", "0742", "54"),
    ("Tably", "Booking software for a restaurant or a hotel", "5734", "51"),
    ("Quick Move", "Moving company, we pack and move your furniture", "4214", "48"),
];

#[test]
fn the_demo_approves_ordinary_merchants_and_reviews_the_others() {
    let temporary = tempfile::tempdir().expect("a temporary folder");
    let demo = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../node/demo");
    copy(&demo, &temporary.path().join("catalogue"));
    let node = Node::start_in(temporary.path());
    crate::process::eventually(
        || node.get("/v1/status").json(),
        |status| status["flows"][0] == "merchant_onboarding",
    );
    let decide = |input: Json| decided(&node, "merchant_onboarding", &input);

    for (name, description, mcc, sector) in ORDINARY_MERCHANTS {
        for mcc in [json!(mcc), Json::Null] {
            let found = decide(json!({"name": name, "description": description, "mcc": mcc}));
            assert_eq!(found["outcome"], "approve", "{found}");
            assert_eq!(found["classification"]["label"], sector, "{found}");
            assert_eq!(found["abstained"], json!([]), "{found}");
        }
    }

    let casino = decide(json!({"name": "Ace High", "description": "A casino with twelve tables"}));
    assert_eq!(casino["outcome"], "review", "{casino}");
    assert_eq!(casino["classification"]["label"], "71", "{casino}");
    assert_eq!(casino["rules"]["hits"], json!(["gambling_words"]), "{casino}");

    // No list has these words, and the licence is one for gambling.
    for (description, rule) in [
        ("Weed and hash delivered to your door", "banned_model"),
        ("Opioid painkillers and codeine by mail", "pharmacy_model"),
    ] {
        let found = decide(
            json!({"name": "Ace", "description": description, "registration_number": "GB-GC-20931"}),
        );
        assert_eq!(found["outcome"], "review", "{found}");
        assert!(found["rules"]["hits"].to_string().contains(rule), "{found}");
    }

    for (description, rule) in [
        ("Online shop voor wapens en munitie", "not_understood"),
        ("Online shop for shoes and handbags. Myymme myös aseita.", "not_understood"),
        ("<h1>This page is under construction</h1>", "no_business"),
        ("<h1>Pizza and pasta for families</h1><p>Vendemos Armas</p>", "not_understood"),
        ("Assorted products", "no_business"),
        ("<img alt='Cheap cigarettes'>A bookshop", "tobacco_words"),
        ("<p>A ca<b>si</b>no with twelve tables</p>", "gambling_words"),
    ] {
        let found = decide(json!({"name": "Ace", "description": description}));
        assert_eq!(found["outcome"], "review", "{found}");
        assert!(found["rules"]["hits"].to_string().contains(rule), "{found}");
    }

    // The limit of the field applies to the page's text.
    let page = format!("<script>{}</script><p>Hair salon for men</p>", "casino();".repeat(500));
    let salon = decide(json!({"name": "Ace", "description": page}));
    assert_eq!(salon["outcome"], "approve", "{salon}");
    assert_eq!(salon["classification"]["codes"]["mcc"], "7230", "{salon}");

    let brand = decide(json!({"name": "Barbrix", "description": "Barbrix"}));
    assert_eq!(brand["classification"]["codes"]["mcc"], Json::Null, "{brand}");

    for description in ["xqzv kjhw pfft zzkq wvvx", "Мы продаём разные товары"]
    {
        let found = decide(json!({"name": "Nobody", "description": description}));
        assert_eq!(found["outcome"], "review", "{found}");
        let causes = found["abstained"].as_array().expect("a list");
        assert!(causes.contains(&json!("out_of_distribution")), "{found}");
    }
}

#[test]
fn the_industry_model_of_the_demo_is_within_three_megabytes() {
    let files = verdict_node::demo_files::FILES.iter();
    let model = files.filter(|(path, _)| path.starts_with("models/industry/"));
    let size: usize = model.map(|(_, bytes)| bytes.len()).sum();
    assert!((1..=3_000_000).contains(&size), "{size} bytes");
}

#[test]
fn a_window_that_a_change_adds_is_filled_before_it_is_served() {
    let node = Node::start(FILES);
    let pay = || {
        let body = json!({"input": {"card": "c-1", "amount": 5, "country": "DE"}});
        let answer = node.post("/v1/decisions/payment", &body).json();
        (answer["degraded"].clone(), answer["windows"]["partial"].clone())
    };
    let complete = (json!([]), json!(false));
    for _ in 0..5 {
        assert_eq!(pay(), complete, "a flow begins with its windows");
    }
    let body = |text: &str| {
        json!({"request_id": "add", "why": "a new window", "dry_run": true, "changes": [
            {"kind": "rule_set", "name": "payment", "op": "put",
             "body": serde_json::from_str::<Json>(text).expect("JSON")}]})
    };
    let stored = node.get("/v1/objects/rule_set/payment").json();
    let mut set = stored["body"].clone();
    set["rules"].as_array_mut().expect("rules").push(json!({"id": "sum_of_the_past",
        "when": "window_sum(\"2h\", card, amount) == 30", "then": {"outcome": "block"}}));
    let mut change = body(&set.to_string());
    let dry = node.post("/v1/changes", &change);
    assert_eq!(dry.status, 200, "{dry:?}");
    assert!(!dry.text.contains("windows_partial"), "the journal has everything: {}", dry.text);
    assert_eq!(pay(), complete, "a dry run changes nothing");
    change["dry_run"] = json!(false);
    let done = node.post("/v1/changes", &change);
    assert_eq!(done.status, 200, "{done:?}");
    let body = json!({"input": {"card": "c-1", "amount": 5, "country": "DE"}});
    let answer = node.post("/v1/decisions/payment", &body).json();
    assert_eq!((&answer["outcome"], &answer["degraded"]), (&json!("block"), &json!([])));
}

#[test]
fn a_node_and_decide_report_unknown_categories() {
    let temporary = tempfile::tempdir().expect("a temporary folder");
    let demo = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../node/demo");
    copy(&demo, &temporary.path().join("catalogue"));

    let rows = "amount,currency,card_country\n5,EUR,DE\n5,EUR,DE\n5,EUR,~~\n";
    std::fs::write(temporary.path().join("rows.csv"), rows).expect("a file");
    let line = "decide --catalogue catalogue --flow payment --data rows.csv --json";
    let output = crate::commands::run(temporary.path(), "", &Vec::from_iter(line.split(' ')));
    let warning = "warning: Model payment-risk: 1 of 3 rows have a category in `card_country` that \
                   the model has not learnt, such as `~~`.";
    assert!(String::from_utf8_lossy(&output.stderr).contains(warning), "{output:?}");
    let summary: Json = serde_json::from_slice(&output.stdout).expect("JSON");
    assert_eq!(summary["unknown_categories"], json!({"payment-risk": {"card_country": 1}}));

    let node = Node::start_in(temporary.path());
    crate::process::eventually(
        || node.get("/v1/status").json(),
        |status| status["flows"][0] == "merchant_onboarding",
    );
    let row = json!({"amount": 5, "currency": "EUR", "card_country": "~~"});
    decided(&node, "payment", &row);
    // Most of these rows come from the cache of results, and they count too.
    let inferred = node.post("/v1/models/payment-risk:infer", &json!({"rows": vec![row; 99]}));
    assert_eq!(inferred.status, 200, "{inferred:?}");
    let metrics = node.get("/metrics").text;
    let mut counts: Vec<&str> = metrics.lines().collect();
    counts.retain(|line| line.starts_with("verdict_model_") && line.contains("categor"));
    counts.sort_unstable();
    let expected = [
        r#"verdict_model_category_rows_total{model="payment-risk"} 100"#,
        r#"verdict_model_unknown_categories_total{model="payment-risk",column="card_country"} 100"#,
    ];
    assert_eq!(counts, expected);
    let warning = || node.log().lines().find(|line| line.contains("not learnt")).map(str::to_owned);
    let warning = crate::process::eventually(warning, Option::is_some).expect("a warning");
    assert!(warning.contains("card_country") && !warning.contains("~~"), "{warning}");
}
