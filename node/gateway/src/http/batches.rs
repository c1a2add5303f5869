//! The admission of batches by their bytes and items.
//!
//! An item in flight takes up to a hundred times the memory of its text, so a count of requests
//! bounds nothing. A batch pays for its body while that arrives, and for its items before any parser
//! runs. A stalled upload therefore holds only what it has sent, and a refused batch has no effect.

mod size;

use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use axum::body::{Body, Bytes, HttpBody};
use axum::http::{Request, Response, header};
use http_body_util::BodyExt;
use metrics::Counter;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use verdict_actors::OUTCOMES_MAX;
use verdict_api::{self as api, Route};
use verdict_config::Code;
use verdict_config::settings::HttpSettings;

use super::problem::{HandlerResult, Problem};
use super::{body, decisions, last_segment};
use size::BodySize;

/// Batches that run get a fifth of the node's memory.
const MEMORY_DIVISOR: u64 = 5;
/// Room for about 100,000 items. More would not finish within the default timeout of a request.
const BUDGET_BYTES_MAX: u64 = 512 << 20;
/// Uploads get a quarter as much as the batches that run.
const UPLOAD_DIVISOR: usize = 4;
/// A batch up to this estimate needs only its permit, so a backfill cannot stop live outcomes.
const FREE_BYTES_MAX: usize = 256 << 10;
/// The memory of a small item with its result.
const ITEM_BYTES: usize = 4 << 10;
/// The memory of an embedding as JSON.
const EMBEDDING_BYTES: usize = 32 << 10;

/// The operations that always take a list of items.
const LISTS: [&str; 3] = [
    api::REPORT_OUTCOMES.route.operation,
    api::IMPORT_EVENTS.route.operation,
    api::IMPORT_HISTORY.route.operation,
];
/// The operations whose request is one live prediction, or many rows.
const PREDICTIONS: [&str; 3] = [
    api::INFER.route.operation,
    api::TENSOR_INFER.route.operation,
    api::OPENAI_EMBEDDINGS.route.operation,
];

/// Returns whether the body of a request can have many items.
pub(super) fn has_items(route: &Route, request: &Request<Body>) -> bool {
    if route.operation == api::DECIDE.operation {
        // A single decision has neither character, and is spared the decoding.
        return request.uri().path().contains([':', '%'])
            && last_segment(request.uri()).is_ok_and(|key| key.ends_with(":batch"));
    }
    LISTS.contains(&route.operation) || PREDICTIONS.contains(&route.operation)
}

/// Returns whether a request takes a permit of batches. A small prediction is live traffic.
pub(super) fn is_batch(route: &Route, request: &Request<Body>) -> bool {
    has_items(route, request)
        && !(PREDICTIONS.contains(&route.operation) && body::is_small(request.headers()))
}

/// The memory of one batch. It is free again once this value is dropped.
pub(super) struct Reservation {
    bytes: usize,
    /// The time after which it no longer counts, so that an unread response blocks no batch for ever.
    expires: Instant,
}

/// The memory that all batches of a node share.
pub(super) struct BatchBudget {
    bytes_max: usize,
    reservations: Mutex<Vec<Weak<Reservation>>>,
    /// One permit for each byte of the bodies that are arriving.
    uploads: Semaphore,
    body_bytes_max: usize,
    items_max: usize,
    timeout: Duration,
    shed: Counter,
}

impl BatchBudget {
    /// Creates the budget of a node. Its memory is 0 if it is unknown.
    pub(super) fn new(http: &HttpSettings, memory_bytes: u64, shed: Counter) -> Self {
        let bytes_max = match memory_bytes {
            0 => BUDGET_BYTES_MAX,
            known => (known / MEMORY_DIVISOR).min(BUDGET_BYTES_MAX),
        };
        let bytes_max = bytes_max as usize;

        Self {
            bytes_max,
            reservations: Mutex::default(),
            uploads: Semaphore::new((bytes_max / UPLOAD_DIVISOR).max(http.body_bytes_max)),
            body_bytes_max: http.body_bytes_max,
            items_max: http.batch_items_max.max(OUTCOMES_MAX),
            timeout: Duration::from_millis(http.request_timeout_ms),
            shed,
        }
    }

    /// Reads the body of a batch, reserves the memory for its items, and puts the body back.
    ///
    /// # Errors
    /// [`Code::Overloaded`] if other batches have the memory, or an error of the upload.
    pub(super) async fn admit(
        &self,
        route: &Route,
        request: &mut Request<Body>,
    ) -> HandlerResult<Option<Arc<Reservation>>> {
        // The handler rejects such a body without keeping it.
        if !body::is_readable(request.headers(), self.body_bytes_max) {
            return Ok(None);
        }

        let mut content = std::mem::take(request.body_mut());
        let bytes = match body::await_within(self.timeout, self.receive(&mut content)).await {
            Ok(Ok(bytes)) => bytes,
            Ok(Err(problem)) => {
                body::drain(content, self.body_bytes_max).await;
                return Err(problem);
            }
            Err(_) => {
                let detail = format!("The body did not come within {:?}.", self.timeout);
                return Err(Problem::new(Code::DeadlineExceeded, detail));
            }
        };

        let mut size = BodySize::measure(&bytes);
        if decisions::has_lines(request.headers()) {
            size.items = size.lines;
        }
        // The handler rejects a batch with more.
        size.items = size.items.min(self.items_max);
        let is_embedding = route.operation == api::OPENAI_EMBEDDINGS.operation;
        let needed = size.memory_bytes(if is_embedding { EMBEDDING_BYTES } else { ITEM_BYTES });

        *request.body_mut() = Body::from(bytes);
        if needed <= FREE_BYTES_MAX {
            return Ok(None);
        }
        self.reserve(needed, Instant::now()).map(Some)
    }

    async fn receive(&self, content: &mut Body) -> HandlerResult<Vec<u8>> {
        let mut bytes = Vec::new();
        let mut permits = Vec::new();

        while let Some(frame) = content.frame().await {
            let data = frame.map_err(|_| body::ended_early())?.into_data().unwrap_or_default();
            let length = bytes.len() + data.len();
            if length > self.body_bytes_max {
                return Err(body::too_large(self.body_bytes_max));
            }

            // Each step is paid once, so a body in tiny frames needs few permits.
            while length > (permits.len() + 1) * body::SMALL_BYTES_MAX as usize {
                let permit = self.uploads.try_acquire_many(body::SMALL_BYTES_MAX as u32);
                permits.push(permit.map_err(|_| self.refuse())?);
            }
            bytes.extend_from_slice(&data);
        }
        Ok(bytes)
    }

    /// Reserves memory. The only batch always gets it, even if it needs more than the budget.
    fn reserve(&self, bytes: usize, now: Instant) -> HandlerResult<Arc<Reservation>> {
        let mut reservations = self.reservations.lock();
        reservations.retain(|held| held.upgrade().is_some_and(|held| held.expires > now));

        let used: usize =
            reservations.iter().filter_map(Weak::upgrade).map(|held| held.bytes).sum();
        if used > 0 && used.saturating_add(bytes) > self.bytes_max {
            return Err(self.refuse());
        }

        // One timeout is for the handler, and one for the response.
        let reservation = Arc::new(Reservation { bytes, expires: now + self.timeout * 2 });
        reservations.push(Arc::downgrade(&reservation));
        Ok(reservation)
    }

    fn refuse(&self) -> Problem {
        self.shed.increment(1);
        let detail = "Other batches use this node's memory for batches. Nothing of this batch was \
                      processed: send it again, and send fewer at once.";
        Problem::new(Code::Overloaded, detail)
    }
}

/// A piece of a response that keeps the reservation of its batch.
struct ReservedBytes {
    data: Bytes,
    _reservation: Arc<Reservation>,
}

impl AsRef<[u8]> for ReservedBytes {
    fn as_ref(&self) -> &[u8] {
        &self.data
    }
}

/// Keeps a reservation until the last byte of the response is sent, because clients can read slowly.
pub(super) fn hold_until_sent(response: &mut Response<Body>, reservation: Arc<Reservation>) {
    // The mapped body no longer reports its length.
    if let Some(length) = response.body().size_hint().exact() {
        response.headers_mut().insert(header::CONTENT_LENGTH, length.into());
    }

    let content = std::mem::take(response.body_mut()).map_frame(move |frame| {
        let _reservation = Arc::clone(&reservation);
        frame.map_data(|data| Bytes::from_owner(ReservedBytes { data, _reservation }))
    });
    *response.body_mut() = Body::new(content);
}

#[cfg(test)]
mod tests {
    use super::*;

    fn budget(memory_bytes: u64) -> BatchBudget {
        BatchBudget::new(&HttpSettings::default(), memory_bytes, Counter::noop())
    }

    async fn admit(budget: &BatchBudget, items: usize) -> Result<Option<Arc<Reservation>>, Code> {
        let items = vec![r#"{"input":{"card":"c1","amount":9}}"#; items].join(",");
        let mut request = Request::new(Body::from(format!(r#"{{"items":[{items}]}}"#)));
        let admitted = budget.admit(&api::DECIDE.route, &mut request).await;
        admitted.map_err(|problem| problem.code())
    }

    #[tokio::test]
    async fn batches_beyond_the_memory_are_shed_until_a_response_is_sent() {
        let budget = budget(512 << 20);
        let first = admit(&budget, 10_000).await.unwrap().unwrap();
        let _second = admit(&budget, 10_000).await.unwrap();
        assert_eq!(admit(&budget, 10_000).await.err(), Some(Code::Overloaded));

        let mut response = Response::new(Body::from("{}"));
        hold_until_sent(&mut response, first);
        assert_eq!(response.headers()[header::CONTENT_LENGTH], "2");
        let unsent = response.into_body().frame().await;
        assert_eq!(admit(&budget, 10_000).await.err(), Some(Code::Overloaded));

        drop(unsent);
        assert_eq!(admit(&budget, 10_000).await.err(), None);
    }

    #[tokio::test]
    async fn the_largest_batch_passes_alone_and_stops_no_small_one() {
        let budget = budget(128 << 20);
        let largest = admit(&budget, 10_000).await.unwrap().unwrap();
        assert!(largest.bytes > budget.bytes_max);

        assert_eq!(admit(&budget, 10).await.err(), None);
        assert_eq!(admit(&budget, 1_000).await.err(), Some(Code::Overloaded));
        assert!(budget.reserve(largest.bytes, largest.expires).is_ok());
    }

    #[tokio::test]
    async fn full_uploads_stop_only_large_bodies() {
        let budget = budget(512 << 20);
        budget.uploads.forget_permits(usize::MAX);
        assert_eq!(admit(&budget, 1_000).await.err(), Some(Code::Overloaded));
        assert_eq!(admit(&budget, 10).await.err(), None);
    }
}
