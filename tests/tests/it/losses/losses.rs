//! Tests of named losses, and of lost volumes.
