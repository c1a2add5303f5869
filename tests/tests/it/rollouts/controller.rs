//! The controller as a duty of the leader.
