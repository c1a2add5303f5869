//! Searches, exports and counts of stored decisions.

use std::collections::BTreeMap;

use axum::body::Body;
use axum::extract::{Request, State};
use axum::http::{HeaderValue, Response, header};
use verdict_actors::search::{Bucket, LABELS, LeftOut, Line, Search, Tally, View};
use verdict_api::{self as api, FoundLabel, SearchScope};
use verdict_cluster::audit::{Access, record_access};
use verdict_config::definition::Outcome;
use verdict_config::time::{DAY_MS, DurationMs, SECOND_MS};
use verdict_config::{Code, TimestampMs};
use verdict_journal::{AMOUNT_SCALE, SearchQuery};
use verdict_records::search::{Gaps, Searcher};

use crate::http::access::RequestContext;
use crate::http::admin::records;
use crate::http::decisions::problem_of;
use crate::http::keys::Caller;
use crate::http::problem::{HandlerResult, Problem};
use crate::http::query::{Query, decode};
use crate::http::{Services, SharedServices, caller, json};

type Handled = HandlerResult<Response<Body>>;

/// The filters of a request.
struct Asked {
    caller: Caller,
    scope: SearchScope,
    search: Search,
    /// The names of the parameters in the request.
    names: Vec<String>,
}

/// Lists decisions, newest first.
pub(crate) async fn search(State(services): SharedServices, request: Request) -> Handled {
    let (asked, mut query) = Asked::read(&request)?;
    let has_input = query.flag("input").unwrap_or(false);
    query.finish()?;
    asked.page(&services, if has_input { View::Input } else { View::Summary }).await
}

/// Returns the records of the decisions that a search finds.
pub(crate) async fn export(State(services): SharedServices, request: Request) -> Handled {
    let (asked, mut query) = Asked::read(&request)?;
    query.flag("input");
    query.finish()?;
    asked.page(&services, View::Record).await
}

/// Counts the decisions that a search finds.
pub(crate) async fn count(State(services): SharedServices, request: Request) -> Handled {
    let (mut asked, mut query) = Asked::read(&request)?;
    let interval = query.text("interval").map_or(Ok(DurationMs(DAY_MS)), DurationMs::try_from);
    let interval_ms = interval.map_or(0, |interval| interval.0);
    if interval_ms < SECOND_MS {
        query.fault("interval", "expected a duration of 1s or more, like 15m, 1h or 1d".to_owned());
    }
    asked.search.by_rule = query.flag("by_rule").unwrap_or(false);
    query.finish()?;
    let mut searcher = asked.begin(&services, View::Summary).await?;
    let counts = searcher.count(&asked.search, interval_ms).await?;
    let mut total = Bucket::default();
    for bucket in counts.buckets.values() {
        let sums = total.iter_mut().flatten().zip(bucket.iter().flatten());
        sums.for_each(|(sum, tally)| sum.add(*tally));
    }
    let describe = |(start, bucket): (&i64, &Bucket)| api::CountedInterval {
        at: TimestampMs(*start),
        counted: counted(bucket),
    };
    let by_label = |(rule, tallies): (String, [Tally; 3])| {
        let labels = LABELS.map(|label| FoundLabel::from(label).as_str().to_owned());
        (rule, labels.into_iter().zip(tallies.map(shown)).collect())
    };
    json(&api::DecisionCounts {
        rules: asked.search.by_rule.then(|| counts.rules.into_iter().map(by_label).collect()),
        interval_ms,
        total: counted(&total),
        intervals: counts.buckets.iter().map(describe).collect(),
        coverage: asked.coverage(searcher.gaps, counts.left_out),
    })
}

fn shown(tally: Tally) -> api::DecisionTally {
    api::DecisionTally { count: tally.count, amount: tally.amount as f64 / AMOUNT_SCALE }
}

/// Returns the sums of an interval by outcome, by label and by both.
fn counted(bucket: &Bucket) -> api::Counted {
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

/// Parses a parameter that is one of some words.
fn word<T: Copy>(
    query: &mut Query,
    name: &str,
    all: &[T],
    text_of: fn(T) -> &'static str,
) -> Option<T> {
    let text = query.text(name)?;
    let found = all.iter().copied().find(|one| text_of(*one) == text);
    if found.is_none() {
        let words: Vec<&str> = all.iter().copied().map(text_of).collect();
        query.fault(name, format!("expected one of {}", words.join(", ")));
    }
    found
}

impl Asked {
    /// Reads the filters, and returns the query for the route's other parameters.
    fn read(request: &Request) -> HandlerResult<(Self, Query)> {
        let pairs = request.uri().query().unwrap_or_default().split('&');
        let names: Vec<String> = pairs.filter_map(|it| decode(it.split('=').next()?)).collect();
        let fields = names.iter().filter(|name| name.starts_with(api::FIELD_PREFIX));
        let context = request.extensions().get::<RequestContext>();
        let declared = context.iter().flat_map(|context| &context.endpoint.query_names);
        let known: Vec<&String> = declared.chain(fields.clone()).collect();
        let mut query = Query::with_names(request.uri(), &known);
        let value_of = |name: &String| {
            Some((name.strip_prefix(api::FIELD_PREFIX)?.to_owned(), query.text(name)?))
        };
        let values = fields.filter_map(value_of).collect();
        let filters = SearchQuery {
            flow: query.text("flow"),
            outcome: word(&mut query, "outcome", Outcome::ALL, |it| it.as_str()),
            reason: query.text("reason"),
            since: query.time("since"),
            until: query.time("until"),
            cursor: query.text("cursor"),
            limit: query.number("limit", 1, 1_000).unwrap_or(50) as usize,
            include_test: query.flag("test").unwrap_or(false),
            unit: query.text("unit"),
            request_id: query.text("request_id"),
            values,
            rule: query.text("rule"),
            model: query.text("model"),
            revision: query.number("revision", 0, u64::MAX),
            score_min: query.parsed("score_min", "a whole number"),
            score_max: query.parsed("score_max", "a whole number"),
            ..SearchQuery::default()
        };
        for name in ["unit", "request_id", "rule", "model"] {
            if query.text(name).is_some_and(|text| text.is_empty()) {
                query.fault(name, "it is empty: give a value, or leave it out".to_owned());
            }
        }
        if filters.score_min.zip(filters.score_max).is_some_and(|(min, max)| min > max) {
            query.fault("score_min", "it is above score_max".to_owned());
        }
        let label = word(&mut query, "label", &FoundLabel::ALL, FoundLabel::as_str);
        let scope = word(&mut query, "scope", &SearchScope::ALL, SearchScope::as_str);
        let search = Search { query: filters, label: label.map(FoundLabel::value), by_rule: false };
        let asked =
            Self { caller: caller(request)?, scope: scope.unwrap_or_default(), search, names };
        Ok((asked, query))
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
        api::SearchCoverage {
            silent: is_cluster.then(|| gaps.silent.into_iter().collect()),
            missing: is_cluster.then(|| gaps.missing.into_iter().collect()),
            flows_left_out: left_out.flows,
            complete_since: left_out.before,
        }
    }

    /// Responds with a page. It joins the JSON that the nodes wrote, and does not parse it.
    async fn page(mut self, services: &Services, view: View) -> Handled {
        let mut searcher = self.begin(services, view).await?;
        let mut page = searcher.page(&self.search, view).await?;
        // A reader of the newest decisions misses nothing, so only the last page names the time.
        page.left_out.before.take_if(|_| page.next.is_some());
        let end = api::PageEnd {
            next: page.next.map(|rank| rank.to_string()),
            coverage: self.coverage(searcher.gaps, page.left_out),
        };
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
        let mut response = Response::new(Body::from(body));
        let content_type = HeaderValue::from_static("application/json");
        response.headers_mut().insert(header::CONTENT_TYPE, content_type);
        Ok(response)
    }
}
