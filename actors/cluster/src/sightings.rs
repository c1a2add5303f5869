//! The last listing of each journal by its owner, and the way in which the contact ended.
//!
//! A copy cannot show what it lacks at its end. The heir of a journal learns here whether the owner had
//! more, or may have gone on deciding.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::Instant;
use verdict_actors::journals::JournalInfo;
use verdict_config::TimestampMs;
use verdict_journal::{JournalId, JournalRole, Place};
use verdict_supervision::clock::now;

const JOURNALS_MAX: usize = 4_096;
/// Time after which an owner whose requests fail for unclear reasons counts as cut off.
const UNCLEAR_MAX: Duration = Duration::from_secs(10);

/// The result of the requests to an owner since it last listed a journal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Contact {
    /// None has failed.
    Responding,
    /// They fail, as when a connection breaks.
    Unclear,
    /// Nothing listens at its address, so its process has ended.
    Ended,
    /// It does not respond in time, and may still run.
    CutOff,
}

/// The last listing of a journal by its owner.
#[derive(Debug, Clone, Copy)]
pub struct Sighting {
    /// The member that wrote the journal.
    pub owner: u64,
    /// The place after its newest frame.
    pub end: Place,
    /// The time of the listing.
    pub at: TimestampMs,
    /// What has happened since.
    pub contact: Contact,
    /// Whether the owner has promised a notice before it responds with a further decision.
    pub is_resting: bool,
    listed: Instant,
}

/// The sightings of the other members' journals.
#[derive(Default)]
pub(crate) struct Sightings(Mutex<BTreeMap<JournalId, Sighting>>);

impl Sightings {
    pub fn get(&self, id: JournalId) -> Option<Sighting> {
        self.0.lock().get(&id).copied()
    }

    pub fn note_listing(&self, owner: u64, journals: &[JournalInfo]) {
        let mut known = self.0.lock();
        let (at, listed, contact) = (now(), Instant::now(), Contact::Responding);
        for info in journals.iter().filter(|info| info.role != JournalRole::Copy) {
            if known.len() < JOURNALS_MAX || known.contains_key(&info.id) {
                let is_resting = known.get(&info.id).is_some_and(|it| it.is_resting);
                let end = info.end;
                known.insert(info.id, Sighting { owner, end, at, contact, is_resting, listed });
            }
        }
    }

    pub fn note_end(&self, id: JournalId, end: Place) {
        self.0.lock().entry(id).and_modify(|sighting| sighting.end = sighting.end.max(end));
    }

    pub fn note_rest(&self, owner: u64, is_resting: bool) {
        for sighting in self.0.lock().values_mut().filter(|it| it.owner == owner) {
            sighting.is_resting = is_resting;
        }
    }

    /// Returns whether an owner may have gone on deciding after its last listing.
    pub fn is_cut_off(&self, owner: u64) -> bool {
        let known = self.0.lock();
        let sightings = known.values().filter(|sighting| sighting.owner == owner);
        let newest = sightings.max_by_key(|sighting| sighting.listed);
        newest.is_some_and(|sighting| sighting.contact == Contact::CutOff)
    }

    /// Notes that an owner whose process had ended may run again, out of this node's reach.
    pub fn note_possible_start(&self, owner: u64) {
        for sighting in self.0.lock().values_mut() {
            if sighting.owner == owner && sighting.contact == Contact::Ended {
                sighting.contact = Contact::CutOff;
            }
        }
    }

    /// Notes a failed request. The first clear result stays: a node that ends later has run until then.
    pub fn note_failure(&self, owner: u64, contact: Contact) {
        for sighting in self.0.lock().values_mut().filter(|it| it.owner == owner) {
            if matches!(sighting.contact, Contact::Responding | Contact::Unclear) {
                let is_long = sighting.listed.elapsed() > UNCLEAR_MAX;
                sighting.contact = if is_long { Contact::CutOff } else { contact };
            }
        }
    }
}
