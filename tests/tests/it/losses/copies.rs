//! Tests of copies that protect against damage.
