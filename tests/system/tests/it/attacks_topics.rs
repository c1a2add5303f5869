//! Attacks by a learner on every topic.

use verdict_actors::EventQuery;
use verdict_admin::NodeSigner;
use verdict_cluster::blobs::BlobRequest;
use verdict_cluster::membership::certificate_authority::CertificateRequest;
use verdict_cluster::membership::enrolment::OperatorRequest;
use verdict_cluster::membership::members::MemberRequest;
use verdict_cluster::order_format::{DecisionRead, Order};
use verdict_cluster::orders::OrderRequest;
use verdict_cluster::topic::Topic;
use verdict_cluster::wire;
use verdict_config::Code;
use verdict_consensus::peers::{NodeKey, Secret, StoredIdentity};
use verdict_consensus::{PeerChannel, Proof, ProofV1};
use verdict_experiment_runs::exports::ExportRequest;
use verdict_records::decisions::DecisionRequest;
use verdict_records::erasures::ErasureRequest;

use crate::attacks_proof::{Hostile, LOCAL_KEY, signed};

const DECISION: &str = "01J00000000000000000000000";
const READ: DecisionRead = DecisionRead::Explain { sees_sensitive: true };

impl Hostile {
    fn send(&self, bytes: Vec<u8>) -> Vec<u8> {
        self.attacker.call(self.target(self.leader), PeerChannel::Blob, bytes).expect("a response")
    }

    fn error_by_topic<T: Topic>(&self, request: &T) -> Option<Code> {
        let response = self.send(wire::encode_request(T::NAME, request).unwrap());
        wire::decode_response::<T::Response>(&response).err().map(|error| error.code)
    }

    #[track_caller]
    fn assert_fails<T: Topic>(&self, request: &T, code: Code) {
        assert_eq!(self.error_by_topic(request), Some(code));
    }

    fn identity_of(&self, node: usize) -> StoredIdentity {
        StoredIdentity::load(&self.cluster.nodes[node].dir.join("data/identity")).unwrap().unwrap()
    }

    fn sign_as(&self, node: usize, order: &Order) -> Vec<u8> {
        let identity = self.identity_of(node);
        let key = NodeKey::from_pem(&identity.key_pem).unwrap().pkcs8();
        let signer = NodeSigner::new(&key, identity.chain.clone()).unwrap();
        signer
            .sign_statement(&identity.cluster_id, identity.node_id, order.encode().unwrap())
            .unwrap()
    }
}

fn erasure() -> Order {
    Order::EraseUnit { unit: "card".into(), issued_ms: 0 }
}

#[test]
fn a_learner_gains_nothing_by_the_form_of_a_request() {
    let hostile = Hostile::new();
    attack_without_proof(&hostile);
    attack_the_keys_of_the_ca(&hostile);
    attack_with_orders(&hostile);
    attack_exports(&hostile);
    send_unknown_messages(&hostile);
    hostile.assert_no_effect();
}

fn attack_without_proof(hostile: &Hostile) {
    let code = Code::MembershipRefused;
    hostile.assert_fails(&MemberRequest::StandForElection, code);
    hostile.assert_fails(&BlobRequest::Prepare { models: vec![], objects: vec![] }, code);
    let (code, proof) = (Code::KeyNotInCatalogue, || ProofV1::ApiKey(Secret(LOCAL_KEY.into())));
    hostile.assert_fails(&OrderRequest::Sign { order: erasure(), proof: proof() }, code);
    hostile.assert_fails(
        &BlobRequest::PrepareProved { models: vec![], objects: vec![], proof: proof() },
        code,
    );
    hostile.assert_fails(
        &OperatorRequest { name: "operator".into(), public_key: vec![1; 32], proof: proof() },
        code,
    );
}

/// Uses the real key, so that only the check of the sender can reject the requests.
fn attack_the_keys_of_the_ca(hostile: &Hostile) {
    let voter = hostile.identity_of(0);
    let certificate = voter.authorities[0].clone();
    let key_pem = Secret(voter.authority_key_pem.clone().unwrap());
    for request in [
        CertificateRequest::CaKey { certificate: certificate.clone() },
        CertificateRequest::StoreCaKey { key_pem: key_pem.clone() },
        CertificateRequest::StoreNextCaKey { certificate, key_pem },
    ] {
        hostile.assert_fails(&request, Code::MembershipRefused);
    }
}

fn attack_with_orders(hostile: &Hostile) {
    let (learner, voter, code) = (hostile.learner, hostile.leader, Code::ProofInvalid);
    let own = hostile.cluster.nodes[learner].id;
    let reading = |signer, reader, expires_ms| {
        hostile.sign_as(
            signer,
            &Order::ReadDecision { id: DECISION.into(), read: READ, reader, expires_ms },
        )
    };
    for sealed in [
        hostile.sign_as(learner, &erasure()),
        reading(learner, own, i64::MAX),
        reading(voter, own + 1, i64::MAX),
        reading(voter, own, 1),
        b"nothing".to_vec(),
    ] {
        hostile.assert_fails(&DecisionRequest { sealed: sealed.clone() }, code);
        hostile.assert_fails(&ErasureRequest::Erase { sealed: sealed.clone() }, code);
        hostile.assert_fails(&ErasureRequest::Store { sealed, nodes: vec![1] }, code);
    }
    // A valid order counts in its own topic only.
    let sealed = reading(voter, own, i64::MAX);
    hostile.assert_fails(&DecisionRequest { sealed: sealed.clone() }, Code::DecisionNotFound);
    hostile.assert_fails(&ErasureRequest::Store { sealed: sealed.clone(), nodes: vec![1] }, code);
    assert_eq!(hostile.error_by_topic(&ErasureRequest::Erase { sealed }), Some(code));
    let sealed = hostile.sign_as(voter, &erasure());
    assert_eq!(hostile.error_by_topic(&ErasureRequest::Erase { sealed: sealed.clone() }), None);
    assert_eq!(hostile.error_by_topic(&DecisionRequest { sealed }), Some(code));
}

fn attack_exports(hostile: &Hostile) {
    let (learner, voter, invalid) = (hostile.learner, hostile.leader, Code::ProofInvalid);
    let own = hostile.cluster.nodes[learner].id;
    let order = |reader, expires_ms| Order::ExportExperiment {
        key: "absent".into(),
        sees_units: true,
        reader,
        expires_ms,
    };
    let query = EventQuery { since_ms: 0, until_ms: 1, cursor: Default::default(), limit: 1 };
    for (signer, order, code) in [
        (learner, order(own, i64::MAX), invalid),
        (voter, order(own + 1, i64::MAX), invalid),
        (voter, order(own, 1), invalid),
        (voter, erasure(), invalid),
        (voter, order(own, i64::MAX), Code::ObjectNotFound),
    ] {
        let request =
            ExportRequest::Read { sealed: hostile.sign_as(signer, &order), revision: 0, query };
        assert_eq!(hostile.error_by_topic(&request), Some(code), "{order:?}");
    }
    // A voter signs only what the operator's request asks for.
    for (key, code) in [("absent", None), ("other", Some(invalid))] {
        let path = format!("/v1/experiments/{key}/export?limit=1");
        let call = serde_json::json!({ "method": "GET", "path": path });
        let envelope = signed(hostile.cluster.folder.path(), own, &call);
        let proof = (&Proof::Envelope(envelope.into())).into();
        assert_eq!(
            hostile.error_by_topic(&OrderRequest::Sign { order: order(own, 0), proof }),
            code
        );
    }
}

fn send_unknown_messages(hostile: &Hostile) {
    for (bytes, code) in [
        (wire::encode_request("weather", &()), Code::PeerTopicUnknown),
        // An unknown variant, a surplus byte, and a text with a forged length.
        (wire::encode_request("blobs", &99_u8), Code::PeerMessageInvalid),
        (wire::encode_request("blobs", &(BlobRequest::ListBlobs, 0_u8)), Code::PeerMessageInvalid),
        (wire::encode_request("blobs", &(0_u8, u64::MAX)), Code::PeerMessageInvalid),
    ] {
        let error = wire::decode_response::<()>(&hostile.send(bytes.unwrap())).unwrap_err();
        assert_eq!(error.code, code, "{error}");
    }
}
