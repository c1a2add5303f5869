//! The offsets of the topics that bridges pass to flows.
//!
//! Kafka drops the offsets of an idle group, and those of a deleted topic. These are checkpoints, one
//! for each topic of a flow, so they outlast both and make no revision.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use verdict_api::{OffsetList, PartitionOffset, StoredOffsets, TopicOffsets};
use verdict_cluster::ClusterError;
use verdict_config::Code;
use verdict_consensus::{CheckpointWrites, Checkpoints, ContentHash, ProposeError};

use crate::People;
use crate::leader_calls::{Answer, Asked, reply};

const PREFIX: &str = "offsets/";
/// The most topics of the cluster, and of one flow. A further one replaces the longest unused.
const TOPICS_MAX: usize = 256;
const FLOW_TOPICS_MAX: usize = 64;
const PARTITIONS_MAX: u16 = 2_048;
/// Kafka's own limit for the name of a topic.
const NAME_BYTES_MAX: usize = 249;

fn prefix_of(flow: &str) -> String {
    format!("{PREFIX}{flow}/")
}

fn decode(value: &[u8]) -> Option<StoredOffsets> {
    serde_json::from_slice(value).ok()
}

/// Returns the topics under a prefix with the names of their checkpoints, newest first.
fn read_topics<'a>(checkpoints: &'a Checkpoints, prefix: &str) -> Vec<(&'a str, StoredOffsets)> {
    let own = checkpoints.iter().filter(|(name, _)| name.starts_with(prefix));
    let mut topics: Vec<_> = own.filter_map(|(name, value)| Some((name, decode(value)?))).collect();
    topics.sort_unstable_by_key(|(_, stored)| Reverse(stored.saved_at.0));
    topics
}

/// Returns the checkpoint that must make room for a new topic of a flow.
fn find_surplus(checkpoints: &Checkpoints, flow: &str) -> Option<String> {
    let find_oldest = |prefix: &str, most: usize| {
        let topics = read_topics(checkpoints, prefix);
        topics.get(most - 1).map(|(name, _)| (*name).to_owned())
    };
    find_oldest(&prefix_of(flow), FLOW_TOPICS_MAX).or_else(|| find_oldest(PREFIX, TOPICS_MAX))
}

/// Keeps the later progress of each partition, so that a replay or a slow bridge undoes none. Time
/// counts first, because brokers that have lost messages use their offsets again.
fn merge(partitions: &[PartitionOffset]) -> Vec<PartitionOffset> {
    let mut merged = BTreeMap::new();
    for next in partitions {
        let known = merged.entry(next.partition).or_insert(*next);
        if (next.timestamp_ms, next.offset) > (known.timestamp_ms, known.offset) {
            *known = *next;
        }
    }
    merged.into_values().collect()
}

fn check(sent: &TopicOffsets) -> Result<(), ClusterError> {
    let is_name = |text: &str| (1..=NAME_BYTES_MAX).contains(&text.len());
    let fits = sent.partitions.iter().all(|entry| entry.partition < PARTITIONS_MAX);
    if fits && is_name(&sent.topic) && is_name(&sent.topic_id) {
        return Ok(());
    }

    let detail = format!(
        "Send a topic and a topic_id of 1 to {NAME_BYTES_MAX} bytes, and partitions below \
         {PARTITIONS_MAX}."
    );
    Err(ClusterError::new(Code::RequestInvalid, detail, false))
}

impl People {
    /// Returns the offsets of a flow as this node has them, so that a bridge starts without a leader.
    #[must_use]
    pub fn list_offsets(&self, flow: &str) -> OffsetList {
        let checkpoints = self.log().checkpoints();
        let topics = read_topics(&checkpoints, &prefix_of(flow));
        OffsetList { topics: topics.into_iter().map(|(_, stored)| stored).collect() }
    }
}

impl Asked<'_> {
    pub(crate) async fn save_offsets(&self) -> Answer {
        let flow = self.call.key.as_str();
        self.caller.require_flow(flow)?;
        if !self.runtime.serving().flows.contains_key(flow) {
            return Err(ClusterError::new(Code::FlowNotFound, Code::FlowNotFound.advice(), false));
        }

        let mut offsets: TopicOffsets = self.body()?;
        check(&offsets)?;
        let topic = ContentHash::of(format!("{}/{}", offsets.topic, offsets.topic_id).as_bytes());
        let name = format!("{}{}", prefix_of(flow), topic.to_hex());

        // No draft has such a name. New topics take turns, so that their number stays bounded.
        let log = self.cluster.log();
        let is_new = log.checkpoints().get(&name).is_none();
        let _writing =
            self.cluster.drafting.lock(if is_new { PREFIX } else { name.as_str() }).await;
        let term = self.cluster.term().ok_or(ProposeError::NoLeader)?;
        let checkpoints = log.checkpoints();
        let before = checkpoints.get(&name).cloned();

        if let Some(known) = before.as_deref().and_then(decode) {
            offsets.is_recreated = known.offsets.is_recreated;
            offsets.partitions.extend(known.offsets.partitions);
        }
        offsets.partitions = merge(&offsets.partitions);
        let value = reply(&StoredOffsets { saved_at: verdict_supervision::clock::now(), offsets })?;

        let mut writes: CheckpointWrites = vec![(name, Some(value.as_bytes().into()))];
        if before.is_none() {
            writes.extend(find_surplus(&checkpoints, flow).map(|oldest| (oldest, None)));
        }
        log.write_checkpoints(term, before.as_deref(), writes).await?;
        Ok(value)
    }
}

#[cfg(test)]
mod tests {
    use verdict_config::TimestampMs;

    use super::*;

    #[test]
    fn an_offset_goes_back_only_with_a_newer_timestamp() {
        let at =
            |partition, offset, timestamp_ms| PartitionOffset { partition, offset, timestamp_ms };
        let stored = [at(0, 9, 50), at(1, 9, 50), at(2, 9, 50)];
        let sent = [at(0, 4, 50), at(1, 4, 60), at(2, 10, 50)];

        assert_eq!(merge(&[sent, stored].concat()), [stored[0], sent[1], sent[2]]);
    }

    #[test]
    fn a_flow_with_too_many_topics_loses_its_own_oldest() {
        let mut checkpoints = Checkpoints::default();
        for number in 0..FLOW_TOPICS_MAX {
            assert_eq!(find_surplus(&checkpoints, "pay"), None);
            let offsets = TopicOffsets {
                topic: "requests".to_owned(),
                topic_id: number.to_string(),
                is_recreated: false,
                partitions: Vec::new(),
            };
            let stored = StoredOffsets { saved_at: TimestampMs(number as i64), offsets };
            let value = serde_json::to_vec(&stored).unwrap();
            checkpoints.set(&format!("offsets/pay/{number}"), Some(value.into())).unwrap();
        }

        assert_eq!(find_surplus(&checkpoints, "pay").as_deref(), Some("offsets/pay/0"));
        assert_eq!(find_surplus(&checkpoints, "pa"), None);
    }
}
