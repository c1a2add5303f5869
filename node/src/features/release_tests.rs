//! Messages of every topic, as earlier releases wrote them. Nodes of two releases exchange them
//! during an upgrade.

use std::collections::BTreeSet;

use verdict_cluster::wire;

use super::tests::start_node;

/// Checks that each recorded message is encoded unchanged. Returns the number of their topics.
async fn check_recorded(recorded: &str) -> usize {
    let folder = tempfile::tempdir().unwrap();
    let (_, _runtime, registry) = start_node(folder.path()).await;
    let mut topics = BTreeSet::new();
    for line in recorded.lines() {
        let [topic, version, name, text] = line.split(' ').collect::<Vec<_>>()[..] else {
            panic!("the line does not have four words: {line}");
        };
        let mut rows = registry.topics().iter().map(|row| row.info);
        let row = rows.find(|row| row.name == topic && version.parse() == Ok(row.version));
        let row = row.unwrap_or_else(|| panic!("version {version} of the topic {topic} has gone"));
        // A recorded error gives its own bytes, and a failure to decode gives other bytes.
        let again = (row.encode_again)(&hex::decode(text).unwrap());
        let again = again.unwrap_or_else(wire::encode_error);
        assert_eq!(hex::encode(&again), text, "{topic} {name}: {}", again.escape_ascii());
        topics.insert(topic);
    }
    topics.len()
}

#[tokio::test(flavor = "multi_thread")]
async fn messages_of_every_topic_of_an_older_release_are_encoded_unchanged() {
    for (release, topics) in [("39e9d03b", 20), ("c3f7ba82", 32), ("38e8aa1b", 40)] {
        let path = format!("{}/../tests/fixtures/{release}/topics.txt", env!("CARGO_MANIFEST_DIR"));
        let recorded = std::fs::read_to_string(path).unwrap();

        assert_eq!(check_recorded(&recorded).await, topics, "{release}");
    }
}
