//! Short-lived certificates of nodes, and their renewal.
//!
//! A voter signs its own. Any other member asks a voter without a certificate, as a joining node
//! does, so it also gets one after its own has expired. Times are the system's, which TLS reads too.

use std::time::Duration;

use verdict_config::TimestampMs;
use verdict_consensus::Log;
use verdict_consensus::peers::{
    JoinResponse, JoiningTls, PeerClients, RenewalRequest, StoredIdentity, check_chain_of_node,
    is_key_of, is_signed_by, node_of_certificate,
};
use verdict_supervision::clock::{self, system_now};

use crate::cluster::REQUEST_TIMEOUT;
use crate::{Cluster, ClusterError};

/// Returns the validity of new certificates.
pub(crate) fn validity(days: u16) -> Duration {
    Duration::from_secs(u64::from(days) * 86_400)
}

/// Returns whether a third of a certificate's time is over, or it lasts far longer than it should.
fn is_due(identity: &StoredIdentity, validity: Duration, now: TimestampMs) -> bool {
    let is_valid_after = |time: Duration| {
        let at = now.0.saturating_add(i64::try_from(time.as_millis()).unwrap_or(i64::MAX));
        check_chain_of_node(&identity.chain, &identity.authorities, TimestampMs(at)).is_ok()
    };
    !is_valid_after(Duration::ZERO)
        || !is_valid_after(validity * 2 / 3)
        || is_valid_after(validity * 2)
}

impl Cluster {
    /// Returns the validity of the certificates that this node signs.
    pub(crate) fn certificate_validity(&self) -> Duration {
        validity(self.inner.certificate_days)
    }

    /// Renews this node's certificate if that is due. Returns whether it did.
    ///
    /// During a pause or after a jump of the clock, it only replaces a certificate that is not valid
    /// now. That includes one that a wrong clock has dated in the future.
    pub(crate) async fn renew_if_due(&self, is_paused: bool) -> Result<bool, ClusterError> {
        let (old, now) = (self.inner.identity.lock().clone(), system_now());
        let is_valid =
            |chain: &[Vec<u8>]| check_chain_of_node(chain, &old.authorities, now).is_ok();
        let waits = is_paused || clock::check().jump_ms != 0;
        if (waits && is_valid(&old.chain)) || !is_due(&old, self.certificate_validity(), now) {
            return Ok(false);
        }
        let public_key = self.public_key()?;
        let chain = match self.sign_node(self.node_id(), &public_key) {
            Some(signed) => vec![signed?],
            None => self.request_renewal(&old, public_key).await?,
        };
        if !is_valid(&chain) {
            return Err(ClusterError::refused("the new certificate is not valid now"));
        }
        self.change_identity(|identity| {
            let signs_both = |authority: &Vec<u8>| {
                let authority = std::slice::from_ref(authority);
                is_signed_by(&chain, authority, now)
                    && is_signed_by(&identity.chain, authority, now)
            };
            match identity.authorities.iter().any(signs_both) {
                true => Some(StoredIdentity { chain, ..identity.clone() }),
                false => is_signed_by(&chain, &identity.authorities, now)
                    .then(|| identity.certified(chain, now)),
            }
        })?;
        tracing::info!("this node has renewed its certificate");
        Ok(true)
    }

    async fn request_renewal(
        &self,
        own: &StoredIdentity,
        public_key: Vec<u8>,
    ) -> Result<Vec<Vec<u8>>, ClusterError> {
        let refused = |error: &dyn std::fmt::Display| ClusterError::refused(error.to_string());
        let certificate = own.chain.first().cloned().unwrap_or_default();
        let request = RenewalRequest { certificate, public_key }.encode();
        let request = request.map_err(|error| refused(&error))?;
        let tls = JoiningTls::trusting(&own.authorities).map_err(|error| refused(&error))?;
        let mut last = ClusterError::refused("there is no other voter");
        let members = self.log().members().members.into_iter();
        for voter in members.filter(|it| it.voter && it.node_id != own.node_id) {
            let Some(peer) = self.peer(voter.node_id) else { continue };
            let (address, id) = (self.clients().address(&peer), &own.cluster_id);
            let (request, timeout) = (request.clone(), REQUEST_TIMEOUT);
            let asking =
                PeerClients::request_to_join(&address, id, voter.node_id, &tls, request, timeout);
            match asking.await.map(|response| JoinResponse::decode(&response)) {
                Ok(Ok(JoinResponse::Renewed(chain))) => {
                    // The clock of this voter may be wrong.
                    match check_chain_of_node(&chain, &own.authorities, system_now()) {
                        Ok(()) => return Ok(chain),
                        Err(error) => last = refused(&error),
                    }
                }
                Ok(Ok(JoinResponse::Refused { detail, .. })) => last = refused(&detail),
                Ok(_) => last = refused(&"a voter answers with something else"),
                Err(error) => last = error.into(),
            }
        }
        Err(last)
    }

    /// Signs the key of a member's earlier certificate again.
    pub(crate) fn answer_renewal(&self, request: RenewalRequest) -> JoinResponse {
        let RenewalRequest { certificate, public_key } = request;
        let authorities = self.inner.identity.lock().authorities.clone();
        let is_genuine = !self.has_provided_certificates()
            && is_key_of(&public_key, &certificate)
            && is_signed_by(std::slice::from_ref(&certificate), &authorities, system_now());
        let node_id = node_of_certificate(&certificate, &self.cluster_id());
        let node_id = node_id.filter(|node_id| is_genuine && self.member(*node_id).is_ok());
        match node_id.and_then(|id| self.sign_node(id, &public_key)?.ok()) {
            Some(signed) => JoinResponse::Renewed(vec![signed]),
            None => {
                let detail =
                    "the certificate is no member's, or this node does not sign".to_owned();
                JoinResponse::Refused { detail, retryable: true }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_node::start_node;

    #[tokio::test(flavor = "multi_thread")]
    async fn a_certificate_from_a_clock_that_ran_ahead_is_replaced_during_a_pause() {
        let folder = tempfile::tempdir().unwrap();
        let (cluster, runtime) = start_node(folder.path()).await.unwrap();
        let (authority, key) = (cluster.authority().unwrap(), cluster.public_key().unwrap());
        let ahead = TimestampMs(system_now().0 + 20 * 86_400_000);
        let early = authority.issue_for(cluster.node_id(), &key, ahead, validity(30));
        let chain = vec![early.unwrap()];
        cluster.change_identity(|old| Some(StoredIdentity { chain, ..old.clone() })).unwrap();

        assert!(cluster.renew_if_due(true).await.unwrap());
        let identity = cluster.tls_identity();
        check_chain_of_node(&identity.chain, &identity.authorities, system_now()).unwrap();
        assert!(!cluster.renew_if_due(true).await.unwrap());
        assert!(runtime.drain(Duration::from_secs(20)).await);
    }
}
