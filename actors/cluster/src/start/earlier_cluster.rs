//! The signs that a node without state had a cluster, which keep it from founding an empty one.

use std::sync::Arc;
use std::time::Duration;

use verdict_config::settings::Settings;
use verdict_supervision::spawn;

use super::{StartError, checks};
use crate::membership::forming::Objection;

/// The pause between two looks at the signs, and at the state folder.
const PAUSE: Duration = Duration::from_secs(2);

/// A call that returns whether the store has a backup, or why it cannot be asked. It blocks.
pub type HasBackups = Arc<dyn Fn() -> Result<bool, String> + Send + Sync>;

const RESTORE: &str = "If other nodes have their state, start them. If all have lost it, run \
    `verdict restore` on one node";

/// Returns a sign with its advice.
async fn find_sign(settings: &Settings, store: Option<&HasBackups>) -> Option<String> {
    let advise = |sign: &str, to_found: &str| {
        Some(format!("{sign}. {RESTORE}. To found a new cluster, {to_found}"))
    };
    if !settings.cluster.id.is_empty() {
        return advise(&format!("cluster.id is {}", settings.cluster.id), "remove that setting");
    }
    let key_file = checks::key_file_sign(settings).filter(|_| !settings.cluster.peers.is_empty());
    if let Some(sign) = key_file {
        return advise(&sign, "move the file away");
    }
    let has_backups = Arc::clone(store?);
    let found = spawn::blocking("start", move || has_backups()).await;
    match found.unwrap_or_else(|error| Err(error.to_string())) {
        Ok(false) => None,
        Ok(true) => advise("the store of archive.url has backups", "give it another archive.url"),
        Err(error) => {
            let sign = format!("the store of archive.url cannot be asked for backups ({error})");
            advise(&sign, "make the store answer")
        }
    }
}

/// Returns the objection of a node that has not looked for signs yet.
pub(super) fn first_objection() -> Objection {
    let unknown = format!("the store of archive.url has not said if it has backups. {RESTORE}");
    Objection::new(Some(unknown))
}

/// Keeps the objection current until `work` is done.
///
/// # Errors
/// [`StartError::Restored`], if `verdict restore` fills the state folder first.
pub(super) async fn watch_during<T>(
    settings: &Settings,
    store: Option<&HasBackups>,
    objection: &Objection,
    work: impl Future<Output = T>,
) -> Result<T, StartError> {
    let watching = async {
        while !checks::has_identity(settings) {
            objection.send_replace(find_sign(settings, store).await);
            tokio::time::sleep(PAUSE).await;
        }
    };
    tokio::select! {
        biased;
        () = watching => Err(StartError::Restored),
        // A new identity must not replace one that was restored since the last look.
        done = work => if checks::has_identity(settings) { Err(StartError::Restored) } else { Ok(done) },
    }
}
