//! The credentials of a bucket: an access key, or short-lived ones for the token of a web identity.
//!
//! They come from the settings or the environment. The node asks no metadata service.

use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rusty_s3::Credentials;
use verdict_config::settings::{ArchiveSettings, SecretText};
use verdict_config::{Code, Fault, TimestampMs};
use verdict_outbound::{Client, Uri, read_file};
use verdict_supervision::clock::system_now;

use crate::failure::{Advice, Failure, TEXT_BYTES_MAX, element};

/// The life that the node asks for. Every role of AWS allows an hour.
const LIFE: Duration = Duration::from_secs(3_600);
/// The least time between two renewals, also if a wrong clock shows all credentials as expired.
const RENEWAL_PAUSE: Duration = Duration::from_secs(10);
const TOKEN_SETTING: &str = "archive.web_identity_token_file";
/// The codes by which stores refuse credentials that have expired.
const REFUSALS: [&str; 5] =
    ["AccessDenied", "ExpiredToken", "InvalidAccessKeyId", "InvalidToken", "InvalidTokenId"];

pub(crate) enum CredentialSource {
    Key(Credentials),
    /// A key of the settings. Each request reads its files, and takes the last key if that fails.
    Setting {
        key: SecretText,
        secret: SecretText,
        last: Mutex<Credentials>,
    },
    Identity(WebIdentity),
}

/// The exchange of a token for credentials, by the action `AssumeRoleWithWebIdentity` of STS.
pub(crate) struct WebIdentity {
    token_file: String,
    /// MinIO needs none if the token names a policy.
    role: Option<String>,
    endpoint: String,
    /// The last credentials, and the time for their renewal.
    cached: Mutex<Option<(Credentials, Instant)>>,
}

pub(crate) fn invalid(key: &str, message: impl Into<String>) -> Fault {
    Fault::new(Code::SettingsInvalid, format!("archive.{key}"), message.into())
}

fn read_secret(key: &str, secret: &SecretText) -> Result<String, Fault> {
    let text = verdict_outbound::read_secret(&format!("archive.{key}"), secret)?;
    if text.is_empty() { Err(invalid(key, "the value is empty")) } else { Ok(text) }
}

fn read_key(key: &SecretText, secret: &SecretText) -> Result<Credentials, Fault> {
    Ok(Credentials::new(read_secret("access_key", key)?, read_secret("secret_key", secret)?))
}

/// Returns a setting, or else the first of some environment variables that has a value.
pub(crate) fn setting_or(setting: &str, variables: &[&str]) -> Option<String> {
    let values = variables.iter().filter_map(|name| std::env::var(name).ok());
    std::iter::once(setting.to_owned()).chain(values).find(|value| !value.is_empty())
}

impl CredentialSource {
    /// Chooses the source: settings before the environment, and a key before a web identity.
    pub fn open(
        settings: &ArchiveSettings,
        store_endpoint: Option<&str>,
        region: &str,
    ) -> Result<Self, Fault> {
        if let (Some(key), Some(secret)) = (&settings.access_key, &settings.secret_key) {
            let last = Mutex::new(read_key(key, secret)?);
            return Ok(Self::Setting { key: key.clone(), secret: secret.clone(), last });
        }
        let token_file = &settings.web_identity_token_file;
        if let Some(credentials) = Credentials::from_env().filter(|_| token_file.is_empty()) {
            return Ok(Self::Key(credentials));
        }
        let Some(token_file) = setting_or(token_file, &["AWS_WEB_IDENTITY_TOKEN_FILE"]) else {
            let advice = "give access_key and secret_key, or web_identity_token_file, or set \
                AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY";
            return Err(invalid("access_key", advice));
        };
        read_file(TOKEN_SETTING, &token_file)?;
        let role = setting_or(&settings.role_arn, &["AWS_ROLE_ARN"]);
        let endpoint = setting_or(&settings.sts_endpoint, &["AWS_ENDPOINT_URL_STS"]);
        let endpoint = match endpoint.or_else(|| store_endpoint.map(str::to_owned)) {
            Some(endpoint) => endpoint,
            None if role.is_some() => format!("https://sts.{region}.amazonaws.com"),
            None => return Err(invalid("role_arn", "name the role that the token assumes")),
        };
        let is_http = |url: Uri| matches!(url.scheme_str(), Some("http" | "https"));
        if endpoint.contains('@') || !endpoint.parse::<Uri>().is_ok_and(is_http) {
            let advice = "write https://HOST:PORT or http://HOST:PORT, without a user name";
            return Err(invalid("sts_endpoint", advice));
        }
        Ok(Self::Identity(WebIdentity { token_file, role, endpoint, cached: Mutex::new(None) }))
    }

    /// Returns the credentials for a request.
    pub fn current(&self, client: &Client) -> Result<Credentials, Failure> {
        match self {
            Self::Key(credentials) => Ok(credentials.clone()),
            Self::Setting { key, secret, last } => {
                if let Ok(credentials) = read_key(key, secret) {
                    *last.lock() = credentials;
                }
                Ok(last.lock().clone())
            }
            Self::Identity(identity) => identity.current(client),
        }
    }

    /// Drops short-lived credentials that the store has refused with a code. Returns whether it did.
    pub fn drop_if_refused(&self, code: &str) -> bool {
        let Self::Identity(identity) = self else { return false };
        let is_refused = REFUSALS.contains(&code);
        if is_refused {
            *identity.cached.lock() = None;
        }
        is_refused
    }
}

impl WebIdentity {
    fn current(&self, client: &Client) -> Result<Credentials, Failure> {
        let cached = self.cached.lock().clone();
        let (credentials, pause) = match cached {
            Some((credentials, renewal)) if Instant::now() < renewal => return Ok(credentials),
            // The old ones have half of their life left, so they outlast a short failure of STS.
            Some((old, _)) => self.assume_role(client).unwrap_or((old, RENEWAL_PAUSE)),
            None => self.assume_role(client).map_err(|mut failure| {
                failure.text = format!("{} gives no credentials: {}", self.endpoint, failure.text);
                failure
            })?,
        };
        *self.cached.lock() = Some((credentials.clone(), Instant::now() + pause));
        Ok(credentials)
    }

    /// Returns new credentials, and the time until their renewal.
    fn assume_role(&self, client: &Client) -> Result<(Credentials, Duration), Failure> {
        // Kubernetes replaces the file before its token expires.
        let token = read_file(TOKEN_SETTING, &self.token_file);
        let token = token.map_err(|fault| Failure::lasting(fault.message))?;
        let seconds = LIFE.as_secs().to_string();
        let mut fields = vec![
            ("Action", "AssumeRoleWithWebIdentity"),
            ("Version", "2011-06-15"),
            ("RoleSessionName", "verdict"),
            ("DurationSeconds", seconds.as_str()),
            ("WebIdentityToken", token.trim()),
        ];
        fields.extend(self.role.as_deref().map(|role| ("RoleArn", role)));
        let mut response = client.post(&self.endpoint).send_form(&fields)?;
        if !response.status().is_success() {
            let advice: Advice =
                |_, _| "check the token, archive.role_arn and archive.sts_endpoint";
            return Err(Failure::of_response(response, &[token.trim()], advice));
        }
        let xml = response.read_text(TEXT_BYTES_MAX)?;
        let names = ["AccessKeyId", "SecretAccessKey", "SessionToken", "Expiration"];
        let [key, secret, session, expiration] = names.map(|name| element(&xml, name));
        if key.is_empty() || secret.is_empty() {
            return Err(Failure::lasting("no response of STS: check archive.sts_endpoint"));
        }
        let left_ms = TimestampMs::parse(&expiration).map_or(0, |at| at.0 - system_now().0);
        let left = Duration::from_millis(left_ms.max(0).unsigned_abs()).min(LIFE);
        Ok((Credentials::new_with_token(key, secret, session), (left / 2).max(RENEWAL_PAUSE)))
    }
}
