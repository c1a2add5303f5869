//! Clients that pay at any node, retry at other nodes, and report outcomes.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};
use tokio::task::JoinSet;
use verdict_harness::tally;

use super::{Card, METRIC, Payment, Reading, Report, card_name, is_permanent};
use crate::chaos::history::Record;
use crate::chaos::http::{ApiRequest, RequestError};
use crate::chaos::load::ClientContext;
use crate::chaos::windows::POSITIONS;

/// Most attempts of a payment, so that no digit of a sum can overflow.
const ATTEMPTS_MAX: usize = 3;
/// Cards of a flow that are in use at once. Each is used half as often as the one before, so that
/// some see bursts and others outlast a fault.
const LANES: u32 = 5;
/// Most decisions that wait for an outcome or a late retry.
const RECENT_MAX: usize = 200;
const TIMEOUT: Duration = Duration::from_secs(4);

/// The cards in use, with the next position of each.
#[derive(Default)]
struct Cards {
    lanes: BTreeMap<(bool, u32), (u64, u8)>,
    issued: u64,
}

impl Cards {
    /// Returns the card of a lane, and a position of it if the client pays.
    fn next(&mut self, is_exact: bool, lane: u32, pays: bool) -> (Card, Option<u8>) {
        let (number, position) = self.lanes.entry((is_exact, lane)).or_insert((0, POSITIONS));
        if *position == POSITIONS {
            self.issued += 1;
            (*number, *position) = (self.issued, 0);
        }
        let taken = pays.then_some(*position);
        *position += u8::from(pays);
        (Card { is_exact, number: *number }, taken)
    }
}

struct Shared {
    context: ClientContext,
    /// The revision with the flows and the running experiment.
    revision: u64,
    cards: Mutex<Cards>,
    /// Decisions without an outcome, newest last.
    unreported: Mutex<VecDeque<String>>,
    is_stopped: AtomicBool,
}

/// The running clients.
pub struct Payers {
    shared: Arc<Shared>,
    clients: JoinSet<()>,
}

impl Payers {
    /// Starts the clients. Their requests wait for `revision`.
    #[must_use]
    pub fn start(context: &ClientContext, seed: u64, revision: u64) -> Self {
        let shared = Arc::new(Shared {
            context: context.clone(),
            revision,
            cards: Mutex::default(),
            unreported: Mutex::default(),
            is_stopped: AtomicBool::new(false),
        });
        let client = |number: u64| Client {
            shared: Arc::clone(&shared),
            rng: ChaCha8Rng::seed_from_u64(seed ^ (11 << 32) ^ number),
        };
        let mut clients = JoinSet::new();
        for number in 0..4 {
            clients.spawn(client(number).pay());
        }
        for number in 4..6 {
            clients.spawn(client(number).report());
        }
        Self { shared, clients }
    }

    /// Stops the clients, and waits for their last requests.
    pub async fn stop(mut self) {
        self.shared.is_stopped.store(true, Ordering::Relaxed);
        while self.clients.join_next().await.is_some() {}
    }
}

struct Client {
    shared: Arc<Shared>,
    rng: ChaCha8Rng,
}

impl Client {
    /// Waits for a random time, and returns whether the client goes on.
    async fn pause(&mut self, most_ms: u64) -> bool {
        tokio::time::sleep(Duration::from_millis(self.rng.random_range(0..=most_ms))).await;
        !self.shared.is_stopped.load(Ordering::Relaxed)
    }

    fn choose_node(&mut self, allows: impl Fn(u64) -> bool) -> u64 {
        let mut ids = self.shared.context.cluster.ids();
        ids.retain(|id| allows(*id));
        ids.get(self.rng.random_range(0..ids.len().max(1))).copied().unwrap_or(1)
    }

    async fn pay(mut self) {
        let mut later: VecDeque<(Card, u8)> = VecDeque::new();
        while self.pause(120).await {
            if later.len() > 10
                && let Some((card, position)) = later.pop_front()
            {
                // A late retry: it usually finds the first decision, unless a fault is between.
                self.send(card, Some(position)).await;
            }
            let lane = self.rng.random::<u32>().trailing_zeros().min(LANES - 1);
            let (is_exact, pays) = (self.rng.random_bool(0.5), self.rng.random_bool(0.8));
            let (card, position) = self.shared.cards.lock().next(is_exact, lane, pays);
            let mut reading = self.send(card, position).await;
            let Some(position) = position else { continue };
            let mut attempts = 1;
            // An early retry: it is faster than the batch, so two nodes decide.
            while attempts < ATTEMPTS_MAX && (reading.is_none() || self.rng.random_bool(0.08)) {
                reading = self.send(card, Some(position)).await;
                attempts += 1;
            }
            if attempts < ATTEMPTS_MAX && self.rng.random_bool(0.08) {
                later.push_back((card, position));
            }
            // A retry can return the decision of a node that leaves with its journal.
            if let Some((node, reading)) = reading
                && attempts == 1
                && !is_exact
                && is_permanent(node)
            {
                let mut unreported = self.shared.unreported.lock();
                if unreported.len() == RECENT_MAX {
                    unreported.pop_front();
                }
                unreported.push_back(reading.decision_id);
            }
        }
    }

    /// Sends one attempt to any node, and records it.
    async fn send(&mut self, card: Card, position: Option<u8>) -> Option<(u64, Reading)> {
        let shared = Arc::clone(&self.shared);
        let ClientContext { cluster, recorder, knowledge, .. } = &shared.context;
        let name = card_name(card);
        let body = position.map_or_else(
            || tally::probe(&name),
            |position| {
                let id = format!("{name}-{position}");
                let input = json!({ "card": name, "amount": 1_u64 << (2 * position) });
                json!({ "request_id": id, "unit": id, "input": input })
            },
        );
        let leaving = knowledge.leaving.read().await;
        let node = self.choose_node(|id| !leaving.contains(&id));
        let path = tally::path(card.is_exact);
        let request = ApiRequest::post(&path, &body).within(TIMEOUT).at_least(shared.revision);
        let begin_us = recorder.now_us();
        let reply = match cluster.ask(node, request).await {
            Err(RequestError::NotSent(_)) => return None,
            Err(RequestError::Unknown(detail)) => Err(detail),
            Ok(response) => Reading::of(&response.body).ok_or_else(|| response.body.to_string()),
        };
        let end_us = recorder.now_us();
        let region = cluster.place(node)?.region.to_owned();
        let reading = reply.clone().ok();
        let payment = Payment { card, position, node, region, begin_us, end_us, reply };
        recorder.add(Record::Payment(payment));
        reading.map(|reading| (node, reading))
    }

    async fn report(mut self) {
        while self.pause(1_000).await {
            let Some(decision_id) = self.shared.unreported.lock().pop_back() else { continue };
            let outcome = json!({ "id": decision_id, "decision_id": decision_id, "metric": METRIC, "value": 1 });
            let body = json!({ "outcomes": [outcome] });
            let mut is_acknowledged = self.send_outcome(&body).await;
            if !is_acknowledged || self.rng.random_bool(0.3) {
                is_acknowledged |= self.send_outcome(&body).await;
            }
            let report = Report { decision_id, is_acknowledged };
            self.shared.context.recorder.add(Record::Report(report));
        }
    }

    async fn send_outcome(&mut self, body: &Json) -> bool {
        let node = self.choose_node(is_permanent);
        let request = ApiRequest::post("/v1/outcomes", body).at_least(self.shared.revision);
        let response = self.shared.context.cluster.ask(node, request.within(TIMEOUT)).await;
        response.is_ok_and(|response| response.status == 200)
    }
}
