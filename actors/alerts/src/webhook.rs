//! One target of alerts, and one attempt to deliver to it.
//!
//! The path of a URL can be a secret. So no error here repeats a URL or a text of the HTTP client.

use std::collections::BTreeSet;
use std::time::{Duration, UNIX_EPOCH};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use parking_lot::Mutex;
use ring::hmac;
use serde_json::Value as Json;
use verdict_config::settings::{
    AlertFormat, AlertTarget, AlertsSettings, SecretText, WebhookEvent,
};
use verdict_config::{Code, Fault, TimestampMs};
use verdict_outbound::{
    AllowList, Authorities, CallError, Cause, Client, ClientCertificate, ClientOptions, Proxy,
    Response, Uri, read_secret,
};

use crate::alert::{Notification, Sender};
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
    allowed: AllowList,
    url: Uri,
    keys: Vec<hmac::Key>,
    routing_key: String,
    client: Client,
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
        let allowed = AllowList::new("alerts", &settings.allow_hosts, &settings.allow_networks)?;
        let targets = settings.targets.iter().enumerate().map(|(position, target)| {
            Self::open(target, settings, allowed.clone())
                .map_err(|fault| fault.under(&format!("alerts.targets[{position}]")))
        });
        targets.collect()
    }

    fn open(
        target: &AlertTarget,
        settings: &AlertsSettings,
        allowed: AllowList,
    ) -> Result<Self, Fault> {
        let url = allowed.parse_url("url", &read_secret("url", &target.url)?)?;
        let client = Client::new(&ClientOptions {
            proxy: Proxy::read("proxy", target.proxy.as_ref())?,
            authorities: Authorities::read("ca_file", target.ca_file.as_deref())?,
            certificate: ClientCertificate::read(
                "cert_file",
                target.cert_file.as_deref(),
                target.key_file.as_deref(),
            )?,
            only_to: Some(url.clone()),
            keeps_connections: false,
            ..ClientOptions::within(Duration::from_millis(settings.timeout_ms))
        });
        let routing_key = target.routing_key.as_ref().map(|key| read_secret("routing_key", key));
        Ok(Self {
            target: target.clone(),
            settings: settings.clone(),
            allowed,
            url: url.url().clone(),
            keys: target.secret.as_ref().map(read_keys).transpose()?.unwrap_or_default(),
            gone: Mutex::default(),
            routing_key: routing_key.transpose()?.unwrap_or_default(),
            client,
        })
    }

    /// Returns the name of the target.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.target.name
    }

    /// Returns whether the target gets alerts, and so no events.
    #[must_use]
    pub fn gets_alerts(&self) -> bool {
        self.target.events.is_empty() && self.target.queues.is_empty()
    }

    /// Returns the events that the target names. With only `queues` it names none, and gets
    /// resolutions.
    #[must_use]
    pub const fn events(&self) -> &BTreeSet<WebhookEvent> {
        &self.target.events
    }

    /// Returns the only flows whose events the target gets; all if empty.
    #[must_use]
    pub fn flows(&self) -> &[String] {
        &self.target.flows
    }

    /// Returns whether the target gets the events of a flow.
    #[must_use]
    pub fn has_flow(&self, flow: &str) -> bool {
        self.flows().is_empty() || self.flows().iter().any(|name| name == flow)
    }

    /// Returns whether the target gets the cases of a queue.
    #[must_use]
    pub fn has_queue(&self, queue: &str) -> bool {
        self.target.queues.is_empty() || self.target.queues.iter().any(|name| name == queue)
    }

    /// Returns whether the target gets only the alerts that page.
    #[must_use]
    pub const fn is_pager(&self) -> bool {
        self.target.page_only
    }

    /// Returns whether a notification is urgent enough for the target.
    #[must_use]
    pub fn accepts(&self, notification: &Notification) -> bool {
        notification.alert.severity >= self.target.severity_min
            && (notification.page || !self.is_pager())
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
        let is_test = notification.sequence == 0;
        if is_test && let Err(fault) = self.reopen() {
            let detail =
                format!("a replaced file is invalid, so that of the start applies: {fault}");
            return Err(DeliveryError { detail, is_rejection: false, retry_after: None });
        }
        self.attempt(&notification.id(sender.cluster_id), body, is_test, now)
    }

    /// Sends another event once, in the same way. It is sent also after status 410.
    ///
    /// # Errors
    /// Those of [`Self::send`].
    pub fn send_event(&self, id: &str, body: Json, now: TimestampMs) -> Result<(), DeliveryError> {
        self.attempt(id, |_| body, true, now)
    }

    /// Reads the files again, because a platform may have replaced them.
    fn reopen(&self) -> Result<Self, Fault> {
        Self::open(&self.target, &self.settings, self.allowed.clone()).inspect_err(|fault| {
            let name = self.name();
            tracing::warn!(name, %fault, "a webhook keeps its files of the start: correct the new one");
        })
    }

    fn attempt(
        &self,
        id: &str,
        body: impl FnOnce(&Self) -> Json,
        tries_gone: bool,
        now: TimestampMs,
    ) -> Result<(), DeliveryError> {
        let reopened = self.reopen();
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
        Err(refusal(status, response.retry_after(now)))
    }

    fn post(&self, id: &str, body: &Json, now: TimestampMs) -> Result<Response, CallError> {
        let (body, seconds) = (body.to_string(), now.seconds());
        let mut request = (self.client.post(&self.url.to_string()))
            .header("content-type", "application/json")
            .header("webhook-id", id)
            .header("webhook-timestamp", &seconds.to_string());
        let signed = format!("{id}.{seconds}.{body}");
        let sign = |key| format!("v1,{}", STANDARD.encode(hmac::sign(key, signed.as_bytes())));
        let signatures: Vec<String> = self.keys.iter().map(sign).collect();
        if !signatures.is_empty() {
            request = request.header("webhook-signature", &signatures.join(" "));
        }
        request.send(body.as_bytes())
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

fn describe(error: &CallError) -> String {
    const TLS: &str = "TLS failed: check the receiver's certificate and ca_file";
    match error.cause() {
        Cause::AddressRefused(address) => format!(
            "the address {address} is refused: use https and a public address, or add its network \
             to alerts.allow_networks"
        ),
        Cause::Io(error) if error.kind() == std::io::ErrorKind::InvalidData => TLS.to_owned(),
        Cause::Io(error) if error.raw_os_error().is_some() => {
            format!("the connection failed: {}", error.kind())
        }
        Cause::Io(_) => "the host cannot be resolved or reached".to_owned(),
        Cause::ProxyRefused => {
            "the proxy refused the connection: check its rules and its password".to_owned()
        }
        Cause::Timeout => "no response within alerts.timeout_ms".to_owned(),
        Cause::Tls => TLS.to_owned(),
        _ => "the host sent no valid HTTP response".to_owned(),
    }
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
        let message = format!("{form}; during a rotation, up to {KEYS_MAX} such keys");
        Fault::new(Code::SettingsInvalid, "secret", message)
    })
}
