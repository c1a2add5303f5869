//! Messages of every topic, as release 39e9d03b wrote them. Nodes of two releases exchange them
//! during an upgrade.

use std::collections::BTreeSet;

use super::TOPICS;
use crate::topic::Topic;
use crate::wire::{self, RawRequest};

/// Decodes a request or a response of a topic, and encodes it again.
pub(super) fn encode_again<T: Topic>(bytes: &[u8]) -> Vec<u8> {
    let encoded = if bytes.starts_with(&wire::REQUEST_MAGIC) {
        wire::decode_payload::<T>(RawRequest::read(bytes).unwrap().payload)
            .and_then(|request| wire::encode_request(T::NAME, T::VERSION, &request))
    } else {
        wire::decode_response::<T::Response>(bytes)
            .and_then(|response| wire::encode_response(&response))
    };
    // A recorded error gives its own bytes, and a failure to decode gives other bytes.
    encoded.unwrap_or_else(wire::encode_error)
}

#[test]
fn messages_of_every_topic_of_an_older_release_are_encoded_unchanged() {
    let recorded = include_str!("../../../../tests/fixtures/39e9d03b/topics.txt");
    let mut topics = BTreeSet::new();
    for line in recorded.lines() {
        let [topic, version, name, text] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("the line does not have four words: {line}");
        };
        let row = TOPICS.iter().find(|row| row.name == topic && version.parse() == Ok(row.version));
        let row = row.unwrap_or_else(|| panic!("version {version} of the topic {topic} has gone"));
        let again = (row.encode_again)(&hex::decode(text).unwrap());
        assert_eq!(hex::encode(&again), text, "{topic} {name}: {}", again.escape_ascii());
        topics.insert(topic);
    }
    assert_eq!(topics.len(), 20);
}
