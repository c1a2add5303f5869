//! Exact windows on this node, as an origin and as a home.
//!
//! The protocol is pure, and [`verdict_windows::exact`] describes it. This module adds the locks, the
//! clock and the journal. The cluster carries the messages.

mod activation;
mod home;
mod messages;
mod tickets;

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::sync::Semaphore;
use verdict_config::TimestampMs;
use verdict_config::settings::WindowsSettings;
use verdict_supervision::spawn::Spawner;
use verdict_windows::exact::{
    Claim, ClaimResponse, Claims, Presence, ProvisionalEvents, Router, Slot,
};
use verdict_windows::{EventValue, Ticket};

pub use messages::{Addition, ExactRead, ExactValue, ExactValues, Reservation};
pub(crate) use tickets::Tickets;

/// The most provisional events of a home. Each lasts for one decision and one batch.
const PROVISIONAL_EVENTS_MAX: usize = 1 << 18;
/// The most requests to homes at a time, with those that no decision waits for any more.
const REQUESTS_MAX: usize = 4_096;

/// The connection to the homes on other members.
pub trait HomeTransport: Send + Sync {
    /// Sends a reservation. The result is `None` if the home gives no response.
    fn reserve(
        &self,
        home: u64,
        reservation: Reservation,
    ) -> BoxFuture<'static, Option<ExactValues>>;

    /// Reports tickets, each with its series, whose decision has failed.
    fn release(&self, home: u64, tickets: Vec<(u128, Ticket)>) -> BoxFuture<'static, ()>;
}

/// The event of a reservation.
struct ReservedEvent {
    at: TimestampMs,
    value: Option<EventValue>,
    /// The hash of its request id, by which a retry leaves it out.
    request: Option<u128>,
}

/// The state of a home. One lock covers it, so all windows of a request see the same order.
struct HomeState {
    claims: Claims,
    events: ProvisionalEvents<ReservedEvent>,
}

/// This node's part in the exact windows of its region.
pub struct ExactWindows {
    node: u64,
    run: u64,
    started: Instant,
    /// Deadline of a round trip.
    timeout: Duration,
    /// Whether the region has another member. A node alone needs no homes.
    has_peers: AtomicBool,
    /// The homes that have not responded since a timeout.
    silent: Arc<Mutex<BTreeSet<u64>>>,
    lease: Duration,
    pub(crate) router: Mutex<Router>,
    home: Mutex<HomeState>,
    /// The time at which this node becomes a home again, if a removal was announced and fails.
    vacant_until: Mutex<Option<Instant>>,
    transport: OnceLock<Arc<dyn HomeTransport>>,
    activation: activation::Activation,
    requests: Arc<Semaphore>,
    spawner: Spawner,
    runtime: tokio::runtime::Handle,
}

impl std::fmt::Debug for ExactWindows {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "ExactWindows(node {})", self.node)
    }
}

impl ExactWindows {
    /// Creates the state of this process. The node is no home until [`Self::set_presence`].
    pub(crate) fn new(
        node: u64,
        is_alone: bool,
        settings: &WindowsSettings,
        spawner: Spawner,
    ) -> Self {
        let (run, lease_ms) = (rand::random(), settings.partial_after_ms);
        let home = HomeState {
            claims: Claims::new(node, run, lease_ms),
            events: ProvisionalEvents::new(PROVISIONAL_EVENTS_MAX),
        };
        let mut router = Router::new(node, run, lease_ms);
        router.set_presence(Presence::Stopped);

        Self {
            node,
            run,
            started: Instant::now(),
            timeout: Duration::from_millis(settings.exact_timeout_ms),
            lease: Duration::from_millis(lease_ms),
            has_peers: AtomicBool::new(!is_alone),
            silent: Arc::default(),
            router: Mutex::new(router),
            home: Mutex::new(home),
            vacant_until: Mutex::new(None),
            transport: OnceLock::new(),
            activation: activation::Activation::default(),
            requests: Arc::new(Semaphore::new(REQUESTS_MAX)),
            spawner,
            runtime: tokio::runtime::Handle::current(),
        }
    }

    /// Returns whether this node's region has another member.
    pub fn has_peers(&self) -> bool {
        self.has_peers.load(Ordering::Acquire)
    }

    /// Sets the connection to other members. Only the first call has an effect.
    pub fn connect(&self, transport: Arc<dyn HomeTransport>) {
        drop(self.transport.set(transport));
    }

    /// Returns the time after which a silent member is no home, and makes its region inexact.
    #[must_use]
    pub const fn lease(&self) -> Duration {
        self.lease
    }

    /// Sets the members of this node's region, this node among them.
    pub fn set_members(&self, members: &[u64]) {
        self.router.lock().set_members(members);
        self.has_peers.store(members.len() > 1, Ordering::Release);
        self.silent.lock().retain(|home| members.contains(home));

        let home = &mut *self.home.lock();
        home.claims.set_members(members);
        home.events.remove_everywhere(|origin, _| !members.contains(&origin));
        metrics::gauge!("verdict_windows_provisional_events").set(home.events.count() as f64);
    }

    /// Notes a member that has stopped in order, perhaps before this node has started.
    pub fn assume_stopped(&self, member: u64) {
        self.home.lock().claims.assume_stopped(member);
    }

    /// Sets this node's stage. The next claims announce it.
    pub fn set_presence(&self, presence: Presence) {
        let mut vacant_until = self.vacant_until.lock();
        *vacant_until = None;
        self.router.lock().set_presence(presence);
        self.request_round();
    }

    /// Gives up this node's slots for a limited time, unless it drains anyway.
    pub fn vacate(&self, duration: Duration) {
        let (mut vacant_until, mut router) = (self.vacant_until.lock(), self.router.lock());
        if router.presence() == Presence::Serving || vacant_until.is_some() {
            *vacant_until = Some(Instant::now() + duration);
            router.set_presence(Presence::Draining);
        }
    }

    /// Returns the next claim for a member.
    pub fn claim(&self, member: u64) -> Claim {
        self.router.lock().claim(member)
    }

    /// Takes a member's response to a claim.
    pub fn receive_response(&self, member: u64, claim: &Claim, response: ClaimResponse) {
        self.silent.lock().remove(&member);
        self.router.lock().receive(member, claim, response, self.now_ms());
    }

    /// Ends a round of claims: makes the claim on this node itself, and chooses the homes.
    pub fn end_round(&self) {
        let mut vacant_until = self.vacant_until.lock();
        if vacant_until.take_if(|until| *until <= Instant::now()).is_some() {
            self.router.lock().set_presence(Presence::Serving);
        }
        drop(vacant_until);
        let claim = self.claim(self.node);
        self.receive_response(self.node, &claim, self.receive_claim(self.node, claim, None));
        self.router.lock().choose(self.now_ms());
    }

    /// Returns whether no move of homes and no confirmation by a live member is in progress.
    pub fn is_steady(&self) -> bool {
        self.router.lock().is_steady(self.now_ms())
    }

    /// Returns whether every slot has an exact home.
    pub fn is_exact(&self) -> bool {
        self.router.lock().is_exact(self.now_ms())
    }

    /// Returns whether every member of the region responds to claims.
    pub fn reaches_all(&self) -> bool {
        self.router.lock().reaches_all(self.now_ms())
    }

    /// Returns whether a new choice of homes waits for another round of claims.
    pub fn has_proposal(&self) -> bool {
        self.router.lock().has_proposal()
    }

    /// Returns whether this node has moved its homes: it is steady, and no live member reserves here.
    pub fn has_moved_homes(&self) -> bool {
        let is_claimed = self.home.lock().claims.is_claimed(self.now_ms());
        !is_claimed && self.is_steady() && self.own_slots().0 == 0
    }

    /// Returns whether a node is a member of this node's region.
    pub fn is_in_region(&self, node: u64) -> bool {
        self.home.lock().claims.is_member(node)
    }

    /// Returns whether another live member of the region can be a home.
    pub fn has_other_home(&self) -> bool {
        self.router.lock().has_other_home(self.now_ms())
    }

    /// Returns the number of slots whose home this node is, and how many of them are exact.
    pub fn own_slots(&self) -> (u32, u32) {
        let slots = self.router.lock().own_slots();
        let exact = self.home.lock().claims.exact_slots(self.now_ms());
        (slots.count(), slots.intersection(exact).count())
    }

    /// Returns the homes that this node uses for a slot.
    pub(crate) fn homes_of(&self, slot: Slot) -> tickets::Homes {
        self.router.lock().homes(slot).collect()
    }

    /// Sends a reservation to another member, and waits until the timeout or `deadline`. It does not
    /// wait for a home that has been silent since a timeout. The request continues in both cases, so
    /// that the home counts the event for other decisions as early as it can.
    pub(crate) async fn send(
        &self,
        home: u64,
        reservation: Reservation,
        deadline: Instant,
    ) -> Option<ExactValues> {
        let timeout_at = Instant::now() + self.timeout;
        let is_silent = self.silent.lock().contains(&home);
        let permit = Arc::clone(&self.requests).try_acquire_owned().ok()?;
        let request = self.transport.get()?.reserve(home, reservation);

        let stop = self.spawner.stop().clone();
        let silent = Arc::clone(&self.silent);
        let task = self.spawner.spawn("exact_window", async move {
            let _permit = permit;
            let values = stop.run_until_cancelled(request).await.flatten()?;
            silent.lock().remove(&home);
            Some(values)
        });
        if is_silent {
            return None;
        }

        let response = tokio::time::timeout_at(timeout_at.min(deadline).into(), task).await;
        // The short deadline of one request says nothing about the home.
        if response.is_err() && timeout_at <= deadline {
            tracing::debug!(home, "a home timed out: decisions skip it until it responds");
            self.silent.lock().insert(home);
        }
        response.ok()?.ok()?
    }

    /// Ends the reservations of a failed decision. If the message is lost, the next claim ends them.
    fn release(&self, home: u64, tickets: Vec<(u128, Ticket)>) {
        if home == self.node {
            return self.receive_release(home, &tickets);
        }
        let permit = Arc::clone(&self.requests).try_acquire_owned();
        let (Ok(permit), Some(transport)) = (permit, self.transport.get()) else { return };
        let (request, stop) = (transport.release(home, tickets), self.spawner.stop().clone());
        // A request may be dropped on any thread.
        let _runtime = self.runtime.enter();
        drop(self.spawner.spawn("exact_window", async move {
            let _permit = permit;
            stop.run_until_cancelled(request).await;
        }));
    }

    fn now_ms(&self) -> u64 {
        self.milliseconds_at(Instant::now())
    }

    fn milliseconds_at(&self, at: Instant) -> u64 {
        u64::try_from(at.saturating_duration_since(self.started).as_millis()).unwrap_or(u64::MAX)
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;

    use futures::FutureExt;
    use tokio::sync::watch;

    use super::*;

    /// A home that holds its responses while `is_up` is false.
    struct Home {
        is_up: watch::Sender<bool>,
        requests: AtomicUsize,
    }

    impl HomeTransport for Home {
        fn reserve(&self, _: u64, _: Reservation) -> BoxFuture<'static, Option<ExactValues>> {
            self.requests.fetch_add(1, Ordering::Relaxed);
            let mut is_up = self.is_up.subscribe();
            Box::pin(async move {
                is_up.wait_for(|is_up| *is_up).await.ok()?;
                Some(ExactValues { values: Vec::new(), is_partial: false, lag_ms: 0 })
            })
        }

        fn release(&self, _: u64, _: Vec<(u128, Ticket)>) -> BoxFuture<'static, ()> {
            Box::pin(async {})
        }
    }

    #[tokio::test]
    async fn no_decision_waits_for_a_home_between_a_timeout_and_its_next_response() {
        let exact = ExactWindows::new(1, false, &WindowsSettings::default(), Spawner::default());
        let home = Arc::new(Home { is_up: watch::Sender::new(false), requests: 0.into() });
        exact.connect(Arc::clone(&home) as Arc<dyn HomeTransport>);
        let send = || {
            let reservation = Reservation {
                flow: "pay".to_owned(),
                as_of: TimestampMs(0),
                sent_at: None,
                reads: Vec::new(),
                request: None,
            };
            exact.send(2, reservation, Instant::now() + Duration::from_secs(600))
        };

        assert_eq!(send().await, None);
        assert_eq!(send().now_or_never(), Some(None), "it waits again");
        assert_eq!(home.requests.load(Ordering::Relaxed), 2, "the home still gets the event");

        home.is_up.send_replace(true);
        while exact.silent.lock().contains(&2) {
            tokio::task::yield_now().await;
        }
        assert!(send().await.is_some());
    }
}
