//! The live rollouts of a serving state.
//!
//! Traffic and phase belong to the state's revision. The overlay comes later, from the background,
//! so that no challenger delays a revision.

pub(crate) mod checks;
pub mod health;
pub mod masks;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use verdict_config::definition::{RolloutDefinition, RolloutPhase, RolloutState, Traffic};
use verdict_config::flags::{EvaluationContext, FlagSet, RolloutArm, SegmentConditions};
use verdict_config::{FromText, ObjectId, ObjectKind, TimestampMs};
use verdict_consensus::rollouts::{Rollout, changed_base};
use verdict_consensus::{Catalogue, Object};

use super::{
    CatalogueObjects, CheckReport, Overlay, Replacements, ServedFlow, ServingState, is_compiled,
};
use crate::rollouts::health::{RunHealth, Slot};

/// A value with the object that it was parsed from; `None` if the object is not valid.
type Parsed<T> = (Arc<Object>, Option<Arc<T>>);

/// The rollouts of one revision.
#[derive(Default)]
pub struct ServedRollouts {
    /// The rollouts that have an overlay, sorted by key.
    pub live: Vec<Arc<ServedRollout>>,
    /// Content hashes of challengers that no flow calls. No revision waits for them.
    pub optional_models: BTreeSet<Arc<str>>,
    /// Flags for units in several canaries, by the runs of these.
    pub merged_flags: Mutex<BTreeMap<Vec<u64>, Arc<FlagSet>>>,
    definitions: BTreeMap<String, Parsed<RolloutDefinition>>,
    states: BTreeMap<String, Parsed<RolloutState>>,
}

/// A live rollout at one revision.
pub struct ServedRollout {
    /// The rollout's name.
    pub key: Arc<str>,
    /// Its definition.
    pub definition: Arc<RolloutDefinition>,
    /// Its progress at this revision.
    pub state: Arc<RolloutState>,
    /// The state of its run on this node.
    pub health: Arc<RunHealth>,
    /// The overlay of this revision, once it can serve.
    pub overlay: Arc<Slot<Overlay>>,
    /// The overlay that was compiled last. It names the windows and models to keep meanwhile.
    pub last_compiled: Arc<ArcSwapOption<ServingState>>,
    segments: Result<SegmentConditions, String>,
    /// The revision at which the releaser put the rollout.
    revision: u64,
    state_object: Arc<Object>,
}

/// Parses the objects of a kind, except those that are known.
fn parse_all<T: FromText>(
    state: &ServingState,
    kind: ObjectKind,
    known: &BTreeMap<String, Parsed<T>>,
) -> BTreeMap<String, Parsed<T>> {
    let parse = |object: &Arc<Object>| {
        let name = object.id.name.as_str();
        let value = match known.get(name) {
            Some((before, value)) if before.hash == object.hash => value.clone(),
            _ => object.parse().ok().map(Arc::new),
        };
        (name.to_owned(), (Arc::clone(object), value))
    };
    state.objects_of(kind).map(parse).collect()
}

impl ServedRollouts {
    /// Reads the rollouts of a compiled state, and keeps what is still valid of the state before it.
    pub fn read(state: &ServingState, before: Option<&ServingState>) -> Self {
        let known = before.map(|before| Arc::clone(&before.rollouts)).unwrap_or_default();
        let mut next = Self {
            definitions: parse_all(state, ObjectKind::Rollout, &known.definitions),
            states: parse_all(state, ObjectKind::RolloutState, &known.states),
            ..Self::default()
        };
        let live = next.states.keys().filter_map(|key| next.read_live(key, state, before));
        let live: Vec<_> = live.map(Arc::new).collect();
        let is_first = |own: &&Arc<ServedRollout>| !live.iter().any(|other| other.outranks(own));
        next.live = live.iter().filter(is_first).cloned().collect();
        next.optional_models = next.find_optional_models(state, &known.optional_models);
        next
    }

    fn read_live(
        &self,
        key: &str,
        serving: &ServingState,
        before: Option<&ServingState>,
    ) -> Option<ServedRollout> {
        let ((object, definition), (state_object, state)) =
            (self.definitions.get(key)?, self.states.get(key)?);
        let definition = definition.clone().filter(|it| it.experiment.is_none())?;
        let state = state.clone().filter(|state| {
            state.precedence().is_some() && changed_base(&serving.objects, state).is_none()
        })?;
        let segments = SegmentConditions::compile(&definition.segments, &serving.flags);
        let mut rollout = ServedRollout {
            key: key.into(),
            definition,
            state,
            health: Arc::default(),
            overlay: Arc::default(),
            last_compiled: Arc::default(),
            segments: segments.map_err(|faults| describe_first(&faults)),
            revision: object.revision,
            state_object: Arc::clone(state_object),
        };
        if let Some(before) = before {
            rollout.continue_from(before, serving);
        }
        Some(rollout)
    }

    fn find_optional_models(
        &self,
        state: &ServingState,
        before: &BTreeSet<Arc<str>>,
    ) -> BTreeSet<Arc<str>> {
        let definitions = self.definitions.values().filter_map(|(_, value)| value.as_ref());
        let named: BTreeSet<&String> = definitions.flat_map(|it| it.aliases.values()).collect();
        let models = state.models.iter().map(|(name, model)| (name, &model.content_hash));
        models
            .filter(|(name, hash)| named.contains(name) || before.contains(*hash))
            .map(|(_, hash)| Arc::clone(hash))
            .filter(|hash| !state.flows.values().any(|it| it.flow.calls_model(hash, &state.flags)))
            .collect()
    }

    /// Returns the rollout of a flow.
    pub fn of_flow(&self, flow: &str) -> Option<&Arc<ServedRollout>> {
        self.live.iter().find(|rollout| rollout.definition.flow.as_deref() == Some(flow))
    }

    /// Returns a rollout by its name.
    pub fn get(&self, key: &str) -> Option<&Arc<ServedRollout>> {
        self.live.iter().find(|rollout| *rollout.key == *key)
    }

    /// Returns the overlay whose objects a promotion or its rollback has written to the catalogue.
    pub fn find_adopted(&self, catalogue: &CatalogueObjects) -> Option<Arc<ServingState>> {
        let mut overlays = self.live.iter().filter_map(|rollout| rollout.overlay.get());
        overlays.find(|it| it.replacements.are_in(catalogue)).map(|it| Arc::clone(&it.state))
    }
}

fn describe_first(faults: &[verdict_config::Fault]) -> String {
    faults.first().map(ToString::to_string).unwrap_or_default()
}

impl ServedRollout {
    /// Returns whether this rollout takes the decisions of its flow from an earlier watch.
    fn outranks(&self, other: &Self) -> bool {
        other.state.yields()
            && self.flow() == other.flow()
            && self.state.precedence() > other.state.precedence()
    }

    /// Takes over the breaker of the same run, and its overlay if that costs no real compilation.
    fn continue_from(&mut self, before: &ServingState, serving: &ServingState) {
        let known = before.rollouts.get(&self.key).filter(|it| it.state.run == self.state.run);
        let Some(known) = known else { return };
        self.health = Arc::clone(&known.health);
        if known.is_promoted() != self.is_promoted() {
            // Catalogue and overlay have changed places.
            let replaced = ServingState { rollouts: Arc::default(), ..before.clone() };
            self.last_compiled.store(Some(Arc::new(replaced)));
            self.health.breaker.lock().record_success(crate::rollouts::health::Admission::Probe);
            return;
        }
        self.last_compiled = Arc::clone(&known.last_compiled);
        let mut changed = serving.objects.changed_since(&before.objects, Arc::ptr_eq);
        changed.retain(|changed| is_compiled(changed.key));
        let only_flags = changed
            .iter()
            .all(|it| it.key.kind == ObjectKind::Flag && it.before.is_some() && it.after.is_some());
        if changed.is_empty() {
            self.overlay = Arc::clone(&known.overlay);
        } else if only_flags
            && let Some(old) = known.overlay.get()
            && let Ok(new) =
                Overlay::compile(serving, &old.state, old.replacements.clone(), self.flow())
            && new.models == old.models
        {
            self.overlay.set(Arc::new(new));
        }
    }

    /// Compiles the overlay over the state that this rollout belongs to. Blocking.
    pub fn compile(&self, base: &ServingState) -> Result<Overlay, String> {
        self.segments.as_ref().map_err(Clone::clone)?;
        let changes = Rollout::read(&base.objects, &self.key)
            .and_then(|rollout| rollout.overlay(&base.objects))
            .ok_or("its objects no longer fit the catalogue")?;
        let last = self.last_compiled.load_full();
        let replacements = Replacements::new(changes, self.revision);
        let overlay =
            Overlay::compile(base, last.as_deref().unwrap_or(base), replacements, self.flow())
                .map_err(|report: Box<CheckReport>| describe_first(&report.to_faults()))?;
        self.last_compiled.store(Some(Arc::clone(&overlay.state)));
        Ok(overlay)
    }

    /// Returns the flow whose traffic the rollout takes.
    pub fn flow(&self) -> Option<&str> {
        self.definition.flow.as_deref()
    }

    /// Returns the flow of the overlay that was compiled last.
    pub fn other_flow(&self) -> Option<Arc<ServedFlow>> {
        self.last_compiled.load().as_ref()?.flows.get(self.flow()?).cloned()
    }

    /// Returns whether the catalogue has the challenger, and the overlay the previous champion.
    pub fn is_promoted(&self) -> bool {
        self.state.phase == RolloutPhase::Champion
    }

    /// Returns whether the overlay decides for some units.
    pub fn splits(&self) -> bool {
        !self.is_promoted() && self.state.traffic.as_ref().is_some_and(|traffic| !traffic.shadow)
    }

    /// Returns whether the units of the canary get other flags.
    pub fn splits_flags(&self) -> bool {
        let mut kinds = self.definition.changes.iter().map(|change| change.kind);
        self.splits()
            && (!self.definition.flags.is_empty()
                || kinds.any(|kind| matches!(kind, ObjectKind::Flag | ObjectKind::Segment)))
    }

    /// Returns the arm of a unit, and outside `rest` the bits of the context's segments.
    pub fn assign(
        &self,
        unit: &str,
        context: &EvaluationContext<'_>,
        at: TimestampMs,
    ) -> (RolloutArm, u64) {
        let lists = |regions: &[String]| regions.iter().any(|it| Some(&**it) == context.region());
        let traffic = self.state.traffic.as_ref().filter(|traffic| {
            (traffic.regions.is_empty() || lists(&traffic.regions))
                && !lists(&traffic.excluded_regions)
        });
        let Some(traffic) = traffic else { return (RolloutArm::Rest, 0) };
        let arm = RolloutArm::assign(self.state.run, traffic.share, unit);
        let segments = self.segments.as_ref().ok().filter(|_| arm != RolloutArm::Rest);
        let bits = segments.map_or(0, |segments| segments.bits(context, at));
        let is_excluded = (0..u64::BITS)
            .zip(self.definition.segments.keys())
            .any(|(bit, name)| bits >> bit & 1 == 1 && traffic.excluded_segments.contains(name));
        if is_excluded { (RolloutArm::Rest, 0) } else { (arm, bits) }
    }

    /// Returns whether a newer catalogue, which the node does not serve yet, shrinks the canary.
    pub fn is_withdrawn_in(&self, newer: &Catalogue) -> bool {
        let id: &ObjectId = &self.state_object.id;
        let Some(object) = newer.get(id) else { return true };
        if object.hash == self.state_object.hash {
            return false;
        }
        let Ok(next) = object.parse::<RolloutState>() else { return true };
        let keeps_units = |(now, next): (&Traffic, &Traffic)| {
            next.share >= now.share
                && next.excluded_regions == now.excluded_regions
                && next.excluded_segments == now.excluded_segments
        };
        let traffic = self.state.traffic.as_ref().zip(next.traffic.as_ref());
        next.run != self.state.run
            || !(next.phase.is_promoted() || traffic.is_some_and(keeps_units))
    }
}
