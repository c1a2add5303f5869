//! The supervised worker that fills windows, and the installation of the window key.

use std::sync::{Arc, Weak};

use verdict_decisions::OpenRecord;
use verdict_disk::state_files::OLD_SNAPSHOT;
use verdict_journal::{Journal, JournalError};
use verdict_supervision::spawn;
use verdict_supervision::supervisor::ChildSpec;
use verdict_window_counts::backfill::{Backfill, Sources, Task};
use verdict_windows::Cursor;

use crate::core::RuntimeCore;
use crate::error::RuntimeError;
use crate::handle::parts::Windows;
use crate::handle::records::recorded_flow::flow_of;
use crate::recording::Recording;

impl Windows<'_> {
    /// Returns whether this node may have a backfill to finish.
    #[must_use]
    pub fn is_backfilling(self) -> bool {
        self.core.windows.backfill.is_busy()
    }

    /// Installs the cluster's window key, and begins to carry the windows over to it. Until that is
    /// done, answers say `windows_partial`.
    ///
    /// # Errors
    /// The node is shutting down, or the disk fails. The node then keeps its key.
    pub async fn install_window_key(self, key: [u8; 32]) -> Result<(), RuntimeError> {
        let _admitted = self.handle.admit()?;
        self.handle
            .blocking("window key", move |core| Ok(core.windows.backfill.install_key(key)?))
            .await
    }

    /// Makes all windows partial if a member's cursor proves the state folder to be an old copy.
    ///
    /// # Errors
    /// The node is shutting down.
    pub async fn check_for_old_copy(self, cursor: &Cursor) -> Result<(), RuntimeError> {
        if !self.window_journal().detect_old_copy(cursor) {
            return Ok(());
        }
        tracing::error!(
            "the state folder is an old copy, and the records after it are lost: decisions say \
             windows_partial until that loss is accepted, or has left the windows"
        );
        let record = |core: &RuntimeCore| {
            let now = verdict_supervision::clock::now();
            core.windows.recovery().record_lost_events(now);
            let folder = &core.journals.data_dir;
            Ok(OLD_SNAPSHOT
                .write(folder, now.0.to_string().as_bytes())
                .map_err(JournalError::from)?)
        };
        self.handle.blocking("lost events", record).await
    }

    /// Waits until this node has filled its own parts of all windows, at most `windows.fill_wait_ms`.
    pub async fn wait_for_filling(self) {
        self.core.windows.backfill.wait_for_own_parts().await;
    }
}

/// Returns the child of the supervision tree that fills windows.
pub(crate) fn backfill_child(core: &Arc<RuntimeCore>) -> ChildSpec {
    let backfill = Arc::clone(&core.windows.backfill);
    let core = Arc::downgrade(core);
    ChildSpec::background("filling", move || run(Arc::clone(&backfill), core.clone()))
}

async fn run(backfill: Arc<Backfill>, core: Weak<RuntimeCore>) {
    let inherited = || core.upgrade().map(|core| core.journals.owned().split_off(1));
    backfill.run(inherited, |task| perform(core.clone(), task)).await;
}

/// Runs a task on a blocking thread, unless the node stops. Logs an error.
async fn perform(core: Weak<RuntimeCore>, task: Task) -> Option<bool> {
    let core = core.upgrade()?;
    // A drain closes the journal only after the work.
    let admitted = core.gate.admit()?;
    let running = spawn::blocking("filling", move || {
        let _admitted = admitted;
        with_sources(&core, |sources| core.windows.backfill.perform(task, sources))
            .map_err(RuntimeError::from)
    });
    let logged = |error: &RuntimeError| {
        let code = error.code();
        tracing::warn!(%code, %error, "windows cannot be filled and stay partial: check the disk, or Valkey");
    };
    running.await.ok()?.inspect_err(logged).ok()
}

/// Runs a scan with the parts of the node that it reads.
pub(super) fn with_sources<T>(core: &RuntimeCore, scan: impl FnOnce(Sources<'_>) -> T) -> T {
    let compile = |journal: &Journal, record: &OpenRecord, stored| {
        let recording = Recording { journal: journal.clone() };
        flow_of(&RuntimeCore { recording, shared: Arc::clone(&core.shared) }, record, stored).ok()
    };
    let state = core.serving.state();
    scan(Sources { journal: &core.recording.journal, state: &state, flow_of: &compile })
}
