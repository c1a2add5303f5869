//! Clients for every node: changes with retries, rollbacks, decisions, reads, pollers, watchers.
//!
//! A client sends a request, waits, and repeats, always with a timeout. The history records the
//! results. Clients share only what they need for sensible requests ([`Knowledge`]).

mod changes;
mod charging;
mod customers;
mod following;
mod reading;
mod retrying;
mod screening;
mod teamwork;
mod watching;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
use serde_json::Value as Json;
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::backups;
use super::cases::{STREAMS, Stream};
use super::cluster::Cluster;
use super::history::{Call, Kind, Record, Recorder, Reply};
use super::http::{ApiRequest, ApiResponse, RequestError};
use super::services::Services;

/// Codes of rejections after which the change may have been applied nevertheless.
const UNKNOWN_CODES: [&str; 5] = ["VD0607", "VD0609", "VD0704", "VD0805", "VD0901"];

/// State shared by the clients.
#[derive(Default)]
pub struct Knowledge {
    /// Acknowledged changes and rollbacks, newest last: kind and body.
    acknowledged: Mutex<VecDeque<(Kind, Json)>>,
    /// Revisions of acknowledged epochs, newest last.
    epochs: Mutex<VecDeque<u64>>,
    /// Number of the last epoch.
    epoch: AtomicU64,
    /// The newest acknowledged revision.
    revision: AtomicU64,
    /// Nodes that get no more payments. A payment holds the lock until its response.
    pub leaving: tokio::sync::RwLock<BTreeSet<u64>>,
    /// What the readers of the streams have got, by the stream's name.
    pub streams: Mutex<BTreeMap<String, Stream>>,
}

impl Knowledge {
    /// Returns the newest acknowledged revision.
    #[must_use]
    pub fn revision(&self) -> u64 {
        self.revision.load(Ordering::SeqCst)
    }
}

/// Parts that every client uses.
#[derive(Clone)]
pub struct ClientContext {
    /// The cluster.
    pub cluster: Arc<Cluster>,
    /// The recorder of the history.
    pub recorder: Recorder,
    /// State shared by the clients.
    pub knowledge: Arc<Knowledge>,
    /// The store and the receiver of webhooks.
    pub services: Arc<Services>,
}

impl ClientContext {
    /// Creates a client.
    #[must_use]
    pub fn client(&self, name: impl Into<String>, seed: u64) -> Client {
        Client {
            shared: self.clone(),
            name: name.into(),
            rng: ChaCha8Rng::seed_from_u64(seed),
            number: 0,
            decided: VecDeque::new(),
            stop: None,
        }
    }
}

/// One client.
pub struct Client {
    shared: ClientContext,
    name: String,
    rng: ChaCha8Rng,
    number: u64,
    /// Decisions that it requested, newest last.
    decided: VecDeque<(u64, Json)>,
    /// Checked between two attempts. An attempt in progress is always completed, because otherwise
    /// the history would lack a sent request.
    stop: Option<Stop>,
}

const fn path_of(kind: Kind) -> &'static str {
    match kind {
        Kind::Change => "/v1/changes",
        Kind::Rollback => "/v1/rollback",
        Kind::Decision => "/v1/decisions/pay",
        Kind::Flags => "/ofrep/v1/evaluate/flags",
        Kind::Read => "/v1/objects/flag/epoch?consistency=linearizable",
        Kind::Status => "/v1/status",
    }
}

impl Client {
    fn choose_node(&mut self) -> u64 {
        let ids = self.shared.cluster.ids();
        ids.get(self.rng.random_range(0..ids.len().max(1))).copied().unwrap_or(1)
    }

    fn next_request_id(&mut self) -> String {
        self.number += 1;
        format!("{}-{}", self.name, self.number)
    }

    async fn pause(&mut self, most_ms: u64) {
        let ms = self.rng.random_range(most_ms / 2..=most_ms);
        tokio::time::sleep(Duration::from_millis(ms)).await;
    }

    /// Requests a backup now and then. During a fault it may fail.
    async fn back_up(mut self) -> Infallible {
        loop {
            self.pause(180_000).await;
            backups::make(&self.shared).await.ok();
        }
    }

    /// Makes one call and records it.
    async fn call(
        &self,
        node: u64,
        kind: Kind,
        request: &Json,
        api_request: ApiRequest<'_>,
    ) -> Reply {
        let recorder = &self.shared.recorder;
        let min_revision = api_request.min_revision;
        let begin_us = recorder.now_us();
        let answer = self.shared.cluster.ask(node, api_request).await;
        let end_us = recorder.now_us();
        let stale = answer.as_ref().is_ok_and(|answer| answer.stale);
        let reply = reply_of(kind, answer);
        // A call that was never sent is not recorded.
        if let Some(reply) = &reply {
            recorder.add(Record::Call(Call {
                client: self.name.clone(),
                node,
                kind,
                request: request.clone(),
                min_revision,
                stale,
                begin_us,
                end_us,
                reply: reply.clone(),
            }));
        }
        let absent = || Reply::Refused {
            status: 0,
            code: "nobody listens".to_owned(),
            revision: None,
            unknown: false,
        };
        reply.unwrap_or_else(absent)
    }
}

fn reply_of(kind: Kind, answer: Result<ApiResponse, RequestError>) -> Option<Reply> {
    match answer {
        Err(RequestError::NotSent(_)) => None,
        Err(RequestError::Unknown(detail)) => Some(Reply::Unknown { detail }),
        Ok(answer) if answer.status == 200 => {
            let mut body = answer.body;
            if kind == Kind::Status {
                // Keep only the parts that the checks need, so that the history stays small.
                let recorded_keys = ["revision", "stale", "state"];
                let recorded_keys = recorded_keys.map(|key| (key.to_owned(), body[key].take()));
                body = Json::Object(recorded_keys.into_iter().collect());
            }
            Some(Reply::Ok { revision: answer.revision, body })
        }
        Ok(answer) => {
            let code = answer.body["code"].as_str().unwrap_or("").to_owned();
            let unknown = code.is_empty() || UNKNOWN_CODES.contains(&code.as_str());
            let (status, revision) = (answer.status, answer.revision);
            Some(Reply::Refused { status, code, revision, unknown })
        }
    }
}

/// A load that runs until it is stopped.
pub struct Load {
    stop: watch::Sender<bool>,
    clients: JoinSet<()>,
    watchers: JoinSet<()>,
    /// Clients that go on after the stop, and end with the watchers.
    followers: JoinSet<Infallible>,
    goal: watch::Sender<u64>,
}

/// Signal that the load was stopped.
#[derive(Clone)]
struct Stop(watch::Receiver<bool>);

impl Stop {
    fn is_set(&self) -> bool {
        *self.0.borrow()
    }
}

impl Load {
    /// Starts three writers, three deciders and one reader per `scale`.
    #[must_use]
    pub fn start(shared: &ClientContext, seed: u64, scale: u64) -> Self {
        let (stop, _) = watch::channel(false);
        let (goal, _) = watch::channel(u64::MAX);
        let (clients, watchers, followers) = (JoinSet::new(), JoinSet::new(), JoinSet::new());
        let mut load = Self { stop, clients, watchers, followers, goal };
        load.add_clients(shared, seed, scale);
        load
    }

    /// Adds the clients of [`start`](Self::start).
    pub fn add_clients(&mut self, shared: &ClientContext, seed: u64, scale: u64) {
        let stopped = Stop(self.stop.subscribe());
        for number in 0..3 * scale {
            let client = |kind: &str, salt: u64| {
                shared.client(format!("{kind}{number}-{seed:x}"), seed ^ (salt << 32) ^ number)
            };
            self.clients.spawn(client("writer", 1).write(stopped.clone()));
            self.clients.spawn(client("decider", 2).decide(stopped.clone()));
        }
        for number in 0..scale {
            let client = shared.client(format!("reader{number}-{seed:x}"), seed ^ 77 ^ number);
            self.clients.spawn(client.read(stopped.clone()));
        }
    }

    /// Adds observers: one poller per node, and watchers that switch nodes.
    pub fn add_observers(&mut self, shared: &ClientContext, seed: u64, nodes: u64) {
        let stopped = Stop(self.stop.subscribe());
        for node in 1..=nodes {
            let client = shared.client(format!("poller{node}"), seed ^ (9 << 32) ^ node);
            self.clients.spawn(client.poll(node, stopped.clone()));
            let client = shared.client(format!("watcher{node}"), seed ^ (10 << 32) ^ node);
            self.watchers.spawn(client.watch(self.goal.subscribe()));
        }
    }

    /// Adds a client whose decisions get an outcome or, with `may_erase`, sometimes an erasure.
    /// Further clients review its cases, read its streams, pay into a window, retry, and make
    /// backups.
    pub fn add_customers(&mut self, shared: &ClientContext, seed: u64, may_erase: bool) {
        let client = shared.client("customer", seed ^ (12 << 32));
        let stopped = Stop(self.stop.subscribe());
        self.clients.spawn(client.visit(may_erase, stopped.clone()));
        self.clients.spawn(shared.client("reviewer", seed ^ (13 << 32)).review(stopped.clone()));
        self.clients.spawn(shared.client("retrier", seed ^ (17 << 32)).retry(stopped.clone()));
        self.clients.spawn(shared.client("screener", seed ^ (18 << 32)).screen(stopped.clone()));
        self.clients.spawn(shared.client("payer", seed ^ (14 << 32)).charge(300, stopped));
        self.followers.spawn(shared.client("backups", seed ^ (15 << 32)).back_up());
        for (number, name) in (0_u64..).zip(STREAMS) {
            self.followers.spawn(shared.client(name, seed ^ (16 << 32) ^ number).read_stream(name));
        }
    }

    /// Adds the writers of a team. They roll everything back, so all other flows must exist by now.
    pub fn add_team(&mut self, shared: &ClientContext, seed: u64, folder: &Path) {
        let client = shared.client("team", seed ^ (19 << 32));
        self.clients.spawn(client.work_as_team(folder.to_owned(), Stop(self.stop.subscribe())));
    }

    /// Adds only the client that pays, at ten times its pace.
    pub fn add_payers(&mut self, shared: &ClientContext, seed: u64) {
        let stopped = Stop(self.stop.subscribe());
        self.clients.spawn(shared.client("payer", seed ^ (14 << 32)).charge(30, stopped));
    }

    /// Stops the clients except the watchers, and waits for them.
    pub async fn stop(&mut self) {
        self.stop.send_replace(true);
        while self.clients.join_next().await.is_some() {}
    }

    /// Waits, at most `within`, until the watchers have seen a revision.
    pub async fn finish_watching(&mut self, revision: u64, within: Duration) {
        self.goal.send_replace(revision);
        let all = async { while self.watchers.join_next().await.is_some() {} };
        let _ = tokio::time::timeout(within, all).await;
        self.watchers.shutdown().await;
        self.followers.shutdown().await;
    }
}
