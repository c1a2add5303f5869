//! Requests to the identity provider. They block.
//!
//! Nothing is cached. Sign-ons are rare, and so a retired key or a moved endpoint counts at once.

pub(crate) mod claims;
mod token;

use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::{STANDARD, URL_SAFE_NO_PAD};
use serde_json::Value as Json;
use tokio::sync::Semaphore;
use verdict_api::{FinishSignOn, SignOnBegun, percent_encode};
use verdict_cluster::ClusterError;
use verdict_cluster::keys::digest;
use verdict_config::settings::{SignOnSettings, is_private_url};
use verdict_config::{Code, Fault};
use verdict_outbound::{
    Authorities, CallError, Client, ClientOptions, Proxy, Response, read_secret,
};

use self::claims::claim;

/// The time of one request. A sign-on makes up to four, and another node waits five seconds for it.
const TIMEOUT: Duration = Duration::from_secs(4);
const RESPONSE_BYTES_MAX: u64 = 1 << 20;
const SIGN_ONS_MAX: usize = 16;

type Sent = Result<Response, CallError>;

/// The provider of the settings.
pub struct Provider {
    pub(crate) settings: SignOnSettings,
    pub(crate) requests: Arc<Semaphore>,
    client: Client,
}

pub(crate) fn refused(detail: impl Into<String>) -> ClusterError {
    ClusterError::new(Code::SignOnRefused, detail, false)
}

fn unusable(detail: String) -> ClusterError {
    ClusterError::new(Code::ProviderUnreachable, detail, true)
}

/// Returns the status and the JSON of a response.
fn read(what: &str, sent: Sent) -> Result<(u16, Json), ClusterError> {
    let failed =
        |error: CallError| unusable(format!("The provider's {what} cannot be read: {error}."));
    let mut response = sent.map_err(failed)?;
    let bytes = response.read(RESPONSE_BYTES_MAX).map_err(failed)?;
    Ok((response.status().as_u16(), serde_json::from_slice(&bytes).unwrap_or_default()))
}

fn read_document(what: &str, sent: Sent) -> Result<Json, ClusterError> {
    match read(what, sent)? {
        (200, document) if document.is_object() => Ok(document),
        (status, _) => Err(unusable(format!(
            "The provider's {what} is no JSON with the status 200, but has {status}."
        ))),
    }
}

fn endpoint<'a>(discovery: &'a Json, name: &str) -> Result<&'a str, ClusterError> {
    let url = discovery[name].as_str().filter(|url| is_private_url(url));
    url.ok_or_else(|| unusable(format!("The provider names no {name} with https://.")))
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
        let provider = Self { settings: settings.clone(), requests, client };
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
        let discovery = read_document("configuration", self.client.get(&url).call())?;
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
        let query =
            parameters.map(|(name, value)| format!("{name}={}", percent_encode(value))).join("&");
        let discovery = self.discover()?;
        let start = endpoint(&discovery, "authorization_endpoint")?;
        let url = format!("{start}{}{query}", if start.contains('?') { '&' } else { '?' });
        Ok(SignOnBegun { url, state, verifier })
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
        match read("token", post.send_form(&form))? {
            (200, tokens) => Ok(tokens),
            (400..500, error) => Err(refused(format!(
                "The provider refuses the code: {:.80}.",
                error["error"].to_string()
            ))),
            (status, _) => {
                Err(unusable(format!("The provider responds with the status {status}.")))
            }
        }
    }

    /// Exchanges a code for the checked claims about its person.
    pub(crate) fn redeem(&self, request: &FinishSignOn) -> Result<Json, ClusterError> {
        let (discovery, settings) = (self.discover()?, &self.settings);
        let tokens = self.request_tokens(&discovery, request)?;
        let keys = read_document(
            "list of keys",
            self.client.get(endpoint(&discovery, "jwks_uri")?).call(),
        )?;
        let id_token = tokens["id_token"].as_str().unwrap_or_default();
        let claims = token::verify(id_token, &keys, settings, &nonce_of(&request.verifier));
        let claims =
            claims.map_err(|fault| refused(format!("The provider's ID token {fault}.")))?;
        // With the code flow, the standard puts the claims of scopes at this endpoint only.
        let is_whole = [&settings.name_claim, &settings.groups_claim]
            .iter()
            .all(|it| !claim(&claims, it).is_null());
        let access = tokens["access_token"].as_str().filter(|_| !is_whole);
        let Some((url, access)) = endpoint(&discovery, "userinfo_endpoint").ok().zip(access) else {
            return Ok(claims);
        };
        let asking = self.client.get(url).header("authorization", &format!("Bearer {access}"));
        let mut all = read_document("user info", asking.call())?;
        if all["sub"] != claims["sub"] {
            return Err(refused(
                "The provider's user info is of another person than its ID token.",
            ));
        }
        claims
            .as_object()
            .into_iter()
            .flatten()
            .for_each(|(name, value)| all[name] = value.clone());
        Ok(all)
    }
}
