//! Windows, placement and elections across nodes and regions, on real processes.
