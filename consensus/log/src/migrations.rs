//! The migrations of stored state, and the only code that compares cluster versions.
//!
//! ```text
//!   snapshot and entries of an older cluster ──entries──> stored catalogue ──in_memory──> served catalogue
//!   the migration entry of the first upgraded leader ──raise──> stored catalogue = served catalogue
//! ```
//!
//! Nodes of different protocols do not talk, so all other code assumes [`crate::CLUSTER_VERSION`]. Every node
//! computes a migration from its own state, and a restart may compute it again. A released migration
//! must therefore never change its result.

mod arms;
mod defaults;
pub(crate) mod entries;
pub(crate) mod folder;
mod key_scopes;
pub(crate) mod list_rows;
pub(crate) mod objects;
pub(crate) mod state;
