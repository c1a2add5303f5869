//! The operator's command that sets the time of the log back.
//!
//! Time in the log never goes back by itself. If a wrong clock stamped changes far ahead, every
//! later change carries that time until an operator applies a change set with one object,
//! [`TimeReset`]. A reset drops nothing. Request ids that were stamped ahead get the time of the
//! reset, and history keeps its timestamps.

use verdict_config::definition::TimeReset;
use verdict_config::{Code, Fault, FromText, ObjectType, TimestampMs};

use crate::catalogue::Catalogue;
use crate::command::{ChangeSet, Op};
use crate::error::ChangeRejected;
use crate::migrations::entries::EntryRules;

/// Returns the time reset of a change set, if it has one.
///
/// # Errors
/// The change set has other changes too, or another change came first.
pub(super) fn reset_by(
    catalogue: &Catalogue,
    set: &ChangeSet,
) -> Result<Option<TimeReset>, ChangeRejected> {
    if !EntryRules::of(catalogue.version).resets_time
        || !set.changes.iter().any(|change| change.object_type() == ObjectType::TimeReset)
    {
        return Ok(None);
    }
    let fault = |path: &str, message: String| {
        ChangeRejected::Invalid(vec![Fault::new(Code::InvalidValue, path, message)])
    };
    let [change] = set.changes.as_slice() else {
        let message = "a change set that brings the time back changes nothing else".to_owned();
        return Err(fault("changes", message));
    };
    if change.op == Op::Delete || set.restores.is_some() {
        let message =
            "the object keeps the last order: no change deletes or restores it".to_owned();
        return Err(fault("changes[0].op", message));
    }
    let body = change.body.as_deref().unwrap_or_default();
    let Ok(reset) = TimeReset::from_text(body) else {
        let message = "expected the times `from` and `to`, and nothing else".to_owned();
        return Err(fault("changes[0].body", message));
    };
    if let Some(found) = reset.faults().into_iter().next() {
        return Err(ChangeRejected::Invalid(vec![found.under("changes[0].body")]));
    }
    if reset.from != catalogue.at {
        let message =
            format!("the newest time is {} now, not {}: ask again", catalogue.at, reset.from);
        return Err(fault("changes[0].body.from", message));
    }
    Ok(Some(reset))
}

/// Lowers timestamps of request ids that lie ahead to the time of the reset, so that they expire.
pub(super) fn restamp_requests(catalogue: &mut Catalogue, at: TimestampMs) {
    let ahead = catalogue.requests.iter().filter(|(_, request)| request.at > at);
    let ahead: Vec<_> = ahead.map(|(id, request)| (*id, request.clone())).collect();
    for (id, mut request) in ahead {
        request.at = at;
        catalogue.requests.insert(id, request);
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::ObjectKind;
    use verdict_config::definition::TIME_RESET_NAME;

    use super::*;
    use crate::apply::apply;
    use crate::catalogue::Limits;
    use crate::command::{Author, Change, Command, Propose};
    use crate::validate::DefinitionValidator;

    const DAY: i64 = 86_400_000;
    const NOW: i64 = 20_000 * DAY;
    const AHEAD: i64 = NOW + 730 * DAY;

    fn propose(
        catalogue: &Catalogue,
        request_id: &str,
        at: i64,
        changes: Vec<Change>,
    ) -> Result<Catalogue, ChangeRejected> {
        let change_set = ChangeSet::new(request_id, "w", changes).normalised().unwrap();
        let (author, at) = (Author::named("operator"), TimestampMs(at));
        let command = Command::Propose(Propose { change_set, author, at });
        apply(catalogue, &command, 1, &DefinitionValidator).map(|done| done.catalogue)
    }

    fn setting(name: &str) -> Vec<Change> {
        vec![Change::put(ObjectKind::Setting, name, "1")]
    }

    fn reset(from: i64, to: i64) -> Vec<Change> {
        let body = TimeReset { from: TimestampMs(from), to: TimestampMs(to) };
        let body = serde_json::to_string(&body).unwrap();
        vec![Change::put(ObjectKind::Member, TIME_RESET_NAME, body)]
    }

    fn ahead() -> Catalogue {
        let empty = Catalogue::new(Limits { requests_kept: 2, ..Limits::default() });
        let true_time = propose(&empty, "true", NOW, setting("a")).unwrap();
        propose(&true_time, "ahead", AHEAD, setting("b")).unwrap()
    }

    #[test]
    fn a_time_reset_lowers_the_time_and_keeps_all_data() {
        let ahead = ahead();
        // Time does not go back by itself.
        let next = propose(&ahead, "next", NOW, setting("c")).unwrap();
        assert_eq!(next.at().0, AHEAD);
        let back = propose(&next, "back", NOW + 1, reset(AHEAD, NOW)).unwrap();
        assert_eq!((back.at().0, back.revision()), (NOW + 1, next.revision() + 1));
        assert_eq!(back.history_len(), next.history_len() + 1);
        assert_eq!(back.requests.len(), next.requests.len() + 1);
        assert!(back.requests.iter().all(|(_, request)| request.at.0 <= NOW + 1));
        // Timestamps follow the clock again, and ids that were stamped ahead expire like others.
        let after = propose(&back, "after", NOW + 2, setting("d")).unwrap();
        assert_eq!(after.at().0, NOW + 2);
        let retry = propose(&after, "ahead", NOW + 3, setting("b")).unwrap();
        assert_eq!(retry.revision(), after.revision(), "a retry is answered");
        let later = propose(&after, "ahead", NOW + 2 * DAY, setting("b"));
        assert!(matches!(later, Err(ChangeRejected::TooOld { .. })));
        let (bytes, version) = (crate::catalogue::encode_snapshot(&after).unwrap(), after.version);
        let read = crate::catalogue::decode_snapshot(&bytes).unwrap().at_version(version);
        assert_eq!(read.state_hash(), after.state_hash());
    }

    #[test]
    fn a_time_reset_is_the_only_change_of_its_set_and_applies_once() {
        let ahead = ahead();
        let refused = |changes: Vec<Change>| {
            let answer = propose(&ahead, "r", NOW, changes).unwrap_err();
            assert!(matches!(answer, ChangeRejected::Invalid(_)), "{answer:?}");
        };
        refused([reset(AHEAD, NOW), setting("c")].concat());
        refused(reset(AHEAD - 1, NOW));
        refused(reset(AHEAD, AHEAD + 1));
        refused(vec![Change::put(ObjectKind::Member, TIME_RESET_NAME, "{}")]);
        let back = propose(&ahead, "back", NOW, reset(AHEAD, NOW)).unwrap();
        let again = propose(&back, "again", NOW, reset(AHEAD, NOW));
        assert!(matches!(again, Err(ChangeRejected::Invalid(_))), "{again:?}");
        let deleted = propose(&back, "d", NOW, vec![Change::delete(ObjectKind::Member, "time")]);
        assert!(matches!(deleted, Err(ChangeRejected::Invalid(_))), "{deleted:?}");
    }

    #[test]
    fn an_older_cluster_version_ignores_a_time_reset() {
        let before = ahead().at_version(2);
        let next = propose(&before, "r", NOW, reset(AHEAD, NOW)).unwrap();
        assert_eq!(next.at().0, AHEAD);
    }

    #[test]
    fn one_change_drops_a_bounded_number_of_request_ids() {
        let limits = Limits { requests_kept: 2, requests_max: 1_000, ..Limits::default() };
        let mut many = Catalogue::new(limits);
        for number in 0..200 {
            many = propose(&many, &format!("r{number}"), NOW, setting("a")).unwrap();
        }
        let next = |catalogue: &Catalogue| propose(catalogue, "x", AHEAD, setting("b")).unwrap();
        assert_eq!(next(&many).requests.len(), 200 - 64 + 1);
        let rest = propose(&next(&many), "y", AHEAD, setting("b")).unwrap();
        assert_eq!(rest.requests.len(), 200 - 2 * 64 + 2);
        // Stored entries of version 2 drop all of them at once.
        let before = many.at_version(2);
        assert_eq!(next(&before).requests.len(), 2);
    }
}
