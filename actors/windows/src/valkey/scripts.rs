//! The Lua scripts, and the names of the keys that their calls declare.

use std::sync::LazyLock;

use redis::{Cmd, FromRedisValue, RedisResult};
use verdict_windows::valkey::{Earlier, Key, LANES};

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

/// The prefix of each lane, and the key of its cursors.
pub(super) struct KeyNames(Vec<[String; 2]>);

impl KeyNames {
    pub fn new(window_key: [u8; 32], generation: i64) -> Self {
        let cluster = verdict_journal::content_hash(&[b"valkey", &window_key[..]].concat()) as u64;
        let generation = if generation == 0 { String::new() } else { format!("g{generation:x}:") };

        let names = |lane| {
            // Two octal digits spread the lanes evenly over the slots of a cluster.
            let prefix = format!("vd{{{lane:02o}}}{generation}");
            let cursors = format!("{prefix}:{cluster:016x}:c");
            [prefix, cursors]
        };
        Self((0..LANES).map(names).collect())
    }

    pub fn prefix(&self, lane: usize) -> &str {
        &self.0[lane][0]
    }

    pub fn cursors(&self, lane: usize) -> &str {
        &self.0[lane][1]
    }

    fn of_lane(&self, lane: usize) -> LaneKeys<'_> {
        LaneKeys { lane, prefix: self.prefix(lane), cursors: self.cursors(lane) }
    }
}

/// The names of one lane's keys in one generation.
#[derive(Clone, Copy)]
pub(super) struct LaneKeys<'a> {
    pub lane: usize,
    prefix: &'a str,
    pub cursors: &'a str,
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
}

impl Client {
    pub(super) fn lane_keys(&self, lane: usize) -> LaneKeys<'_> {
        self.names.of_lane(lane)
    }

    /// Returns the earlier generations, each with its names of a lane.
    pub(super) fn earlier_keys(
        &self,
        lane: usize,
    ) -> impl Iterator<Item = (Earlier, LaneKeys<'_>)> {
        let names = self.earlier_names.iter().map(move |names| names.of_lane(lane));
        self.generation.earlier.iter().copied().zip(names)
    }

    /// Runs a script with the lane's prefix and cursors as its first keys. The prefix never exists, so a
    /// cluster refuses the whole script while the lane's slot moves.
    pub(super) async fn run<T: FromRedisValue>(
        &self,
        script: &Script,
        LaneKeys { lane, prefix, cursors }: LaneKeys<'_>,
        more_keys: &[String],
        add_arguments: impl Fn(&mut Cmd),
    ) -> RedisResult<T> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_first_generation_has_the_released_names_and_a_later_one_the_same_slots() {
        let [first, later] = [0, 0xabc].map(|generation| KeyNames::new([7; 32], generation));

        assert_eq!([first.prefix(9), later.prefix(9)], ["vd{11}", "vd{11}gabc:"]);
        assert!(
            first.cursors(9).starts_with("vd{11}:") && later.cursors(9).starts_with("vd{11}gabc:")
        );
    }
}
