//! The impact of a change as sentences and tables, which a backtest and a draft share.

use verdict_config::definition::{ChangeImpact, ImpactGroup, ImpactSum};

use super::ReportTable;
use super::tables::{NONE, UNKNOWN, change};

const GROUP_HEAD: [&str; 7] =
    ["decisions", "positives", "negatives", "money", "of positives", "undisputed", "unknowable"];

/// Returns a number of false alarms, to which some alarms without a label may belong too.
#[must_use]
pub fn false_alarm_text(known: u64, unlabelled: u64) -> String {
    match (known, unlabelled) {
        (_, 0) => known.to_string(),
        (0, _) => UNKNOWN.to_owned(),
        _ => format!("{known} so far"),
    }
}

/// Returns what a change costs and saves, in two lines.
#[must_use]
pub fn impact_text(impact: &ChangeImpact) -> String {
    format!(
        "Undisputed payments that the change would stop, good ones included: {}.\n\
         Known fraud that would go through: {}.",
        sum_text(&impact.undisputed_stopped),
        change(sum_text(&impact.lost[0]), sum_text(&impact.lost[1])),
    )
}

/// Returns each outcome before and after a change.
#[must_use]
pub fn outcome_table(impact: &ChangeImpact) -> ReportTable {
    let mut table = empty_table("Outcomes, base → candidate", "outcome");

    for outcome in &impact.outcomes {
        let pairs = cells(&outcome.before).into_iter().zip(cells(&outcome.after));
        let mut row = vec![outcome.outcome.clone()];
        row.extend(pairs.map(|(before, after)| change(before, after)));
        table.rows.push(row);
    }
    table
}

/// Returns the payments that a change stops, delays and releases.
#[must_use]
pub fn effect_table(impact: &ChangeImpact) -> ReportTable {
    let mut table = empty_table("Effects of the change", "payments");
    let effects = [
        ("newly stopped", &impact.stopped),
        ("newly challenged or reviewed", &impact.delayed),
        ("no longer stopped", &impact.released),
    ];

    for (name, group) in effects.into_iter().filter(|(_, group)| group.all.count > 0) {
        let mut row = vec![name.to_owned()];
        row.extend(cells(group));
        table.rows.push(row);
    }
    table
}

fn empty_table(title: &'static str, first: &'static str) -> ReportTable {
    ReportTable { title, head: [&[first][..], &GROUP_HEAD[..]].concat(), rows: Vec::new() }
}

fn cells(group: &ImpactGroup) -> Vec<String> {
    vec![
        group.all.count.to_string(),
        group.fraud.count.to_string(),
        group.good.count.to_string(),
        money_text(&group.all),
        money_text(&group.fraud),
        group.undisputed.count.to_string(),
        group.unknowable.count.to_string(),
    ]
}

fn sum_text(sum: &ImpactSum) -> String {
    if sum.money.is_empty() {
        return sum.count.to_string();
    }
    format!("{} ({})", sum.count, money_text(sum))
}

fn money_text(sum: &ImpactSum) -> String {
    let mut parts = Vec::new();
    for (currency, amount) in &sum.money {
        parts.push(format!("{amount:.2} {currency}").trim_end().to_owned());
    }
    if parts.is_empty() { NONE.to_owned() } else { parts.join(", ") }
}
