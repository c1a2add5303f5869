//! A row of an index as the callers of a scan see it.

use std::collections::BTreeMap;

use verdict_config::definition::Outcome;
use verdict_experiments::event::UnitId;

use super::DecisionId;
use super::columns::{Columns, Row, Tag, outcome_of};

/// The units of rows, by the offsets of their records.
pub type UnitsByOffset = BTreeMap<u32, UnitId>;

/// A decision that a query matches.
#[derive(Debug, Clone, Copy)]
pub struct Match<'a> {
    /// The flow.
    pub flow: &'a str,
    /// The id.
    pub id: DecisionId,
    /// Arrival time of the request.
    pub at_ms: i64,
    /// The outcome.
    pub outcome: Outcome,
    /// The money in parts of [`crate::AMOUNT_SCALE`].
    pub amount: i64,
    /// Its unit, if that is one of those that the caller named.
    pub unit: Option<UnitId>,
    /// Whether its unit is erased.
    pub is_erased: bool,
    /// Its reasons and tags, as positions in `names`.
    pub numbers: &'a [u16],
    /// The names of its segment.
    pub names: &'a [String],
}

/// The tags of a decision that every count reads.
#[derive(Debug, Clone, Copy, Default)]
pub struct Traits<'a> {
    /// The code in its flow's currency field, or empty.
    pub currency: &'a str,
    /// The outcome that the flow did not enforce.
    pub shadow_outcome: Option<Outcome>,
    /// Whether it is from an imported history.
    pub is_imported: bool,
}

impl<'a> Match<'a> {
    pub(super) fn of(columns: &'a Columns, row: &Row, units: &UnitsByOffset) -> Self {
        Self {
            flow: columns.names.get(usize::from(row.flow)).map_or("", String::as_str),
            id: DecisionId(row.id),
            at_ms: row.at_ms,
            outcome: outcome_of(row.outcome),
            amount: row.amount,
            unit: units.get(&row.offset).copied(),
            is_erased: columns.is_erased(row),
            numbers: columns.names_of(row),
            names: &columns.names,
        }
    }

    /// Returns the facts that counts keep apart.
    #[must_use]
    pub fn traits(&self) -> Traits<'a> {
        let names = self.names;
        let mut traits = Traits::default();

        for name in self.numbers.iter().filter_map(|number| names.get(usize::from(*number))) {
            if let Some(code) = Tag::Currency.value(name) {
                traits.currency = code;
            } else if let Some(word) = Tag::ShadowOutcome.value(name) {
                let mut outcomes = Outcome::ALL.iter().copied();
                traits.shadow_outcome = outcomes.find(|outcome| outcome.as_str() == word);
            } else if Tag::Imported.value(name).is_some() {
                traits.is_imported = true;
            }
        }
        traits
    }

    /// Returns the ids of the rules that matched.
    pub fn rules(&self) -> impl Iterator<Item = &'a str> {
        let names = self.names;
        self.numbers.iter().filter_map(|number| Tag::Rule.value(names.get(usize::from(*number))?))
    }
}
