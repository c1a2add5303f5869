//! Lineage, validation and rebuilds.
