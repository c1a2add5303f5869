//! Access to the folder on disk: watching, waiting for writes to finish, writing and removing
//! files.

use std::path::{Path, PathBuf};
use std::time::Duration;

use notify::{RecommendedWatcher, RecursiveMode, Watcher};
use tokio::sync::mpsc;
use tokio::time::Instant;
use verdict_backoff::BackOff;
use verdict_cli::catalogue_dir::FolderError;

/// Time without changes before the folder is read, because editors save in several steps.
const QUIET_PERIOD: Duration = Duration::from_millis(80);

/// Maximum wait for a folder that keeps changing.
const QUIET_WAIT_MAX: Duration = Duration::from_millis(1_000);

/// The first pause after the folder could not be read or written; it doubles up to [`PAUSE_MAX`].
const PAUSE_MIN: Duration = Duration::from_secs(1);

/// The longest pause.
const PAUSE_MAX: Duration = Duration::from_secs(60);

/// The longest pause for files that wait for the cluster. It is short, because people expect a
/// result after they save.
const POSTPONED_MAX: Duration = Duration::from_secs(5);

/// Interval between two looks for a swapped link.
pub(super) const LINK_INTERVAL: Duration = Duration::from_secs(1);

/// Returns the place of a folder's present files. git-sync swaps a link to the folder, and
/// Kubernetes swaps the link `..data` in it.
pub(super) fn resolve_links(dir: &Path) -> Option<PathBuf> {
    dir.join("..data").canonicalize().or_else(|_| dir.canonicalize()).ok()
}

/// Pauses between attempts after a failure. An attempt changes the folder and so triggers an event
/// itself. Without a pause, a full disk would be written to and reported many times a second.
#[derive(Debug, Default)]
pub(super) struct Retries {
    failed: Option<FailedAttempt>,
}

#[derive(Debug)]
struct FailedAttempt {
    message: String,
    pauses: BackOff,
    again: Instant,
}

impl Retries {
    /// Records a failure and logs it once per message.
    pub(super) fn failed(&mut self, error: &FolderError) {
        let message = error.to_string();
        if self.failed.as_ref().is_none_or(|failed| failed.message != message) {
            tracing::warn!(
                error = message,
                "the catalogue folder cannot be brought up to date; it is tried again, after longer \
                 and longer pauses up to a minute"
            );
        }
        self.wait(message, PAUSE_MAX);
    }

    /// Records that saved files must wait. The caller reports it.
    pub(super) fn postpone(&mut self) {
        self.wait(String::new(), POSTPONED_MAX);
    }

    fn wait(&mut self, message: String, longest: Duration) {
        let before = self.failed.as_ref().map(|failed| failed.pauses);
        let mut pauses = before.unwrap_or(BackOff::new(PAUSE_MIN, PAUSE_MAX));
        let again = Instant::now() + pauses.next_pause_up_to(longest);
        self.failed = Some(FailedAttempt { message, pauses, again });
    }

    /// Records that folder and catalogue match again.
    pub(super) fn succeeded(&mut self) {
        if self.failed.take().is_some() {
            tracing::info!("the catalogue folder is up to date again");
        }
    }

    /// Returns whether the next attempt must wait.
    pub(super) fn is_paused(&self) -> bool {
        self.failed.as_ref().is_some_and(|failed| Instant::now() < failed.again)
    }

    /// Waits until the next attempt is due, or forever if nothing failed.
    pub(super) async fn due(&self) {
        match &self.failed {
            Some(failed) => tokio::time::sleep_until(failed.again).await,
            None => std::future::pending().await,
        }
    }
}

/// Waits until no event has arrived for [`QUIET_PERIOD`].
pub(super) async fn wait_until_quiet(woken: &mut mpsc::Receiver<()>) {
    let settled = async {
        while let Ok(Some(())) = tokio::time::timeout(QUIET_PERIOD, woken.recv()).await {}
    };
    // A folder that keeps changing is read anyway.
    let _ = tokio::time::timeout(QUIET_WAIT_MAX, settled).await;
}

pub(super) fn watch(
    dir: &Path,
    events: mpsc::Sender<()>,
) -> Result<RecommendedWatcher, FolderError> {
    let failed = |error: notify::Error| FolderError::Io {
        path: dir.to_owned(),
        source: std::io::Error::other(error.to_string()),
    };
    let mut watcher = notify::recommended_watcher(move |event: notify::Result<notify::Event>| {
        // Reading the folder also triggers events, so only changes count. A full channel already
        // contains a wake-up.
        if event.is_ok_and(|event| !event.kind.is_access()) {
            let _ = events.try_send(());
        }
    })
    .map_err(failed)?;
    watcher.watch(dir, RecursiveMode::Recursive).map_err(failed)?;
    Ok(watcher)
}

pub(super) fn remove(path: &Path, folder: bool) -> Result<(), FolderError> {
    let removed = if folder { std::fs::remove_dir_all(path) } else { std::fs::remove_file(path) };
    match removed {
        Err(source) if source.kind() != std::io::ErrorKind::NotFound => {
            Err(FolderError::Io { path: path.to_owned(), source })
        }
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn pauses_between_attempts_double_up_to_a_minute() {
        let failure =
            || FolderError::Io { path: "x".into(), source: std::io::ErrorKind::StorageFull.into() };
        let mut retries = Retries::default();
        assert!(!retries.is_paused());
        let mut pauses = Vec::new();
        for _ in 0..8 {
            retries.failed(&failure());
            assert!(retries.is_paused());
            let begun = Instant::now();
            retries.due().await;
            pauses.push(begun.elapsed().as_secs());
            assert!(!retries.is_paused());
        }
        assert_eq!(pauses, [1, 2, 4, 8, 16, 32, 60, 60]);
        retries.succeeded();
        retries.failed(&failure());
        let pause = retries.failed.as_ref().map(|failed| failed.again - Instant::now());
        assert_eq!(pause, Some(PAUSE_MIN));
    }
}
