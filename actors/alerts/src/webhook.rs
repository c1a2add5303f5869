//! One target of alerts, and one attempt to deliver to it.
//!
//! The path of a URL can be a secret. So no error here repeats a URL or a text of the HTTP client.

use std::io::Read;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use ring::hmac;
use ureq::http::Uri;
use ureq::tls::{PemItem, RootCerts, TlsConfig, parse_pem};
use ureq::unversioned::transport::DefaultConnector;
use verdict_config::settings::{AlertFormat, AlertTarget, AlertsSettings, SecretText};
use verdict_config::{Code, Fault, TimestampMs};

use crate::address::{AddressRefused, CheckedResolver, Network};
use crate::alert::Notification;
use crate::template;

const FILE_BYTES_MAX: u64 = 1 << 20;

/// The failure of one attempt.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{detail}")]
pub struct DeliveryError {
    /// The cause, without secrets.
    pub detail: String,
    /// Whether the receiver rejected this body, so that a retry would only block later ones.
    pub is_rejection: bool,
    /// The pause that the receiver asked for.
    pub retry_after: Option<Duration>,
}

/// A checked target with its secrets.
pub struct Webhook {
    target: AlertTarget,
    settings: AlertsSettings,
    allowed: Vec<Network>,
    url: Uri,
    key: Option<hmac::Key>,
    routing_key: String,
    agent: ureq::Agent,
}

impl std::fmt::Debug for Webhook {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Webhook({})", self.target.name)
    }
}

impl Webhook {
    /// Reads the files of all targets and checks them. It blocks, but opens no connection.
    ///
    /// # Errors
    /// The first invalid setting, with its path.
    pub fn open_all(settings: &AlertsSettings) -> Result<Vec<Self>, Fault> {
        let networks = settings.allow_networks.iter().map(|text| {
            let message = format!("{text:?} is not a network such as 10.2.0.0/16");
            Network::parse(text).ok_or_else(|| invalid("alerts.allow_networks", message))
        });
        let allowed = networks.collect::<Result<Vec<_>, _>>()?;
        let targets = settings.targets.iter().enumerate().map(|(position, target)| {
            Self::open(target, settings, allowed.clone())
                .map_err(|fault| fault.under(&format!("alerts.targets[{position}]")))
        });
        targets.collect()
    }

    fn open(
        target: &AlertTarget,
        settings: &AlertsSettings,
        allowed: Vec<Network>,
    ) -> Result<Self, Fault> {
        // A proxy would resolve the host itself, and a redirect would leave the allow-list.
        let mut config = ureq::Agent::config_builder()
            .proxy(None)
            .max_redirects(0)
            .max_idle_connections(0)
            .http_status_as_error(false)
            .user_agent("verdict")
            .timeout_global(Some(Duration::from_millis(settings.timeout_ms)));
        if let Some(file) = &target.ca_file {
            let pem = read_file("ca_file", file)?;
            let certificates = parse_pem(pem.as_bytes()).filter_map(|item| match item {
                Ok(PemItem::Certificate(certificate)) => Some(certificate),
                _ => None,
            });
            let certificates: Vec<_> = certificates.collect();
            if certificates.is_empty() {
                return Err(invalid("ca_file", format!("{file} is not a certificate in PEM")));
            }
            let roots = RootCerts::from(certificates);
            config = config.tls_config(TlsConfig::builder().root_certs(roots).build());
        }
        let routing_key = target.routing_key.as_ref().map(|key| read_secret("routing_key", key));
        let resolver = CheckedResolver { allowed: allowed.clone() };
        Ok(Self {
            target: target.clone(),
            settings: settings.clone(),
            allowed,
            url: parse_url(&read_secret("url", &target.url)?, &settings.allow_hosts)?,
            key: target.secret.as_ref().map(read_key).transpose()?,
            routing_key: routing_key.transpose()?.unwrap_or_default(),
            agent: ureq::Agent::with_parts(config.build(), DefaultConnector::default(), resolver),
        })
    }

    /// Returns the name of the target.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.target.name
    }

    /// Returns whether a notification is severe enough for the target.
    #[must_use]
    pub fn accepts(&self, notification: &Notification) -> bool {
        notification.alert.severity >= self.target.severity_min
    }

    /// Sends a notification once, signed as version 1 of Standard Webhooks specifies. It blocks for
    /// at most `alerts.timeout_ms`, and never reads the body of the response.
    ///
    /// # Errors
    /// The address is refused, there is no response, or its status is not 2xx.
    pub fn send(
        &self,
        notification: &Notification,
        cluster_id: &str,
        now: TimestampMs,
    ) -> Result<(), DeliveryError> {
        // A platform may have replaced the files. If they are invalid, those of the start apply.
        let current = Self::open(&self.target, &self.settings, self.allowed.clone());
        current.as_ref().unwrap_or(self).post(notification, cluster_id, now)
    }

    fn post(
        &self,
        notification: &Notification,
        cluster_id: &str,
        now: TimestampMs,
    ) -> Result<(), DeliveryError> {
        let body = match self.target.format {
            AlertFormat::Json => template::plain(notification, cluster_id),
            AlertFormat::Slack => template::slack(notification),
            AlertFormat::PagerDuty => {
                template::pagerduty(notification, cluster_id, &self.routing_key)
            }
        };
        let (body, id, seconds) = (body.to_string(), notification.id(cluster_id), now.seconds());
        let mut request = (self.agent.post(&self.url))
            .content_type("application/json")
            .header("webhook-id", &id)
            .header("webhook-timestamp", seconds);
        if let Some(key) = &self.key {
            let tag = hmac::sign(key, format!("{id}.{seconds}.{body}").as_bytes());
            request = request.header("webhook-signature", format!("v1,{}", STANDARD.encode(tag)));
        }
        let response = request.send(&body).map_err(|error| DeliveryError {
            detail: describe(&error),
            is_rejection: false,
            retry_after: None,
        })?;
        let status = response.status().as_u16();
        let detail = match status {
            200..=299 => return Ok(()),
            300..=399 => format!("the receiver redirects with status {status}: set the final URL"),
            _ => format!("the receiver responded with status {status}"),
        };
        let pause = response.headers().get("retry-after");
        let pause = pause.and_then(|value| value.to_str().ok()?.parse().ok());
        let is_rejection = matches!(status, 400 | 413 | 422);
        Err(DeliveryError { detail, is_rejection, retry_after: pause.map(Duration::from_secs) })
    }
}

fn describe(error: &ureq::Error) -> String {
    const TLS: &str = "TLS failed: check the receiver's certificate and ca_file";
    match error {
        ureq::Error::Io(error) => match error.get_ref() {
            Some(inner) if inner.is::<AddressRefused>() => inner.to_string(),
            _ if error.kind() == std::io::ErrorKind::InvalidData => TLS.to_owned(),
            _ if error.raw_os_error().is_some() => {
                format!("the connection failed: {}", error.kind())
            }
            _ => "the host cannot be resolved or reached".to_owned(),
        },
        ureq::Error::Timeout(_) => "no response within alerts.timeout_ms".to_owned(),
        ureq::Error::Tls(_) | ureq::Error::Rustls(_) => TLS.to_owned(),
        _ => "the host sent no valid HTTP response".to_owned(),
    }
}

fn invalid(path: &str, message: impl Into<String>) -> Fault {
    Fault::new(Code::SettingsInvalid, path, message.into())
}

fn parse_url(text: &str, allow_hosts: &[String]) -> Result<Uri, Fault> {
    let url = text.parse::<Uri>().ok().filter(|url| {
        matches!(url.scheme_str(), Some("http" | "https"))
            && url.authority().is_some_and(|authority| !authority.as_str().contains('@'))
    });
    let url = url.ok_or_else(|| invalid("url", "write https://HOST/PATH, without a user name"))?;
    let host = url.host().unwrap_or_default();
    if !allow_hosts.iter().any(|allowed| allowed.eq_ignore_ascii_case(host)) {
        return Err(invalid("url", "the host is not allowed: add it to alerts.allow_hosts"));
    }
    Ok(url)
}

fn read_key(secret: &SecretText) -> Result<hmac::Key, Fault> {
    let text = read_secret("secret", secret)?;
    let bytes = text.strip_prefix("whsec_").and_then(|encoded| STANDARD.decode(encoded).ok());
    let bytes = bytes.filter(|bytes| (24..=64).contains(&bytes.len()));
    let key = bytes.map(|bytes| hmac::Key::new(hmac::HMAC_SHA256, &bytes));
    key.ok_or_else(|| invalid("secret", "write whsec_ and 24 to 64 random bytes in base64"))
}

fn read_secret(path: &str, secret: &SecretText) -> Result<String, Fault> {
    match secret.expose().strip_prefix("file:") {
        Some(file) => Ok(read_file(path, file)?.trim().to_owned()),
        None => Ok(secret.expose().to_owned()),
    }
}

fn read_file(path: &str, file: &str) -> Result<String, Fault> {
    let opened = std::fs::File::open(file);
    let text = opened.and_then(|opened| std::io::read_to_string(opened.take(FILE_BYTES_MAX)));
    text.map_err(|error| invalid(path, format!("{file} cannot be read: {}", error.kind())))
}
