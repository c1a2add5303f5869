//! Searches, exports and counts of stored decisions.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Request, State};
use verdict_actors::search::{Bucket, FateFilter, LABELS, LeftOut, Line, Search, Tally, View};
use verdict_api::{self as api, FoundLabel, SearchScope};
use verdict_cluster::audit::{Access, record_access};
use verdict_config::definition::Outcome;
use verdict_config::time::{DAY_MS, DurationMs, SECOND_MS};
use verdict_config::{Code, TimestampMs};
use verdict_journal::{AMOUNT_SCALE, SearchQuery};
use verdict_records::search::{Gaps, Searcher};

use super::estimate::{estimate, pause_note};
use super::fates::Report;
use super::scan::{SCANNED_MAX, Scan};
use crate::http::admin::records;
use crate::http::keys::Caller;
use crate::http::problem::{HandlerResult, Problem};
use crate::http::query::{QueryFaults, names_in};
use crate::http::runtime_errors::problem_of;
use crate::http::{Handled, Incoming, Reply, Services, SharedServices, caller, json};

/// The decisions of a page if the request names no limit.
const PAGE_DEFAULT: usize = 50;

/// The filters of a request.
struct Asked {
    caller: Caller,
    scope: SearchScope,
    search: Search,
    /// The names of the parameters in the request.
    names: Vec<String>,
    /// Whether a filter may name a field without an index.
    may_scan: bool,
}

/// Lists decisions, newest first.
pub(in crate::http) async fn search(
    State(services): SharedServices,
    request: Incoming<api::SearchParameters>,
) -> Handled<api::DecisionPage> {
    let (asked, has_input) = Asked::for_page(&request)?;
    let view = if has_input { View::Input } else { View::Summary };
    asked.page(&services, view).await.map(Reply::written)
}

/// Returns the records of the decisions that a search finds.
pub(in crate::http) async fn export(
    State(services): SharedServices,
    request: Incoming<api::SearchParameters>,
) -> Handled<api::RecordPage> {
    let (asked, _) = Asked::for_page(&request)?;
    asked.page(&services, View::Record).await.map(Reply::written)
}

/// Counts the decisions that a search finds.
pub(in crate::http) async fn count(
    State(services): SharedServices,
    request: Incoming<api::CountParameters>,
) -> Handled<api::DecisionCounts> {
    let (parameters, mut faults) = request.parameters_and_faults()?;
    let mut asked = Asked::new(&request, parameters.filter, &mut faults)?;
    let interval = parameters.interval.map_or(Ok(DurationMs(DAY_MS)), DurationMs::try_from);
    let interval_ms = interval.map_or(0, |interval| interval.0);
    if interval_ms < SECOND_MS {
        faults.add("interval", "expected a duration of 1s or more, like 15m, 1h or 1d");
    }
    asked.search.by_rule = parameters.by_rule.unwrap_or(false);
    let wants_estimate = parameters.estimate.unwrap_or(false);
    if wants_estimate && (asked.search.query.flow.is_none() || asked.search.reads_outcomes()) {
        faults.add("estimate", "name a flow, and leave out the filters label, passage and truth");
    }
    faults.finish()?;

    let mut searcher = asked.begin(&services, View::Summary).await?;
    let counts = searcher.count(&asked.search, interval_ms).await?;
    let report = Report::new(&services.runtime, &counts);
    let fates = report.total();
    let estimate = if wants_estimate {
        Some(estimate(&services.runtime, &mut searcher, &asked.search, fates.as_ref()).await)
    } else {
        None
    };

    let mut notes = report.notes(!asked.search.reads_outcomes());
    notes.extend(estimate.as_ref().and_then(pause_note));

    let has_one_currency = report.has_one_currency();
    let shown = |tally: Tally| api::DecisionTally {
        count: tally.count,
        amount: has_one_currency.then(|| tally.amount as f64 / AMOUNT_SCALE),
    };

    let mut total = Bucket::default();
    for bucket in counts.buckets.values() {
        let sums = total.iter_mut().flatten().zip(bucket.iter().flatten());
        sums.for_each(|(sum, tally)| sum.add(*tally));
    }
    let describe = |(start, bucket): (&i64, &Bucket)| api::CountedInterval {
        at: TimestampMs(*start),
        counted: counted(bucket, shown),
        lost: None,
        fraud_stopped: None,
    };
    let mut intervals: Vec<_> = counts.buckets.iter().map(describe).collect();
    report.add_fraud(&mut intervals);

    let by_label = |(rule, tallies): (&String, &[Tally; 3])| {
        let labels = LABELS.map(|label| FoundLabel::from(label).as_str().to_owned());
        (rule.clone(), labels.into_iter().zip(tallies.map(shown)).collect())
    };
    json(&api::DecisionCounts {
        rules: asked.search.by_rule.then(|| counts.rules.iter().map(by_label).collect()),
        interval_ms,
        total: counted(&total, shown),
        intervals,
        fates,
        rule_fates: report.rules().filter(|_| asked.search.by_rule),
        currencies: report.currencies(),
        estimate,
        notes,
        coverage: asked.coverage(searcher.gaps, counts.left_out.clone()),
    })
}

/// Fails an export that lacks records. A client that names its scope reads the gaps from the page.
fn require_whole(coverage: &api::SearchCoverage) -> HandlerResult<()> {
    const ADVICE: &str = "With scope=cluster you get the other records.";

    if let Some(node) = coverage.missing.iter().flatten().next() {
        let detail = format!("Records of node {node} are missing: see `verdict status`. {ADVICE}");
        return Err(Problem::new(Code::PeerUnreachable, detail));
    }
    if let Some((flow, reason)) = coverage.flows_left_out.first_key_value() {
        let detail = format!("The flow {flow} would be left out: {reason}. {ADVICE}");
        return Err(Problem::new(Code::RequestInvalid, detail));
    }
    Ok(())
}

/// Returns the sums of an interval by outcome, by label and by both.
fn counted(bucket: &Bucket, shown: impl Fn(Tally) -> api::DecisionTally) -> api::Counted {
    let (mut all, mut groups) = (Tally::default(), Vec::new());
    let (mut outcomes, mut labels) = (BTreeMap::<_, Tally>::new(), BTreeMap::<_, Tally>::new());
    for (outcome, tallies) in Outcome::ALL.iter().zip(bucket) {
        for (label, tally) in LABELS.into_iter().zip(tallies).filter(|(_, it)| it.count > 0) {
            let label = FoundLabel::from(label);
            all.add(*tally);
            outcomes.entry(outcome.as_str()).or_default().add(*tally);
            labels.entry(label.as_str()).or_default().add(*tally);
            groups.push(api::CountedGroup { outcome: *outcome, label, tally: shown(*tally) });
        }
    }
    let by_name = |sums: BTreeMap<&str, Tally>| {
        sums.into_iter().map(|(name, tally)| (name.to_owned(), shown(tally))).collect()
    };
    api::Counted { tally: shown(all), outcomes: by_name(outcomes), labels: by_name(labels), groups }
}

fn read_amounts(filter: &api::DecisionFilter, faults: &mut QueryFaults) -> Option<[i64; 2]> {
    let mut read = |name, text: &Option<String>| {
        let digits = text.as_deref().map(|it| it.strip_prefix('-').unwrap_or(it))?;
        let (whole, fraction) = digits.split_once('.').unwrap_or((digits, "0"));
        let are_digits =
            |part: &str| !part.is_empty() && part.bytes().all(|it| it.is_ascii_digit());
        let is_plain = whole.len() <= 14 && are_digits(whole) && are_digits(fraction);
        let amount = text.as_ref()?.parse::<f64>().ok().filter(|_| is_plain);
        if amount.is_none() {
            faults.add(name, "expected a number like 99.50");
        }
        Some((amount? * AMOUNT_SCALE).round() as i64)
    };
    let min = read("amount_min", &filter.amount_min);
    let max = read("amount_max", &filter.amount_max);
    min.or(max).map(|_| [min.unwrap_or(i64::MIN), max.unwrap_or(i64::MAX)])
}

impl Asked {
    /// Reads the request for a page. Also returns whether it asks for the input.
    fn for_page(request: &Incoming<api::SearchParameters>) -> HandlerResult<(Self, bool)> {
        let (parameters, mut faults) = request.parameters_and_faults()?;
        let api::SearchParameters { filter, cursor, limit, input, scan } = parameters;
        let mut asked = Self::new(request, filter, &mut faults)?;
        faults.finish()?;
        asked.may_scan = scan.unwrap_or(false);
        asked.search.query.cursor = cursor;
        asked.search.query.limit = limit.map_or(PAGE_DEFAULT, |limit| limit as usize);
        Ok((asked, input.unwrap_or(false)))
    }

    /// Converts the filters, and adds the faults that their types cannot show.
    fn new(
        request: &Request,
        filter: api::DecisionFilter,
        faults: &mut QueryFaults,
    ) -> HandlerResult<Self> {
        let texts = [
            ("unit", &filter.unit),
            ("request_id", &filter.request_id),
            ("rule", &filter.rule),
            ("model", &filter.model),
        ];
        for (name, _) in texts.into_iter().filter(|(_, text)| text.as_deref() == Some("")) {
            faults.add(name, "it is empty: give a value, or leave it out");
        }
        if filter.score_min.zip(filter.score_max).is_some_and(|(min, max)| min > max) {
            faults.add("score_min", "it is above score_max");
        }
        let amounts = read_amounts(&filter, faults);
        let names: Vec<String> = names_in(request.uri()).collect();
        let value_of = |name: &String| {
            Some((
                name.strip_prefix(api::FIELD_PREFIX)?.to_owned(),
                filter.fields.get(name)?.clone(),
            ))
        };
        let query = SearchQuery {
            values: names.iter().filter_map(value_of).collect(),
            flow: filter.flow,
            outcome: filter.outcome,
            reason: filter.reason,
            since: filter.since,
            until: filter.until,
            limit: PAGE_DEFAULT,
            include_test: filter.test.unwrap_or(false),
            unit: filter.unit,
            request_id: filter.request_id,
            rule: filter.rule,
            model: filter.model,
            revision: filter.revision,
            score_min: filter.score_min,
            score_max: filter.score_max,
            amounts,
            ..SearchQuery::default()
        };
        let fate = FateFilter {
            passage: filter.passage,
            truth: filter.truth,
            shadow_outcome: filter.shadow_outcome,
            is_imported: filter.imported,
        };
        let label = filter.label.map(FoundLabel::value);
        let search = Search { query, label, by_rule: false, fate };
        Ok(Self {
            caller: caller(request)?,
            scope: filter.scope.unwrap_or_default(),
            search,
            names,
            may_scan: false,
        })
    }

    /// Checks the search, enters it in the audit if it must be there, and finds its journals.
    async fn begin<'a>(
        &mut self,
        services: &'a Services,
        view: View,
    ) -> HandlerResult<Searcher<'a>> {
        let (cluster, runtime) = (records(services), &services.runtime);
        let (query, grant) = (&mut self.search.query, self.caller.grant());
        query.flows = grant.flows;
        let is_sensitive = runtime.records().prepare_search(query).map_err(|it| problem_of(&it))?;
        // The subject has no value of a filter and no cursor, so all pages share one entry.
        let is_filter = |name: &&str| !matches!(*name, "" | "cursor" | "limit" | "scope" | "flow");
        let filters: Vec<&str> = self.names.iter().map(String::as_str).filter(is_filter).collect();
        let flow = query.flow.as_deref().filter(|flow| runtime.serving().flows.contains_key(*flow));
        let (flow, scope) = (flow.unwrap_or("*"), self.scope.as_str());
        let subject = format!("decisions/{flow} scope={scope} filters={}", filters.join(","));
        if view == View::Record {
            record_access(
                services.cluster.as_ref(),
                runtime,
                &self.caller,
                Access::Export { subject },
            )
            .await?;
        } else if is_sensitive || (view == View::Input && grant.sees_sensitive) {
            record_access(
                services.cluster.as_ref(),
                runtime,
                &self.caller,
                Access::SensitiveRead { subject },
            )
            .await?;
        }
        Ok(Searcher::new(cluster, runtime, &self.caller, self.scope).await)
    }

    fn coverage(&self, gaps: Gaps, left_out: LeftOut) -> api::SearchCoverage {
        let is_cluster = self.scope == SearchScope::Cluster;
        let names_missing = is_cluster || !gaps.missing.is_empty();
        api::SearchCoverage {
            silent: is_cluster.then(|| gaps.silent.into_iter().collect()),
            missing: names_missing.then(|| gaps.missing.into_iter().collect()),
            flows_left_out: left_out.flows,
            complete_since: left_out.before,
        }
    }

    /// Takes the filters without an index out of the search, if the request allows a scan.
    fn take_scan(&mut self, services: &Services) -> HandlerResult<Option<Scan>> {
        if !self.may_scan {
            return Ok(None);
        }

        let grant = self.caller.grant();
        self.search.query.flows = grant.flows;
        Ok(Scan::take_from(&mut self.search.query, &services.runtime, grant.sees_sensitive)?)
    }

    /// Returns a page. It joins the JSON that the nodes wrote, and parses it only for a scan.
    async fn page(mut self, services: &Services, mut view: View) -> HandlerResult<Body> {
        let limit = self.search.query.limit;
        let scan = self.take_scan(services)?;
        if scan.is_some() {
            self.search.query.limit = SCANNED_MAX;
            if view == View::Summary {
                view = View::Input;
            }
        }

        let mut searcher = self.begin(services, view).await?;
        let mut page = searcher.page(&self.search, view).await?;
        let scanned = scan.map(|scan| scan.filter(&mut page, limit));

        // A reader of the newest decisions misses nothing, so only the last page names the time.
        page.left_out.before.take_if(|_| page.next.is_some());
        let end = api::PageEnd {
            next: page.next.map(|rank| rank.to_string()),
            scanned,
            coverage: self.coverage(searcher.gaps, page.left_out),
        };
        if view == View::Record && !self.names.iter().any(|name| name == "scope") {
            require_whole(&end.coverage)?;
        }

        let end = serde_json::to_string(&end).map_err(|_| Problem::of(Code::Internal))?;
        let lists: &[(&str, bool)] = match view {
            View::Record => &[("records", false), ("unreadable", true)],
            View::Rank | View::Summary | View::Input => &[("decisions", false)],
        };
        let bytes: usize = page.lines.iter().map(|line| line.json.len() + 1).sum();
        let mut body = String::with_capacity(bytes + end.len() + 64);
        body.push('{');
        for (name, are_unreadable) in lists {
            body.extend(["\"", name, "\":["]);
            let is_listed = |line: &&Line| line.is_unreadable == *are_unreadable;
            for (position, line) in page.lines.iter().filter(is_listed).enumerate() {
                body.extend([if position == 0 { "" } else { "," }, line.json.as_str()]);
            }
            body.push_str("],");
        }
        body.push_str(end.trim_start_matches('{'));
        Ok(body.into())
    }
}
