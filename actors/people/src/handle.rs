//! The handle of cases, drafts and sign-on.

use std::ops::Deref;
use std::sync::Arc;

use verdict_cluster::{Cluster, Feature};
use verdict_config::settings::Settings;
use verdict_records::Records;

use crate::case_book::shares::Budget;
use crate::case_book::{Book, Cases};
use crate::draft_locks::DraftLocks;
use crate::identity_provider::Provider;

pub(crate) type Agent = verdict_cluster::duty::Agent<People>;
pub(crate) type Leader = verdict_cluster::duty::Leader<People>;
pub(crate) type Incoming<'a> = verdict_cluster::topic::Incoming<'a, People>;

/// The cluster, with this node's share in cases, drafts and sign-on. Cheap to clone.
#[derive(Clone)]
pub struct People {
    /// Cases read decisions, and report outcomes.
    pub(crate) records: Records,
    pub(crate) cases: Arc<Cases>,
    /// Held while the leader writes a draft, so that its writes do not conflict.
    pub(crate) drafting: Arc<DraftLocks>,
    /// The setting `flags.strict`.
    pub(crate) flags_strict: bool,
    /// The identity provider, if the settings name one.
    pub(crate) provider: Option<Arc<Provider>>,
}

impl People {
    /// Creates the handle.
    #[must_use]
    pub fn new(records: Records, provider: Option<Arc<Provider>>, settings: &Settings) -> Self {
        let book = Book::new(Budget::of_memory(settings.usable_memory_bytes()));
        Self {
            records,
            cases: Arc::new(Cases { book: Arc::new(book.into()), ..Cases::default() }),
            drafting: Arc::default(),
            flags_strict: settings.flags.strict,
            provider,
        }
    }
}

impl Feature for People {
    fn cluster(&self) -> &Cluster {
        &self.records
    }

    fn in_term(&self, term: u64) -> Self {
        Self { records: self.records.in_term(term), ..self.clone() }
    }
}

impl Deref for People {
    type Target = Cluster;

    fn deref(&self) -> &Cluster {
        self.cluster()
    }
}
