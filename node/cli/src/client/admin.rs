//! Client of the nodes' admin ports, with an operator's key.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use verdict_admin::{CallError, ClientOptions, DecryptedKey, KeyFile};
use verdict_api::{AUTHORITY, AuthorityStatus, RotationStep, RouteCall};

use super::{Client, Response, WrittenFile, faults_of, pieces};
use crate::advice::without_empty_advice;
use crate::output::Output;
use crate::{Failure, data};

/// After the removal of a voter: maximum time to wait until this key's file is renewed for the new
/// certificate authority, and the interval between checks.
const ROTATION_TIMEOUT: Duration = Duration::from_secs(30);
const ROTATION_POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Client of the nodes' admin ports.
pub struct AdminClient {
    runtime: tokio::runtime::Runtime,
    client: verdict_admin::Client,
    key: DecryptedKey,
    key_path: PathBuf,
    nodes: Vec<String>,
    /// Whether the client has already tried to renew the key file.
    renewed: bool,
}

impl Client for AdminClient {
    fn call(&mut self, request: &RouteCall) -> Result<Response, Failure> {
        let mut response = self.runtime.block_on(self.client.call(request));
        if self.client.is_outdated() && !self.renewed {
            self.renewed = true;
            match self.renew() {
                // No node has received the request, so it runs once.
                Ok(()) if matches!(response, Err(CallError::Unreachable(_))) => {
                    response = self.runtime.block_on(self.client.call(request));
                }
                Ok(()) => {}
                Err(error) => {
                    let path = self.key_path.display();
                    crate::output::write_err(&format!("{path} was not renewed: {error}"));
                }
            }
        }
        let response = response.map_err(to_failure)?;
        Ok(Response { node_id: Some(response.node_id), json: response.answer })
    }

    fn upload_model(
        &mut self,
        files: Vec<(String, PathBuf)>,
        output: &Output,
    ) -> Result<Response, Failure> {
        pieces::upload_model(self, &files, output)
    }

    fn download_backup(&mut self, file: File, output: &Output) -> Result<WrittenFile, Failure> {
        pieces::download_backup(self, file, output)
    }

    /// Waits until this key's file is renewed for the new certificate authority, after the removal
    /// of a voter has started a rotation. Prints a message if the rotation takes longer.
    fn follow_rotation(&mut self, output: &Output) {
        let deadline = Instant::now() + ROTATION_TIMEOUT;
        while Instant::now() < deadline {
            std::thread::sleep(ROTATION_POLL_INTERVAL);
            self.renewed = false;
            let Ok(response) = self.call(&AUTHORITY.call(&())) else { continue };
            let Ok(authority) = response.read::<AuthorityStatus>() else { continue };
            let follows = authority.next == RotationStep::Remove && !self.client.is_outdated();
            if authority.pending.is_none() || follows {
                return;
            }
        }
        output.print(
            "The CA whose key the removed node had is still being replaced: \
             `verdict admin authority show` shows how far it is.",
        );
    }
}

impl AdminClient {
    /// Creates a client with an operator's key. Without nodes, it uses those of the key file.
    pub(crate) fn open(
        key_path: PathBuf,
        nodes: Vec<String>,
        passphrase: &dyn Fn() -> Result<String, Failure>,
    ) -> Result<Self, Failure> {
        let file = KeyFile::load(&key_path).map_err(|error| Failure::new(error.to_string()))?;
        let passphrase = file.is_sealed().then(passphrase).transpose()?;
        let key = file.open(passphrase.as_deref());
        let key = key.map_err(|error| Failure::new(error.to_string()))?;
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .map_err(anyhow::Error::from)?;
        let client = runtime.block_on(verdict_admin::Client::new(
            &key,
            nodes.clone(),
            ClientOptions::default(),
        ));
        let client = client.map_err(to_failure)?;
        Ok(Self { runtime, client, key, key_path, nodes, renewed: false })
    }

    /// Renews the key file after a change of the cluster's certificate authority, with a new
    /// certificate and the trusted authorities.
    fn renew(&mut self) -> Result<(), CallError> {
        self.key.file = self.runtime.block_on(self.client.renew(&self.key))?;
        if let Err(error) = self.key.file.save(&self.key_path) {
            crate::output::write_err(&format!("the key is renewed for this command only: {error}"));
        }
        let client =
            verdict_admin::Client::new(&self.key, self.nodes.clone(), ClientOptions::default());
        self.client = self.runtime.block_on(client)?;
        Ok(())
    }
}

/// Reads a passphrase from the first line of a file.
pub fn read_passphrase(path: &Path) -> Result<String, Failure> {
    let text = std::fs::read_to_string(path)
        .map_err(|error| Failure::new(data::unreadable(path, &error)))?;
    Ok(text.lines().next().unwrap_or_default().to_owned())
}

/// Asks for a passphrase on the terminal without showing the input.
pub fn ask_passphrase(prompt: &str) -> Result<String, Failure> {
    rpassword::prompt_password(prompt).map_err(|error| {
        let reason = crate::error_text::io(&error);
        Failure::new(format!(
            "the passphrase cannot be read from the terminal: {reason}. Without a terminal, name a \
                 file with --passphrase-file"
        ))
    })
}

/// Advice for a key file whose certificate the cluster does not accept.
const RENEWAL_ADVICE: &str = "Have another operator run `verdict admin keys renew`, or restart a node with \
                     admin.first_key_file set to this file.";

fn to_failure(error: CallError) -> Failure {
    if let CallError::Refused(refusal) = &error {
        let faults = refusal.faults.iter().cloned().map(serde_json::from_value);
        let faults = faults_of(faults.filter_map(Result::ok).collect());
        if !faults.is_empty() {
            return Failure::Faults(faults);
        }
    }
    let code = error.code();
    Failure::new(match &error {
        CallError::Refused(_) => {
            let message = with_advice(&error.to_string(), code.advice());
            without_empty_advice(&message, code).to_owned()
        }
        CallError::Unreachable(detail) if detail.contains("authority is not trusted here") => {
            format!(
                "{code} {error}. The cluster's authority was changed since this key was used last. \
                 {RENEWAL_ADVICE}"
            )
        }
        CallError::Unreachable(detail) if detail.contains("certificate is for another name") => {
            format!(
                "{code} {error}. The key file is for another cluster, or for the one before a restore. \
                 {RENEWAL_ADVICE}"
            )
        }
        CallError::OtherProtocol(_) => format!("{code} {error}."),
        CallError::Unreachable(_) | CallError::Unknown(_) | CallError::Key(_) => {
            with_advice(&format!("{code} {error}"), code.advice())
        }
    })
}

/// Appends advice to a sentence, unless the node has already included it.
fn with_advice(sentence: &str, advice: &str) -> String {
    let sentence = sentence.trim_end_matches('.');
    if sentence.ends_with(advice.trim_end_matches('.')) {
        return format!("{sentence}.");
    }
    format!("{sentence}. {advice}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_of_outdated_key_files_include_renewal_advice() {
        for (error, expected) in
            [("NotValidForName", "another cluster"), ("UnknownIssuer", "changed")]
        {
            let reason = verdict_config::error_messages::plain_library_error(&error);
            let failed = to_failure(CallError::Unreachable(format!("127.0.0.1:7702: {reason}")));
            let Failure::Failed(text) = failed else { panic!("{error} has no text") };
            assert!(text.contains(expected) && text.contains("admin.first_key_file"), "{text}");
        }
    }

    #[test]
    fn advice_is_not_repeated() {
        assert_eq!(with_advice("It is late", "Go home."), "It is late. Go home.");
        assert_eq!(with_advice("It is late. Go home..", "Go home."), "It is late. Go home.");
    }
}
