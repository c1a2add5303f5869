//! The durable table of unit rows on one node.
