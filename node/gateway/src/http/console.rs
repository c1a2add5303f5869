//! The files of the console at `/ui`. They hold no data, so they need no key.

use std::io::Write as _;
use std::sync::atomic::AtomicU8;
use std::sync::{Arc, OnceLock};

use axum::body::{Body, Bytes};
use axum::http::{Method, Request, Response, StatusCode, header};
use flate2::Compression;
use flate2::write::GzEncoder;
use parking_lot::Mutex;
use verdict_config::model::sha256_hex;

/// A page may load its own files and call its own node, and no text can become code.
const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

/// A token that signs in once, as a key. It has no `Debug`, because both are secrets.
#[derive(Clone)]
pub struct SignInOffer {
    /// The token.
    pub token: String,
    /// The API key.
    pub key: String,
}

/// The console of a node.
pub struct Console {
    files: Vec<File>,
    /// The token that signs in once, until it is used.
    pub sign_in: Mutex<Option<SignInOffer>>,
    /// The progress of the history that the demo generates.
    pub generated_percent: Option<Arc<AtomicU8>>,
}

struct File {
    name: &'static str,
    bytes: Bytes,
    /// The entity tag and the compressed bytes, from the first request on.
    prepared: OnceLock<(String, Option<Bytes>)>,
}

impl Console {
    /// Creates a console. `generated_percent` is the progress of a demo that generates its data.
    #[must_use]
    pub fn new(
        files: &[(&'static str, &'static str)],
        sign_in: Option<SignInOffer>,
        generated_percent: Option<Arc<AtomicU8>>,
    ) -> Self {
        let file = |name, bytes| File { name, bytes, prepared: OnceLock::new() };
        let mut served = Vec::new();
        for &(name, text) in files {
            served.push(file(name, Bytes::from_static(text.as_bytes())));
            if name == "index.html" {
                // Addresses are relative, for a path prefix. At `/ui` they begin one folder higher.
                served.push(file("", text.replace("\"./", "\"./ui/").into()));
            }
        }
        Self { files: served, sign_in: Mutex::new(sign_in), generated_percent }
    }

    /// Returns the response to a request for the console, or `None` for any other request.
    pub(super) fn respond(&self, request: &Request<Body>) -> Option<Response<Body>> {
        let name = match request.uri().path() {
            _ if !matches!(*request.method(), Method::GET | Method::HEAD) => return None,
            "/" => {
                let redirect = Response::builder().status(StatusCode::FOUND);
                return redirect.header(header::LOCATION, "ui").body(Body::empty()).ok();
            }
            "/ui" => "",
            "/ui/" => "index.html",
            path => path.strip_prefix("/ui/")?,
        };
        let file = self.files.iter().find(|file| file.name == name)?;
        let (tag, compressed) = file.prepared.get_or_init(|| {
            (format!("W/\"{:.16}\"", sha256_hex(&file.bytes)), compress(&file.bytes))
        });
        let media_type = match name.rsplit('.').next() {
            Some("js") => "text/javascript; charset=utf-8",
            Some("css") => "text/css; charset=utf-8",
            Some("svg") => "image/svg+xml",
            Some("txt") => "text/plain; charset=utf-8",
            _ => "text/html; charset=utf-8",
        };
        let response = Response::builder()
            .header(header::CONTENT_TYPE, media_type)
            .header(header::CONTENT_SECURITY_POLICY, POLICY)
            .header(header::X_CONTENT_TYPE_OPTIONS, "nosniff")
            .header(header::REFERRER_POLICY, "same-origin")
            .header(header::CACHE_CONTROL, "no-cache")
            .header(header::VARY, "Accept-Encoding")
            .header(header::ETAG, tag);
        let names = |name, part: &str| {
            let value = request.headers().get(name).and_then(|value| value.to_str().ok());
            value.is_some_and(|value| value.contains(part))
        };
        if names(header::IF_NONE_MATCH, tag) {
            return response.status(StatusCode::NOT_MODIFIED).body(Body::empty()).ok();
        }
        match compressed.clone().filter(|_| names(header::ACCEPT_ENCODING, "gzip")) {
            Some(bytes) => {
                response.header(header::CONTENT_ENCODING, "gzip").body(bytes.into()).ok()
            }
            None => response.body(file.bytes.clone().into()).ok(),
        }
    }
}

fn compress(bytes: &[u8]) -> Option<Bytes> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
    encoder.write_all(bytes).ok()?;
    encoder.finish().ok().map(Bytes::from)
}
