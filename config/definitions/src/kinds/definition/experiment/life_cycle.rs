//! The states of an experiment, and the members that the cluster writes.

use std::collections::BTreeSet;
use std::fmt;

use serde_json::Value as Json;

use super::check::check_slices;
use super::{ArmDefinition, DEFAULT_GUARDRAILS, ExperimentDefinition, ExperimentState, Slice};
use crate::flags::Percent;
use crate::kinds::Kind;
use crate::kinds::definition::requirements::Requirements;
use crate::{Fault, Faults};

impl ExperimentState {
    /// Returns the state as a value writes it.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Draft => "draft",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Stopped => "stopped",
            Self::Shipped => "shipped",
            Self::Archived => "archived",
        }
    }

    /// Returns whether the experiment has started and can still assign units.
    #[must_use]
    pub const fn is_active(self) -> bool {
        matches!(self, Self::Running | Self::Paused)
    }

    /// Returns whether the experiment is stopped, shipped or archived.
    #[must_use]
    pub const fn has_ended(self) -> bool {
        matches!(self, Self::Stopped | Self::Shipped | Self::Archived)
    }

    /// Returns the states that can follow this one.
    #[must_use]
    pub const fn successors(self) -> &'static [Self] {
        match self {
            Self::Draft => &[Self::Running],
            Self::Running => &[Self::Paused, Self::Stopped, Self::Shipped],
            Self::Paused => &[Self::Running, Self::Stopped],
            Self::Stopped => &[Self::Shipped, Self::Archived],
            Self::Shipped => &[Self::Archived],
            Self::Archived => &[],
        }
    }
}

impl fmt::Display for ExperimentState {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(self.as_str())
    }
}

impl ArmDefinition {
    /// Returns whether the arm sets a model, a rule set or thresholds.
    #[must_use]
    pub fn changes_flow(&self) -> bool {
        !self.models.is_empty() || self.rule_sets().next().is_some() || self.levels.is_some()
    }
}

impl ExperimentDefinition {
    /// Returns the arm of a name.
    #[must_use]
    pub fn arm(&self, name: &str) -> Option<&ArmDefinition> {
        self.arms.iter().find(|arm| arm.name == name)
    }

    /// Returns the names of the metrics, then those of the guardrails, each once.
    #[must_use]
    pub fn metric_names(&self) -> Vec<&str> {
        let guarded = self.guardrails.iter().map(|guardrail| &guardrail.metric);
        let mut seen = BTreeSet::new();
        let names = self.metrics.iter().chain(guarded).map(String::as_str);
        names.filter(|name| seen.insert(*name)).collect()
    }

    /// Returns the names of the default guardrails that apply if the experiment tests a flow. A listed
    /// guardrail replaces the default of its name.
    pub fn default_guardrails(&self) -> impl Iterator<Item = &'static str> {
        DEFAULT_GUARDRAILS.into_iter().map(|(name, _)| name).filter(|name| {
            let listed = self.guardrails.iter().map(|guardrail| &guardrail.metric);
            listed.chain(&self.without_guardrails).all(|other| other != name)
        })
    }

    /// Returns the number of positions that the open slices cover, 0 to 100,000.
    #[must_use]
    pub fn open_positions(&self) -> u32 {
        self.slices.last().map_or(0, |slice| slice.until.positions())
    }

    /// Opens a slice with one weight for each arm, and raises the allocation to its end.
    ///
    /// # Errors
    /// The slice is empty or one too many, or its weights do not fit. Nothing changes then.
    pub fn open_slice(&mut self, until: Percent, weights: Vec<u32>) -> Result<(), Fault> {
        self.slices.push(Slice { until, weights });
        let mut check = Requirements::default();
        check_slices(self, &mut check);
        if let Some(fault) = check.finish().into_iter().next() {
            self.slices.pop();
            return Err(fault);
        }
        self.allocation = until;
        Ok(())
    }

    /// Opens a slice with the arms' weights, if the allocation reaches beyond the open slices.
    pub fn open_allocation(&mut self) {
        if self.allocation.positions() > self.open_positions() {
            let weights = self.arms.iter().map(|arm| arm.weight).collect();
            self.slices.push(Slice { until: self.allocation, weights });
        }
    }

    /// Parses the value of a put. It keeps the state and the cluster's members of the stored
    /// experiment where it omits them. So a file stays valid while its experiment runs.
    ///
    /// # Errors
    /// The faults of the value.
    pub fn from_put(name: &str, json: &Json, stored: Option<&Self>) -> Result<Self, Faults> {
        let mut put = Self::parse(name, json)?;
        if let Some(stored) = stored.filter(|_| put.rule_bases.is_empty()) {
            put.rule_bases.clone_from(&stored.rule_bases);
        }
        let Some(stored) = stored.filter(|stored| stored.started_at.is_some()) else {
            return Ok(put);
        };
        if json.get("state").is_none() {
            put.state = stored.state;
        }
        if put.slices.len() < stored.slices.len() && stored.slices.starts_with(&put.slices) {
            // A file from before an automatic update does not take that update back.
            let last_known = put.slices.last().or(stored.slices.first());
            if put.automatic.is_some() && last_known.is_some_and(|it| it.until == put.allocation) {
                put.allocation = stored.allocation;
            }
            put.slices.clone_from(&stored.slices);
        }
        if put.holdouts.iter().eq(stored.holdouts.iter().filter(|holdout| !holdout.global)) {
            put.holdouts.clone_from(&stored.holdouts);
        }
        put.started_at = put.started_at.or(stored.started_at);
        put.own_homes |= stored.own_homes;
        put.stopped_at = put.stopped_at.or(stored.stopped_at);
        put.shipped_arm = put.shipped_arm.or_else(|| stored.shipped_arm.clone());
        Ok(put)
    }
}
