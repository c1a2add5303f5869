//! The checks of holds in a change set.

use verdict_config::definition::HoldDefinition;
use verdict_config::{Code, Fault, Faults, ObjectId, ObjectKind};

use crate::catalogue::{Catalogue, Object};
use crate::experiments::Replaced;

/// The most holds. Every node reads all of them once a second.
pub const HOLDS_MAX: usize = 10_000;

/// Returns the faults of the holds that a change set puts.
pub(super) fn check(next: &Catalogue, replaced: Replaced<'_>) -> Faults {
    let fault = |(position, (id, before)): (usize, (&ObjectId, Option<&Object>))| {
        let hold = next.get(id).filter(|_| id.kind == ObjectKind::Hold)?.parse().ok()?;
        let fault = check_hold(next, &hold, replaced.author).or_else(|| check_end(&hold, before?));
        Some(fault?.under(&format!("changes[{position}].body")))
    };
    replaced.iter().enumerate().filter_map(fault).collect()
}

/// A unit has one hold, so a short one for a dispute would end that of an investigation.
fn check_end(hold: &HoldDefinition, before: &Object) -> Option<Fault> {
    let present: HoldDefinition = before.parse().ok()?;
    if hold.until >= present.until {
        return None;
    }

    let message = format!(
        "the unit has a longer hold, until {}, which {} placed ({}): keep it, or release it first",
        present.until, present.author, present.reason
    );
    Some(Fault::new(Code::InvalidValue, "until", message))
}

fn check_hold(next: &Catalogue, hold: &HoldDefinition, author: &str) -> Option<Fault> {
    let (code, path, message) = if hold.author != author {
        (Code::InvalidValue, "author", format!("the author is the key that sends it: {author}"))
    } else if hold.until <= next.at() {
        let message = format!("{} is not in the future: it is {}", hold.until, next.at());
        (Code::InvalidValue, "until", message)
    } else if next.of_kind(ObjectKind::Hold).count() > HOLDS_MAX {
        (
            Code::LimitExceeded,
            "",
            format!("there are at most {HOLDS_MAX} holds: release ended ones"),
        )
    } else {
        return None;
    };
    Some(Fault::new(code, path, message))
}

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;

    use super::*;
    use crate::command::{Author, Change, ChangeSet, Command, Propose};
    use crate::error::ChangeRejected;
    use crate::plan_rollback;
    use crate::validate::DefinitionValidator;

    const EXAMPLE: (&str, &str) =
        <HoldDefinition as verdict_config::kinds::Kind>::PROPERTIES.example;

    fn apply(
        catalogue: &Catalogue,
        changes: Vec<Change>,
        (author, at): (&str, i64),
    ) -> Result<Catalogue, ChangeRejected> {
        let change_set = ChangeSet::new(catalogue.revision().to_string(), "w", changes);
        let propose = Propose { change_set, author: Author::named(author), at: TimestampMs(at) };
        let command = Command::Propose(propose);
        let index = catalogue.revision() + 1;
        crate::apply(catalogue, &command, index, &DefinitionValidator).map(|it| it.catalogue)
    }

    #[test]
    fn a_hold_needs_a_hash_its_true_author_and_a_future_end() {
        let check = |name: &str, sender: (&str, i64), expected: Option<&str>| {
            let put = vec![Change::put(ObjectKind::Hold, name, EXAMPLE.1)];
            match (apply(&Catalogue::default(), put, sender), expected) {
                (Ok(_), None) => {}
                (Err(ChangeRejected::Invalid(faults)), Some(text)) => {
                    assert!(faults[0].message.contains(text), "{faults:?}");
                }
                (result, _) => panic!("{expected:?}: {:?}", result.err()),
            }
        };
        check(EXAMPLE.0, ("ann", 1), None);
        check("card-1", ("ann", 1), Some("keyed hash"));
        check(EXAMPLE.0, ("bob", 1), Some("the key that sends it: bob"));
        check(EXAMPLE.0, ("ann", 2_000_000_000_000), Some("not in the future"));
    }

    #[test]
    fn no_rollback_drops_or_revives_a_hold() {
        let with_list = |catalogue: &Catalogue, hold: Change, list: &str| {
            let list = Change::put(ObjectKind::List, list, r#"{"entries":[]}"#);
            apply(catalogue, vec![hold, list], ("ann", 1)).unwrap()
        };
        let put = Change::put(ObjectKind::Hold, EXAMPLE.0, EXAMPLE.1);
        let id = put.object().unwrap();
        let held = with_list(&Catalogue::default(), put, "a");
        let released = with_list(&held, Change::delete(ObjectKind::Hold, EXAMPLE.0), "b");
        for (catalogue, revision) in [(&held, 0), (&released, held.revision())] {
            let set = plan_rollback(catalogue, "back", "w", revision, &[]).unwrap();
            assert_eq!(Vec::from_iter(set.changes.iter().map(|it| it.kind)), [ObjectKind::List]);
            let named = std::slice::from_ref(&id);
            assert!(plan_rollback(catalogue, "back", "w", revision, named).is_err());
        }
    }
}
