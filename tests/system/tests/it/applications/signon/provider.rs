//! An identity provider on loopback. A code is the nonce of its sign-on, so no browser is needed.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::Arc;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use parking_lot::Mutex;
use ring::signature::{Ed25519KeyPair, KeyPair};
use serde_json::{Value as Json, json};

/// What the provider does, and what it has got.
#[derive(Default)]
pub struct State {
    /// Further claims of the ID token.
    pub claims: Json,
    /// Further claims of the user info.
    pub info: Json,
    /// A path that fails, with the status and the body.
    pub failure: Option<(&'static str, u16, Json)>,
    /// The time that each request takes.
    pub delay: Duration,
    pub codes: Vec<String>,
}

#[derive(Clone)]
pub struct Provider {
    pub issuer: String,
    pub state: Arc<Mutex<State>>,
}

/// Returns a parameter of a query or a form, without decoding it.
pub fn parameter<'a>(query: &'a str, name: &str) -> &'a str {
    let mut pairs = query.split('&').filter_map(|pair| pair.split_once('='));
    pairs.find(|(found, _)| *found == name).expect("the parameter").1
}

fn merge(mut object: Json, further: &Json) -> Json {
    for (name, value) in further.as_object().into_iter().flatten() {
        object[name] = value.clone();
    }
    object
}

fn key_pair() -> Ed25519KeyPair {
    Ed25519KeyPair::from_seed_unchecked(&[1; 32]).unwrap()
}

/// Returns the path and the body of a request.
fn read_request(stream: &TcpStream) -> Option<(String, String)> {
    let mut reader = BufReader::new(stream);
    let lines = reader.by_ref().lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let length = head.iter().find_map(|line| line.strip_prefix("content-length: ")?.parse().ok());
    let mut body = String::new();
    reader.take(length.unwrap_or(0)).read_to_string(&mut body).ok()?;
    Some((head.first()?.split(' ').nth(1)?.to_owned(), body))
}

impl Provider {
    pub fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let issuer = format!("http://{}", listener.local_addr().unwrap());
        let provider = Self { issuer, state: Arc::default() };
        let serving = provider.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                let serving = serving.clone();
                std::thread::spawn(move || serving.serve(&stream));
            }
        });
        provider
    }

    fn serve(&self, mut stream: &TcpStream) {
        let Some((path, form)) = read_request(stream) else { return };
        let (status, body) = self.respond(&path, &form);
        let delay = self.state.lock().delay;
        std::thread::sleep(delay);
        let response = format!("HTTP/1.1 {status} Done\r\nconnection: close\r\n\r\n{body}");
        let _ = stream.write_all(response.as_bytes());
    }

    fn respond(&self, path: &str, form: &str) -> (u16, Json) {
        let mut state = self.state.lock();
        if let Some((failing, status, body)) = &state.failure
            && *failing == path
        {
            return (*status, body.clone());
        }
        let issuer = &self.issuer;
        let body = match path {
            "/token" => {
                let code = parameter(form, "code");
                state.codes.push(code.to_owned());
                json!({ "access_token": "a", "id_token": self.sign(code, &state.claims) })
            }
            "/keys" => {
                let public = URL_SAFE_NO_PAD.encode(key_pair().public_key());
                json!({ "keys": [{ "kty": "OKP", "crv": "Ed25519", "x": public }] })
            }
            "/info" => merge(json!({ "sub": "7" }), &state.info),
            _ => json!({
                "issuer": issuer,
                "authorization_endpoint": format!("{issuer}/start"),
                "token_endpoint": format!("{issuer}/token"),
                "jwks_uri": format!("{issuer}/keys"),
                "userinfo_endpoint": format!("{issuer}/info"),
                "end_session_endpoint": format!("{issuer}/leave"),
            }),
        };
        (200, body)
    }

    fn sign(&self, nonce: &str, further: &Json) -> String {
        let claims = json!({
            "iss": self.issuer, "aud": "verdict", "sub": "7", "nonce": nonce, "exp": 4_000_000_000_u64,
        });
        let parts = [json!({ "alg": "EdDSA" }), merge(claims, further)];
        let message = parts.map(|part| URL_SAFE_NO_PAD.encode(part.to_string())).join(".");
        format!("{message}.{}", URL_SAFE_NO_PAD.encode(key_pair().sign(message.as_bytes())))
    }
}
