//! The view of a unit, gathered from every journal of the cluster.
//!
//! It takes two rounds. The first reads a page of the unit's records. The second looks for other units
//! with the indexed values of that page.

mod reading;

use std::collections::BTreeSet;

use futures::future::{join_all, try_join_all};
use serde::{Deserialize, Serialize};
use verdict_actors::backtests::Grant;
use verdict_actors::{Handle, RuntimeError};
use verdict_api::{SharedValue, UNIT_RECORDS_MAX, UnitView};
use verdict_cluster::journals::{Source, Sources, sources};
use verdict_cluster::keys::Caller;
use verdict_cluster::reading::open_journal;
use verdict_cluster::topic::{Senders, Topic};
use verdict_cluster::{ClusterError, Feature, holds};
use verdict_config::definition::allows_region;
use verdict_journal::Rank;

use crate::Records;
use crate::handle::Incoming;
use reading::{Link, Part, Reader, Sharing, WINDOWS_MAX};

/// The most indexed values of a page for which other units are looked up.
const VALUES_MAX: usize = 20;
/// The most other units of one value.
const LINKED_MAX: usize = 50;

/// A question about a unit, with the order that permits it.
#[derive(Serialize, Deserialize)]
pub(crate) struct UnitRequest {
    sealed: Vec<u8>,
    unit: String,
    question: Question,
}

#[derive(Serialize, Deserialize)]
enum Question {
    Records {
        cursor: Option<String>,
        limit: usize,
    },
    /// Fields with their values.
    Sharing(Vec<(String, String)>),
}

/// The response of one journal. It has the member that the question asks for.
#[derive(Default, Serialize, Deserialize)]
pub(crate) struct UnitResponse {
    #[serde(with = "verdict_cluster::wire::as_json")]
    part: Part,
    #[serde(with = "verdict_cluster::wire::as_json")]
    sharing: Vec<Sharing>,
}

impl Topic for UnitRequest {
    type Feature = Records;
    const NAME: &'static str = "units";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = UnitResponse;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<UnitResponse, ClusterError> {
        let grant = incoming.cluster.read_grant(incoming.from, &self.sealed)?;
        self.answer(incoming.runtime, &grant, incoming.from).await
    }
}

impl UnitRequest {
    async fn answer(
        &self,
        runtime: &Handle,
        grant: &Grant,
        receiver: u64,
    ) -> Result<UnitResponse, ClusterError> {
        let reader = || Reader::new(runtime, grant, receiver);
        let mut response = UnitResponse::default();
        match &self.question {
            Question::Records { cursor, limit } => {
                let limit = (*limit).clamp(1, UNIT_RECORDS_MAX as usize);
                response.part = reader()?.read(&self.unit, cursor.clone(), limit).await?;
            }
            Question::Sharing(values) => {
                let mut finding = Vec::new();
                for value in values.iter().take(VALUES_MAX) {
                    finding.push(reader()?.sharing(&self.unit, value));
                }
                response.sharing = try_join_all(finding).await?;
            }
        }
        Ok(response)
    }
}

/// The parts of one request for a view.
struct Inquiry<'a> {
    cluster: Option<&'a Records>,
    runtime: &'a Handle,
    grant: Grant,
    /// Without an order, the view still has this node's records.
    sealed: Result<Vec<u8>, ClusterError>,
    unit: &'a str,
}

/// Does what [`read_view`] does for an investigation, which needs the linked units.
///
/// # Errors
/// Those of [`read_view`].
pub async fn view(
    cluster: Option<&Records>,
    runtime: &Handle,
    caller: &Caller,
    unit: &str,
    page: (Option<String>, usize),
) -> Result<UnitView, ClusterError> {
    read_view(cluster, runtime, caller, unit, page, true).await
}

/// Returns a page of all that the cluster keeps of a unit, as far as the caller may see it here.
///
/// # Errors
/// An invalid cursor, or a cluster without a key for units.
pub async fn read_view(
    cluster: Option<&Records>,
    runtime: &Handle,
    caller: &Caller,
    unit: &str,
    (cursor, limit): (Option<String>, usize),
    with_linked: bool,
) -> Result<UnitView, ClusterError> {
    cursor.as_deref().map(str::parse::<Rank>).transpose().map_err(RuntimeError::from)?;
    let unit_hash = holds::unit_hash(runtime, unit)?;
    let sources = sources(cluster.map(Feature::cluster), runtime).await;
    let lost = cluster.map(|cluster| cluster.nodes_with_losses(&sources, None, None));
    let Sources { found, silent, uncovered: mut missing } = sources;
    missing.extend(lost.into_iter().flatten());
    let sealed = match cluster.filter(|own| found.iter().any(|it| it.member != own.node_id())) {
        Some(cluster) => cluster.order_records(runtime, caller).await,
        None => Ok(Vec::new()),
    };
    let inquiry = Inquiry { cluster, runtime, grant: caller.grant(), sealed, unit };
    let mut view =
        UnitView { unit: unit.to_owned(), unit_hash, silent, missing, ..UnitView::default() };
    let question = || Question::Records { cursor: cursor.clone(), limit };
    let responses = join_all(found.iter().map(|source| inquiry.ask(*source, question()))).await;
    let (mut parts, mut reached) = (Vec::new(), Vec::new());
    for (source, response) in found.into_iter().zip(responses) {
        match response {
            Ok(response) => {
                parts.push(response.part);
                reached.push(source);
            }
            Err(error) => {
                view.silent.push(source.member);
                view.missing.push(source.owner);
                view.notes.push(format!("Node {} failed: {error}", source.member));
            }
        }
    }
    let links = merge(&mut view, parts, limit);
    if with_linked {
        view.linked = inquiry.find_linked(&reached, links).await;
    }
    if !caller.is_limited() || !view.decisions.is_empty() {
        view.hold = holds::list(runtime, &runtime.log().catalogue(), Some(&view.unit_hash)).pop();
    }
    for members in [&mut view.silent, &mut view.missing] {
        members.sort_unstable();
        members.dedup();
    }
    Ok(view)
}

impl Inquiry<'_> {
    async fn ask(&self, source: Source, question: Question) -> Result<UnitResponse, ClusterError> {
        let request = UnitRequest { sealed: Vec::new(), unit: self.unit.to_owned(), question };
        if let Some(cluster) = self.cluster.filter(|cluster| cluster.node_id() != source.member) {
            let request = UnitRequest { sealed: self.sealed.clone()?, ..request };
            return cluster.request_at(source, &request).await;
        }
        let runtime =
            open_journal(self.cluster.map(Feature::cluster), self.runtime, source.journal).await?;
        request.answer(&runtime, &self.grant, source.member).await
    }

    /// Returns the values that other units have, or may have where a journal was not searched.
    async fn find_linked(&self, sources: &[Source], links: Vec<Link>) -> Vec<SharedValue> {
        let placement = self.cluster.map(|cluster| cluster.placement());
        let ask = |source: &Source| {
            let region = placement.as_ref().and_then(|it| it.region_of(source.member));
            // The question reveals the value, so it stays within the regions of its flow.
            let may_ask = |link: &Link| region.is_none_or(|it| allows_region(&link.regions, it));
            let asked = links.iter().enumerate().filter(|(_, link)| may_ask(link));
            let (positions, values): (Vec<usize>, Vec<_>) = asked
                .map(|(position, link)| (position, (link.shown.field.clone(), link.text.clone())))
                .unzip();
            let asking = (!values.is_empty()).then(|| self.ask(*source, Question::Sharing(values)));
            async move { Some((positions, asking?.await)) }
        };
        let asking: Vec<_> = sources.iter().map(ask).collect();
        let responses = join_all(asking).await;
        let without_units =
            |link: Link| SharedValue { shared: link.shown, units: Vec::new(), more: false };
        let mut linked: Vec<SharedValue> = links.into_iter().map(without_units).collect();
        for (positions, response) in responses.into_iter().flatten() {
            let mut found = response.map(|it| it.sharing).unwrap_or_default().into_iter();
            for position in positions {
                let Some(value) = linked.get_mut(position) else { continue };
                let (units, has_more) = found.next().unwrap_or((Vec::new(), true));
                value.units.extend(units);
                value.more |= has_more;
            }
        }
        for value in &mut linked {
            let mut seen = BTreeSet::new();
            value.units.sort_by_key(|unit| std::cmp::Reverse(unit.at));
            value.units.retain(|unit| seen.insert(unit.unit_hash.clone()));
            value.more |= value.units.len() > LINKED_MAX;
            value.units.truncate(LINKED_MAX);
        }
        linked.retain(|value| value.more || !value.units.is_empty());
        linked
    }
}

/// Fills a view with the newest `limit` records of all parts. Returns their indexed values.
fn merge(view: &mut UnitView, parts: Vec<Part>, limit: usize) -> Vec<Link> {
    let (mut entries, mut seen, mut notes) = (Vec::new(), None, BTreeSet::new());
    for part in parts {
        entries.extend(part.entries);
        view.outcomes.extend(part.outcomes);
        notes.extend(part.notes);
        seen = seen.max(part.next);
    }
    entries.sort_by_key(|(rank, _)| std::cmp::Reverse(*rank));
    // The page ends where one part does, because older records of that journal are still unread.
    let last = entries.get(limit.saturating_sub(1)).filter(|_| entries.len() > limit);
    let next = seen.max(last.map(|(rank, _)| *rank));
    view.next = next.map(|rank| rank.to_string());
    let mut links = Vec::new();
    for (_, entry) in entries.into_iter().filter(|(rank, _)| Some(*rank) >= next) {
        view.decisions.extend(entry.decision);
        view.unreadable.extend(entry.unreadable);
        view.outcomes.extend(entry.outcomes);
        view.exposures.extend(entry.exposures);
        view.windows.extend(entry.windows);
        links.extend(entry.links);
    }
    let (mut outcomes, mut windows, mut values) =
        (BTreeSet::new(), BTreeSet::new(), BTreeSet::new());
    view.outcomes.retain(|it| outcomes.insert((it.id.clone(), it.decision_id.clone())));
    view.outcomes.sort_by_key(|it| std::cmp::Reverse(it.at));
    view.windows
        .retain(|it| windows.insert((it.flow.clone(), it.window.clone(), it.key.hash.clone())));
    links.retain(|it| values.insert((it.shown.field.clone(), it.shown.hash.clone())));
    let cuts =
        [(view.windows.len(), WINDOWS_MAX, "windows"), (links.len(), VALUES_MAX, "indexed values")];
    for (_, most, what) in cuts.into_iter().filter(|(count, most, _)| count > most) {
        notes.insert(format!(
            "Only the newest {most} {what} were read: pages with a lower `limit` have the others."
        ));
    }
    view.windows.truncate(WINDOWS_MAX);
    links.truncate(VALUES_MAX);
    view.notes.extend(notes);
    links
}

#[cfg(test)]
mod tests {
    use verdict_api::UnreadableRecord;
    use verdict_journal::Place;

    use super::reading::Entry;
    use super::*;

    #[test]
    fn a_page_skips_no_record_of_a_journal_that_has_more() {
        let rank = |at_ms| Rank { at_ms, node: 1, place: Place::default() };
        let part = |times: &[i64], next: Option<i64>| {
            let entry = |at_ms: &i64| {
                let (code, detail) = Default::default();
                let record = UnreadableRecord { decision_id: at_ms.to_string(), code, detail };
                (rank(*at_ms), Entry { unreadable: Some(record), ..Entry::default() })
            };
            Part {
                entries: times.iter().map(entry).collect(),
                next: next.map(rank),
                ..Part::default()
            }
        };
        let check = |seen: Option<i64>, limit, expected: &str, next: Option<i64>| {
            let mut view = UnitView::default();
            merge(&mut view, vec![part(&[8, 2], None), part(&[9, 5], seen)], limit);
            let ids: String = view.unreadable.iter().map(|it| it.decision_id.as_str()).collect();
            assert_eq!((ids.as_str(), view.next), (expected, next.map(|it| rank(it).to_string())));
        };
        check(None, 4, "9852", None);
        check(None, 2, "98", Some(8));
        check(Some(5), 4, "985", Some(5));
    }
}
