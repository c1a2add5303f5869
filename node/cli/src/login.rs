//! The commands `login` and `logout`, and the files that keep their sessions.
//!
//! The provider sends the browser back to a port on this machine (RFC 8252, section 7.3).

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpListener;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use indexmap::IndexMap;
use serde_json::json;
use verdict_api::{self as api, BeginSignOn, FinishSignOn, SignOnBegun, SignedOn};
use verdict_config::encoding::percent_encode;
use verdict_disk::{Access, Durability, write_atomically};

use crate::client::{HttpClient, call_route};
use crate::connect::Target;
use crate::output::Output;
use crate::{CommandResult, EXIT_OK, Failure, data, error_text};

const WAIT_MAX: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Browsers open connections that they never use.
const READ_TIMEOUT: Duration = Duration::from_secs(2);
const HEAD_BYTES_MAX: u64 = 64 << 10;
const KEYS_FILE: &str = "sessions.json";
/// The ID token of each session. Some providers need it for their sign-out.
const ID_TOKENS_FILE: &str = "id-tokens.json";
/// The path of `--ca` at the last login with that option, so that later commands need no option.
const CA_PATHS_FILE: &str = "ca-paths.json";

/// Arguments of `login`.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// Port for the browser's return. The provider must know `http://127.0.0.1:PORT/callback`.
    #[arg(long, value_name = "PORT", default_value_t = 7707)]
    port: u16,
    /// Make the provider ask who you are, also if the browser has a session there.
    #[arg(long)]
    choose_account: bool,
}

/// The keys of sessions by the URL of their node, the newest last.
pub(crate) type Sessions = IndexMap<String, String>;

fn file(name: &str) -> Option<PathBuf> {
    let folder = std::env::var_os("XDG_CONFIG_HOME").filter(|it| !it.is_empty()).map(PathBuf::from);
    Some(folder.or_else(|| Some(std::env::home_dir()?.join(".config")))?.join("verdict").join(name))
}

pub(crate) fn sessions() -> Sessions {
    load(KEYS_FILE)
}

/// Returns the CA file of the login at a URL.
pub(crate) fn ca_file(url: &str) -> Option<PathBuf> {
    load(CA_PATHS_FILE)
        .get(url.trim_end_matches('/'))
        .map(PathBuf::from)
        .filter(|path| path.exists())
}

fn load(name: &str) -> Sessions {
    file(name)
        .and_then(|path| serde_json::from_slice(&std::fs::read(path).ok()?).ok())
        .unwrap_or_default()
}

fn store(name: &str, url: &str, key: Option<String>) -> Result<(), Failure> {
    let path = file(name)
        .ok_or_else(|| Failure::new("set HOME or XDG_CONFIG_HOME, where the session is kept"))?;
    let mut all = load(name);
    all.shift_remove(url);
    all.extend(key.map(|key| (url.to_owned(), key)));
    let (bytes, temporary) = (json!(all).to_string(), path.with_extension("new"));
    let created = path.parent().map_or(Ok(()), std::fs::create_dir_all);
    let written = created.and_then(|()| {
        write_atomically(&path, &temporary, bytes.as_bytes(), Access::Owner, Durability::Content)
    });
    written.map_err(|error| Failure::new(data::unwritable(&path, &error)))
}

/// Returns the value of a parameter in the first line of a request.
fn parameter(line: &str, name: &str) -> Option<String> {
    let query = line.split(' ').nth(1)?.strip_prefix("/callback?")?;
    form_urlencoded::parse(query.as_bytes()).find(|it| it.0 == name).map(|it| it.1.into_owned())
}

/// Waits until a browser returns with the state of this sign-on, and returns its first line.
fn wait_for_return(listener: &TcpListener, state: &str) -> Result<String, Failure> {
    let deadline = Instant::now() + WAIT_MAX;
    while Instant::now() < deadline {
        let Ok((mut stream, _)) = listener.accept() else {
            std::thread::sleep(POLL_INTERVAL);
            continue;
        };
        drop(
            stream
                .set_nonblocking(false)
                .and_then(|()| stream.set_read_timeout(Some(READ_TIMEOUT))),
        );
        let head = BufReader::new((&stream).take(HEAD_BYTES_MAX)).lines().map_while(Result::ok);
        let line =
            head.take_while(|line| !line.is_empty()).reduce(|first, _| first).unwrap_or_default();
        let is_own = parameter(&line, "state").as_deref() == Some(state);
        let text = if is_own {
            "Go back to your terminal."
        } else {
            "This is not the sign-on that verdict waits for."
        };
        drop(write!(stream, "HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n\r\n{text}\n"));
        if is_own {
            return Ok(line);
        }
    }
    Err(Failure::new("no browser has come back within five minutes: run `verdict login` again"))
}

/// Returns the provider's error in the first line of a request without a code.
fn describe_refusal(line: &str) -> String {
    let error = parameter(line, "error").unwrap_or_else(|| "it sent no code".to_owned());
    let text = match parameter(line, "error_description") {
        Some(description) => format!("{description} ({error})"),
        None => error,
    };
    text.replace(char::is_control, " ")
}

/// Returns the address of a sign-on at which the provider ignores the browser's session.
fn with_account_prompt(url: &str) -> String {
    // `login` is the value that providers share. Keycloak has no `select_account`, and Google has only that.
    let is_google = url.starts_with("https://accounts.google.com/");
    let prompt = if is_google { "select_account" } else { "login" };
    format!("{url}&prompt={prompt}")
}

/// Signs a person on, and keeps the session for later commands.
pub fn login(arguments: &LoginArgs, target: &Target, output: &Output) -> CommandResult {
    let (mut client, port) = (target.connect()?, arguments.port);
    let listener =
        TcpListener::bind(("127.0.0.1", port)).and_then(|it| it.set_nonblocking(true).map(|()| it));
    let listener = listener
        .map_err(|error| Failure::new(format!("--port {port}: {}", error_text::io(&error))))?;
    let redirect_uri =
        format!("http://{}/callback", listener.local_addr().map_err(anyhow::Error::from)?);
    let begin =
        api::BEGIN_SIGN_ON.call(&()).body(&BeginSignOn { redirect_uri: redirect_uri.clone() });
    let SignOnBegun { url, state, verifier } = call_route(&mut client, begin)?.read()?;
    let url = if arguments.choose_account { with_account_prompt(&url) } else { url };
    output.note(format!("Open this address in a browser on this machine:\n{url}"));
    let line = wait_for_return(&listener, &state)?;
    let code = parameter(&line, "code").unwrap_or_default();
    let error = code.is_empty().then(|| describe_refusal(&line));
    let body = FinishSignOn { redirect_uri, verifier, code, error };
    // With an error, the request only brings it to the node's log.
    let finished = call_route(&mut client, api::FINISH_SIGN_ON.call(&()).body(&body));
    if let Some(error) = body.error {
        return Err(Failure::new(format!("the provider refuses the sign-on: {error}")));
    }
    let SignedOn { key, name, role, expires, id_token, .. } = finished?.read()?;
    store(KEYS_FILE, client.url(), Some(key))?;
    store(ID_TOKENS_FILE, client.url(), id_token)?;
    if let Some(ca) = target.ca.as_ref().and_then(|ca| std::path::absolute(ca).ok()) {
        store(CA_PATHS_FILE, client.url(), Some(ca.display().to_string()))?;
    }
    if output.is_json() {
        output.json(&json!({ "name": name, "role": role, "expires": expires }));
    }
    output.print(format!("Signed on as {name}, with the role {role}, until {expires}."));
    Ok(EXIT_OK)
}

/// Ends the session of a node, there and on this machine.
pub fn logout(target: &Target, output: &Output) -> CommandResult {
    let client: HttpClient = target.connect()?;
    let key = sessions().shift_remove(client.url());
    let key =
        key.ok_or_else(|| Failure::new(format!("there is no session for {}", client.url())))?;
    let client = client.using_key(key);
    let response = client.send(&api::SIGN_OUT.call(&()))?;
    // The session may have ended already.
    let has_ended = response.status == 401;
    let ended = if has_ended { json!({}) } else { crate::client::require_success(response)? };
    let id_token = load(ID_TOKENS_FILE).shift_remove(client.url());
    let hint = id_token.map(|token| format!("&id_token_hint={}", percent_encode(&token)));
    let hint = hint.unwrap_or_default();
    let sign_out_url = ended["sign_out_url"].as_str().map(|url| format!("{url}{hint}"));
    store(KEYS_FILE, client.url(), None)?;
    store(ID_TOKENS_FILE, client.url(), None)?;
    store(CA_PATHS_FILE, client.url(), None)?;
    if output.is_json() {
        output.json(&json!({ "signed_out": client.url(), "sign_out_url": sign_out_url }));
    }
    output.print("Signed out.");
    if let Some(url) = sign_out_url {
        output.print(format!("To sign out at the provider too, open this in the browser:\n{url}"));
    } else {
        output.print("The browser may still be signed in at the provider.");
    }
    Ok(EXIT_OK)
}
