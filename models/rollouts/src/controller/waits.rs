//! The conditions of an advance.

use verdict_config::definition::{Measure, RolloutMode, RolloutPhase};
use verdict_config::time::{DAY_MS, DurationMs};

use super::Round;
use crate::differences::ClassVerdict;
use crate::evidence::{Check, needs_labels};
use crate::guardrails::{Scope, Subject, applicable};
use crate::pace::Floor;
use crate::verdict::{Wait, WaitKind};

/// A test at this share of its threshold holds the rollout.
const SUSPICION_ENTER: f64 = 0.2;
/// The hold lasts until the test is below this share, so that one lucky look does not end it.
const SUSPICION_LEAVE: f64 = 0.1;
/// With fewer groups of units in an arm, the test could hardly prove even a total failure.
const PROMOTION_GROUPS_MIN: u64 = 32;
/// The decisions of a classifier's default shadow step. They very likely have a class of 1 percent.
const COMPARISONS_WANTED: i64 = 600;
/// The longest wait for them, which leaves a day of the step's `duration_max`.
const COMPARISONS_TIME_MAX: DurationMs = DurationMs(6 * DAY_MS);

#[derive(Default)]
struct Waits(Vec<Wait>);

impl Waits {
    fn add(&mut self, kind: WaitKind, detail: impl Into<Option<String>>) {
        self.0.extend(detail.into().map(|detail| Wait { kind, detail }));
    }

    fn add_check(&mut self, kind: WaitKind, name: &str, check: &Check) {
        if let Check::Pending(detail) = check {
            self.add(kind, format!("{name}: {detail}"));
        }
    }

    fn require_count(&mut self, kind: WaitKind, name: &str, counts: [i64; 2], needed: u64) {
        let [canary, control] = counts;
        if u64::try_from(canary.min(control)).unwrap_or(0) < needed {
            let detail =
                format!("{name}: the canary has {canary} and the control {control} of {needed}");
            self.add(kind, detail);
        }
    }
}

impl Round<'_> {
    /// Returns every condition of the next advance that is not met.
    pub(super) fn waits(&self) -> Vec<Wait> {
        let mut waits = Waits::default();
        self.check_permission(&mut waits);
        if self.phase() == RolloutPhase::Champion {
            waits.add(WaitKind::Time, self.time_left("the watch", self.watch_time()));
            self.check_health(&mut waits);
            return waits.0;
        }
        waits.add_check(WaitKind::Readiness, "readiness", &self.evidence.readiness);
        let promotes = self.is_last && !self.phase().is_preparing();
        if promotes || self.phase() == RolloutPhase::Distributed {
            waits.add_check(WaitKind::Suite, "test suite", &self.evidence.suite);
        }
        if !self.phase().is_preparing() {
            waits.add(WaitKind::Time, self.time_left("the step", self.step.duration_min));
            self.check_health(&mut waits);
            self.check_samples(&mut waits);
            self.check_measures(&mut waits);
            waits.add(WaitKind::Time, self.find_short_comparison());
            waits.add(WaitKind::Labels, self.find_unchecked_classes());
            waits.add(WaitKind::Suspicion, self.find_blindness());
            waits.add(WaitKind::Labels, self.find_unexplained_stops());
            self.check_margins(&mut waits);
        }
        waits.0
    }

    /// Returns whether this is a new classifier's default shadow step, with fewer decisions than these.
    pub(super) fn has_compared_under(&self, decisions: i64) -> bool {
        self.follows_traffic()
            && self.phase() == RolloutPhase::Shadow
            && self.rollout.compares_classifiers()
            && !self.assessment.counts.classes.by_class.is_empty()
            && self.decisions(None)[1] < decisions
    }

    /// Describes a default shadow step that is too small to show the loss of a rare class.
    fn find_short_comparison(&self) -> Option<String> {
        if !self.has_compared_under(COMPARISONS_WANTED) {
            return None;
        }

        let [_, compared] = self.decisions(None);
        let name = format!("with {compared} of {COMPARISONS_WANTED} classes compared, the step");
        self.time_left(&name, COMPARISONS_TIME_MAX)
    }

    fn find_unchecked_classes(&self) -> Option<String> {
        let open = self.differences.iter().find(|found| found.verdict == ClassVerdict::Open)?;
        Some(open.describe_wait(self.evidence.queue.as_deref()))
    }

    /// Returns whether the comparison of classes stands in for the labels of a default guardrail.
    /// Reviews and audits alone would never fill a step.
    fn is_settled_by_classes(&self, measure: &Measure) -> bool {
        let definition = self.rollout.definition;
        self.assessment.counts.has_strata()
            && definition.compares_classes(self.rollout.state)
            && definition.leaves_default(measure)
    }

    pub(super) fn time_left(&self, name: &str, duration: DurationMs) -> Option<String> {
        let left_ms = duration.0.saturating_sub(self.rollout.elapsed_ms(self.now));
        let seconds = left_ms.unsigned_abs().div_ceil(1_000);
        (left_ms > 0).then(|| format!("{name} lasts {duration}, of which {seconds} s are left"))
    }

    fn check_permission(&self, waits: &mut Waits) {
        let (definition, state) = (self.rollout.definition, self.rollout.state);
        let kind = match state.mode {
            RolloutMode::Running if definition.is_in_window(self.now) => WaitKind::Gate,
            RolloutMode::Running => WaitKind::Window,
            RolloutMode::Paused | RolloutMode::Frozen => WaitKind::Paused,
        };
        waits.add(kind, state.obstacle(definition, self.now));
        if !state.phase.advances_traffic() {
            return;
        }
        let limits = &self.evidence.limits;
        if limits.is_learning_paused {
            waits.add(WaitKind::Paused, "the learning of this model is paused".to_owned());
        }
        if let Some(budget) = limits.spent_budget {
            waits.add(WaitKind::Budget, format!("the day's budget of {budget} actions is spent"));
        }
        if let Some(until) = limits.cool_down_until.filter(|until| self.now < *until) {
            waits
                .add(WaitKind::CoolDown, format!("the cool-down after a rollback ends at {until}"));
        }
    }

    fn check_health(&self, waits: &mut Waits) {
        let evidence = self.evidence;
        if !evidence.silent.is_empty() {
            waits.add(WaitKind::Nodes, format!("no report from the nodes {:?}", evidence.silent));
        }
        for node in &evidence.nodes {
            let id = node.node_id;
            waits.add(
                WaitKind::Nodes,
                node.incomplete.as_ref().map(|why| format!("node {id}: {why}")),
            );
            if let Some(breaker) = &node.breaker {
                let detail =
                    format!("the circuit breaker of node {id} opened at {}", breaker.since);
                waits.add(WaitKind::Breaker, detail);
            }
        }
        if let Some(experiment) = &evidence.experiment {
            waits.add(WaitKind::Nodes, experiment.incomplete.clone());
        }
        let level = if evidence.was_clear { SUSPICION_ENTER } else { SUSPICION_LEAVE };
        let suspected = self.assessment.strongest().filter(|finding| finding.progress() >= level);
        if let Some(finding) = suspected {
            let degree = if finding.is_proven() { "proven harm" } else { "suspected" };
            waits.add(WaitKind::Suspicion, format!("{degree}: {finding}"));
        }
        waits.add(WaitKind::Suspicion, self.sample_ratio_mismatch().map(|found| found.to_string()));
    }

    /// Returns the decisions that each arm needs by now, and their name in a wait.
    fn samples_needed(&self) -> (u64, String) {
        let name = "decisions in this step".to_owned();
        if !self.follows_traffic() {
            return (self.step.samples_min.max(1), name);
        }

        let Floor { after_ms, samples } =
            Floor::of(self.rollout.definition, self.step, self.is_last);
        if self.rollout.elapsed_ms(self.now) >= after_ms {
            return (samples, name);
        }
        (
            self.step.samples_min,
            format!("{name} ({samples} are enough after {})", DurationMs(after_ms)),
        )
    }

    /// Returns the decisions of each arm that the proof of a passed step claims.
    pub(super) fn samples_min(&self) -> u64 {
        self.samples_needed().0.min(self.step.samples_min)
    }

    fn check_samples(&self, waits: &mut Waits) {
        if self.is_timed() {
            return;
        }
        let (needed, name) = self.samples_needed();
        if self.is_ramp() {
            let units = self.evidence.experiment.as_ref().map_or(0, |experiment| experiment.units);
            let detail = || format!("the experiment's smallest arm has {units} of {needed} units");
            return waits.add(WaitKind::Samples, (units < needed).then(detail));
        }
        waits.require_count(WaitKind::Samples, &name, self.decisions(None), needed);
        // A large region must not vouch for one that this step adds.
        let traffic = self.rollout.state.traffic.as_ref();
        let excluded = traffic.map_or(&[][..], |traffic| &traffic.excluded_regions);
        for region in self.step.regions.iter().filter(|region| !excluded.contains(region)) {
            let name = format!("decisions in region {region}");
            waits.require_count(WaitKind::Samples, &name, self.decisions(Some(region)), needed);
        }
        if self.is_last {
            let groups =
                self.assessment.counts.decisions.each_ref().map(|arm| arm.iter().count() as i64);
            let needed = needed.div_ceil(2).min(PROMOTION_GROUPS_MIN);
            waits.require_count(WaitKind::Samples, "groups of distinct units", groups, needed);
        }
    }

    /// Returns the decisions of canary and control in this epoch.
    pub(super) fn decisions(&self, region: Option<&str>) -> [i64; 2] {
        let nodes = self.evidence.nodes.iter();
        nodes
            .filter(|node| region.is_none_or(|region| node.region == region))
            .map(|node| node.tally.decisions(self.rollout.state.epoch))
            .fold([0, 0], |total, node| [0, 1].map(|arm| node[arm].saturating_add(total[arm])))
    }

    /// Requires values for each guardrail. Labels are late, so those of earlier steps count.
    fn check_measures(&self, waits: &mut Waits) {
        if self.phase() == RolloutPhase::Shadow && !self.is_last {
            return;
        }
        // Default steps leave labels to the watch. Listed guardrails still get them before the promotion.
        let listed = self.rollout.definition.guardrails.len();
        if self.follows_traffic() && (!self.is_last || listed == 0) {
            return;
        }

        let experiment = self.evidence.experiment.as_ref().filter(|_| self.is_last);
        waits.add(WaitKind::Labels, experiment.and_then(|it| it.blind.clone()));
        for (position, guardrail) in applicable(self.rollout) {
            if self.follows_traffic() && usize::from(position) >= listed {
                break;
            }

            if self.is_settled_by_classes(&guardrail.measure) {
                continue;
            }

            let subject = Subject::mean(position, guardrail, &self.assessment.counts);
            let totals = self.assessment.counts.measure(position, None).map(|arm| arm.total());
            // A missing outcome counts as 0, and silence as a negative label. So a broken feed would
            // look like two equal arms.
            let is_blind = self.is_last && totals.iter().all(|arm| arm.sum == 0);
            let (kind, values) = match &guardrail.measure {
                // Good models may miss nothing. The Brier score beside it waits for the labels.
                Measure::MissedRate if self.rollout.judges_model_by(&guardrail.measure) => continue,
                Measure::Outcome(_) | Measure::MissedRate if is_blind => {
                    waits.add(WaitKind::Labels, format!("the {subject} is still 0 in both arms"));
                    continue;
                }
                measure if needs_labels(measure) => (WaitKind::Labels, "labels"),
                Measure::EstimatedMisclassification => (WaitKind::Samples, "scores"),
                _ => continue,
            };
            let (name, open) = (format!("{values} for {subject}"), waits.0.len());
            waits.require_count(
                kind,
                &name,
                totals.map(|arm| arm.count),
                self.step.samples_min.max(1),
            );
            let has_enough_labels = kind == WaitKind::Labels && waits.0.len() == open;
            if self.is_last && has_enough_labels && self.assessment.counts.positives <= 0 {
                waits.add(kind, format!("{name}: none is positive, so their source may be broken"));
            }
            if has_enough_labels
                && subject.select(&self.assessment.counts, &Scope::All)[0].is_empty()
            {
                waits
                    .add(kind, format!("{name}: they are no random sample, so resolve the audits"));
            }
        }
    }

    /// Requires the proof of each margin in the last step that can measure it.
    fn check_margins(&self, waits: &mut Waits) {
        let steps = self.rollout.definition.steps();
        let is_shadow_next =
            steps.get(self.rollout.state.step as usize + 1).is_some_and(|next| next.shadow);
        for finding in self.assessment.margins(self.rollout) {
            let ends_with_shadow =
                matches!(&finding.subject, Subject::Mean { measure, .. } if measure.needs_shadow());
            if (self.is_last || (ends_with_shadow && !is_shadow_next)) && !finding.is_proven() {
                let margin = finding.claim.bound.abs();
                waits
                    .add(WaitKind::Margin, format!("no proof of a loss below {margin}: {finding}"));
            }
        }
    }
}
