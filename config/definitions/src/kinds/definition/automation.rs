//! The freeze, the budget and the account of automatic actions.
//!
//! They are three objects, so that the cluster's bookkeeping never conflicts with a person's freeze.

use indexmap::IndexMap;
use serde::{Deserialize, Serialize};

use super::{RollbackStrategy, RolloutAction, RolloutDefinition, RolloutPhase, RolloutState};
use crate::kinds::{Kind, OwnershipPlace, Properties, Restoration};
use crate::settings::Role;
use crate::time::{DAY_MS, DurationMs};
use crate::{Code, Fault, Faults, TimestampMs};

/// The name of the [`AutomationPolicy`].
pub const AUTOMATION_POLICY_NAME: &str = "policy";
/// The name of the [`AutomationFreeze`].
pub const AUTOMATION_FREEZE_NAME: &str = "freeze";
/// The name of the [`AutomationAccount`].
pub const AUTOMATION_ACCOUNT_NAME: &str = "account";

/// The most withdrawn challengers, and the most flows, that the account keeps. The oldest go first.
const REMEMBERED_MAX: usize = 128;

/// The limits of the controller: `automation/policy`. They stop advances, and never a rollback.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AutomationPolicy {
    /// The most automatic steps, promotions and rollbacks of all rollouts in one day of UTC.
    pub actions_per_day: u32,
    /// The time after an automatic rollback in which no rollout of that flow advances.
    pub cool_down: DurationMs,
}

impl Default for AutomationPolicy {
    fn default() -> Self {
        Self { actions_per_day: 100, cool_down: DurationMs(DAY_MS / 24) }
    }
}

impl Kind for AutomationPolicy {
    const PROPERTIES: Properties = Properties {
        title: "Automation",
        role: Role::Releaser,
        ownership: OwnershipPlace::Nowhere,
        restoration: Restoration::ByName,
        example: (AUTOMATION_POLICY_NAME, r#"{"actions_per_day":20}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let fault = || Fault::new(Code::InvalidName, "", "name the object `policy` or `freeze`");
        Faults::from_iter((name != AUTOMATION_POLICY_NAME).then(fault))
    }
}

/// The stop of all automatic actions: `automation/freeze`. It holds while the object exists.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AutomationFreeze {
    /// The cause, in a sentence.
    pub reason: String,
}

impl Kind for AutomationFreeze {
    const PROPERTIES: Properties = Properties {
        restoration: Restoration::Never("changes only by `verdict admin freeze`"),
        example: (AUTOMATION_FREEZE_NAME, r#"{"reason":"incident"}"#),
        ..AutomationPolicy::PROPERTIES
    };
}

/// The account of all rollouts: `automation/account`. It outlives their objects.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct AutomationAccount {
    /// The day of the last automatic action, in days since 1970.
    pub day: i64,
    /// The automatic actions of that day.
    pub actions: u32,
    /// The time of the last automatic rollback, by flow; by key for a rollout without a flow.
    pub rolled_back_at: IndexMap<String, TimestampMs>,
    /// Hashes of withdrawn challengers, oldest first. Only a person starts them again.
    pub withdrawn: Vec<String>,
    /// The numbers of runs by their end.
    pub statistics: RolloutStatistics,
}

/// The numbers of runs by their end.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
#[serde(deny_unknown_fields, default)]
pub struct RolloutStatistics {
    /// Runs that began.
    pub started: u64,
    /// Runs whose challenger stayed. A later abort takes the run out of this number.
    pub completed: u64,
    /// Runs whose challenger was withdrawn.
    pub rolled_back: u64,
    /// Runs that could not go on.
    pub failed: u64,
    /// Rollbacks by the controller, partial ones included.
    pub automatic_rollbacks: u64,
    /// Rollbacks by people, partial ones included.
    pub manual_rollbacks: u64,
    /// Both by strategy.
    pub by_strategy: IndexMap<RollbackStrategy, u64>,
}

impl Kind for AutomationAccount {
    const PROPERTIES: Properties =
        Properties { example: (AUTOMATION_ACCOUNT_NAME, "{}"), ..RolloutState::PROPERTIES };
}

fn cool_down_key(definition: &RolloutDefinition) -> &str {
    definition.flow.as_ref().unwrap_or(&definition.rollout)
}

impl AutomationAccount {
    /// Returns the automatic actions of the day of `now`.
    #[must_use]
    pub const fn actions_today(&self, now: TimestampMs) -> u32 {
        if self.day == now.0.div_euclid(DAY_MS) { self.actions } else { 0 }
    }

    /// Records the transition from a phase to `next`. A new run has no phase before.
    pub fn record(
        &mut self,
        definition: &RolloutDefinition,
        before: Option<RolloutPhase>,
        next: &RolloutState,
    ) {
        let (action, now) = (next.last.action, next.last.at);
        let is_step =
            action == RolloutAction::Advance && before.is_some_and(RolloutPhase::advances_traffic);
        let is_back = action.is_withdrawal() && next.last.is_automatic();
        if is_step || is_back {
            self.actions = self.actions_today(now).saturating_add(1);
            self.day = now.0.div_euclid(DAY_MS);
        }
        if is_back {
            self.rolled_back_at.shift_remove(cool_down_key(definition));
            self.rolled_back_at.insert(cool_down_key(definition).to_owned(), now);
            self.rolled_back_at.drain(..self.rolled_back_at.len().saturating_sub(REMEMBERED_MAX));
        }
        if action.is_withdrawal() || next.phase == RolloutPhase::Completed {
            self.withdrawn.retain(|hash| *hash != next.challenger_hash);
            self.withdrawn.extend(action.is_withdrawal().then(|| next.challenger_hash.clone()));
            self.withdrawn.drain(..self.withdrawn.len().saturating_sub(REMEMBERED_MAX));
        }
        self.statistics.record(before, next);
    }
}

impl RolloutStatistics {
    fn record(&mut self, before: Option<RolloutPhase>, next: &RolloutState) {
        let count = |sum: &mut u64, holds: bool| *sum = sum.saturating_add(u64::from(holds));
        let action = next.last.action;
        let is_undone = before == Some(RolloutPhase::Completed);
        self.completed = self.completed.saturating_sub(u64::from(is_undone));
        count(&mut self.started, before.is_none());
        count(&mut self.completed, next.phase == RolloutPhase::Completed);
        count(&mut self.rolled_back, next.phase == RolloutPhase::RolledBack);
        count(&mut self.failed, next.phase == RolloutPhase::Failed);
        count(&mut self.automatic_rollbacks, action == RolloutAction::Rollback);
        count(&mut self.manual_rollbacks, action == RolloutAction::Abort);
        if matches!(action, RolloutAction::Rollback | RolloutAction::Abort) {
            count(
                self.by_strategy.entry(next.last.strategy.unwrap_or_default()).or_default(),
                true,
            );
        }
    }
}

/// The three objects together.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize, schemars::JsonSchema)]
pub struct Automation {
    /// The freeze, if there is one.
    pub freeze: Option<AutomationFreeze>,
    /// The limits.
    pub policy: AutomationPolicy,
    /// The account.
    pub account: AutomationAccount,
}

impl Automation {
    /// Returns whether all automatic actions are stopped.
    #[must_use]
    pub const fn is_frozen(&self) -> bool {
        self.freeze.is_some()
    }

    /// Returns the automatic actions that are left for the day of `now`.
    #[must_use]
    pub const fn budget_left(&self, now: TimestampMs) -> u32 {
        self.policy.actions_per_day.saturating_sub(self.account.actions_today(now))
    }

    /// Returns the end of the last cool-down that applies to a rollout. It may be in the past.
    #[must_use]
    pub fn cool_down_until(&self, definition: &RolloutDefinition) -> Option<TimestampMs> {
        let at = self.account.rolled_back_at.get(cool_down_key(definition))?;
        Some(TimestampMs(at.0.saturating_add(self.policy.cool_down.0)))
    }

    /// Describes why the controller may not give a challenger more traffic.
    #[must_use]
    pub fn obstacle(&self, definition: &RolloutDefinition, now: TimestampMs) -> Option<String> {
        if self.is_frozen() {
            return Some("all automatic actions are frozen".to_owned());
        }
        if self.budget_left(now) == 0 {
            let budget = self.policy.actions_per_day;
            return Some(format!("the budget of {budget} automatic actions a day is used up"));
        }
        let until = self.cool_down_until(definition).filter(|until| now < *until)?;
        Some(format!("the cool-down after a rollback lasts until {until}"))
    }
}
