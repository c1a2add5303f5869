//! Checks before a start: of the settings, and for signs that the node has lost its state.

use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use tokio::io::AsyncReadExt;
use tokio::net::TcpListener;
use tokio::time::timeout;
use verdict_alerts::Webhook;
use verdict_config::settings::Settings;
use verdict_config::{Code, Fault, Faults};
use verdict_consensus::peers::StoredIdentity;
use verdict_disk::state_files::{IDENTITY, RAFT_IDENTITY};
use verdict_journal::{files, note_if_copied, note_lost_events};

use super::{StartError, state_error};
use crate::membership::greeting::Peers;
use crate::membership::provided_certificates::ProvidedCertificatePaths;
use crate::membership::token::JoinToken;
use crate::secrets::{read_secret, read_text};

/// Time for which a node waits for calls of members before it founds a cluster. Members call a node
/// that is away at least once a second, and two of them on one machine much more often.
const CALL_WAIT: Duration = Duration::from_secs(2);
const CALL_WAIT_ON_LOOPBACK: Duration = Duration::from_millis(500);
/// Timeout and maximum length of a caller's first TLS message.
const HELLO_TIMEOUT: Duration = Duration::from_millis(200);
const HELLO_BYTES_MAX: usize = 4 << 10;

/// Returns whether the state folder belongs to a member. An unreadable identity stops the start
/// later, with its own error.
pub(super) fn has_identity(settings: &Settings) -> bool {
    let stored = StoredIdentity::load(&Path::new(&settings.node.data_dir).join("identity"));
    stored.map_or(true, |stored| stored.is_some_and(|identity| identity.node_id != 0))
}

/// Stops a node that has a log and no identity. It would join as a new member, begin to replace its
/// former self, and then fail to open that log.
pub(super) fn refuse_orphaned_log(data_dir: &Path) -> Result<(), StartError> {
    if !RAFT_IDENTITY.path(&data_dir.join(RAFT_IDENTITY.folder)).exists() {
        return Ok(());
    }

    let path = IDENTITY.path(&data_dir.join(IDENTITY.folder));
    let cause = format!("{} is missing, but the folder has the log of a member", path.display());
    Err(essential_file_error(&cause))
}

/// Returns the error for a file of the log or the identity. Moving only that file away never helps.
pub(super) fn essential_file_error(cause: &dyn std::fmt::Display) -> StartError {
    let message = format!(
        "{cause}. Put the intact file back, or move the whole state folder away. Then a member can \
         join again as its own replacement, and a single node needs `verdict restore`."
    );
    StartError::State { code: Code::StateDamaged, message }
}

/// Returns the faults that [`open`](super::open) would find in the settings and their files. It
/// blocks.
#[must_use]
pub fn check_settings(settings: &Settings) -> Faults {
    let mut faults = Faults::from_iter(Webhook::open_all(&settings.alerts).err());
    let provided = ProvidedCertificatePaths::from_settings(&settings.cluster);
    if let Some(Err(error)) = provided.map(|files| files.load(verdict_supervision::clock::now())) {
        faults.push(Fault::new(error.code, "cluster.tls_certificate", error.detail));
    }
    faults.extend(Peers::open(&settings.cluster).err());
    faults.extend(check_secrets(settings));
    if !settings.cluster.join.is_empty() && !has_identity(settings) {
        faults.extend(check_token(&settings.cluster.join).err());
    }
    faults
}

/// Returns the faults of the secrets that a node reads only after it has joined. It blocks.
pub(super) fn check_secrets(settings: &Settings) -> Faults {
    let keys = settings.keys.iter().enumerate();
    let keys = keys.map(|(position, key)| (format!("keys[{position}].key"), &key.key));
    let others = [
        ("admin.first_key".to_owned(), &settings.admin.first_key),
        ("http.metrics_key".to_owned(), &settings.http.metrics_key),
    ];
    let secrets = keys.chain(others);
    secrets
        .filter_map(|(path, secret)| read_secret(&path, secret.as_ref()?.expose()).err())
        .collect()
}

fn check_token(join: &str) -> Result<(), Fault> {
    let token = JoinToken::parse(&read_text("cluster.join", join)?);
    let message = "it is no token: copy the one from `verdict admin members token` whole";
    let invalid = || Fault::new(Code::SettingsInvalid, "cluster.join", message);
    token.and_then(|token| token.authorities_der()).map(drop).ok_or_else(invalid)
}

/// Checks that a node which would found a cluster has no sign of an earlier one. A first node that
/// has lost its disk would otherwise serve an empty catalogue beside its cluster.
///
/// # Errors
/// The first operator's key file is of a cluster, or members call this node.
pub async fn require_no_other_cluster(
    settings: &Settings,
    http: SocketAddr,
) -> Result<(), StartError> {
    let cluster = &settings.cluster;
    if !cluster.join.is_empty() || !cluster.peers.is_empty() || has_identity(settings) {
        return Ok(());
    }
    let refuse = |sign: String, to_found: &str| StartError::State {
        code: Code::MembershipRefused,
        message: format!(
            "{} has no state, but {sign}, so this node founds no cluster. Mount the node's state \
             folder. If that is lost, run `verdict admin members replace NODE` and set cluster.join \
             to its token, or run `verdict restore`. To found a new cluster, {to_found}.",
            settings.node.data_dir
        ),
    };
    if let Some(sign) = key_file_sign(settings) {
        return Err(refuse(sign, "move the key file away"));
    }
    let address = settings.cluster.peer_address(http).filter(|address| address.port() != 0);
    let Some(address) = address else { return Ok(()) };
    let wait = if address.ip().is_loopback() { CALL_WAIT_ON_LOOPBACK } else { CALL_WAIT };
    match timeout(wait, wait_for_member(address)).await {
        Ok(Some(sign)) => Err(refuse(sign, "stop that member or set another cluster.peer_address")),
        Ok(None) | Err(_) => Ok(()),
    }
}

/// Says which cluster the first operator's key file names, whatever the file's mode.
pub(super) fn key_file_sign(settings: &Settings) -> Option<String> {
    let path = &settings.admin.first_key_file;
    let file: serde_json::Value = serde_json::from_slice(&std::fs::read(path).ok()?).ok()?;
    let cluster_id = file["cluster_id"].as_str().filter(|id| !id.is_empty())?;
    Some(format!("{path} is an operator's key of the cluster {cluster_id}"))
}

/// Waits until a caller asks for a node of a cluster by name, and describes the call.
async fn wait_for_member(address: SocketAddr) -> Option<String> {
    let listener = TcpListener::bind(address).await.ok()?;
    loop {
        let (mut stream, from) = listener.accept().await.ok()?;
        let mut hello = Vec::with_capacity(HELLO_BYTES_MAX);
        if let Ok(Ok(_)) = timeout(HELLO_TIMEOUT, stream.read_buf(&mut hello)).await
            && let Some(name) = called_node(&String::from_utf8_lossy(&hello))
        {
            return Some(format!("a member at {} calls it as {name:?}", from.ip()));
        }
    }
}

/// Returns `node-ID.CLUSTER` from the server name of a TLS hello, which is not encrypted.
fn called_node(hello: &str) -> Option<&str> {
    let (before, _) = hello.split_once(".verdict.internal")?;
    Some(&before[before.rfind("node-")?..])
}

/// Creates the journal's folder before the identity. So a node that has run and has no such folder
/// has lost its records.
pub(super) fn prepare_journal(data_dir: &Path, has_run: bool) -> Result<(), StartError> {
    let folder = data_dir.join("journal");
    let is_lost = has_run && !folder.exists();
    let prepared = if is_lost { note_lost_events(&folder) } else { files::make_folder(&folder) };
    prepared
        .and_then(|()| note_if_copied(&folder))
        .map_err(|error| state_error(error.code(), &error))
}
