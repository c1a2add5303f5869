//! Sampling of requests, and the queue of their traces.

use std::collections::VecDeque;
use std::time::{Duration, SystemTime};

use opentelemetry::propagation::TextMapPropagator;
use opentelemetry::trace::{
    SpanContext, SpanId, SpanKind, Status, TraceContextExt, TraceFlags, TraceState,
};
use opentelemetry::{InstrumentationScope, KeyValue};
use opentelemetry_http::HeaderExtractor;
use opentelemetry_sdk::propagation::TraceContextPropagator;
use opentelemetry_sdk::trace::{IdGenerator, RandomIdGenerator, SpanData, SpanEvents, SpanLinks};
use parking_lot::Mutex;
use verdict_config::settings::TelemetrySettings;

/// The longest `tracestate` that a trace keeps. W3C Trace Context asks for at least this size.
const STATE_BYTES_MAX: usize = 512;

/// The trace that a sampled request belongs to, and the caller's span if there is one.
#[derive(Debug, Clone)]
pub struct TraceParent(SpanContext);

/// A finished request.
#[derive(Debug, Clone)]
pub struct Trace {
    /// The result of [`Tracer::sample`].
    pub parent: TraceParent,
    /// The name of the request's span.
    pub name: &'static str,
    /// The arrival of the request.
    pub start: SystemTime,
    /// The time until its response.
    pub duration: Duration,
    /// Attributes of the request's span. They must hold no input.
    pub attributes: Vec<KeyValue>,
    /// Whether the node failed. An invalid request is no failure.
    pub has_failed: bool,
    /// The child spans.
    pub stages: Vec<Stage>,
}

/// A part of a request.
#[derive(Debug, Clone, Copy)]
pub struct Stage {
    /// The name of its span.
    pub name: &'static str,
    /// The time from the arrival of the request to the start of the stage.
    pub offset: Duration,
    /// The time that the stage took.
    pub duration: Duration,
}

/// A sampler with a bounded queue.
#[derive(Debug)]
pub struct Tracer {
    ratio: f64,
    capacity: usize,
    queue: Mutex<VecDeque<Trace>>,
}

impl Tracer {
    /// Creates a tracer with an empty queue.
    #[must_use]
    pub fn new(settings: &TelemetrySettings) -> Self {
        let capacity = settings.traces_queued_max as usize;
        Self { ratio: settings.sample_ratio, capacity, queue: Mutex::default() }
    }

    /// Decides whether a request gets a trace: by a valid `traceparent`, or else at random.
    #[must_use]
    pub fn sample(&self, headers: &http::HeaderMap) -> Option<TraceParent> {
        if self.capacity == 0 {
            return None;
        }
        let stateless = |trace, span| {
            TraceParent(SpanContext::new(trace, span, TraceFlags::SAMPLED, false, TraceState::NONE))
        };
        let context = TraceContextPropagator::new().extract(&HeaderExtractor(headers));
        let caller = context.span().span_context().clone();
        if caller.is_valid() {
            return caller.is_sampled().then(|| match caller.trace_state().header().len() {
                ..=STATE_BYTES_MAX => TraceParent(caller),
                _ => stateless(caller.trace_id(), caller.span_id()),
            });
        }
        let id = RandomIdGenerator::default().new_trace_id();
        let position = f64::from(u128::from_be_bytes(id.to_bytes()) as u32) / 2_f64.powi(32);
        (position < self.ratio).then(|| stateless(id, SpanId::INVALID))
    }

    /// Queues a trace. Returns false if the queue is full.
    #[must_use]
    pub fn offer(&self, trace: Trace) -> bool {
        let mut queue = self.queue.lock();
        let has_room = queue.len() < self.capacity;
        queue.extend(has_room.then_some(trace));
        has_room
    }

    /// Removes and returns the oldest traces, at most `most`.
    #[must_use]
    pub fn take(&self, most: usize) -> Vec<Trace> {
        let mut queue = self.queue.lock();
        let count = most.min(queue.len());
        queue.drain(..count).collect()
    }
}

impl Trace {
    pub(crate) fn into_spans(self) -> Vec<SpanData> {
        let TraceParent(parent) = &self.parent;
        let span = |stage: &Stage, parent_span_id| SpanData {
            span_context: SpanContext::new(
                parent.trace_id(),
                RandomIdGenerator::default().new_span_id(),
                TraceFlags::SAMPLED,
                false,
                parent.trace_state().clone(),
            ),
            parent_span_id,
            parent_span_is_remote: false,
            span_kind: SpanKind::Internal,
            name: stage.name.into(),
            start_time: self.start + stage.offset,
            end_time: self.start + stage.offset + stage.duration,
            attributes: Vec::new(),
            dropped_attributes_count: 0,
            events: SpanEvents::default(),
            links: SpanLinks::default(),
            status: Status::Unset,
            instrumentation_scope: InstrumentationScope::builder("verdict").build(),
        };
        let whole = Stage { name: self.name, offset: Duration::ZERO, duration: self.duration };
        let request = SpanData {
            span_kind: SpanKind::Server,
            parent_span_is_remote: parent.is_valid(),
            attributes: self.attributes,
            status: if self.has_failed { Status::error("") } else { Status::Unset },
            ..span(&whole, parent.span_id())
        };
        let id = request.span_context.span_id();
        [request].into_iter().chain(self.stages.iter().map(|stage| span(stage, id))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_ratio_applies_without_a_valid_parent() {
        let tracer = Tracer::new(&TelemetrySettings { sample_ratio: 0.25, ..Default::default() });
        let count = |parent: &str| {
            let mut headers = http::HeaderMap::new();
            headers.insert("traceparent", parent.parse().unwrap());
            (0..4_000).filter_map(|_| tracer.sample(&headers)).count()
        };
        let ids = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7";
        assert_eq!([count(&format!("{ids}-01")), count(&format!("{ids}-00"))], [4_000, 0]);
        // The range is seven standard deviations to each side.
        assert!((800..1_200).contains(&count("00-0-0-01")));
    }
}
