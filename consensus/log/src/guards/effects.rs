//! The objects whose behaviour a change alters. Pure.
//!
//! A guard on a flag would be useless if one person could edit its segment. So a change counts for
//! every object that reads the changed one, and for every object that it takes out of use.
//! A change of a list counts only for the rule sets that it weakens.

mod in_flow;
mod lists;

use std::cell::OnceCell;
use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;
use verdict_config::definition::{
    ArmDefinition, ChangeDraft, ExperimentDefinition, ExperimentState, LearningDefinition,
    QueueDefinition, RolloutDefinition, SNOOZE_LIST_PREFIX,
};
use verdict_config::kinds::{Kind, Reference};
use verdict_config::{FromText, ObjectId, ObjectKind, ObjectName, ObjectType};

use self::in_flow::{find_altered, find_overruled, find_switched, has_allow};
use self::lists::find_weakened;
use super::{changes_of, is_open};
use crate::catalogue::Catalogue;
use crate::command::{Change, Op};
use crate::experiments::find_experiment;
use crate::references::{find_loose_targets, find_shared_conditions};
use crate::rollouts;

/// The kind and the name of an object, which need not exist.
pub(super) type Place = (ObjectKind, String);
/// The readers of each object.
type Readers = BTreeMap<Place, Vec<Place>>;

/// The search for the effects of the changes of one change set.
pub(super) struct Effects<'a> {
    catalogue: &'a Catalogue,
    /// Whether the changes bring a publisher's files.
    is_import: bool,
    /// The objects whose readers are known already.
    followed: BTreeSet<Place>,
    /// The flows and rule sets that each flag switches. The index of references lacks them.
    switched: OnceCell<Readers>,
    /// The flags that name a segment by `$ref`, or a model in a variant. The index lacks them too.
    naming: OnceCell<Readers>,
    /// The objects that will read each object, by an approved draft or a rollout.
    staged: OnceCell<Readers>,
}

impl<'a> Effects<'a> {
    pub fn new(catalogue: &'a Catalogue, is_import: bool) -> Self {
        let (switched, naming, staged) = Default::default();
        Self { catalogue, is_import, followed: BTreeSet::new(), switched, naming, staged }
    }

    /// Returns the objects that a change alters, its own first. It may omit those of earlier calls.
    pub fn find(&mut self, change: &Change) -> Vec<Place> {
        let catalogue = self.catalogue;
        let own = (change.kind, change.name.clone());
        let mut found = vec![own.clone()];
        // An experiment that does not run leaves every unit with the approved objects.
        if change.kind == ObjectKind::Experiment && parse_running(change).is_none() {
            return found;
        }
        let mut open = vec![own];
        open.extend(find_snoozed(catalogue, change));
        open.extend(find_flags_of_file(catalogue, change));
        open.extend(find_weakened(catalogue, change, self.is_import));
        found.extend(find_displaced(catalogue, change));
        for later in find_published_later(catalogue, change) {
            found.extend(find_displaced(catalogue, &later));
            open.extend(find_weakened(catalogue, &later, false));
            open.push((later.kind, later.name));
        }
        while let Some(place) = open.pop() {
            if !self.followed.insert(place.clone()) {
                continue;
            }
            let readers = self.find_readers(&place);
            if place.0 == ObjectKind::Flag {
                let flows = readers.iter().filter(|(kind, _)| *kind == ObjectKind::Flow);
                found.extend(flows.flat_map(|(_, flow)| find_switched(catalogue, flow, &place.1)));
            }
            open.extend(readers);
            if place.0 == ObjectKind::RuleSet {
                found.extend(find_overruled(
                    catalogue,
                    &place.1,
                    stored(catalogue, place.0, &place.1),
                ));
            }
            if place.0 == ObjectKind::Experiment
                && let Some(experiment) = find_experiment(catalogue, &place.1)
            {
                found.extend(find_replaced(catalogue, &experiment));
            }
            found.push(place);
        }
        found
    }

    /// Returns the objects whose results depend on an object.
    fn find_readers(&self, place: &Place) -> Vec<Place> {
        use ObjectKind::{
            Alias, Experiment, Flag, Flow, Model, Queue, RuleSet, Segment, Suite, Table,
        };
        let catalogue = self.catalogue;
        let unindexed = match place.0 {
            Flag => self.switched.get_or_init(|| index(catalogue, &[Flow, RuleSet])).get(place),
            Segment | Model | Alias => {
                self.naming.get_or_init(|| index(catalogue, &[Flag])).get(place)
            }
            RuleSet | Table | Experiment => None,
            Queue => return find_referrers(catalogue, place, Queue),
            _ => return Vec::new(),
        };
        let Ok(name) = ObjectName::new(place.0, &place.1) else { return Vec::new() };
        let id = ObjectId { kind: place.0, name };
        let decides = |reader: &&ObjectId| match reader.kind {
            Experiment => find_experiment(catalogue, reader.name.as_str())
                .is_some_and(|experiment| experiment.state == ExperimentState::Running),
            kind => matches!(kind, Flow | RuleSet | Alias | Flag | Suite),
        };
        let mut readers: Vec<Place> =
            catalogue.referrers_of(&id).filter(decides).map(place_of).collect();
        let staged = self.staged.get_or_init(|| index_staged(catalogue)).get(place);
        readers.extend(unindexed.into_iter().chain(staged).flatten().cloned());
        readers
    }
}

fn place_of(id: &ObjectId) -> Place {
    (id.kind, id.name.to_string())
}

/// Returns the objects of a kind that refer to an object.
fn find_referrers(catalogue: &Catalogue, place: &Place, kind: ObjectKind) -> Vec<Place> {
    let Some(object) = catalogue.find(place.0, &place.1) else { return Vec::new() };
    catalogue.referrers_of(&object.id).filter(|id| id.kind == kind).map(place_of).collect()
}

fn stored<'a>(catalogue: &'a Catalogue, kind: ObjectKind, name: &str) -> &'a [u8] {
    catalogue.find(kind, name).map(|object| &*object.body).unwrap_or_default()
}

fn parse_json(text: &[u8]) -> Json {
    serde_json::from_slice(text).unwrap_or_default()
}

fn parse_running(change: &Change) -> Option<ExperimentDefinition> {
    let experiment = ExperimentDefinition::from_text(change.body.as_deref()?).ok()?;
    (experiment.state == ExperimentState::Running).then_some(experiment)
}

/// Returns the objects that the value of an object of a kind refers to.
fn find_targets(kind: ObjectKind, text: &[u8]) -> BTreeSet<Place> {
    let references = kind.object_type().references_in_text(text, &|_, _| BTreeSet::new());
    references.iter().flat_map(Reference::targets).map(|id| place_of(&id)).collect()
}

/// Returns the objects of a kind that a flow uses.
fn find_used(catalogue: &Catalogue, flow: &str, kind: ObjectKind) -> Vec<Place> {
    let targets = find_targets(ObjectKind::Flow, stored(catalogue, ObjectKind::Flow, flow));
    let exists = |place: &Place| place.0 == kind && catalogue.find(kind, &place.1).is_some();
    targets.into_iter().filter(exists).collect()
}

/// Returns what the cluster's own steps can publish later because of a change.
fn find_published_later(catalogue: &Catalogue, change: &Change) -> Vec<Change> {
    let body = change.body.as_deref().unwrap_or_default();
    if change.kind == ObjectKind::Rollout
        && let Ok(rollout) = RolloutDefinition::from_text(body)
        && rollout.validate(&change.name).is_empty()
    {
        return rollouts::reach(catalogue, &rollout);
    }
    // The values are not known yet, so deletions stand for these changes.
    if change.kind == ObjectKind::Learning
        && let Ok(learning) = LearningDefinition::from_text(body)
    {
        let alias = Change::delete(ObjectKind::Alias, learning.learning);
        return vec![alias, Change::delete(ObjectKind::Flow, learning.flow)];
    }
    if change.kind == ObjectKind::Queue
        && let Ok(queue) = QueueDefinition::from_text(body)
    {
        return queue.lists.iter().map(|list| any_addition(list)).collect();
    }
    Vec::new()
}

/// Returns a change that stands for the entries that reviewers will add to a list.
pub(super) fn any_addition(list: &str) -> Change {
    Change::patch(list, r#"{"add":[{"value":"any entry of a reviewer"}]}"#)
}

/// Returns the objects that a change brings into use or takes out of use, without changing them.
fn find_displaced(catalogue: &Catalogue, change: &Change) -> Vec<Place> {
    use ObjectKind::{Alias, Experiment, Flag, Flow, Label, Queue, RuleSet};
    match (change.kind, change.body.as_deref()) {
        (Experiment, _) => parse_running(change)
            .map(|experiment| find_replaced(catalogue, &experiment))
            .unwrap_or_default(),
        (RuleSet, Some(text)) => find_overruled(catalogue, &change.name, text),
        (Flow | Flag, Some(text)) => {
            let before = find_targets(change.kind, stored(catalogue, change.kind, &change.name));
            let after = find_targets(change.kind, text);
            let counts = |place: &&Place| {
                let is_use = match place.0 {
                    RuleSet | Experiment => true,
                    // Another user of these changes nothing for the present ones.
                    Alias | Label | Queue => before.contains(*place),
                    _ => false,
                };
                is_use && catalogue.find(place.0, &place.1).is_some()
            };
            let moved = before.symmetric_difference(&after).filter(counts).cloned();
            let altered =
                (change.kind == Flow).then(|| find_altered(catalogue, &change.name, text));
            moved.chain(altered.into_iter().flatten()).collect()
        }
        _ => Vec::new(),
    }
}

/// Returns the flow that the arms of an experiment alter, and what they replace in it.
fn find_replaced(catalogue: &Catalogue, experiment: &ExperimentDefinition) -> Vec<Place> {
    let arms = &experiment.arms;
    let flow = experiment.flow.as_ref().filter(|_| arms.iter().any(ArmDefinition::changes_flow));
    let Some(flow) = flow else { return Vec::new() };
    let mut replaced = vec![(ObjectKind::Flow, flow.clone())];
    let edits = arms.iter().flat_map(ArmDefinition::rule_sets);
    replaced.extend(edits.map(|edit| (ObjectKind::RuleSet, edit.rule_set.to_owned())));
    let mut values = arms.iter().flat_map(|arm| &arm.changes);
    let mut replacements = arms.iter().flat_map(|arm| arm.rules.values());
    if replacements.any(|name| has_allow(stored(catalogue, ObjectKind::RuleSet, name)))
        || values.any(|change| has_allow(change.body.to_string().as_bytes()))
    {
        replaced.extend(find_used(catalogue, flow, ObjectKind::RuleSet));
    }
    if arms.iter().any(|arm| !arm.models.is_empty()) {
        replaced.extend(find_used(catalogue, flow, ObjectKind::Alias));
    }
    replaced
}

/// Returns the rule sets that a put snoozes. The deletion of a snooze restores the approved rules.
fn find_snoozed(catalogue: &Catalogue, change: &Change) -> Vec<Place> {
    match (change.object_type(), change.op) {
        (ObjectType::Snooze, Op::Put) => {
            let snooze = parse_json(change.body.as_deref().unwrap_or_default());
            let rule_set = snooze["rule_set"].as_str().unwrap_or_default();
            vec![(ObjectKind::RuleSet, rule_set.to_owned())]
        }
        (ObjectType::SnoozeList, Op::Put | Op::Patch) => {
            let flow = change.name.strip_prefix(SNOOZE_LIST_PREFIX).unwrap_or_default();
            find_used(catalogue, flow, ObjectKind::RuleSet)
        }
        _ => Vec::new(),
    }
}

/// Returns the flags whose `$ref` means another condition after a change of their file's setting.
fn find_flags_of_file(catalogue: &Catalogue, change: &Change) -> Vec<Place> {
    if change.object_type() != ObjectType::FlagFile {
        return Vec::new();
    }
    let before = parse_json(stored(catalogue, change.kind, &change.name));
    let after = parse_json(change.body.as_deref().unwrap_or_default());
    let (old, new) = (FlagFile::new(&before), FlagFile::new(&after));
    let mut flags = Vec::new();
    for key in old.flags.union(&new.flags) {
        let flag = parse_json(stored(catalogue, ObjectKind::Flag, key));
        let names = find_shared_conditions(&flag);
        if names.iter().any(|name| old.condition(key, name) != new.condition(key, name)) {
            flags.push((ObjectKind::Flag, (*key).to_owned()));
        }
    }
    flags
}

/// The flags of a file, and the conditions that they share.
struct FlagFile<'a> {
    flags: BTreeSet<&'a str>,
    evaluators: &'a Json,
}

impl<'a> FlagFile<'a> {
    fn new(setting: &'a Json) -> Self {
        let document = &setting["document"];
        let keys = document["flags"].as_array().into_iter().flatten();
        Self {
            flags: keys.filter_map(Json::as_str).collect(),
            evaluators: &document["$evaluators"],
        }
    }

    fn condition(&self, flag: &str, name: &str) -> Option<&'a Json> {
        self.evaluators.get(name).filter(|_| self.flags.contains(flag))
    }
}

fn index(catalogue: &Catalogue, kinds: &[ObjectKind]) -> Readers {
    let mut readers = Readers::new();
    for object in kinds.iter().flat_map(|kind| catalogue.of_kind(*kind)) {
        let value = parse_json(&object.body);
        for (kind, name) in find_loose_targets(object.id.kind, &value) {
            readers.entry((kind, name.to_owned())).or_default().push(place_of(&object.id));
        }
    }
    readers
}

/// Returns the readers that approved drafts and rollouts will bring. Otherwise one person could rewrite
/// an unused rule set after another has approved its use.
fn index_staged(catalogue: &Catalogue) -> Readers {
    use ObjectKind::{Alias, Experiment, Flag, Flow, RuleSet};
    let drafts = catalogue.of_kind(ObjectKind::ChangeDraft).filter(|object| is_open(object));
    let drafts = drafts.filter_map(|object| object.parse::<ChangeDraft>().ok());
    let mut changes = Vec::new();
    for change in drafts.filter(|draft| !draft.approvals.is_empty()).flat_map(|it| changes_of(&it))
    {
        changes.extend(find_published_later(catalogue, &change));
        changes.push(change);
    }
    for rollout in rollouts::read_all(catalogue) {
        if rollout.state.is_none() || rollout.live_state().is_some() {
            changes.extend(rollouts::reach(catalogue, &rollout.definition));
        }
    }
    let mut readers = Readers::new();
    for change in changes {
        let decides = matches!(change.kind, Flow | RuleSet | Alias | Flag | Experiment);
        let Some(text) = change.body.as_deref().filter(|_| decides) else { continue };
        let (value, mut targets) = (parse_json(text), find_targets(change.kind, text));
        let loose = find_loose_targets(change.kind, &value).into_iter();
        targets.extend(loose.map(|(kind, name)| (kind, name.to_owned())));
        for target in targets {
            readers.entry(target).or_default().push((change.kind, change.name.clone()));
        }
    }
    readers
}
