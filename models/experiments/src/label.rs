//! The label of a decision, from the outcomes that were reported for it.
//!
//! This is the only place that interprets a label object. It needs no experiment and no row, so
//! every user of labels gets the same label at the same time.

use serde::Serialize;
use verdict_config::definition::{
    LabelDefinition, LabelRule, LabelValue, RESOLUTION_OUTCOME, Silence,
};

use crate::event::{OutcomeValue, TextHash};

/// A compiled label object.
#[derive(Debug, Clone, PartialEq, Serialize)]
pub struct Label {
    rules: Vec<Rule>,
    /// The rules of resolved cases, which rank last. Hashes of a label leave them out.
    #[serde(skip)]
    resolutions: [Rule; 2],
    mature_after_ms: i64,
    silence: Silence,
}

#[derive(Debug, Clone, PartialEq, Serialize)]
struct Rule {
    name: TextHash,
    values: Vec<OutcomeValue>,
    means: LabelValue,
}

/// The label of one decision at one time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LabelState {
    /// The decision is too young, even if it has an outcome. Positives arrive earlier than silence
    /// does, so counting them at once would overstate their share.
    Immature,
    /// The decision is mature, no outcome matches, and silence means nothing.
    Unknown,
    /// The decision counts with this label. A later outcome of a higher rank still changes it.
    Known(LabelValue),
}

impl Label {
    /// Compiles a label object.
    #[must_use]
    pub fn new(definition: &LabelDefinition) -> Self {
        let compile = |rule: &LabelRule| Rule {
            name: TextHash::new(&rule.outcome),
            values: rule.values.iter().filter_map(OutcomeValue::from_json).collect(),
            means: rule.means,
        };
        let resolution = |(value, means)| Rule {
            name: TextHash::new(RESOLUTION_OUTCOME),
            values: vec![OutcomeValue::Number(value)],
            means,
        };
        Self {
            rules: definition.outcomes.iter().map(compile).collect(),
            resolutions: [(1.0, LabelValue::Positive), (0.0, LabelValue::Negative)].map(resolution),
            mature_after_ms: definition.mature_after.0,
            silence: definition.silence,
        }
    }

    fn all_rules(&self) -> impl Iterator<Item = &Rule> {
        self.rules.iter().chain(&self.resolutions)
    }

    /// Returns the label at `now_ms` of a decision that was made at `decided_ms`.
    ///
    /// `outcomes` are names and values in any order: those that name the decision, and those that
    /// name its unit and are not older than the decision. Times are milliseconds since the epoch.
    #[must_use]
    pub fn state(
        &self,
        decided_ms: i64,
        outcomes: impl IntoIterator<Item = (TextHash, OutcomeValue)>,
        now_ms: i64,
    ) -> LabelState {
        if now_ms < decided_ms.saturating_add(self.mature_after_ms) {
            return LabelState::Immature;
        }
        let rank = outcomes.into_iter().filter_map(|(name, value)| self.rank(name, value)).min();
        self.value_of(rank).map_or(LabelState::Unknown, LabelState::Known)
    }

    /// Returns the time after a decision from which its label counts.
    #[must_use]
    pub const fn mature_after_ms(&self) -> i64 {
        self.mature_after_ms
    }

    /// Returns whether a rule reads outcomes of this name.
    #[must_use]
    pub fn reads(&self, name: TextHash) -> bool {
        self.all_rules().any(|rule| rule.name == name)
    }

    /// Returns the position of the first rule that an outcome matches.
    #[must_use]
    pub fn rank(&self, name: TextHash, value: OutcomeValue) -> Option<usize> {
        self.all_rules().position(|rule| {
            let matches_any = rule.values.is_empty() && value != OutcomeValue::Number(0.0);
            rule.name == name && (matches_any || rule.values.contains(&value))
        })
    }

    /// Returns each value that a label takes, with the position of the outcome that first brings it.
    /// `ranks` are those of the outcomes in the order of their arrival. An outcome changes the label
    /// only if it outranks all earlier ones.
    pub fn arrivals(&self, ranks: impl Iterator<Item = Option<usize>>) -> Vec<(usize, LabelValue)> {
        let (mut best, mut arrivals) = (usize::MAX, Vec::new());
        for (position, rank) in ranks.enumerate() {
            let rank = rank.filter(|rank| *rank < best);
            let Some((rank, value)) = rank.zip(self.value_of(rank)) else { continue };
            best = rank;
            if !arrivals.iter().any(|(_, known)| *known == value) {
                arrivals.push((position, value));
            }
        }
        arrivals
    }

    /// Returns the label of a mature decision whose outcomes have this lowest [`Self::rank`].
    #[must_use]
    pub fn value_of(&self, rank: Option<usize>) -> Option<LabelValue> {
        let silence = (self.silence == Silence::Negative).then_some(LabelValue::Negative);
        rank.and_then(|rank| self.all_rules().nth(rank)).map(|rule| rule.means).or(silence)
    }
}
