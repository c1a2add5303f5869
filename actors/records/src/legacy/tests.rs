//! Golden bytes of the topics that also have an older form.

use serde::Serialize;
use verdict_actors::readiness::Preparation;
use verdict_cluster::ClusterError;
use verdict_cluster::blobs::{BlobRequest, BlobResponse};
use verdict_cluster::membership::certificate_authority::{
    CaRotationState, CertificateRequest, CertificateResponse,
};
use verdict_cluster::membership::enrolment::OperatorRequest;
use verdict_cluster::membership::members::MemberRequest;
use verdict_cluster::order_format::{DecisionRead, Order};
use verdict_cluster::orders::OrderRequest;
use verdict_cluster::topic::OlderForm;
use verdict_cluster::wire::{self, RawRequest};
use verdict_config::{Code, Fault};
use verdict_consensus::ProofV1;
use verdict_consensus::peers::Secret;

use crate::decisions::DecisionRequest;
use crate::erasures::{ErasureRequest, ErasureResponse};
use crate::outcomes::{OutcomeReceipt, OutcomeRequest, ReceiptState};

fn text() -> String {
    "a".to_owned()
}

fn secret() -> Secret {
    Secret("k".to_owned())
}

fn unhex(text: &str) -> Vec<u8> {
    hex::decode(text.replace(' ', "")).unwrap()
}

/// Checks a request in both forms. They have the same fields after the number of the variant.
#[track_caller]
fn check_request<T: OlderForm>(request: &T, golden: &str, older_variant: u8) {
    let (bytes, golden) =
        (wire::encode_request(T::NAME, T::VERSION, request).unwrap(), unhex(golden));
    assert_eq!(RawRequest::read(&bytes).unwrap().payload, golden);
    let older = wire::decode_payload::<T>(&golden).unwrap().encode_older().unwrap();
    assert_eq!(older, [&b"VDNQ\x01\x00"[..], &[older_variant], &golden[1..]].concat());
}

#[test]
fn golden_bytes_of_requests() {
    let proof = || ProofV1::ApiKey(secret());
    let read = DecisionRead::Replay { recompute: true };
    let order = Order::EraseUnit { unit: text(), issued_ms: 1 };
    assert_eq!(order.encode().unwrap(), b"VDNO\x01\x00\x00\x01a\x02");
    check_request(&BlobRequest::DescribeFolder { hash: text() }, "00 0161", 0x02);
    check_request(
        &BlobRequest::FolderChunk { hash: text(), path: "b".into(), offset: 3 },
        "01 0161 0162 03",
        0x03,
    );
    check_request(&BlobRequest::ObjectChunk { hash: text(), offset: 3 }, "02 0161 03", 0x0a);
    check_request(
        &BlobRequest::Prepare { models: vec![text()], objects: vec![] },
        "03 010161 00",
        0x09,
    );
    check_request(
        &BlobRequest::PrepareProved { models: vec![text()], objects: vec![], proof: proof() },
        "04 010161 00 00016b",
        0x17,
    );
    check_request(&BlobRequest::ListBlobs, "05", 0x0d);
    check_request(&CertificateRequest::StoreCaKey { key_pem: secret() }, "00 016b", 0x00);
    check_request(
        &CertificateRequest::StoreNextCaKey { certificate: vec![7], key_pem: secret() },
        "01 0107 016b",
        0x0f,
    );
    check_request(&CertificateRequest::CaKey { certificate: vec![7] }, "02 0107", 0x10);
    check_request(&CertificateRequest::CertifyNode { public_key: vec![7] }, "03 0107", 0x0e);
    check_request(&CertificateRequest::CaRotationState, "04", 0x11);
    check_request(&DecisionRequest::Read { sealed: vec![7] }, "00 0107", 0x13);
    check_request(&DecisionRequest::ReadUnsigned { id: text(), read }, "01 0161 0101", 0x04);
    check_request(&ErasureRequest::Erase { sealed: vec![7] }, "00 0107", 0x13);
    check_request(&ErasureRequest::Store { sealed: vec![7], nodes: vec![2] }, "01 0107 0102", 0x14);
    check_request(&ErasureRequest::Pending { after: 5 }, "02 05", 0x15);
    check_request(&ErasureRequest::EraseUnsigned { unit: text() }, "03 0161", 0x06);
    check_request(
        &ErasureRequest::StoreUnsigned { unit: text(), nodes: vec![2] },
        "04 0161 0102",
        0x07,
    );
    check_request(&ErasureRequest::PendingUnsigned { after: 5 }, "05 05", 0x08);
    check_request(&MemberRequest::StandForElection, "00", 0x01);
    check_request(
        &OperatorRequest::Certify { name: text(), public_key: vec![7], proof: proof() },
        "00 0161 0107 00016b",
        0x16,
    );
    check_request(
        &OperatorRequest::CertifyUnproved { name: text(), public_key: vec![7] },
        "01 0161 0107",
        0x0c,
    );
    check_request(&OrderRequest::Sign { order, proof: proof() }, "00 00016102 00016b", 0x12);
}

#[test]
fn golden_bytes_of_outcomes_with_the_head_of_a_request() {
    let json = br#"[{"id":"o","metric":"m","value":1}]"#;
    let outcomes = serde_json::from_slice(json).unwrap();
    let request = OutcomeRequest::Record { flows: Some(vec![text()]), outcomes };
    let head = b"VDTQ\x01\x00\x08outcomes\x01\x00\x00\x01\x01\x01a\x23";
    assert_eq!(wire::encode_request("outcomes", 1, &request).unwrap(), [&head[..], json].concat());
    let older = b"VDNQ\x01\x00\x05\x3e{\"flows\":[\"a\"],\"outcomes\":";
    assert_eq!(request.encode_older().unwrap(), [&older[..], json, b"}"].concat());
}

#[track_caller]
fn check_response(response: &impl Serialize, golden: &str) {
    assert_eq!(
        wire::encode_response(response).unwrap(),
        unhex(&format!("56445452 0100 00 {golden}"))
    );
}

#[test]
fn golden_bytes_of_responses() {
    let state = CaRotationState { trusts: vec![text()], certified_by: "b".into(), keys: vec![] };
    check_response(&BlobResponse::Folder(vec![(text(), "b".into(), 3)]), "00 01 0161 0162 03");
    check_response(&BlobResponse::Chunk(vec![7]), "01 0107");
    check_response(&BlobResponse::Prepared(vec![Preparation::Ready { at_ms: 5 }]), "02 01 010a");
    check_response(
        &BlobResponse::Blobs { folders: vec![(text(), 3, true)], objects: vec![], left_out: 2 },
        "03 0101610301 00 02",
    );
    check_response(&CertificateResponse::Done, "00");
    check_response(&CertificateResponse::CaKey(secret()), "01 016b");
    check_response(&CertificateResponse::Certificate { der: vec![7] }, "02 0107");
    check_response(&CertificateResponse::CaRotationState(state), "03 010161 0162 00");
    check_response(&ErasureResponse::Done, "00");
    check_response(&ErasureResponse::Erased { found: true }, "01 01");
    check_response(&ErasureResponse::Orders(vec![(5, vec![7])]), "02 01 05 0107");
    check_response(&ErasureResponse::Erasures(vec![(5, text())]), "03 01 05 0161");
    check_response(
        &vec![OutcomeReceipt { id: text(), state: ReceiptState::Conflict }],
        "01 0161 02",
    );
}

#[test]
fn golden_bytes_of_errors() {
    let faults = vec![Fault::new(Code::RequestInvalid, "p", "m")];
    let error = ClusterError { faults, ..ClusterError::new(Code::Overloaded, "no", true) };
    let bytes = wire::encode_error(error.clone());
    assert_eq!(bytes, b"VDTR\x01\x00\x01\x06VD0804\x02no\x01\x01\x01p\x06VD0808\x01m");
    assert_eq!(wire::decode_response::<String>(&bytes), Err(error));
    let newer = wire::decode_response::<()>(b"VDTR\x01\x00\x01\x06VD9999\x02no\x01\x00");
    assert_eq!(newer, Err(ClusterError::new(Code::PeerMessageInvalid, "VD9999: no", true)));
}
