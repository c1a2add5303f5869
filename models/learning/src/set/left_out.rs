//! The reasons for which a set leaves a decision out.

use verdict_config::definition::SetQuery;

use super::SetRow;

/// Reason why a decision has no row with a label. Pages between nodes have the variants' positions.
#[derive(
    Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, serde::Serialize, serde::Deserialize,
)]
#[allow(missing_docs, reason = "docs/internals/learning/data.md describes each reason")]
pub enum LeftOut {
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
    UnenforcedDecline,
    NotSampled,
    AccuracySample,
}

impl LeftOut {
    /// Returns the reason why a row has no label.
    #[must_use]
    pub fn of_unlabelled(query: &SetQuery, row: &SetRow) -> Self {
        if row.context.is_stopped && row.is_silent() {
            Self::DeclinedWithoutLabel
        } else if row.context.arrived <= 0.0 || row.is_young(query) {
            Self::Immature
        } else {
            Self::Unlabelled
        }
    }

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
            Self::NotSampled => "not_sampled",
            Self::AccuracySample => "accuracy_sample",
        }
    }
}
