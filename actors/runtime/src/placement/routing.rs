//! The routing of events of units: which homes may have an event.
//!
//! A run that started with regions has homes of its own, on the members of these regions. All other
//! runs share homes on all members. The node that recorded an event applies these rules before it
//! sends the event, so no other node can ask for more.

use std::collections::{BTreeMap, BTreeSet};

use verdict_compiler::ServingState;
use verdict_config::definition::{ExperimentState, allows_region};
use verdict_experiments::event::{Event, EventKind, TextHash};
use verdict_experiments::export::ExportSelection;

/// Returns whether every region of `inner` is one of `outer`. An empty list means all regions.
#[must_use]
pub fn is_within(inner: &[String], outer: &[String]) -> bool {
    outer.is_empty() || (!inner.is_empty() && inner.iter().all(|region| outer.contains(region)))
}

/// The limits of events at one revision. Homes are named by their run; `None` names the shared ones.
#[derive(Debug, Clone, Default)]
pub struct RowRouting {
    /// The regions of each run with its own homes.
    runs: BTreeMap<u64, Vec<String>>,
    /// Runs for which the node has or had homes. They may have left the catalogue.
    known_runs: BTreeSet<u64>,
    /// For each name of outcomes, the regions of every experiment and flow that reads it.
    readers: BTreeMap<TextHash, BTreeSet<Vec<String>>>,
    has_limited_flows: bool,
}

impl RowRouting {
    /// Reads the limits of a state.
    #[must_use]
    pub fn new(state: &ServingState, known_runs: BTreeSet<u64>) -> Self {
        let flows = || state.flows.values().map(|served| served.flow.definition());
        let designs = || state.experiments.designs.values();
        let has_limited_flows = flows().any(|flow| !flow.regions.is_empty());
        let mut routing = Self { known_runs, has_limited_flows, ..Self::default() };
        if !has_limited_flows
            && designs().all(|it| !it.experiment.own_homes && it.experiment.regions.is_empty())
        {
            return routing;
        }
        for design in designs() {
            let experiment = &design.experiment;
            let regions = match experiment.state {
                _ if experiment.own_homes => state.regions_of_experiment(experiment),
                ExperimentState::Draft => state.regions_of_experiment(experiment),
                ExperimentState::Archived => continue,
                _ => Vec::new(),
            };
            routing.add_reader(ExportSelection::new(design).outcomes().iter().copied(), &regions);
            if experiment.own_homes {
                routing.runs.insert(experiment.run_id(), regions);
            }
        }
        for flow in flows() {
            let label = flow.label.as_ref().and_then(|name| state.experiments.labels.get(name));
            let names = label.iter().flat_map(|label| label.outcome_names());
            routing.add_reader(names.map(TextHash::new), &flow.regions);
        }
        routing
    }

    fn add_reader(&mut self, names: impl Iterator<Item = TextHash>, regions: &[String]) {
        for name in names {
            self.readers.entry(name).or_default().insert(regions.to_vec());
        }
    }

    /// Returns whether every event goes to the shared homes as it is.
    #[must_use]
    pub fn is_unlimited(&self) -> bool {
        !self.has_limited_flows
            && self.runs.is_empty()
            && self.known_runs.is_empty()
            && self.readers.is_empty()
    }

    /// Returns whether the flow of an event can matter.
    #[must_use]
    pub const fn has_limited_flows(&self) -> bool {
        self.has_limited_flows
    }

    /// Returns the regions of homes, or `None` for a run that has no homes of its own.
    #[must_use]
    pub fn regions_of(&self, homes: Option<u64>) -> Option<&[String]> {
        homes.map_or(Some(&[]), |run| self.runs.get(&run).map(Vec::as_slice))
    }

    /// Returns whether outcomes with this name may go to a region. They stay within the regions of
    /// their readers.
    #[must_use]
    pub fn allows_outcomes(&self, name: TextHash, region: &str) -> bool {
        let readers = self.readers.get(&name);
        readers.is_none_or(|readers| readers.iter().any(|regions| allows_region(regions, region)))
    }

    /// Returns the part of an event that some homes need and may have, unless its flow forbids that.
    #[must_use]
    pub fn select(&self, homes: Option<u64>, mut event: Event) -> Option<Event> {
        let regions = self.regions_of(homes)?;
        let is_wanted = match &mut event.kind {
            EventKind::Erasure => true,
            EventKind::Outcome(outcome) => (self.readers.get(&outcome.name))
                .is_none_or(|readers| readers.iter().any(|reader| is_within(regions, reader))),
            EventKind::Decision(decision) => {
                decision.exposures.retain(|exposed| {
                    let run = exposed.run;
                    let is_apart = self.runs.contains_key(&run) || self.known_runs.contains(&run);
                    is_apart.then_some(run) == homes
                });
                !decision.exposures.is_empty()
            }
        };
        is_wanted.then_some(event)
    }
}

#[cfg(test)]
mod tests {
    use verdict_experiments::event::{DecisionEvent, Exposed, OutcomeEvent, OutcomeValue, UnitId};

    use super::*;

    fn list(regions: &str) -> Vec<String> {
        regions.split_whitespace().map(str::to_owned).collect()
    }

    fn event(kind: EventKind) -> Event {
        Event { unit: UnitId([1; 16]), at_ms: 1, kind }
    }

    fn exposed(runs: &[u64]) -> Event {
        let exposure =
            |&run: &u64| Exposed { run, arm: 0, position: 0, draw: 0, forced: false, segments: 0 };
        event(EventKind::Decision(DecisionEvent {
            id: 1,
            outcome: None,
            latency_us: 0,
            degraded: false,
            fields: Vec::new(),
            exposures: runs.iter().map(exposure).collect(),
        }))
    }

    fn routing() -> RowRouting {
        let runs = [(1, list("eu")), (2, list("eu us"))].into();
        RowRouting { runs, known_runs: [3].into(), ..RowRouting::default() }
    }

    #[test]
    fn the_empty_list_means_all_regions() {
        let check = |inner, outer| is_within(&list(inner), &list(outer));
        assert!(check("", "") && check("eu", "") && check("eu", "us eu"));
        assert!(!check("", "eu") && !check("eu us", "eu"));
    }

    #[test]
    fn an_exposure_goes_to_the_homes_of_its_run_only() {
        let select = |homes, runs| routing().select(homes, exposed(runs));
        assert_eq!(select(Some(1), &[1, 2, 3, 4]), Some(exposed(&[1])));
        assert_eq!(select(None, &[1, 2, 3, 4]), Some(exposed(&[4])));
        assert_eq!(select(None, &[1, 3]), None);
        assert_eq!(select(Some(3), &[3]), None);
        assert!(routing().select(Some(1), event(EventKind::Erasure)).is_some());
    }

    #[test]
    fn an_outcome_stays_within_the_regions_of_its_readers() {
        let name = TextHash::new("refund");
        let value = OutcomeValue::Number(1.0);
        let outcome = OutcomeEvent {
            id: name,
            name,
            value,
            decision: None,
            received_ms: 1,
            is_random: false,
        };
        let reached = |routing: &RowRouting| {
            [None, Some(1), Some(2)]
                .map(|homes| routing.select(homes, event(EventKind::Outcome(outcome))).is_some())
        };
        let mut routing = routing();
        assert_eq!(reached(&routing), [true; 3]);
        routing.add_reader([name].into_iter(), &list("eu"));
        assert_eq!(reached(&routing), [false, true, false]);
        assert!(routing.allows_outcomes(name, "eu") && !routing.allows_outcomes(name, "us"));
        routing.add_reader([name].into_iter(), &[]);
        assert_eq!(reached(&routing), [true; 3]);
    }
}
