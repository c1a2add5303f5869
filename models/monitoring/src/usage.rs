//! The last use of each rule, flag and model. It outlives the windows, and is never sampled.
//!
//! "Unused" is a claim about every request on every node. So each node also keeps the time since
//! which it has missed none, and a claim covers only the time that all nodes have watched.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use crate::ledger::Ledger;
use crate::report::{Detection, Unused};
use crate::sums::Merge;
use crate::windows::{ModelKey, Name};

/// The most pairs of a model version and a flow. The least recently used one makes room.
const MODELS_MAX: usize = 1_024;
/// The most detections of one pair.
const DETECTIONS_MAX: usize = 16;

/// The use of one rule or flag.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Use {
    /// The time at which the node first served it.
    since: TimestampMs,
    pub(crate) last: Option<TimestampMs>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct FlowUse {
    last_decision: Option<TimestampMs>,
    pub(crate) rules: BTreeMap<Name, Use>,
}

#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub(crate) struct ModelUse {
    pub(crate) first: TimestampMs,
    last: TimestampMs,
    pub(crate) labels: u64,
    pub(crate) detections: Vec<Detection>,
}

/// The last uses on one node.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
pub struct Usage {
    pub(crate) since: TimestampMs,
    /// The revision of the last removal of a member.
    pub(crate) removal: u64,
    pub(crate) flows: BTreeMap<Name, FlowUse>,
    pub(crate) flags: BTreeMap<Name, Use>,
    /// By version and flow.
    pub(crate) models: BTreeMap<(ModelKey, Name), ModelUse>,
    /// The positive labels of the models. They are stored in a file of their own.
    #[serde(skip)]
    pub ledger: Ledger,
}

impl Usage {
    /// Notes that uses before this time may be missing.
    pub const fn restart_watch(&mut self, now: TimestampMs) {
        self.since = now;
    }

    /// Restarts the watch if a member was removed, because its uses have left with it.
    pub const fn follow_removals(&mut self, last_removal: u64, now: TimestampMs) {
        if self.removal != last_removal {
            (self.removal, self.since) = (last_removal, now);
        }
    }

    /// Begins to watch new rules and flags, and forgets deleted ones.
    pub fn follow<'a, Rules: Iterator<Item = &'a str>>(
        &mut self,
        flows: impl Iterator<Item = (&'a str, Rules)>,
        flags: impl Iterator<Item = &'a str>,
        now: TimestampMs,
    ) {
        let mut before = std::mem::take(&mut self.flows);
        for (name, rules) in flows {
            let mut flow = before.remove(name).unwrap_or_default();
            follow_names(&mut flow.rules, rules, now);
            self.flows.insert(name.into(), flow);
        }
        follow_names(&mut self.flags, flags, now);
    }

    /// Notes a decision.
    pub fn note_decision(&mut self, flow: &str, at: TimestampMs) {
        if let Some(flow) = self.flows.get_mut(flow) {
            flow.last_decision = flow.last_decision.max(Some(at));
        }
    }

    /// Notes a hit.
    pub fn note_hit(&mut self, flow: &str, rule: &str, at: TimestampMs) {
        touch(self.flows.get_mut(flow).and_then(|flow| flow.rules.get_mut(rule)), at);
    }

    /// Notes an evaluation of a flag.
    pub fn note_flag(&mut self, flag: &str, at: TimestampMs) {
        touch(self.flags.get_mut(flag), at);
    }

    /// Notes a request for all flags.
    pub fn note_all_flags(&mut self, at: TimestampMs) {
        touch(self.flags.values_mut(), at);
    }

    /// Notes a call of a model, or new labels for it.
    pub fn note_model(&mut self, model: &ModelKey, flow: &Name, labels: u64, at: TimestampMs) {
        let new = ModelUse { first: at, ..ModelUse::default() };
        let used = self.models.entry((model.clone(), flow.clone())).or_insert(new);
        used.last = used.last.max(at);
        used.labels.merge(&labels);
        if self.models.len() > MODELS_MAX {
            let oldest = self.models.iter().min_by_key(|(_, used)| used.last);
            let oldest = oldest.map(|(key, _)| key.clone());
            self.models.retain(|key, _| Some(key) != oldest.as_ref());
        }
    }

    /// Notes a rise of a model's error rate.
    pub fn note_detection(&mut self, model: &ModelKey, detection: Detection) {
        if let Some(used) = self.models.get_mut(&(model.clone(), detection.flow.as_str().into())) {
            used.detections.drain(..used.detections.len().saturating_sub(DETECTIONS_MAX - 1));
            used.detections.push(detection);
        }
    }

    /// Joins the rules and flags of another node. What one of the two does not watch is removed.
    pub(crate) fn join(&mut self, other: &Self) {
        self.since = self.since.max(other.since);
        join_uses(&mut self.flags, &other.flags);
        self.flows.retain(|name, flow| {
            let Some(other) = other.flows.get(name) else { return false };
            flow.last_decision = flow.last_decision.max(other.last_decision);
            join_uses(&mut flow.rules, &other.rules);
            true
        });
    }

    /// Returns the rules and flags that were watched and not used since `threshold` or earlier.
    pub(crate) fn unused(&self, threshold: TimestampMs) -> Vec<Unused> {
        let flags = self.flags.iter().map(|(name, used)| (None, name, used));
        let rules = self
            .flows
            .iter()
            .flat_map(|flow| flow.1.rules.iter().map(move |(name, used)| (Some(flow), name, used)));
        let judge = |(flow, name, used): (Option<(&Name, &FlowUse)>, &Name, &Use)| {
            let watched_since = self.since.max(used.since);
            let quiet_since = used.last.map_or(watched_since, |last| last.max(watched_since));
            // A rule cannot fire in a flow without decisions.
            let had_chance = flow.is_none_or(|(_, flow)| flow.last_decision > Some(quiet_since));
            if quiet_since > threshold || !had_chance {
                return None;
            }
            let finding = match flow {
                Some((flow, _)) => format!("the rule {name} of the flow {flow} has not fired"),
                None => format!("no client or flow has asked for the flag {name}"),
            };
            let span = if quiet_since == watched_since {
                format!("{watched_since}, when the watch began")
            } else {
                format!("{quiet_since} (watched since {watched_since})")
            };
            Some(Unused {
                flow: flow.map(|(flow, _)| flow.to_string()),
                name: name.to_string(),
                last_used: used.last,
                watched_since,
                message: format!("{finding} since {span}: check whether it is still needed"),
            })
        };
        rules.chain(flags).filter_map(judge).collect()
    }
}

fn touch<'a>(uses: impl IntoIterator<Item = &'a mut Use>, at: TimestampMs) {
    uses.into_iter().for_each(|used| used.last = used.last.max(Some(at)));
}

fn follow_names<'a>(
    uses: &mut BTreeMap<Name, Use>,
    names: impl Iterator<Item = &'a str>,
    now: TimestampMs,
) {
    let keep_or_begin = |name: &str| match uses.get_key_value(name) {
        Some((name, used)) => (name.clone(), *used),
        None => (name.into(), Use { since: now, last: None }),
    };
    *uses = names.map(keep_or_begin).collect();
}

fn join_uses(own: &mut BTreeMap<Name, Use>, other: &BTreeMap<Name, Use>) {
    own.retain(|name, used| {
        let Some(other) = other.get(name) else { return false };
        *used = Use { since: used.since.max(other.since), last: used.last.max(other.last) };
        true
    });
}
