//! Tests of invalid messages, and of the conversion of results.

use verdict_config::{Code, Fault, ObjectId, ObjectKind, ObjectName};

use super::*;
use crate::apply::Applied;
use crate::command::AppliedChange;
use crate::command::Op;
use crate::error::{ChangeRejected, Conflict, ProposeError};
use crate::raft::members::{MemberPlan, MembershipError, PlannedMember};
use crate::raft::types::NodeAttributes;

#[test]
fn attributes_survive_encoding() {
    let node = NodeAttributes { region: "r".to_owned(), ..NodeAttributes::default() };
    assert_eq!(NodeV1::new(4, &node).into_parts(), (4, node));
}

#[test]
fn plans_survive_encoding() {
    let member = |node_id, voter| PlannedMember { node_id, voter };
    let plan = MemberPlan {
        leader: 2,
        before: vec![member(1, true), member(2, true)],
        after: vec![member(2, true)],
    };
    let cases =
        [Ok(plan), Err(MembershipError::Refused("no".to_owned())), Err(MembershipError::NoLeader)];
    for case in cases {
        let again = Result::from(PlanResultV1::from(case.clone()));
        assert_eq!(again, case);
    }
}

#[test]
fn results_survive_encoding() {
    let object =
        ObjectId { kind: ObjectKind::List, name: ObjectName::new(ObjectKind::List, "l").unwrap() };
    let conflict = Conflict {
        object: object.clone(),
        expected_revision: Some(1),
        found_revision: 2,
        message: "m".to_owned(),
    };
    let fault = Fault::new(Code::InvalidValue, "changes[0]", "no").at("f.yaml", 2, 3);
    let change = AppliedChange { object, op: Op::Put };
    let refused = |refused| Err(ProposeError::Refused(refused));
    let cases = [
        Ok(Applied { revision: 3, applied: vec![change], repeated: true }),
        refused(ChangeRejected::Conflict(vec![conflict])),
        refused(ChangeRejected::Invalid(vec![fault])),
        refused(ChangeRejected::TooOld { request_id: "r".to_owned() }),
        refused(ChangeRejected::NotRetained { revision: 1, oldest: 2, newest: 3 }),
        refused(ChangeRejected::ForeignRevision { revision: 9, after: 3, from: 1_000_000 }),
        Err(ProposeError::Overloaded),
        Err(ProposeError::NoLeader),
        Err(ProposeError::OutcomeUnknown),
    ];
    for case in cases {
        assert_eq!(results::from_wire(results::to_wire(case.clone())).unwrap(), case);
    }
}

proptest::proptest! {
    #[test]
    fn decoding_is_total(bytes in proptest::collection::vec(proptest::prelude::any::<u8>(), 0..200)) {
        let request = [b"VDPQ\x01\x00".as_slice(), &bytes].concat();
        let answer = [b"VDPR\x01\x00".as_slice(), &bytes].concat();
        let _ = (Request::decode(&request).is_ok(), Response::decode(&answer).is_ok());
        let _ = (Request::decode(&bytes).is_ok(), Response::decode(&bytes).is_ok());
    }
}
