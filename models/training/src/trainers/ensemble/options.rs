//! Options of a fitted ensemble.

use verdict_engines::{Model, content_hash};

use crate::trainers::Network;

/// Way to combine the members. The names are those of a flow's `ensemble`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EnsembleMethod {
    /// The mean of the probabilities.
    SoftVoting,
    /// A mean of the probabilities with fitted weights.
    WeightedAverage,
    /// A product of the probabilities with fitted exponents.
    Pool,
    /// A pool with an exponent per member and label, and an intercept per label.
    Stacking,
    /// A vote for each member's best label, weighted by its accuracy.
    Voting,
    /// The member with the lowest loss, in each segment if there are segments.
    BestSingle,
}

impl EnsembleMethod {
    /// Every method.
    pub const ALL: [Self; 6] = [
        Self::SoftVoting,
        Self::WeightedAverage,
        Self::Pool,
        Self::Stacking,
        Self::Voting,
        Self::BestSingle,
    ];

    /// Returns the name on the command line.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::SoftVoting => "soft_voting",
            Self::WeightedAverage => "weighted_average",
            Self::Pool => "pool",
            Self::Stacking => "stacking",
            Self::Voting => "voting",
            Self::BestSingle => "best_single",
        }
    }
}

/// Source of a member.
#[derive(Clone)]
pub enum EnsembleMember {
    /// A network to train on the ensemble's data.
    Network(Network),
    /// An existing classifier, which stays unchanged.
    Model(Box<Model>),
}

impl EnsembleMember {
    pub(super) fn name(&self) -> &str {
        match self {
            Self::Network(network) => network.as_str(),
            Self::Model(model) => &model.manifest().name,
        }
    }
}

/// Checkpoints are identified by this text, so it covers the content of a model.
impl std::fmt::Debug for EnsembleMember {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Network(network) => network.fmt(formatter),
            Self::Model(model) => formatter.write_str(&content_hash(&model.to_files())),
        }
    }
}

/// Options of a fitted ensemble.
#[derive(Debug, Clone, Default)]
pub struct EnsembleOptions {
    /// The members, 2 to 8. The other options need them.
    pub members: Vec<EnsembleMember>,
    /// The method. If `None`, it is the one with the lowest loss on validation.
    pub method: Option<EnsembleMethod>,
    /// Category column whose value selects the member. It implies [`EnsembleMethod::BestSingle`].
    pub segment: Option<String>,
    /// Number of folds, 2 to 10; 3 if `None`.
    pub folds: Option<usize>,
}

impl EnsembleOptions {
    /// Returns the first option that is set.
    pub(crate) fn first_given(&self) -> Option<&'static str> {
        let given = [
            ("--ensemble", !self.members.is_empty()),
            ("--ensemble-method", self.method.is_some()),
            ("--segment", self.segment.is_some()),
            ("--folds", self.folds.is_some()),
        ];
        given.into_iter().find_map(|(name, is_given)| is_given.then_some(name))
    }
}
