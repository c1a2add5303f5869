//! The trace of a request for decisions. Its attributes are names from the catalogue and the node's
//! own ids, never a text of the client.

use std::time::{Duration, Instant};

use axum::http::HeaderMap;
use serde_json::Value as Json;
use verdict_actors::observation::Durations;
use verdict_actors::{DecideOptions, DecisionResponse, RuntimeError};
use verdict_supervision::clock;
use verdict_telemetry::{KeyValue, Stage, Trace, TraceParent};

use super::Services;
use super::runtime_errors::problem_of;
use crate::telemetry::Telemetry;

/// A sampled request whose work has ended.
pub(super) struct DecisionTrace<'a> {
    telemetry: &'a Telemetry,
    parent: TraceParent,
    received: Instant,
    path: String,
    attributes: Vec<KeyValue>,
}

impl<'a> DecisionTrace<'a> {
    /// Samples a request to a flow that exists.
    pub(super) fn sample(
        services: &'a Services,
        headers: &HeaderMap,
        flow: &str,
        options: DecideOptions,
    ) -> Option<Self> {
        let telemetry = services.telemetry.as_deref()?;
        let parent = telemetry.tracer.sample(headers)?;
        let scheme = if services.http.tls_certificate.is_empty() { "http" } else { "https" };
        let attributes = vec![
            KeyValue::new("verdict.flow", flow.to_owned()),
            KeyValue::new("http.request.method", "POST"),
            KeyValue::new("http.route", "/v1/decisions/{key}"),
            KeyValue::new("url.scheme", scheme),
        ];
        let path = format!("/v1/decisions/{flow}");
        Some(Self { telemetry, parent, received: options.timing.received, path, attributes })
    }

    pub(super) fn finish_one(mut self, result: &Result<DecisionResponse, RuntimeError>) {
        let mut stages = Vec::new();
        if let Ok(decided) = result {
            self.attributes.extend(describe(decided));
            stages.extend(stages_of(&decided.durations).filter(|_| !decided.repeated));
        }
        self.finish("decide", result.as_ref().err(), stages);
    }

    /// Describes a batch by one span, because the stages of its items would be thousands.
    pub(super) fn finish_batch<T, E>(mut self, result: &Result<Vec<Result<T, E>>, RuntimeError>) {
        if let Ok(items) = result {
            let errors = items.iter().filter(|item| item.is_err()).count();
            self.attributes.push(KeyValue::new("verdict.items", items.len() as i64));
            self.attributes.push(KeyValue::new("verdict.errors", errors as i64));
        }
        self.path.push_str(":batch");
        self.finish("decide batch", result.as_ref().err(), Vec::new());
    }

    fn finish(self, name: &'static str, error: Option<&RuntimeError>, stages: Vec<Stage>) {
        let Self { telemetry, parent, received, path, mut attributes } = self;
        attributes.push(KeyValue::new("url.path", path));
        // The text of an error can quote the input, so only its code leaves the node.
        attributes.extend(error.map(|error| KeyValue::new("error.type", error.code().as_str())));
        let status = error.map_or(200, |error| problem_of(error).body().status);
        attributes.push(KeyValue::new("http.response.status_code", i64::from(status)));
        let has_failed = matches!(status, 429 | 500..);
        let duration = received.elapsed();
        let start = clock::system_time() - duration;
        telemetry.offer(Trace { parent, name, start, duration, attributes, has_failed, stages });
    }
}

fn describe(decided: &DecisionResponse) -> impl Iterator<Item = KeyValue> {
    let decision: Json = serde_json::from_slice(&decided.json).unwrap_or_default();
    let text = |value: &Json| value.as_str().unwrap_or_default().to_owned();
    let list = |member: &str, show: &dyn Fn(&Json) -> String| {
        let items: Vec<String> = decision[member].as_array()?.iter().map(show).collect();
        (!items.is_empty()).then(|| KeyValue::new(format!("verdict.{member}"), items.join(",")))
    };
    let lists = [
        list("models", &|model| text(&model["model"])),
        list("exposures", &|exposure| [text(&exposure["key"]), text(&exposure["arm"])].join("=")),
        list("degraded", &text),
    ];
    let always = [
        KeyValue::new("verdict.decision_id", decided.decision_id.clone()),
        KeyValue::new("verdict.revision", decided.revision as i64),
        KeyValue::new("verdict.outcome", text(&decision["outcome"])),
        KeyValue::new("verdict.repeated", decided.repeated),
    ];
    always.into_iter().chain(lists.into_iter().flatten())
}

fn stages_of(durations: &Durations) -> impl Iterator<Item = Stage> {
    let stage = |name, start_us: u32, duration: Option<Duration>| {
        Some(Stage { name, offset: Duration::from_micros(start_us.into()), duration: duration? })
    };
    let Durations { windows, rules, models, journal, total, starts_us, .. } = *durations;
    let stages = [
        stage("windows", starts_us.windows, windows),
        stage("rules", starts_us.rules, rules),
        stage("models", starts_us.models, models),
        Some(Stage { name: "journal", offset: total.saturating_sub(journal), duration: journal }),
    ];
    stages.into_iter().flatten()
}
