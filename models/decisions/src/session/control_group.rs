//! The control group: a small random share of the score's declines that a flow approves.
//!
//! A declined unit never shows what it would have done, so its label is missing not at random. The
//! labels of the control group, weighted by the inverse of its share, stand for all such declines
//! (Horvitz and Thompson, 1952).

use sha2::{Digest, Sha256};
use verdict_config::definition::{Category, Outcome};
use verdict_rules::Evidence;

use super::hits::EffectiveHit;
use super::{Assessment, Session, level_outcome};
use crate::score::{self, Tally};

impl Session {
    /// Draws whether this decision is in the flow's control group, by a hash of the secret, the flow
    /// and the unit, or the decision's id without a unit. A session that never draws is not in it.
    ///
    /// A test request is never in it, because a client could search for such units without a trace
    /// in any window.
    pub fn draw_control_group(&mut self, secret: &[u8; 16]) {
        let inputs = &self.inputs;
        let Some(percent) = inputs.flow.definition.control_percent() else { return };
        if inputs.flow.definition.is_shadow() {
            // Every payment goes through, so none has to stand for others.
            return;
        }
        let subject = inputs.unit.as_ref().unwrap_or(&inputs.id);
        self.is_drawn = !inputs.test && position(secret, &inputs.flow.name, subject) < percent;
    }

    /// Returns the control group's share in percent, if it lifts the decline that the level requests.
    /// The caller has checked that nothing but the level objects to an approval.
    pub(super) fn control_percent(&self, assessment: &Assessment) -> Option<f64> {
        let definition = &self.inputs.flow.definition;
        let percent = definition.control_percent().filter(|_| self.is_drawn)?;
        let is_declined = level_outcome(definition, assessment.level?) == Outcome::Decline;
        // A rule that the cost budget skipped may be a hard one.
        let ran_all_rules = !self.early_result()?.exceeded && !assessment.late.exceeded;
        let has_hard_hit = self.hits(&assessment.late).any(|hit| self.is_binding(&hit, assessment));
        (is_declined && ran_all_rules && !has_hard_hit).then_some(percent)
    }

    /// Returns whether a hit forbids an approval although it names no outcome. These are sanctions,
    /// and floors or points for an entry of a list that suffice for a decline.
    fn is_binding(&self, hit: &EffectiveHit<'_>, assessment: &Assessment) -> bool {
        if hit.info.category == Some(Category::Sanctions) {
            return true;
        }
        let is_listed = hit.evidence.iter().any(|evidence| match evidence {
            Evidence::Listed { .. } | Evidence::ListedText { .. } | Evidence::Name { .. } => true,
            Evidence::Terms { .. } | Evidence::Row { .. } => false,
        });
        let points = hit.effect.points.filter(|points| is_listed && *points > 0);
        let definition = &self.inputs.flow.definition;
        let mut alone = Tally::new(if points.is_some() { definition.score.base } else { 0 });
        alone.add(points, hit.effect.floor, None);
        let level = score::level(&self.inputs.levels(assessment.segment), alone.score());
        hit.hard && alone.score() > 0 && level_outcome(definition, level) >= Outcome::Decline
    }
}

/// Returns a uniform position from 0 to below 100. A larger share keeps the units of a smaller one.
pub(super) fn position(secret: &[u8; 16], flow: &str, subject: &str) -> f64 {
    let mut hasher = Sha256::new();
    hasher.update(b"verdict control group 1");
    hasher.update(secret);
    for part in [flow, subject] {
        hasher.update((part.len() as u64).to_le_bytes());
        hasher.update(part);
    }
    let [a, b, c, d, ..]: [u8; 32] = hasher.finalize().into();
    f64::from(u32::from_le_bytes([a, b, c, d])) / (f64::from(u32::MAX) + 1.0) * 100.0
}
