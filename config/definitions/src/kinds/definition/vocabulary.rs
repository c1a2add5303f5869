//! Closed sets of words that decisions use.

use serde::{Deserialize, Serialize};

macro_rules! vocabulary {
    ($(#[doc = $doc:literal])* $name:ident { $($(#[doc = $variant_doc:literal])* $variant:ident = $text:literal,)* }) => {
        $(#[doc = $doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord, Serialize, Deserialize, schemars::JsonSchema)]
        pub enum $name { $($(#[doc = $variant_doc])* #[serde(rename = $text)] $variant,)* }

        impl $name {
            /// Every member, in order.
            pub const ALL: &'static [Self] = &[$(Self::$variant,)*];

            /// Returns the member as text.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str(self.as_str())
            }
        }
    };
}

vocabulary! {
    /// Recommended action of a decision. Outcomes are ordered. The outcome of a decision is the
    /// maximum of those that its rules, score and abstention request, so the order of rules has no
    /// effect.
    Outcome {
        /// Proceed.
        Approve = "approve",
        /// Request further proof.
        Challenge = "challenge",
        /// Send to a person for review.
        Review = "review",
        /// Reject.
        Decline = "decline",
        /// Reject and hold. This outcome settles the decision.
        Block = "block",
    }
}

vocabulary! {
    /// Risk categories.
    Category {
        /// Forbidden by law.
        Illegal = "illegal",
        /// Forbidden by policy.
        Prohibited = "prohibited",
        /// Allowed with additional checks.
        HighRisk = "high_risk",
        /// Trade-based money laundering.
        Tbml = "tbml",
        /// Sanctioned names and countries.
        Sanctions = "sanctions",
        /// Fraud.
        Fraud = "fraud",
    }
}

vocabulary! {
    /// Severity of a rule's hit.
    Severity {
        /// For information.
        Low = "low",
        /// Should be checked.
        Medium = "medium",
        /// Serious.
        High = "high",
        /// Most serious.
        Critical = "critical",
    }
}

vocabulary! {
    /// Risk levels of a score.
    Level {
        /// Below every threshold.
        Low = "low",
        /// From the medium threshold.
        Medium = "medium",
        /// From the high threshold.
        High = "high",
        /// From the critical threshold.
        Critical = "critical",
    }
}
