//! The duty that ends the marks of windows by the list of losses: no loss, no mark, and an accepted
//! loss ends its mark. For a mark that no loss explains, it names one.

use std::time::{Duration, Instant};

use verdict_actors::{Handle, LostEvents, OpenHandover};
use verdict_cluster::ClusterError;
use verdict_cluster::duty::{Duty, DutyResult, Next};
use verdict_cluster::journals::{Sources, sources};
use verdict_cluster::windows::exchange::flows_of_region;
use verdict_config::TimestampMs;
use verdict_consensus::Log;
use verdict_journal::{JournalId, JournalRole};
use verdict_windows::lag::Departure;

use super::ledger::Entry;
use super::regions::mark_restored;
use super::second_owners::{is_recovered, mark_recovered};
use super::{Loss, LossKind};
use crate::Records;
use crate::handle::Agent;

/// The time between two runs while no mark waits for its end.
const IDLE_PERIOD: Duration = Duration::from_secs(5);
/// The time in which an heir announces its backfill.
const ANNOUNCING_TIME: Duration = Duration::from_secs(1);
/// The time in which other duties and members name the loss behind a mark, and do so more exactly.
const NAMING_WAIT: Duration = Duration::from_secs(15);
/// The largest difference between the times at which two nodes note the same event.
const SAME_EVENT_MS: i64 = 60_000;
/// The longest time between a start that lacks events and the report of their loss.
const NAMING_MS_MAX: i64 = 3_600_000;

/// The next step for the events that a node's state folder has lost until a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum MarkStep {
    Wait,
    /// No loss explains the mark, so no operator could end it.
    Name(i64),
    End(i64),
}

#[derive(Default)]
pub(crate) struct FollowLosses {
    /// The inheritances that waited for no acceptance, at the last run.
    waiting: Vec<OpenHandover>,
    /// The time since which every journal has an owner, with these members removed.
    owned_since: Option<Instant>,
}

impl Duty for FollowLosses {
    type Feature = Records;
    const NAME: &'static str = "window_losses";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let Agent { cluster, runtime, .. } = agent;
        let owned_since = self.owned_since.take();

        let losses = cluster.ledger().entries;
        let awaited = mark_windows(cluster, runtime, &losses).await?;
        let awaits_counts = !awaited.is_empty();
        for loss in awaited {
            cluster.report_loss(loss).await?;
        }

        let Some(lost) = runtime.windows().review_losses(accepted_damage(&losses)).await? else {
            return Ok(Next::Period);
        };

        let step = if awaits_counts {
            MarkStep::Wait
        } else {
            next_step(&losses, cluster.node_id(), lost)
        };

        let peers = runtime.windows().window_peers();
        let mut waiting = runtime.windows().open_handovers().await?;
        waiting.retain(|open| !open.is_adopted || !has_open_loss(&losses, &open.gone));
        if waiting.is_empty() && step == MarkStep::Wait {
            let is_any_open = losses.iter().any(Entry::is_open);
            return Ok(if is_any_open { Next::Period } else { Next::After(IDLE_PERIOD) });
        }

        let sources = sources(Some(cluster), runtime).await;
        if !has_all_owners(cluster, &sources) {
            return Ok(Next::Period);
        }

        // An heir names a loss before it inherits, and announces its backfill afterwards. So only a
        // later run acts, with a newer log and newer batches.
        let since = owned_since.filter(|_| waiting == self.waiting).unwrap_or_else(Instant::now);
        self.owned_since = Some(since);
        self.waiting = waiting;
        let announced = since + ANNOUNCING_TIME;
        let is_current = announced.elapsed() > cluster.log().time_since_contact()
            && peers.roster().iter().all(|peer| peers.complete_at(peer.node_id) > Some(announced))
            && cluster.ledger().entries.len() == losses.len();
        if !is_current {
            return Ok(Next::Period);
        }

        let may_name = peers.roster().is_empty() || since.elapsed() >= NAMING_WAIT;
        match step {
            MarkStep::End(until_ms) => runtime.windows().accept_lost_events(until_ms).await?,
            MarkStep::Name(until_ms) if may_name => {
                let journal = runtime.journals().current().id();
                cluster.report_loss(loss_of_counts(journal, TimestampMs(until_ms))).await?;
            }
            MarkStep::Name(_) | MarkStep::Wait => {}
        }
        for OpenHandover { gone, is_adopted } in std::mem::take(&mut self.waiting) {
            if is_adopted {
                runtime.windows().settle(gone.node_id).await?;
            } else if choose_heir(agent, &sources, &gone) == Some(cluster.node_id()) {
                runtime.windows().adopt(gone).await?;
            }
        }
        Ok(Next::Period)
    }
}

/// Sets the marks that follow from the list of losses, before the node's first decision.
pub async fn mark_windows_at_start(cluster: &Records, runtime: &Handle) {
    let losses = cluster.ledger().entries;
    match mark_windows(cluster, runtime, &losses).await {
        Ok(awaited) if awaited.is_empty() => {}
        Ok(awaited) => tracing::warn!(
            journals = awaited.len(),
            "this node starts without some window counts: see `verdict admin losses`"
        ),
        Err(error) => {
            tracing::warn!(%error, "the windows cannot be marked yet: a duty tries again");
        }
    }
}

/// Sets the marks of restores and recovered journals. Returns the open losses to report.
async fn mark_windows(
    cluster: &Records,
    runtime: &Handle,
    losses: &[Entry],
) -> Result<Vec<Loss>, ClusterError> {
    mark_recovered(runtime, losses).await?;
    mark_restored(cluster, runtime, losses).await
}

/// Returns whether all members respond, and each journal has an owner or is named as lost.
fn has_all_owners(cluster: &Records, sources: &Sources) -> bool {
    let is_found = |id: &JournalId| sources.found.iter().any(|source| source.journal == *id);

    sources.silent.is_empty()
        && sources.found.iter().all(|source| source.role != JournalRole::Copy && source.is_complete)
        && cluster.ledger().journals.iter().all(is_found)
}

/// Chooses the heir of counts for which no member has all journals. The owner of the removed member's
/// own journal comes first, and then the oldest member that serves its flows.
fn choose_heir(
    Agent { cluster, runtime, .. }: &Agent,
    sources: &Sources,
    gone: &Departure,
) -> Option<u64> {
    let written =
        sources.found.iter().filter(|source| u64::from(source.journal.node()) == gone.node_id);
    if let Some(owner) = written.map(|source| source.member).min() {
        return Some(owner);
    }

    let placement = cluster.placement();
    let ranks = placement.members().iter().map(|member| {
        let served = flows_of_region(runtime, &member.region);
        (gone.flows.keys().filter(|flow| !served.contains(*flow)).count(), member.node_id)
    });
    ranks.min().map(|(_, node_id)| node_id)
}

fn is_found_at(entry: &Entry, at_ms: i64) -> bool {
    entry.found_at.0.abs_diff(at_ms) <= SAME_EVENT_MS.unsigned_abs()
}

/// Returns whether records of a removed member are an open loss, or a journal that it may have inherited.
fn has_open_loss(losses: &[Entry], gone: &Departure) -> bool {
    losses.iter().filter(|entry| entry.is_open()).any(|entry| {
        entry.loss.node == gone.node_id
            || (entry.loss.is_certain && is_found_at(entry, gone.removed_at.0))
    })
}

/// Returns the journals whose losses are all accepted, with the times of the certain ones.
fn accepted_damage(losses: &[Entry]) -> Vec<(JournalId, TimestampMs)> {
    let accepted = losses.iter().filter(|entry| {
        entry.loss.is_certain
            && !losses
                .iter()
                .any(|other| other.is_open() && other.loss.journal == entry.loss.journal)
    });
    accepted.filter_map(|entry| Some((entry.loss.journal?, entry.found_at))).collect()
}

fn loss_of_counts(journal: JournalId, until: TimestampMs) -> Loss {
    let cause =
        "its state folder was copied or damaged. If you only moved a stopped node, nothing is lost";
    let loss = Loss::new(journal, format!("window counts until {until}"), cause);
    Loss { kind: LossKind::Counts, is_certain: false, until: Some(until), ..loss }
}

fn next_step(losses: &[Entry], node_id: u64, lost: LostEvents) -> MarkStep {
    // `restore` and `recover` name their losses without a journal, at any time before the first start.
    let is_of_new_cluster =
        |entry: &Entry| entry.loss.journal.is_none() && Some(entry.found_at.0) > lost.accepted_ms;
    let Some(until_ms) = lost.until_ms else {
        // Such a loss must not end the mark of a later event.
        return losses
            .iter()
            .filter(|entry| is_of_new_cluster(entry))
            .map(|entry| entry.found_at.0)
            .max()
            .map_or(MarkStep::Wait, MarkStep::End);
    };

    if losses.iter().any(|entry| is_recovered(entry) && entry.is_open()) {
        return MarkStep::Wait;
    }
    if losses
        .iter()
        .any(|entry| is_recovered(entry) && entry.loss.until == Some(TimestampMs(until_ms)))
    {
        // A node has one mark, so this one may have replaced that of an earlier loss.
        let is_hidden = |entry: &Entry| entry.loss.node == node_id || is_of_new_cluster(entry);
        let must_wait = losses.iter().any(|entry| entry.is_open() && is_hidden(entry));
        return if must_wait { MarkStep::Wait } else { MarkStep::End(until_ms) };
    }

    let is_related = |entry: &&Entry| {
        if !entry.loss.kind.is_of_records() {
            return entry.loss.node == node_id && entry.loss.until == Some(TimestampMs(until_ms));
        }

        let is_later = entry.found_at.0 >= until_ms;
        let is_own = entry.loss.node == node_id && (is_later || is_found_at(entry, until_ms));
        is_own
            || is_of_new_cluster(entry)
            || (is_later && entry.loss.is_certain && is_found_at(entry, until_ms))
    };
    let related: Vec<&Entry> = losses.iter().filter(is_related).collect();
    let is_recounted = lost.recounted_ms >= Some(until_ms.saturating_sub(SAME_EVENT_MS));

    // A much later loss is another event, whose acceptance says nothing about this one.
    let latest_ms = until_ms.saturating_add(NAMING_MS_MAX);
    let is_explained = is_recounted
        || related.iter().any(|entry| entry.loss.until.unwrap_or(entry.found_at).0 <= latest_ms);
    if is_explained && !related.into_iter().any(Entry::is_open) {
        MarkStep::End(until_ms)
    } else if !is_explained && lost.is_marked {
        MarkStep::Name(until_ms)
    } else {
        MarkStep::Wait
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_MS: i64 = 3_600_000;
    const OWN: Option<JournalId> = Some(JournalId(1));
    const OTHER: Option<JournalId> = Some(JournalId(2));

    fn accepted(node: u64, journal: Option<JournalId>, hour: i64) -> Entry {
        Entry {
            id: String::new(),
            loss: Loss { node, journal, is_certain: false, ..Loss::new(JournalId(0), "", "") },
            found_at: TimestampMs(hour * HOUR_MS),
            accepted_by: Some("alice".to_owned()),
        }
    }

    #[test]
    fn each_unexplained_mark_gets_a_loss_of_its_own() {
        let lost = |until_ms| LostEvents {
            until_ms: Some(until_ms),
            is_marked: true,
            ..LostEvents::default()
        };
        assert_eq!(next_step(&[], 1, lost(7)), MarkStep::Name(7));
        assert_eq!(next_step(&[], 1, LostEvents { is_marked: false, ..lost(7) }), MarkStep::Wait);

        let loss = loss_of_counts(JournalId(1), TimestampMs(7));
        let named = [Entry { loss, ..accepted(1, OWN, 0) }];
        assert_eq!(next_step(&named, 1, lost(7)), MarkStep::End(7));
        assert_eq!(next_step(&named, 1, lost(8)), MarkStep::Name(8));
    }

    #[test]
    fn the_mark_of_a_recovered_journal_ends_with_its_loss_on_every_node() {
        let lost = LostEvents { until_ms: Some(7), is_marked: true, ..LostEvents::default() };
        let mut recovered = accepted(9, OTHER, 0);
        recovered.loss.kind = LossKind::RecoveredCounts;
        recovered.loss.until = Some(TimestampMs(7));
        let open = Entry { accepted_by: None, ..recovered.clone() };

        assert_eq!(next_step(&[open, accepted(2, None, 0)], 1, lost), MarkStep::Wait);
        assert_eq!(next_step(&[recovered], 1, lost), MarkStep::End(7));
    }

    #[test]
    fn only_the_acceptance_of_its_own_loss_ends_a_mark() {
        let lost = LostEvents { until_ms: Some(5 * HOUR_MS), ..LostEvents::default() };
        let ends = |losses: &[Entry], lost| matches!(next_step(losses, 1, lost), MarkStep::End(_));

        assert!(!ends(&[], lost));
        assert!(!ends(&[accepted(1, OWN, 50)], lost));
        assert!(ends(&[accepted(1, OWN, 5)], lost));
        assert!(!ends(&[accepted(1, OWN, 2), accepted(2, OTHER, 6)], lost));

        let open = Entry { accepted_by: None, ..accepted(3, None, 1) };
        assert!(ends(&[accepted(2, None, 1)], lost));
        assert!(!ends(&[accepted(2, None, 1), open], lost));
        assert!(!ends(&[accepted(2, None, 1)], LostEvents { accepted_ms: Some(HOUR_MS), ..lost }));
    }
}
