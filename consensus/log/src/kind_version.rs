//! The gate for kinds that a member with an older program could not read.

use verdict_config::{Code, Fault, ObjectKind};

use crate::catalogue::Catalogue;

/// Rejects a kind until the cluster has the version that the table of kinds names.
pub(crate) fn check(catalogue: &Catalogue, kind: ObjectKind) -> Option<Fault> {
    let since = kind.since();
    let version = catalogue.version();
    if version >= since {
        return None;
    }
    let needs = format!("needs version {since} of the cluster");
    let advice = "upgrade every node first, and release the version if it is held";
    // Released kinds keep their wording. A new kind takes the last arm.
    let message = match kind {
        ObjectKind::Hold | ObjectKind::Source => format!("a {kind} {needs}: upgrade it"),
        ObjectKind::Queue | ObjectKind::Guard | ObjectKind::ChangeDraft => {
            format!("this kind {needs}: upgrade it")
        }
        ObjectKind::Metric | ObjectKind::Label => {
            format!("a {kind} {needs}, which has version {version}: {advice}")
        }
        _ => format!("the kind {kind} {needs}, which has version {version}: {advice}"),
    };
    Some(Fault::new(Code::UnknownKey, "", message))
}

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;

    use super::*;
    use crate::command::{COMMAND_VERSION, Change, ChangeSet};
    use crate::error::ChangeRejected;
    use crate::experiments::{Intent, PlanTime};

    /// Returns the faults of the plan that puts the example of a kind.
    fn put_example(kind: ObjectKind, version: u16) -> Vec<Fault> {
        let (name, value) = kind.object_type().properties().example;
        let set = ChangeSet::new("r", "w", vec![Change::put(kind, name, value)]);
        let catalogue = Catalogue::default().at_version(version);
        match Intent::Changes(set).plan(&catalogue, PlanTime::Now(TimestampMs(1))) {
            Ok(_) => Vec::new(),
            Err(ChangeRejected::Invalid(faults)) => faults,
            Err(other) => panic!("{kind}: {other:?}"),
        }
    }

    #[test]
    fn each_kind_waits_for_its_version() {
        for kind in ObjectKind::ALL.into_iter().filter(|kind| kind.since() > 0) {
            let since = kind.since();
            assert!(since <= COMMAND_VERSION, "no cluster can have {kind}");
            assert_eq!(put_example(kind, since), [], "{kind}");
            let faults = put_example(kind, since - 1);
            assert_eq!(faults[0].code, Code::UnknownKey, "{kind}");
            assert!(faults[0].message.contains(&format!("needs version {since} ")), "{faults:?}");
        }
    }

    #[test]
    fn released_kinds_keep_their_messages() {
        let message = |kind: ObjectKind| put_example(kind, kind.since() - 1).remove(0).message;
        assert_eq!(
            message(ObjectKind::Label),
            "a label needs version 7 of the cluster, which has version 6: upgrade every node \
             first, and release the version if it is held"
        );
        assert_eq!(
            message(ObjectKind::Monitor),
            "the kind monitor needs version 8 of the cluster, which has version 7: upgrade every \
             node first, and release the version if it is held"
        );
        let short = "needs version 11 of the cluster: upgrade it";
        assert_eq!(message(ObjectKind::Source), format!("a source {short}"));
        assert_eq!(message(ObjectKind::Guard), format!("this kind {short}"));
    }
}
