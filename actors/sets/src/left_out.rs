//! The reasons for which a set leaves a decision out.

use verdict_experiments::event::UnitId;
use verdict_journal::Journal;
use verdict_learning::set::SetRow;

/// Reason why a decision has no row.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
pub(crate) enum LeftOut {
    Immature,
    BeforeWindow,
    BeyondRowsMax,
    Erased,
    Unreadable,
    Sensitive,
    Quarantined,
    DeclinedWithoutLabel,
    Unlabelled,
    WithoutClass,
    OlderOfUnit,
    ColdWindow,
    /// No reason, but a further count in a page: the declines that have a row by their chargeback.
    /// Nodes send it from version 13 of the cluster on.
    UnenforcedDecline,
}

impl LeftOut {
    /// Returns the key in a manifest's `left_out`.
    pub(crate) const fn as_str(self) -> &'static str {
        match self {
            Self::Immature => "immature",
            Self::BeforeWindow => "before_window",
            Self::BeyondRowsMax => "beyond_rows_max",
            Self::Erased => "erased",
            Self::Unreadable => "unreadable",
            Self::Sensitive => "sensitive",
            Self::Quarantined => "quarantined",
            Self::DeclinedWithoutLabel => "declined_without_label",
            Self::Unlabelled => "unlabelled",
            Self::WithoutClass => "without_class",
            Self::OlderOfUnit => "older_of_unit",
            Self::ColdWindow => "cold_window",
            Self::UnenforcedDecline => "unenforced_decline",
        }
    }
}

pub(crate) fn unit_id(row: &SetRow) -> Option<UnitId> {
    row.unit.map(|unit| UnitId(unit.to_le_bytes()))
}

/// Returns whether an erasure that this node has performed covers a row.
pub(crate) fn is_erased(journal: &Journal, row: &SetRow) -> bool {
    unit_id(row).is_some_and(|unit| journal.is_erased(unit, row.at))
}
