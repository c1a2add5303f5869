//! The course of a run: a start, two faults under load, healing, and the final checks.

use std::time::Duration;

use verdict_actors::placement::{PlacedMember, Placement};
use verdict_config::TimestampMs;
use verdict_config::settings::WindowsSettings;
use verdict_consensus::RaftLogOptions;

use crate::elections::{Elections, Vote};
use crate::network::{
    MILLISECOND, NODES, Network, REGIONS, SECOND, id_of, node_of, region_name, region_of,
};
use crate::report::{Check, Checked, Report, Violation};
use crate::windows::{Bug, Windows};

/// The time between two looks at a condition.
const SLICE: u64 = 20 * MILLISECOND;
/// The longest time without a leader.
const FAILOVER_MAX: u64 = 15 * SECOND;
/// The longest time for a slow leader to give way. A transfer just before delays it.
const STEP_DOWN_MAX: u64 = 25 * SECOND;
/// The longest time from the last decision until all nodes agree.
const CONVERGENCE_MAX: u64 = 10 * SECOND;
/// The most bytes for one decision with three windows to one receiver, on average.
const BYTES_PER_DELIVERY_MAX: u64 = 400;

/// A fault of a run. Seeds take the pairs of faults in turn.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// The leader and four learners crash. They restart from older checkpoints, or without one.
    Crash,
    /// The leader's region is cut off.
    CutOff,
    /// A follower's region is cut off twice, each time for longer than an election timeout.
    Flapping,
    /// The links of the leader take 300 ms longer in each direction.
    SlowLeader,
}

impl Fault {
    /// Returns the faults of a seed. Any 16 seeds in a row have all pairs.
    #[must_use]
    pub const fn of_seed(seed: u64) -> [Self; 2] {
        let all = [Self::Crash, Self::CutOff, Self::Flapping, Self::SlowLeader];
        [all[(seed % 4) as usize], all[(seed / 4 % 4) as usize]]
    }
}

struct World {
    now: u64,
    network: Network,
    placement: Placement,
    voters: usize,
    elections: Elections,
    windows: Windows,
    /// Whether windows are exchanged. They cost most of the time of a run.
    has_windows: bool,
    report: Report,
}

/// Runs the simulation of a seed, with a planted bug if one is given.
///
/// # Errors
/// The first check that fails.
pub fn run(seed: u64, bug: Option<Bug>) -> Result<Report, Violation> {
    let mut network = Network::new(seed);
    let random = &mut network.random;
    let (voters, is_wan) = (if random.one_in(2) { 3 } else { REGIONS }, random.one_in(3));
    let preferred = random.one_in(2).then(|| random.index(voters));
    let mut settings = WindowsSettings::default();
    if random.one_in(3) {
        // So little bandwidth splits every backlog into pages.
        settings.bytes_per_second_max = 4 << 10;
    }
    let mut options = RaftLogOptions::new(|| TimestampMs(0));
    if is_wan {
        options = options.for_round_trip(Duration::from_millis(150));
    }
    let member = |node| PlacedMember {
        node_id: id_of(node),
        voter: node < voters,
        region: region_name(region_of(node)),
    };
    let placement = Placement::of((0..NODES).map(member).collect());
    let mut world = World {
        now: 0,
        elections: Elections::new(voters, options.timeouts(), preferred),
        windows: Windows::new(&mut network, placement.clone(), settings, bug),
        has_windows: false,
        report: Report { is_wan, ..Report::default() },
        network,
        placement,
        voters,
    };
    world.play(Fault::of_seed(seed), preferred)?;
    Ok(world.report)
}

impl World {
    fn play(&mut self, faults: [Fault; 2], preferred: Option<usize>) -> Checked {
        self.settle(preferred)?;
        let begun = self.now;
        self.windows.start(&mut self.network, begun);
        self.has_windows = true;
        self.pass(2 * SECOND)?;
        self.windows.keeps_lags = true;
        self.pass(SECOND)?;
        self.windows.keeps_lags = false;
        for fault in faults {
            match fault {
                Fault::Crash => self.crash()?,
                Fault::CutOff => self.cut_off()?,
                Fault::Flapping => self.flap()?,
                Fault::SlowLeader => self.slow_leader()?,
            }
            self.pass(2 * SECOND)?;
        }
        self.converge()?;
        self.report.duration = Duration::from_micros(self.now - begun);
        self.has_windows = false;
        self.settle(preferred)
    }

    fn pass(&mut self, time: u64) -> Checked {
        self.now += time;
        self.elections.run_until(&mut self.network, &mut self.report, self.now)?;
        match self.has_windows {
            true => self.windows.run_until(&mut self.network, &mut self.report, self.now),
            false => Ok(()),
        }
    }

    /// Runs until a condition holds, and returns the time that this took.
    fn wait(
        &mut self,
        (check, what): (Check, &str),
        limit: u64,
        holds: impl Fn(&Self) -> bool,
    ) -> Checked<Duration> {
        let begun = self.now;
        while !holds(self) {
            check.require(self.now - begun < limit, self.now, || format!("never: {what}"))?;
            self.pass(SLICE)?;
        }
        Ok(Duration::from_micros(self.now - begun))
    }

    /// Waits until a leader commits in the newest term, and returns its vote.
    fn leader(&mut self) -> Checked<Vote> {
        let begun = self.now;
        self.wait((Check::Failover, "a leader commits"), FAILOVER_MAX, |world| {
            let elections = &world.elections;
            elections.committed.1 > begun && elections.leader().term == elections.term()
        })?;
        Ok(self.elections.leader())
    }

    fn wait_for_successor(&mut self, of: Vote, limit: u64) -> Checked<Duration> {
        let has_other = |world: &Self| world.elections.leader().node != of.node;
        self.wait((Check::Failover, "another leader commits"), limit, has_other)
    }

    /// Checks that the leadership reaches the preferred region, and then stays.
    fn settle(&mut self, preferred: Option<usize>) -> Checked {
        self.leader()?;
        self.wait((Check::Stability, "the preferred region leads"), 40 * SECOND, |world| {
            preferred.is_none_or(|region| region_of(world.elections.leader().node) == region)
        })?;
        self.pass(5 * SECOND)?;
        let leader = self.leader()?;
        self.pass(20 * SECOND)?;
        let (term, last) = (self.elections.term(), self.elections.leader());
        let detail = || format!("{leader:?} was deposed without a fault, in term {term}");
        Check::Stability.require(last == leader && term == leader.term, self.now, detail)
    }

    fn crash(&mut self) -> Checked {
        let leader = self.leader()?;
        let mut victims = vec![leader.node];
        victims.extend((0..4).map(|_| REGIONS + self.network.random.index(NODES - REGIONS)));
        victims.iter().skip(2).for_each(|victim| self.windows.checkpoint(*victim));
        self.pass(SECOND)?;
        let crashed = self.now;
        victims.iter().for_each(|victim| self.network.machines[*victim].is_up = false);
        let failover = self.wait_for_successor(leader, FAILOVER_MAX)?;
        self.report.failovers.push(failover);
        self.pass((crashed + 5 * SECOND / 2).saturating_sub(self.now))?;
        self.windows.check_homes(&self.network, self.now)?;
        self.check_holders(&victims)?;
        for victim in victims {
            let machine = &mut self.network.machines[victim];
            (machine.is_up, machine.started) = (true, self.now);
            self.elections.restart(victim);
            self.windows.restart(&mut self.network, victim, self.now)?;
        }
        Ok(())
    }

    /// Checks that removing the lost nodes would take no shard from a holder that remains.
    fn check_holders(&self, lost: &[usize]) -> Checked {
        let remains = |id: &u64| !lost.contains(&node_of(*id));
        let members = self.placement.members().iter().filter(|member| remains(&member.node_id));
        let after = Placement::of(members.cloned().collect());
        (0..64).try_for_each(|shard| {
            let (old, new) =
                (self.placement.holders_of_shard(shard), after.holders_of_shard(shard));
            let is_right = new.len() == old.len()
                && new.iter().all(remains)
                && old.iter().filter(|id| remains(id)).all(|id| new.contains(id));
            Check::Placement.require(is_right, self.now, || format!("{old:?} became {new:?}"))
        })
    }

    fn cut_off(&mut self) -> Checked {
        let leader = self.leader()?;
        self.network.cut_region = Some(region_of(leader.node));
        let failover = self.wait_for_successor(leader, FAILOVER_MAX)?;
        self.report.failovers.push(failover);
        self.pass(SECOND)?;
        self.network.cut_region = None;
        Ok(())
    }

    fn flap(&mut self) -> Checked {
        let leader = self.leader()?;
        let transfers = self.elections.transfers;
        let follower = (leader.node + 1 + self.network.random.index(self.voters - 1)) % self.voters;
        for _ in 0..2 {
            self.network.cut_region = Some(region_of(follower));
            self.pass(if self.report.is_wan { 6 * SECOND } else { 3 * SECOND })?;
            self.network.cut_region = None;
            self.pass(SECOND)?;
        }
        let is_stable =
            self.elections.term() == leader.term || self.elections.transfers > transfers;
        let detail = || format!("the link of node {} deposed {leader:?}", id_of(follower));
        Check::Stability.require(is_stable, self.now, detail)
    }

    fn slow_leader(&mut self) -> Checked {
        let leader = self.leader()?;
        self.network.machines[leader.node].slowness = 300 * MILLISECOND;
        let step_down = self.wait_for_successor(leader, STEP_DOWN_MAX)?;
        self.report.step_downs.push(step_down);
        self.network.machines[leader.node].slowness = 0;
        Ok(())
    }

    /// Ends the load, and compares all windows with the oracle as soon as the lags promise them.
    fn converge(&mut self) -> Checked {
        self.windows.has_load = false;
        let is_complete = |world: &Self| world.windows.is_complete(&world.network);
        self.report.convergence =
            self.wait((Check::Convergence, "all lags end"), CONVERGENCE_MAX, is_complete)?;
        self.windows.check_totals(&mut self.report, self.now)?;
        let (bytes, deliveries) = (self.report.content_bytes, self.report.deliveries);
        self.pass(SECOND / 2)?;
        let more = self.report.content_bytes - bytes;
        let is_frugal = more == 0 && bytes <= deliveries * BYTES_PER_DELIVERY_MAX;
        let detail = || format!("{bytes} bytes for {deliveries} deliveries, {more} after the end");
        Check::Bandwidth.require(is_frugal, self.now, detail)
    }
}
