//! Client of the admin actors. It connects to one node after another, signs requests and verifies
//! responses.
//!
//! If a node may have executed a request, the client repeats it only under the same `request_id`,
//! so that the log applies it once.

use std::time::{Duration, UNIX_EPOCH};

use rustls_pki_types::ServerName;
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tokio_rustls::rustls::{self, AlertDescription, CertificateError};
use verdict_api::{RENEW_CERTIFICATE, RouteCall};
use verdict_config::{Code, TimestampMs};
use verdict_consensus::peers::node_of_certificate;

use crate::envelope::{
    EnvelopeFault, OperatorSigner, RequestEnvelope, Trust, generate_random,
    unverified_response_body,
};
use crate::frame::PROTOCOL;
use crate::key_file::{DecryptedKey, KeyFile};
use crate::renewal::trust_digest;
use crate::request::{continues_transfer, encode_request, may_be_repeated, writes};
use crate::service::{Refusal, ResponseBody};
use crate::session::Session;
use crate::tls::{build_connector, ca_server_name, connector};

/// Validity of a request.
const VALID_MS: i64 = 60_000;

/// Timeouts and retries of a client.
#[derive(Debug, Clone)]
pub struct ClientOptions {
    /// Timeout of connecting to a node, including the greeting.
    pub connect_timeout: Duration,
    /// Timeout of a response.
    pub response_timeout: Duration,
    /// Number of times that the client tries every address.
    pub attempts_per_address: u32,
}

impl Default for ClientOptions {
    fn default() -> Self {
        Self {
            connect_timeout: Duration::from_secs(3),
            response_timeout: Duration::from_secs(30),
            attempts_per_address: 2,
        }
    }
}

/// A successful response.
#[derive(Debug, Clone)]
pub struct AdminResponse {
    /// The node that responded.
    pub node_id: u64,
    /// The revision that the node served.
    pub revision: u64,
    /// The response as JSON.
    pub answer: serde_json::Value,
}

/// Reason for a call without a successful response.
#[derive(Debug, thiserror::Error)]
pub enum CallError {
    /// A node rejected the request, and every other node would reject it too.
    #[error("{}: {}", .0.code, .0.detail)]
    Refused(Refusal),
    /// The client reached no node.
    #[error("no node responds: {0}")]
    Unreachable(String),
    /// The client sent the request and does not know whether a node executed it.
    #[error("it may or may not have been done: {0}")]
    Unknown(String),
    /// No node took the request, and the node at this address has another admin protocol.
    #[error(
        "the node at {0} has another admin protocol than this command line: use the same program as \
         the node, or call its HTTP port with --url and an API key"
    )]
    OtherProtocol(String),
    /// The key cannot be used.
    #[error(transparent)]
    Key(#[from] EnvelopeFault),
}

impl CallError {
    /// Returns the stable error code.
    #[must_use]
    pub fn code(&self) -> Code {
        match self {
            Self::Refused(refusal) => Code::from_text(&refusal.code).unwrap_or(Code::Internal),
            Self::Unreachable(_) => Code::PeerUnreachable,
            Self::Unknown(_) => Code::OutcomeUnknown,
            Self::OtherProtocol(_) => Code::EnvelopeInvalid,
            Self::Key(fault) => fault.code,
        }
    }
}

/// A failed attempt that may succeed at another node.
enum FailedAttempt {
    NotSent(String),
    Sent(String),
    /// The node refused the request or the protocol.
    Rejected(CallError),
}

/// Reason for which a connection failed.
#[derive(Debug, thiserror::Error)]
enum ConnectError {
    /// No CA of the key file has signed the node's certificate.
    #[error("{0}")]
    UnknownIssuer(String),
    #[error("the node runs a program with another admin protocol")]
    OtherProtocol,
    #[error("{0}")]
    Failed(String),
}

impl From<String> for ConnectError {
    fn from(detail: String) -> Self {
        Self::Failed(detail)
    }
}

/// A client of a cluster's admin actors.
pub struct Client {
    name: String,
    cluster_id: String,
    signer: OperatorSigner,
    authorities: Vec<Vec<u8>>,
    trust: String,
    outdated: bool,
    connector: TlsConnector,
    addresses: Vec<String>,
    options: ClientOptions,
    connection: Option<Connection>,
    /// Address of the node that sent the last response.
    last_address: Option<String>,
}

impl std::fmt::Debug for Client {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Client({} of {})", self.name, self.cluster_id)
    }
}

struct Connection {
    address: String,
    node_id: u64,
    session: Session<TlsStream<TcpStream>>,
}

impl Client {
    /// Creates a client that tries the given addresses in their order, or those of the key file if
    /// there are none.
    ///
    /// # Errors
    /// The key is not enrolled or cannot be used.
    pub async fn new(
        key: &DecryptedKey,
        addresses: Vec<String>,
        options: ClientOptions,
    ) -> Result<Self, CallError> {
        let file = &key.file;
        if file.chain.is_empty() {
            let detail =
                "the key file has no certificate: complete it with `verdict admin keys enrolled`";
            return Err(EnvelopeFault::new(Code::OperatorUnknown, detail).into());
        }
        let authorities = key.authorities();
        let connector = connector(&file.cluster_id, &key.chain(), key.pkcs8(), &authorities)
            .map_err(|error| EnvelopeFault::new(Code::OperatorUnknown, error.to_string()))?;
        let known = || file.addresses.iter().map(|known| known.address.clone()).collect();
        let addresses: Vec<String> = if addresses.is_empty() { known() } else { addresses };
        if addresses.is_empty() {
            return Err(CallError::Unreachable(
                "the key file names no address: name a node with --node HOST:PORT".to_owned(),
            ));
        }
        Ok(Self {
            name: file.name.clone(),
            cluster_id: file.cluster_id.clone(),
            signer: key.signer()?,
            trust: trust_digest(&authorities),
            outdated: false,
            authorities,
            connector,
            addresses,
            options,
            connection: None,
            last_address: None,
        })
    }

    /// Sends a request to the nodes in order until one responds. A request that continues a
    /// transfer goes to the node that responded before.
    ///
    /// # Errors
    /// A rejection, or no response from any node.
    pub async fn call(&mut self, request: &RouteCall) -> Result<AdminResponse, CallError> {
        let (mut sent, mut last) = (false, String::new());
        let mut refused = None;
        let addresses = match &self.last_address {
            Some(address) if continues_transfer(request) => vec![address.clone()],
            _ => self.addresses.clone(),
        };
        for attempt in 0..self.options.attempts_per_address.max(1) as usize * self.addresses.len() {
            let address = addresses[attempt % addresses.len()].clone();
            match self.try_call(&address, request).await? {
                Ok(answered) => {
                    self.last_address = self.connection.as_ref().map(|at| at.address.clone());
                    return Ok(answered);
                }
                Err(FailedAttempt::NotSent(detail)) => last = format!("{address}: {detail}"),
                Err(FailedAttempt::Sent(detail)) => {
                    sent = writes(request);
                    last = format!("{address}: {detail}");
                    if sent && !may_be_repeated(request) {
                        break;
                    }
                }
                Err(FailedAttempt::Rejected(error)) => refused = Some(error),
            }
            self.connection = None;
        }
        match refused {
            _ if sent => Err(CallError::Unknown(last)),
            Some(error) => Err(error),
            None => Err(CallError::Unreachable(last)),
        }
    }

    /// Returns the key file with a new certificate and the cluster's present CAs.
    ///
    /// The node's CA may be newer than the file, so TLS does not verify the node. The response
    /// counts only if endorsements lead from a CA of the file to the one behind its signature.
    ///
    /// # Errors
    /// No node sends such a response.
    pub async fn renew(&self, key: &DecryptedKey) -> Result<KeyFile, CallError> {
        let connector = build_connector(&self.cluster_id, &key.chain(), key.pkcs8(), None)
            .map_err(|error| EnvelopeFault::new(Code::OperatorUnknown, error.to_string()))?;
        let limit = self.options.connect_timeout + self.options.response_timeout;
        let mut last = String::new();
        for address in &self.addresses {
            match timeout(limit, self.renew_at(&connector, address, key.file.clone())).await {
                Ok(Ok(file)) => return Ok(file),
                Ok(Err(error)) => last = format!("{address}: {error}"),
                Err(_) => last = format!("{address}: no response in time"),
            }
        }
        Err(CallError::Unreachable(last))
    }

    async fn renew_at(
        &self,
        connector: &TlsConnector,
        address: &str,
        mut file: KeyFile,
    ) -> Result<KeyFile, Box<dyn std::error::Error + Send + Sync>> {
        let connecting = timeout(self.options.connect_timeout, self.connect(connector, address));
        let connected = connecting.await.map_err(|_| "no connection in time")?;
        let Connection { node_id, mut session, .. } = connected?;
        let nonce = generate_random()?;
        let sealed = self.seal(node_id, session.boot_id(), nonce, &RENEW_CERTIFICATE.call(&()))?;
        let bytes = session.call(sealed).await.map_err(|_| "the connection ended")?;
        match serde_json::from_slice(&unverified_response_body(&bytes)?)? {
            ResponseBody::Done { answer, .. } => file.renew(serde_json::from_value(answer)?)?,
            ResponseBody::Refused(refusal) => return Err(CallError::Refused(refusal).into()),
        }
        // While a rotation runs, the node signs with the certificates of both CAs.
        let authorities = file.authorities.iter().filter_map(|text| hex::decode(text).ok());
        let authorities: Vec<Vec<u8>> = authorities.collect();
        let trust = Trust { cluster_id: &self.cluster_id, authorities: &authorities, now: now() };
        trust.read_response(&bytes, node_id, nonce)?;
        Ok(file)
    }

    /// Checks whether a node has other CAs than the key file. [`Self::renew`] then updates the file.
    #[must_use]
    pub const fn is_outdated(&self) -> bool {
        self.outdated
    }

    async fn try_call(
        &mut self,
        address: &str,
        request: &RouteCall,
    ) -> Result<Result<AdminResponse, FailedAttempt>, CallError> {
        if self.connection.is_none() {
            let limit = self.options.connect_timeout;
            match timeout(limit, self.connect(&self.connector, address)).await {
                Ok(Ok(connection)) => self.connection = Some(connection),
                Ok(Err(ConnectError::OtherProtocol)) => {
                    let error = CallError::OtherProtocol(address.to_owned());
                    return Ok(Err(FailedAttempt::Rejected(error)));
                }
                Ok(Err(error)) => {
                    self.outdated |= matches!(error, ConnectError::UnknownIssuer(_));
                    return Ok(Err(FailedAttempt::NotSent(error.to_string())));
                }
                Err(_) => {
                    return Ok(Err(FailedAttempt::NotSent("no connection in time".to_owned())));
                }
            }
        }
        let Some(mut connection) = self.connection.take() else {
            return Ok(Err(FailedAttempt::NotSent("there is no connection".to_owned())));
        };
        if connection.session.has_ended().await {
            return Ok(Err(FailedAttempt::NotSent("the connection is gone".to_owned())));
        }
        let node_id = connection.node_id;
        let nonce = generate_random()?;
        let sealed = self.seal(node_id, connection.session.boot_id(), nonce, request)?;
        let call = connection.session.call(sealed);
        let bytes = match timeout(self.options.response_timeout, call).await {
            Ok(Ok(bytes)) => bytes,
            Ok(Err(_)) => return Ok(Err(FailedAttempt::Sent("the connection ended".to_owned()))),
            Err(_) => return Ok(Err(FailedAttempt::Sent("no answer came in time".to_owned()))),
        };
        // Only a completed call leaves the stream between two frames.
        self.connection = Some(connection);
        let trust =
            Trust { cluster_id: &self.cluster_id, authorities: &self.authorities, now: now() };
        let body = trust.read_response(&bytes, node_id, nonce)?;
        let response: ResponseBody = serde_json::from_slice(&body).map_err(|error| {
            EnvelopeFault::new(
                Code::EnvelopeInvalid,
                format!(
                    "the response cannot be read by this program: {}",
                    verdict_config::error_messages::plain_json_error(&error)
                ),
            )
        })?;
        Ok(match response {
            ResponseBody::Done { revision, answer, trust } => {
                self.outdated = trust != self.trust;
                Ok(AdminResponse { node_id, revision, answer })
            }
            ResponseBody::Refused(refusal) if is_retryable_elsewhere(&refusal) => {
                Err(FailedAttempt::Rejected(CallError::Refused(refusal)))
            }
            ResponseBody::Refused(refusal) => return Err(CallError::Refused(refusal)),
        })
    }

    fn seal(
        &self,
        node_id: u64,
        boot_id: u32,
        nonce: [u8; 16],
        request: &RouteCall,
    ) -> Result<Vec<u8>, EnvelopeFault> {
        let issued_at = now();
        self.signer.seal(&RequestEnvelope {
            cluster_id: self.cluster_id.clone(),
            node_id,
            key: self.name.clone(),
            nonce,
            issued_at,
            expires_at: TimestampMs(issued_at.0 + VALID_MS),
            body: encode_request(request)?,
            boot_id,
        })
    }

    async fn connect(
        &self,
        connector: &TlsConnector,
        address: &str,
    ) -> Result<Connection, ConnectError> {
        let describe = |error: &dyn std::fmt::Display| {
            verdict_config::error_messages::plain_library_error(error)
        };
        let describe_io =
            |error: std::io::Error| verdict_config::error_messages::plain_io_error(&error);
        let stream = TcpStream::connect(address).await.map_err(describe_io)?;
        stream.set_nodelay(true).map_err(describe_io)?;
        // The certificate identifies the node. The requested server name identifies the CA that
        // this client trusts.
        let known = self.authorities.first().map(|signs| ca_server_name(signs));
        let name = known.unwrap_or_else(|| "node.verdict.internal".to_owned());
        let name = ServerName::try_from(name).map_err(|error| describe(&error))?;
        let stream = connector.connect(name, stream).await.map_err(|error| {
            let cause = error.get_ref().and_then(|cause| cause.downcast_ref::<rustls::Error>());
            match cause {
                Some(rustls::Error::InvalidCertificate(CertificateError::UnknownIssuer)) => {
                    ConnectError::UnknownIssuer(describe_io(error))
                }
                Some(rustls::Error::AlertReceived(AlertDescription::NoApplicationProtocol)) => {
                    ConnectError::OtherProtocol
                }
                _ => ConnectError::Failed(describe_io(error)),
            }
        })?;
        if stream.get_ref().1.alpn_protocol() != Some(PROTOCOL) {
            return Err(ConnectError::OtherProtocol);
        }
        let certificate = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
        let node_id = certificate
            .and_then(|certificate| node_of_certificate(certificate, &self.cluster_id))
            .ok_or_else(|| "the node has no certificate of this cluster".to_owned())?;
        let session = Session::open(stream, self.options.response_timeout).await;
        let session = session.map_err(|end| end.to_string())?;
        Ok(Connection { address: address.to_owned(), node_id, session })
    }
}

/// Checks whether another node might accept the request.
fn is_retryable_elsewhere(refusal: &Refusal) -> bool {
    matches!(
        Code::from_text(&refusal.code),
        Some(
            Code::NoLeader
                | Code::Draining
                | Code::Overloaded
                | Code::PeerUnreachable
                | Code::NotAVoter
        )
    )
}

fn now() -> TimestampMs {
    let since = verdict_time::system_time().duration_since(UNIX_EPOCH);
    TimestampMs(since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX)))
}
