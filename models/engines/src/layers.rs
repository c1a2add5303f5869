//! Networks that are a list of layers: text CNN, LSTM, GRU, transformer, and those of network files.
//!
//! ```text
//! network file ── description ──> layers ── plan, with the sizes of the data ──> steps and parts
//!                                                          ├── module: burn, padded batches, training
//!                                                          └── kernel: one row at a time, serving
//! ```
//!
//! The named networks are network files, too. So one parser, one shape check and one engine serve
//! all of them. The trade-off: a network is a chain, and has branches only inside a layer.

pub mod description;
pub mod inputs;
pub mod kernel;
pub mod module;
pub mod plan;
pub mod vocabulary;
