//! The messages between stores: a receiver's cursor, and the batch that moves it.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_rules::window::{Bucket, Distinct};

use crate::marks::Marks;
use crate::series::{Cell, Kind};
use crate::{COVERAGE_BYTES_MAX, NodeId, Request, Scope, Settled};

/// Maximum scopes that a cursor lists as withheld.
pub const WITHHELD_MAX: usize = 4_096;
/// Maximum series and requests that one batch covers, sent or withheld.
pub const ITEMS_MAX: usize = 8_192;
/// Encoded size of a request in bytes.
pub const REQUEST_BYTES: usize = 34;
/// Encoded size of a kind of series in bytes, at most.
pub const KIND_BYTES: usize = 19;

/// A receiver's position in the changes of one origin. The default has nothing.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// The origin's epoch, within which the sequence numbers are valid.
    pub(crate) epoch: u64,
    /// The sequence number through which the receiver has every change.
    pub(crate) complete: u64,
    /// The sequence number at which the last page ended. A series that changes again moves behind
    /// it, so a page has all buckets that changed after `complete`.
    pub(crate) paged: u64,
    /// The scopes of which the origin has left something out, ascending.
    pub(crate) withheld: Vec<Scope>,
}

impl Cursor {
    /// Returns the origin's sequence number at which the last batch ended.
    #[must_use]
    pub const fn sequence(&self) -> u64 {
        self.paged
    }

    /// Returns the origin's epoch from which the last batch came.
    #[must_use]
    pub const fn epoch(&self) -> u64 {
        self.epoch
    }

    /// Returns whether the last page of a backlog is missing. Only that page has the coverage.
    #[must_use]
    pub const fn is_in_backlog(&self) -> bool {
        self.complete != self.paged
    }

    /// Returns whether the origin has left out something of a scope.
    #[must_use]
    pub fn lacks(&self, scope: Scope) -> bool {
        self.withheld.contains(&scope)
    }

    /// Returns the scopes of which the origin has left out something.
    #[must_use]
    pub fn withheld(&self) -> &[Scope] {
        &self.withheld
    }

    pub(crate) fn is_valid(&self) -> bool {
        self.complete <= self.paged
            && self.withheld.len() <= WITHHELD_MAX
            && self.withheld.is_sorted()
    }

    const fn size(&self) -> usize {
        20 + 9 * self.withheld.len()
    }
}

/// The changed buckets of an origin's part of one series.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Delta {
    pub name: u128,
    /// An index into the batch's kinds.
    pub kind: u16,
    pub last_ms: i64,
    pub missing_until_ms: Option<i64>,
    /// The buckets by their distance from that of `last_ms`, oldest first.
    pub cells: Vec<(u64, Cell)>,
    pub settled: Option<Box<Settled>>,
}

impl Delta {
    /// Returns an estimate of the encoded size in bytes.
    pub fn size(&self) -> usize {
        let cell_bytes = |(_, cell): &(u64, Cell)| match cell {
            Cell::Count(_) => 3,
            Cell::Other(bucket) => match &**bucket {
                Bucket::Events(_) | Bucket::Amounts(_) => 32,
                Bucket::Squares(_) => 60,
                Bucket::Values(_, Distinct::Exact(hashes)) => 6 + 9 * hashes.len(),
                Bucket::Values(_, Distinct::Sketch(registers)) => 10 + registers.len(),
                Bucket::Last(last) => 14 + last.value_bytes(),
            },
        };
        30 + self.missing_until_ms.map_or(0, |_| 9)
            + self.settled.as_ref().map_or(0, |_| 24)
            + self.cells.iter().map(cell_bytes).sum::<usize>()
    }

    /// Returns the buckets with their places.
    pub fn placed(&self, kind: Kind) -> impl DoubleEndedIterator<Item = (i64, &Cell)> {
        let newest = kind.span.bucket_of(TimestampMs(self.last_ms));
        self.cells.iter().map(move |(age, cell)| (newest.saturating_sub_unsigned(*age), cell))
    }
}

/// One page of an origin's changes for one receiver. An empty batch is a heartbeat.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    /// The cursor that the receiver must have.
    pub from: Cursor,
    /// The receiver's cursor after this batch.
    pub to: Cursor,
    /// Whether the receiver then has everything that the origin recorded before it built the batch.
    pub is_end: bool,
    /// Whether the origin could not continue at `from`, and begins to transfer all its parts.
    pub(crate) begins_transfer: bool,
    pub(crate) kinds: Vec<Kind>,
    pub(crate) deltas: Vec<Delta>,
    pub(crate) requests: Vec<Request>,
    /// Parts that the origin evicted before the receiver had their last change.
    pub(crate) lost: Marks,
    pub(crate) coverage: Option<Arc<[u8]>>,
    /// The offset in the origin's journal before which the receiver then has all events.
    pub(crate) offset: Option<u64>,
    /// The removed origins whose parts the buckets replace, and for each whether its counts are rebuilt.
    pub(crate) adopted: Vec<(NodeId, bool)>,
}

impl Batch {
    pub(crate) fn empty() -> Self {
        Self {
            from: Cursor::default(),
            to: Cursor::default(),
            is_end: false,
            begins_transfer: false,
            kinds: Vec::new(),
            deltas: Vec::new(),
            requests: Vec::new(),
            lost: Marks::default(),
            coverage: None,
            offset: None,
            adopted: Vec::new(),
        }
    }

    /// Returns whether the batch has no series, request, eviction, adoption or coverage.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.deltas.len() + self.requests.len() + self.lost.len() + self.adopted.len() == 0
            && self.coverage.is_none()
    }

    /// Returns whether the batch may be a page of a transfer or an adoption, whose end visits every series.
    #[must_use]
    pub const fn may_be_transfer(&self) -> bool {
        self.begins_transfer || self.from.is_in_backlog() || !self.adopted.is_empty()
    }

    /// Returns the requests that the batch announces.
    #[must_use]
    pub fn requests(&self) -> &[Request] {
        &self.requests
    }

    /// Returns an estimate of the size in bytes in bincode's standard encoding.
    #[must_use]
    pub fn size(&self) -> usize {
        10 + self.from.size()
            + self.to.size()
            + KIND_BYTES * self.kinds.len()
            + self.deltas.iter().map(Delta::size).sum::<usize>()
            + REQUEST_BYTES * self.requests.len()
            + 20 * self.lost.len()
            + 10 * (self.adopted.len() + usize::from(self.offset.is_some()))
            + self.coverage.as_ref().map_or(0, |coverage| coverage.len())
    }

    /// Checks everything that a peer could get wrong, before the store changes.
    pub(crate) fn validate(&self) -> Result<(), BatchError> {
        let check = |holds: bool, fault| holds.then_some(()).ok_or(BatchError::Invalid(fault));
        check(self.to.is_valid() && self.to.epoch != 0, "its cursor is not valid")?;
        let starts_again = self.begins_transfer || self.from.epoch != self.to.epoch;
        check(starts_again || self.from.paged <= self.to.paged, "its cursor moves back")?;
        check(self.deltas.len() + self.requests.len() <= ITEMS_MAX, "it has too many entries")?;
        check(self.lost.is_bounded(), "it has too many marks of evictions")?;
        let coverage_bytes = self.coverage.as_ref().map_or(0, |coverage| coverage.len());
        check(coverage_bytes <= COVERAGE_BYTES_MAX, "its coverage is too large")?;
        check(self.kinds.iter().all(|kind| kind.scope != Scope::LOCAL), "a series has no flow")?;
        for delta in &self.deltas {
            let kind = self.kinds.get(usize::from(delta.kind));
            let kind = kind.ok_or(BatchError::Invalid("a series has no window"))?;
            let is_ordered = delta.cells.is_sorted_by(|one, next| one.0 > next.0);
            let is_bounded = delta.cells.len() <= kind.span.kept() as usize;
            check(is_ordered && is_bounded, "the buckets of a series are out of order")?;
            let fits = delta.cells.iter().all(|(_, cell)| cell.fits(kind.measure));
            check(fits, "a bucket does not fit the measure of its series")?;
        }
        Ok(())
    }
}

/// The result of applying a batch.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Applied {
    /// Whether the store now has everything that the origin recorded before it built the batch. Only
    /// such a batch may lower the lag.
    pub is_end: bool,
    /// Whether a transfer of all the origin's parts has begun and not ended.
    pub is_rebuilding: bool,
    /// Number of series in the batch.
    pub series: usize,
    /// Number of own decisions whose events wait to be taken out.
    pub doubles: usize,
}

/// The reason why a store refused a batch. The store has not changed.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum BatchError {
    /// The batch is repeated, late or early. The next one must begin at the store's cursor.
    #[error("the batch does not begin at this node's cursor")]
    OutOfOrder,
    /// No correct origin builds such a batch.
    #[error("the batch is invalid: {0}")]
    Invalid(&'static str),
}
