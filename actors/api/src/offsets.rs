//! The offsets of topics: how far a bridge has passed each partition to a flow.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;

use crate::{Area, Role, Route, Typed};

/// The progress in one partition.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct PartitionOffset {
    /// Number of the partition.
    pub partition: u16,
    /// The offset of the first message that is not done.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub offset: u64,
    /// The newest timestamp of a message that is done, in milliseconds since 1970; else 0.
    #[schemars(range(min = 0, max = 9_007_199_254_740_991_u64))]
    pub timestamp_ms: u64,
}

/// The progress in some partitions of a topic.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TopicOffsets {
    /// Name of the topic.
    pub topic: String,
    /// The brokers' id of the topic. A topic that is created again has another one.
    pub topic_id: String,
    /// Whether an earlier topic had this name. The first stored value stays.
    pub is_recreated: bool,
    /// The partitions.
    pub partitions: Vec<PartitionOffset>,
}

/// A topic that the cluster remembers.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct StoredOffsets {
    /// Time of the last write.
    pub saved_at: TimestampMs,
    /// The progress in all partitions.
    pub offsets: TopicOffsets,
}

/// The topics of a flow.
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct OffsetList {
    /// The topics, by their last write and newest first.
    pub topics: Vec<StoredOffsets>,
}

/// The flow of [`LIST_OFFSETS`] and [`SAVE_OFFSETS`].
#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)]
pub struct OffsetParameters {
    /// Name of the flow.
    pub key: String,
}

/// The offsets of a flow's topics.
pub const LIST_OFFSETS: Typed<OffsetParameters, (), OffsetList> =
    Route::get("/v1/offsets/{key}", "list_offsets", "Lists how far a flow has read each topic.")
        .area(Area::Deciding)
        .role(Role::Decider)
        .names_flow()
        .counted_as("/v1/offsets")
        .parameters()
        .returns("The topics.")
        .refuses(&[404]);

/// The progress of a bridge.
pub const SAVE_OFFSETS: Typed<OffsetParameters, TopicOffsets, StoredOffsets> =
    Route::post("/v1/offsets/{key}", "save_offsets", "Stores how far a flow has read a topic.")
        .describe("The bridge to Kafka calls it. An offset only goes back with a newer timestamp.")
        .area(Area::Deciding)
        .role(Role::Decider)
        .names_flow()
        .counted_as("/v1/offsets")
        .parameters()
        .body()
        .returns("The topic with all its partitions.")
        .refuses(&[404, 409, 422]);
