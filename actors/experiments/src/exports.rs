//! Export of an experiment's exposures and outcomes from the journals of the cluster.
//!
//! A page comes from one journal. Its cursor has the whole state, so any node can serve the next page.

use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use verdict_actors::serving::ServingState;
use verdict_actors::{EventPage, EventQuery, Handle};
use verdict_api::{EXPORT_LINES_MAX, ExportGap, ExportPage, ExportParameters, GapReason};
use verdict_cluster::keys::Caller;
use verdict_cluster::order_format::Order;
use verdict_cluster::orders::{invalid_proof, with_local_times};
use verdict_cluster::reading::{AskPart, Part, has_records_of, open_journal};
use verdict_cluster::topic::{Senders, Topic};
use verdict_cluster::{ClusterError, Feature};
use verdict_config::definition::{MembershipAudit, MembershipState};
use verdict_config::{Code, ObjectKind, TimestampMs};
use verdict_consensus::{Catalogue, HistoryQuery, Log, Proof};
use verdict_experiments::design::Design;
use verdict_journal::{EventCursor, JournalError, JournalId, JournalRole};

use crate::Experiments;
use crate::handle::Incoming;

/// Maximum wait of a node for the revision of the node that asks.
const REVISION_TIMEOUT: Duration = Duration::from_secs(2);
/// Lines of a page if the client names no limit.
const LINES_DEFAULT: u64 = 1_000;

/// The start of a page.
#[derive(Debug, Clone, Copy)]
struct Position {
    /// The key of the journal. Journals are read in the order of their keys.
    key: u64,
    query: EventQuery,
}

impl Position {
    fn read(parameters: &ExportParameters, first_key: u64) -> Result<Self, ClusterError> {
        let limit = parameters.limit.unwrap_or(LINES_DEFAULT) as usize;
        if let Some(text) = &parameters.cursor {
            let invalid =
                || ClusterError::new(Code::RequestInvalid, JournalError::Cursor.to_string(), false);
            return Self::parse(text, limit).ok_or_else(invalid);
        }
        // The end is exclusive, and must include what was acknowledged in this millisecond.
        let latest = verdict_supervision::clock::now().0.saturating_add(1);
        let query = EventQuery {
            since_ms: parameters.since.map_or(0, |since| since.0),
            until_ms: parameters.until.map_or(latest, |until| until.0.min(latest)),
            cursor: EventCursor::default(),
            limit,
        };
        Ok(Self { key: first_key, query })
    }

    fn parse(text: &str, limit: usize) -> Option<Self> {
        let parts: Vec<&str> = text.splitn(5, '.').collect();
        let [since, until, key, segment, offset] = parts[..] else { return None };
        let cursor = EventCursor { segment: segment.parse().ok()?, offset: offset.parse().ok()? };
        let query = EventQuery {
            since_ms: since.parse().ok()?,
            until_ms: until.parse().ok()?,
            cursor,
            limit,
        };
        Some(Self { key: key.parse().ok()?, query })
    }

    /// Returns the cursor of another page of the same export.
    fn cursor_at(&self, key: u64, cursor: EventCursor) -> String {
        let EventQuery { since_ms, until_ms, .. } = self.query;
        format!("{since_ms}.{until_ms}.{key}.{}.{}", cursor.segment, cursor.offset)
    }

    /// Builds the page from the response for its journal. `keys` are all journals of the export.
    fn page(&self, response: Result<EventPage, ClusterError>, keys: &[u64]) -> ExportPage {
        let (node_id, mut gaps) = (u64::from(JournalId(self.key).node()), Vec::new());
        let mut add_gap = |reason, detail| gaps.push(ExportGap { node_id, reason, detail });
        let page = response.unwrap_or_else(|error| {
            add_gap(GapReason::Unavailable, format!("{} {error}", error.code));
            EventPage::default()
        });
        if let Some(time) = page.retained_since {
            add_gap(
                GapReason::Retention,
                format!("retention has dropped its records before {time}"),
            );
        }
        if page.unreadable > 0 {
            let detail = format!("its journal is corrupted in {} places", page.unreadable);
            add_gap(GapReason::Corrupted, detail);
        }
        let next_key = keys.iter().filter(|other| **other > self.key).min();
        let next = match page.next {
            Some(cursor) => Some(self.cursor_at(self.key, cursor)),
            None => next_key.map(|next| self.cursor_at(*next, EventCursor::default())),
        };
        // The next export must not begin earlier than this one, even if this node's clock is behind.
        let until = TimestampMs(self.query.until_ms.max(self.query.since_ms));
        ExportPage { lines: page.lines, gaps, until, next }
    }
}

/// Returns a page of an export. A node that fails is a gap of its page.
///
/// # Errors
/// The experiment or the cursor is unknown, or no voter confirms the person's permission.
pub async fn export_page(
    cluster: Option<&Experiments>,
    runtime: &Handle,
    caller: &Caller,
    parameters: &ExportParameters,
) -> Result<ExportPage, ClusterError> {
    let (state, sees_units) = (runtime.serving(), caller.role >= verdict_api::Role::Operator);
    let design = design_of(&state, &parameters.key)?;
    if let Some(cluster) = cluster {
        runtime.regions().check_experiment_receiver(&design.experiment, cluster.node_id())?;
    }
    let started = design.experiment.started_at;
    let (members, parts) = match cluster {
        Some(cluster) => (cluster.member_ids(), cluster.record_parts(runtime, &[]).await),
        None => {
            let found = verdict_cluster::journals::sources(None, runtime).await.found.into_iter();
            (vec![1], found.filter(|it| it.role != JournalRole::Own).map(Part::Other).collect())
        }
    };
    // A copy is read in the place of its member, so the cursor stays valid if that member returns.
    let is_stand_in = |part: &Part| {
        let is_only = |other: &Part| other.owner() != part.owner() || other == part;
        members.contains(&part.owner()) && parts.iter().all(is_only)
    };
    let key_of = |part: &Part| if is_stand_in(part) { part.owner() } else { part.key() };
    let keys: Vec<u64> = parts.iter().map(key_of).chain(members.iter().copied()).collect();
    let position = Position::read(parameters, keys.iter().copied().min().unwrap_or(1))?;
    let Position { key, query } = position;
    let part = parts.iter().copied().find(|part| key_of(part) == key).unwrap_or(Part::Member(key));
    let response = match cluster.filter(|cluster| cluster.node_id() != part.member()) {
        None => export_here(cluster, runtime, part, (design, query), sees_units).await,
        Some(cluster) => {
            let sealed =
                cluster.order_export(runtime, caller.proof(), &parameters.key, sees_units).await?;
            let request = ExportRequest::Read { sealed, revision: state.revision, query };
            cluster.ask_part(runtime, part, request).await.and_then(|page| {
                // A cursor that does not advance would make the export endless.
                let advances = page.next.is_none_or(|next| next > query.cursor);
                advances.then_some(page).ok_or_else(ClusterError::unexpected_response)
            })
        }
    };
    let is_end = response.as_ref().is_ok_and(|page| page.next.is_none());
    let mut page = position.page(response, &keys);
    // The owner may have newer records than its copy, and the next export would skip them.
    if is_end && part.owner() != part.member() && members.contains(&part.owner()) {
        let detail = "it is away, and its copy may lack the newest records".to_owned();
        page.gaps.push(ExportGap { node_id: part.owner(), reason: GapReason::Unavailable, detail });
    }
    // The last page also knows the nodes that were removed during the export.
    if let (Some(cluster), Some(started), None) = (cluster, started, &page.next) {
        let removed = removed_since(&cluster.log().catalogue(), started.0.max(query.since_ms));
        let is_lost = |node_id| !members.contains(&node_id) && !has_records_of(&parts, node_id);
        page.gaps.extend(removed.into_iter().filter(|gap| is_lost(gap.node_id)));
    }
    Ok(page)
}

async fn export_here(
    cluster: Option<&Experiments>,
    runtime: &Handle,
    part: Part,
    (design, query): (Arc<Design>, EventQuery),
    sees_units: bool,
) -> Result<EventPage, ClusterError> {
    let opened = match part {
        Part::Member(_) => runtime.clone(),
        Part::Other(source) => {
            open_journal(cluster.map(Feature::cluster), runtime, source.journal).await?
        }
    };
    Ok(opened.experiments().export_events(design, query, sees_units).await?)
}

fn design_of(state: &ServingState, key: &str) -> Result<Arc<Design>, ClusterError> {
    state.experiments.designs.get(key).cloned().ok_or_else(|| {
        let key: String = key.chars().take(80).collect();
        let detail = format!("There is no experiment {key:?}.");
        ClusterError::new(Code::ObjectNotFound, detail, false)
    })
}

/// Returns a gap for each removed node, unless the history shows that it left before a time.
pub fn removed_since(catalogue: &Catalogue, since_ms: i64) -> Vec<ExportGap> {
    let left_earlier = |node_id| {
        let name = Some(MembershipAudit::name_of(node_id));
        let query = HistoryQuery { kind: Some(ObjectKind::Member), name, limit: 1, cursor: None };
        let entries = catalogue.history(&query).unwrap_or_default().entries;
        entries.first().is_some_and(|entry| entry.head.at.0 < since_ms)
    };
    catalogue
        .of_kind(ObjectKind::Member)
        .filter_map(|object| object.parse::<MembershipAudit>().ok())
        .filter(|audit| audit.standing == MembershipState::Removed && !left_earlier(audit.node_id))
        .map(|audit| ExportGap {
            node_id: audit.node_id,
            reason: GapReason::Removed,
            detail: "it was removed with its journal; results still count what it delivered".into(),
        })
        .collect()
}

impl Experiments {
    /// Has a voter sign the order to export an experiment for a person.
    async fn order_export(
        &self,
        runtime: &Handle,
        proof: Option<&Proof>,
        key: &str,
        sees_units: bool,
    ) -> Result<Vec<u8>, ClusterError> {
        let (key, reader) = (key.to_owned(), self.node_id());
        let order = Order::ExportExperiment { key, sees_units, reader, expires_ms: 0 };
        self.request_signature(with_local_times(runtime, order), proof).await
    }
}

/// The requests for events in the journal of the called node.
#[derive(Clone, Serialize, Deserialize)]
pub enum ExportRequest {
    /// Reads a page by an order that a voter signed.
    Read {
        /// The signed order.
        sealed: Vec<u8>,
        /// The revision that the called node must serve, so that it knows the same metrics.
        revision: u64,
        /// The page.
        query: EventQuery,
    },
}

impl Topic for ExportRequest {
    type Feature = Experiments;
    const NAME: &'static str = "exports";
    const FOR_ANY_JOURNAL: bool = true;
    type Response = EventPage;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<EventPage, ClusterError> {
        let Incoming { from, cluster, runtime } = incoming;
        let Self::Read { sealed, revision, mut query } = self;
        let Order::ExportExperiment { key, sees_units, .. } = cluster.read_order(from, &sealed)?
        else {
            return Err(invalid_proof("the order is not one to export"));
        };
        if !cluster.may_read() {
            let detail = "The node is starting and may have missed erasures. Try again.";
            return Err(ClusterError::new(Code::PeerUnreachable, detail, true));
        }
        let state = runtime.wait_for_revision(revision, REVISION_TIMEOUT).await?;
        query.limit = query.limit.min(EXPORT_LINES_MAX as usize);
        let design = design_of(&state, &key)?;
        runtime.regions().check_experiment_receiver(&design.experiment, from)?;
        Ok(runtime.experiments().export_events(design, query, sees_units).await?)
    }
}
