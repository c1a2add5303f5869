//! Windows, placement and elections across nodes and regions, on real processes.

#[path = "regions/backups.rs"]
mod backups;
#[path = "regions/exact.rs"]
mod exact;
#[path = "regions/exchange.rs"]
mod exchange;
#[path = "regions/features.rs"]
mod features;
#[path = "regions/fill.rs"]
mod fill;
#[path = "regions/heirs.rs"]
mod heirs;
#[path = "regions/idle.rs"]
mod idle;
#[path = "regions/language.rs"]
mod language;
#[path = "regions/long_memory.rs"]
mod long_memory;
#[path = "regions/pending_labels.rs"]
mod pending_labels;
#[path = "regions/placement.rs"]
mod placement;
#[path = "regions/proof.rs"]
mod proof;
#[path = "regions/raft.rs"]
mod raft;
#[path = "regions/support.rs"]
pub(crate) mod support;
