//! One target of alerts, and one attempt to deliver to it.
//!
//! The path of a URL can be a secret. So no error here repeats a URL or a text of the HTTP client.

use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use ring::hmac;
use serde_json::Value as Json;
use ureq::http::{Response, Uri};
use ureq::unversioned::transport::DefaultConnector;
use verdict_config::settings::{AlertFormat, AlertTarget, AlertsSettings, SecretText};
use verdict_config::{Fault, TimestampMs};

use crate::address::{AddressRefused, CheckedResolver, Network};
use crate::alert::{Notification, Sender};
use crate::outbound::{invalid, read_authority, read_proxy, read_retry_after, read_secret};
use crate::template;

/// The most signing keys of a target.
const KEYS_MAX: usize = 4;
/// The status by which a receiver asks for no more webhooks.
const GONE: u16 = 410;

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
    keys: Vec<hmac::Key>,
    routing_key: String,
    agent: ureq::Agent,
    /// The URL whose last response had status 410.
    gone: Mutex<Option<Uri>>,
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
        let url = parse_url(&read_secret("url", &target.url)?, &settings.allow_hosts)?;
        let proxy = read_proxy("proxy", target.proxy.as_ref())?;
        let behind_proxy = proxy.is_some().then(|| url.clone());
        // A redirect would leave the allow-list.
        let mut config = ureq::Agent::config_builder()
            .proxy(proxy)
            .max_redirects(0)
            .max_idle_connections(0)
            .http_status_as_error(false)
            .user_agent("verdict")
            .timeout_global(Some(Duration::from_millis(settings.timeout_ms)));
        if let Some(file) = &target.ca_file {
            config = config.tls_config(read_authority("ca_file", file)?);
        }
        let routing_key = target.routing_key.as_ref().map(|key| read_secret("routing_key", key));
        let resolver = CheckedResolver { allowed: allowed.clone(), behind_proxy };
        Ok(Self {
            target: target.clone(),
            settings: settings.clone(),
            allowed,
            url,
            keys: target.secret.as_ref().map(read_keys).transpose()?.unwrap_or_default(),
            gone: Mutex::default(),
            routing_key: routing_key.transpose()?.unwrap_or_default(),
            agent: ureq::Agent::with_parts(config.build(), DefaultConnector::default(), resolver),
        })
    }

    /// Returns the name of the target.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.target.name
    }

    /// Returns the queues whose resolutions the target gets in place of alerts.
    #[must_use]
    pub fn queues(&self) -> &[String] {
        &self.target.queues
    }

    /// Returns whether a notification is severe enough for the target.
    #[must_use]
    pub fn accepts(&self, notification: &Notification) -> bool {
        notification.alert.severity >= self.target.severity_min
    }

    /// Sends a notification once, signed as version 1 of Standard Webhooks specifies. It blocks for
    /// at most `alerts.timeout_ms`, and never reads the body of the response.
    ///
    /// After status 410 it sends only tests, until one succeeds or the URL changes.
    ///
    /// # Errors
    /// The address is refused, there is no response, or its status is not 2xx.
    pub fn send(
        &self,
        notification: &Notification,
        sender: Sender<'_>,
        now: TimestampMs,
    ) -> Result<(), DeliveryError> {
        let body = |current: &Self| match current.target.format {
            AlertFormat::Json => template::plain(notification, sender.cluster_id),
            AlertFormat::Slack => template::slack(notification),
            AlertFormat::PagerDuty => {
                template::pagerduty(notification, sender, &current.routing_key)
            }
        };
        self.attempt(&notification.id(sender.cluster_id), body, notification.sequence == 0, now)
    }

    /// Sends another event once, in the same way. It is sent also after status 410.
    ///
    /// # Errors
    /// Those of [`Self::send`].
    pub fn send_event(&self, id: &str, body: Json, now: TimestampMs) -> Result<(), DeliveryError> {
        self.attempt(id, |_| body, true, now)
    }

    fn attempt(
        &self,
        id: &str,
        body: impl FnOnce(&Self) -> Json,
        tries_gone: bool,
        now: TimestampMs,
    ) -> Result<(), DeliveryError> {
        // A platform may have replaced the files. If they are invalid, those of the start apply.
        let reopened = Self::open(&self.target, &self.settings, self.allowed.clone());
        let current = reopened.as_ref().unwrap_or(self);
        if !tries_gone && self.gone.lock().as_ref() == Some(&current.url) {
            return Err(refusal(GONE, None));
        }
        let response = current.post(id, &body(current), now).map_err(|error| DeliveryError {
            detail: describe(&error),
            is_rejection: false,
            retry_after: None,
        })?;
        let status = response.status().as_u16();
        *self.gone.lock() = (status == GONE).then(|| current.url.clone());
        if response.status().is_success() {
            return Ok(());
        }
        let now = UNIX_EPOCH + Duration::from_millis(now.0.try_into().unwrap_or(0));
        Err(refusal(status, read_retry_after(response.headers(), now)))
    }

    fn post(
        &self,
        id: &str,
        body: &Json,
        now: TimestampMs,
    ) -> Result<Response<ureq::Body>, ureq::Error> {
        let (body, seconds) = (body.to_string(), now.seconds());
        let mut request = (self.agent.post(&self.url))
            .content_type("application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", seconds);
        let signed = format!("{id}.{seconds}.{body}");
        let sign = |key| format!("v1,{}", STANDARD.encode(hmac::sign(key, signed.as_bytes())));
        let signatures: Vec<String> = self.keys.iter().map(sign).collect();
        if !signatures.is_empty() {
            request = request.header("webhook-signature", signatures.join(" "));
        }
        request.send(&body)
    }
}

fn refusal(status: u16, retry_after: Option<Duration>) -> DeliveryError {
    let detail = match status {
        300..=399 => format!("the receiver redirects with status {status}: set the final URL"),
        GONE => "the receiver is gone (status 410) and gets no more alerts: change its URL, or \
                 repair it and run `verdict admin alerts test` on the leader"
            .to_owned(),
        _ => format!("the receiver responded with status {status}"),
    };
    DeliveryError { detail, is_rejection: matches!(status, 400 | GONE | 413 | 422), retry_after }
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
        ureq::Error::ConnectProxyFailed(_) => {
            "the proxy refused the connection: check its rules and its password".to_owned()
        }
        ureq::Error::Timeout(_) => "no response within alerts.timeout_ms".to_owned(),
        ureq::Error::Tls(_) | ureq::Error::Rustls(_) => TLS.to_owned(),
        _ => "the host sent no valid HTTP response".to_owned(),
    }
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

fn read_keys(secret: &SecretText) -> Result<Vec<hmac::Key>, Fault> {
    let parse = |text: &str| {
        let bytes = STANDARD.decode(text.strip_prefix("whsec_")?).ok()?;
        (24..=64).contains(&bytes.len()).then(|| hmac::Key::new(hmac::HMAC_SHA256, &bytes))
    };
    let keys: Option<Vec<_>> =
        read_secret("secret", secret)?.split_whitespace().map(parse).collect();
    keys.filter(|keys| (1..=KEYS_MAX).contains(&keys.len())).ok_or_else(|| {
        let form = "write whsec_ and 24 to 64 random bytes in base64";
        invalid("secret", format!("{form}; during a rotation, up to {KEYS_MAX} such keys"))
    })
}
