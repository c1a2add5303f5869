//! `backtest --learning`, run as a process on 20 days of payments.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use serde_json::Value as Json;
use verdict_config::TimestampMs;
use verdict_config::time::DAY_MS;

const START_MS: i64 = 1_767_225_600_000;
const DAILY_ROWS: i64 = 240;
const LIVE_DAY: i64 = 10;
const FILES: &str = "--catalogue shop --flow pay --data pay.csv --outcomes chargebacks.csv";

const FLOW: &str = "flow: pay
label: fraud
unit: card
rules: [hard]
fields:
  card: { type: symbol }
  amount: { type: decimal }
  speed: { type: float }
windows:
  frauds: { of: count, over: ever, key: card, where: \"label == 'positive'\", learn: false }
";
const RULES: &str = "rule_set: hard
flow: pay
rules:
  - { id: stolen, when: 'card == \"stolen\"', then: { outcome: decline } }
  - { id: proven, when: 'card == \"stolen\" && windows.frauds > 0', then: { outcome: block } }
";
const LABEL: &str =
    "label: fraud\nmature_after: 2d\noutcomes: [{ outcome: chargeback, means: positive }]\n";

/// Writes all that has happened before a day. Large payments are fraud, and from the live day on quick
/// ones too, and those of one stolen card.
fn write_history(root: &Path, days: i64) {
    let mut payments = "id,time,card,amount,speed\n".to_owned();
    let mut chargebacks = "id,time\n".to_owned();
    for number in 0..days * DAILY_ROWS {
        let at = TimestampMs(START_MS + number * DAY_MS / DAILY_ROWS);
        let is_live = number >= LIVE_DAY * DAILY_ROWS;
        let is_stolen = is_live && number % DAILY_ROWS == 7;
        let card = if is_stolen { "stolen".to_owned() } else { format!("c{}", number % 1_499) };
        let amount = 1 + number * 7_919 % 997;
        let speed = number * 104_729 % 991;
        payments += &format!("p{number},{at},{card},{amount},{speed}\n");

        let is_fraud = is_stolen || amount > 960 || (is_live && speed < 30);
        if is_fraud && number < (days - 1) * DAILY_ROWS {
            chargebacks += &format!("p{number},{}\n", TimestampMs(at.0 + DAY_MS));
        }
    }
    fs::write(root.join("pay.csv"), payments).unwrap();
    fs::write(root.join("chargebacks.csv"), chargebacks).unwrap();
}

fn start(root: &Path, line: &str) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_verdict"));
    command.current_dir(root).args(line.split_whitespace()).output().unwrap()
}

fn run(root: &Path, line: &str) -> Vec<u8> {
    let output = start(root, line);
    assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    output.stdout
}

/// Returns the report and the rows of a replay that ends on a day.
fn replay(root: &Path, days: i64, options: &str) -> (Json, String) {
    write_history(root, days);
    let line =
        format!("backtest {FILES} --learning --since 2026-01-11 --json --out rows.csv {options}");
    let report = serde_json::from_slice(&run(root, &line)).unwrap();
    (report, fs::read_to_string(root.join("rows.csv")).unwrap())
}

#[test]
fn the_loop_learns_an_attack_without_the_future_and_without_labels_of_declines() {
    let folder = tempfile::tempdir().unwrap();
    let root = folder.path();
    for (name, text) in [("flows/pay", FLOW), ("rules/hard", RULES), ("labels/fraud", LABEL)] {
        let path = root.join(format!("shop/{name}.yaml"));
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    write_history(root, LIVE_DAY);
    run(root, &format!("train {FILES} --review-share 0.06 --out shop/models/risk"));

    let (report, rows) = replay(root, 20, "--html loop.html");
    let learning = &report["learning"];
    let [frozen, learnt] = ["base", "draft"].map(|side| report[side]["missed"].as_u64().unwrap());
    assert!(3 * learnt < 2 * frozen, "{learnt} of {frozen}: {:#}", learning["events"]);
    assert_eq!(learning["total"]["loop"]["missed"], learnt);
    assert_eq!(learning["imported"], LIVE_DAY * DAILY_ROWS);
    assert_eq!(rows.lines().count() as i64, 1 + 10 * DAILY_ROWS);

    let page = fs::read_to_string(root.join("loop.html")).unwrap();
    assert_eq!(page.matches("<svg").count(), 4);
    assert!(page.contains(" promoted<"));
    assert!(!page.contains("another review share"));

    let (shorter, first_rows) = replay(root, 17, "");
    assert_ne!(shorter["learning"]["promotions"], 0);
    assert!(rows.starts_with(&first_rows), "later rows or labels have changed a decision");

    for file in ["./pay.csv", "chargebacks.csv"] {
        let output = start(root, &format!("backtest {FILES} --learning --out {file}"));
        assert!(String::from_utf8_lossy(&output.stderr).contains("would overwrite"));
    }

    // Only a chargeback of a declined payment could block the stolen card.
    assert!(!rows.contains("block"));
    assert!(replay(root, 13, "--label-declines").1.contains(",block,block,"));

    let other = "learning: risk\nflow: pay\nthresholds: { move: true, review_share: 0.2 }\n";
    fs::create_dir(root.join("shop/learning")).unwrap();
    fs::write(root.join("shop/learning/risk.yaml"), other).unwrap();
    let (brief, _) = replay(root, 11, "");
    assert!(brief["notes"].to_string().contains("another review share"));
    assert!(brief["learning"]["warnings"].to_string().contains("too few frauds"));

    assert_no_report_adds_currencies(root);
}

/// Gives the payments two currencies, and the flow no rates.
fn assert_no_report_adds_currencies(root: &Path) {
    let path = root.join("shop/flows/pay.yaml");
    let flow = fs::read_to_string(&path).unwrap();
    fs::write(path, flow.replace("fields:\n", "fields:\n  currency: { type: symbol }\n")).unwrap();
    write_history(root, 12);
    let payments = fs::read_to_string(root.join("pay.csv")).unwrap();
    let cells = std::iter::once("currency").chain(["EUR", "JPY"].into_iter().cycle());
    let rows = payments.lines().zip(cells).map(|(row, cell)| [row, cell].join(","));
    fs::write(root.join("pay.csv"), rows.collect::<Vec<_>>().join("\n")).unwrap();

    let line = format!("backtest {FILES} --learning --since 2026-01-11 --json");
    let report: Json = serde_json::from_slice(&run(root, &line)).unwrap();
    assert_eq!(report["mixes_currencies"], true);
    let frozen = &report["learning"]["total"]["frozen"];
    assert_ne!(frozen["missed"], 0);
    assert_eq!(frozen["amount_missed"], 0.0);

    let output = start(root, &format!("train {FILES} --out other"));
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(text.contains("Thresholds on the latest rows:"), "{text}");
    assert!(!text.contains("money caught"), "{text}");
}
