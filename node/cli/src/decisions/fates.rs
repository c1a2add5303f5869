//! The tables of what became of decisions.

use verdict_api::{DecisionCounts, Fates, FoundDecision, LossEstimate, Payments};
use verdict_labels::estimate::EstimatedRange;

use crate::output::{Output, as_text};

const UNKNOWN: &str = "unknown";

/// Returns the fate of a decision in a few words.
pub(super) fn describe(decision: &FoundDecision) -> String {
    let mut words = Vec::new();
    if let Some(fate) = decision.fate {
        words.extend([as_text(&fate.passage), as_text(&fate.truth)]);
    }

    words.extend(decision.shadow_outcome.map(|outcome| format!("would {}", outcome.as_str())));
    words.extend(decision.imported.map(|_| "imported".to_owned()));
    words.join(", ")
}

/// Shows the figures of a count, with a column for each currency.
pub(super) fn show(counts: &DecisionCounts, output: &Output) {
    if let Some(fates) = &counts.fates {
        let currencies = &counts.currencies;
        let mut head = vec!["what became of them", "decisions"];
        head.extend(currencies.iter().map(|code| if code.is_empty() { "money" } else { code }));

        let mut rows = rows_of(fates, currencies);
        rows.extend(counts.estimate.iter().map(|estimate| estimate_row(estimate, currencies)));
        output.table(&head, rows);

        let rate = fates.decided.fraud_rate_so_far.map(|rate| format!("{:.2} %", rate * 100.0));
        output.print(format!("Fraud rate so far: {}", rate.as_deref().unwrap_or(UNKNOWN)));
    }

    if let Some(why) = counts.estimate.as_ref().and_then(|estimate| estimate.why_unknown.as_ref()) {
        output.note(why);
    }
    counts.notes.iter().for_each(|note| output.warn(note));
}

fn rows_of(fates: &Fates, currencies: &[String]) -> Vec<Vec<String>> {
    let mut rows = Vec::new();
    let mut add = |title: &str, payments: &Payments| {
        let mut row = vec![title.to_owned(), payments.count.to_string()];
        for currency in currencies {
            row.push(format!("{:.2}", payments.money.get(currency).unwrap_or(&0.0)));
        }
        rows.extend((payments.count > 0).then_some(row));
    };

    add("went through", &fates.went_through);
    add("sent to review, no result known", &fates.in_review);
    for (by, payments) in &fates.stopped_by {
        add(&format!("stopped by the {by}"), payments);
    }
    for (outcome, payments) in &fates.shadow {
        add(&format!("would {outcome}"), &payments.all);
        add(&format!("would {outcome}, and is fraud"), &payments.fraud);
    }

    add("imported", &fates.imported);
    add("undisputed so far", &fates.decided.undisputed);
    add("unknowable", &fates.decided.unknowable);
    add("known fraud stopped", &fates.stopped.fraud);
    add("fraud lost so far", &fates.lost);
    rows
}

fn estimate_row(estimate: &LossEstimate, currencies: &[String]) -> Vec<String> {
    let cell = |range: Option<&EstimatedRange>| match range {
        Some(EstimatedRange { expected, low, high }) => {
            format!("{expected:.0} ({low:.0} to {high:.0})")
        }
        None => UNKNOWN.to_owned(),
    };

    let mut row = vec!["final loss (90 % range)".to_owned(), cell(estimate.count.as_ref())];
    row.extend(currencies.iter().map(|currency| cell(estimate.money.get(currency))));
    row
}
