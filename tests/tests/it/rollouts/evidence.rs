//! Evidence of rollouts, and its verification.
