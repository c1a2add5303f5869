//! Tests of the record's envelope: golden bytes and every kind of invalid bytes.

use serde_json::json;
use verdict_config::Value;
use verdict_decisions::record::{
    DecisionRecord, OpenRecord, RECORD_BYTES_MAX, RecordError, RecordTemplate,
};

use super::support::{World, fields, request};

fn sealed() -> DecisionRecord {
    let mut flow = json!({"flow": "test", "unit": "card", "fields": fields(), "rules": ["risk"],
        "models": {"risk": {"model": "risk", "points_per_logit": 10.0}}, "switches": {"score": "score"}});
    flow["fields"]["name"]["sensitive"] = json!(true);
    let world = World::new(flow)
        .rules("risk", json!([{"id": "r", "when": "window_sum(\"24h\", card, amount) > 1.0", "then": {"points": 5}}]))
        .risk_model("risk", 0.75)
        .flag("score", json!(true))
        .window("window_sum(\"24h\", card, amount)", Value::Decimal("12.50".parse().unwrap()));
    let mut request = request(json!({"name": "N", "card": "c", "amount": 2, "text": "t"}));
    request.request_id = Some("req".to_owned());
    let mut record = world.decide_request(request).seal(38, false).unwrap().record;
    // The hash depends on the encoding of rules, but this test is about the envelope.
    record.open.flow_hash = [7; 32];
    record.open.evaluation = 2;
    record.open.cost_units = 1_234;
    record.open.answer = b"{}".to_vec();
    record
}

fn from_hex(text: &str) -> Vec<u8> {
    let byte = |position: usize| u8::from_str_radix(&text[position..position + 2], 16).unwrap();
    (0..text.trim().len()).step_by(2).map(byte).collect()
}

/// Returns a template that never changes.
fn template() -> RecordTemplate {
    RecordTemplate::new([9; 32], from_hex(include_str!("golden/open.hex")))
}

#[test]
fn bytes_are_golden() {
    let record = sealed();
    let mut first = record.clone();
    first.open.evaluation = 1;
    let hex = |bytes: &[u8]| verdict_decisions::canonical::hex(bytes);
    if std::env::var_os("WRITE_GOLDEN").is_some() {
        let folder = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/golden");
        let sensitive = record.encode_sensitive().unwrap().unwrap();
        let write = |name: &str, bytes: &[u8]| {
            std::fs::write(format!("{folder}/{name}.hex"), hex(bytes)).unwrap();
        };
        write("open_v2", &record.encode_open().unwrap());
        write("open_v3", &record.open.encode_compact(&template()).unwrap());
        write("sensitive", &sensitive);
    }
    assert_eq!(OpenRecord::decode(&from_hex(include_str!("golden/open.hex"))).unwrap(), first.open);
    assert_eq!(hex(&record.encode_open().unwrap()), include_str!("golden/open_v2.hex").trim());
    assert_eq!(
        hex(&record.encode_sensitive().unwrap().unwrap()),
        include_str!("golden/sensitive.hex").trim()
    );
}

#[test]
fn records_omit_the_body_hash_and_old_records_with_one_are_readable() {
    let record = sealed();
    let mark = record.open.request.clone().unwrap();
    assert_eq!((&*mark.request_id, mark.body_sha256), ("req", [0; 32]));
    let older = from_hex(include_str!("golden/open_with_plain_hash.hex"));
    let mut older = OpenRecord::decode(&older).unwrap();
    assert_ne!(older.request.as_ref().unwrap().body_sha256, [0; 32]);
    older.request = Some(mark);
    assert_eq!((older.evaluation, record.open.evaluation), (1, 2));
    older.evaluation = 2;
    assert_eq!(older, record.open);
}

#[test]
fn a_record_round_trips() {
    let record = sealed();
    let (open, sensitive) = (record.encode_open().unwrap(), record.encode_sensitive().unwrap());
    assert_eq!(DecisionRecord::decode(&open, sensitive.as_deref()).unwrap(), record);
    assert_eq!(OpenRecord::decode(&open).unwrap(), record.open);
    assert_eq!(record.input().unwrap().len(), 4);
}

#[test]
fn corrupted_bytes_are_rejected() {
    let record = sealed();
    let open = record.encode_open().unwrap();
    let sensitive = record.encode_sensitive().unwrap().unwrap();
    let refused = |bytes: &[u8]| OpenRecord::decode(bytes).unwrap_err();
    assert!(matches!(refused(b""), RecordError::Envelope(_)));
    assert!(matches!(refused(&sensitive), RecordError::Envelope(_)));
    let mut newer = open.clone();
    newer[4] = 4;
    assert_eq!(refused(&newer), RecordError::Version { found: 4 });
    assert_eq!(refused(&newer).code().as_str(), "VD0702");
    let mut longer = open.clone();
    longer.push(0);
    assert!(matches!(refused(&longer), RecordError::Envelope(_)));
    for length in 0..open.len() {
        assert!(OpenRecord::decode(&open[..length]).is_err(), "{length}");
    }
    assert!(matches!(refused(&vec![0; RECORD_BYTES_MAX + 1]), RecordError::TooLarge { .. }));
    // The declared length exceeds the data. The reader must not trust it.
    let mut greedy = open[..6].to_vec();
    greedy.extend_from_slice(&[253, 255, 255, 255, 255, 255, 255, 255, 127]);
    assert!(matches!(refused(&greedy), RecordError::CorruptedPayload(_)));
}

#[test]
fn flipped_bits_never_panic() {
    let open = sealed().encode_open().unwrap();
    for position in 0..open.len() {
        for bit in 0..8 {
            let mut bytes = open.clone();
            bytes[position] ^= 1 << bit;
            let _ = DecisionRecord::decode(&bytes, None);
        }
    }
}

#[test]
fn an_oversized_record_is_rejected() {
    let mut record = sealed();
    record.open.answer = vec![b' '; RECORD_BYTES_MAX];
    assert!(matches!(record.encode_open(), Err(RecordError::TooLarge { .. })));
}

/// An encoder may find other matches than the one before, so this test only reads.
#[test]
fn a_golden_compact_record_is_read_with_its_template_only() {
    let bytes = from_hex(include_str!("golden/open_v3.hex"));
    assert_eq!(OpenRecord::stored_flow(&bytes), Some([9; 32]));
    assert_eq!(OpenRecord::decode_compact(&bytes, &template()), Ok(sealed().open));
    let other = RecordTemplate::new([8; 32], Vec::new());
    assert_eq!(OpenRecord::decode_compact(&bytes, &other), Err(RecordError::TemplateNeeded));
    assert_eq!(OpenRecord::decode(&bytes), Err(RecordError::TemplateNeeded));
    assert_eq!(OpenRecord::stored_flow(&sealed().encode_open().unwrap()), None);
}

#[test]
fn a_corrupted_compact_record_never_panics() {
    let template = template();
    let whole = sealed().open.encode_compact(&template).unwrap();
    for position in 0..whole.len() {
        assert!(OpenRecord::decode_compact(&whole[..position], &template).is_err(), "{position}");
        for bit in 0..8 {
            let mut bytes = whole.clone();
            bytes[position] ^= 1 << bit;
            let _ = OpenRecord::decode_compact(&bytes, &template);
        }
    }
}
