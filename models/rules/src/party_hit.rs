//! The hit of a party in a list of names, and its explanation.

use verdict_config::definition::ListEntry;

use crate::names::{NameGap, NameMatch};

/// An entry that one party resembles.
#[derive(Debug, Clone, PartialEq)]
pub struct PartyHit {
    /// The position of the party, or of the item in the sorted set.
    pub party: u32,
    /// The party's name.
    pub name: String,
    /// The entry.
    pub entry: ListEntry,
    /// The score with its steps.
    pub found: NameMatch,
}

impl PartyHit {
    /// Returns the publisher's id, or else the entry's value.
    #[must_use]
    pub fn entry_id(&self) -> &str {
        self.entry.qualifiers.get("id").unwrap_or(&self.entry.value)
    }

    /// Returns whether the hit is that of a name which cannot be compared.
    #[must_use]
    pub fn is_uncompared(&self) -> bool {
        self.found.score <= 0.0
    }

    /// Returns the steps of the score as one text.
    #[must_use]
    pub fn explanation(&self) -> String {
        explain(Some(&self.found), None)
    }
}

pub(crate) fn explain(best: Option<&NameMatch>, gap: Option<NameGap>) -> String {
    let parts = best.map_or(&[][..], |best| &best.parts);
    let mut texts: Vec<String> = parts
        .iter()
        .map(|part| format!("{}: {} ({:.3})", part.kind, part.detail, part.score))
        .collect();
    texts.extend(gap.map(|gap| gap.describe().to_owned()));
    texts.join("; ")
}
