//! Requests to the identity provider. They block.
//!
//! Nothing is cached. Sign-ons are rare, and so a retired key or a moved endpoint counts at once.

pub(crate) mod claims;
mod errors;
pub(crate) mod redemptions;
mod token;

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::Value as Json;
use tokio::sync::Semaphore;
use verdict_api::{FinishSignOn, SignOnBegun};
use verdict_cluster::ClusterError;
use verdict_cluster::keys::digest;
use verdict_config::encoding::percent_encode;
use verdict_config::settings::{SignOnSettings, is_private_url};
use verdict_config::{Code, Fault};
use verdict_outbound::{
    Authorities, CallError, Client, ClientOptions, Proxy, Response, read_secret,
};

use self::claims::{claim, describe_missing};
use self::errors::unusable;
pub(crate) use self::errors::{quote, refused};
use self::redemptions::Redemptions;

/// The time of one request. A sign-on makes up to four.
const TIMEOUT: Duration = Duration::from_secs(4);
const RESPONSE_BYTES_MAX: u64 = 1 << 20;
const SIGN_ONS_MAX: usize = 16;

type Sent = Result<Response, CallError>;

/// The provider of the settings.
pub struct Provider {
    pub(crate) settings: SignOnSettings,
    pub(crate) requests: Arc<Semaphore>,
    pub(crate) redemptions: parking_lot::Mutex<Redemptions>,
    /// Held while the leader writes a session, so that two sign-ons do not end the same old one.
    pub(crate) writing: tokio::sync::Mutex<()>,
    client: Client,
}

/// What the provider gives for a code.
pub(crate) struct Redeemed {
    /// The checked claims about the person.
    pub claims: Json,
    pub id_token: String,
}

/// Returns the JSON of a response that succeeded. `refusal` makes the error for a status from 400 to 499.
fn read(what: &str, sent: Sent, refusal: fn(String) -> ClusterError) -> Result<Json, ClusterError> {
    let failed =
        |error: CallError| unusable(format!("The provider's {what} cannot be read: {error}."));
    let mut response = sent.map_err(failed)?;
    let bytes = response.read(RESPONSE_BYTES_MAX).map_err(failed)?;
    let body: Json = serde_json::from_slice(&bytes).unwrap_or_default();
    let status = response.status().as_u16();
    if status == 200 && body.is_object() && body["error"].is_null() {
        return Ok(body);
    }
    let cause = errors::describe(status, &body, response.header("www-authenticate"));
    let detail = format!("The provider sends no {what}, but {cause}.");
    Err(if (400..500).contains(&status) { refusal(detail) } else { unusable(detail) })
}

fn endpoint<'a>(discovery: &'a Json, name: &str) -> Result<&'a str, ClusterError> {
    let url = discovery[name].as_str().filter(|url| is_private_url(url));
    url.ok_or_else(|| unusable(format!("The provider names no {name} with https://.")))
}

fn with_query(endpoint: &str, parameters: &[(&str, &str)]) -> String {
    let pairs: Vec<_> = parameters
        .iter()
        .map(|(name, value)| format!("{name}={}", percent_encode(value)))
        .collect();
    let separator = if endpoint.contains('?') { '&' } else { '?' };
    format!("{endpoint}{separator}{}", pairs.join("&"))
}

/// Returns the nonce of a sign-on. It follows from the secret of PKCE, so no node keeps a state.
fn nonce_of(verifier: &str) -> String {
    URL_SAFE_NO_PAD.encode(digest(&format!("nonce {verifier}")))
}

impl Provider {
    /// Reads the files of the settings, and opens no connection. Returns `None` without an issuer.
    pub fn open(settings: &SignOnSettings) -> Result<Option<Arc<Self>>, Fault> {
        if settings.issuer.is_empty() {
            return Ok(None);
        }
        let client = Client::new(&ClientOptions {
            proxy: Proxy::read("sign_on.proxy", settings.proxy.as_ref())?,
            authorities: Authorities::read("sign_on.ca_file", settings.ca_file.as_deref())?,
            keeps_connections: false,
            ..ClientOptions::within(TIMEOUT)
        });
        let requests = Arc::new(Semaphore::new(SIGN_ONS_MAX));
        let provider = Self {
            settings: settings.clone(),
            requests,
            redemptions: parking_lot::Mutex::default(),
            writing: tokio::sync::Mutex::default(),
            client,
        };
        provider.secret().map(|_| Some(Arc::new(provider)))
    }

    /// Reads the client's secret at each use, because a platform may replace its file.
    fn secret(&self) -> Result<Option<String>, Fault> {
        self.settings
            .client_secret
            .as_ref()
            .map(|it| read_secret("sign_on.client_secret", it))
            .transpose()
    }

    fn discover(&self) -> Result<Json, ClusterError> {
        let issuer = &self.settings.issuer;
        let url = format!("{}/.well-known/openid-configuration", issuer.trim_end_matches('/'));
        let discovery = read("configuration", self.client.get(&url).call(), unusable)?;
        if discovery["issuer"] != *issuer {
            let named = &discovery["issuer"];
            return Err(unusable(format!(
                "The provider calls itself {named}: write that as sign_on.issuer."
            )));
        }
        Ok(discovery)
    }

    pub(crate) fn begin(&self, redirect_uri: &str) -> Result<SignOnBegun, ClusterError> {
        if !is_private_url(redirect_uri) {
            let detail = "`redirect_uri` needs https://, or http://127.0.0.1:PORT.";
            return Err(ClusterError::new(Code::RequestInvalid, detail, false));
        }
        let [state, verifier] =
            rand::random::<[[u8; 32]; 2]>().map(|it| URL_SAFE_NO_PAD.encode(it));
        let further = self.settings.scopes.iter().filter(|scope| *scope != "openid");
        let parameters = [
            ("response_type", "code"),
            ("client_id", &self.settings.client_id),
            ("redirect_uri", redirect_uri),
            ("scope", &further.fold("openid".to_owned(), |all, scope| all + " " + scope)),
            ("state", &state),
            ("nonce", &nonce_of(&verifier)),
            ("code_challenge", &URL_SAFE_NO_PAD.encode(digest(&verifier))),
            ("code_challenge_method", "S256"),
        ];
        let url = with_query(endpoint(&self.discover()?, "authorization_endpoint")?, &parameters);
        Ok(SignOnBegun { url, state, verifier })
    }

    /// Returns the address at which a browser ends its session at the provider, if there is one.
    pub(crate) fn find_sign_out_url(&self) -> Result<Option<String>, ClusterError> {
        let discovery = self.discover()?;
        let parameters = [("client_id", self.settings.client_id.as_str())];
        Ok(endpoint(&discovery, "end_session_endpoint").ok().map(|it| with_query(it, &parameters)))
    }

    fn request_tokens(
        &self,
        discovery: &Json,
        request: &FinishSignOn,
    ) -> Result<Json, ClusterError> {
        let (id, secret) =
            (&self.settings.client_id, self.secret().map_err(|it| unusable(it.message))?);
        let mut post = self.client.post(endpoint(discovery, "token_endpoint")?);
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", &request.code),
            ("redirect_uri", &request.redirect_uri),
            ("code_verifier", &request.verifier),
        ];
        let methods = discovery["token_endpoint_auth_methods_supported"].as_array();
        match &secret {
            Some(secret)
                if methods.is_none_or(|all| all.contains(&"client_secret_basic".into())) =>
            {
                let pair = format!("{}:{}", percent_encode(id), percent_encode(secret));
                post = post.header("authorization", &format!("Basic {}", STANDARD.encode(pair)));
            }
            Some(secret) => form.extend([("client_id", id.as_str()), ("client_secret", secret)]),
            None => form.push(("client_id", id)),
        }
        read("token", post.send_form(&form), refused)
    }

    /// Exchanges a code for an ID token, and checks it.
    pub(crate) fn redeem(&self, request: &FinishSignOn) -> Result<Redeemed, ClusterError> {
        let discovery = self.discover()?;
        let tokens = self.request_tokens(&discovery, request)?;
        let sent = self.client.get(endpoint(&discovery, "jwks_uri")?).call();
        let keys = read("list of keys", sent, unusable)?;
        let id_token = tokens["id_token"].as_str().unwrap_or_default().to_owned();
        let claims = token::verify(&id_token, &keys, &self.settings, &nonce_of(&request.verifier));
        let mut claims =
            claims.map_err(|fault| refused(format!("The provider's ID token {fault}.")))?;
        // With the code flow, the standard puts the claims of scopes in the user info only.
        let needed = [&self.settings.name_claim, &self.settings.groups_claim];
        if let Some(missing) = needed.into_iter().find(|name| claim(&claims, name).is_null())
            && let Ok(url) = endpoint(&discovery, "userinfo_endpoint")
            && let Some(access_token) = tokens["access_token"].as_str()
        {
            claims = self.add_user_info(&claims, url, access_token).map_err(|error| {
                let detail = format!("{error} {}", describe_missing(&claims, missing));
                ClusterError { detail, ..error }
            })?;
        }
        Ok(Redeemed { claims, id_token })
    }

    fn add_user_info(
        &self,
        claims: &Json,
        url: &str,
        access_token: &str,
    ) -> Result<Json, ClusterError> {
        let asking =
            self.client.get(url).header("authorization", &format!("Bearer {access_token}"));
        let mut all = read("user info", asking.call(), unusable)?;
        if all["sub"] != claims["sub"] {
            return Err(refused(
                "The provider's user info is of another person than its ID token.",
            ));
        }
        for (name, value) in claims.as_object().into_iter().flatten() {
            if !value.is_null() {
                all[name] = value.clone();
            }
        }
        Ok(all)
    }
}
