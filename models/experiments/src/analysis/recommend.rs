//! The recommendation, from the health checks and the planned tests alone.

use verdict_config::definition::ExperimentState;

use super::Analysis;
use crate::plan::{self, MetricTest};
use crate::report::text::{amount, difference, p_value};
use crate::result::RecommendedAction as Action;
use crate::result::TestFinding::{Better, NonInferior, Pending, Undecided, Worse};
use crate::result::{
    HealthCheck, HealthCheckStatus, MetricResult, MetricRole, PlannedTest, Recommendation,
};

/// The planned test of one metric in one arm.
#[derive(Clone, Copy)]
struct Claim<'a> {
    arm: &'a str,
    plan: &'a MetricTest<'a>,
    test: &'a PlannedTest,
    /// The present estimate; higher is better.
    benefit: f64,
    /// Whether the present always-valid interval is wholly on the good side.
    looks_good: bool,
}

impl Claim<'_> {
    fn is_harm(&self) -> bool {
        self.test.finding == Worse && self.plan.role != MetricRole::Secondary
    }

    fn allows_shipping(&self) -> bool {
        match (self.plan.role, self.test.finding) {
            (MetricRole::Secondary, _) | (_, Better | NonInferior) => true,
            (MetricRole::Guardrail, Undecided) if self.plan.is_default => {
                self.test.estimate.is_some_and(|estimate| self.plan.distance(estimate) >= 0.0)
            }
            (MetricRole::Guardrail, Undecided) => self.plan.margin.is_none(),
            _ => false,
        }
    }

    /// Returns the finding as the predicate of a sentence about the arm.
    fn predicate(&self) -> String {
        let kind = self.plan.metric.r#type;
        let role = if self.plan.role == MetricRole::Guardrail { "the guardrail " } else { "" };
        let metric = format!("{role}{}", self.plan.metric.metric);
        let margin = self.plan.margin.map(|margin| amount(kind, margin));
        let finding = match (self.test.finding, margin) {
            (Pending, _) => format!("has no test on {metric}"),
            (Worse, None) => format!("is worse on {metric}"),
            (Worse, Some(margin)) => format!("loses more than {margin} on {metric}"),
            (Undecided, None) => format!("has no proven effect on {metric}"),
            (Undecided, Some(margin)) => format!("may lose more than {margin} on {metric}"),
            (Better | NonInferior, None) => format!("is better on {metric}"),
            (Better | NonInferior, Some(margin)) => format!("loses less than {margin} on {metric}"),
        };
        let Some((estimate, adjusted)) = self.test.estimate.zip(self.test.p_adjusted) else {
            return format!("{finding} ({})", self.test.reason.as_deref().unwrap_or_default());
        };
        let look = self.test.look.map(|look| format!(" at look {look}")).unwrap_or_default();
        format!(
            "{finding} ({}{look}, adjusted p {})",
            difference(kind, estimate),
            p_value(adjusted)
        )
    }
}

fn advise(action: Action, sentence: String) -> Recommendation {
    Recommendation { action, arm: None, sentence }
}

impl Analysis<'_> {
    pub(super) fn recommend(
        &self,
        metrics: &[MetricResult],
        health: &[HealthCheck],
    ) -> Recommendation {
        let experiment = &self.design.experiment;
        let nothing =
            |reason| advise(Action::None, format!("There is nothing to judge: {reason}."));
        if experiment.state == ExperimentState::Draft {
            return nothing("the experiment has not started");
        }
        let failed = health.iter().filter(|check| check.status == HealthCheckStatus::Failed);
        let failures: Vec<&str> = failed.map(|check| check.detail.as_str()).collect();
        if !failures.is_empty() {
            let sentence = format!("Do not act on this result: {}.", failures.join("; "));
            return advise(Action::Blocked, sentence);
        }
        if experiment.state == ExperimentState::Archived && self.units == 0 {
            return nothing("the experiment is archived, and no checkpoint has units");
        }
        let listed = self.tests.iter().filter(|test| !test.is_default).count();
        if listed < experiment.metrics.len() + experiment.guardrails.len() {
            return nothing("the catalogue lacks a metric of the experiment");
        }
        // An arm that never had a weight beside the control can neither win nor lose.
        let arms = (1..experiment.arms.len())
            .filter(|arm| self.slices.common(&[0, *arm]).contains(&true))
            .map(|arm| self.claims(metrics, arm));
        let (harmful, open): (Vec<_>, Vec<_>) =
            arms.partition(|claims| claims.iter().any(Claim::is_harm));
        let harm = harmful.iter().flatten().find(|claim| claim.is_harm()).map(|claim| {
            let others = match harmful.len() - 1 {
                0 => String::new(),
                others => format!(", and {others} more of the arms failed a test"),
            };
            format!("{} {}{others}", claim.arm, claim.predicate())
        });
        if let (Some(harm), true) = (&harm, open.is_empty()) {
            return advise(Action::KeepControl, format!("Keep {}: {harm}.", self.arm_name(0)));
        }
        if experiment.metrics.is_empty() {
            return nothing("the experiment has no primary metric");
        }
        self.choose(open, harm)
            .unwrap_or_else(|| nothing("no slice has both the control and another arm"))
    }

    fn claims<'a>(&'a self, metrics: &'a [MetricResult], arm: usize) -> Vec<Claim<'a>> {
        let claims = self.tests.iter().zip(metrics).filter_map(|(plan, metric)| {
            let comparison = metric.comparisons.get(arm - 1)?;
            let benefit = comparison.estimate.map(|value| value * plan::sign(metric.direction));
            let benefit = benefit.unwrap_or(f64::NEG_INFINITY);
            let looks_good = (comparison.anytime.as_ref())
                .is_some_and(|anytime| anytime.ci.iter().all(|end| plan.distance(*end) > 0.0));
            let test = comparison.test.as_ref()?;
            Some(Claim { arm: &comparison.arm, plan, test, benefit, looks_good })
        });
        claims.collect()
    }

    /// Judges the arms without proven harm. The first claim of each is on the primary metric.
    fn choose(
        &self,
        mut arms: Vec<Vec<Claim<'_>>>,
        harm: Option<String>,
    ) -> Option<Recommendation> {
        let benefit = |claims: &[Claim<'_>]| claims.first().map_or(0.0, |claim| claim.benefit);
        arms.sort_by(|one, other| benefit(other).total_cmp(&benefit(one)));
        let mut winners = arms.iter().filter(|claims| claims.iter().all(Claim::allows_shipping));
        if let Some(best) = winners.next() {
            return self.ship(best, winners.count());
        }
        let can_pass = |claim: &Claim<'_>| claim.allows_shipping() || self.can_change(claim.plan);
        let hopeful = arms.iter().find(|claims| claims.iter().all(can_pass));
        let claims = hopeful.or(arms.first())?;
        let primary = claims.first()?;
        let obstacle = claims.iter().find(|claim| !can_pass(claim));
        let obstacle = obstacle.or_else(|| claims.iter().find(|claim| !claim.allows_shipping()))?;
        let mut reason = format!("{} {}", primary.arm, primary.predicate());
        if obstacle.plan.role != MetricRole::Primary {
            reason += &format!(", but {}", obstacle.predicate());
        }
        if hopeful.is_none() && obstacle.looks_good && obstacle.test.look.is_some() {
            reason += ", though the present data favour it and call for a new experiment";
        }
        reason.extend(harm.map(|harm| format!("; {harm}")));
        if hopeful.is_none() {
            let cause = if self.has_ended() { "experiment" } else { "planned test" };
            let control = self.arm_name(0);
            let sentence = format!("Keep {control}, as the {cause} ended without proof: {reason}.");
            return Some(advise(Action::Inconclusive, sentence));
        }
        let closed =
            self.why_closed().map(|cause| format!("Stop or extend the experiment, as {cause}"));
        let advice = match self.design.experiment.state {
            _ if self.is_look_due(obstacle.plan) => "Wait for the next checkpoint",
            ExperimentState::Running => closed.as_deref().unwrap_or("Keep the experiment running"),
            ExperimentState::Paused => "Resume the experiment",
            _ => "Wait until all units are mature",
        };
        Some(advise(Action::Continue, format!("{advice}: {reason}.")))
    }

    fn ship(&self, claims: &[Claim<'_>], other_winners: usize) -> Option<Recommendation> {
        let (experiment, primary) = (&self.design.experiment, claims.first()?);
        let decides = |claim: &&Claim<'_>| claim.plan.role != MetricRole::Secondary;
        let mut deciding = claims.iter().filter(decides).map(|claim| &claim.plan.metric.metric);
        if let Some(late) = deciding.find(|name| self.late_metrics().any(|late| late == *name)) {
            let sentence = format!(
                "Do not ship on this result alone: {} {}, but {late} was added after the start and \
                 may lack the values that show harm. Send its earlier outcomes again and judge its \
                 numbers, or start a new experiment.",
                primary.arm,
                primary.predicate()
            );
            return Some(advise(Action::Inconclusive, sentence));
        }
        let verb = match experiment.shipped_arm.as_deref() {
            None => "Ship".to_owned(),
            Some(shipped) if shipped == primary.arm => "The data support".to_owned(),
            Some(shipped) => format!("The arm {shipped} was shipped, but the data favour"),
        };
        let mut sentence = format!("{verb} {}: it {}", primary.arm, primary.predicate());
        if other_winners > 0 {
            sentence += &format!(", has the best estimate of {} such arms", other_winners + 1);
        }
        if claims.iter().any(|claim| claim.plan.role == MetricRole::Guardrail) {
            sentence += " and passes every guardrail";
        }
        let present = primary.benefit * plan::sign(primary.plan.metric.direction);
        if present.is_finite() && primary.plan.distance(present) <= 0.0 {
            let present = difference(primary.plan.metric.r#type, present);
            sentence += &format!(", though the present estimate is {present}");
        } else if let Some(secondary) = claims.iter().find(|claim| claim.test.finding == Worse) {
            sentence += &format!(", though it {}", secondary.predicate());
        }
        let late = self.late_metrics().collect::<Vec<_>>().join(", ");
        if !late.is_empty() {
            sentence +=
                &format!("; but first check for missing values of {late}, added after the start");
        }
        let arm = Some(primary.arm.to_owned());
        Some(Recommendation { action: Action::Ship, arm, sentence: sentence + "." })
    }

    /// Returns whether more units or a further look can still change a test.
    fn can_change(&self, test: &MetricTest<'_>) -> bool {
        let is_spent = self.schedule(test).is_some() && self.next_look(test).is_none();
        if is_spent || self.design.experiment.state == ExperimentState::Archived {
            return false;
        }
        !self.has_ended() || self.awaits_maturity(test) || self.is_look_due(test)
    }
}
