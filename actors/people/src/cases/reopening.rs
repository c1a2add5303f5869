//! The leader's handler for a reopening, and the removal of the resolution's list entries.

use verdict_actors::Handle;
use verdict_api::{Case, ReopenRequest, ReopenedCase};
use verdict_cluster::ClusterError;
use verdict_config::definition::{ListEntry, ListPatch, ListRows, ReviewLabel};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::guards::check_listing;
use verdict_consensus::{Change, Log};
use verdict_journal::DecisionId;
use verdict_rules::window::WindowFunction::{Count, Mean, Stddev, Sum};
use verdict_supervision::clock;

use super::delivery::{change_list, current_listings};
use super::requests::shown;
use super::{intake, queue_of};
use crate::People;
use crate::case_book::Book;
use crate::case_book::work::Reviewer;
use crate::errors::invalid;
use crate::leader_calls::{Answer, Asked, reply};

const REASON_CHARS_MAX: usize = 200;

/// Returns a person's reason without personal data, because it goes into the log.
pub(super) fn read_reason(field: &str, text: &str) -> Result<String, ClusterError> {
    let reason = verdict_config::personal::redact(text.trim());
    let has_valid_length = (1..=REASON_CHARS_MAX).contains(&reason.chars().count());
    if !has_valid_length || reason.contains(char::is_control) {
        return Err(invalid(format!(
            "`{field}` is one line of 1 to {REASON_CHARS_MAX} characters."
        )));
    }
    Ok(reason)
}

impl Asked<'_> {
    pub(crate) async fn reopen_case(&self) -> Answer {
        self.caller.require_reviews()?;
        let ReopenRequest { reason } = self.body()?;
        let reason = read_reason("reason", &reason)?;

        let catalogue = self.cluster.log().catalogue();
        let reopening = self.cluster.change_book(|book| {
            let resolved = self.case(book)?;
            self.check_region(&resolved.flow)?;

            if resolved.reopened.is_none() {
                intake::check_room(book)?;

                // The removal of an entry needs the same approval of the queue as its addition.
                let stored = catalogue.find(ObjectKind::Queue, &resolved.queue);
                let revision = stored.map_or(0, |object| object.revision);
                for (listing, _) in current_listings(&resolved) {
                    check_listing(&catalogue, &listing.name, revision)?;
                }
            }

            let not_undone = self.list_lasting_effects(book, &resolved);
            let queue = queue_of(&catalogue, &resolved.queue);
            let reviewer = Reviewer { name: &self.caller.name, now: clock::now() };
            let case = book.reopen(&queue, resolved, reviewer, &reason)?;
            Ok(ReopenedCase { case: shown(case), not_undone })
        });
        let reopened = reopening.await?;

        // A repeat writes the entry again, because the first attempt may have ended before it.
        self.audit(format!("case {} is reopened as case {}", self.call.key, reopened.case.id))
            .await?;
        reply(&reopened)
    }

    /// Returns the effects of a resolution that a reopening cannot take back.
    fn list_lasting_effects(&self, book: &Book, case: &Case) -> Vec<String> {
        let Some(review) = case.reviews.last() else { return Vec::new() };
        let state = self.runtime.serving();
        let has_label = review.label != ReviewLabel::Unknown;

        let readers = state.flows.values().map(|served| &served.flow);
        let functions: Vec<_> = readers
            .filter(|reader| has_label && reader.counted_label(&case.flow).is_some())
            .flat_map(|reader| reader.windows())
            .filter_map(|read| read.counts_labels().then_some(read.function))
            .collect();
        let is_reversible = |function| [Count, Sum, Mean, Stddev].contains(function);

        let members = self.cluster.log().members();
        let mut ids = case.decisions.iter().filter_map(|id| id.parse::<DecisionId>().ok());
        let has_lost_node = ids.any(|id| members.get(id.node().into()).is_none());

        let termination =
            case.unit_hash.as_ref().and_then(|unit| book.termination(unit, &case.flow));

        let effects = [
            (
                !functions.iter().all(is_reversible),
                "Windows of counts and sums drop the old label. One with a minimum, maximum, distinct \
                 count, last value or age may keep it, if the same card or other key got two labels at once.",
            ),
            (
                !functions.is_empty() && has_lost_node,
                "The node that decided was removed, so windows keep an old label that it counted.",
            ),
            (
                !functions.is_empty() && self.runtime.windows().is_backfilling(),
                "A window whose backfill is running may keep the old label.",
            ),
            (
                review.dismissed.is_some(),
                "The screening hits that the resolution dismissed stay dismissed until you take \
                 the dismissals back.",
            ),
            (
                termination.is_some_and(|last| last.reinstated.is_none()),
                "The merchant stays terminated until you reinstate it.",
            ),
        ];
        effects
            .into_iter()
            .filter(|(remains, _)| *remains)
            .map(|(_, text)| text.to_owned())
            .collect()
    }
}

/// Removes the list entries of a reopened case.
pub(super) async fn remove_list_entries(
    cluster: &People,
    runtime: &Handle,
    case: &Case,
) -> Result<(), ClusterError> {
    let Some(unit) = &case.unit_hash else { return Ok(()) };
    let of_unit = cluster.book().await?.cases_of_unit(unit, &case.flow);

    let mut result = Ok(());
    for (listing, until) in current_listings(case) {
        let catalogue = cluster.log().catalogue();
        let Some(object) = catalogue.find(ObjectKind::List, &listing.name) else { continue };
        let revision = catalogue.last_change_of(object);

        let removal = Removal { case: case.id, list: &listing.name, until, of_unit: &of_unit };
        let patch = removal.to_patch(&catalogue.rows_of(&listing.name));
        if patch.remove_rows.is_empty() {
            continue;
        }

        let body = serde_json::to_vec(&patch).unwrap_or_default();
        let change = Change::patch(listing.name.as_str(), body);
        let why = format!("reopened case {}", case.id);
        result = result.and(change_list(cluster, runtime, change, revision, why).await.map(drop));
    }
    result
}

/// The end of one listing of a reopened case.
struct Removal<'a> {
    case: u64,
    list: &'a str,
    /// The expiry that the listing gave its entries.
    until: TimestampMs,
    /// The cases of the same unit. Those that list the same value share one entry.
    of_unit: &'a [Case],
}

impl Removal<'_> {
    /// Returns whether the case has added an entry, or has extended that of another case of its unit.
    fn owns(&self, entry: &ListEntry) -> bool {
        let Some((author, _)) = entry.case() else { return false };
        let is_of_unit = self.of_unit.iter().any(|other| other.id == author);
        author == self.case || (is_of_unit && entry.expires == Some(self.until))
    }

    /// Returns the entry as the longest listing of another resolution needs it, if there is one.
    fn pass_on(&self, entry: ListEntry) -> Option<ListEntry> {
        let is_of_field = entry.listed_unit().is_some();
        let mut heirs = Vec::new();
        for other in
            self.of_unit.iter().filter(|other| other.sequence.is_some() && other.reopened.is_none())
        {
            for (listing, until) in current_listings(other) {
                if listing.name == self.list && listing.fields.is_empty() != is_of_field {
                    heirs.push((until, other));
                }
            }
        }

        let (until, heir) = heirs.into_iter().max_by_key(|(until, _)| *until)?;
        let review = heir.reviews.last()?;
        let comment = ListEntry::comment_of_case(heir.id, &review.lease.reviewer, &review.reason);
        Some(ListEntry { expires: Some(until), comment: Some(comment), ..entry })
    }

    fn to_patch(&self, rows: &ListRows) -> ListPatch {
        let mut patch = ListPatch::default();
        for row in rows.iter().filter(|row| row.removed.is_none() && row.comment.is_some()) {
            let entry = row.to_entry();
            if self.owns(&entry) {
                patch.remove_rows.push(row.id);
                patch.add.extend(self.pass_on(entry));
            }
        }
        patch
    }
}
