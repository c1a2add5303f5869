//! The filters of a search as options, and the warnings about what a search did not cover.

use std::collections::BTreeSet;

use clap::Args;
use serde::de::DeserializeOwned;
use verdict_api::{DecisionFilter, FIELD_PREFIX, FoundLabel, SearchCoverage, SearchScope};
use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_labels::fate::{Passage, Truth};

use crate::Failure;
use crate::export_decisions::parse_time;
use crate::output::Output;

/// The filters of a search. A decision must match all.
#[derive(Debug, Default, PartialEq, Args)]
pub struct FilterArgs {
    /// Only requests that arrived then or later: a date in UTC, or a time in RFC 3339.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    since: Option<TimestampMs>,
    /// Only requests that arrived before then.
    #[arg(long, value_name = "TIME", value_parser = parse_time)]
    until: Option<TimestampMs>,
    /// Only this flow.
    #[arg(long, value_name = "NAME")]
    pub flow: Option<String>,
    /// Only this unit.
    #[arg(long, value_name = "UNIT", allow_negative_numbers = true)]
    unit: Option<String>,
    /// Only this id of a request.
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// Only this value of an indexed field. The option can be repeated.
    #[arg(long, value_name = "NAME=VALUE", value_parser = parse_field)]
    field: Vec<(String, String)>,
    /// Only this outcome: approve, challenge, review, decline or block.
    #[arg(long, value_name = "OUTCOME", value_parser = parse_word::<Outcome>)]
    outcome: Option<Outcome>,
    /// Only this label: positive, negative or unknown.
    #[arg(long, value_name = "LABEL", value_parser = parse_word::<FoundLabel>)]
    label: Option<FoundLabel>,
    /// Only payments with this passage: went_through, stopped or in_review.
    #[arg(long, value_name = "WORD", value_parser = parse_word::<Passage>)]
    passage: Option<Passage>,
    /// Only payments that are fraud, good, undisputed or unknowable.
    #[arg(long, value_name = "WORD", value_parser = parse_word::<Truth>)]
    truth: Option<Truth>,
    /// Only decisions for which a flow in shadow mode would have given this outcome.
    #[arg(long, value_name = "OUTCOME", value_parser = parse_word::<Outcome>)]
    shadow_outcome: Option<Outcome>,
    /// Only decisions from an imported history (true), or only the others (false).
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    imported: Option<bool>,
    /// Only decisions with this reason code.
    #[arg(long, value_name = "CODE")]
    reason: Option<String>,
    /// Only decisions in which this rule matched.
    #[arg(long, value_name = "ID")]
    rule: Option<String>,
    /// Only decisions that called this model: NAME or NAME@VERSION.
    #[arg(long, value_name = "MODEL")]
    model: Option<String>,
    /// Only risk scores of at least this.
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true)]
    score_min: Option<i32>,
    /// Only risk scores of at most this.
    #[arg(long, value_name = "SCORE", allow_negative_numbers = true)]
    score_max: Option<i32>,
    /// Only amounts of at least this.
    #[arg(long, value_name = "AMOUNT", allow_negative_numbers = true)]
    amount_min: Option<String>,
    /// Only amounts of at most this.
    #[arg(long, value_name = "AMOUNT", allow_negative_numbers = true)]
    amount_max: Option<String>,
    /// Only this revision of the catalogue.
    #[arg(long, value_name = "NUMBER")]
    revision: Option<u64>,
    /// Include test decisions.
    #[arg(long)]
    test: bool,
}

fn parse_word<T: DeserializeOwned>(text: &str) -> Result<T, &'static str> {
    serde_json::from_value(text.into()).map_err(|_| "expected one of the words that --help lists")
}

fn parse_field(text: &str) -> Result<(String, String), &'static str> {
    // The name goes into the query as it is.
    let is_name = |name: &str| {
        !name.is_empty()
            && name.bytes().all(|it| it.is_ascii_alphanumeric() || b"_.-".contains(&it))
    };
    let parts = text.split_once('=').filter(|(name, _)| is_name(name));
    let (name, value) =
        parts.ok_or("expected the name of a field and a value, like card_id=tok-1")?;
    Ok((format!("{FIELD_PREFIX}{name}"), value.to_owned()))
}

impl FilterArgs {
    /// Returns whether there is no other filter than the flow and the times.
    pub(crate) fn is_flow_and_period(&self) -> bool {
        *self
            == Self {
                flow: self.flow.clone(),
                since: self.since,
                until: self.until,
                ..Self::default()
            }
    }

    /// Returns the filters of a request.
    pub(crate) fn to_filter(&self, is_cluster: bool) -> Result<DecisionFilter, Failure> {
        let filter = DecisionFilter {
            scope: Some(if is_cluster { SearchScope::Cluster } else { SearchScope::Node }),
            flow: self.flow.clone(),
            outcome: self.outcome,
            reason: self.reason.clone(),
            since: self.since,
            until: self.until,
            test: Some(self.test),
            unit: self.unit.clone(),
            request_id: self.request_id.clone(),
            rule: self.rule.clone(),
            model: self.model.clone(),
            score_min: self.score_min,
            score_max: self.score_max,
            amount_min: self.amount_min.clone(),
            amount_max: self.amount_max.clone(),
            label: self.label,
            passage: self.passage,
            truth: self.truth,
            shadow_outcome: self.shadow_outcome,
            imported: self.imported,
            revision: self.revision,
            fields: self.field.iter().cloned().collect(),
        };
        if filter.fields.len() < self.field.len() {
            return Err(Failure::new("--field names a field twice: give each field one value"));
        }
        Ok(filter)
    }
}

/// Adds what one page did not cover to what the earlier ones did not.
pub(crate) fn add_coverage(total: &mut SearchCoverage, page: SearchCoverage) {
    for (total, page) in [(&mut total.silent, page.silent), (&mut total.missing, page.missing)] {
        let Some(page) = page else { continue };
        let members: BTreeSet<u64> = total.iter().flatten().copied().chain(page).collect();
        *total = Some(members.into_iter().collect());
    }
    total.flows_left_out.extend(page.flows_left_out);
    total.complete_since = total.complete_since.max(page.complete_since);
}

/// Warns of what a search did not cover. Returns whether it had the records of all members.
pub(crate) fn report_coverage(coverage: &SearchCoverage, output: &Output) -> bool {
    let missing = coverage.missing.as_deref().unwrap_or_default();
    for node in coverage.silent.iter().flatten().filter(|node| !missing.contains(node)) {
        output.warn(format!("node {node} did not respond; a copy of its records was searched"));
    }
    for node in missing {
        output.warn(format!("records of node {node} are missing: check it with `verdict status`"));
    }
    for (flow, reason) in &coverage.flows_left_out {
        output.warn(format!("the flow {flow} was left out: {reason}"));
    }
    if let Some(time) = coverage.complete_since {
        output.warn(format!("records before {time} have expired, so the result may lack some"));
    }
    missing.is_empty()
}
