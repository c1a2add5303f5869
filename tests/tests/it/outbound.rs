//! Tests of what a node tells other systems.
