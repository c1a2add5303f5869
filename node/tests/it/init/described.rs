//! The saved description of files in the layouts of payment providers and shops.

use super::reading::read;
use super::*;

const FEATURES: &str = "features --catalogue c --flow payment --out rows.csv";
const ROWS: usize = 240;

/// Writes `p.csv`, with four rows for each day.
fn payments(header: &str, cells: impl Fn(usize) -> String) -> tempfile::TempDir {
    let folder = tempfile::tempdir().unwrap();
    let rows: Vec<String> = (0..ROWS).map(cells).collect();
    fs::write(folder.path().join("p.csv"), format!("{header}\n{}\n", rows.join("\n"))).unwrap();
    folder
}

fn time(row: usize) -> String {
    verdict_config::TimestampMs(1_767_225_600_000 + row as i64 * 21_600_000).to_string()
}

fn edit(path: &Path, old: &str, new: &str) {
    let text = fs::read_to_string(path).unwrap();
    assert!(text.contains(old), "{text}");
    fs::write(path, text.replace(old, new)).unwrap();
}

#[test]
fn the_exports_of_a_provider_need_no_option() {
    let header = "id,Created (UTC),Discount Amount,Total,Currency,Fee,Captured,Status,Customer ID,Customer Email,updated_at";
    let folder = payments(header, |row| {
        let status = if row % 10 == 1 { "false,Failed" } else { "true,Paid" };
        let customer = if row % 7 == 0 { String::new() } else { format!("cus_{}", row % 30) };
        let money = format!("0.00,{}.50,{},0.30", 10 + row % 37, ["eur", "usd"][row % 2]);
        format!(
            "ch_{row},{},{money},{status},{customer},u{row}@m.example,{}",
            time(row),
            time(row + row % 5)
        )
    });
    let folder = folder.path();
    let mut disputes =
        "id,Charge Created (UTC),Dispute Created (UTC),Charge ID,Reason,Past Due\n".to_owned();
    for row in (0..200).step_by(10) {
        let reason = ["fraudulent", "duplicate"][row / 10 % 2];
        writeln!(disputes, "dp_{row},{},{},ch_{row},{reason},false", time(row), time(row + 8))
            .unwrap();
    }
    fs::write(folder.join("o.csv"), &disputes).unwrap();

    let written = succeed(folder, &format!("init c {HISTORY}"));
    let description = &written["description"];
    assert_eq!(description["later"], json!(["Fee", "Captured", "updated_at"]));
    assert_eq!(description["personal"], json!(["Customer ID", "Customer Email"]));
    assert_eq!(
        [&written["money"], &description["currency"], &written["mature_after"]],
        ["Total", "Currency", "2d"]
    );
    assert!(written["next"][4].as_str().unwrap().starts_with("verdict import history"));
    assert_clean(folder, "c");

    let counts = succeed(folder, FEATURES);
    assert_eq!([&counts["positives"], &counts["unlabelled"]], [20, 24]);

    let path = folder.join("c/history.yaml");
    edit(&path, "  ignore:", "  label: Reason\n  label_words: { duplicate: negative }\n  ignore:");
    assert_eq!(succeed(folder, FEATURES)["positives"], 10);

    let notice = format!("dp_0,{},{},ch_0,notice,false\n", time(0), time(8));
    fs::write(folder.join("o.csv"), disputes + &notice).unwrap();
    edit(&path, "{ duplicate", "{ notice: ignore, duplicate");
    assert_eq!(succeed(folder, FEATURES)["positives"], 10);

    edit(&path, "duplicate: negative", "duplicate: fine");
    assert_refused(folder, FEATURES, "write positive, negative");

    fs::write(folder.join("o.csv"), "id,time\ndp_1,2026-02-01\n").unwrap();
    assert_refused(folder, &format!("init d {HISTORY}"), "--outcomes-id");
}

#[test]
fn a_status_with_failures_is_no_input_although_its_main_word_is_unknown() {
    let folder = payments("time,amount,Status", |row| {
        format!(
            "{},{}.50,{}",
            time(row),
            row % 37,
            if row % 10 == 0 { "Failed" } else { "Betaald" }
        )
    });

    let written = succeed(folder.path(), "init c --data p.csv");
    let words = &written["description"]["decisions"]["outcome_words"];
    assert_eq!(*words, json!({"Betaald": "unknown", "Failed": "decline"}));
}

#[test]
fn a_date_keeps_its_time_of_day_and_its_zone() {
    let folder = payments("Date,Time,TimeZone,Gross", |row| {
        format!("{},{},CET,{}.50", &time(row)[..10], &time(row)[11..19], row % 37)
    });
    let folder = folder.path();
    succeed(folder, "init c --data p.csv");

    for line in [FEATURES.to_owned(), format!("{FEATURES} --time Date")] {
        assert!(read(folder, &line, "hour").0.starts_with("23,5,11,17,"));
    }
    assert!(read(folder, FEATURES, "Date").0.starts_with("2026-01-01,2026-01-01,"));
}

#[test]
fn an_update_follows_the_description_and_overwrites_no_edit() {
    let folder = payments("time,amount,colour,size,oordeel", |row| {
        let label = if row % 8 == 0 { "vals" } else { "echt" };
        format!("{},{}.50,c{},s{},{label}", time(row), row % 37, row % 3, row % 5)
    });
    let folder = folder.path();
    let description = folder.join("c/history.yaml");
    let flow = folder.join("c/flows/payment.yaml");

    assert_refused(folder, "init c --data p.csv --label oordeel", "label_words");
    edit(&description, "vals: unknown", "vals: positive");
    edit(&description, "echt: unknown", "echt: negative");
    assert!(succeed(folder, "init c --update")["fields"]["colour"].is_string());

    edit(&description, "later: null", "later: [colour]");
    succeed(folder, "init c --update");
    assert!(!fs::read_to_string(&flow).unwrap().contains("  colour:"));
    assert_clean(folder, "c");

    edit(&flow, "label: fraud", "label: fraud # ours");
    let edited = fs::read(&flow).unwrap();
    edit(&description, "[colour]", "[colour, size]");
    assert_eq!(succeed(folder, "init c --update")["not_updated"], json!(["flows/payment.yaml"]));
    assert_eq!(fs::read(&flow).unwrap(), edited);

    let trained = succeed(folder, &format!("{TRAIN} --out c/models/risk"));
    assert!(!trained["columns"].to_string().contains("size"), "{}", trained["columns"]);

    edit(&description, "mature_after: null", "mature_after: 3d");
    let updated = succeed(folder, "init c --update");
    assert_eq!(updated["not_updated"], json!(["flows/payment.yaml", "labels/fraud.yaml"]));

    assert!(!verdict_cli::init::has_lost_model(&folder.join("c")));
    fs::remove_file(&flow).unwrap();
    succeed(folder, "init c --update");
    assert!(verdict_cli::init::has_lost_model(&folder.join("c")));

    edit(&description, "size]", "sise]");
    assert_refused(folder, "init c --update", "sise");
}

#[test]
fn the_flow_accepts_odd_cells_also_after_the_period() {
    let folder = payments("time,matches,age,joined", |row| {
        let usual = format!("{},{},2025-01-{:02}", ["yes", "no"][row % 2], row % 37, 1 + row % 28);
        format!("{},{}", time(row), if row == ROWS - 1 { "unknown,unknown,never" } else { &usual })
    });

    let written = succeed(folder.path(), "init c --data p.csv --until 2026-02-20");
    assert_eq!(written["fields"], json!({"matches": "symbol", "age": "int", "joined": "time"}));
    assert_eq!(succeed(folder.path(), FEATURES)["problems"], json!({}));
}

#[test]
fn the_first_row_of_an_order_stands_for_its_line_items() {
    let folder = payments("Name,Created at,Total,Lineitem price", |row| {
        let total = if row % 2 == 0 { format!("{}.50", 20 + row % 37) } else { String::new() };
        format!("o{},{},{total},{}.25", row / 2, time(row / 2), 10 + row % 7)
    });

    assert_eq!(succeed(folder.path(), "init c --data p.csv")["money"], "Total");
    assert!(read(folder.path(), FEATURES, "hour").0.starts_with("0,,6,,"));
}

#[test]
fn young_rows_train_if_they_show_their_labels() {
    for (labelled_until, used_young) in [(ROWS, 40), (ROWS - 40, 0)] {
        let folder = payments("time,amount,fraud", |row| {
            format!("{},{}.50,{}", time(row), row % 37, row % 3 == 0 && row < labelled_until)
        });
        succeed(folder.path(), "init c --data p.csv --label fraud --mature-after 10d");

        let trained = succeed(folder.path(), &format!("{TRAIN} --out c/models/risk"));
        assert_eq!(trained["history"]["used_young"], used_young);
    }
}

#[test]
fn young_negatives_are_as_scarce_as_their_chargebacks() {
    let folder = payments("id,time,amount", |row| format!("p{row},{},{}.50", time(row), row % 37));
    let folder = folder.path();

    // Half of the chargebacks take six hours, and the others 25 days.
    let mut outcomes = "id,time\n".to_owned();
    for row in (0..ROWS).step_by(4) {
        let arrival = row + if row % 8 == 0 { 1 } else { 100 };
        if arrival < ROWS {
            writeln!(outcomes, "p{row},{}", time(arrival)).unwrap();
        }
    }
    fs::write(folder.join("o.csv"), outcomes).unwrap();
    succeed(folder, &format!("init c {HISTORY}"));

    let counts = &succeed(folder, &format!("{TRAIN} --out c/models/risk"))["history"];
    assert_eq!(counts["positives"], 47);
    assert!((45..=70).contains(&counts["used_young"].as_u64().unwrap()), "{counts}");
}
