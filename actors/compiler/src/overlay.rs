//! The overlay of a rollout: a second state, compiled from the catalogue with some objects replaced.

use std::sync::Arc;

use verdict_config::ObjectId;
use verdict_consensus::{Change, Object};

use super::rollouts::masks::Masks;
use super::{CatalogueObjects, CheckReport, CompileOptions, ServingState, compile};

/// The objects that an overlay replaces; `None` removes one.
#[derive(Debug, Clone)]
pub struct Replacements(Vec<(ObjectId, Option<Arc<Object>>)>);

impl Replacements {
    /// Creates objects of a fixed revision, so that all nodes give their rule sets the same name.
    pub fn new(changes: Vec<Change>, revision: u64) -> Self {
        let object = |change: Change| {
            let id = change.object().ok()?;
            let object = change.body.map(|body| Object::new(id.clone(), body.into(), revision));
            Some((id, object.map(Arc::new)))
        };
        Self(changes.into_iter().filter_map(object).collect())
    }

    /// Returns the objects that are replaced.
    pub fn ids(&self) -> impl Iterator<Item = &ObjectId> {
        self.0.iter().map(|(id, _)| id)
    }

    /// Returns the objects of a state with these in their places.
    pub fn over(&self, state: &ServingState) -> CatalogueObjects {
        let mut objects = state.objects.clone();
        for (id, object) in &self.0 {
            match object {
                Some(object) => objects.insert(id.clone(), Arc::clone(object)),
                None => drop(objects.remove(id)),
            }
        }
        let (revision, at_ms) = (state.revision, state.at.0);
        let former_fields = state.former_fields.clone();
        let rows = state.rows.clone();
        CatalogueObjects {
            revision,
            at_ms,
            evaluation: state.evaluation(),
            objects,
            rows,
            former_fields,
        }
    }

    /// Returns whether a catalogue has exactly these values.
    pub fn are_in(&self, catalogue: &CatalogueObjects) -> bool {
        let hash = |object: &Arc<Object>| object.hash;
        self.0.iter().all(|(id, it)| catalogue.objects.get(id).map(hash) == it.as_ref().map(hash))
    }
}

/// A compiled overlay. It stays valid over revisions that change nothing compiled, so the revision of
/// a decision comes from the catalogue's own state.
pub struct Overlay {
    /// The state with the challenger's objects.
    pub state: Arc<ServingState>,
    /// The objects in which it differs from the champion.
    pub replacements: Replacements,
    /// The key of the score whose probability the samples have.
    pub score: Option<String>,
    /// Content hashes of the models that the rollout's flow calls in the overlay.
    pub models: Vec<Arc<str>>,
    /// The conditions under which the challenger cannot act in the rollout's flow.
    pub masks: Masks,
    /// The positive labels of the flow's models in the catalogue, and in the overlay.
    positive_labels: [Vec<String>; 2],
}

impl Overlay {
    /// Compiles the overlay over `base`, and reuses the unchanged parts of `previous`.
    pub fn compile(
        base: &ServingState,
        previous: &ServingState,
        replacements: Replacements,
        flow: Option<&str>,
    ) -> Result<Self, Box<CheckReport>> {
        let options = CompileOptions { limits: base.limits, check: false };
        let compilation = compile(&replacements.over(base), Some(previous), options);
        let Some(state) = compilation.state else { return Err(Box::new(compilation.report)) };
        // Its decisions read the entries of the catalogue's own state.
        for reader in state.flows.values().flat_map(|served| served.flow.list_readers()) {
            reader.prepare(&base.lists);
        }
        let score = flow.and_then(|flow| compared_score(base, &state, flow));
        let models = flow.map(|flow| state.called_models(flow)).unwrap_or_default();
        let positive_labels = [base, &state].map(|state| {
            let hashes = flow.map(|flow| state.called_models(flow)).unwrap_or_default();
            let called = state.models.values().filter(|it| hashes.contains(&it.content_hash));
            called.filter_map(|model| model.positive_label.clone()).collect()
        });
        let masks = flow.map(|flow| Masks::find(base, &state, flow)).unwrap_or_default();
        Ok(Self { state: Arc::new(state), replacements, score, models, masks, positive_labels })
    }

    /// Returns the champion's positive labels. They apply to both arms: training takes the rarer
    /// label, so a challenger from inverted data would be right by its own.
    pub fn positive_labels(&self, is_promoted: bool) -> &[String] {
        &self.positive_labels[usize::from(is_promoted)]
    }
}

/// Returns the first score of both flows whose models differ. Without one it is the first of both,
/// unless the models of the classification differ.
fn compared_score(base: &ServingState, overlay: &ServingState, flow: &str) -> Option<String> {
    let (own, other) = (&base.flows.get(flow)?.flow, &overlay.flows.get(flow)?.flow);
    let keys = own.definition().models.keys();
    let mut shared = keys.filter(|key| other.definition().models.contains_key(*key));
    let changed = shared
        .clone()
        .find(|key| own.score_models(key, &base.flags) != other.score_models(key, &overlay.flags));
    let changes_class = own.definition().classify.is_some()
        && base.called_models(flow) != overlay.called_models(flow);
    changed.or_else(|| shared.next().filter(|_| !changes_class)).cloned()
}
