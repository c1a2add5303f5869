//! Schedule of faults with their start and duration: a pure function of the seed.

use rand::RngExt;
use rand_chacha::ChaCha8Rng;
use rand_chacha::rand_core::SeedableRng;
pub use verdict_harness::setup::setup;

/// One kind of fault. It names roles and not nodes, because the leader is known only when the fault
/// is performed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Fault {
    /// `kill -9` of the leader.
    KillLeader,
    /// `kill -9` of a follower.
    KillFollower,
    /// `kill -9` of two of three nodes.
    KillMajority,
    /// `kill -9` of every node, and a restart of all.
    RestartAll,
    /// `kill -9` of every node. One restarts alone, the others later.
    ColdStartAlone,
    /// The leader is paused for longer than the election timeout.
    PauseLeader,
    /// A follower is paused.
    PauseFollower,
    /// The leader can neither send nor receive.
    IsolateLeader,
    /// A follower can neither send nor receive.
    IsolateFollower,
    /// The leader can receive but not send.
    MuteLeader,
    /// The leader can send but not receive.
    DeafLeader,
    /// A follower can receive but not send.
    MuteFollower,
    /// The leader's links are repeatedly cut and restored.
    FlapLeader,
    /// Every piece is delayed by 75 ms, plus or minus 50.
    Delay,
    /// Half of all pieces are lost and retransmitted.
    Loss,
    /// Bytes are changed on every link.
    Corrupt,
    /// Every connection is reset repeatedly.
    Reset,
    /// A learner joins after log entries were purged, and is then removed.
    Learner,
    /// A follower is lost with its folder: it is removed, and another node joins.
    Replace,
    /// A node is lost with its folder, and an empty one with its name takes its place by itself.
    LoseVolume,
    /// A node is killed, and comes back at another address.
    LoseAddress,
    /// A rollback is sent to a disconnected follower first, and then to any node.
    RollbackCutOff,
    /// The leader is killed during a rollback.
    RollbackLeaderChange,
    /// Ten times the number of clients.
    Overload,
    /// The leader is killed while pieces are lost.
    LossKillLeader,
    /// The leader is disconnected while pieces are delayed.
    DelayIsolateLeader,
    /// Every node in turn is stopped and restarted.
    Rolling,
    /// A node joins while the leader is killed.
    JoinLeaderChange,
    /// The leader's clock jumps twice, by seconds to hours, forwards and back. Then the leader is
    /// killed.
    ClockLeader,
    /// A follower's clock jumps. Then the leader is killed.
    ClockFollower,
    /// Large objects on the disks of two nodes are corrupted, while a third node needs them.
    DamagedBlob,
    /// The files of a node cannot grow any more.
    DiskFull,
    /// A bit in a follower's log store is flipped while the follower is down.
    FlippedBit,
    /// Connections between the leader and a follower silently drop all bytes in one direction.
    Swallow,
    /// On the same connections, the header of one TLS record gets a longer length.
    LongerRecord,
    /// A compacted segment of a journal gets a flipped bit, or vanishes.
    DamagedJournal,
    /// The same happens in the copy of a journal.
    DamagedCopy,
    /// The same happens to an object of a backup.
    DamagedStore,
    /// The store responds late during a backup.
    StoreSlow,
    /// The store refuses most requests during a backup.
    StoreRefuses,
    /// The store closes every connection during a backup.
    StoreAway,
    /// The disk of a node finishes no sync.
    StalledDisk,
    /// A clone of a follower's volume starts beside the follower.
    ClonedVolume,
    /// A node loses its volume, and its holder does as soon as all nodes are ready.
    VolumesInTurn,
    /// The link from a node to its holder is slow, and then the node is lost with its folder.
    SlowHolder,
    /// A unit is erased while the node with its record is down.
    EraseWhileAway,
    /// A clock is hours or days off for a few seconds, first in one direction and then in the other.
    ClockBlip,
    /// A node starts from an earlier copy of its volume.
    OldVolume,
    /// A segment vanishes from its journal, its copy and the store.
    LostSegment,
    /// A region without the leader is cut off.
    CutRegion,
    /// The leader's region is cut off.
    CutLeaderRegion,
    /// `kill -9` of all nodes in a region.
    KillRegion,
    /// A learner joins a region, decides, and is drained.
    Churn,
}

impl Fault {
    /// The kinds of an episode in three regions.
    pub const REGIONS: [Self; 8] = [
        Self::CutRegion,
        Self::CutLeaderRegion,
        Self::KillRegion,
        Self::Churn,
        Self::KillLeader,
        Self::KillFollower,
        Self::PauseFollower,
        Self::Reset,
    ];

    /// The kinds of an episode at one site.
    pub const ALL: [Self; 49] = [
        Self::KillLeader,
        Self::IsolateLeader,
        Self::Corrupt,
        Self::RestartAll,
        Self::RollbackLeaderChange,
        Self::PauseLeader,
        Self::KillMajority,
        Self::MuteLeader,
        Self::Replace,
        Self::FlapLeader,
        Self::RollbackCutOff,
        Self::Loss,
        Self::ColdStartAlone,
        Self::DeafLeader,
        Self::Learner,
        Self::IsolateFollower,
        Self::Overload,
        Self::Delay,
        Self::KillFollower,
        Self::PauseFollower,
        Self::MuteFollower,
        Self::Reset,
        Self::LossKillLeader,
        Self::DelayIsolateLeader,
        Self::Rolling,
        Self::JoinLeaderChange,
        Self::ClockLeader,
        Self::ClockFollower,
        Self::DamagedBlob,
        Self::DiskFull,
        Self::FlippedBit,
        Self::Swallow,
        Self::LongerRecord,
        Self::LoseVolume,
        Self::LoseAddress,
        Self::DamagedJournal,
        Self::DamagedCopy,
        Self::DamagedStore,
        Self::StoreSlow,
        Self::StoreRefuses,
        Self::StoreAway,
        Self::StalledDisk,
        Self::ClonedVolume,
        Self::VolumesInTurn,
        Self::SlowHolder,
        Self::EraseWhileAway,
        Self::ClockBlip,
        Self::OldVolume,
        Self::LostSegment,
    ];

    /// Returns the fault's name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::KillLeader => "kill-leader",
            Self::KillFollower => "kill-follower",
            Self::KillMajority => "kill-majority",
            Self::RestartAll => "restart-all",
            Self::ColdStartAlone => "cold-start-alone",
            Self::PauseLeader => "pause-leader",
            Self::PauseFollower => "pause-follower",
            Self::IsolateLeader => "isolate-leader",
            Self::IsolateFollower => "isolate-follower",
            Self::MuteLeader => "mute-leader",
            Self::DeafLeader => "deaf-leader",
            Self::MuteFollower => "mute-follower",
            Self::FlapLeader => "flap-leader",
            Self::Delay => "delay",
            Self::Loss => "loss",
            Self::Corrupt => "corrupt",
            Self::Reset => "reset",
            Self::Learner => "learner",
            Self::Replace => "replace",
            Self::LoseVolume => "lose-volume",
            Self::LoseAddress => "lose-address",
            Self::RollbackCutOff => "rollback-cut-off",
            Self::RollbackLeaderChange => "rollback-leader-change",
            Self::Overload => "overload",
            Self::LossKillLeader => "loss-kill-leader",
            Self::DelayIsolateLeader => "delay-isolate-leader",
            Self::Rolling => "rolling-restart",
            Self::JoinLeaderChange => "join-leader-change",
            Self::ClockLeader => "clock-leader",
            Self::ClockFollower => "clock-follower",
            Self::DamagedBlob => "damaged-blob",
            Self::DiskFull => "disk-full",
            Self::FlippedBit => "flipped-bit",
            Self::Swallow => "swallow",
            Self::LongerRecord => "longer-record",
            Self::DamagedJournal => "damaged-journal",
            Self::DamagedCopy => "damaged-copy",
            Self::DamagedStore => "damaged-store",
            Self::StoreSlow => "store-slow",
            Self::StoreRefuses => "store-refuses",
            Self::StoreAway => "store-away",
            Self::StalledDisk => "stalled-disk",
            Self::ClonedVolume => "cloned-volume",
            Self::VolumesInTurn => "volumes-in-turn",
            Self::SlowHolder => "slow-holder",
            Self::EraseWhileAway => "erase-while-away",
            Self::ClockBlip => "clock-blip",
            Self::OldVolume => "old-volume",
            Self::LostSegment => "lost-segment",
            Self::CutRegion => "cut-region",
            Self::CutLeaderRegion => "cut-leader-region",
            Self::KillRegion => "kill-region",
            Self::Churn => "churn",
        }
    }

    /// Returns whether the fault moves clocks, which needs a program with an adjustable clock.
    #[must_use]
    pub const fn moves_clocks(self) -> bool {
        matches!(self, Self::ClockLeader | Self::ClockFollower | Self::ClockBlip)
    }

    /// Returns whether the fault may lose records for good. It then comes after all other checks.
    #[must_use]
    pub const fn loses_records(self) -> bool {
        matches!(self, Self::OldVolume | Self::LostSegment)
    }

    /// Returns all kinds of a topology.
    #[must_use]
    pub const fn of_topology(in_regions: bool) -> &'static [Self] {
        if in_regions { &Self::REGIONS } else { &Self::ALL }
    }

    /// Returns the fault with this name.
    #[must_use]
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().chain(Self::REGIONS).find(|fault| fault.name() == name)
    }
}

/// One fault of a schedule.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Step {
    /// The fault.
    pub fault: Fault,
    /// Time from its start to its repair, in milliseconds.
    pub hold_ms: u64,
    /// Time without faults before it, in milliseconds.
    pub quiet_ms: u64,
    /// Random number for further choices, such as the follower or the link.
    pub choice: u64,
}

/// Returns the seed of one episode of a run.
#[must_use]
pub const fn episode_seed(seed: u64, episode: u64) -> u64 {
    // SplitMix64, so that neighbouring seeds give unrelated episodes. The first is the seed.
    if episode == 0 {
        return seed;
    }
    let mixed = seed.wrapping_add(episode.wrapping_mul(0x9E37_79B9_7F4A_7C15));
    let mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
    let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
    mixed ^ (mixed >> 31)
}

/// Returns an offset from the system's clock in milliseconds, from seconds to hours. A negative
/// offset sets the clock back.
#[must_use]
pub const fn clock_ahead_ms(choice: u64) -> i64 {
    const SIZES: [i64; 6] = [2_000, 45_000, 600_000, 3_540_000, 10_800_000, 21_600_000];
    let size = SIZES[(choice / 2 % SIZES.len() as u64) as usize];
    if choice.is_multiple_of(2) { size } else { -size }
}

/// Returns an episode's endless sequence of faults. Each round contains every kind once, or every
/// kind in `only`, in a seeded order.
pub fn schedule(seed: u64, only: &[Fault]) -> impl Iterator<Item = Step> {
    let mut rng = ChaCha8Rng::seed_from_u64(seed);
    let kinds = if only.is_empty() { Fault::ALL.to_vec() } else { only.to_vec() };
    let mut round = Vec::new();
    std::iter::from_fn(move || {
        if round.is_empty() {
            round.clone_from(&kinds);
            for last in (1..round.len()).rev() {
                round.swap(last, rng.random_range(0..=last));
            }
        }
        let fault = round.pop()?;
        let hold_ms = match fault {
            // Long enough for stale marks to be required.
            Fault::IsolateLeader | Fault::IsolateFollower | Fault::KillMajority => {
                rng.random_range(5_000..7_000)
            }
            Fault::CutRegion | Fault::CutLeaderRegion => rng.random_range(7_000..9_000),
            Fault::ColdStartAlone => rng.random_range(11_000..13_000),
            // Long enough for the node to look for room in vain.
            Fault::DiskFull => rng.random_range(4_000..7_000),
            Fault::PauseLeader | Fault::PauseFollower => rng.random_range(1_500..4_000),
            _ => rng.random_range(2_000..5_000),
        };
        Some(Step {
            fault,
            hold_ms,
            quiet_ms: rng.random_range(300..1_200),
            choice: rng.random_range(0..1_000_000),
        })
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seed_is_a_schedule_and_every_fault_comes() {
        let take = |seed| schedule(seed, &[]).take(60).collect::<Vec<_>>();
        assert_eq!(take(7), take(7));
        assert_ne!(take(7), take(8));
        let mut round: Vec<Fault> = take(7)[..Fault::ALL.len()].iter().map(|s| s.fault).collect();
        round.sort();
        let mut all = Fault::ALL.to_vec();
        all.sort();
        assert_eq!(round, all);
        assert!(Fault::ALL.iter().all(|fault| Fault::named(fault.name()) == Some(*fault)));
    }

    #[test]
    fn clocks_jump_both_ways_by_seconds_to_hours() {
        let jumps: Vec<i64> = (0..12).map(clock_ahead_ms).collect();
        assert_eq!(jumps.iter().sum::<i64>(), 0);
        let sizes = jumps.iter().map(|jump| jump.abs());
        assert_eq!((sizes.clone().min(), sizes.max()), (Some(2_000), Some(6 * 3_600_000)));
    }

    #[test]
    fn only_what_is_named_comes() {
        let only = [Fault::Delay, Fault::Loss];
        assert!(schedule(1, &only).take(20).all(|step| only.contains(&step.fault)));
    }

    #[test]
    fn episodes_differ_and_the_first_is_the_seed() {
        assert_eq!(episode_seed(5, 0), 5);
        assert_ne!(episode_seed(5, 1), episode_seed(6, 1));
        assert_ne!(episode_seed(5, 1), episode_seed(5, 2));
    }
}
