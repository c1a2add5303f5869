//! Tests of outcomes, exposure records and exports.
