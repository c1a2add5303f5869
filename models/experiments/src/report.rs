//! A result for people: tables, the interval over time as SVG, and one HTML page.
//!
//! The terminal and the page show the same [`tables`]. A result may come from the network, so all its
//! text is escaped.

mod chart;
mod page;
pub mod tables;
pub(crate) mod text;

pub use chart::svg;
pub use page::html;
