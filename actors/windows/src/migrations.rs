//! The migrations of the windows that earlier releases stored.

pub(crate) mod first_layout;
pub(crate) mod window_ages;
