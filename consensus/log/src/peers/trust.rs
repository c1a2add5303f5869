//! Checks of certificates: which CA signed a certificate, and which key belongs to it.

use std::time::Duration;

use rustls_pki_types::{CertificateDer, UnixTime};
use verdict_config::TimestampMs;
use webpki::KeyUsage;

/// Checks that a certificate chain leads to one of the CAs and is valid at a time, for both the
/// client and the server end. All certificates are DER.
///
/// # Errors
/// The reason why the check failed.
pub fn check_chain_of_node(
    chain: &[Vec<u8>],
    authorities: &[Vec<u8>],
    now: TimestampMs,
) -> Result<(), String> {
    if chain.is_empty() {
        return Err("there is no certificate".to_owned());
    }
    let check = |usage| check_chain(chain, authorities, unix_time(now), usage);
    let checked = check(KeyUsage::server_auth()).and_then(|()| check(KeyUsage::client_auth()));
    checked.map_err(|error| verdict_config::error_messages::plain_library_error(&error))
}

/// Returns whether a node's certificate chain leads to one of the CAs, even if it is not valid
/// `now`. All certificates are DER.
#[must_use]
pub fn is_signed_by(chain: &[Vec<u8>], authorities: &[Vec<u8>], now: TimestampMs) -> bool {
    let check = |time| check_chain(chain, authorities, time, KeyUsage::server_auth());
    match check(unix_time(now)) {
        Err(webpki::Error::CertExpired { not_after: time, .. })
        | Err(webpki::Error::CertNotValidYet { not_before: time, .. }) => check(time).is_ok(),
        checked => checked.is_ok(),
    }
}

fn unix_time(time: TimestampMs) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(time.0 / 1_000).unwrap_or(0)))
}

fn check_chain(
    chain: &[Vec<u8>],
    authorities: &[Vec<u8>],
    time: UnixTime,
    usage: KeyUsage,
) -> Result<(), webpki::Error> {
    let (leaf, between) = chain.split_first().ok_or(webpki::Error::BadDer)?;
    let leaf = CertificateDer::from(leaf.as_slice());
    let end = webpki::EndEntityCert::try_from(&leaf)?;
    let authorities: Vec<CertificateDer<'_>> =
        authorities.iter().map(|der| CertificateDer::from(der.as_slice())).collect();
    let anchors: Vec<_> =
        authorities.iter().filter_map(|der| webpki::anchor_from_trusted_cert(der).ok()).collect();
    let between: Vec<CertificateDer<'_>> =
        between.iter().map(|der| CertificateDer::from(der.as_slice())).collect();
    let algorithms = webpki::ALL_VERIFICATION_ALGS;
    end.verify_for_usage(algorithms, &anchors, &between, time, usage, None, None).map(|_| ())
}

/// Returns whether a raw public key belongs to a certificate, DER.
#[must_use]
pub fn is_key_of(public_key: &[u8], certificate: &[u8]) -> bool {
    let certificate = CertificateDer::from(certificate);
    // The public key info of a certificate ends with the raw key.
    webpki::anchor_from_trusted_cert(&certificate)
        .is_ok_and(|anchor| anchor.subject_public_key_info.ends_with(public_key))
}

/// Returns whether a CA signed the certificate of another CA. All certificates are DER. See
/// [`CertificateAuthority::endorse`](super::CertificateAuthority::endorse).
#[must_use]
pub fn is_endorsed(authority: &[u8], signature: &[u8], cluster_id: &str, other: &[u8]) -> bool {
    let authority = CertificateDer::from(authority);
    let Ok(signer) = webpki::EndEntityCert::try_from(&authority) else { return false };
    let text = endorsement(cluster_id, other);
    signer.verify_signature(webpki::ring::ECDSA_P256_SHA256, &text, signature).is_ok()
}

/// Returns the bytes that a CA signs to endorse another CA.
pub(super) fn endorsement(cluster_id: &str, other: &[u8]) -> Vec<u8> {
    let mut text = format!("Verdict authority of {cluster_id} is followed by ").into_bytes();
    text.extend_from_slice(other);
    text
}
