//! Tests of the leader's checks against a malicious learner that has received an operator's or
//! client's request.

use serde_json::{Value as Json, json};
use verdict_admin::{DecryptedKey, KeyFile, RequestEnvelope};
use verdict_config::definition::{MembershipAudit, MembershipState, PendingRotation};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::{
    BlobRef, Change, Command, Member, Members, NoValidation, NodeAttributes, Propose, UnitKey,
    apply,
};

use super::*;
use crate::keys::{KeyEntry, digest};
use crate::membership::token::{StoredToken, token_object_name};
use crate::request_ids::{audit_request_id, signed_request_name, token_request_id};

const API_KEY: &str = "an operator's key";
const UNIT_KEY: [u8; 16] = [7; 16];
const LEARNER: u64 = 4;
const VOTER: u64 = 2;
/// The certificate authority that is trusted until the catalogue lists one.
const FIRST: &str = "first";

struct TestLeader {
    gate: ForwardedRequestAuthoriser,
    key: DecryptedKey,
    catalogue: Catalogue,
    members: Members,
}

fn member(node_id: u64, voter: bool) -> Member {
    Member { node_id, voter, attributes: NodeAttributes::default() }
}

fn apply_set(catalogue: &Catalogue, set: ChangeSet) -> Catalogue {
    let change_set = set.normalised().expect("a change set");
    let propose =
        Propose { change_set, author: Author::named("a"), at: verdict_supervision::clock::now() };
    let index = catalogue.revision() + 1;
    apply(catalogue, &Command::Propose(propose), index, &NoValidation).expect("applied").catalogue
}

fn put(name: &str, body: &impl serde::Serialize) -> Change {
    Change::put(ObjectKind::Member, name, serde_json::to_string(body).expect("a body"))
}

fn pending(nodes: &[u64], replaces: &[&str]) -> PendingRotation {
    let mut pending = PendingRotation::new("c");
    pending.add(nodes, replaces.iter().map(|&text| text.to_owned()));
    pending
}

fn standing(node_id: u64, standing: MembershipState) -> MembershipAudit {
    MembershipAudit::new("c", node_id, standing)
}

/// Reduces a rejection to its code.
fn code<T>(response: Result<T, Denied>) -> Result<(), Code> {
    response.map(|_| ()).map_err(|denied| denied.code)
}

impl TestLeader {
    fn new() -> Self {
        let key = KeyFile::generate("ann", None).expect("a key");
        let public = hex::encode(key.signer().expect("a signer").public());
        let body = json!({ "role": "operator", "public_key": public });
        let operator = Change::put(ObjectKind::Key, "ann", body.to_string());
        let catalogue =
            apply_set(&Catalogue::default(), ChangeSet::new("key", "w", vec![operator]));
        let entry = KeyEntry {
            name: "api".to_owned(),
            role: Role::Operator,
            digest: digest(API_KEY),
            labels: None,
        };
        let gate = ForwardedRequestAuthoriser::new(
            KeyRing::new(vec![entry]),
            "c".to_owned(),
            Some(FIRST.to_owned()),
        );
        let members =
            [member(1, true), member(VOTER, true), member(3, true), member(LEARNER, false)];
        let members = Members { members: members.into(), ..Members::default() };
        Self { gate, key, catalogue, members }
    }

    /// Creates a leader with a pending rotation after the removal of node 9.
    fn rotating() -> Self {
        let leader = Self::new();
        let rotation = put("rotation", &pending(&[9], &["gone"]));
        let catalogue =
            apply_set(&leader.catalogue, ChangeSet::new("rotation", "w", vec![rotation]));
        Self { catalogue, ..leader }
    }

    fn applied(&mut self, set: ChangeSet) {
        self.catalogue = apply_set(&self.catalogue, set);
    }

    /// Simulates a restart of the leader, or the next leader.
    fn next(self) -> Self {
        let next = Self::new();
        Self { gate: next.gate, ..self }
    }

    fn signed(&self, from: u64, nonce: u8, body: &Json) -> Proof {
        let now = verdict_supervision::clock::now();
        let envelope = RequestEnvelope {
            cluster_id: "c".to_owned(),
            node_id: from,
            key: "ann".to_owned(),
            nonce: [nonce; 16],
            issued_at: now,
            expires_at: TimestampMs(now.0 + 60_000),
            body: body.to_string().into_bytes(),
            boot_id: 1,
        };
        Proof::Envelope(self.key.signer().unwrap().seal(&envelope).unwrap().into())
    }

    fn forwarded<T>(&self, from: u64, proof: &Proof, ask: impl FnOnce(&Forwarded<'_>) -> T) -> T {
        let claimed = Author::default();
        ask(&Forwarded {
            from,
            proof: Some(proof),
            claimed: &claimed,
            members: &self.members,
            catalogue: &self.catalogue,
            unit_key: Some(UnitKey(UNIT_KEY)),
        })
    }

    fn change(&self, from: u64, proof: &Proof, set: ChangeSet) -> Result<(), Code> {
        let set = set.normalised().expect("a change set");
        code(self.forwarded(from, proof, |forwarded| self.gate.change(forwarded, &set)))
    }

    fn allocate(&self, proof: &Proof, id: &str) -> Result<(), Code> {
        let command = MemberCommand::Allocate { request_id: id.to_owned() };
        code(self.forwarded(LEARNER, proof, |forwarded| self.gate.member(forwarded, &command)))
    }
}

fn post(path: &str, body: &Json) -> Json {
    json!({ "method": "POST", "path": path, "body": body })
}

fn request_name(nonce: u8) -> String {
    signed_request_name("ann", &[nonce; 16])
}

fn audit_set(nonce: u8, why: &str, changes: Vec<Change>) -> ChangeSet {
    ChangeSet::new(audit_request_id(&request_name(nonce)), why, changes)
}

const INVALID: Result<(), Code> = Err(Code::ProofInvalid);

#[test]
fn a_signed_promotion_permits_only_its_own_audit_entry() {
    let leader = TestLeader::rotating();
    let proof = leader.signed(LEARNER, 1, &post("/v1/admin/members/4:promote", &json!({})));
    let why = "promote node 4";
    let promoted = || put("standing-4", &standing(LEARNER, MembershipState::Voter)).expecting(0);
    let check = |expected: Result<(), Code>, why: &str, changes: Vec<Change>| {
        let set = audit_set(1, why, changes.clone());
        assert_eq!(leader.change(LEARNER, &proof, set), expected, "{changes:?}");
    };
    let kind = ObjectKind::Member;
    // The learner deletes or empties the rotation that replaces the removed voter's certificate
    // authority.
    check(INVALID, why, vec![promoted(), Change::delete(kind, "rotation")]);
    let empty = put("rotation", &pending(&[9], &["other"])).expecting(2);
    check(INVALID, why, vec![promoted(), empty]);
    // Another standing, another value, no expected revision, another object.
    check(
        INVALID,
        why,
        vec![put("standing-4", &standing(LEARNER, MembershipState::Removed)).expecting(0)],
    );
    let replaced =
        MembershipAudit { in_place_of: Some(1), ..standing(LEARNER, MembershipState::Voter) };
    check(INVALID, why, vec![put("standing-4", &replaced).expecting(0)]);
    check(INVALID, why, vec![put("standing-4", &standing(LEARNER, MembershipState::Voter))]);
    check(
        INVALID,
        why,
        vec![put("standing-3", &standing(3, MembershipState::Removed)).expecting(0)],
    );
    check(INVALID, why, vec![promoted(), put("standing-3", &standing(3, MembershipState::Voter))]);
    check(INVALID, why, vec![Change::delete(kind, "standing-4")]);
    // Another reason, another name.
    check(INVALID, "promoted by nobody", vec![promoted()]);
    let other = ChangeSet::new("another", why, vec![promoted()]);
    assert_eq!(leader.change(LEARNER, &proof, other), INVALID);
    // The object has changed since the change was planned.
    let late = put("standing-4", &standing(LEARNER, MembershipState::Voter)).expecting(1);
    check(Err(Code::ChangeConflict), why, vec![late]);
    check(Ok(()), why, vec![promoted()]);
}

#[test]
fn a_dry_run_a_read_or_another_member_permits_no_promotion() {
    let leader = TestLeader::new();
    let promote = |call: &Json| {
        let command = MemberCommand::Promote { node_id: LEARNER };
        let proof = leader.signed(LEARNER, 1, call);
        code(leader.forwarded(LEARNER, &proof, |forwarded| leader.gate.member(forwarded, &command)))
    };

    let path = "/v1/admin/members/4:promote";
    assert_eq!(promote(&post(path, &json!({}))), Ok(()));
    for call in [
        post(path, &json!({ "dry_run": true })),
        post(&format!("{path}?dry_run=true"), &json!({})),
        json!({ "method": "GET", "path": path }),
        post("/v1/admin/members/3:promote", &json!({})),
        post("/v1/admin/members/4:remove", &json!({})),
        post("/v1/admin/members/4:replace", &json!({})),
    ] {
        assert_eq!(promote(&call), INVALID, "{call}");
    }
}

#[test]
fn removing_a_voter_must_start_the_rotation_that_the_leader_expects() {
    let leader = TestLeader::rotating();
    let body = post("/v1/admin/members/3:remove", &json!({ "request_id": "r", "why": "gone" }));
    let proof = leader.signed(LEARNER, 1, &body);
    let removed = || put("standing-3", &standing(3, MembershipState::Removed)).expecting(0);
    let check = |expected: Result<(), Code>, rotation: Option<Change>| {
        let changes = [removed()].into_iter().chain(rotation).collect();
        let set = ChangeSet::new("r", "gone", changes);
        assert_eq!(leader.change(LEARNER, &proof, set), expected);
    };
    let rotation = |nodes: &[u64], replaces: &[&str]| {
        Some(put("rotation", &pending(nodes, replaces)).expecting(2))
    };
    check(INVALID, None);
    check(INVALID, rotation(&[3], &[FIRST, "gone"]));
    check(INVALID, rotation(&[3, 9], &[FIRST]));
    check(INVALID, rotation(&[3, 9], &["gone", "made up"]));
    check(INVALID, rotation(&[3, 9], &[FIRST, "gone", "made up"]));
    check(INVALID, Some(Change::delete(ObjectKind::Member, "rotation").expecting(2)));
    check(Ok(()), rotation(&[3, 9], &[FIRST, "gone"]));
    // A learner had no key of the certificate authority, so its removal starts no rotation.
    let learner = post("/v1/admin/members/4:remove", &json!({}));
    let proof = leader.signed(LEARNER, 2, &learner);
    let removed = put("standing-4", &standing(LEARNER, MembershipState::Removed)).expecting(0);
    let both = vec![removed.clone(), rotation(&[4, 9], &[FIRST, "gone"]).unwrap()];
    assert_eq!(leader.change(LEARNER, &proof, audit_set(2, "remove node 4", both)), INVALID);
    let one = audit_set(2, "remove node 4", vec![removed]);
    assert_eq!(leader.change(LEARNER, &proof, one), Ok(()));
}

#[test]
fn a_signed_request_permits_one_change_set() {
    let mut leader = TestLeader::new();
    let body = post("/v1/admin/members/4:promote", &json!({}));
    let proof = leader.signed(LEARNER, 1, &body);
    let promoted = put("standing-4", &standing(LEARNER, MembershipState::Voter)).expecting(0);
    let set = audit_set(1, "promote node 4", vec![promoted]);
    assert_eq!(leader.change(LEARNER, &proof, set.clone()), Ok(()));
    leader.applied(set.clone());
    // The response was lost, and the learner sends the same request again.
    assert_eq!(leader.change(LEARNER, &proof, set), Ok(()));
    // The leader has corrected the entry, and the learner tries to restore it.
    let corrected = put("standing-4", &standing(LEARNER, MembershipState::Learner));
    leader.applied(ChangeSet::new("corrected", "w", vec![corrected]));
    let again = put("standing-4", &standing(LEARNER, MembershipState::Voter)).expecting(3);
    let again = audit_set(1, "promote node 4", vec![again]);
    assert_eq!(leader.change(LEARNER, &proof, again.clone()), Err(Code::EnvelopeReplayed));
    // The next leader does not remember the nonce, but its log remembers the name.
    let leader = leader.next();
    assert_eq!(leader.change(LEARNER, &proof, again.clone()), Ok(()));
    let propose = Propose {
        change_set: again.normalised().unwrap(),
        author: Author::named("ann"),
        at: verdict_supervision::clock::now(),
    };
    let applied = apply(&leader.catalogue, &Command::Propose(propose), 9, &NoValidation);
    assert_eq!(applied.map(|_| ()).unwrap_err().code(), Code::RequestIdConflict);
}

fn token(expires_in_s: i64) -> StoredToken {
    StoredToken {
        secret_sha256: "0".repeat(64),
        expires: TimestampMs(verdict_supervision::clock::now().0 + expires_in_s * 1_000),
        voter: false,
        used_by: None,
        replaces: None,
    }
}

#[test]
fn a_signed_token_request_permits_one_token_and_one_node_id() {
    let mut leader = TestLeader::new();
    let body = post("/v1/admin/tokens", &json!({ "valid_s": 60, "voter": false }));
    let proof = leader.signed(LEARNER, 1, &body);
    let name = request_name(1);
    let why = REASON;
    let set = |id: &str, request: &str| {
        ChangeSet::new(
            token_request_id(request),
            why,
            vec![put(&token_object_name(id), &token(60))],
        )
    };
    // Names chosen by the learner would permit any number of tokens.
    assert_eq!(leader.change(LEARNER, &proof, set("x", &name)), INVALID);
    assert_eq!(leader.change(LEARNER, &proof, set(&name, "x")), INVALID);
    // A node id cannot be reserved before the token exists, or for another token.
    assert_eq!(leader.allocate(&proof, &name), INVALID);
    assert_eq!(leader.change(LEARNER, &proof, set(&name, &name)), Ok(()));
    leader.applied(set(&name, &name));
    leader.applied(ChangeSet::new("o", "w", vec![put(&token_object_name("other"), &token(60))]));
    for number in 0..1_000 {
        assert_eq!(leader.allocate(&proof, &format!("many-{number}")), INVALID);
    }
    assert_eq!(leader.allocate(&proof, "other"), INVALID);
    assert_eq!(leader.allocate(&proof, &name), Ok(()));
    // An operator's API key cannot reserve node ids without a token either.
    let key = Proof::ApiKey(API_KEY.into());
    assert_eq!(leader.allocate(&key, "many"), INVALID);
    assert_eq!(leader.allocate(&key, "other"), Ok(()));
}

const REASON: &str = crate::request_ids::TOKEN_REASON;

#[test]
fn an_api_key_changes_cluster_objects_only_as_the_cluster_itself_would() {
    let leader = TestLeader::rotating();
    let key = Proof::ApiKey(API_KEY.into());
    let kind = ObjectKind::Member;
    let check = |from: u64, expected: Result<(), Code>, changes: Vec<Change>| {
        let set = ChangeSet::new("r", "w", changes.clone());
        assert_eq!(leader.change(from, &key, set), expected, "{from}: {changes:?}");
    };
    let authority = || Change::put(kind, "authority", "{}");
    let promoted = || put("standing-4", &standing(LEARNER, MembershipState::Voter)).expecting(0);
    let list = || Change::put(ObjectKind::List, "l", r#"{"entries":[]}"#);
    for from in [LEARNER, VOTER] {
        check(from, INVALID, vec![Change::delete(kind, "rotation")]);
        check(from, INVALID, vec![Change::delete(kind, "standing-4")]);
        check(from, INVALID, vec![Change::delete(kind, "authority")]);
        check(from, INVALID, vec![put("standing-4", &standing(LEARNER, MembershipState::Learner))]);
        check(
            from,
            INVALID,
            vec![put("standing-3", &standing(3, MembershipState::Removed)).expecting(0)],
        );
        check(from, INVALID, vec![put("rotation", &pending(&[9], &["other"])).expecting(2)]);
        check(from, INVALID, vec![promoted(), list()]);
        check(from, INVALID, vec![authority(), list()]);
        check(from, Ok(()), vec![promoted()]);
        check(from, Ok(()), vec![list()]);
        let removed = put("standing-3", &standing(3, MembershipState::Removed)).expecting(0);
        let rotation = put("rotation", &pending(&[3, 9], &[FIRST, "gone"])).expecting(2);
        check(from, Ok(()), vec![removed, rotation]);
    }
    check(LEARNER, INVALID, vec![authority()]);
    check(VOTER, Ok(()), vec![authority()]);
}

#[test]
fn signed_changes_cannot_touch_cluster_objects() {
    let leader = TestLeader::rotating();
    for name in ["rotation", "authority", "standing-4"] {
        let change = json!({ "kind": "member", "name": name, "op": "delete" });
        let body =
            post("/v1/changes", &json!({ "request_id": "r", "why": "w", "changes": [change] }));
        let proof = leader.signed(LEARNER, 1, &body);
        let set = ChangeSet::new("r", "w", vec![Change::delete(ObjectKind::Member, name)]);
        assert_eq!(leader.change(LEARNER, &proof, set), INVALID, "{name}");
    }
}

#[test]
fn a_signed_patch_permits_its_hashes_and_spellings_but_no_other_value() {
    let fields = json!({ "email": { "type": "string", "sensitive": true } });
    let flow = json!({ "flow": "pay", "fields": fields, "rules": ["pay"] });
    let rule = json!({ "id": "r", "when": "listed('l', email)", "then": { "outcome": "block" } });
    let rules = json!({ "rule_set": "pay", "flow": "pay", "rules": [rule] });
    let list = json!({ "entries": [{ "value": "Bo@example.com" }] });
    let objects = vec![
        Change::put(ObjectKind::Flow, "pay", flow.to_string()),
        Change::put(ObjectKind::RuleSet, "pay", rules.to_string()),
        Change::put(ObjectKind::List, "l", list.to_string()),
    ];
    let mut leader = TestLeader::new();
    leader.applied(ChangeSet::new("shop", "w", objects));

    let prepare = |body: &Json| {
        let mut set = ChangeSet::new("r", "w", vec![Change::patch("l", body.to_string())]);
        verdict_actors::prepare_lists(Some(UNIT_KEY), &leader.catalogue, &mut set).unwrap();
        set
    };
    let block = json!({ "add": [{ "value": "anna@example.com" }] });
    let removal = json!({ "remove": ["bo@example.com"] });
    let other = json!({ "add": [{ "value": "cy@example.com" }] });
    for (nonce, body) in [(1, block), (2, removal)] {
        let change = json!({ "kind": "list", "name": "l", "op": "patch", "body": body });
        let request = json!({ "request_id": "r", "why": "w", "changes": [change] });
        let proof = leader.signed(LEARNER, nonce, &post("/v1/changes", &request));

        let set = prepare(&body);
        assert_ne!(set.changes[0].body, Some(body.to_string().into_bytes()));
        assert_eq!(leader.change(LEARNER, &proof, set), Ok(()), "{body}");
        assert_eq!(leader.change(LEARNER, &proof, prepare(&other)), Err(Code::ChangeConflict));
    }
}

#[test]
fn missing_large_values_are_compared_by_hash() {
    let leader = TestLeader::new();
    let body = json!({ "entries": ["a"] });
    let change = json!({ "kind": "list", "name": "l", "op": "put", "body": body });
    let asked = post("/v1/changes", &json!({ "request_id": "r", "why": "w", "changes": [change] }));
    let proof = leader.signed(LEARNER, 1, &asked);
    let admits = |proof: &Proof, stored: BlobRef| {
        let change =
            Change { body: None, blob: Some(stored), ..Change::put(ObjectKind::List, "l", "") };
        let set = ChangeSet::new("r", "w", vec![change]);
        code(leader.forwarded(LEARNER, proof, |forwarded| leader.gate.admits(forwarded, &set)))
    };
    let meant = BlobRef::of(body.to_string().as_bytes());
    assert_eq!(admits(&proof, BlobRef::of(b"large")), INVALID);
    assert_eq!(admits(&proof, meant), Ok(()));
    assert_eq!(admits(&Proof::ApiKey("nobody's".into()), meant), Err(Code::KeyNotInCatalogue));
}
