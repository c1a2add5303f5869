//! Requests to the Hugging Face hub, or to the mirror in `HF_ENDPOINT`.

use std::io::{Read, Write};
use std::time::Duration;

use sha2::{Digest, Sha256};
use verdict_engines::NeuralError;
use verdict_outbound::{Authorities, Call, Client, ClientOptions, Method, Proxy, Response};

use super::{home_folder, is_plain, is_set, path_variable, variable};
use crate::output::Output;
use crate::{Failure, data, error_text};

const ENDPOINT: &str = "https://huggingface.co";
/// Timeout of a connection and of each read in seconds, unless `HF_HUB_DOWNLOAD_TIMEOUT` sets it.
const TIMEOUT_SECONDS: u32 = 30;
/// Timeout of a whole file.
const FILE_TIMEOUT: Duration = Duration::from_secs(6 * 3_600);
const REDIRECTS_MAX: u32 = 5;
/// Size from which a download gets a line in the log.
const REPORTED_BYTES_MIN: u64 = 1 << 20;

/// Cause of a failed download.
pub enum HubError {
    /// The hub gave no response, or is out of order. The cache may replace it.
    Unreachable(String),
    Failed(String),
    /// The configuration shows that the import would refuse the weights.
    Unsupported(NeuralError),
}

/// Response to a request for a file.
pub enum Lookup {
    Found(RemoteFile),
    /// The hub names the commit that lacks the file. A mirror that does not may get the file later.
    Absent {
        is_final: bool,
    },
}

/// A file of one commit.
pub struct RemoteFile {
    name: String,
    pub commit: String,
    /// Hash of the content: SHA-256 for a large file, and Git's for a small one.
    pub etag: String,
    size: Option<u64>,
}

/// Client for the files of one model.
pub struct HubClient {
    client: Client,
    endpoint: String,
    model: String,
    token: Option<String>,
}

impl HubClient {
    pub fn new(model: &str) -> Result<Self, Failure> {
        let seconds = variable("HF_HUB_DOWNLOAD_TIMEOUT").and_then(|it| it.parse().ok());
        let timeout = Some(Duration::from_secs(seconds.unwrap_or(TIMEOUT_SECONDS).into()));
        let ca_file = ["SSL_CERT_FILE", "REQUESTS_CA_BUNDLE"].into_iter().find_map(path_variable);
        let pem = ca_file.map(|path| data::read_bytes(&path)).transpose()?;
        let client = Client::new(&ClientOptions {
            connect_timeout: timeout,
            read_timeout: timeout,
            proxy: Proxy::from_environment(),
            authorities: pem.as_deref().map(Authorities::from_pem),
            // Large files come from other hosts, which do not get the token.
            redirects_max: REDIRECTS_MAX,
            user_agent: None,
            ..ClientOptions::within(FILE_TIMEOUT)
        });
        let endpoint = variable("HF_ENDPOINT").unwrap_or_else(|| ENDPOINT.to_owned());
        let endpoint = endpoint.trim_end_matches('/').to_owned();
        Ok(Self { client, endpoint, model: model.to_owned(), token: token() })
    }

    fn address(&self, revision: &str, file: &str) -> String {
        let Self { endpoint, model, .. } = self;
        format!("{endpoint}/{model}/resolve/{}/{file}", revision.replace('/', "%2F"))
    }

    /// Sends a request, and returns its response unless the hub refuses it or is out of order.
    fn send(&self, mut request: Call<'_>) -> Result<Response, HubError> {
        if let Some(token) = &self.token {
            request = request.header("Authorization", &format!("Bearer {token}"));
        }
        let endpoint = &self.endpoint;
        let response = request.header("Accept-Encoding", "identity").call().map_err(|error| {
            HubError::Unreachable(format!("no response from {endpoint} ({error})"))
        })?;
        let cause = format!("{endpoint} responded with {}", response.status());
        match response.status().as_u16() {
            200 | 300..=399 | 404 => Ok(response),
            401 | 403 => Err(HubError::Failed(format!(
                "{cause}: check the name, and set HF_TOKEN for a private or gated model"
            ))),
            429 | 500.. => Err(HubError::Unreachable(cause)),
            _ => Err(HubError::Failed(cause)),
        }
    }

    /// Returns the commit, hash and size of a file.
    pub fn describe(&self, revision: &str, file: &str) -> Result<Lookup, HubError> {
        let mut address = self.address(revision, file);
        for _ in 0..=REDIRECTS_MAX {
            let response =
                self.send(self.client.request(Method::HEAD, &address).without_redirects())?;
            let header = |name: &str| response.header(name);
            if response.status() == 404 {
                return Ok(Lookup::Absent { is_final: header("x-repo-commit").is_some() });
            }
            // A renamed model redirects within the hub. A redirect to a store has the headers itself.
            if let Some(path) = header("location").filter(|it| it.starts_with('/')) {
                let host: Vec<&str> = self.endpoint.split('/').take(3).collect();
                address = format!("{}{path}", host.join("/"));
                continue;
            }
            let etag = header("x-linked-etag").or(header("etag"));
            let etag = etag.map(|it| it.trim_start_matches("W/").trim_matches('"'));
            let named = header("x-repo-commit").zip(etag);
            let Some((commit, etag)) = named.filter(|(a, b)| is_plain(a) && is_plain(b)) else {
                break;
            };
            let own_size = header("content-length").filter(|_| response.status() == 200);
            let size = header("x-linked-size").or(own_size).and_then(|it| it.parse().ok());
            let [name, commit, etag] = [file, commit, etag].map(str::to_owned);
            return Ok(Lookup::Found(RemoteFile { name, commit, etag, size }));
        }
        let endpoint = &self.endpoint;
        Err(HubError::Failed(format!("{endpoint} names no commit of {file}: check HF_ENDPOINT")))
    }

    /// Writes the content of a file, and checks its size and its SHA-256 where the hub states them.
    pub fn download(
        &self,
        file: &RemoteFile,
        bytes_max: u64,
        target: &mut dyn Write,
        output: &Output,
    ) -> Result<(), HubError> {
        let RemoteFile { name, commit, etag, size } = file;
        let failed = |detail: String| HubError::Failed(format!("{name} {detail}"));
        let too_large = || failed(format!("has more than {bytes_max} bytes"));
        let stated = size.unwrap_or(0);
        if stated > bytes_max {
            return Err(too_large());
        }
        if stated >= REPORTED_BYTES_MIN {
            output.note(format!("Downloading {name} ({} MB).", stated / 1_000_000));
        }
        let response = self.send(self.client.get(&self.address(commit, name)))?;
        if response.status() != 200 {
            return Err(failed(format!("has the status {}", response.status())));
        }
        let bar = output.progress(stated, "downloading");
        let mut body = bar.wrap_read(response.into_reader()).take(bytes_max + 1);
        let (mut hash, mut length, mut buffer) = (Sha256::new(), 0, vec![0; 1 << 16]);
        let copied = loop {
            let part = match body.read(&mut buffer) {
                Ok(0) => break Ok(()),
                Ok(count) => &buffer[..count],
                Err(error) => break Err(error),
            };
            hash.update(part);
            length += part.len() as u64;
            if let Err(error) = target.write_all(part) {
                break Err(error);
            }
        };
        bar.finish_and_clear();
        copied.map_err(|error| failed(format!("is incomplete: {}", error_text::io(&error))))?;
        if length > bytes_max {
            return Err(too_large());
        }
        let has_other_hash = etag.len() == 64 && hex::encode(hash.finalize()) != *etag;
        if has_other_hash || size.is_some_and(|size| size != length) {
            return Err(failed("has another size or hash than the hub states: try again".into()));
        }
        Ok(())
    }
}

/// Returns the token of the variables, or the one that `hf auth login` stored.
fn token() -> Option<String> {
    if is_set("HF_HUB_DISABLE_IMPLICIT_TOKEN") {
        return None;
    }
    let stored = || {
        let path = path_variable("HF_TOKEN_PATH").or_else(|| Some(home_folder()?.join("token")))?;
        std::fs::read_to_string(path).ok()
    };
    let token =
        variable("HF_TOKEN").or_else(|| variable("HUGGING_FACE_HUB_TOKEN")).or_else(stored)?;
    Some(token.trim().to_owned()).filter(|token| !token.is_empty())
}
