//! The messages between nodes against `protocol.txt`, which describes them under the protocol's number.
//!
//! After a change of a message, raise `PROTOCOL` and run this test with `WRITE_PROTOCOL=1`.
//!
//! The description comes from the sources, so it includes types that travel as JSON inside a message.
//! It cannot see a new meaning of a field, a hand-written `Serialize`, the table of kinds, or the content of plain bytes.

#[path = "protocol/items.rs"]
mod items;

use std::collections::BTreeSet;
use std::path::Path;

use verdict_consensus::peers::PROTOCOL;

use self::items::{Item, Source};
use crate::dependencies::packages;
use crate::source_paths::rust_files;

const DESCRIPTION: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/protocol.txt");

/// The messages that are no topic, each with the end of its file's path.
const OTHER_MESSAGES: [(&str, &str); 12] = [
    ("log/src/command/envelope.rs", "CommandV2"),
    ("log/src/peers/messages.rs", "JoinRequest"),
    ("log/src/peers/messages.rs", "JoinResponse"),
    ("log/src/peers/messages.rs", "RenewalRequest"),
    ("log/src/raft/messages.rs", "Request"),
    ("log/src/raft/messages.rs", "Response"),
    ("cluster/src/membership/greeting.rs", "Ask"),
    ("cluster/src/membership/greeting.rs", "Card"),
    ("cluster/src/membership/greeting.rs", "Reply"),
    ("cluster/src/membership/presence.rs", "Process"),
    ("cluster/src/order_format.rs", "Order"),
    ("cluster/src/wire.rs", "CodedError"),
];

fn read_sources() -> Vec<Source> {
    let mut sources = Vec::new();
    for package in packages() {
        let is_below_node =
            |folder| package.folder.parent().is_some_and(|top| top.ends_with(folder));
        if !["config", "models", "consensus", "actors"].into_iter().any(is_below_node) {
            continue;
        }

        for path in rust_files(&package.folder.join("src")) {
            let text = std::fs::read_to_string(&path).unwrap();
            let may_have_items = ["erialize", "Topic for", "\ntype ", "\npub type "]
                .iter()
                .any(|word| text.contains(word));
            if may_have_items && !path.ends_with("tests.rs") {
                sources.push(Source::parse(&package.name, path, &text));
            }
        }
    }
    sources
}

/// Describes every topic, the other messages, and all types inside them: one item a line.
fn describe(sources: &[Source], other_messages: &[(&str, &str)]) -> BTreeSet<String> {
    let mut waiting: Vec<(&Source, &Item)> = Vec::new();
    for source in sources {
        waiting.extend(source.topics.iter().map(|topic| (source, topic)));
    }
    for (file, name) in other_messages {
        let source = sources.iter().find(|source| source.path.ends_with(file));
        let found = source.and_then(|source| Some((source, source.types.get(*name)?)));
        waiting.push(found.unwrap_or_else(|| panic!("{file} has no message {name}")));
    }

    let mut visited: BTreeSet<(&Path, &str)> = BTreeSet::new();
    while let Some((source, item)) = waiting.pop() {
        if visited.insert((&source.path, &item.text)) {
            waiting.extend(item.paths.iter().flat_map(|path| source.resolve(path, sources)));
        }
    }
    visited.into_iter().map(|(_, text)| text.to_owned()).collect()
}

#[test]
fn messages_change_only_with_the_number_of_the_protocol() {
    let heading = format!("protocol {PROTOCOL}");
    let mut lines = vec![heading.clone()];
    lines.extend(describe(&read_sources(), &OTHER_MESSAGES));

    let stored = std::fs::read_to_string(DESCRIPTION).unwrap_or_default();
    if stored.lines().next() != Some(&heading) {
        assert!(
            std::env::var_os("WRITE_PROTOCOL").is_some(),
            "protocol.txt does not describe {heading}: run this test with WRITE_PROTOCOL=1"
        );
        return std::fs::write(DESCRIPTION, lines.join("\n") + "\n").unwrap();
    }

    let before: BTreeSet<&str> = stored.lines().collect();
    let now: BTreeSet<&str> = lines.iter().map(String::as_str).collect();
    let removed = before.difference(&now).map(|line| format!("- {line}\n"));
    let added = now.difference(&before).map(|line| format!("+ {line}\n"));
    let diff: String = removed.chain(added).collect();
    assert!(
        diff.is_empty(),
        "messages of {heading} have changed. Raise PROTOCOL in consensus/log/src/peers/protocol.rs, \
         then run this test with WRITE_PROTOCOL=1.\n{diff}"
    );
}

#[test]
fn a_description_has_nested_types_and_nothing_that_stays_on_the_node() {
    let topic = r#"
        use verdict_cards::Card;
        #[derive(Serialize)]
        pub enum Ask { Limit(Vec<Card>) }
        #[derive(Serialize)]
        struct Limit(u8);
        impl Topic for Ask {
            type Feature = Cluster;
            const NAME: &'static str = "cards";
            type Response = verdict_cards::Id;
        }"#;
    let cards = r#"
        pub type Id = u64;
        /// A comment.
        #[derive(Debug, Serialize)]
        pub struct Card {
            #[serde(skip)]
            cache: BTreeMap<u8, Cache>,
            #[serde(with = "as_json")]
            pub(crate) id: Id,
        }"#;
    let sources = [
        Source::parse("verdict-topic", "topic.rs".into(), topic),
        Source::parse("verdict-cards", "cards.rs".into(), cards),
        Source::parse("verdict-other", "other.rs".into(), "#[derive(Serialize)] struct Card;"),
    ];

    let expected = [
        "enum Ask {Limit (Vec<Card>)}",
        r#"struct Card {serde (with="as_json") id: Id}"#,
        r#"topic Ask NAME="cards" Response=Id"#,
        "type Id=u64",
    ];
    assert_eq!(Vec::from_iter(describe(&sources, &[])), expected);
}
