//! Limits of a key beyond its role: it may change objects of certain flows or regions only.
//!
//! Flows, rule sets of a flow and snoozes of a flow's rules belong to that flow. (A separate check
//! verifies that the rule set of a snooze belongs to the named flow.) Flags, experiments and
//! rollouts belong to the regions that they are limited to. Objects without a flow are outside a
//! scope that names flows; objects for all regions are outside a scope that names regions. An
//! experiment also belongs to its flow, unless its arms set variants of flags. A rollout also
//! belongs to its flow, and the scope must cover every object that it can change. A flow whose
//! windows count other flows reads their data, so the scope must name them too.

use serde::Deserialize;
use verdict_config::definition::SourceValue;
use verdict_config::definition::{FlowDefinition, RolloutDefinition};
use verdict_config::kinds::{FlowScope, Kind};
use verdict_config::{FromText, ObjectKind, ObjectType};

use crate::catalogue::Catalogue;
use crate::command::{Change, ChangeSet};
use crate::experiments::sets_variants;
use crate::rollouts;

/// The limits of a key.
#[derive(Debug, Clone, Copy, Default)]
pub struct Scope<'key> {
    /// The permitted flows, or `None` for all.
    pub flows: Option<&'key [String]>,
    /// The permitted regions, or `None` for all.
    pub regions: Option<&'key [String]>,
}

/// The error for an object outside a scope.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{what} is outside the scope of the key, which is limited to {limits}")]
pub struct OutOfScope {
    /// The object.
    pub what: String,
    /// The limits of the key.
    pub limits: String,
}

/// The fields of a value that name its flow and regions.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Belongs {
    flow: Option<String>,
    regions: Vec<String>,
}

impl Scope<'_> {
    /// Returns whether the scope has no limits.
    #[must_use]
    pub const fn is_everything(&self) -> bool {
        self.flows.is_none() && self.regions.is_none()
    }

    /// Checks that a change set touches only objects inside the scope, both before and after the
    /// change.
    ///
    /// # Errors
    /// The first object outside the scope.
    pub fn covers(&self, set: &ChangeSet, catalogue: &Catalogue) -> Result<(), OutOfScope> {
        if self.is_everything() || rollouts::read_answer(&set.changes).is_some() {
            return Ok(());
        }
        let is_repeat = catalogue.is_repeat(set);
        for change in &set.changes {
            if change.kind == ObjectKind::Experiment && is_repeat {
                continue;
            }
            let source = Some(change).filter(|change| change.kind == ObjectKind::Source);
            if let Some(id) = source.and_then(|source| SourceValue::described(&source.name)) {
                // A text needs the scope of its object, which this loop checks if the set has it.
                let is_in_set = set.changes.iter().any(|it| it.object().as_ref() == Ok(&id));
                if !is_in_set {
                    let present = catalogue.get(&id).map_or(&b"{}"[..], |object| &object.body);
                    self.covers_change(
                        &Change::put(id.kind, id.name.as_str(), present),
                        catalogue,
                    )?;
                }
            } else if !rollouts::is_planned(change.object_type()) {
                self.covers_change(change, catalogue)?;
            } else if change.kind == ObjectKind::RolloutState {
                // A verb needs the same scope as a change of its rollout.
                self.covers_change(&Change::delete(ObjectKind::Rollout, &change.name), catalogue)?;
            }
        }
        Ok(())
    }

    fn covers_change(&self, change: &Change, catalogue: &Catalogue) -> Result<(), OutOfScope> {
        let before = change.object().ok().and_then(|id| catalogue.get(&id));
        let bodies = [before.map(|object| &object.body[..]), change.body.as_deref()];
        for body in bodies.into_iter().flatten() {
            if !self.covers_object(change.kind, &change.name, body) {
                let what = format!("{}/{}", change.kind, change.name);
                return Err(OutOfScope { what, limits: self.limits() });
            }
            if change.kind == ObjectKind::Flow
                && let Some(counted) = self.find_uncovered_counted_flow(body)
            {
                let what = format!("flow/{counted}, which a window of {} counts,", change.name);
                return Err(OutOfScope { what, limits: self.limits() });
            }
            // The leader refuses an invalid rollout, whose size has no bound.
            if change.kind == ObjectKind::Rollout
                && let Ok(rollout) = RolloutDefinition::from_text(body)
                && rollout.validate(&change.name).is_empty()
            {
                let reach = rollouts::reach(catalogue, &rollout);
                reach.iter().try_for_each(|change| self.covers_change(change, catalogue))?;
            }
        }
        Ok(())
    }

    fn find_uncovered_counted_flow(&self, body: &[u8]) -> Option<String> {
        let allowed = self.flows?;
        let json: serde_json::Value = serde_json::from_slice(body).ok()?;
        // The leader refuses a flow that does not parse.
        let flow = FlowDefinition::deserialize(&json).ok()?;
        flow.other_counted_flows().find(|counted| !allowed.contains(counted)).cloned()
    }

    fn covers_object(&self, kind: ObjectKind, name: &str, body: &[u8]) -> bool {
        let belongs: Belongs = serde_json::from_slice(body).unwrap_or_default();
        let properties = ObjectType::of(kind, name).properties();
        let flow = match properties.flow {
            FlowScope::None => None,
            FlowScope::Name => Some(name),
            FlowScope::Key if kind == ObjectKind::Experiment && sets_variants(body) => None,
            FlowScope::Key => belongs.flow.as_deref(),
        };
        let in_flows = self
            .flows
            .is_none_or(|flows| flow.is_some_and(|flow| flows.iter().any(|known| known == flow)));
        let in_regions = self.regions.is_none_or(|regions| {
            properties.has_regions
                && !belongs.regions.is_empty()
                && belongs.regions.iter().all(|region| regions.contains(region))
        });
        in_flows && in_regions
    }

    fn limits(&self) -> String {
        let describe = |what: &str, names: Option<&[String]>| {
            names.map(|names| format!("the {what} {}", names.join(", ")))
        };
        let limits = [describe("flows", self.flows), describe("regions", self.regions)];
        limits.into_iter().flatten().collect::<Vec<_>>().join(" and ")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(scope: Scope<'_>, kind: ObjectKind, body: &str, covered: bool) {
        let set =
            ChangeSet::new("r".to_owned(), String::new(), vec![Change::put(kind, "payment", body)]);
        let catalogue = Catalogue::new(crate::catalogue::Limits::default());
        let answer = scope.covers(&set, &catalogue);
        assert_eq!(answer.is_ok(), covered, "{kind} {body}: {answer:?}");
    }

    /// Returns whether a flow scope and a region scope cover a kind, for an object that names both.
    /// The match has no wildcard, so that a new kind does not compile until it is added here.
    const fn covered_by(kind: ObjectKind) -> (bool, bool) {
        match kind {
            ObjectKind::Flow | ObjectKind::RuleSet => (true, false),
            ObjectKind::Flag => (false, true),
            ObjectKind::Experiment | ObjectKind::Rollout => (true, true),
            // They follow their rollout, and the leader refuses them without one.
            ObjectKind::RolloutState | ObjectKind::RolloutUndo => (true, true),
            ObjectKind::Monitor => (true, false),
            // It follows the object that its name describes.
            ObjectKind::Source => (false, false),
            ObjectKind::Segment
            | ObjectKind::List
            | ObjectKind::Table
            | ObjectKind::Model
            | ObjectKind::Alias
            | ObjectKind::Metric
            | ObjectKind::Label
            | ObjectKind::Key
            | ObjectKind::Automation
            | ObjectKind::Profile
            | ObjectKind::Suite
            | ObjectKind::TestResult
            | ObjectKind::Trigger
            | ObjectKind::Silence
            | ObjectKind::Learning
            | ObjectKind::LearningJob
            | ObjectKind::Quarantine
            | ObjectKind::Lineage
            | ObjectKind::Validation
            | ObjectKind::Hold
            | ObjectKind::Queue
            | ObjectKind::Guard
            | ObjectKind::ChangeDraft
            | ObjectKind::Member
            | ObjectKind::Setting => (false, false),
        }
    }

    #[test]
    fn every_kind_is_covered_by_the_right_scopes() {
        let (flow, region) = (["payment".to_owned()], ["eu".to_owned()]);
        let body = r#"{"flow":"payment","regions":["eu"]}"#;
        for kind in ObjectKind::ALL {
            let (by_flow, by_region) = covered_by(kind);
            let flows = Scope { flows: Some(&flow), ..Scope::default() };
            let regions = Scope { regions: Some(&region), ..Scope::default() };
            check(flows, kind, body, by_flow);
            check(regions, kind, body, by_region);
            check(
                Scope { flows: Some(&flow), regions: Some(&region) },
                kind,
                body,
                by_flow && by_region,
            );
            check(Scope::default(), kind, body, true);
        }
    }

    #[test]
    fn objects_belong_to_flows_and_regions() {
        let (payment, europe) = (["payment".to_owned()], ["eu".to_owned(), "uk".to_owned()]);
        let flows = Scope { flows: Some(&payment), ..Scope::default() };
        check(flows, ObjectKind::Flow, "{}", true);
        let counts_login = r#"{"flow":"payment","fields":{},
            "windows":{"w":{"of":"count","over":"1h","key":"user","flow":"login"}}}"#;
        check(flows, ObjectKind::Flow, counts_login, false);
        check(flows, ObjectKind::Flow, &counts_login.replace("login", "payment"), true);
        check(flows, ObjectKind::RuleSet, r#"{"flow":"payment"}"#, true);
        check(flows, ObjectKind::RuleSet, r#"{"flow":"merchant"}"#, false);
        check(flows, ObjectKind::RuleSet, "{}", false);
        check(flows, ObjectKind::List, "{}", false);
        check(flows, ObjectKind::Key, r#"{"flow":"payment"}"#, false);

        let regions = Scope { regions: Some(&europe), ..Scope::default() };
        check(regions, ObjectKind::Flag, r#"{"regions":["eu"]}"#, true);
        check(regions, ObjectKind::Flag, r#"{"regions":["eu","us"]}"#, false);
        check(regions, ObjectKind::Flag, r#"{"regions":[]}"#, false);
        check(regions, ObjectKind::List, r#"{"regions":["eu"]}"#, false);

        let both = Scope { flows: Some(&payment), regions: Some(&europe) };
        check(both, ObjectKind::Flag, r#"{"regions":["eu"]}"#, false);
        check(Scope::default(), ObjectKind::Key, "{}", true);
        check(flows, ObjectKind::Setting, r#"{"flow":"payment"}"#, false);

        let snooze = |flow: &str| {
            let body = format!(r#"{{"flow":"{flow}"}}"#);
            let change = Change::put(ObjectKind::Setting, "snooze-1", body);
            let set = ChangeSet::new("r".to_owned(), String::new(), vec![change]);
            flows.covers(&set, &Catalogue::new(crate::catalogue::Limits::default())).is_ok()
        };
        assert!(snooze("payment") && !snooze("merchant"));
    }
}
