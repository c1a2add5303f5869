//! The catalogue's index of references, which finds the objects that refer to a given one.

use std::collections::BTreeSet;
use std::sync::Arc;

use verdict_config::kinds::Reference;
use verdict_config::{ObjectId, ObjectKind, ObjectName};

use super::{Catalogue, Object};

/// Removes an object's references from the index, before the object is replaced or deleted.
pub fn remove_references(catalogue: &mut Catalogue, id: &ObjectId) {
    let Some(object) = catalogue.objects.get(id).cloned() else { return };
    for target in object.references.iter().flat_map(Reference::targets) {
        catalogue.referrers.remove(&(target, id.clone()));
    }
}

/// Extracts an object's references and adds them to the index.
pub fn index_references(catalogue: &mut Catalogue, id: &ObjectId) {
    let Some(object) = catalogue.objects.get(id).cloned() else { return };
    let references = references_of(catalogue, &object);
    if references.is_empty() {
        return;
    }
    for target in references.iter().flat_map(Reference::targets) {
        catalogue.referrers.insert((target, id.clone()), ());
    }
    let object = Object { references, ..Object::clone(&object) };
    catalogue.objects.insert(id.clone(), Arc::new(object));
}

/// Restores an object with its known references.
pub fn restore_object(catalogue: &mut Catalogue, object: Arc<Object>) {
    for target in object.references.iter().flat_map(Reference::targets) {
        catalogue.referrers.insert((target, object.id.clone()), ());
    }
    catalogue.objects.insert(object.id.clone(), object);
}

/// Rebuilds all references after a catalogue was read from a snapshot.
pub fn rebuild(catalogue: &mut Catalogue) {
    let ids: Vec<_> = catalogue.objects.iter().map(|(id, _)| id.clone()).collect();
    for id in &ids {
        index_references(catalogue, id);
    }
}

fn references_of(catalogue: &Catalogue, object: &Object) -> Vec<Reference> {
    let parts_of = |kind: ObjectKind, name: &str| {
        let id = ObjectName::new(kind, name).ok().map(|name| ObjectId { kind, name });
        let target = id.and_then(|id| catalogue.get(&id));
        target.map_or_else(BTreeSet::new, |target| {
            target.id.object_type().parts_in_text(&target.body)
        })
    };
    object.id.object_type().references_in_text(&object.body, &parts_of)
}
