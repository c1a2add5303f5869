//! Tests of envelopes: their bytes, their signatures, and the responses that a client accepts.

use proptest::prelude::*;
use verdict_admin::{
    KeyFile, NodeSigner, OperatorSigner, RequestEnvelope, ResponseEnvelope, Trust,
    UnverifiedRequest,
};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::peers::{CertificateAuthority, NodeKey};

use crate::fixture::{CLUSTER, NODE, World, real_now};

/// An Ed25519 key in the form of RFC 8410, for tests only.
const TEST_KEY: &str = "302e020100300506032b657004220420000102030405060708090a0b0c0d0e0f101112131415161718191a1b1c1d1e1f";

fn signer() -> OperatorSigner {
    OperatorSigner::from_pkcs8(&hex::decode(TEST_KEY).unwrap()).unwrap()
}

fn request() -> RequestEnvelope {
    RequestEnvelope {
        cluster_id: "c".to_owned(),
        node_id: 3,
        key: "alice".to_owned(),
        nonce: *b"0123456789abcdef",
        issued_at: TimestampMs(1_000),
        expires_at: TimestampMs(2_000),
        body: b"{}".to_vec(),
        boot_id: 9,
    }
}

#[test]
fn the_encoding_of_a_request_is_stable() {
    // The signed content: magic, version 1, then cluster, node, key, nonce, times, body, boot id.
    // A change of these bytes needs a new number in `PROTOCOL`.
    let signed = format!(
        "56444151{}{}{}{}{}{}{}{}{}",
        "0100",
        "0163",
        "03",
        "05616c696365",
        "30313233343536373839616263646566",
        "fbd007",
        "fba00f",
        "027b7d",
        "09"
    );
    let length = signed.len() / 2;
    let sealed = hex::encode(signer().seal(&request()).unwrap());
    let head = format!("564441530100{length:02x}{signed}40");
    assert!(sealed.starts_with(&head), "{sealed}\n{head}");
    // Ed25519 is deterministic: its signature of 64 bytes ends the envelope.
    assert_eq!(sealed.len(), head.len() + 128);
    let read = UnverifiedRequest::read(&hex::decode(&sealed).unwrap()).unwrap();
    assert_eq!(read.verify(&signer().public()).unwrap(), request());
}

#[test]
fn a_signature_of_another_key_is_rejected() {
    let sealed = signer().seal(&request()).unwrap();
    let other = KeyFile::generate("other", None).unwrap().signer().unwrap();
    let fault = UnverifiedRequest::read(&sealed).unwrap().verify(&other.public()).unwrap_err();
    assert_eq!(fault.code, Code::OperatorUnknown);
}

#[test]
fn oversized_and_newer_envelopes_are_rejected() {
    let long = RequestEnvelope { body: vec![b'x'; 2 << 20], ..request() };
    assert_eq!(signer().seal(&long).unwrap_err().code, Code::BodyTooLarge);
    let mut newer = signer().seal(&request()).unwrap();
    newer[4] = 9;
    let fault = UnverifiedRequest::read(&newer).unwrap_err();
    assert_eq!(fault.code, Code::EnvelopeInvalid);
    assert!(fault.detail.contains("version 9"), "{fault}");
}

proptest! {
    #[test]
    fn every_changed_bit_is_detected(bit in 0usize..8 * 150) {
        let mut sealed = signer().seal(&request()).unwrap();
        let bit = bit % (sealed.len() * 8);
        sealed[bit / 8] ^= 1 << (bit % 8);
        let read = UnverifiedRequest::read(&sealed);
        let verified = read.and_then(|request| request.verify(&signer().public()));
        prop_assert!(verified.is_err());
    }

    #[test]
    fn random_bytes_are_rejected_without_a_panic(bytes in prop::collection::vec(any::<u8>(), 0..400)) {
        prop_assert!(UnverifiedRequest::read(&bytes).is_err());
        let mut after_magic = b"VDAS\x01\x00".to_vec();
        after_magic.extend(&bytes);
        let verified = UnverifiedRequest::read(&after_magic)
            .and_then(|request| request.verify(&signer().public()));
        prop_assert!(verified.is_err());
    }
}

const NONCE: [u8; 16] = *b"fedcba9876543210";

fn response(chain: Vec<Vec<u8>>) -> ResponseEnvelope {
    ResponseEnvelope {
        cluster_id: CLUSTER.to_owned(),
        node_id: NODE,
        nonce: NONCE,
        at: real_now(),
        chain,
        body: b"{}".to_vec(),
    }
}

#[test]
fn only_responses_of_cluster_nodes_are_accepted() {
    let world = World::new();
    let authorities = world.authorities();
    let trust = Trust { cluster_id: CLUSTER, authorities: &authorities, now: real_now() };
    let good = world.signer().seal(&response(world.node_chain.clone())).unwrap();
    assert_eq!(trust.read_response(&good, NODE, NONCE).unwrap(), b"{}");

    // The response to another request, and of another node.
    let code = |read: Result<Vec<u8>, verdict_admin::EnvelopeFault>| read.unwrap_err().code;
    assert_eq!(code(trust.read_response(&good, NODE, [0; 16])), Code::EnvelopeReplayed);
    assert_eq!(code(trust.read_response(&good, NODE + 1, NONCE)), Code::EnvelopeForeign);

    // A node of another CA with the same cluster id.
    let other_cluster = World::new();
    let forged = other_cluster.signer().seal(&response(other_cluster.node_chain.clone())).unwrap();
    assert_eq!(code(trust.read_response(&forged, NODE, NONCE)), Code::EnvelopeForeign);

    // The node's certificate with another key.
    let key = NodeKey::generate().unwrap();
    let thief = NodeSigner::new(&key.pkcs8(), world.node_chain.clone()).unwrap();
    let forged = thief.seal(&response(world.node_chain.clone())).unwrap();
    assert_eq!(code(trust.read_response(&forged, NODE, NONCE)), Code::EnvelopeInvalid);

    // An operator's certificate in place of a node's.
    let operator = world.enrol_operator("alice", Vec::new());
    let forged = world.signer().seal(&response(operator.chain())).unwrap();
    assert_eq!(code(trust.read_response(&forged, NODE, NONCE)), Code::EnvelopeForeign);

    // A member that responds in the name of another.
    let second = NodeKey::generate().unwrap();
    let chain = vec![world.authority.issue(NODE + 1, &second.public(), real_now()).unwrap()];
    let second = NodeSigner::new(&second.pkcs8(), chain.clone()).unwrap();
    let forged = second.seal(&response(chain)).unwrap();
    assert_eq!(code(trust.read_response(&forged, NODE, NONCE)), Code::EnvelopeForeign);

    // All certificates have expired.
    let late = Trust { now: TimestampMs(real_now().0 + 30 * 365 * 86_400_000), ..trust };
    assert_eq!(code(late.read_response(&good, NODE, NONCE)), Code::EnvelopeForeign);
}

#[test]
fn an_authority_rejects_truncated_operator_keys() {
    let authority = CertificateAuthority::generate(CLUSTER, real_now()).unwrap();
    assert!(authority.issue_operator("alice", &[1; 31], real_now()).is_err());
}
