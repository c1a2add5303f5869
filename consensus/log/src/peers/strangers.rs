//! The places of connections that have not proved to be a member's.

use std::collections::VecDeque;

use tokio_util::sync::CancellationToken;

/// The places, oldest first. A new one takes the place of the oldest, so idle connections cannot
/// keep a member from its handshake.
#[derive(Default)]
pub(super) struct Strangers(VecDeque<CancellationToken>);

impl Strangers {
    /// Adds a connection. The token is cancelled when it must leave, and it cancels the token to give
    /// up its place.
    pub(super) fn add(&mut self, places: usize) -> CancellationToken {
        self.0.retain(|place| !place.is_cancelled());
        if self.0.len() >= places
            && let Some(oldest) = self.0.pop_front()
        {
            oldest.cancel();
        }
        let place = CancellationToken::new();
        self.0.push_back(place.clone());
        place
    }
}
