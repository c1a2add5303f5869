//! A flow as some catalogue defines it: a draft, a base, or a past revision.

use std::collections::BTreeSet;
use std::sync::Arc;

use verdict_actors::RuntimeError;
use verdict_actors::job_access::JobAccess;
use verdict_actors::labels::label_of;
use verdict_compiler::{CatalogueObjects, CompileOptions, compile};
use verdict_config::ObjectKind;
use verdict_config::definition::LabelDefinition;
use verdict_config::flags::FlagSet;
use verdict_consensus::{Change, Object};
use verdict_decisions::{CompiledFlow, ListEdits, ListHistory};
use verdict_history::{Knowledge, Timeline};

use crate::revealing::Conditions;

pub(super) struct Version {
    pub flow: Arc<CompiledFlow>,
    pub label: Option<Arc<LabelDefinition>>,
    /// The definition of each window.
    pub definitions: Vec<String>,
    /// The objects that target its decisions, and that its hash does not cover.
    pub targeting: Vec<Arc<Object>>,
    /// The last revision in which people changed one of its lists.
    edited_at: u64,
    /// The revision of the catalogue. Later rows of lists are those of a candidate.
    pub revision: u64,
    lists: ListEdits,
    flags: Arc<FlagSet>,
    conditions: Conditions,
}

/// Returns how far the windows of a flow reach back.
pub(super) fn reach_ms(flow: &CompiledFlow) -> u64 {
    flow.windows().iter().map(|read| read.past_needed_ms()).max().unwrap_or(0)
}

/// Returns whether an object's value has a name as a text, or as the start of a path.
fn mentions(object: &Object, name: &str) -> bool {
    let text = object.json().map(|json| json.to_string()).unwrap_or_default();
    text.contains(&format!("\"{name}\"")) || text.contains(&format!("\"{name}."))
}

impl Version {
    /// Compiles a flow, and loads its models. Blocking.
    pub fn compile(
        access: JobAccess<'_>,
        objects: &CatalogueObjects,
        name: &str,
    ) -> Result<Self, RuntimeError> {
        let options = CompileOptions { limits: access.rule_limits(), check: false };
        let compilation = compile(objects, Some(&access.serving()), options);
        let Some(state) = compilation.state else {
            return Err(RuntimeError::Check(Box::new(compilation.report)));
        };
        let missing = || RuntimeError::FlowNotFound(name.chars().take(80).collect());
        let flow = Arc::clone(&state.flows.get(name).ok_or_else(missing)?.flow);
        for hash in state.called_models(name) {
            access.inference().load_now(&hash).map_err(|error| RuntimeError::Model {
                code: error.code(),
                detail: format!("the model {hash:.12} cannot be loaded on this node: {error}"),
            })?;
        }
        let is_read = |flag: &&Arc<Object>| {
            flow.flag_keys().iter().any(|key| **key == *flag.id.name.as_str())
        };
        let mut targeting: Vec<_> =
            state.objects_of(ObjectKind::Flag).filter(is_read).cloned().collect();
        let has_flags = !targeting.is_empty();
        let experiments = state.objects_of(ObjectKind::Experiment);
        targeting.extend(experiments.filter(|it| has_flags || mentions(it, name)).cloned());
        if !targeting.is_empty() {
            targeting.extend(state.objects_of(ObjectKind::Segment).cloned());
        }
        Ok(Self {
            label: label_of(&state, name).cloned(),
            definitions: flow.windows().iter().map(|read| flow.window_definition(read)).collect(),
            edited_at: flow
                .list_names()
                .map(|list| state.lists.revision_of(list))
                .max()
                .unwrap_or(0),
            revision: objects.revision,
            lists: state.lists.clone(),
            flags: Arc::clone(&state.flags),
            conditions: Conditions::of(&state, name),
            targeting,
            flow,
        })
    }

    /// Returns whether two versions decide alike.
    pub fn is_same(&self, other: &Self) -> bool {
        let hashes = |of: &Self| of.targeting.iter().map(|it| it.hash).collect::<Vec<_>>();
        self.flow.content_hash() == other.flow.content_hash()
            && hashes(self) == hashes(other)
            && self.edited_at == other.edited_at
            && !self.patches_lists()
    }

    /// Returns whether the version changes people's entries at every time.
    pub const fn patches_lists(&self) -> bool {
        self.edited_at > self.revision
    }

    /// Returns the fields whose values a person can learn through the changes that made this version.
    pub fn revealed_fields(&self, served: &Conditions, changes: &[Change]) -> BTreeSet<String> {
        let mut revealed = self.conditions.revealed(served, &self.flow, changes);
        let retargets = changes.iter().any(|it| {
            matches!(
                it.kind,
                ObjectKind::Flag
                    | ObjectKind::Segment
                    | ObjectKind::Experiment
                    | ObjectKind::Setting
            )
        });
        let names = self.flow.schema().fields().map(|(name, _)| name);
        let unit = self.flow.definition().unit.as_deref();
        let is_targeted = |name: &&str| {
            let targets = |it: &Arc<Object>| {
                mentions(it, name) || (unit == Some(name) && mentions(it, "targetingKey"))
            };
            self.targeting.iter().any(targets)
        };
        revealed.extend(names.filter(|name| retargets && is_targeted(name)).map(str::to_owned));
        revealed
    }

    /// Returns empty windows.
    pub fn timeline(&self) -> Timeline {
        let knowledge = Knowledge { labels: true, other_flows: true };
        let lists = ListHistory::new(&self.lists, self.flow.list_names(), self.revision);
        Timeline::new(Arc::clone(&self.flow), Arc::clone(&self.flags), knowledge).with_lists(lists)
    }
}
