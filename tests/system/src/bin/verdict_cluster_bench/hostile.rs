//! Benchmark with hostile clients at the admin actors, while an operator sends requests.
//!
//! Each hostile client repeats one attack: silence, slow bytes, garbage, a frame that is too long,
//! a certificate of another authority, a valid certificate with a revoked key, a replayed envelope,
//! or an envelope with a flipped bit. None of them may ever get a response.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::sync::Arc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, ensure};
use clap::Args;
use parking_lot::Mutex;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;
use serde_json::{Value as Json, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use verdict_admin::{
    CallError, Client, ClientOptions, DecryptedKey, KeyFile, RequestEnvelope, Session, connector,
    encode_request,
};
use verdict_api::{RouteCall, STATUS};
use verdict_config::TimestampMs;
use verdict_consensus::peers::{CertificateAuthority, node_of_certificate};

use super::cluster::{Cluster, resident_mb};
use super::{Common, quantiles};

/// Time that a hostile client waits for a response.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(20);
/// Pause between two attempts of one client.
const PAUSE: Duration = Duration::from_millis(500);

/// Arguments of `hostile`.
#[derive(Args, Clone)]
pub struct Hostile {
    /// Duration in minutes.
    #[arg(long, default_value_t = 10.0)]
    minutes: f64,
    /// Number of concurrent hostile connections, all to one node.
    #[arg(long, default_value_t = 100)]
    connections: usize,
    /// Seed of the random choices.
    #[arg(long, default_value_t = 1)]
    seed: u64,
}

/// Attack of a hostile client.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Silent,
    Slow,
    Garbage,
    Oversized,
    ForeignCertificate,
    RevokedKey,
    Replayed,
    BitFlipped,
}

const KINDS: [Kind; 8] = [
    Kind::Silent,
    Kind::Slow,
    Kind::Garbage,
    Kind::Oversized,
    Kind::ForeignCertificate,
    Kind::RevokedKey,
    Kind::Replayed,
    Kind::BitFlipped,
];

/// Keys and addresses that hostile clients use.
struct AttackKeys {
    address: String,
    node_id: u64,
    /// A revoked key of this cluster. Its certificate is still valid.
    revoked: DecryptedKey,
    /// A key with a certificate of another authority.
    foreign: DecryptedKey,
    /// A viewer's key, whose envelopes are replayed and altered.
    viewer: DecryptedKey,
}

/// Counts of attempts, and responses that must not have been sent.
#[derive(Default)]
struct Tally {
    tried: BTreeMap<String, u64>,
    breaches: Vec<String>,
}

#[allow(clippy::disallowed_methods, reason = "of a measurement")]
fn now() -> TimestampMs {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
    TimestampMs(since.map_or(0, |since| i64::try_from(since.as_millis()).unwrap_or(i64::MAX)))
}

impl Hostile {
    pub async fn run(&self, common: &Common) -> Result<Json> {
        let cluster = Cluster::up(common, true)?;
        let operator_folder = OperatorFolder::new(common)?;
        let operator = operator_folder.open("operator.key")?;
        let keys = Arc::new(operator_folder.create_keys()?);
        let before: Vec<f64> = self.resident(&cluster)?;
        let until = Instant::now() + Duration::from_secs_f64(self.minutes * 60.0);
        let tally = Arc::new(Mutex::new(Tally::default()));
        let mut hostile_clients = JoinSet::new();
        for place in 0..self.connections {
            let kind = KINDS[place % KINDS.len()];
            let random = ChaCha8Rng::seed_from_u64(self.seed + place as u64);
            let hostile_client =
                HostileClient { kind, keys: Arc::clone(&keys), tally: Arc::clone(&tally), random };
            hostile_clients.spawn(hostile_client.run(until));
        }
        let (asked, most_mb) =
            self.send_as_operator(&operator, &keys.address, &cluster, until).await?;
        while hostile_clients.join_next().await.is_some() {}
        let after = self.resident(&cluster)?;
        let tally = tally.lock();
        let result = json!({
            "measure": "hostile", "minutes": self.minutes, "connections": self.connections,
            "tried": tally.tried, "breaches": tally.breaches, "operator": asked,
            "resident_mb": { "before": before, "most": most_mb, "after": after },
        });
        if !common.json {
            println!("tried: {}", result["tried"]);
            println!("answered that should not have been: {}", result["breaches"]);
            println!("the operator meanwhile: {}", result["operator"]);
            println!("resident MB: {}", result["resident_mb"]);
        }
        ensure!(tally.breaches.is_empty(), "hostile ends were answered: {:?}", tally.breaches);
        Ok(result)
    }

    fn resident(&self, cluster: &Cluster) -> Result<Vec<f64>> {
        cluster.pids().into_iter().map(|pid| Ok(resident_mb(pid)?.round())).collect()
    }

    /// Sends ten requests per second as an operator: nine on a persistent connection, one on a new
    /// one.
    async fn send_as_operator(
        &self,
        key: &DecryptedKey,
        address: &str,
        cluster: &Cluster,
        until: Instant,
    ) -> Result<(Json, Vec<f64>)> {
        let (mut standing_ms, mut fresh_ms, mut failed) = (Vec::new(), Vec::new(), 0_u64);
        let mut most_mb = vec![0.0_f64; cluster.nodes.len()];
        let mut standing = client(key, address).await?;
        let mut tick = tokio::time::interval(Duration::from_millis(100));
        for turn in 0_u64.. {
            tick.tick().await;
            if Instant::now() >= until {
                break;
            }
            let begun = Instant::now();
            let (answered, into) = if turn % 10 == 0 {
                for (most, now) in most_mb.iter_mut().zip(self.resident(cluster)?) {
                    *most = most.max(now);
                }
                let mut fresh = client(key, address).await?;
                (fresh.call(&status()).await, &mut fresh_ms)
            } else {
                (standing.call(&status()).await, &mut standing_ms)
            };
            match answered {
                Ok(_) => into.push(begun.elapsed().as_secs_f64() * 1_000.0),
                Err(_) => failed += 1,
            }
        }
        let report = json!({
            "standing_ms": quantiles(standing_ms), "new_connection_ms": quantiles(fresh_ms),
            "failed": failed,
        });
        Ok((report, most_mb))
    }
}

async fn client(key: &DecryptedKey, address: &str) -> Result<Client> {
    let options = ClientOptions { attempts_per_address: 1, ..ClientOptions::default() };
    Ok(Client::new(key, vec![address.to_owned()], options).await?)
}

/// The operator's working folder.
struct OperatorFolder {
    program: PathBuf,
    folder: PathBuf,
}

impl OperatorFolder {
    fn new(common: &Common) -> Result<Self> {
        let program = match &common.verdict {
            Some(program) => std::path::absolute(program)?,
            None => std::env::current_exe()?.with_file_name("verdict"),
        };
        Ok(Self { program, folder: std::path::absolute(&common.dir)?.join("verdict") })
    }

    fn open(&self, name: &str) -> Result<DecryptedKey> {
        Ok(KeyFile::load(&self.folder.join(name))?.open(None)?)
    }

    fn admin(&self, arguments: &[&str]) -> Result<Json> {
        let output = Command::new(&self.program)
            .args(["--json", "admin", "--key", "operator.key"])
            .args(arguments)
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .output()?;
        let error_text = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{arguments:?}: {error_text}");
        Ok(serde_json::from_slice(&output.stdout).unwrap_or_default())
    }

    /// Creates and enrols a key.
    fn enrol(&self, name: &str) -> Result<DecryptedKey> {
        let (file, enrolment) = (format!("{name}.key"), format!("{name}.enrolment"));
        let made = self.admin(&["keys", "new", name, "--out", &file])?;
        let public = made["public_key"].as_str().context("a public key")?.to_owned();
        let rights = ["--public-key", &public, "--out", &enrolment, "--role", "viewer"];
        self.admin(&[&["keys", "enrol", name][..], &rights].concat())?;
        self.admin(&["keys", "enrolled", &file, &enrolment])?;
        self.open(&file)
    }

    fn create_keys(&self) -> Result<AttackKeys> {
        let (revoked, viewer) = (self.enrol("mallory")?, self.enrol("viola")?);
        self.admin(&["keys", "revoke", "mallory"])?;
        let mut foreign = KeyFile::generate("viola", None)?;
        let authority = CertificateAuthority::generate(&viewer.file.cluster_id, now())?;
        let public = hex::decode(&foreign.file.public_key)?;
        let certificate = authority.issue_operator("viola", &public, now())?;
        foreign.file.chain = vec![hex::encode(certificate)];
        foreign.file.cluster_id.clone_from(&viewer.file.cluster_id);
        foreign.file.authorities.clone_from(&viewer.file.authorities);
        let first = viewer.file.addresses.first().context("an address")?;
        let (address, node_id) = (first.address.clone(), first.node_id);
        Ok(AttackKeys { address, node_id, revoked, foreign, viewer })
    }
}

/// One hostile client.
struct HostileClient {
    kind: Kind,
    keys: Arc<AttackKeys>,
    tally: Arc<Mutex<Tally>>,
    random: ChaCha8Rng,
}

impl HostileClient {
    async fn run(mut self, until: Instant) {
        while Instant::now() < until {
            let answered = match tokio::time::timeout(RESPONSE_TIMEOUT, self.attempt()).await {
                Ok(Ok(answered)) => answered,
                // A rejection and a missing response are both correct.
                Ok(Err(_)) | Err(_) => None,
            };
            self.record_attempt(answered);
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn record_attempt(&self, answered: Option<String>) {
        let mut tally = self.tally.lock();
        *tally.tried.entry(format!("{:?}", self.kind)).or_default() += 1;
        tally.breaches.extend(answered.map(|what| format!("{:?}: {what}", self.kind)));
    }

    /// Runs one attempt. Returns a wrongly sent response, if any.
    async fn attempt(&mut self) -> Result<Option<String>> {
        match self.kind {
            Kind::Silent => self.send_bytes(&[]).await,
            Kind::Garbage => {
                let mut garbage = vec![0; 4_096];
                self.random.fill(&mut garbage[..]);
                self.send_bytes(&garbage).await
            }
            Kind::Slow => {
                let mut stream = TcpStream::connect(&self.keys.address).await?;
                for byte in [0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3] {
                    stream.write_all(&[byte]).await?;
                    tokio::time::sleep(Duration::from_secs(1)).await;
                }
                Ok(None)
            }
            Kind::Oversized => {
                let mut stream = tls(&self.keys.revoked, &self.keys.address).await?;
                stream.write_all(&u64::MAX.to_be_bytes()).await?;
                stream.write_all(&[7; 1_024]).await?;
                let mut read = Vec::new();
                stream.read_to_end(&mut read).await?;
                Ok(None)
            }
            Kind::ForeignCertificate => call_rejected(&self.keys.foreign, &self.keys.address).await,
            Kind::RevokedKey => call_rejected(&self.keys.revoked, &self.keys.address).await,
            Kind::Replayed => {
                let sealed = self.seal_request().await?;
                let first = send(&self.keys, sealed.clone()).await?;
                ensure!(!first.is_empty(), "the first time it is answered");
                let again = send(&self.keys, sealed).await?;
                Ok(self.find_success(&again)?)
            }
            Kind::BitFlipped => {
                let mut sealed = self.seal_request().await?;
                let bit = self.random.random_range(0..sealed.len() * 8);
                sealed[bit / 8] ^= 1 << (bit % 8);
                let answer = send(&self.keys, sealed).await?;
                Ok(self.find_success(&answer)?)
            }
        }
    }

    async fn send_bytes(&self, bytes: &[u8]) -> Result<Option<String>> {
        let mut stream = TcpStream::connect(&self.keys.address).await?;
        stream.write_all(bytes).await?;
        let mut read = Vec::new();
        stream.read_to_end(&mut read).await?;
        // An unauthenticated client gets nothing but a TLS alert.
        let alert = read.is_empty() || read[0] == 0x15;
        Ok((!alert).then(|| format!("{} bytes", read.len())))
    }

    /// Returns a valid envelope of the viewer.
    async fn seal_request(&mut self) -> Result<Vec<u8>> {
        let boot_id = open_session(&self.keys).await?.boot_id();
        let mut nonce = [0; 16];
        self.random.fill(&mut nonce[..]);
        let issued_at = now();
        let signer = self.keys.viewer.signer()?;
        Ok(signer.seal(&RequestEnvelope {
            cluster_id: self.keys.viewer.file.cluster_id.clone(),
            node_id: self.keys.node_id,
            key: self.keys.viewer.file.name.clone(),
            nonce,
            issued_at,
            expires_at: TimestampMs(issued_at.0 + 60_000),
            body: encode_request(&status())?,
            boot_id,
        })?)
    }

    /// Returns a description of a successful response.
    fn find_success(&self, answer: &[u8]) -> Result<Option<String>> {
        // Responses are signed, and contain their result as plain JSON.
        let text = String::from_utf8_lossy(answer);
        Ok(text.contains("\"done\"").then(|| "an answer".to_owned()))
    }
}

/// Sends a request with a key that must be rejected.
async fn call_rejected(key: &DecryptedKey, address: &str) -> Result<Option<String>> {
    match client(key, address).await?.call(&status()).await {
        Ok(_) => Ok(Some("a status".to_owned())),
        Err(CallError::Refused(refusal)) if refusal.code == "VD0817" => Ok(None),
        Err(CallError::Refused(refusal)) => Ok(Some(refusal.code)),
        Err(_) => Ok(None),
    }
}

type Tls = tokio_rustls::client::TlsStream<TcpStream>;

async fn tls(key: &DecryptedKey, address: &str) -> Result<Tls> {
    let file = &key.file;
    let connector = connector(&file.cluster_id, &key.chain(), key.pkcs8(), &key.authorities())?;
    let stream = TcpStream::connect(address).await?;
    let name = "node.verdict.internal".to_owned().try_into()?;
    Ok(connector.connect(name, stream).await?)
}

fn status() -> RouteCall {
    STATUS.call(&Default::default()).into()
}

const CALL_TIMEOUT: Duration = Duration::from_secs(10);

/// Connects with the viewer's key.
async fn open_session(keys: &AttackKeys) -> Result<Session<Tls>> {
    let stream = tls(&keys.viewer, &keys.address).await?;
    let peer = stream.get_ref().1.peer_certificates().and_then(|chain| chain.first());
    let node = peer.and_then(|peer| node_of_certificate(peer, &keys.viewer.file.cluster_id));
    ensure!(node == Some(keys.node_id), "another node");
    Ok(tokio::time::timeout(CALL_TIMEOUT, Session::open(stream, CALL_TIMEOUT)).await??)
}

/// Sends an envelope unchanged. Returns the signed response.
async fn send(keys: &AttackKeys, sealed: Vec<u8>) -> Result<Vec<u8>> {
    let mut session = open_session(keys).await?;
    Ok(tokio::time::timeout(CALL_TIMEOUT, session.call(sealed)).await??)
}
