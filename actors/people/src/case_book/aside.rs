//! Items that are set aside, so that they hold up no later ones. Each has a checkpoint. Pure.

use verdict_config::TimestampMs;
use verdict_journal::DecisionId;

use super::{Book, parse};

/// The kinds of items that are set aside.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Aside {
    /// Decisions that lack their case, by id. The note is `QUEUE/FLOW`.
    Decisions,
    /// Resolutions that are not recorded as outcomes, by case. The note is the code of the refusal.
    Outcomes,
    /// The same for those that are not in their list.
    Lists,
    /// Sanctions hits that got their case ahead of their flow's cursor, by id. The note is empty.
    Early,
}

impl Aside {
    pub const fn name(self) -> &'static str {
        match self {
            Self::Decisions => "decisions",
            Self::Outcomes => "outcomes",
            Self::Lists => "lists",
            Self::Early => "early",
        }
    }

    fn checkpoint(self, key: &str) -> String {
        format!("case/aside/{}/{key}", self.name())
    }
}

/// A decision that lacks its case.
pub(crate) struct Skipped {
    pub id: DecisionId,
    pub queue: String,
    pub flow: String,
}

impl Book {
    pub fn set_aside(&mut self, kind: Aside, key: &str, note: &str) {
        self.write(kind.checkpoint(key), &note);
    }

    pub fn clear_aside(&mut self, kind: Aside, key: &str) {
        let name = kind.checkpoint(key);
        if self.stored.remove(&name) {
            self.writes.insert(name, None);
        }
    }

    pub fn aside_note(&self, kind: Aside, key: &str) -> Option<String> {
        parse(self.stored.get(&kind.checkpoint(key)))
    }

    /// Iterates over the keys and notes of one kind.
    pub fn aside(&self, kind: Aside) -> impl Iterator<Item = (String, String)> {
        let prefix = kind.checkpoint("");
        let first = prefix.clone();
        self.stored.range_by(move |name| *name < first).map_while(move |(name, note)| {
            let key = name.strip_prefix(&prefix)?.to_owned();
            Some((key, parse::<String>(Some(note)).unwrap_or_default()))
        })
    }

    /// Sets a decision aside, unless it has a case or may have had one that is dropped.
    pub fn skip(&mut self, id: DecisionId, queue: &str, flow: &str) {
        let dropped_until =
            TimestampMs(self.head.last_dropped(|other| other == flow).cast_signed());
        if id.at() > dropped_until && !self.has_case(id) {
            self.set_aside(Aside::Decisions, &id.to_string(), &format!("{queue}/{flow}"));
        }
    }

    /// Notes that a decision gets its case early. Returns whether that is new.
    pub fn mark_early(&mut self, id: DecisionId) -> bool {
        let key = id.to_string();
        let is_new = self.aside_note(Aside::Early, &key).is_none();
        self.set_aside(Aside::Early, &key, "");
        is_new
    }

    /// Returns whether a decision has had its case early, and removes that note. The case itself
    /// may be resolved and dropped by now.
    pub fn take_early(&mut self, id: DecisionId) -> bool {
        let key = id.to_string();
        let is_early = self.aside_note(Aside::Early, &key).is_some();
        self.clear_aside(Aside::Early, &key);
        is_early
    }

    /// Iterates over the decisions that lack their case, oldest first.
    pub fn skipped(&self) -> impl Iterator<Item = Skipped> {
        self.aside(Aside::Decisions).filter_map(|(id, lane)| {
            let (queue, flow) = lane.split_once('/')?;
            Some(Skipped { id: id.parse().ok()?, queue: queue.to_owned(), flow: flow.to_owned() })
        })
    }
}
