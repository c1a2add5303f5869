//! The policy of the catalogue for records: how long they stay, where they may go, what is indexed.
//!
//! The file `retention` keeps it, because records outlive their flow, and a copy has no catalogue.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arc_swap::ArcSwap;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_config::definition::allows_region;
use verdict_decisions::SensitiveRecord;
use verdict_disk::state_files::RETENTION;
use verdict_experiments::event::UnitId;
use verdict_rules::WindowRead;

use super::head::read_head;
use super::{CorruptedRange, IMPORT_PREFIX, JournalError, content_hash};

/// The policy for the records of one flow.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FlowPolicy {
    /// Days for which records stay; the journal's default if absent.
    pub keep_days: Option<u32>,
    /// The regions to which records may go; all if empty.
    pub regions: Vec<String>,
    /// The fields by which searches find records.
    pub indexed: Vec<String>,
    /// The field with the money.
    pub amount: Option<String>,
}

/// What a flow says about the personal data in a field.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub enum FieldMark {
    /// An erasure leaves it: it is no text, or says `sensitive: false`.
    Harmless,
    /// An erasure removes it.
    Unmarked,
    /// It says `sensitive: true`.
    Sensitive,
    /// The same, and this journal has known it without that mark. So files may have it in clear.
    SensitiveLater,
}

/// The policy for all records.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Policy {
    /// The flows. One that leaves the catalogue stays here until its last record is gone.
    pub flows: BTreeMap<String, FlowPolicy>,
    /// The units whose records must not expire.
    pub holds: BTreeSet<UnitId>,
    /// The field with the currency, for each served flow that has one. The released file lacks it.
    #[serde(skip)]
    pub currency_fields: BTreeMap<String, String>,
    /// The last `unit` of each flow that has had one. It also applies to records without a unit.
    /// The file has it after the released part.
    #[serde(skip)]
    pub unit_fields: BTreeMap<String, String>,
    /// The last mark of each field that a flow has had. The file has them after the units.
    #[serde(skip)]
    pub field_marks: BTreeMap<String, BTreeMap<String, FieldMark>>,
    /// What the journal still keeps of earlier policies. The file has it after the marks.
    #[serde(skip)]
    pub shortenings: Shortenings,
    /// The short windows that keep a unit's last text, each with its flow. An erasure removes their series.
    #[serde(skip)]
    pub last_texts: Vec<(String, Arc<WindowRead>)>,
    /// The cluster's key of units.
    #[serde(skip)]
    pub unit_key: Option<[u8; 16]>,
    /// Whether the node is in touch with its cluster. Otherwise it may have missed a hold.
    #[serde(skip)]
    pub is_current: bool,
}

/// The shortenings of a policy that have no effect yet.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Shortenings {
    /// The journal's default days at the last comparison; 0 before the first one.
    pub(super) default_days: u32,
    /// The earlier days of flows. The empty name stands for the default.
    pub(super) days: BTreeMap<String, EarlierDays>,
    /// The time until which each flow keeps its hold, although its monitoring has ended.
    pub(super) holds: BTreeMap<String, i64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct EarlierDays {
    pub days: u32,
    pub until_ms: i64,
}

impl Policy {
    /// Returns the entry of `holds` that keeps each decision of a monitored flow until it is let go.
    #[must_use]
    pub fn flow_hold(flow: &str) -> UnitId {
        UnitId(content_hash(format!("monitored flow {flow}").as_bytes()).to_le_bytes())
    }

    /// Returns whether the records of every flow may go to a region.
    #[must_use]
    pub fn allows_region(&self, region: &str) -> bool {
        self.flows.values().all(|flow| allows_region(&flow.regions, region))
    }

    /// Returns the days for which the records of a flow stay. The empty name stands for outcomes and
    /// other frames, which stay as long as any record.
    #[must_use]
    pub fn keep_days(&self, flow: &str, default: u32) -> u32 {
        if flow.is_empty() {
            let days = self.flows.values().filter_map(|flow| flow.keep_days);
            return days.fold(default, u32::max).max(self.shortenings.longest_days());
        }

        let name = flow.strip_prefix(IMPORT_PREFIX).unwrap_or(flow);
        match self.flows.get(name) {
            Some(flow) => flow.keep_days.unwrap_or(default).max(self.shortenings.days_of(name)),
            None => default.max(self.shortenings.days_of("")),
        }
    }

    /// Adds earlier unit fields for the flows that have none now.
    pub(super) fn keep_unit_fields(&mut self, earlier: &BTreeMap<String, String>) {
        for (flow, field) in earlier.iter().filter(|(flow, _)| self.flows.contains_key(*flow)) {
            self.unit_fields.entry(flow.clone()).or_insert_with(|| field.clone());
        }
    }

    /// Adds the marks of fields that the flows no longer have, and notes the marks that are new.
    pub(super) fn keep_field_marks(&mut self, earlier: &Self) {
        let flows = earlier.field_marks.iter().filter(|(flow, _)| self.flows.contains_key(*flow));
        for (flow, earlier_marks) in flows {
            let marks = self.field_marks.entry(flow.clone()).or_default();
            for (field, earlier_mark) in earlier_marks {
                let mark = marks.entry(field.clone()).or_insert(*earlier_mark);
                if *mark == FieldMark::Sensitive && *earlier_mark != FieldMark::Sensitive {
                    *mark = FieldMark::SensitiveLater;
                }
            }
        }
    }

    pub(super) fn sensitive_fields<'p>(
        &'p self,
        flow: &str,
    ) -> impl Iterator<Item = &'p str> + use<'p> {
        let marks = self.field_marks.get(flow).into_iter().flatten();
        marks
            .filter(|(_, mark)| matches!(mark, FieldMark::Sensitive | FieldMark::SensitiveLater))
            .map(|(field, _)| field.as_str())
    }

    /// Returns whether an erasure leaves a field that JSON has as a text, as it has a decimal.
    pub(super) fn outlives_erasure(&self, flow: &str, field: &str) -> bool {
        let mark = self.field_marks.get(flow).and_then(|marks| marks.get(field));
        let amount = self.flows.get(flow).and_then(|flow| flow.amount.as_deref());
        mark == Some(&FieldMark::Harmless) || amount == Some(field)
    }

    /// Returns the unit of a record from before its flow had a `unit`, from the parts of its input.
    pub(super) fn later_unit(
        &self,
        flow: &str,
        open_input: &[u8],
        sensitive: Option<&SensitiveRecord>,
    ) -> Option<String> {
        let field = self.unit_fields.get(flow)?;
        let read_field =
            |input: &[u8]| match serde_json::from_slice::<Json>(input).ok()?.get(field)? {
                Json::String(text) => Some(text.clone()),
                Json::Number(number) => Some(number.to_string()),
                _ => None,
            };
        read_field(open_input).or_else(|| read_field(&sensitive?.input))
    }

    /// Returns a number that changes with what the index must have of a flow's records. It is never 0.
    pub(super) fn mark(&self, flow: &str) -> u32 {
        let wanted = self.flows.get(flow).map(|flow| (&flow.indexed, &flow.amount));

        // A flow without these two fields keeps the mark that earlier releases gave it.
        let currency = self.currency_fields.get(flow).map_or("", String::as_str);
        let unit = self.unit_fields.get(flow).map(|field| format!(" {field}")).unwrap_or_default();

        let mut text = format!("{wanted:?} {}{currency}{unit}", self.unit_key.is_some());

        // A new mark makes compaction encrypt the old values.
        let marks = self.field_marks.get(flow.strip_prefix(IMPORT_PREFIX).unwrap_or(flow));
        for (field, mark) in marks.into_iter().flatten() {
            if *mark == FieldMark::SensitiveLater {
                text.extend(["\n", field.as_str()]);
            }
        }
        content_hash(text.as_bytes()) as u32 | 1
    }

    pub(super) fn holds_mark(&self) -> u64 {
        content_hash(&self.holds.iter().flat_map(|unit| unit.0).collect::<Vec<_>>()) as u64
    }
}

/// The marks of the flows in one segment. Each costs a hash, so it is computed once.
pub struct Marks<'a> {
    pub policy: &'a Policy,
    by_flow: BTreeMap<u16, u32>,
}

impl<'a> Marks<'a> {
    pub const fn new(policy: &'a Policy) -> Self {
        Self { policy, by_flow: BTreeMap::new() }
    }

    /// Returns the mark of a flow, by its number among the segment's names.
    pub fn of(&mut self, flow: u16, names: &[String]) -> u32 {
        let name = names.get(usize::from(flow)).map_or("", String::as_str);
        *self.by_flow.entry(flow).or_insert_with(|| self.policy.mark(name))
    }
}

/// The policy, and what retention and erasures have done under it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Retention {
    pub policy: Policy,
    /// The flows that the catalogue has.
    pub served: BTreeSet<String>,
    /// For each flow, the newest segment that lost records, and a time after the newest of them.
    pub expired: BTreeMap<String, (u64, i64)>,
    /// Erased units that indexes may still have, each with the last time that is erased.
    pub unscrubbed: BTreeMap<UnitId, i64>,
    /// Whether a segment has ever left the disk for the archive.
    pub has_evicted: bool,
    /// Whether this run has got its policy. The file lacks parts of it that a compaction needs.
    #[serde(skip)]
    pub has_policy: bool,
}

/// The file of [`Retention`], and its content in memory.
pub struct RetentionFile {
    pub current: ArcSwap<Retention>,
    /// The body of the file. The lock orders changes.
    pub stored: Mutex<Vec<u8>>,
}

impl RetentionFile {
    pub fn open(
        folder: &std::path::Path,
        damage: &mut Vec<CorruptedRange>,
    ) -> Result<Self, JournalError> {
        let parse = |body: &[u8]| {
            let (mut retention, mut rest) = read_head::<Retention>(body)?;
            if !rest.is_empty() {
                (retention.policy.unit_fields, rest) = read_head(rest)?;
            }
            if !rest.is_empty() {
                (retention.policy.field_marks, rest) = read_head(rest)?;
            }
            if !rest.is_empty() {
                (retention.policy.shortenings, _) = read_head(rest)?;
            }
            Ok::<_, String>((retention, body.to_vec()))
        };
        let stored = RETENTION.try_read(folder, parse)?;
        if stored.is_corrupted() {
            damage.push(CorruptedRange::of_state_file(&RETENTION));
        }

        let (current, body) = stored.intact().unwrap_or_default();
        Ok(Self { current: ArcSwap::from_pointee(current), stored: Mutex::new(body) })
    }
}
