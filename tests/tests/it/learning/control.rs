//! Jobs from their trigger to their rollout.
