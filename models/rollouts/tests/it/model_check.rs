//! All interleavings of two leaders, an operator and a network that delays, repeats and loses proposals.
//!
//! The verdicts and successors are the real ones. The log is a list that checks the expected revision.
//! A deposed leader keeps its old view and may go on proposing, which is more than Raft allows.

use std::collections::HashMap;
use std::sync::Mutex;

use serde_json::json;
use stateright::{Checker, Model, Property};
use verdict_config::definition::{RolloutAction, RolloutPhase, RolloutState};

use crate::cluster::Cluster;
use crate::support::*;

const LEADER_CHANGES_MAX: u8 = 2;
const ONE_STEP: &str = "each entry follows from the one before";
const ONE_ROLLBACK: &str = "at most one rollback takes effect";
const NO_RETURN: &str = "no advance follows a withdrawal";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
enum Input {
    Healthy,
    Harm,
    Silence,
    Abort,
}

/// A state of the rollout, as a position in [`Successors::states`].
type StateId = usize;

/// A cache, because many interleavings ask the controller the same question.
struct Successors {
    states: Vec<RolloutState>,
    known: HashMap<(StateId, Input), Option<StateId>>,
}

struct Leaders {
    checks_revision: bool,
    template: Cluster,
    successors: Mutex<Successors>,
}

#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
struct World {
    log: Vec<StateId>,
    /// The revision that each node has read.
    views: [usize; 2],
    /// Each node's proposal in the network: the expected revision and the next state.
    proposals: [Option<(usize, StateId)>; 2],
    leader_changes: u8,
}

#[derive(Debug, Clone, Copy, PartialEq)]
enum Event {
    Read,
    Propose(usize, Input),
    Deliver(usize),
    Forget(usize),
    ChangeLeader,
    Abort,
}

impl Leaders {
    fn new(checks_revision: bool) -> Self {
        let steps = [5, 50].map(|share| json!({"share": share, "samples_min": 100}));
        let template = canary(json!({"steps": steps, "rollback": {"strategy": "gradual"}}));
        let successors = Successors { states: vec![template.state.clone()], known: HashMap::new() };
        Self { checks_revision, template, successors: Mutex::new(successors) }
    }

    fn successor(&self, from: StateId, input: Input) -> Option<StateId> {
        let Successors { states, known } = &mut *self.successors.lock().unwrap();
        *known.entry((from, input)).or_insert_with(|| {
            let mut cluster = Cluster {
                state: states[from].clone(),
                now: states[from].since,
                ..self.template.clone()
            };
            cluster.send(100, if input == Input::Harm { inaccurate } else { healthy });
            cluster.evidence.silent.extend((input == Input::Silence).then_some(4));
            if input == Input::Abort {
                cluster.operate(RolloutAction::Abort);
            } else {
                cluster.tick(WEEK_MS);
            }
            let id = states.iter().position(|state| *state == cluster.state).unwrap_or_else(|| {
                states.push(cluster.state);
                states.len() - 1
            });
            (id != from).then_some(id)
        })
    }

    fn read<T>(&self, world: &World, field: fn(&RolloutState) -> T) -> Vec<T> {
        let successors = self.successors.lock().unwrap();
        world.log.iter().map(|id| field(&successors.states[*id])).collect()
    }
}

impl Model for Leaders {
    type State = World;
    type Action = Event;

    fn init_states(&self) -> Vec<World> {
        vec![World { log: vec![0], ..World::default() }]
    }

    fn actions(&self, world: &World, events: &mut Vec<Event>) {
        events.extend([Event::Read, Event::Abort]);
        events.extend((world.leader_changes < LEADER_CHANGES_MAX).then_some(Event::ChangeLeader));
        for node in 0..=usize::from(world.leader_changes > 0) {
            if world.proposals[node].is_some() {
                events.extend([Event::Deliver(node), Event::Forget(node)]);
            } else {
                events.extend(
                    [Input::Healthy, Input::Harm, Input::Silence]
                        .map(|input| Event::Propose(node, input)),
                );
            }
        }
    }

    fn next_state(&self, world: &World, event: Event) -> Option<World> {
        let (mut next, revision) = (world.clone(), world.log.len() - 1);
        match event {
            Event::Read => next.views[usize::from(world.leader_changes % 2)] = revision,
            Event::ChangeLeader => next.leader_changes += 1,
            Event::Abort => next.log.push(self.successor(world.log[revision], Input::Abort)?),
            Event::Forget(node) => next.proposals[node] = None,
            Event::Propose(node, input) => {
                let view = world.views[node];
                next.proposals[node] = Some((view, self.successor(world.log[view], input)?));
            }
            Event::Deliver(node) => {
                let (expected, state) = world.proposals[node]?;
                if self.checks_revision && expected != revision {
                    return None;
                }
                next.log.push(state);
            }
        }
        Some(next)
    }

    fn properties(&self) -> Vec<Property<Self>> {
        let mut properties = vec![
            Property::<Self>::always(ONE_STEP, |model, world| {
                model.read(world, |state| state.epoch).windows(2).all(|pair| pair[1] == pair[0] + 1)
            }),
            Property::<Self>::always(ONE_ROLLBACK, |model, world| {
                let actions = model.read(world, |state| state.last.action);
                actions.iter().filter(|action| **action == RolloutAction::Rollback).count() <= 1
            }),
            Property::<Self>::always(NO_RETURN, |model, world| {
                let actions = model.read(world, |state| state.last.action).into_iter();
                actions
                    .skip_while(|action| !action.is_withdrawal())
                    .all(|action| action != RolloutAction::Advance)
            }),
        ];
        // Without the check the log has no end, and the search stops at the last violation.
        if self.checks_revision {
            properties.extend([
                Property::<Self>::sometimes("it completes", |model, world| {
                    model.read(world, |state| state.phase).contains(&RolloutPhase::Completed)
                }),
                Property::<Self>::sometimes("it steps down", |model, world| {
                    model.read(world, |state| state.last.action).contains(&RolloutAction::StepDown)
                }),
                Property::<Self>::sometimes("two leaders disagree", |_, world| {
                    matches!(world.proposals, [Some(one), Some(other)] if one.0 == other.0 && one.1 != other.1)
                }),
            ]);
        }
        properties
    }
}

#[test]
fn one_step_takes_effect_at_a_time() {
    let checker = Leaders::new(true).checker().spawn_bfs().join();
    checker.assert_properties();
    assert!(checker.unique_state_count() > 1_000, "{}", checker.unique_state_count());
}

#[test]
fn without_the_expected_revision_each_property_is_violated() {
    let checker = Leaders::new(false).checker().target_max_depth(8).spawn_bfs().join();
    for property in [ONE_STEP, ONE_ROLLBACK, NO_RETURN] {
        checker.assert_any_discovery(property);
    }
}
