//! Objects that a compilation reads, raw and typed.

use std::collections::BTreeSet;
use std::sync::Arc;

use verdict_config::catalogue::{CatalogueText, SourceObject};
use verdict_config::definition::{
    ExperimentDefinition, FlowDefinition, LabelDefinition, ListDefinition, ListPatch, ListRows,
    MetricDefinition, RowChange, RuleSetDefinition, SnoozeDefinition, TableDefinition,
};
use verdict_config::kinds::{Kind, ObjectValue, Reference};
use verdict_config::model::ModelObject;
use verdict_config::{
    Code, EvaluationVersion, Fault, Faults, ObjectId, ObjectKind, ObjectType, OrderedMap,
    TimestampMs,
};
use verdict_consensus::{Catalogue, FormerFields, Object, Op};

/// All objects of one catalogue, by kind and name. Cheap to clone and to change.
#[derive(Debug, Clone, Default)]
pub struct CatalogueObjects {
    /// The catalogue's revision; 0 if it was never committed.
    pub revision: u64,
    /// When the revision was made, in milliseconds since the epoch.
    pub at_ms: i64,
    /// The version of rule evaluation; the newest for files outside a cluster.
    pub evaluation: EvaluationVersion,
    /// The objects, each with the revision that last changed it; 0 if it was never committed.
    pub objects: OrderedMap<ObjectId, Arc<Object>>,
    /// The rows that people have added to lists.
    pub rows: OrderedMap<ObjectId, ListRows>,
    /// The fields that flows had in other revisions.
    pub former_fields: FormerFields,
}

impl From<&Catalogue> for CatalogueObjects {
    fn from(catalogue: &Catalogue) -> Self {
        let objects = catalogue.objects_by_id().clone();
        Self {
            revision: catalogue.revision(),
            at_ms: catalogue.at().0,
            evaluation: EvaluationVersion::CURRENT,
            objects,
            rows: catalogue.list_rows().clone(),
            former_fields: catalogue.former_fields().clone(),
        }
    }
}

impl From<&CatalogueText> for CatalogueObjects {
    fn from(text: &CatalogueText) -> Self {
        let mut all = Self::default();
        for object in text.objects.values() {
            let started = start_offline(object);
            all.put(
                object.id.clone(),
                started.as_ref().unwrap_or(&object.body).to_string().into_bytes(),
            );
        }
        all
    }
}

/// Returns an experiment whose file says that it runs, with the members that a cluster would write.
fn start_offline(object: &SourceObject) -> Option<serde_json::Value> {
    let body = (object.id.kind == ObjectKind::Experiment).then_some(&object.body)?;
    let experiment = ExperimentDefinition::parse(object.id.name.as_str(), body).ok();
    let mut experiment = experiment.filter(|it| it.state.is_active() || it.state.has_ended())?;
    experiment.started_at.get_or_insert_default();
    experiment.open_allocation();
    Some(experiment.to_json())
}

impl CatalogueObjects {
    /// Inserts or replaces an object. Its revision is one more than the catalogue's.
    pub fn put(&mut self, id: ObjectId, body: impl Into<Arc<[u8]>>) {
        let revision = self.revision.saturating_add(1);
        self.objects.insert(id.clone(), Arc::new(Object::new(id, body.into(), revision)));
    }

    /// Removes an object.
    pub fn delete(&mut self, id: &ObjectId) {
        self.objects.remove(id);
    }

    /// Returns the objects as they would be after a change set, without validating it.
    #[must_use]
    pub fn changed(&self, changes: &[verdict_consensus::Change]) -> Self {
        let mut next = self.clone();
        let revision = self.revision.saturating_add(1);
        for change in changes {
            let Ok(id) = change.object() else { continue };
            match (change.op, &change.body) {
                (Op::Put, Some(body)) => {
                    next.objects.insert(id.clone(), Arc::new(Object::copied(id, body, revision)));
                }
                (Op::Patch, Some(patch)) => {
                    // The log's dry run reports the faults of a patch.
                    if let Some(rows) = next.patched_rows(&id, patch) {
                        next.rows.insert(id, rows);
                    }
                }
                (Op::Delete, _) => next.delete(&id),
                (Op::Put | Op::Patch, None) => {}
            }
        }
        next
    }

    fn patched_rows(&self, id: &ObjectId, patch: &[u8]) -> Option<ListRows> {
        let list = self.objects.get(id)?.list().ok()?;
        let patch = ListPatch::read(patch).ok()?;
        let revision = self.revision.saturating_add(1);
        // No rule reads the author of an entry.
        let change = RowChange { revision, at: TimestampMs(self.at_ms), ..RowChange::default() };

        let before = self.rows.get(id).cloned().unwrap_or_default();
        let (rows, _) = before.patched(&list, &patch, change).ok()?;
        Some(rows)
    }
}

/// A parsed object value.
#[derive(Debug, Clone)]
pub(crate) enum TypedValue {
    List(Arc<ListDefinition>),
    Table(Arc<TableDefinition>),
    RuleSet(Arc<RuleSetDefinition>),
    Flow(Arc<FlowDefinition>),
    Model(Arc<ModelObject>),
    /// The name of the model that an alias points to.
    Alias(Arc<str>),
    Snooze(Arc<SnoozeDefinition>),
    Experiment(Arc<ExperimentDefinition>),
    Metric(Arc<MetricDefinition>),
    Label(Arc<LabelDefinition>),
    /// A value from which no flow is compiled.
    Other,
}

/// A parsed value with its hash and revision.
#[derive(Debug, Clone)]
pub(crate) struct TypedObject {
    pub hash: [u8; 32],
    pub revision: u64,
    pub value: TypedValue,
    /// The objects that a flow or a rule set refers to. The compilation gets only these, so it
    /// cannot read anything that its key does not cover.
    pub reads: Arc<BTreeSet<ObjectId>>,
}

impl TypedObject {
    pub(crate) fn read(id: &ObjectId, object: &Object) -> Result<Self, Faults> {
        if id.kind == ObjectKind::List {
            let list = object.list()?;
            let faults = list.validate(id.name.as_str());
            return if faults.is_empty() {
                Ok(Self::new(object, TypedValue::List(list)))
            } else {
                Err(faults)
            };
        }
        // A tree of JSON would double the memory of a long table. It serves only to report faults.
        if id.kind == ObjectKind::Table
            && let Ok(table) = serde_json::from_slice::<TableDefinition>(&object.body)
            && table.validate(id.name.as_str()).is_empty()
        {
            return Ok(Self::new(object, TypedValue::Table(Arc::new(table))));
        }
        let json: serde_json::Value = serde_json::from_slice(&object.body).map_err(|error| {
            vec![Fault::new(
                Code::InvalidSyntax,
                "",
                verdict_config::error_messages::plain_json_error_at(&error),
            )]
        })?;
        let value = match id.parse(&json) {
            // Older programs stored any JSON as an experiment. It is a draft.
            _ if id.kind == ObjectKind::Experiment => {
                let (experiment, _) = ExperimentDefinition::from_stored(id.name.as_str(), &json);
                TypedValue::Experiment(Arc::new(experiment))
            }
            Ok(ObjectValue::Metric(metric)) => TypedValue::Metric(Arc::from(metric)),
            Ok(ObjectValue::Label(label)) => TypedValue::Label(Arc::from(label)),
            Ok(ObjectValue::Table(table)) => TypedValue::Table(Arc::from(table)),
            Ok(ObjectValue::RuleSet(set)) => TypedValue::RuleSet(Arc::from(set)),
            Ok(ObjectValue::Flow(flow)) => TypedValue::Flow(Arc::from(flow)),
            Ok(ObjectValue::Model(model)) => TypedValue::Model(Arc::from(model)),
            Ok(ObjectValue::Alias(alias)) => TypedValue::Alias(alias.model.into()),
            Ok(ObjectValue::Snooze(snooze)) => TypedValue::Snooze(Arc::from(snooze)),
            Ok(_) => TypedValue::Other,
            // An invalid snooze has no effect and does not block publication. It can only be older
            // than snoozes are, because later ones were validated.
            Err(_) if id.object_type() == ObjectType::Snooze => TypedValue::Other,
            Err(faults) => return Err(faults),
        };
        Ok(Self::new(object, value))
    }

    fn new(object: &Object, value: TypedValue) -> Self {
        let reads = Arc::new(value.reads());
        Self { hash: object.hash.0, revision: object.revision, value, reads }
    }
}

impl TypedValue {
    fn reads(&self) -> BTreeSet<ObjectId> {
        let references = match self {
            Self::RuleSet(set) => set.references(&|_, _| BTreeSet::new()),
            Self::Flow(flow) => flow.references(&|_, _| BTreeSet::new()),
            _ => Vec::new(),
        };
        references.iter().flat_map(Reference::targets).collect()
    }
}

/// Returns the objects of one kind with their names.
pub(crate) fn objects_of_kind(
    typed: &OrderedMap<ObjectId, TypedObject>,
    kind: ObjectKind,
) -> impl Iterator<Item = (&str, &TypedObject)> {
    typed
        .range_by(move |id| id.kind < kind)
        .take_while(move |(id, _)| id.kind == kind)
        .map(|(id, object)| (id.name.as_str(), object))
}
