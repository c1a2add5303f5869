//! Tests of admission.

use verdict_admin::{
    Admission, DecryptedKey, NodeIdentity, OperatorKey, RequestEnvelope, VALID_MS_MAX,
};
use verdict_config::settings::Role;
use verdict_config::{Code, TimestampMs};

use crate::fixture::{CLUSTER, NODE, World, operator_key};

const START: i64 = 1_000_000;
const BOOT_ID: u32 = 5;

fn admission() -> Admission {
    Admission::new(NodeIdentity { cluster_id: CLUSTER.to_owned(), node_id: NODE }, BOOT_ID)
}

fn request(number: u8) -> RequestEnvelope {
    RequestEnvelope {
        cluster_id: CLUSTER.to_owned(),
        node_id: NODE,
        key: "alice".to_owned(),
        nonce: [number; 16],
        issued_at: TimestampMs(START + 10),
        expires_at: TimestampMs(START + 60_010),
        body: Vec::new(),
        boot_id: BOOT_ID,
    }
}

struct Operators {
    alice: DecryptedKey,
    known: Vec<OperatorKey>,
}

fn operators() -> Operators {
    let alice = World::new().enrol_operator("alice", Vec::new());
    let known = vec![operator_key(&alice, Role::Operator)];
    Operators { alice, known }
}

impl Operators {
    fn admit(
        &self,
        admission: &mut Admission,
        request: &RequestEnvelope,
        now: i64,
    ) -> Result<String, Code> {
        let sealed = self.alice.signer().unwrap().seal(request).unwrap();
        let find = |name: &str| self.known.iter().find(|key| key.name == name).cloned();
        let admitted = admission.admit(&sealed, TimestampMs(now), find);
        admitted.map(|admitted| admitted.key.name).map_err(|refused| refused.fault.code)
    }
}

/// Changes a request in one respect and compares the result.
fn check(change: impl Fn(&mut RequestEnvelope), now: i64, expected: Result<&str, Code>) {
    let mut changed = request(1);
    change(&mut changed);
    let admitted = operators().admit(&mut admission(), &changed, now);
    assert_eq!(admitted.as_deref().map_err(|code| *code), expected, "{changed:?} at {now}");
}

#[test]
fn a_request_is_admitted_only_for_its_cluster_node_run_and_key() {
    check(|_| {}, START + 20, Ok("alice"));
    check(
        |request| "other".clone_into(&mut request.cluster_id),
        START + 20,
        Err(Code::EnvelopeForeign),
    );
    check(|request| request.node_id += 1, START + 20, Err(Code::EnvelopeForeign));
    check(|request| request.boot_id += 1, START + 20, Err(Code::EnvelopeReplayed));
    check(|request| "bob".clone_into(&mut request.key), START + 20, Err(Code::OperatorUnknown));
}

#[test]
fn requests_are_admitted_only_within_their_validity() {
    check(|_| {}, START + 60_009, Ok("alice"));
    check(|_| {}, START + 60_010, Err(Code::EnvelopeExpired));
    // The node's clock is behind the client's, by little and by much.
    check(|_| {}, START + 10 - 30_000, Ok("alice"));
    check(|_| {}, START + 9 - 30_000, Err(Code::EnvelopeExpired));
    // Validity of too much time, and of none.
    let long = |request: &mut RequestEnvelope| {
        request.expires_at = TimestampMs(request.issued_at.0 + VALID_MS_MAX + 1);
    };
    check(long, START + 20, Err(Code::EnvelopeExpired));
    check(|request| request.expires_at = request.issued_at, START + 5, Err(Code::EnvelopeExpired));
    check(
        |request| request.expires_at = TimestampMs(i64::MAX),
        START + 20,
        Err(Code::EnvelopeExpired),
    );
    check(
        |request| request.issued_at = TimestampMs(i64::MIN),
        START + 20,
        Err(Code::EnvelopeExpired),
    );
}

#[test]
fn a_nonce_is_accepted_once_until_it_expires() {
    let (operators, mut admission) = (operators(), admission());
    assert!(operators.admit(&mut admission, &request(1), START + 20).is_ok());
    let again = operators.admit(&mut admission, &request(1), START + 30);
    assert_eq!(again, Err(Code::EnvelopeReplayed));
    assert!(operators.admit(&mut admission, &request(2), START + 30).is_ok());
    // After its expiry the nonce is removed, and the request is rejected as expired.
    let late = operators.admit(&mut admission, &request(1), START + 60_010);
    assert_eq!(late, Err(Code::EnvelopeExpired));
}

#[test]
fn revoked_and_expired_keys_are_rejected() {
    let (mut operators, mut admission) = (operators(), admission());
    operators.known[0].expires = Some(TimestampMs(START + 25));
    assert!(operators.admit(&mut admission, &request(1), START + 24).is_ok());
    let late = operators.admit(&mut admission, &request(2), START + 25);
    assert_eq!(late, Err(Code::OperatorUnknown));
    operators.known.clear();
    let revoked = operators.admit(&mut admission, &request(3), START + 20);
    assert_eq!(revoked, Err(Code::OperatorUnknown));
}

#[test]
fn nonces_are_stored_only_for_known_keys_and_limited_per_key() {
    let (operators, mut admission) = (operators(), admission());
    let numbered = |number: u32| {
        let mut request = request(0);
        request.nonce[..4].copy_from_slice(&number.to_le_bytes());
        request
    };
    // Requests under alice's name with another signature leave no nonces.
    let foreign_operator = World::new().enrol_operator("alice", Vec::new());
    let find = |name: &str| operators.known.iter().find(|key| key.name == name).cloned();
    for number in 0..5_000 {
        let sealed = foreign_operator.signer().unwrap().seal(&numbered(number)).unwrap();
        assert!(admission.admit(&sealed, TimestampMs(START + 20), find).is_err());
    }
    for number in 0..4_096 {
        operators.admit(&mut admission, &numbered(number), START + 20).unwrap();
    }
    let full = operators.admit(&mut admission, &numbered(5_000), START + 20);
    assert_eq!(full, Err(Code::Overloaded));
    // Once those nonces have expired, there is room again.
    let mut later = numbered(5_001);
    later.issued_at = TimestampMs(START + 61_000);
    later.expires_at = TimestampMs(START + 62_000);
    assert!(operators.admit(&mut admission, &later, START + 61_000).is_ok());
}
