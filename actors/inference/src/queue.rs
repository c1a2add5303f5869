//! Queue of the rows that wait for one model, limited by cost.
//!
//! Rows of different buckets cannot share a batch: an encoder would pad the short ones. So each
//! bucket has its own line, and a batch comes from the bucket whose first row has waited longest.

use std::collections::VecDeque;

use verdict_engines::RowCost;

/// Maximum number of empty buckets that keep their memory.
const EMPTY_BUCKETS_MAX: usize = 16;

/// Rows that wait, by bucket.
#[derive(Debug)]
pub struct RowQueue<T> {
    buckets: Vec<Bucket<T>>,
    /// Total cost of the rows.
    cost: u64,
    /// Number of the next row. Numbers show which row is older.
    next: u64,
}

#[derive(Debug)]
struct Bucket<T> {
    bucket: u32,
    rows: VecDeque<WaitingRow<T>>,
}

#[derive(Debug)]
struct WaitingRow<T> {
    number: u64,
    units: u32,
    row: T,
}

/// Rows taken from a queue.
#[derive(Debug, PartialEq, Eq)]
pub struct Batch<T> {
    /// The rows, all of one bucket.
    pub rows: Vec<T>,
    /// Cost of the rows that left the queue, in the batch or not.
    pub taken: u64,
}

impl<T> Default for RowQueue<T> {
    fn default() -> Self {
        Self { buckets: Vec::new(), cost: 0, next: 0 }
    }
}

impl<T> RowQueue<T> {
    /// Adds a row. Returns whether there was room: the total cost stays within `cost_max`, but a
    /// single row may cost more.
    pub fn push(&mut self, row: T, cost: RowCost, cost_max: u64) -> bool {
        let units = u64::from(cost.units);
        if self.cost > 0 && self.cost + units > cost_max {
            return false;
        }
        self.cost += units;
        let waiting = WaitingRow { number: self.next, units: cost.units, row };
        self.next += 1;
        match self.buckets.iter_mut().find(|known| known.bucket == cost.bucket) {
            Some(known) => known.rows.push_back(waiting),
            None => {
                let rows = VecDeque::from([waiting]);
                self.buckets.push(Bucket { bucket: cost.bucket, rows });
            }
        }
        true
    }

    /// Takes rows of one bucket, as many as `cost_max` allows and at least one. Drops those that
    /// are no longer `wanted`.
    pub fn take(&mut self, cost_max: u64, wanted: impl Fn(&T) -> bool) -> Batch<T> {
        let mut batch = Batch { rows: Vec::new(), taken: 0 };
        let first = |bucket: &Bucket<T>| bucket.rows.front().map(|row| row.number);
        let occupied = self.buckets.iter_mut().filter(|bucket| !bucket.rows.is_empty());
        let Some(oldest) = occupied.min_by_key(|bucket| first(bucket)) else { return batch };
        let mut cost = 0;
        while let Some(next) = oldest.rows.front() {
            let units = u64::from(next.units);
            if !batch.rows.is_empty() && cost + units > cost_max {
                break;
            }
            let Some(next) = oldest.rows.pop_front() else { break };
            batch.taken += units;
            if wanted(&next.row) {
                cost += units;
                batch.rows.push(next.row);
            }
        }
        self.cost -= batch.taken;
        if self.buckets.len() > EMPTY_BUCKETS_MAX {
            self.buckets.retain(|bucket| !bucket.rows.is_empty());
        }
        batch
    }

    /// Returns the number of rows, and their cost.
    pub fn rows_and_cost(&self) -> (usize, u64) {
        (self.buckets.iter().map(|bucket| bucket.rows.len()).sum(), self.cost)
    }

    /// Returns whether no row waits.
    pub const fn is_empty(&self) -> bool {
        self.cost == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn queue(rows: &[(char, u32, u32)]) -> RowQueue<char> {
        let mut queue = RowQueue::default();
        for (row, units, bucket) in rows {
            assert!(queue.push(*row, RowCost { units: *units, bucket: *bucket }, u64::MAX));
        }
        queue
    }

    fn batches(queue: &mut RowQueue<char>, cost_max: u64) -> Vec<String> {
        let mut batches = Vec::new();
        while !queue.is_empty() {
            batches.push(queue.take(cost_max, |row| *row != '-').rows.into_iter().collect());
        }
        batches
    }

    #[test]
    fn a_batch_is_bounded_by_cost_and_holds_one_bucket() {
        let rows = [('a', 16, 16), ('b', 64, 64), ('c', 16, 16), ('d', 16, 16), ('e', 64, 64)];
        assert_eq!(batches(&mut queue(&rows), 32), ["ac", "b", "d", "e"]);
        assert_eq!(batches(&mut queue(&rows), 128), ["acd", "be"]);
        assert_eq!(batches(&mut queue(&rows), 1), ["a", "b", "c", "d", "e"], "one row always fits");
    }

    #[test]
    fn rows_without_a_caller_take_no_place_in_a_batch() {
        let rows = [('-', 10, 0), ('a', 10, 0), ('-', 10, 0), ('b', 10, 0), ('c', 10, 0)];
        assert_eq!(batches(&mut queue(&rows), 20), ["ab", "c"]);
        assert_eq!(batches(&mut queue(&[('-', 1, 0)]), 20), [""]);
    }

    #[test]
    fn the_waiting_cost_is_limited_and_not_the_number_of_rows() {
        let mut queue = RowQueue::default();
        let cost = |units| RowCost { units, bucket: units };
        assert!(queue.push('a', cost(500), 100), "a row that is alone always fits");
        assert!(!queue.push('b', cost(1), 100));
        assert_eq!(queue.take(100, |_| true), Batch { rows: vec!['a'], taken: 500 });
        for _ in 0..10 {
            assert!(queue.push('c', cost(10), 100));
        }
        assert!(!queue.push('d', cost(1), 100));
    }

    #[test]
    fn buckets_do_not_accumulate() {
        let mut queue = RowQueue::default();
        for bucket in 0..1_000 {
            assert!(queue.push('a', RowCost { units: 1, bucket }, 10));
            assert_eq!(queue.take(10, |_| true).rows, ['a']);
        }
        assert!(queue.buckets.len() <= EMPTY_BUCKETS_MAX);
    }
}
