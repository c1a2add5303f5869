//! Golden bytes of the messages that older programs send and read.

use verdict_actors::readiness::Preparation;
use verdict_consensus::peers::Secret;

use super::{NodeRequest, NodeResponse};
use crate::membership::certificate_authority::CaRotationState;

#[test]
fn messages_of_an_older_release_are_encoded_unchanged() {
    let recorded = include_str!("../../../../tests/fixtures/e23b5c5/messages.txt");
    let lines: Vec<_> = recorded.lines().filter(|line| line.starts_with("node_")).collect();
    assert_eq!(lines.len(), 32);
    for line in lines {
        let (name, text) = line.split_once(' ').unwrap();
        let bytes = hex::decode(text).unwrap();
        let again = if name.starts_with("node_request") {
            NodeRequest::decode(&bytes).unwrap().encode()
        } else {
            NodeResponse::decode(&bytes).unwrap().encode()
        };
        assert_eq!(again.unwrap(), bytes, "{name}");
    }
}

#[test]
fn golden_bytes() {
    let keep = NodeRequest::StoreCaKey { key_pem: "k".to_owned() };
    let bytes = keep.encode().unwrap();
    assert_eq!(hex::encode(&bytes), "56444e51010000016b");
    assert_eq!(NodeRequest::decode(&bytes).unwrap(), keep);
    assert_eq!(hex::encode(NodeResponse::Done.encode().unwrap()), "56444e52010000");
    let stored = NodeRequest::StoreErasure { unit: "u".to_owned(), nodes: vec![2, 3] };
    let bytes = stored.encode().unwrap();
    assert_eq!(hex::encode(&bytes), "56444e51010007017502".to_owned() + "0203");
    assert_eq!(NodeRequest::decode(&bytes).unwrap(), stored);
    let pending = NodeRequest::PendingErasures { after: 5 };
    assert_eq!(hex::encode(pending.encode().unwrap()), "56444e5101000805");
    let units = NodeResponse::Erasures(vec![(7, "u".to_owned())]);
    let bytes = units.encode().unwrap();
    assert_eq!(hex::encode(&bytes), "56444e520100060107".to_owned() + "0175");
    assert_eq!(NodeResponse::decode(&bytes).unwrap(), units);
    let prepare =
        NodeRequest::Prepare { models: vec!["m".to_owned()], objects: vec![([7; 32], 300)] };
    let bytes = prepare.encode().unwrap();
    let golden = format!("56444e51010009 01016d 01{}fb2c01", "07".repeat(32)).replace(' ', "");
    assert_eq!(hex::encode(&bytes), golden);
    assert_eq!(NodeRequest::decode(&bytes).unwrap(), prepare);
    let piece = NodeRequest::ObjectChunk { hash: "h".to_owned(), offset: 3 };
    assert_eq!(hex::encode(piece.encode().unwrap()), "56444e5101000a016803");
    let version = NodeRequest::CommandVersion;
    assert_eq!(hex::encode(version.encode().unwrap()), "56444e5101000b");
    let prepared = NodeResponse::Prepared(vec![
        Preparation::Loading,
        Preparation::Ready { at_ms: 5 },
        Preparation::Failed { detail: "no".to_owned() },
    ]);
    let bytes = prepared.encode().unwrap();
    assert_eq!(hex::encode(&bytes), "56444e5201000703 00 010a 02026e6f".replace(' ', ""));
    assert_eq!(NodeResponse::decode(&bytes).unwrap(), prepared);
    let version = NodeResponse::CommandVersion(2);
    assert_eq!(hex::encode(version.encode().unwrap()), "56444e5201000802");
    let holdings = NodeRequest::ListBlobs;
    assert_eq!(hex::encode(holdings.encode().unwrap()), "56444e5101000d");
    let held = NodeResponse::Blobs {
        folders: vec![("m".to_owned(), 300, true)],
        objects: vec![("o".to_owned(), 2)],
        left_out: 1,
    };
    let bytes = held.encode().unwrap();
    let golden = "56444e5201000a 01 016d fb2c01 01 01 016f 02 01".replace(' ', "");
    assert_eq!(hex::encode(&bytes), golden);
    assert_eq!(NodeResponse::decode(&bytes).unwrap(), held);
}

#[test]
fn golden_bytes_of_a_rotation() {
    let requests = [
        (NodeRequest::CertifyNode { public_key: vec![4, 5] }, "0e020405"),
        (
            NodeRequest::StoreNextCaKey { certificate: vec![7], key_pem: Secret("k".to_owned()) },
            "0f0107016b",
        ),
        (NodeRequest::CaKey { certificate: vec![7] }, "100107"),
        (NodeRequest::CaRotationState, "11"),
    ];
    for (request, golden) in requests {
        let bytes = request.encode().unwrap();
        assert_eq!(hex::encode(&bytes), format!("56444e510100{golden}"), "{request:?}");
        assert_eq!(NodeRequest::decode(&bytes).unwrap(), request);
    }
    let state = CaRotationState {
        trusts: vec!["a".to_owned()],
        certified_by: "b".to_owned(),
        keys: Vec::new(),
    };
    let answers = [
        (NodeResponse::CaKey(Secret("k".to_owned())), "0b016b"),
        (NodeResponse::CaRotationState(state), "0c010161016200"),
    ];
    for (answer, golden) in answers {
        let bytes = answer.encode().unwrap();
        assert_eq!(hex::encode(&bytes), format!("56444e520100{golden}"), "{answer:?}");
        assert_eq!(NodeResponse::decode(&bytes).unwrap(), answer);
    }
    assert!(!format!("{:?}", NodeResponse::CaKey(Secret("pem".to_owned()))).contains("pem"));
}
