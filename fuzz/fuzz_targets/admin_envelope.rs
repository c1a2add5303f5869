//! Fuzz target of admission: no bytes cause a panic, and no request without a valid signature is
//! admitted.
#![no_main]

use verdict_admin::{
    Admission, NodeIdentity, OperatorKey, decode_request, may_be_repeated, writes,
};
use verdict_config::TimestampMs;
use verdict_config::settings::Role;

libfuzzer_sys::fuzz_target!(|input: (bool, &[u8])| {
    let (with_magic, bytes) = input;
    if let Ok(call) = decode_request(bytes) {
        assert!(writes(&call) || may_be_repeated(&call));
    }
    let mut sealed = if with_magic { b"VDAS\x01\x00".to_vec() } else { Vec::new() };
    sealed.extend_from_slice(bytes);
    let mut admission = Admission::new(NodeIdentity { cluster_id: "c".to_owned(), node_id: 1 }, 1);
    // Every name has a known key here, but that key has signed nothing.
    let find = |name: &str| {
        Some(OperatorKey {
            name: name.to_owned(),
            public_key: vec![7; 32],
            role: Role::Operator,
            flows: None,
            regions: None,
            expires: None,
        })
    };
    assert!(admission.admit(&sealed, TimestampMs(1_000), find).is_err());
});
