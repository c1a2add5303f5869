//! The matcher against the lists of OFAC and the UN. `--ignored --nocapture` prints the figures.

use std::collections::BTreeMap;

use verdict_config::definition::ListEntry;

use super::*;

fn rows(file: &str) -> Vec<BTreeMap<String, String>> {
    let path = format!("{}/{file}.csv", std::env::var("VERDICT_TESTDATA").unwrap());
    csv::Reader::from_path(path).unwrap().deserialize().map(Result::unwrap).collect()
}

fn list(rows: Vec<BTreeMap<String, String>>, column: &str, version: EvaluationVersion) -> NameList {
    let entry = |row: BTreeMap<String, String>| ListEntry {
        value: row[column].clone(),
        expires: None,
        comment: None,
        qualifiers: row.into_iter().map(|(name, text)| (name.replace('#', ""), text)).collect(),
    };
    let entries = rows.into_iter().map(entry).collect();
    NameList::build_for(&ListDefinition { entries, ..Default::default() }, version).unwrap()
}

#[test]
#[allow(clippy::print_stdout, reason = "figures of a test")]
#[ignore = "needs onboarding in VERDICT_TESTDATA"]
fn listed_parties_are_found_and_ordinary_ones_pass() {
    let read =
        |name| list(rows(&format!("onboarding/list_{name}")), "value", EvaluationVersion::V5);
    let lists = BTreeMap::from(["un_2026", "ofac_2021"].map(|name| (name, read(name))));
    let (mut found, mut scratch) = (BTreeMap::<_, Vec<NameScore>>::new(), NameScratch::default());
    for row in rows("onboarding/names") {
        let (kind, party_type) = match row["kind"].as_str() {
            "ordinary_company" | "ordinary_merchant" => ("firms", Some(PartyType::Company)),
            "ordinary_us" | "ordinary_global" => ("people", Some(PartyType::Person)),
            listed => (listed, None),
        };
        // A listed party must be found by its name alone.
        let [country, born] =
            ["country", "born"].map(|name| party_type.map(|_| row[name].as_str()));
        let query =
            NameQuery { name: &row["name"], party_type, country, born, ..Default::default() };
        let score =
            lists[row["list"].as_str()].score(&query, TimestampMs(1_800_000_000_000), &mut scratch);
        found.entry(kind.to_owned()).or_default().push(score);
    }
    let share = |kind: &str, counts: fn(&&NameScore) -> bool| {
        found[kind].iter().filter(counts).count() as f64 / found[kind].len() as f64
    };
    let matched = |kind: &str| share(kind, |it| it.score >= MATCH_FROM);
    let unknown = |kind: &str| share(kind, |it| it.score < MATCH_FROM && it.gap.is_some());
    for (kind, all) in &found {
        println!(
            "{kind}: {} rows, {:.4} match, {:.4} unknown",
            all.len(),
            matched(kind),
            unknown(kind)
        );
    }
    assert!(["misspelt", "no_middle_name", "and_a_title"].iter().all(|it| matched(it) >= 0.97));
    assert!(matched("other_publisher") >= 0.93 && matched("script_arabic") >= 0.5);
    assert!(matched("people") <= 0.003 && unknown("people") <= 0.05);
    assert!(matched("firms") <= 0.01 && share("firms", |it| it.score >= 0.95) == 0.0);
}

#[test]
#[allow(clippy::print_stdout, reason = "figures of a test")]
#[ignore = "needs onboarding and name_pairs in VERDICT_TESTDATA"]
fn pairs_are_judged_no_worse_than_by_the_version_before() {
    for file in ["onboarding/name_pairs", "name_pairs/pairs"] {
        let [before, now] = [EvaluationVersion::V4, EvaluationVersion::V5].map(|version| {
            let (mut right, mut wrong) = (0.0, 0.0);
            for row in rows(file) {
                let query = NameQuery { name: &row["name1"], ..Default::default() };
                let list = list(vec![row.clone()], "name2", version);
                let score = list
                    .score(&query, TimestampMs(1_800_000_000_000), &mut NameScratch::default())
                    .score;
                match (score >= MATCH_FROM, row["is_match"] == "true") {
                    (true, true) => right += 2.0,
                    (false, false) => {}
                    _ => wrong += 1.0,
                }
            }
            right / (right + wrong)
        });
        println!("{file}: F1 {now:.3}, and {before:.3} in version 4");
        assert!(now >= before);
    }
}
