//! The client for one other system, and one call by it.

use std::io::Read;
use std::time::Duration;

use ureq::config::RedirectAuthHeaders;
use ureq::http::{HeaderMap, Method, Request, request};
use ureq::tls::{RootCerts, TlsConfig};
use ureq::unversioned::transport::DefaultConnector;
use ureq::{Agent, AsSendBody, SendBody};

use crate::address::CheckedResolver;
use crate::allow_list::AllowedUrl;
use crate::certificate::ClientCertificate;
use crate::error::CallError;
use crate::files::{Authorities, Proxy};
use crate::response::Response;

/// The options of a client. Begin with [`Self::within`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClientOptions {
    /// The time for a whole call, from the look-up of the host to the end of the body.
    pub timeout: Duration,
    /// The time for a connection, with its TLS handshake.
    pub connect_timeout: Option<Duration>,
    /// The time for each read.
    pub read_timeout: Option<Duration>,
    /// The proxy for all calls.
    pub proxy: Option<Proxy>,
    /// The certificate authorities to trust. `None` means the public ones.
    pub authorities: Option<Authorities>,
    /// The certificate for a server that asks for one.
    pub certificate: Option<ClientCertificate>,
    /// The URL whose scheme, host and port all calls must have. Such a client connects only to
    /// allowed addresses, and follows no redirect.
    pub only_to: Option<AllowedUrl>,
    /// The most redirects of one call. `Authorization` follows only within the same host.
    pub redirects_max: u32,
    /// Whether a connection stays open for the next call.
    pub keeps_connections: bool,
    /// The header `User-Agent`. `None` names the HTTP library.
    pub user_agent: Option<&'static str>,
}

impl ClientOptions {
    /// Returns the options for direct calls that trust the public certificate authorities and
    /// follow no redirect.
    #[must_use]
    pub const fn within(timeout: Duration) -> Self {
        Self {
            timeout,
            connect_timeout: None,
            read_timeout: None,
            proxy: None,
            authorities: None,
            certificate: None,
            only_to: None,
            redirects_max: 0,
            keeps_connections: true,
            user_agent: Some("verdict"),
        }
    }
}

/// A blocking HTTP client. Clones share its open connections.
#[derive(Debug, Clone)]
pub struct Client {
    agent: Agent,
    only_to: Option<AllowedUrl>,
}

impl Client {
    /// Creates a client. It opens no connection.
    #[must_use]
    pub fn new(options: &ClientOptions) -> Self {
        // A redirect would leave the allow-list.
        let redirects_max = if options.only_to.is_some() { 0 } else { options.redirects_max };
        let mut config = Agent::config_builder()
            .http_status_as_error(false)
            .proxy(options.proxy.clone().map(|proxy| proxy.0))
            .max_redirects(redirects_max)
            .redirect_auth_headers(RedirectAuthHeaders::SameHost)
            .timeout_global(Some(options.timeout))
            .timeout_connect(options.connect_timeout)
            .timeout_per_read(options.read_timeout);

        let certificate = options.certificate.as_ref().and_then(ClientCertificate::to_client_cert);
        let mut tls = TlsConfig::builder().client_cert(certificate);
        if let Some(authorities) = &options.authorities {
            tls = tls.root_certs(RootCerts::from(authorities.to_certificates()));
        }
        config = config.tls_config(tls.build());

        if let Some(user_agent) = options.user_agent {
            config = config.user_agent(user_agent);
        }
        if !options.keeps_connections {
            config = config.max_idle_connections(0);
        }
        let agent = match &options.only_to {
            Some(target) => {
                let resolver = CheckedResolver {
                    allowed: target.networks.clone(),
                    behind_proxy: options.proxy.is_some().then(|| target.url.clone()),
                };
                Agent::with_parts(config.build(), DefaultConnector::default(), resolver)
            }
            None => config.build().new_agent(),
        };
        Self { agent, only_to: options.only_to.clone() }
    }

    /// Begins a call. An invalid URL or header fails when the call is sent.
    pub fn request(&self, method: Method, url: &str) -> Call<'_> {
        let request = Request::builder().method(method).uri(url);
        Call { client: self, request, timeout: None, follows_redirects: true }
    }

    /// Begins a call with the method `GET`.
    pub fn get(&self, url: &str) -> Call<'_> {
        self.request(Method::GET, url)
    }

    /// Begins a call with the method `POST`.
    pub fn post(&self, url: &str) -> Call<'_> {
        self.request(Method::POST, url)
    }
}

/// A request that is not yet sent. An error status is a [`Response`], not an error.
#[must_use]
pub struct Call<'a> {
    client: &'a Client,
    request: request::Builder,
    timeout: Option<Duration>,
    follows_redirects: bool,
}

impl Call<'_> {
    /// Adds a header.
    pub fn header(self, name: &str, value: &str) -> Self {
        Self { request: self.request.header(name, value), ..self }
    }

    /// Sets headers. They replace earlier ones with the same name.
    pub fn headers(mut self, headers: HeaderMap) -> Self {
        if let Some(own) = self.request.headers_mut() {
            own.extend(headers);
        }
        self
    }

    /// Replaces the client's timeout for this call.
    pub fn within(self, timeout: Duration) -> Self {
        Self { timeout: Some(timeout), ..self }
    }

    /// Makes a redirect the response of this call.
    pub fn without_redirects(self) -> Self {
        Self { follows_redirects: false, ..self }
    }

    /// Sends the request without a body.
    ///
    /// # Errors
    /// No response arrives.
    pub fn call(self) -> Result<Response, CallError> {
        self.run(SendBody::none())
    }

    /// Sends the request with a body.
    ///
    /// # Errors
    /// No response arrives.
    pub fn send(self, body: &[u8]) -> Result<Response, CallError> {
        self.run(body)
    }

    /// Sends the request with a stream: in chunks, unless it has the header `Content-Length`.
    ///
    /// # Errors
    /// The stream fails, or no response arrives.
    pub fn send_stream(self, body: &mut dyn Read) -> Result<Response, CallError> {
        self.run(SendBody::from_reader(body))
    }

    /// Sends the request with the fields of a form.
    ///
    /// # Errors
    /// No response arrives.
    pub fn send_form(self, fields: &[(&str, &str)]) -> Result<Response, CallError> {
        let body = form_urlencoded::Serializer::new(String::new()).extend_pairs(fields).finish();
        self.header("content-type", "application/x-www-form-urlencoded").send(body.as_bytes())
    }

    fn run(self, body: impl AsSendBody) -> Result<Response, CallError> {
        let Client { agent, only_to } = self.client;
        let mut request = self.request.body(body).map_err(|error| CallError(error.into()))?;
        if only_to.as_ref().is_some_and(|target| !target.has_origin_of(request.uri())) {
            return Err(CallError(ureq::Error::BadUri("the host is not allowed".to_owned())));
        }
        if let Some(timeout) = self.timeout {
            request = agent.configure_request(request).timeout_global(Some(timeout)).build();
        }
        if !self.follows_redirects {
            request = agent.configure_request(request).max_redirects(0).build();
        }
        agent.run(request).map(Response).map_err(CallError)
    }
}
