//! The cluster's secret key for hashes of units.
//!
//! A new cluster has the key in its first state. A cluster of e23b5c5 gets it in the migration entry.

use tokio_rustls::rustls::crypto::ring;

/// The secret key for hashes of units. It has no text form, so that no log line can show it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct UnitKey(pub [u8; 16]);

impl UnitKey {
    /// Draws a key from the operating system.
    pub(crate) fn generate() -> std::io::Result<Self> {
        let mut key = [0; 16];
        let filled = ring::default_provider().secure_random.fill(&mut key);
        filled.map_err(|_| std::io::Error::other("the system has no randomness"))?;
        Ok(Self(key))
    }
}

impl std::fmt::Debug for UnitKey {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str("UnitKey(..)")
    }
}
