//! Tests of founding, splits and clones.
