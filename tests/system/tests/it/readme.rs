//! Tests that run the printed commands of `README.md`, the guide and `docs/internals/models.md`.
//!
//! The commands come from the files, so the text cannot differ from what works. Only the node's
//! ports differ, set by the environment, because tests run in parallel.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use serde_json::{Value as Json, json};
use verdict_harness::launcher::Process;
use verdict_test_support::until_blocking;
use verdict_tests::ports::PortBlock;

use crate::process::{KEY, Node, VERDICT};

const HISTORY_TUTORIAL: &str = "docs/guide/own-data.md";
const FIRST_TUTORIAL: &str = "docs/guide/quickstart.md";
const OWN_FLOW_TUTORIAL: &str = "docs/guide/write-a-rule.md";
const CSV_TUTORIAL: &str = "docs/guide/train.md";
const ENCODER_TUTORIAL: &str = "docs/internals/tutorials/encoder.md";
const HEADING: &str = "## Train and serve";
const MODELS_HEADING: &str = "## An example that runs";

/// Returns the text below a heading, up to the next one.
fn section<'text>(text: &'text str, heading: &str) -> &'text str {
    let (_, section) = text.split_once(heading).expect("the page has the heading");
    section.split("\n## ").next().expect("a section")
}

/// Returns the first code block of a language in a section.
fn block<'text>(section: &'text str, language: &str) -> &'text str {
    let (_, block) = section.split_once(&format!("```{language}\n")).expect("a block");
    block.split("```").next().expect("a block ends")
}

/// Returns the commands below a heading in order, each on one line.
fn commands(text: &str, heading: &str) -> Vec<String> {
    let section = section(text, heading);
    let mut commands = Vec::new();
    for block in section.split("```sh\n").skip(1) {
        let block = block.split("```").next().expect("a block ends");
        let joined = block.replace("\\\n", " ");
        let lines = joined.lines().map(str::trim);
        commands.extend(
            lines.filter(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned),
        );
    }
    commands
}

/// A folder with the program on its `PATH`. [`Self::new`] adds the repository's `docs`.
struct ReadmeRun {
    folder: tempfile::TempDir,
    ports: PortBlock,
}

impl ReadmeRun {
    fn new(root: &Path) -> Self {
        let readme_run = Self::without_checkout();
        std::os::unix::fs::symlink(root.join("docs"), readme_run.path("docs")).expect("docs");
        readme_run
    }

    fn without_checkout() -> Self {
        let folder = tempfile::tempdir().expect("a folder");
        let bin = folder.path().join("bin");
        std::fs::create_dir(&bin).expect("bin");
        std::os::unix::fs::symlink(VERDICT, bin.join("verdict")).expect("the program");
        Self { folder, ports: PortBlock::claim().expect("ports") }
    }

    fn command(&self, text: &str) -> Command {
        let path = std::env::var("PATH").unwrap_or_default();
        let mut command = Command::new("sh");
        let port = |offset: u16| format!("127.0.0.1:{}", self.ports.first() + offset);
        command
            .args(["-c", text])
            .current_dir(self.folder.path())
            .env("PATH", format!("{}:{path}", self.folder.path().join("bin").display()))
            .env("VERDICT_HTTP_ADDRESS", port(1))
            .env("VERDICT_CLUSTER_PEER_ADDRESS", port(2))
            .env("VERDICT_ADMIN_ADDRESS", port(3))
            .env("XDG_CACHE_HOME", self.path("cache"))
            .env_remove("VERDICT_URL")
            .env_remove("VERDICT_API_KEY")
            .stdin(Stdio::null());
        command
    }

    /// Runs a printed command with `--json` added, and returns its output.
    fn run(&self, text: &str) -> Json {
        let output = self.command(&format!("{text} --json")).output().expect("a shell");
        let error = String::from_utf8_lossy(&output.stderr).into_owned();
        assert_eq!(output.status.code(), Some(0), "{text}: {error}");
        assert!(!error.contains("error:"), "{text}: {error}");
        one_document(text, &output)
    }

    /// Runs a printed block of commands, which must all succeed.
    fn run_block(&self, text: &str) -> Output {
        let port = (self.ports.first() + 1).to_string();
        let text = text.replace("127.0.0.1:7700", &format!("127.0.0.1:{port}"));
        let output = self.command(&format!("set -e\n{text}")).output().expect("a shell");
        assert!(output.status.success(), "{text}: {}", String::from_utf8_lossy(&output.stderr));
        output
    }

    /// Sends a printed request, and returns the response.
    fn ask(&self, text: &str) -> Json {
        one_document(text, &self.run_block(text))
    }

    /// Starts the node and waits until it serves.
    fn serve(&self, text: &str) -> Process {
        let log = std::fs::File::create(self.path("dev.log")).expect("a log");
        let mut dev = self.command(&format!("exec {text}"));
        dev.stdout(log.try_clone().expect("a log")).stderr(log);
        let mut node = Process::Child(dev.spawn().expect("the node starts"));
        until_blocking("the node serves", || {
            assert_eq!(node.status(), None, "the node ended");
            self.path("verdict-dev/node.json").is_file()
        });
        node
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }
}

fn one_document(text: &str, output: &Output) -> Json {
    let printed = String::from_utf8_lossy(&output.stdout);
    serde_json::from_str(&printed).unwrap_or_else(|error| panic!("{text}: {error}: {printed}"))
}

/// Checks that the model decided every record, using all columns.
fn assert_all_decided(found: &Json, rows: u64) {
    assert_eq!(found["n"], rows, "{found}");
    assert_eq!(found["decided"], rows, "{found}");
    assert_eq!((&found["failed"], &found["degraded"]), (&Json::from(0), &Json::from(0)), "{found}");
    let columns = &found["columns"];
    assert_eq!(columns["unread"], serde_json::json!([]), "{found}");
    assert_eq!(columns["fields_without_column"], serde_json::json!([]), "{found}");
    assert_eq!(columns["read"].as_array().map(Vec::len), Some(6), "{found}");
    assert!(found["accuracy"].as_f64().is_some_and(|share| share > 0.8), "{found}");
}

/// Writes the rule from `docs/internals/models.md`, and runs the page's commands except the last one. Returns
/// the last command, which starts a node.
fn add_class_rule(readme_run: &ReadmeRun, root: &Path, readme: &[String]) -> String {
    let page = std::fs::read_to_string(root.join("docs/internals/models.md"))
        .expect("docs/internals/models.md");
    let printed = commands(&page, MODELS_HEADING);
    assert_eq!(printed[..4], readme[..4], "the two pages begin with the same commands");
    let rules = readme_run.path("loan-catalogue/rules");
    std::fs::create_dir_all(&rules).expect("a folder");
    let rule = block(section(&page, MODELS_HEADING), "yaml");
    std::fs::write(rules.join("loan.yaml"), rule).expect("the rule");
    let flow = readme_run.path("loan-catalogue/flows/loan.yaml");
    let text = std::fs::read_to_string(&flow).expect("the flow");
    assert!(text.contains("rules: []"), "{text}");
    // Only the first match; `classify.rules` stays.
    std::fs::write(&flow, text.replacen("rules: []", "rules: [loan]", 1)).expect("the flow");

    let [test, decide, dev] = &printed[4..] else { panic!("{printed:?}") };
    let tested = readme_run.run(test);
    assert_eq!((&tested["passed"], &tested["failed"]), (&2.into(), &0.into()), "{tested}");
    let decided = readme_run.run(decide);
    assert_eq!(decided["reasons"]["LIKELY_DEFAULT"], 30, "{decided}");
    dev.clone()
}

/// Checks that the output contains everything that is printed; `"..."` stands for omitted parts.
fn assert_contains(actual: &Json, printed: &Json, path: &str) {
    match printed {
        Json::Object(map) => {
            for (key, value) in
                map.iter().filter(|(key, _)| !matches!(&***key, "..." | "decision_id"))
            {
                assert_contains(&actual[key], value, &format!("{path}.{key}"));
            }
        }
        Json::Array(list) => {
            for (position, value) in list.iter().enumerate() {
                assert_contains(&actual[position], value, &format!("{path}[{position}]"));
            }
        }
        value => assert_eq!(actual, value, "{path}"),
    }
}

/// Returns the first block of commands below a heading.
fn shell_block<'text>(text: &'text str, heading: &str) -> &'text str {
    block(section(text, heading), "sh")
}

/// Checks a response against the one that is printed below a heading.
fn assert_as_printed(actual: &Json, text: &str, heading: &str) {
    let printed = block(section(text, heading), "json");
    let printed: Json = serde_json::from_str(printed).expect("the printed response");
    assert_contains(actual, &printed, heading);
}

#[test]
fn the_printed_commands_lead_from_two_files_to_a_backtest_and_a_served_model() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the repository");
    let text = std::fs::read_to_string(root.join(HISTORY_TUTORIAL)).expect(HISTORY_TUTORIAL);
    let headings =
        ["## Get two files", "## Write a catalogue", "## Train", "## Backtest", "## Serve"];
    let printed: Vec<String> = headings.iter().flat_map(|it| commands(&text, it)).collect();
    let [generate, init, copy, train, backtest, dev, import, ask] = &printed[..] else {
        panic!("{printed:?}")
    };
    let readme_run = ReadmeRun::without_checkout();
    for command in [generate, init, copy] {
        readme_run.run_block(command);
    }
    let trained = readme_run.run(train);
    assert!(trained["history"]["used_cold"].as_u64() > Some(0), "{trained}");

    // The model has not seen these days.
    let compared = readme_run.run(backtest);
    let changes = compared["changes"].as_array().expect("changes");
    let stopped = || changes.iter().filter(|change| change["from"] == "approve");
    let [count, frauds] =
        ["count", "positives"].map(|key| stopped().filter_map(|it| it[key].as_u64()).sum::<u64>());
    assert!(frauds >= 20 && frauds * 2 > count, "{compared}");

    let _node = readme_run.serve(dev);
    assert_eq!(readme_run.ask(ask)["degraded"], serde_json::json!(["windows_young:risk"]));

    readme_run.run(import);
    let is_unmarked = |decision: &Json| decision["degraded"] == serde_json::json!([]);
    let decision = verdict_test_support::eventually(|| readme_run.ask(ask), is_unmarked);
    assert!(decision["models"][0]["score"].is_number(), "{decision}");
}

#[test]
fn the_first_tutorial_runs_without_a_checkout() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the repository");
    let text = std::fs::read_to_string(root.join(FIRST_TUTORIAL)).expect(FIRST_TUTORIAL);
    let readme_run = ReadmeRun::without_checkout();
    let _node = readme_run.serve(shell_block(&text, "## Start it"));

    let first = readme_run.ask(shell_block(&text, "## Ask it"));
    assert_as_printed(&first, &text, "## Ask it");
    let id = first["decision_id"].as_str().expect("an id");
    let explain = shell_block(&text, "## Explain it").replace("DECISION_ID", id);
    let explained = readme_run.run_block(&explain);
    assert!(String::from_utf8_lossy(&explained.stdout).contains("gambling_words"));

    let request = shell_block(&text, "## Ask again");
    assert_as_printed(&readme_run.ask(request), &text, "## Ask again");
    for (heading, revision) in [("## Change it", 3_u64), ("## Roll it back", 4)] {
        readme_run.run_block(shell_block(&text, heading));
        let is_new = |found: &Json| found["revision"] == revision;
        let decision = verdict_test_support::eventually(|| readme_run.ask(request), is_new);
        assert_as_printed(&decision, &text, heading);
    }
}

#[test]
fn a_printed_flow_is_tested_served_and_gets_an_outcome() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the repository");
    let text = std::fs::read_to_string(root.join(OWN_FLOW_TUTORIAL)).expect(OWN_FLOW_TUTORIAL);
    let readme_run = ReadmeRun::without_checkout();
    for heading in ["## Write the flow", "## Add a rule", "## Test it"] {
        readme_run.run_block(shell_block(&text, heading));
    }
    let _node = readme_run.serve(shell_block(&text, "## Serve it"));

    let request = shell_block(&text, "## Decide");
    let decision = readme_run.ask(request);
    assert_as_printed(&decision, &text, "## Decide");
    assert_eq!(readme_run.ask(request)["decision_id"], decision["decision_id"]);

    let id = decision["decision_id"].as_str().expect("an id");
    let report = shell_block(&text, "## Report the outcome").replace("DECISION_ID", id);
    assert_as_printed(&readme_run.ask(&report), &text, "## Report the outcome");
}

#[test]
fn the_first_request_is_answered_as_it_is_printed() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the repository");
    let text = std::fs::read_to_string(root.join("README.md")).expect("README.md");
    let ask = section(&text, "## Ask it");
    let printed: Json = serde_json::from_str(block(ask, "json")).expect("the printed answer");
    let readme_run = ReadmeRun::new(root);
    let _node = readme_run.serve("verdict dev");
    let request = block(ask, "sh").replace("7700", &(readme_run.ports.first() + 1).to_string());
    let output = readme_run.command(&request).output().expect("curl");
    assert_contains(&one_document(&request, &output), &printed, "");
}

#[test]
#[ignore = "long: trains on 3,000 rows, and needs the pretrained encoder in TEST_ENCODER"]
fn two_printed_lines_put_an_encoder_into_the_running_demo() {
    let encoder = verdict_test_support::pretrained_encoder();
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the repository");
    let text = std::fs::read_to_string(root.join("README.md")).expect("README.md");
    let page = std::fs::read_to_string(root.join(ENCODER_TUTORIAL)).expect(ENCODER_TUTORIAL);
    let [fetch, train] = &commands(&page, "## Give it an encoder")[..] else { panic!("two lines") };
    let readme_run = ReadmeRun::new(root);
    // The cache has the model, so the test needs no network.
    let cache = readme_run.path("hub/models--sentence-transformers--all-MiniLM-L6-v2/snapshots");
    std::fs::create_dir_all(&cache).expect("a cache");
    std::os::unix::fs::symlink(encoder, cache.join("main")).expect("a link");
    let fetch = &format!("export HF_HUB_CACHE=hub HF_HUB_OFFLINE=1; {fetch}");
    // Other tests use the same cores, and this one is not about time.
    let _node = readme_run.serve("verdict dev --set inference.timeout_ms=5000");
    assert!(readme_run.command(fetch).output().expect("a shell").status.success());
    readme_run.run(train);
    let request = block(section(&text, "## Ask it"), "sh")
        .replace("7700", &(readme_run.ports.first() + 1).to_string())
        .replace("online sports betting and casino", "pediatricians and cardiologists");
    let decide = || one_document(&request, &readme_run.command(&request).output().expect("curl"));
    let is_new = |found: &Json| found["classification"]["source"] == "model:industry@2";
    let decision = verdict_test_support::eventually(decide, is_new);
    assert_eq!(decision["degraded"], serde_json::json!([]), "{decision}");
    // Sector 62 is health care.
    assert_eq!(decision["classification"]["label"], "62", "{decision}");
    readme_run.run("verdict admin rollback --last");
    assert_eq!(decide()["classification"]["source"], "model:industry@1");
}

#[test]
fn the_printed_commands_lead_from_a_csv_to_a_served_flow() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the repository");
    let text = std::fs::read_to_string(root.join(CSV_TUTORIAL)).expect(CSV_TUTORIAL);
    let commands = commands(&text, HEADING);
    let verbs: Vec<&str> =
        commands.iter().filter_map(|command| command.split_whitespace().nth(1)).collect();
    let expected = ["train", "eval", "predict", "decide", "-rf", "dev", "decide"];
    assert_eq!(verbs, expected, "{commands:?}");
    let readme_run = ReadmeRun::new(root);

    let trained = readme_run.run(&commands[0]);
    let kinds: BTreeMap<&str, &str> = trained["columns"]
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|column| Some((column["name"].as_str()?, column["kind"].as_str()?)))
        .collect();
    assert_eq!(kinds.len(), 6, "{trained}");
    assert_eq!((kinds["region"], kinds["amount"]), ("category", "number"), "{trained}");

    let measured = readme_run.run(&commands[1]);
    assert_eq!(measured["n"], 200);
    assert_eq!(measured["unknown_labels"], serde_json::json!({}));
    assert_eq!(measured["unread_columns"], serde_json::json!([]));
    assert!(measured["accuracy"].as_f64().is_some_and(|share| share > 0.8), "{measured}");

    let scored = readme_run.run(&commands[2]);
    assert_eq!(
        (&scored["n"], &scored["columns"]),
        (&200.into(), &serde_json::json!(["predicted", "score"]))
    );

    let decided = readme_run.run(&commands[3]);
    assert_all_decided(&decided, 200);
    for measure in ["accuracy", "macro_f1", "auc", "brier", "ece"] {
        let (one, other) = (decided[measure].as_f64(), measured[measure].as_f64());
        let near = one.zip(other).is_some_and(|(one, other)| (one - other).abs() < 1e-4);
        assert!(near, "{measure}: {decided} {measured}");
    }

    let dev = add_class_rule(&readme_run, root, &commands);

    let removed = readme_run.command(&commands[4]).status().expect("a shell");
    assert!(removed.success(), "{}", commands[4]);
    assert_eq!(dev, commands[5]);
    let _node = readme_run.serve(&dev);
    let served = readme_run.run(&commands[6]);
    assert_eq!(served["reasons"]["LIKELY_DEFAULT"], 30, "{served}");
    assert_all_decided(&served, 200);
    assert_eq!(served["accuracy"], decided["accuracy"]);
    // Windows count the node's decisions, so each record must have been sent to it once.
    let status = readme_run.run("verdict status");
    assert_eq!(status["runtime"]["flows"]["loan"]["decisions"], 200, "{status}");
    let file = std::fs::read_to_string(readme_run.path("served.csv")).expect("the decisions");
    assert_eq!(file.lines().count(), 201);
    assert!(file.starts_with("purpose,region,amount"), "{file}");
}

#[test]
fn the_tutorial_of_onboarding_leads_to_a_new_hit() {
    let text = include_str!("../../../../docs/guide/merchants.md");
    let readme_run = ReadmeRun::without_checkout();
    let run = |heading| {
        String::from_utf8(readme_run.run_block(shell_block(text, heading)).stdout).unwrap()
    };
    let wait_for_case = || {
        until_blocking("a case opens", || {
            readme_run.run("verdict cases list merchants")["cases"][0].is_object()
        })
    };
    run("## Load the list");
    run("## Write the flow");
    let _node = readme_run.serve(shell_block(text, "## Serve it"));
    assert!(run("## A merchant applies").contains(r#""entry_id":"101""#));
    wait_for_case();
    run("## Dismiss the false hit");
    assert!(run("## A merchant applies").contains(r#""outcome":"approve""#));
    assert!(run("## A week later").contains("1 came, 0 went"));
    wait_for_case();
    let shown = run("## See the new hit");
    assert!(shown.contains("2:102") && !shown.contains("1:101"), "{shown}");
    assert!(run("## Terminate the merchant").contains(r#""outcome":"review""#));
}

#[test]
fn the_printed_pipeline_keeps_edits_reports_drift_and_refuses_a_conflict() {
    const RULES: &str = "rule_set: pay\nflow: pay\nrules:\n  # From git.\n  - id: large\n    \
        when: amount > 9000\n    then: { outcome: review }\n";
    let flow = "flow: pay\nfields:\n  amount: { type: int }\nrules: [pay]\n";
    let node = Node::start(&[("flows/pay.yaml", flow), ("rules/pay.yaml", RULES)]);
    let stored = || node.get("/v1/objects/rule_set/pay").json()["body"].clone();
    let set_small_rule = |limit: &str| {
        let mut body = stored();
        let small = json!({ "id": "small", "when": format!("amount < {limit}") });
        body["rules"] = json!([body["rules"][0], small]);
        let put = json!({ "kind": "rule_set", "name": "pay", "op": "put", "body": body });
        let change = json!({ "request_id": limit, "why": "card testing", "changes": [put] });
        assert_eq!(node.post("/v1/changes", &change).status, 200);
    };

    let readme_run = ReadmeRun::without_checkout();
    let run = |script: &str, status: i32| {
        let mut shell = readme_run.command(&format!("set -e\n{script}"));
        shell.env("VERDICT_URL", &node.address).env("VERDICT_API_KEY", KEY);
        let output = shell.env("GIT_CONFIG_GLOBAL", "/dev/null").output().unwrap();
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        assert_eq!(output.status.code(), Some(status), "{script}: {printed}");
        printed
    };
    let job = |name: &str, status: i32| {
        run(
            &format!("cd $(mktemp -d -p .); git clone -q ../repo .; sh ../pipeline.sh {name}"),
            status,
        )
    };
    let commit = |edit: &str| {
        run(&format!("cd repo; sed -i '{edit}' catalogue/rules/pay.yaml; git commit -am edit"), 0)
    };

    let guide = include_str!("../../../../docs/guide/git.md");
    std::fs::write(readme_run.path("pipeline.sh"), shell_block(guide, "## The pipeline")).unwrap();
    run("git init repo; cd repo; git config user.name Bo; git config user.email bo@example.com", 0);
    run(&format!("cd repo\n{}", shell_block(guide, "## Put the catalogue into git")), 0);
    job("drift", 0);

    // The first merge has the export as its base, and the second one the stored base.
    set_small_rule("2");
    for edit in ["s/9000/8000/", "s/8000/7000/"] {
        commit(edit);
        job("check", 0);
        assert!(job("deploy", 0).contains("(\"card testing\"): rule small"));
    }
    assert_eq!(stored()["rules"][0]["when"], "amount > 7000");
    assert_eq!(stored()["rules"][1]["when"], "amount < 2");
    let plain = run("verdict apply repo/catalogue --no-merge --dry-run", 0);
    assert!(plain.contains("the folder replaces a change by"), "{plain}");

    job("drift", 3);
    run("cd repo; git merge cluster-changes; grep 'From git' catalogue/rules/pay.yaml", 0);
    job("drift", 0);

    set_small_rule("3");
    commit("s/amount < 2/amount < 4/");
    let refusal = job("deploy", 3);
    assert!(refusal.contains("amount < 3") && refusal.contains("amount < 4"), "{refusal}");
    assert_eq!(stored()["rules"][1]["when"], "amount < 3");
    run("verdict apply repo/catalogue --prefer-folder", 0);
    assert_eq!(stored()["rules"][1]["when"], "amount < 4");

    // The folder's own published draft is no conflict for its next commit.
    commit("s/7000/6000/");
    run("verdict apply repo/catalogue --as-draft lower; verdict drafts publish lower", 0);
    commit("s/6000/5000/");
    job("deploy", 0);
    assert_eq!(stored()["rules"][0]["when"], "amount > 5000");

    // Neither another id nor an older checkout takes back somebody's change in silence.
    set_small_rule("5");
    run("cd repo; verdict export catalogue; git checkout catalogue/rules; git commit -am lock", 0);
    assert!(job("check", 0).contains("(\"card testing\"): rule small"));
    commit("s/id: small/id: tiny/");
    assert!(job("check", 0).contains("rule tiny"));

    assert!(run("verdict export repo/catalogue", 0).contains("rules/pay.yaml has edits"));
    run("grep tiny repo/catalogue/.before-export/rules/pay.yaml", 0);
}
