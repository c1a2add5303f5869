//! A model of the loop in which each node pulls batches from each other node.
//!
//! It follows `actors/cluster/src/windows`. Batches, their pace and the lag are the real code.

use std::time::Duration;

use bincode::enc::write::SizeWriter;
use verdict_config::settings::WindowsSettings;
use verdict_windows::link::{Pace, Pacing};
use verdict_windows::{Batch, BatchError, Cursor, StoreOptions, WindowStore, lag};

use super::oracle::Oracle;
use super::{Bug, Step, Windows};
use crate::network::{MILLISECOND, NODES, Network, SECOND, id_of, micros, region_of};
use crate::report::{Check, Checked, Report};

/// The time until a node notices a broken connection, and asks again.
const RETRY_TIME: u64 = 1_050 * MILLISECOND;

/// The state of the one request that a receiver has at an origin.
#[derive(Default)]
enum Phase {
    #[default]
    Paused,
    /// The request travels, or waits for the interval.
    Requested(Cursor),
    /// The request waits for a change or the heartbeat.
    Held(Cursor),
    /// The batch travels. The origin built it at the true time `built`.
    Responded { batch: Box<Batch>, held: Duration, built: u64 },
}

/// The link from one origin to one receiver.
pub struct Link {
    origin: usize,
    receiver: usize,
    pacing: Pacing,
    /// The flows that the receiver may get.
    allowed: [bool; 2],
    pace: Pace,
    phase: Phase,
    turn: u32,
    /// The true times at which the request left and arrived.
    sent: u64,
    arrived: u64,
    /// A batch that arrives again after the next one.
    repeat: Option<Box<Batch>>,
    /// The true time from which the bounds allow the next batch, computed apart from `pace`.
    allowed_from: u64,
}

impl Link {
    pub fn new(link: usize, settings: &WindowsSettings, oracle: &Oracle) -> Self {
        let (origin, receiver) = (link / NODES, link % NODES);
        let remote = Duration::from_millis(settings.remote_batch_interval_ms);
        let near = Duration::from_millis(settings.batch_interval_ms);
        let interval = if region_of(origin) == region_of(receiver) { near } else { remote };
        Self {
            origin,
            receiver,
            pacing: Pacing::new(interval, remote, settings.bytes_per_second_max),
            allowed: oracle.flows.each_ref().map(|flow| flow.receivers[receiver]),
            pace: Pace::default(),
            phase: Phase::Paused,
            turn: 0,
            sent: 0,
            arrived: 0,
            repeat: None,
            allowed_from: 0,
        }
    }
}

fn encoded_bytes(batch: &Batch) -> u64 {
    let mut counter = SizeWriter::default();
    let written =
        bincode::serde::encode_into_writer(batch, &mut counter, bincode::config::standard());
    written.map_or(0, |()| counter.bytes_written as u64)
}

impl Windows {
    /// Begins the requests of a node that starts, and breaks those that it had received.
    pub(super) fn start_links(&mut self, network: &mut Network, node: usize, now: u64) {
        for other in (0..NODES).filter(|other| *other != node) {
            let served = &mut self.links[node * NODES + other];
            (served.pace, served.allowed_from) = (Pace::default(), 0);
            for link in [other * NODES + node, node * NODES + other] {
                self.schedule(link, Phase::Paused, now + network.random.between(0, SECOND / 4));
            }
        }
    }

    /// Lets the held requests of an origin see its change.
    pub(super) fn wake_links(&mut self, origin: usize, now: u64) {
        self.nodes[origin].changed = now;
        for index in origin * NODES..(origin + 1) * NODES {
            let link = &mut self.links[index];
            if matches!(link.phase, Phase::Held(_)) {
                let phase = std::mem::take(&mut link.phase);
                self.schedule(index, phase, now);
            }
        }
    }

    fn schedule(&mut self, index: usize, phase: Phase, at: u64) {
        let link = &mut self.links[index];
        (link.phase, link.turn) = (phase, link.turn + 1);
        self.steps.push(at, Step::Link { link: index as u16, turn: link.turn });
    }

    pub(super) fn step_link(
        &mut self,
        network: &mut Network,
        report: &mut Report,
        (index, turn): (u16, u32),
        now: u64,
    ) -> Checked {
        let (index, link) = (usize::from(index), &mut self.links[usize::from(index)]);
        if link.turn != turn {
            return Ok(());
        }
        let (origin, receiver) = (link.origin, link.receiver);
        let (machine, heartbeat) = (network.machines[origin], link.pace.heartbeat());
        let phase = std::mem::take(&mut link.phase);
        if !network.delivers(origin, receiver) {
            self.schedule(index, Phase::Paused, now + RETRY_TIME);
            return Ok(());
        }
        match phase {
            Phase::Paused => self.request(network, index, now),
            Phase::Requested(cursor)
                if machine.clock(now) < heartbeat
                    && self.nodes[origin].store.sequence() == cursor.sequence() =>
            {
                self.schedule(index, Phase::Held(cursor), machine.true_time(heartbeat));
            }
            Phase::Requested(cursor) | Phase::Held(cursor) => {
                self.respond(network, report, (index, &cursor), now)?;
            }
            Phase::Responded { batch, held, built } => {
                if self.receive(network, report, (index, batch), now)? {
                    self.record_lag(network, index, (held, built), now)?;
                }
                self.request(network, index, now);
            }
        }
        Ok(())
    }

    fn request(&mut self, network: &mut Network, index: usize, now: u64) {
        let link = &mut self.links[index];
        (link.sent, link.arrived) = (now, now + network.delay(link.receiver, link.origin));
        let cursor = self.nodes[link.receiver].store.cursor(id_of(link.origin));
        let at = link.arrived.max(network.machines[link.origin].true_time(link.pace.earliest()));
        self.schedule(index, Phase::Requested(cursor), at);
    }

    fn respond(
        &mut self,
        network: &mut Network,
        report: &mut Report,
        (index, cursor): (usize, &Cursor),
        now: u64,
    ) -> Checked {
        let scopes = self.flows().each_ref().map(|flow| flow.scope);
        let link = &mut self.links[index];
        let (machine, allowed) = (network.machines[link.origin], link.allowed);
        let allows = |scope| allowed[usize::from(scope != scopes[0])];
        let batch = self.nodes[link.origin].store.batch(cursor, &allows, link.pacing.page_bytes());
        link.pace.record(&link.pacing, machine.clock(now), batch.size(), batch.is_end);

        let detail =
            || format!("node {} sends {} µs early", id_of(link.origin), link.allowed_from - now);
        Check::Bandwidth.require(now >= link.allowed_from, now, detail)?;
        let paid = batch.size() as u64 * SECOND / link.pacing.bytes_per_second;
        let pause = if batch.is_end { paid.max(micros(link.pacing.interval)) } else { paid };
        // The origin's clock may be fast.
        link.allowed_from = now + pause - pause.div_ceil(1_000) - pause.min(1);

        let bytes = encoded_bytes(&batch);
        *if batch.is_empty() { &mut report.heartbeat_bytes } else { &mut report.content_bytes } +=
            bytes;
        report.batches += 1;
        report.pages += u64::from(!batch.is_end);
        report.absorb(now ^ bytes << 40);
        let held = machine.clock(now) - machine.clock(link.arrived);
        let at = now + network.delay(link.origin, link.receiver);
        self.schedule(index, Phase::Responded { batch: Box::new(batch), held, built: now }, at);
        Ok(())
    }

    /// Applies a batch, and returns whether it ends the origin's changes. One in 200 batches with
    /// content arrives again after the next one.
    fn receive(
        &mut self,
        network: &mut Network,
        report: &mut Report,
        (index, batch): (usize, Box<Batch>),
        now: u64,
    ) -> Checked<bool> {
        let link = &mut self.links[index];
        let (origin, receiver) = (id_of(link.origin), link.receiver);
        let (store, at) = (&self.nodes[receiver].store, network.machines[receiver].wall_clock(now));
        let applied = store.apply(origin, &batch, at);
        Check::Convergence.require(applied.is_ok(), now, || format!("{applied:?}"))?;
        let mut doubles = applied.map_or(0, |applied| applied.doubles);
        if let Some(repeat) = link.repeat.take() {
            report.repeats += 1;
            match store.apply(origin, &repeat, at) {
                Err(BatchError::OutOfOrder) if self.bug == Some(Bug::BatchAppliedTwice) => {
                    add_again(store, *repeat, NODES as u64 + report.repeats);
                }
                again => doubles += again.map_or(0, |again| again.doubles),
            }
        }
        link.repeat = (!batch.is_empty() && network.random.one_in(200)).then_some(batch);
        if doubles > 0 {
            self.take_out_doubles(report, receiver, now);
        }
        Ok(applied.is_ok_and(|applied| applied.is_end))
    }

    fn record_lag(
        &mut self,
        network: &Network,
        index: usize,
        (held, built): (Duration, u64),
        now: u64,
    ) -> Checked {
        let Link { origin, receiver, sent, .. } = self.links[index];
        let machine = network.machines[receiver];
        let complete_at = lag::complete_at(machine.clock(sent), held, machine.clock(now));
        let known = &mut self.nodes[receiver].complete_at[origin];
        *known = (*known).max(Some(complete_at));
        let detail = || format!("node {} claims events after the batch was built", id_of(receiver));
        Check::Lag.require(complete_at <= machine.clock(built), now, detail)
    }
}

/// Adds the buckets of a batch to those that the store has. No store does so for one origin, so the
/// batch comes in the name of an origin that does not exist.
fn add_again(store: &WindowStore, mut batch: Batch, origin: u64) {
    let at = verdict_config::TimestampMs(0);
    let first =
        WindowStore::new(StoreOptions::default(), 1).batch(&Cursor::default(), &|_| true, 1);
    batch.from = first.to.clone();
    // A refusal here leaves the bug without effect, which its test reports.
    let _ = store.apply(origin, &first, at).and_then(|_| store.apply(origin, &batch, at));
}
