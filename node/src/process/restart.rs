//! The restart of a node whose full disk has room again.
//!
//! After a failed write, a store's memory may differ from its files. So the process replaces itself,
//! and the ordinary start recovers every store. It keeps its process id, and needs no service manager.

use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::pin::{Pin, pin};
use std::process::Command;
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use tokio_util::sync::CancellationToken;
use verdict_actors::Handle;
use verdict_cluster::audit;
use verdict_config::settings::Settings;
use verdict_consensus::is_disk_full;
use verdict_journal::{Journal, default_bytes_max};
use verdict_server::features::Features;
use verdict_supervision::spawn;

use super::room::Disk;
use super::signals::stop_signal;
use crate::node_error::NodeError;

/// Variables from one run to the next. The prefix `VERDICT_` belongs to the settings.
const PAUSE_VARIABLE: &str = "RESTARTED_VERDICT_PAUSE_S";
const BOUND_VARIABLE: &str = "RESTARTED_VERDICT_JOURNAL_BYTES";

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The limit of the time between two restarts, which doubles while the disk keeps filling.
const PAUSE_MAX: Duration = Duration::from_secs(30);
/// The length of a run after which that time begins anew.
const STABLE_AFTER: Duration = Duration::from_secs(300);
/// The longest drain. Parts of it may wait for the failed store, and a start also recovers without it.
const DRAIN_MAX: Duration = Duration::from_secs(10);

type Serving = Pin<Box<dyn Future<Output = Result<(), NodeError>>>>;

/// A node whose stores are open.
pub(super) struct RunningNode {
    pub runtime: Handle,
    pub features: Features,
    pub stop: CancellationToken,
}

impl RunningNode {
    /// Returns the failures that only a start ends. All other writers try again by themselves.
    fn failures(&self) -> Vec<String> {
        let journals = self.runtime.journals().owned();
        let mut failures: Vec<String> = journals.iter().filter_map(Journal::failure).collect();

        failures.extend(self.runtime.log().status().failed);
        failures.extend(self.features.records.outbox().failure());
        failures.extend(self.features.experiments.storage_failure());
        failures
    }
}

/// The state from which this process runs its program again.
pub(super) struct Restart {
    disk: Disk,
    started: Instant,
    /// The least length of this run, if an earlier run has started it.
    pause: Option<Duration>,
    journal_bytes_max: u64,
}

impl Restart {
    /// Also sets the journal's default bound. It follows the free space, so a restart on an almost
    /// full disk would lower it, and the journal would drop records early.
    pub(super) fn prepare(settings: &mut Settings) -> Self {
        if settings.journal.retention_bytes == 0 {
            let fitting = default_bytes_max(&Path::new(&settings.node.data_dir).join("journal"));
            settings.journal.retention_bytes =
                fitting.max(read_variable(BOUND_VARIABLE).unwrap_or(0));
        }

        Self {
            disk: Disk::new(settings),
            started: Instant::now(),
            pause: read_variable(PAUSE_VARIABLE)
                .map(|seconds| Duration::from_secs(seconds).min(PAUSE_MAX)),
            journal_bytes_max: settings.journal.retention_bytes,
        }
    }

    /// Runs a node to its end, or until this process is replaced. A stop signal always wins.
    pub(super) async fn watch(
        &self,
        mut serving: Serving,
        running: oneshot::Receiver<RunningNode>,
    ) -> Result<(), NodeError> {
        let node = tokio::select! {
            ended = &mut serving => return self.retry_start(ended).await,
            Ok(node) = running => node,
        };

        let mut signal = pin!(stop_signal()?);
        let failures = || node.failures();
        tokio::select! {
            biased;
            () = &mut signal => return serving.await,
            ended = &mut serving => return self.retry_start(ended).await,
            Some(()) = node.stop.run_until_cancelled(self.wait_for_room(&failures)) => {}
        }

        node.stop.cancel();
        let drained = timeout(DRAIN_MAX, &mut serving).await;
        tracing::debug!(is_complete = matches!(drained, Ok(Ok(()))), "the drain has ended");
        if let Err(error) = audit::save_waiting(&node.features.records).await {
            tracing::error!(%error, "the audit loses the accesses that waited in memory");
        }

        match timeout(Duration::ZERO, signal).await {
            Ok(()) => Ok(()),
            Err(_) => Err(self.replace_process()),
        }
    }

    /// Tries again if the disk has filled up during a restart. A first start reports its error instead.
    async fn retry_start(&self, ended: Result<(), NodeError>) -> Result<(), NodeError> {
        let Err(error) = &ended else { return ended };
        let failure = error.to_string();
        if self.pause.is_none() || !is_disk_full(&failure) {
            return ended;
        }

        tracing::error!(failure, "the node cannot start, and waits for free space");
        let signal = stop_signal()?;
        let failures = || vec![failure.clone()];
        tokio::select! {
            biased;
            () = signal => ended,
            () = self.wait_for_room(&failures) => Err(self.replace_process()),
        }
    }

    /// Waits until there are failures that a start would end.
    async fn wait_for_room(&self, list_failures: &dyn Fn() -> Vec<String>) {
        loop {
            sleep(CHECK_INTERVAL).await;
            let failures = list_failures();
            if failures.is_empty() || self.started.elapsed() < self.pause.unwrap_or_default() {
                continue;
            }

            let disk = self.disk.clone();
            let probing = spawn::blocking("disk_probe", move || disk.has_room_after(&failures));
            if probing.await.unwrap_or(false) {
                tracing::warn!("the disk has room again: the node restarts");
                return;
            }
        }
    }

    /// Returns only if the program cannot run.
    fn replace_process(&self) -> NodeError {
        let last_pause = self.pause.filter(|_| self.started.elapsed() < STABLE_AFTER);
        let pause = last_pause.unwrap_or(CHECK_INTERVAL) * 2;

        // After an upgrade has replaced the file, Linux still has the running program under this link.
        let file = std::env::current_exe().ok().filter(|path| path.is_file());
        let mut arguments = std::env::args_os();
        let error = Command::new(file.unwrap_or_else(|| PathBuf::from("/proc/self/exe")))
            .arg0(arguments.next().unwrap_or_default())
            .args(arguments)
            .env(PAUSE_VARIABLE, pause.as_secs().to_string())
            .env(BOUND_VARIABLE, self.journal_bytes_max.to_string())
            .exec();

        let reason = verdict_cli::error_text::io(&error);
        NodeError::Process(format!("the node cannot restart by itself: {reason}. Start it again"))
    }
}

fn read_variable(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}
