//! Loops as supervised children: a task that works until it is told to stop.
//!
//! ```text
//! supervisor ──starts──> loop actor ──starts──> task
//!     ▲ counts, restarts     │  ▲ panic, or an error with its text
//!     └──── the actor fails ─┘  └────────────────────┘
//! ```
//!
//! The loop does not run inside its actor, because an actor that works cannot be stopped. The actor
//! cancels the loop's token when it ends, so a loop never outlives its place in the tree.

use std::future::Future;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;

use futures::FutureExt;
use ractor::{Actor, ActorProcessingErr, ActorRef};
use tokio_util::sync::{CancellationToken, DropGuard};

use super::{ChildSpec, RestartPolicy, TreeEntry};
use crate::spawn::{self, panic_text};

/// Reason that a loop ended before it was told to stop.
pub type LoopResult = Result<(), String>;

impl ChildSpec {
    /// Creates a child that runs a task. `make` builds its future for every start.
    ///
    /// The future must end soon after its token is cancelled. If it panics or returns an error, the
    /// supervisor counts a failure and restarts it. If it returns `Ok`, it has finished.
    pub fn task<F, T>(entry: Arc<TreeEntry>, policy: RestartPolicy, make: F) -> Self
    where
        F: Fn(CancellationToken) -> T + Send + Sync + 'static,
        T: Future<Output = LoopResult> + Send + 'static,
    {
        let meter = entry.cpu_meter();
        let start: StartLoop = Arc::new(move |stop, report| {
            let task = make(stop);
            let running = async move {
                report.send(AssertUnwindSafe(task).catch_unwind().await);
            };

            let start_task = || drop(spawn::task("supervised", running));
            match &meter {
                Some(meter) => meter.measure(start_task),
                None => start_task(),
            }
        });
        Self::new::<LoopActor, _>(entry, policy, move || (LoopActor, Arc::clone(&start)))
    }

    /// Creates a service that runs until the tree stops. `make` builds its future for every start.
    pub fn background<F, T>(name: &'static str, make: F) -> Self
    where
        F: Fn() -> T + Send + Sync + 'static,
        T: Future<Output = ()> + Send + 'static,
    {
        let entry = TreeEntry::new(name, "service");
        Self::task(entry, RestartPolicy::branch(), move |stop| {
            let work = make();
            async move {
                tokio::select! {
                    () = stop.cancelled() => {}
                    () = work => {}
                }
                Ok(())
            }
        })
    }
}

type StartLoop = Arc<dyn Fn(CancellationToken, LoopReport) + Send + Sync>;

/// Actor that owns one run of a loop, and fails with it.
struct LoopActor;

/// Message from a loop to its actor.
enum LoopMessage {
    /// The loop failed with this text.
    Failed(String),
}

/// Sender of a loop's end.
struct LoopReport(ActorRef<LoopMessage>);

impl LoopReport {
    fn send(self, ended: std::thread::Result<LoopResult>) {
        let text = match ended {
            Ok(Ok(())) => return,
            Ok(Err(text)) => text,
            Err(panic) => panic_text(&*panic),
        };
        // If the actor is gone, the tree is stopping and needs no report.
        drop(self.0.cast(LoopMessage::Failed(text)));
    }
}

impl Actor for LoopActor {
    type Msg = LoopMessage;
    /// Stops the loop when the actor ends.
    type State = DropGuard;
    type Arguments = StartLoop;

    async fn pre_start(
        &self,
        myself: ActorRef<Self::Msg>,
        start: Self::Arguments,
    ) -> Result<Self::State, ActorProcessingErr> {
        let stop = CancellationToken::new();
        start(stop.clone(), LoopReport(myself));
        Ok(stop.drop_guard())
    }

    async fn handle(
        &self,
        _: ActorRef<Self::Msg>,
        message: Self::Msg,
        _: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        let LoopMessage::Failed(text) = message;
        Err(text.into())
    }
}
