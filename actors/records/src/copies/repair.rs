//! The duty that repairs this node's journals from their copies and the archive, and names as lost what
//! neither has.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_cluster::journals::listings;
use verdict_config::Code;
use verdict_consensus::Log;
use verdict_journal::{Journal, JournalId, JournalPart, JournalRole, RepairSource};
use verdict_store::{Store, StoreError, journal_object};

use super::upkeep::{CONTACT_MAX, keepers};
use super::{Action, CopyRequest, CopyResponse, blocking};
use crate::handle::Agent;
use crate::losses::Loss;

/// The interval in which the duty looks for files that are gone.
const PRESENCE_INTERVAL: Duration = Duration::from_secs(10);
/// That check lists every file, so it waits one more interval for each so many segments.
const SEGMENTS_PER_INTERVAL: usize = 500;
/// The pause after a repair that has failed. It doubles up to a limit.
const RETRY_MIN: Duration = Duration::from_secs(1);
const RETRY_MAX: Duration = Duration::from_secs(16);
/// The time for which repairs fail before an alert fires.
const ALERT_AFTER: Duration = Duration::from_secs(5);
/// The most bytes that are fetched of one file.
const FILE_BYTES_MAX: u64 = 2 << 30;

pub(crate) struct RepairJournals {
    listed_at: Instant,
    /// For each journal whose repair has failed: since when, and the time of the next attempt.
    failures: BTreeMap<JournalId, (Instant, Instant)>,
}

/// A copy or the archive, with the names of its files.
struct Supplier {
    /// The holder; `None` for the archive.
    member: Option<u64>,
    source: RepairSource,
    names: Vec<String>,
}

impl Duty for RepairJournals {
    type Feature = crate::Records;
    const NAME: &'static str = "repair";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self { listed_at: Instant::now(), failures: BTreeMap::new() }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let detected = self.detect(agent).await;
        let journals = agent.runtime.journals();
        for journal in journals.owned() {
            let (id, failure) = (journal.id(), self.failures.get(&journal.id()).copied());
            if failure.is_some_and(|(_, next_at)| next_at > Instant::now()) {
                continue;
            }
            let Err(error) = repair(agent, &journal).await else {
                self.failures.remove(&id);
                continue;
            };
            let since = failure.map_or_else(Instant::now, |(since, _)| since);
            let pause = since.elapsed().clamp(RETRY_MIN, RETRY_MAX);
            self.failures.insert(id, (since, Instant::now() + pause));
            let part = journal.corrupted_parts().into_iter().next();
            if let Some(part) = part.filter(|_| since.elapsed() > ALERT_AFTER) {
                let text = format!(
                    "the journal {id} waits for a repair ({part}), because {error}: start the \
                     members that are away, and check the archive and the disk"
                );
                journals.set_trouble("journal_corrupted", Some(text));
            }
        }
        if self.failures.is_empty() {
            journals.set_trouble("journal_corrupted", None);
        }
        detected.map(|()| Next::Period)
    }
}

impl RepairJournals {
    /// Checks what readers have found corrupted, and at times that no file is gone.
    async fn detect(&mut self, agent: &Agent) -> Result<(), ClusterError> {
        let (owned, copies) = (agent.runtime.journals().owned(), agent.runtime.journals().copies());
        let segments: usize = owned.iter().map(Journal::segment_count).sum();
        let interval = PRESENCE_INTERVAL * (1 + segments / SEGMENTS_PER_INTERVAL) as u32;
        let lists = self.listed_at.elapsed() >= interval;
        if lists {
            self.listed_at = Instant::now();
        } else if !owned.iter().any(Journal::has_suspects) {
            return Ok(());
        }
        blocking(move || {
            let mut result = Ok(());
            for journal in &owned {
                result = result.and(journal.check_suspects());
                if lists {
                    result = result.and(journal.check_presence());
                }
            }
            for copy in copies.list().iter().filter(|_| lists) {
                // The copy may have left meanwhile.
                let _ = copies.check_presence(copy);
            }
            Ok(result?)
        })
        .await
    }
}

/// Repairs the corrupted parts of a journal. A part is lost only if every member and the archive have
/// responded without it.
async fn repair(agent: &Agent, journal: &Journal) -> Result<(), ClusterError> {
    let mut parts = journal.corrupted_parts();
    if parts.is_empty() {
        return Ok(());
    }
    let (suppliers, mut doubt) = list_copies(agent, journal).await;
    for supplier in &suppliers {
        doubt = doubt.and(repair_from(agent, journal, supplier, &mut parts).await);
    }
    if let Some(store) = agent.runtime.journals().store().filter(|_| !parts.is_empty()) {
        doubt = doubt.and(match list_archive(store, journal.id()).await {
            Ok(archive) => repair_from(agent, journal, &archive, &mut parts).await,
            Err(error) => Err(error),
        });
    }
    let mut result = Ok(());
    for part in parts {
        if finish(journal, &part).await? {
            continue;
        }
        if doubt.is_err() {
            result = doubt.clone();
            continue;
        }
        let cause = "its file is corrupted or gone, and no copy and no archive has an intact one";
        let (since, until) = journal.period_of(&part);
        let loss = Loss { since, until, ..Loss::new(journal.id(), part.to_string(), cause) };
        agent.cluster.report_loss(loss).await?;
        tracing::error!(id = %journal.id(), %part, "a part of a journal cannot be repaired");
        let journal = journal.clone();
        blocking(move || Ok(journal.give_up(&part)?)).await?;
    }
    result
}

async fn finish(journal: &Journal, part: &JournalPart) -> Result<bool, ClusterError> {
    let (journal, part) = (journal.clone(), part.clone());
    blocking(move || Ok(journal.finish_repair(&part)?)).await
}

/// Returns the copies of a journal, the most advanced first, and the reason why there may be others.
async fn list_copies(
    agent: &Agent,
    journal: &Journal,
) -> (Vec<Supplier>, Result<(), ClusterError>) {
    let Agent { cluster, runtime, .. } = agent;
    let unsure = |detail: String| Err(ClusterError::new(Code::PeerUnreachable, detail, true));
    let listings = listings(Some(cluster), runtime).await;
    let mut doubt = match listings.iter().find(|(_, listing)| listing.is_none()) {
        Some((member, _)) => unsure(format!("node {member} does not respond")),
        None if cluster.log().time_since_contact() > CONTACT_MAX => {
            unsure("this node is out of touch with its cluster".to_owned())
        }
        None => Ok(()),
    };
    let mut holders = keepers(&listings, journal.id());
    holders.retain(|(_, info)| info.role == JournalRole::Copy);
    holders.sort_by_key(|(_, info)| std::cmp::Reverse(info.end));
    let mut suppliers = Vec::new();
    for (member, info) in holders {
        let whole_before = if info.is_complete { info.end.segment() } else { 0 };
        let request = CopyRequest { journal: journal.id(), action: Action::Files };
        match cluster.request(member, &request).await {
            Ok(CopyResponse::Holdings(holdings)) => suppliers.push(Supplier {
                member: Some(member),
                source: RepairSource::Copy { whole_before },
                names: holdings.into_names(),
            }),
            Ok(_) => doubt = Err(ClusterError::unexpected_response()),
            Err(error) => doubt = Err(error),
        }
    }
    (suppliers, doubt)
}

/// Runs a request to the store. An absent object gives the default.
async fn ask_store<T: Default + Send + 'static>(
    store: &Store,
    request: impl FnOnce(&Store) -> Result<T, StoreError> + Send + 'static,
) -> Result<T, ClusterError> {
    let store = store.clone();
    match blocking(move || Ok(request(&store))).await? {
        Ok(response) => Ok(response),
        Err(StoreError::Absent(_)) => Ok(T::default()),
        Err(error) => Err(ClusterError::new(Code::StorageFailed, error.to_string(), true)),
    }
}

async fn list_archive(store: &Store, id: JournalId) -> Result<Supplier, ClusterError> {
    let objects = ask_store(store, move |store| store.list(&journal_object(id, ""))).await?;
    let prefix = journal_object(id, "");
    let names = objects.iter().filter_map(|object| object.name.strip_prefix(&prefix));
    let names = names.map(str::to_owned).collect();
    Ok(Supplier { member: None, source: RepairSource::Archive, names })
}

/// Takes the parts out of `parts` that a supplier repairs.
async fn repair_from(
    agent: &Agent,
    journal: &Journal,
    supplier: &Supplier,
    parts: &mut Vec<JournalPart>,
) -> Result<(), ClusterError> {
    for part in parts.clone() {
        for name in part.sources(&supplier.names) {
            restore(agent, journal, supplier, &part, name).await?;
            if finish(journal, &part).await? {
                tracing::info!(id = %journal.id(), %part, "a part of a journal is repaired");
                metrics::counter!("verdict_journal_repaired_total").increment(1);
                parts.retain(|other| *other != part);
                break;
            }
        }
    }
    Ok(())
}

/// Applies the erasures that a member's copy has, before that copy is set aside. An old snapshot of a
/// disk would otherwise bring erased units back.
pub(super) async fn take_erasures(
    agent: &Agent,
    member: u64,
    journal: &Journal,
) -> Result<(), ClusterError> {
    let source = RepairSource::Copy { whole_before: 0 };
    let supplier = Supplier { member: Some(member), source, names: Vec::new() };
    for (part, name) in JournalPart::of_erasures() {
        restore(agent, journal, &supplier, &part, name.to_owned()).await?;
    }
    Ok(())
}

/// Fetches a file, and gives it to the journal.
async fn restore(
    agent: &Agent,
    journal: &Journal,
    supplier: &Supplier,
    part: &JournalPart,
    name: String,
) -> Result<(), ClusterError> {
    let (id, source, mut bytes) = (journal.id(), supplier.source, Vec::new());
    if let Some(member) = supplier.member {
        let mut offset = 0;
        while offset < FILE_BYTES_MAX {
            let action = Action::Fetch { name: name.clone(), offset };
            let request = CopyRequest { journal: id, action };
            let CopyResponse::Piece(piece) = agent.cluster.request(member, &request).await? else {
                return Err(ClusterError::unexpected_response());
            };
            let (start, piece) = (offset, piece.into_bytes());
            offset += piece.len() as u64;
            if piece.is_empty() {
                break;
            } else if *part == JournalPart::UnitKeys {
                let journal = journal.clone();
                blocking(move || Ok(journal.restore_keys(start, &piece)?)).await?;
            } else {
                bytes.extend(piece);
            }
        }
    } else if let Some(store) = agent.runtime.journals().store() {
        let object = journal_object(id, &name);
        bytes = ask_store(store, move |store| store.get(&object, None)).await?;
    }
    if bytes.is_empty() {
        return Ok(());
    }
    let journal = journal.clone();
    blocking(move || Ok(journal.restore(&name, &bytes, source)?)).await
}
