//! What the tests of rollouts share.
