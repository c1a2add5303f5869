//! The entries of one journal that Valkey has not confirmed. It only saves a read of the journal, so a
//! full outbox forgets them. While a lane cannot be read, the outbox also counts its entries.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use parking_lot::Mutex;
use verdict_config::TimestampMs;

use super::local::LocalCounts;
use super::{Content, Entry, Key, LANES, Source};
use crate::UnitTag;

const ENTRIES_MAX: usize = 100_000;
/// The entries from which a batch ends, because a script blocks its server.
const BATCH_ENTRIES: usize = 1_000;

/// An entry with the place of its frame.
#[derive(Debug, Clone)]
pub struct Placed {
    /// The place in the journal.
    pub place: u64,
    /// The key.
    pub key: Key,
    /// The entry.
    pub entry: Arc<Entry>,
}

#[derive(Debug, Default)]
struct Lane {
    /// The place from which no entry is missing here.
    floor: u64,
    /// The place before which Valkey has every entry.
    confirmed: u64,
    entries: VecDeque<Placed>,
    /// The counts since a read of the lane has failed.
    local: Option<LocalCounts>,
}

/// The waiting entries by lane.
#[derive(Debug)]
pub struct Outbox {
    lanes: [Mutex<Lane>; LANES],
    count: AtomicUsize,
    ahead_ms: AtomicI64,
}

impl Outbox {
    /// Creates the outbox of the frames from a place on.
    #[must_use]
    pub fn new(floor: u64) -> Self {
        let lanes = std::array::from_fn(|_| Mutex::new(Lane { floor, ..Lane::default() }));
        Self { lanes, count: AtomicUsize::new(0), ahead_ms: AtomicI64::new(0) }
    }

    /// Returns the most by which any added event was ahead of its receipt.
    #[must_use]
    pub fn ahead_ms(&self) -> i64 {
        self.ahead_ms.load(Ordering::Relaxed)
    }

    /// Adds an entry of the newest frame.
    pub fn push(&self, placed: Placed) {
        self.ahead_ms.fetch_max(placed.entry.ahead_ms(), Ordering::Relaxed);

        let lane = &mut *self.lanes[placed.key.lane()].lock();
        if let Some(local) = &mut lane.local {
            local.add(placed.key, &placed.entry);
        }

        let place = placed.place;
        lane.entries.push_back(placed);
        // A lane that is away must not cost the others their entries.
        if self.count.fetch_add(1, Ordering::Relaxed) >= ENTRIES_MAX
            && lane.entries.len() > BATCH_ENTRIES
        {
            self.drop_before(lane, place + 1);
        }
    }

    fn drop_before(&self, lane: &mut Lane, place: u64) {
        let count = lane.entries.partition_point(|it| it.place < place);
        lane.entries.drain(..count);
        lane.entries.shrink_to(BATCH_ENTRIES.max(2 * lane.entries.len()));
        lane.floor = lane.floor.max(place);
        self.count.fetch_sub(count, Ordering::Relaxed);
    }

    /// Notes the place before which Valkey has the entries of a lane.
    pub fn confirm(&self, lane: usize, place: u64) {
        let lane = &mut *self.lanes[lane].lock();
        lane.confirmed = place;
        self.drop_before(lane, place);
    }

    /// Returns the place before which only the journal has the entries of a lane.
    #[must_use]
    pub fn floor(&self, lane: usize) -> u64 {
        self.lanes[lane].lock().floor
    }

    /// Returns whether an entry of a lane before a place waits.
    #[must_use]
    pub fn has_before(&self, lane: usize, place: u64) -> bool {
        self.lanes[lane].lock().entries.front().is_some_and(|it| it.place < place)
    }

    /// Returns the next entries of a lane in a range, and the place at which they end; `None` if the
    /// range begins before the floor.
    #[must_use]
    pub fn batch(&self, lane: usize, from: u64, end: u64) -> Option<(Vec<Placed>, u64)> {
        let lane = self.lanes[lane].lock();
        let end = lane.entries.get(BATCH_ENTRIES).map_or(end, |it| end.min(it.place + 1)).max(from);
        let inside =
            lane.entries.iter().skip_while(|it| it.place < from).take_while(|it| it.place < end);
        (from >= lane.floor).then(|| (inside.cloned().collect(), end))
    }

    /// Returns the floor of a key's lane, and the waiting entries and erasures of that key.
    #[must_use]
    pub fn of_key(&self, key: Key) -> (u64, Vec<Placed>) {
        let lane = self.lanes[key.lane()].lock();
        let unit = Key::of_unit(UnitTag::of(key.0));
        let applies =
            |it: &&Placed| it.key == key || (it.key == unit && it.entry.events.is_empty());
        (lane.floor, lane.entries.iter().filter(applies).cloned().collect())
    }

    /// Reads what this node has counted of a key that Valkey cannot give, and reserves the reader's entry
    /// in the same step. The first call for a lane starts its counts, with the entries that wait.
    pub fn read_local(
        &self,
        key: Key,
        reader: &Source,
        reserved: Option<&Entry>,
        read: impl FnOnce(&Content),
    ) {
        let Lane { entries, local, .. } = &mut *self.lanes[key.lane()].lock();
        let local = local.get_or_insert_with(|| {
            let mut counts = LocalCounts::default();
            entries.iter().for_each(|placed| counts.add(placed.key, &placed.entry));
            counts
        });
        local.read(key, reader, reserved, read);
    }

    /// Ends a reservation of [`Self::read_local`] that no record has.
    pub fn cancel_local(&self, key: Key, id: u64) {
        if let Some(local) = &mut self.lanes[key.lane()].lock().local {
            local.cancel(key, id);
        }
    }

    /// Drops the local counts of a lane that responds, unless a read has failed lately.
    pub fn expire_local(&self, lane: usize, now: TimestampMs) {
        let _expired = self.lanes[lane].lock().local.take_if(|local| local.is_expired(now));
    }

    /// Returns whether Valkey has confirmed all entries before a place.
    #[must_use]
    pub fn is_sent(&self, place: u64) -> bool {
        self.lanes.iter().map(Mutex::lock).all(|lane| {
            lane.confirmed >= lane.floor.min(place)
                && lane.entries.front().is_none_or(|it| it.place >= place)
        })
    }
}
