//! The version that the queue of a flow, and the roles and scopes of people, need.

use verdict_config::definition::{FlowDefinition, KeyDefinition};
use verdict_config::settings::Role;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use crate::catalogue::{Catalogue, Object};
use crate::guards::PEOPLE_SINCE;

/// Refuses values that a member with an older program could not read.
pub(super) fn check(next: &Catalogue, touched: &[ObjectId]) -> Faults {
    let fault = |(position, id): (usize, &ObjectId)| {
        let what = find_newer(next.get(id).filter(|_| next.version() < PEOPLE_SINCE)?)?;
        let message = format!("{what} needs version {PEOPLE_SINCE} of the cluster: upgrade it");
        Some(Fault::new(Code::UnknownKey, format!("changes[{position}].body"), message))
    };
    touched.iter().enumerate().filter_map(fault).collect()
}

fn find_newer(object: &Object) -> Option<&'static str> {
    match object.id.kind {
        ObjectKind::Flow => object.parse::<FlowDefinition>().ok()?.review.map(|_| "a queue"),
        ObjectKind::Key => {
            let key: KeyDefinition = object.parse().ok()?;
            let has_scope = key.drafts.or(key.cases).is_some() || key.person.is_some();
            (has_scope || key.role == Role::Reviewer).then_some("this role or scope")
        }
        _ => None,
    }
}
