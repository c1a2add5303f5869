//! The process log: lines on standard error as text or JSON, never with inputs or secrets.
//!
//! Spans and events contain only names, ids, counts and codes. No crate of the workspace passes
//! request bodies or keys to `tracing`. An operator can change the log level for a limited time;
//! after that the settings apply again.

use std::io::IsTerminal;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::RecordFields;
use tracing_subscriber::fmt::format::{DefaultFields, FmtSpan, FormatFields, Writer};
use verdict_config::settings::{LogFormat, LogSettings};

type FilterSetter = Box<dyn Fn(EnvFilter) -> Result<(), String> + Send + Sync>;

/// The running log with its filter.
struct RunningLog {
    directives: String,
    change: FilterSetter,
    /// Number of changes. It prevents the expiry of an old change from undoing a newer one.
    changes: AtomicU64,
    /// Temporary directives that replace those of the settings.
    override_directives: Mutex<Option<String>>,
}

/// Log directives in effect.
#[derive(Debug, Clone, PartialEq, Eq, serde::Serialize)]
pub struct LogDirectives {
    /// Current directives.
    pub directives: String,
    /// Directives of the settings.
    pub settings: String,
}

/// Returns the current log directives.
///
/// # Errors
/// The process uses another log.
pub fn current() -> Result<LogDirectives, String> {
    let started = running_log()?;
    let settings = started.directives.clone();
    let override_directives = started.override_directives.lock().clone();
    Ok(LogDirectives {
        directives: override_directives.unwrap_or_else(|| settings.clone()),
        settings,
    })
}

/// Checks whether [`set`] would accept the directives.
///
/// # Errors
/// Those of [`set`].
pub fn check(directives: Option<&str>) -> Result<(), String> {
    build_filter(directives).map(|_| ())
}

fn running_log() -> Result<&'static RunningLog, String> {
    RUNNING_LOG.get().ok_or_else(|| "this process has another log".to_owned())
}

fn build_filter(directives: Option<&str>) -> Result<EnvFilter, String> {
    let started = running_log()?;
    if directives.is_some_and(|directives| directives.len() > DIRECTIVES_BYTES_MAX) {
        return Err(format!("they have at most {DIRECTIVES_BYTES_MAX} bytes"));
    }
    filter(directives.unwrap_or(&started.directives))
}

static RUNNING_LOG: OnceLock<RunningLog> = OnceLock::new();

/// Maximum length of directives in bytes.
const DIRECTIVES_BYTES_MAX: usize = 1_024;

/// Libraries whose log lines are off by default, because they are written for their developers. The
/// node's own lines cover what matters. Directives that name a library turn its lines on.
const LIBRARIES: [&str; 2] = ["openraft", "ractor"];

/// Returns whether a directive is a level, a level for a module, or one of Verdict's modules.
/// `EnvFilter` takes any other word for a module and then logs nothing else.
fn is_directive(text: &str) -> bool {
    let text = text.trim();
    text.is_empty()
        || text.contains('=')
        || text.starts_with("verdict")
        || text.parse::<tracing::level_filters::LevelFilter>().is_ok()
}

fn filter(directives: &str) -> Result<EnvFilter, String> {
    let refused = || {
        format!(
            "{directives:?} does not say what to log: write a level (error, warn, info, debug, trace), \
             or levels of modules such as info,verdict_consensus=debug"
        )
    };
    if !directives.split(',').all(is_directive) {
        return Err(refused());
    }
    if directives.contains("ureq") {
        return Err(format!("{directives:?} would log the secrets of webhooks: remove ureq"));
    }
    let mut all = format!("{directives},ureq=off");
    for library in LIBRARIES {
        if !directives.contains(library) {
            all.push_str(&format!(",{library}=off"));
        }
    }
    EnvFilter::try_new(&all).map_err(|_| refused())
}

/// Checks whether [`start`] would accept the settings.
///
/// # Errors
/// The filter is invalid.
pub fn check_settings(settings: &LogSettings) -> Result<(), String> {
    filter(&settings.level).map(|_| ())
}

/// The fields of a text line without control characters. The library escapes only the message.
struct EscapedFields;

impl<'writer> FormatFields<'writer> for EscapedFields {
    fn format_fields<R: RecordFields>(
        &self,
        mut to: Writer<'writer>,
        fields: R,
    ) -> std::fmt::Result {
        let mut text = String::new();
        DefaultFields::new().format_fields(Writer::new(&mut text), fields)?;
        text.chars().try_for_each(|character| match character {
            '\n' | '\t' => to.write_char(character),
            _ if character.is_control() => write!(to, "{}", character.escape_unicode()),
            _ => to.write_char(character),
        })
    }
}

/// Starts the log. A second start in the same process has no effect.
///
/// # Errors
/// The filter is invalid.
pub fn start(settings: &LogSettings) -> Result<(), String> {
    let first = filter(&settings.level).map_err(|error| format!("log.level {error}"))?;
    let builder = tracing_subscriber::fmt()
        .with_env_filter(first)
        .with_writer(std::io::stderr)
        // The library reports a failed line by `eprintln!`, which panics if the log's disk is full.
        .log_internal_errors(false)
        .with_span_events(FmtSpan::NONE);
    // A process that embeds the node may have its own subscriber, which stays with its filter.
    let change: Option<FilterSetter> = match settings.format {
        LogFormat::Text => {
            let colour = std::io::stderr().is_terminal() && std::env::var_os("NO_COLOR").is_none();
            let builder =
                builder.with_ansi(colour).fmt_fields(EscapedFields).with_filter_reloading();
            let handle = builder.reload_handle();
            let change = move |filter| handle.reload(filter).map_err(|error| error.to_string());
            builder.try_init().ok().map(|()| Box::new(change) as FilterSetter)
        }
        LogFormat::Json => {
            let builder = builder.json().flatten_event(true).with_filter_reloading();
            let handle = builder.reload_handle();
            let change = move |filter| handle.reload(filter).map_err(|error| error.to_string());
            builder.try_init().ok().map(|()| Box::new(change) as FilterSetter)
        }
    };
    if let Some(change) = change {
        let directives = settings.level.clone();
        drop(RUNNING_LOG.set(RunningLog {
            directives,
            change,
            changes: AtomicU64::new(0),
            override_directives: Mutex::new(None),
        }));
    }
    Ok(())
}

/// Changes the log directives for a limited time. Without directives, those of the settings apply
/// again at once.
///
/// # Errors
/// The directives are invalid, or the process uses another log.
pub fn set(directives: Option<&str>, length: Duration) -> Result<(), String> {
    let started = running_log()?;
    let mut override_directives = started.override_directives.lock();
    (started.change)(build_filter(directives)?)?;
    *override_directives = directives.map(str::to_owned);
    let this = started.changes.fetch_add(1, Ordering::SeqCst) + 1;
    if directives.is_none() {
        return Ok(());
    }
    let back = std::thread::Builder::new().name("log-level".to_owned()).spawn(move || {
        std::thread::sleep(length);
        let mut override_directives = started.override_directives.lock();
        if started.changes.load(Ordering::SeqCst) == this
            && let Ok(filter) = filter(&started.directives)
        {
            drop((started.change)(filter));
            *override_directives = None;
            tracing::info!("the log level of the settings holds again");
        }
    });
    back.map(drop).map_err(|error| error.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn misspelled_log_levels_are_rejected() {
        for directives in [
            "info",
            "WARN",
            "off",
            "",
            "info,hyper=debug",
            "verdict_consensus",
            "verdict_neural=debug",
        ] {
            assert!(filter(directives).is_ok(), "{directives}");
        }
        for directives in ["inof", "foo bar", "info,debgu", "verdict_consensus=debgu"] {
            let refused = filter(directives).unwrap_err();
            assert!(refused.contains("write a level"), "{refused}");
        }
    }
}
