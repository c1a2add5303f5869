//! The Lua scripts, and the names of the keys that their calls declare.

use std::sync::LazyLock;

use redis::{Cmd, FromRedisValue, RedisResult};
use verdict_windows::valkey::{Key, LANES};

use super::client::Client;

pub(super) struct Script {
    text: String,
    hash: String,
}

impl Script {
    fn new(text: &str) -> Self {
        Self { text: text.to_owned(), hash: redis::Script::new(text).get_hash().to_owned() }
    }
}

pub(super) static READ: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("read.lua")));
pub(super) static SEND: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("send.lua")));
/// The same script for a full server, which must get no entries.
pub(super) static SEND_TO_FULL: LazyLock<Script> =
    LazyLock::new(|| Script::new(&SEND.text.replacen("#!lua", "#!lua flags=allow-oom", 1)));
pub(super) static FOLD: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("fold.lua")));
pub(super) static CLAIM: LazyLock<Script> =
    LazyLock::new(|| Script::new(include_str!("claim.lua")));
pub(super) static SENDERS: LazyLock<Script> =
    LazyLock::new(|| Script::new(include_str!("senders.lua")));

/// The prefix of each lane, and the key of its cursors.
pub(super) struct KeyNames(Vec<[String; 2]>);

impl KeyNames {
    pub fn new(window_key: [u8; 32]) -> Self {
        let cluster = verdict_journal::content_hash(&[b"valkey", &window_key[..]].concat()) as u64;
        // Two octal digits spread the lanes evenly over the slots of a cluster.
        let names =
            |lane| [format!("vd{{{lane:02o}}}"), format!("vd{{{lane:02o}}}:{cluster:016x}:c")];
        Self((0..LANES).map(names).collect())
    }

    pub fn prefix(&self, lane: usize) -> &str {
        &self.0[lane][0]
    }

    pub fn cursors(&self, lane: usize) -> &str {
        &self.0[lane][1]
    }
}

/// The names of one lane's keys.
#[derive(Clone, Copy)]
pub(super) struct LaneKeys<'a> {
    prefix: &'a str,
    cursors: &'a str,
}

impl LaneKeys<'_> {
    pub fn content(self, key: Key) -> String {
        [self.prefix, key.text().as_str()].concat()
    }

    pub fn content_and_reservations(self, key: Key) -> [String; 2] {
        let content = self.content(key);
        let reservations = [content.as_str(), "r"].concat();
        [content, reservations]
    }

    /// Returns the index of the pairs that share the key's unit.
    pub fn pairs(self, key: Key) -> String {
        self.content(key.unit()) + "p"
    }

    pub fn erasures(self) -> String {
        [self.cursors, "e"].concat()
    }

    pub fn creation_time(self) -> String {
        [self.cursors, "b"].concat()
    }

    pub fn marks(self) -> String {
        [self.cursors, "m"].concat()
    }

    pub fn repeat_risk(self) -> String {
        [self.cursors, "k"].concat()
    }

    pub fn claims(self, window: u64) -> String {
        format!("{}f{window}", self.cursors)
    }
}

impl Client {
    pub(super) fn lane_keys(&self, lane: usize) -> LaneKeys<'_> {
        LaneKeys { prefix: self.names.prefix(lane), cursors: self.names.cursors(lane) }
    }

    /// Runs a script with the lane's prefix and cursors as its first keys. The prefix never exists, so a
    /// cluster refuses the whole script while the lane's slot moves.
    pub(super) async fn run<T: FromRedisValue>(
        &self,
        script: &Script,
        lane: usize,
        more_keys: &[String],
        add_arguments: impl Fn(&mut Cmd),
    ) -> RedisResult<T> {
        let LaneKeys { prefix, cursors } = self.lane_keys(lane);
        let build = |verb: &str, name: &str| {
            let mut command = Cmd::with_capacity(12, 384);
            command.arg(verb).arg(name).arg(2 + more_keys.len());
            command.arg(prefix).arg(cursors).arg(more_keys);
            add_arguments(&mut command);
            command
        };

        match self.query(lane, &build("EVALSHA", &script.hash)).await {
            // Loading it on all servers would fail while one is away.
            Err(error) if error.code() == Some("NOSCRIPT") => {
                Box::pin(self.query(lane, &build("EVAL", &script.text))).await
            }
            result => result,
        }
    }
}
