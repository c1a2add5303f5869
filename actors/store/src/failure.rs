//! The failure of one request to a bucket, and the repetition of requests that may yet succeed.

use std::time::Duration;

use verdict_outbound::{CallError, Cause, Response, RetryPauses};
use verdict_supervision::clock::system_time;

/// The largest response that is no object, such as a listing.
pub(crate) const TEXT_BYTES_MAX: u64 = 10 << 20;
const MESSAGE_CHARS_MAX: usize = 300;
/// A shorter secret would match ordinary words of a message.
const SECRET_BYTES_MIN: usize = 8;
const FIRST_PAUSE: Duration = Duration::from_millis(100);
/// The longest pause that a store can ask for. A search may wait for the request.
const ASKED_PAUSE_MAX: Duration = Duration::from_secs(5);
/// Attempts while the store responds that it is busy.
const BUSY_ATTEMPTS: u32 = 6;
/// Attempts while the connection fails.
const CONNECTION_ATTEMPTS: u32 = 4;
/// Attempts after a timeout, or after the store has refused short-lived credentials.
pub(crate) const TWO_ATTEMPTS: u32 = 2;
/// The codes of passing errors whose status does not show that.
const PASSING_CODES: [&str; 7] = [
    "BadDigest",
    "IDPCommunicationError",
    "InternalError",
    "OperationAborted",
    "RequestTimeout",
    "SlowDown",
    "Throttling",
];

/// A function that returns what to do about the code and the message of an error response.
pub(crate) type Advice = fn(&str, &str) -> &'static str;

/// Why a request failed. Its text has no secret.
pub(crate) struct Failure {
    /// The store's code, if it sent one.
    pub code: String,
    pub text: String,
    /// The number of attempts from which this failure is final.
    pub attempts_max: u32,
    asked_pause: Option<Duration>,
}

impl Failure {
    /// Returns a failure that another attempt would only repeat.
    pub fn lasting(text: impl std::fmt::Display) -> Self {
        Self { code: String::new(), text: text.to_string(), attempts_max: 1, asked_pause: None }
    }

    /// Returns the failure of a transfer that ended early.
    pub fn interrupted(text: impl std::fmt::Display) -> Self {
        Self { attempts_max: TWO_ATTEMPTS, ..Self::lasting(text) }
    }

    /// Reads an error response. Its message may repeat the `secrets` of the request.
    pub fn of_response(mut response: Response, secrets: &[&str], advice: Advice) -> Self {
        let (status, asked_pause) = (response.status(), response.retry_after(system_time()));
        let xml = response.read_text(TEXT_BYTES_MAX).unwrap_or_default();
        let failure = Self::of_xml(&xml, secrets, advice);
        let is_busy = matches!(status.as_u16(), 408 | 429 | 500 | 502..=504);
        Self {
            text: format!("{status} {}", failure.text),
            attempts_max: if is_busy { BUSY_ATTEMPTS } else { failure.attempts_max },
            asked_pause,
            code: failure.code,
        }
    }

    /// Reads the body of an error response.
    pub fn of_xml(xml: &str, secrets: &[&str], advice: Advice) -> Self {
        let code = without_secrets(&element(xml, "Code"), secrets);
        let message = without_secrets(&element(xml, "Message"), secrets);
        let quoted = if message.is_empty() { String::new() } else { format!(" ({message})") };
        Self {
            text: format!("{code}{quoted}: {}", advice(&code, &message)),
            attempts_max: if PASSING_CODES.contains(&code.as_str()) { BUSY_ATTEMPTS } else { 1 },
            asked_pause: None,
            code,
        }
    }
}

impl From<CallError> for Failure {
    fn from(error: CallError) -> Self {
        let attempts_max = match error.cause() {
            Cause::Io(_) | Cause::HostNotFound | Cause::NotHttp => CONNECTION_ATTEMPTS,
            Cause::Timeout => TWO_ATTEMPTS,
            _ => 1,
        };
        Self { attempts_max, ..Self::lasting(format!("no response ({error})")) }
    }
}

/// Repeats a request, with growing pauses, until it succeeds or its failure is final.
pub(crate) fn repeat<T>(mut attempt: impl FnMut() -> Result<T, Failure>) -> Result<T, Failure> {
    let (mut pauses, mut attempts) = (RetryPauses::new(FIRST_PAUSE), 0);
    loop {
        attempts += 1;
        match attempt() {
            Err(failure) if attempts < failure.attempts_max => {
                let asked = failure.asked_pause.map(|asked| asked.min(ASKED_PAUSE_MAX));
                std::thread::sleep(pauses.next_pause(asked));
            }
            result => return result,
        }
    }
}

/// Returns the text of the first element with a name. It is empty if there is none.
pub(crate) fn element(xml: &str, name: &str) -> String {
    let rest = xml.split_once(&format!("<{name}>")).map_or("", |(_, rest)| rest);
    let text = rest.split_once('<').map_or("", |(text, _)| text);
    let entities = [
        ("&apos;", "'"),
        ("&#39;", "'"),
        ("&quot;", "\""),
        ("&#34;", "\""),
        ("&lt;", "<"),
        ("&gt;", ">"),
        ("&amp;", "&"),
    ];
    entities
        .iter()
        .fold(text.trim().to_owned(), |text, (entity, plain)| text.replace(entity, plain))
}

/// Returns a store's text as one short line, without the words that have a secret or a signed URL.
fn without_secrets(text: &str, secrets: &[&str]) -> String {
    let is_secret = |word: &str| {
        let mut long = secrets.iter().filter(|secret| secret.len() >= SECRET_BYTES_MIN);
        let is_signed = ["Signature=", "Token=", "Credential="].iter().any(|it| word.contains(it));
        is_signed || long.any(|secret| word.contains(secret))
    };
    let words = text.split_whitespace().map(|word| if is_secret(word) { "..." } else { word });
    let line = words.collect::<Vec<_>>().join(" ");
    line.chars().filter(|letter| !letter.is_control()).take(MESSAGE_CHARS_MAX).collect()
}
