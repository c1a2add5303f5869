//! Searches of one journal for a person: pages of decisions or of records, and counts.
//!
//! The node that has the records writes their JSON, and applies the limits of the key and of regions.

mod counts;
mod fates;
pub(super) mod labels;
pub(super) mod stream;

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use verdict_config::definition::{LabelValue, allows_region};
use verdict_config::{FieldType, TimestampMs};
use verdict_journal::{Match, Page, Rank, SearchQuery};

pub use counts::{BUCKETS_MAX, Bucket, Counts, LABELS};
pub use fates::{ClassTallies, CurrencyCounts, FateClass, FateCounts, FateFilter, Tally};
pub use stream::{Followed, StreamKind};

use self::labels::Labels;
use super::export::Writer;
use crate::aliases::{Aliases, UNIT};
use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Records;

/// A page ends with the record that makes it larger than this many bytes.
const PAGE_BYTES: usize = 4 << 20;
/// The time after which a page starts no further search, and reads no further record.
const PAGE_TIME: Duration = Duration::from_secs(1);
const PAGE_DEFAULT: usize = 50;
const PAGE_MAX: usize = 1_000;

/// What a search did not cover.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct LeftOut {
    /// The flows, each with the reason.
    pub flows: BTreeMap<String, String>,
    /// The time before which records of the period are gone.
    pub before: Option<TimestampMs>,
}

impl LeftOut {
    fn add(&mut self, other: Self) {
        self.flows.extend(other.flows);
        self.before = self.before.max(other.before);
    }
}

/// A search. It has no `Debug`, because its values may be sensitive.
#[derive(Clone, Default, Serialize, Deserialize)]
pub struct Search {
    /// The filters that the journal applies, with cursor and limit.
    pub query: SearchQuery,
    /// The label that a decision must have. The inner `None` is unknown.
    pub label: Option<Option<LabelValue>>,
    /// Whether counts are also kept for each rule.
    pub by_rule: bool,
    /// Further filters.
    pub fate: FateFilter,
}

impl Search {
    /// Returns whether a filter depends on reported outcomes.
    #[must_use]
    pub const fn reads_outcomes(&self) -> bool {
        self.label.is_some() || self.fate.reads_outcomes()
    }

    fn keeps(&self, class: FateClass, label: Option<LabelValue>) -> bool {
        self.label.is_none_or(|wanted| wanted == label) && self.fate.keeps(class)
    }
}

/// The limits of the person who searches.
#[derive(Debug, Clone, Default)]
pub struct Reader {
    /// The flows of the key; `None` for all.
    pub flows: Option<Vec<String>>,
    /// Whether the key may see sensitive values.
    pub sees_sensitive: bool,
    /// The region to which the results go, unless it is that of this node.
    pub region: Option<String>,
}

/// What a page has of each decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum View {
    /// Only its rank.
    Rank,
    /// What the index has.
    Summary,
    /// The summary with unit, score, revision, label and input.
    Input,
    /// The whole record, as an export has it.
    Record,
}

/// A decision of a page.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Line {
    /// Its position in the order of searches.
    pub rank: Rank,
    /// Its view as JSON.
    pub json: String,
    /// Whether the JSON is the error of a [`View::Record`] that cannot be read.
    pub is_unreadable: bool,
}

/// A page of decisions, newest first.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
pub struct Lines {
    /// The decisions.
    pub lines: Vec<Line>,
    /// The cursor of the next page. Every match from this rank on is in this page or an earlier one.
    pub next: Option<Rank>,
    /// What was not searched.
    pub left_out: LeftOut,
}

impl Lines {
    /// Joins the pages of several journals. It ends where the first of them does.
    #[must_use]
    pub fn merge(pages: Vec<Self>, limit: usize) -> Self {
        let mut all = Self::default();
        for page in pages {
            all.lines.extend(page.lines);
            all.next = all.next.max(page.next);
            all.left_out.add(page.left_out);
        }
        all.lines.sort_by_key(|line| std::cmp::Reverse(line.rank));
        let last = all.lines.get(limit.saturating_sub(1)).filter(|_| all.lines.len() > limit);
        all.next = all.next.max(last.map(|line| line.rank));
        all.lines.retain(|line| Some(line.rank) >= all.next);
        all
    }
}

impl Records<'_> {
    /// Returns the maker and reader of aliases.
    #[must_use]
    pub fn aliases(self) -> Aliases {
        Aliases { unit_key: self.core.log.unit_key() }
    }

    /// Returns a decision as the row of a list, without its label.
    ///
    /// # Errors
    /// The record is absent or unreadable.
    pub async fn summary(
        self,
        id: String,
        sees_sensitive: bool,
    ) -> Result<serde_json::Value, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let read = move |core: &RuntimeCore| Writer::new(core, sees_sensitive).summary_of(&id);
        self.handle.blocking("search", read).await
    }

    /// Checks the fields of a search, and writes their values as the index has them. Returns whether
    /// one of them is sensitive.
    ///
    /// # Errors
    /// No searched flow indexes a field, or a value does not fit its field.
    pub fn prepare_search(self, query: &mut SearchQuery) -> Result<bool, RuntimeError> {
        let resolve = |field: &str, text: &str| {
            self.aliases()
                .resolve(field, text)
                .map_err(|cause| RuntimeError::Invalid(cause.to_owned()))
        };
        query.unit = query.unit.as_ref().map(|unit| resolve(UNIT, unit)).transpose()?;
        if query.values.is_empty() {
            return Ok(false);
        }
        let (state, mut is_sensitive) = (self.core.serving.state(), false);
        let mut flows = self.core.recording.journal.policy().flows;
        flows.extend(self.handle.journals().policy().flows);
        flows.retain(|flow, _| query.has_flow(flow));
        for (name, text) in &mut query.values {
            if !flows.values().any(|flow| flow.indexed.contains(name)) {
                return Err(RuntimeError::Invalid(format!(
                    "no searched flow indexes the field {name:?}: give the field `indexed: true`, or \
                     search with `scan` (--scan)"
                )));
            }
            *text = resolve(name, text)?;
            let served = flows.keys().filter_map(|flow| state.flows.get(flow));
            let fields = served
                .map(|it| it.flow.schema())
                .filter_map(|schema| Some(schema.field(schema.slot(name)?)?.1));
            let fields: Vec<_> = fields.filter(|field| field.indexed).collect();
            if let Some(form) = fields.iter().find_map(|field| field.normalise) {
                *text = form.apply(text);
            }
            is_sensitive |= fields.iter().any(|field| field.is_sensitive());
            if !fields.is_empty() && fields.iter().all(|it| it.field_type == FieldType::Int) {
                let invalid =
                    || RuntimeError::Invalid(format!("field.{name} needs a whole number"));
                let digits = text.strip_suffix(".0").unwrap_or(text);
                *text = digits.parse::<i64>().map_err(|_| invalid())?.to_string();
            }
        }
        Ok(is_sensitive)
    }

    /// Reads a page of the decisions that a search finds, at most `query.limit` and about 4 MiB.
    ///
    /// # Errors
    /// An invalid cursor, or an unreadable index.
    pub async fn page(
        self,
        mut search: Search,
        reader: Reader,
        view: View,
    ) -> Result<Lines, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let read = move |core: &RuntimeCore| {
            let left_out = restrict(core, &mut search.query, &reader);
            Ok(Lines { left_out, ..read_page(core, search, &reader, view)? })
        };
        self.handle.blocking("search", read).await
    }

    /// Counts the decisions that a search finds in the segments below `end`, for a limited time.
    ///
    /// # Errors
    /// Too many intervals or outcomes, or an unreadable index.
    pub async fn count(
        self,
        mut search: Search,
        reader: Reader,
        interval_ms: i64,
        end: u64,
    ) -> Result<Counts, RuntimeError> {
        let _admitted = self.handle.admit()?;
        let read = move |core: &RuntimeCore| {
            let left_out = restrict(core, &mut search.query, &reader);
            Ok(Counts { left_out, ..counts::count(core, &search, interval_ms, end)? })
        };
        self.handle.blocking("counts", read).await
    }
}

/// Limits a query to the flows that the reader may get. Returns what it cannot cover.
fn restrict(core: &RuntimeCore, query: &mut SearchQuery, reader: &Reader) -> LeftOut {
    crate::handle::apply_policy(core);
    query.flows.clone_from(&reader.flows);
    query.exposures = false;
    super::spellings::add_spellings(core, query);
    let (policy, mut left_out) = (core.recording.journal.policy(), BTreeMap::new());
    let state = core.serving.state();
    let lacks_field = |flow: &str, field: &str| {
        state.flows.get(flow).is_some_and(|served| served.flow.schema().slot(field).is_none())
    };

    let mut covered = Vec::new();
    for (name, flow) in policy.flows.iter().filter(|(name, _)| query.has_flow(name)) {
        let region = reader.region.as_ref().filter(|it| !allows_region(&flow.regions, it));
        let field = query.values.iter().find(|(field, _)| !flow.indexed.contains(field));
        let reason = match (region, field) {
            // A flow without the field has no record to miss.
            (_, Some((field, _))) if lacks_field(name, field) => continue,
            (Some(_), _) => format!("its records stay in {}", flow.regions.join(", ")),
            (None, Some((field, _))) => format!("it does not index the field {field}"),
            (None, None) => {
                covered.push(name.clone());
                continue;
            }
        };
        left_out.insert(name.clone(), reason);
    }
    // A flow that the policy lacks has unknown regions.
    if reader.region.is_some() {
        query.flows = Some(covered);
    }
    LeftOut { flows: left_out, before: core.recording.journal.dropped_before(query) }
}

/// Searches until a page is full or its time is over.
fn find(core: &RuntimeCore, search: &Search) -> Result<Page, RuntimeError> {
    let (journal, mut query, mut hits) =
        (&core.recording.journal, search.query.clone(), Vec::new());
    // A label depends on the row's tags, such as that of an erasure.
    query.reads_traits = search.reads_outcomes() || search.fate != FateFilter::default();
    let labels = if search.reads_outcomes() {
        Some(Labels::gather(core, &query)?)
    } else {
        query.reads_traits.then(|| Labels::new(core, &query))
    };
    let units = labels.as_ref().map(Labels::units).unwrap_or_default();
    let keeps = |found: &Match<'_>| {
        let Some(labels) = &labels else { return true };
        let class = labels.classify(found, found.traits());
        search.keeps(class, labels.label(found.flow, class.fate))
    };

    let (limit, began) =
        (if query.limit == 0 { PAGE_DEFAULT } else { query.limit.min(PAGE_MAX) }, Instant::now());
    loop {
        query.limit = limit - hits.len();
        let page = journal.search_where(&query, &units, &keeps)?;
        for hit in page.hits {
            // Only the search for one request shows that it was decided twice.
            if query.request_id.is_some() || !journal.is_double(hit.id)? {
                hits.push(hit);
            }
        }
        query.cursor = page.next;
        if query.cursor.is_none() || hits.len() >= limit || began.elapsed() > PAGE_TIME {
            return Ok(Page { hits, next: query.cursor });
        }
    }
}

fn read_page(
    core: &RuntimeCore,
    search: Search,
    reader: &Reader,
    view: View,
) -> Result<Lines, RuntimeError> {
    let found = find(core, &search)?;
    let next = found.next.as_deref().map(str::parse).transpose()?;
    let (mut page, mut bytes) = (Lines { next, ..Lines::default() }, 0);
    let (mut writer, began) = (Writer::new(core, reader.sees_sensitive), Instant::now());
    let mut labels = (view == View::Input).then(|| Labels::new(core, &search.query));
    for hit in &found.hits {
        if bytes > PAGE_BYTES || (bytes > 0 && began.elapsed() > PAGE_TIME) {
            page.next = page.lines.last().map(|line| line.rank);
            break;
        }
        let (json, is_unreadable) = match view {
            View::Rank => (String::new(), false),
            View::Summary | View::Input => (writer.summary(hit, labels.as_mut()), false),
            View::Record => writer.record_or_error(hit),
        };
        bytes += json.len();
        page.lines.push(Line { rank: hit.rank, json, is_unreadable });
    }
    Ok(page)
}
