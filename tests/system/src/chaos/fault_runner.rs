//! Execution of a schedule's faults on a cluster, their repair, and the wait for convergence.

mod clocks;
mod converge;
pub mod disk;
mod losses;
mod regions;
mod restore;
mod segments;
mod store;
mod volumes;

use std::time::Duration;

use anyhow::{Context, Result};
use tokio::time::Instant;

use super::cluster::{Cluster, POLL_INTERVAL};
use super::history::{Kind, Record};
use super::journals;
use super::links::{Corruption, Mode};
use super::load::{Client, ClientContext, Load};
use super::schedule::{Fault, Step};
use super::services::StoreMode;

/// Timeout until a repaired cluster serves on every node, accepts changes and is not stale.
pub const CONVERGE_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout until a leader is visible while there is no fault.
const LEADER_TIMEOUT: Duration = Duration::from_secs(20);
/// Timeout of one request in a convergence check.
const CHECK_TIMEOUT: Duration = Duration::from_secs(4);

/// Executor of faults.
pub struct FaultRunner {
    shared: ClientContext,
    client: Client,
    probes: u64,
    seed: u64,
}

/// Roles of the nodes when a fault begins.
struct Roles {
    leader: u64,
    follower: u64,
    others: Vec<u64>,
}

impl FaultRunner {
    /// Creates a fault runner for a cluster.
    #[must_use]
    pub fn new(shared: ClientContext, seed: u64) -> Self {
        let client = shared.client(format!("nemesis-{seed:x}"), seed ^ 0xFA17);
        Self { shared, client, probes: 0, seed }
    }

    fn cluster(&self) -> &Cluster {
        &self.shared.cluster
    }

    async fn roles(&self, choice: u64) -> Result<Roles> {
        let until = Instant::now() + LEADER_TIMEOUT;
        let leader = loop {
            if let Some(leader) = self.cluster().leader().await {
                break leader;
            }
            anyhow::ensure!(Instant::now() < until, "no leader is seen");
            tokio::time::sleep(POLL_INTERVAL).await;
        };
        let others: Vec<u64> =
            self.cluster().ids().into_iter().filter(|id| *id != leader).collect();
        let place = usize::try_from(choice)? % others.len().max(1);
        let follower = *others.get(place).context("a follower")?;
        Ok(Roles { leader, follower, others })
    }

    /// Performs one fault, repairs it, and waits for convergence.
    ///
    /// # Errors
    /// The harness fails, or the cluster does not converge.
    pub async fn run(&mut self, step: Step) -> Result<()> {
        tokio::time::sleep(Duration::from_millis(step.quiet_ms)).await;
        let roles = self.roles(step.choice).await?;
        let name = step.fault.name();
        let performed = self.inject(step, &roles).await;
        self.heal()?;
        let at_us = self.shared.recorder.now_us();
        self.shared.recorder.add(Record::Healed { name: name.to_owned(), at_us });
        performed.with_context(|| name.to_owned())?;
        self.converge(name).await
    }

    fn record_fault(&self, step: Step, isolated: &[u64]) {
        self.shared.recorder.add(Record::Fault {
            name: step.fault.name().to_owned(),
            isolated: isolated.to_vec(),
            at_us: self.shared.recorder.now_us(),
        });
    }

    fn heal(&self) -> Result<()> {
        self.cluster().links.heal();
        for id in self.cluster().ids() {
            self.cluster().set_clock(id, 0)?;
            self.cluster().set_stalled(id, false)?;
            self.cluster().lift_limit(id)?;
            if self.cluster().is_running(id) {
                self.cluster().signal(id, "-CONT")?;
            } else {
                self.cluster().spawn(id)?;
            }
        }
        Ok(())
    }

    async fn inject(&mut self, step: Step, roles: &Roles) -> Result<()> {
        let hold = Duration::from_millis(step.hold_ms);
        match step.fault {
            Fault::KillLeader | Fault::KillFollower | Fault::KillMajority => {
                self.kill(step, roles);
            }
            Fault::RestartAll => {
                self.record_fault(step, &[]);
                self.kill_all();
                return Ok(());
            }
            Fault::ColdStartAlone => self.start_alone(step, roles.follower).await?,
            Fault::PauseLeader | Fault::PauseFollower => {
                let paused =
                    if step.fault == Fault::PauseLeader { roles.leader } else { roles.follower };
                self.record_fault(step, &[]);
                self.cluster().signal(paused, "-STOP")?;
            }
            Fault::IsolateLeader => self.isolate(step, roles.leader),
            Fault::IsolateFollower => self.isolate(step, roles.follower),
            Fault::MuteLeader | Fault::MuteFollower | Fault::DeafLeader => {
                self.record_fault(step, &[]);
                let one =
                    if step.fault == Fault::MuteFollower { roles.follower } else { roles.leader };
                for other in self.cluster().ids() {
                    let heard = step.fault == Fault::DeafLeader;
                    let direction = if heard { (other, one) } else { (one, other) };
                    self.cluster().links.set(direction, Mode::Cut);
                }
            }
            Fault::Delay => self.everywhere(step, Mode::Delay { ms: 75, jitter_ms: 50 }),
            Fault::Loss => self.everywhere(step, Mode::Loss { percent: 50 }),
            Fault::Corrupt => self.everywhere(step, Mode::Corrupt { permille: 100 }),
            Fault::FlapLeader | Fault::Reset => return self.flap(step, roles).await,
            Fault::LossKillLeader => {
                self.everywhere(step, Mode::Loss { percent: 15 });
                tokio::time::sleep(hold / 2).await;
                self.cluster().kill(roles.leader);
            }
            Fault::DelayIsolateLeader => {
                self.everywhere(step, Mode::Delay { ms: 25, jitter_ms: 20 });
                tokio::time::sleep(hold / 2).await;
                self.cut_off(roles.leader);
            }
            Fault::ClockLeader => return self.clock(step, roles.leader, roles.leader).await,
            Fault::ClockFollower => return self.clock(step, roles.follower, roles.leader).await,
            Fault::DamagedBlob => return self.damaged_blob(step, roles).await,
            Fault::FlippedBit => return self.flipped_bit(step, roles).await,
            Fault::DiskFull => self.disk_full(step, roles).await?,
            Fault::Swallow => self.corrupt_connections(step, roles, Corruption::Swallow),
            Fault::LongerRecord => self.corrupt_connections(step, roles, Corruption::LongerRecord),
            Fault::Rolling => return self.rolling_restart(step).await,
            Fault::JoinLeaderChange => return self.join_leader_change(step, roles).await,
            Fault::Learner => return self.learner(step, roles).await,
            Fault::Replace => return self.replace(step, roles).await,
            Fault::LoseVolume => return self.lose_volume(step).await,
            Fault::LoseAddress => return self.lose_address(step).await,
            Fault::RollbackCutOff => return self.rollback_cut_off(step, roles).await,
            Fault::RollbackLeaderChange => return self.rollback_leader_change(step, roles).await,
            Fault::CutRegion | Fault::CutLeaderRegion => self.cut_region(step, roles)?,
            Fault::KillRegion => self.kill_region(step, roles)?,
            Fault::Churn => return self.churn(step, roles).await,
            Fault::Overload => return self.overload(step).await,
            Fault::DamagedJournal | Fault::DamagedCopy => {
                return self.damage_segment(step, roles).await;
            }
            Fault::DamagedStore => return self.damage_store(step).await,
            Fault::StoreSlow => return self.fail_store(step, StoreMode::Slow).await,
            Fault::StoreRefuses => return self.fail_store(step, StoreMode::Refusing).await,
            Fault::StoreAway => return self.fail_store(step, StoreMode::Away).await,
            Fault::StalledDisk => self.stall_disk(step, roles).await?,
            Fault::ClonedVolume => return self.clone_volume(step).await,
            Fault::VolumesInTurn => return self.lose_volumes_in_turn(step).await,
            Fault::SlowHolder => return self.slow_holder(step, roles).await,
            Fault::EraseWhileAway => return self.erase_while_away(step, roles).await,
            Fault::ClockBlip => return self.clock_blip(step, roles).await,
            Fault::OldVolume | Fault::LostSegment => return self.run_loss(step).await,
        }
        tokio::time::sleep(hold).await;
        Ok(())
    }

    async fn start_alone(&self, step: Step, node: u64) -> Result<()> {
        self.kill_all();
        self.cluster().spawn(node)?;
        // The node counts as isolated once it responds.
        self.cluster().wait_ready(node).await?;
        self.record_fault(step, &[node]);
        Ok(())
    }

    async fn overload(&self, step: Step) -> Result<()> {
        self.record_fault(step, &[]);
        let mut burst = Load::start(&self.shared, self.seed ^ step.choice, 10);
        tokio::time::sleep(Duration::from_millis(step.hold_ms)).await;
        burst.stop().await;
        Ok(())
    }

    fn kill(&self, step: Step, roles: &Roles) {
        let victims = match step.fault {
            Fault::KillLeader => vec![roles.leader],
            Fault::KillFollower => vec![roles.follower],
            _ => vec![roles.leader, roles.follower],
        };
        for id in &victims {
            self.cluster().kill(*id);
        }
        let left = self.cluster().ids().into_iter().filter(|id| !victims.contains(id));
        let left: Vec<u64> = left.collect();
        self.record_fault(step, if left.len() > victims.len() { &[] } else { &left });
    }

    fn kill_all(&self) {
        for id in self.cluster().ids() {
            self.cluster().kill(id);
        }
    }

    fn isolate(&self, step: Step, one: u64) {
        self.cut_off(one);
        self.record_fault(step, &[one]);
    }

    fn cut_off(&self, one: u64) {
        for other in self.cluster().ids() {
            self.cluster().links.set((one, other), Mode::Cut);
            self.cluster().links.set((other, one), Mode::Cut);
        }
    }

    /// Corrupts the open connections between the leader and a follower in one direction.
    fn corrupt_connections(&self, step: Step, roles: &Roles, corruption: Corruption) {
        self.record_fault(step, &[]);
        let (leader, follower) = (roles.leader, roles.follower);
        let towards_leader = step.choice.is_multiple_of(2);
        let direction = if towards_leader { (follower, leader) } else { (leader, follower) };
        self.cluster().links.corrupt(direction, corruption);
    }

    fn everywhere(&self, step: Step, mode: Mode) {
        self.record_fault(step, &[]);
        for from in self.cluster().ids() {
            for to in self.cluster().ids() {
                self.cluster().links.set((from, to), mode);
            }
        }
    }

    /// Repeatedly cuts the leader's links, or resets all links.
    async fn flap(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        let until = Instant::now() + Duration::from_millis(step.hold_ms);
        let mut turn = step.choice;
        while Instant::now() < until {
            for from in self.cluster().ids() {
                for to in self.cluster().ids() {
                    let mode = if step.fault == Fault::Reset { Mode::Reset } else { Mode::Cut };
                    if step.fault == Fault::Reset || [from, to].contains(&roles.leader) {
                        self.cluster().links.set((from, to), mode);
                    }
                }
            }
            // Shorter than, about, and longer than the election timeout.
            tokio::time::sleep(Duration::from_millis(100 + turn % 7 * 150)).await;
            self.cluster().links.heal();
            turn = turn.wrapping_mul(31).wrapping_add(7);
            tokio::time::sleep(Duration::from_millis(100 + turn % 5 * 150)).await;
        }
        Ok(())
    }

    async fn learner(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        let id = self.cluster().join(roles.follower, false).await?;
        journals::wait_copied(self.cluster()).await?;
        tokio::time::sleep(Duration::from_millis(step.hold_ms)).await;
        self.record_copy_lag(id).await;
        self.destroy(id, self.shared.recorder.now_us()).await
    }

    /// Removes a member, and deletes its folder. `at_us` is the last time at which it ran undisturbed.
    async fn destroy(&self, node: u64, at_us: u64) -> Result<()> {
        self.shared.recorder.add(Record::Destroyed { node, at_us });
        self.cluster().change_member(node, "remove").await?;
        self.cluster().remove_node(node);
        Ok(std::fs::remove_dir_all(self.cluster().dir(node).join("data"))?)
    }

    /// Stops and restarts one node after the other.
    async fn rolling_restart(&self, step: Step) -> Result<()> {
        self.record_fault(step, &[]);
        for id in self.cluster().ids() {
            self.cluster().terminate(id).await?;
            // An operator waits for nothing but `/readyz`.
            self.cluster().spawn(id)?;
            self.cluster().wait_ready(id).await?;
        }
        Ok(())
    }

    /// Lets a node join while the leader is killed and restarted.
    async fn join_leader_change(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        let killing = async {
            tokio::time::sleep(Duration::from_millis(step.choice % 600)).await;
            self.cluster().kill(roles.leader);
            tokio::time::sleep(Duration::from_millis(step.hold_ms)).await;
            self.cluster().spawn(roles.leader)
        };
        let (joined, restarted) = tokio::join!(
            self.cluster().join(roles.follower, step.choice.is_multiple_of(2)),
            killing
        );
        restarted?;
        let id = joined?;
        journals::wait_copied(self.cluster()).await?;
        self.record_copy_lag(id).await;
        self.destroy(id, self.shared.recorder.now_us()).await
    }

    async fn replace(&self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        journals::wait_copied(self.cluster()).await?;
        // From here on the copy must keep up by itself.
        tokio::time::sleep(Duration::from_millis(step.hold_ms)).await;
        self.record_copy_lag(roles.follower).await;
        let at_us = self.shared.recorder.now_us();
        self.cluster().kill(roles.follower);
        self.replace_follower(roles, at_us).await
    }

    async fn lose_volume(&self, step: Step) -> Result<()> {
        self.record_fault(step, &[]);
        self.cluster().share_secret().await?;
        journals::wait_copied(self.cluster()).await?;
        tokio::time::sleep(Duration::from_millis(step.hold_ms)).await;
        let roles = self.roles(step.choice).await?;
        let node = if step.choice.is_multiple_of(3) { roles.leader } else { roles.follower };
        self.replace_volume(node).await
    }

    async fn lose_address(&self, step: Step) -> Result<()> {
        self.record_fault(step, &[]);
        self.cluster().share_secret().await?;
        let settings = self.cluster().bypass_links().await?;
        let roles = self.roles(step.choice).await?;
        let node = if step.choice.is_multiple_of(2) { roles.leader } else { roles.follower };
        self.cluster().move_node(node).await?;
        tokio::time::sleep(Duration::from_millis(step.hold_ms)).await;
        self.cluster().restart_with(node, &settings).await
    }

    /// Destroys the follower that was stopped at a time, and lets another node join.
    async fn replace_follower(&self, roles: &Roles, at_us: u64) -> Result<()> {
        self.destroy(roles.follower, at_us).await?;
        let at = roles.others.iter().copied().find(|id| *id != roles.follower);
        let id = self.cluster().join(at.unwrap_or(roles.leader), true).await?;
        let until = Instant::now() + CONVERGE_TIMEOUT;
        while !self.cluster().voters(id).await.unwrap_or_default().contains(&id) {
            anyhow::ensure!(Instant::now() < until, "node {id} does not become a voter");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    async fn rollback_cut_off(&mut self, step: Step, roles: &Roles) -> Result<()> {
        self.isolate(step, roles.follower);
        if let Some(body) = self.client.next_rollback() {
            // First at the disconnected node, which cannot apply it, then at any node.
            self.client.try_change(Kind::Rollback, &body, roles.follower).await;
            self.client.settle(Kind::Rollback, &body, 12).await;
        }
        Ok(())
    }

    async fn rollback_leader_change(&mut self, step: Step, roles: &Roles) -> Result<()> {
        self.record_fault(step, &[]);
        let Some(body) = self.client.next_rollback() else { return Ok(()) };
        let cluster = std::sync::Arc::clone(&self.shared.cluster);
        let (leader, after_us) = (roles.leader, step.choice % 20_000);
        let killing = async {
            tokio::time::sleep(Duration::from_micros(after_us)).await;
            cluster.kill(leader);
        };
        tokio::join!(killing, self.client.try_change(Kind::Rollback, &body, roles.follower));
        self.client.settle(Kind::Rollback, &body, 12).await;
        Ok(())
    }
}
