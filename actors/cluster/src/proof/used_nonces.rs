//! Memory of signed requests. Each may be used for one change set. The memory is local to this
//! node. The log also rejects a repeated request, by the name of its change set.

use std::collections::BTreeMap;

use parking_lot::Mutex;
use verdict_admin::{CLOCK_SLACK_MS, FORWARD_TIMEOUT_MS, VALID_MS_MAX};
use verdict_config::Code;
use verdict_consensus::{ContentHash, Denied};

/// Maximum number of remembered requests.
const NONCES_MAX: usize = 16_384;
/// Time after which a signed request has expired, in milliseconds.
const NONCE_RETENTION_MS: i64 = VALID_MS_MAX + FORWARD_TIMEOUT_MS + CLOCK_SLACK_MS;

type NonceKey = (String, [u8; 16]);

/// Signed requests with the change set that each was used for.
#[derive(Default)]
pub(super) struct UsedNonces(Mutex<BTreeMap<NonceKey, (i64, ContentHash)>>);

impl UsedNonces {
    /// Binds a signed request to a change set.
    ///
    /// # Errors
    /// The request is bound to another change set, or too many requests are remembered.
    pub(super) fn bind(
        &self,
        key: &str,
        nonce: [u8; 16],
        content: ContentHash,
    ) -> Result<(), Denied> {
        let now = verdict_supervision::clock::now().0;
        let mut used = self.0.lock();
        used.retain(|_, (until, _)| *until > now);
        let key = (key.to_owned(), nonce);
        match used.get(&key) {
            Some((_, known)) if *known == content => Ok(()),
            Some(_) => {
                let detail = "the signed request was used for another change";
                Err(Denied::new(Code::EnvelopeReplayed, detail))
            }
            None if used.len() >= NONCES_MAX => {
                let detail = "too many signed requests at once; wait three minutes";
                Err(Denied::new(Code::Overloaded, detail))
            }
            None => {
                used.insert(key, (now.saturating_add(NONCE_RETENTION_MS), content));
                Ok(())
            }
        }
    }
}
