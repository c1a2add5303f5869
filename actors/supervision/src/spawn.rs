//! Tracked tasks and blocking work.
//!
//! A bare `tokio::spawn` loses panics and outlives a drain. Every task from this module belongs to
//! one set, for which the process waits at its end ([`wait_for_all`]). A panic is logged with the
//! task's name and counted (`verdict_task_panics_total`).
//!
//! Work and results are boxed, so the program has one copy of tokio's task code, not one for each
//! caller.

use std::any::Any;
use std::marker::PhantomData;
use std::panic::AssertUnwindSafe;
use std::pin::Pin;
use std::sync::LazyLock;
use std::task::{Context, Poll};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use tokio::runtime::{Handle, RuntimeFlavor};
use tokio::sync::{Semaphore, SemaphorePermit};
use tokio::task::JoinHandle;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

use crate::cpu_time;

static TASKS: LazyLock<TaskTracker> = LazyLock::new(TaskTracker::new);

/// The turns of long computations. They get half of the processors, so that a decision finds a free one.
static TURNS: LazyLock<Semaphore> = LazyLock::new(|| {
    let processors = std::thread::available_parallelism().map_or(1, usize::from);
    Semaphore::new((processors / 2).max(1))
});

type AnyOutput = Box<dyn Any + Send>;
type AnyTask = JoinHandle<Option<AnyOutput>>;

/// Reason that a task has no result.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum TaskError {
    /// The task panicked. The log has the text.
    #[error("a fault of the program ended a task: report the log of the node")]
    Panicked,
    /// The task's threads have stopped.
    #[error("the node is shutting down")]
    Stopped,
}

/// The result of a task, as a future. The task goes on if this is dropped.
#[derive(Debug)]
pub struct Task<T>(AnyTask, PhantomData<fn() -> T>);

impl<T: 'static> Future for Task<T> {
    type Output = Result<T, TaskError>;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Self::Output> {
        let output = std::task::ready!(poll_task(&mut self.0, context))?;
        Poll::Ready(output.downcast().map(|output| *output).map_err(|_| TaskError::Panicked))
    }
}

fn poll_task(task: &mut AnyTask, context: &mut Context<'_>) -> Poll<Result<AnyOutput, TaskError>> {
    let ended = std::task::ready!(task.poll_unpin(context)).map_err(|_| TaskError::Stopped)?;
    Poll::Ready(ended.ok_or(TaskError::Panicked))
}

/// Starts a task on the current runtime.
pub fn task<T: Send + 'static>(
    name: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> Task<T> {
    task_on(&Handle::current(), name, work)
}

/// Starts a task on the threads of a runtime.
pub fn task_on<T: Send + 'static>(
    threads: &Handle,
    name: &'static str,
    work: impl Future<Output = T> + Send + 'static,
) -> Task<T> {
    let work = Box::pin(work.map(|output| Box::new(output) as AnyOutput));
    Task(start(threads, name, work), PhantomData)
}

fn start(threads: &Handle, name: &'static str, work: BoxFuture<'static, AnyOutput>) -> AnyTask {
    let work = match cpu_time::current_meter() {
        Some(meter) => meter.measure_polls(work),
        None => work,
    };

    let guarded = async move {
        let ended = AssertUnwindSafe(work).catch_unwind().await;
        ended.map_err(|panic| report_panic(name, &panic_text(&*panic))).ok()
    };
    TASKS.spawn_on(guarded, threads)
}

/// Starts blocking work (disk, compilation) on the current runtime's blocking threads, whose number
/// the runtime limits.
pub fn blocking<T: Send + 'static>(
    name: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Task<T> {
    blocking_on(&Handle::current(), name, work)
}

/// Starts blocking work on the blocking threads of a runtime.
pub fn blocking_on<T: Send + 'static>(
    threads: &Handle,
    name: &'static str,
    work: impl FnOnce() -> T + Send + 'static,
) -> Task<T> {
    Task(start_blocking(threads, name, Box::new(move || Box::new(work()))), PhantomData)
}

fn start_blocking(
    threads: &Handle,
    name: &'static str,
    work: Box<dyn FnOnce() -> AnyOutput + Send>,
) -> AnyTask {
    let work = cpu_time::inherit(work);
    TASKS.spawn_blocking_on(move || catch_panic(name, work), threads)
}

/// Waits for the turn of a long computation that nothing urgent needs. Move the turn into the
/// blocking work, which goes on if its caller is dropped.
pub async fn take_turn() -> Option<SemaphorePermit<'static>> {
    TURNS.acquire().await.ok()
}

/// Awaits a future that may compute for long between its waits. Before each poll, the thread hands
/// its other tasks to another thread. Unlike blocking work, the future holds no thread while it
/// waits, and ends when it is dropped.
pub fn aside<F: Future + Unpin>(mut work: F) -> impl Future<Output = F::Output> {
    std::future::poll_fn(move |context| match Handle::current().runtime_flavor() {
        RuntimeFlavor::MultiThread => tokio::task::block_in_place(|| work.poll_unpin(context)),
        _ => work.poll_unpin(context),
    })
}

/// Waits, at most `limit`, until every task of the process has ended. Returns how many have not.
pub async fn wait_for_all(limit: Duration) -> usize {
    TASKS.close();
    let _ = tokio::time::timeout(limit, TASKS.wait()).await;
    TASKS.len()
}

/// A group of tasks that can be stopped and awaited apart from the others. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct Spawner {
    tracker: TaskTracker,
    stop: CancellationToken,
}

impl Spawner {
    /// Starts a task of the group.
    pub fn spawn<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl Future<Output = T> + Send + 'static,
    ) -> Task<T> {
        task(name, self.tracker.track_future(work))
    }

    /// Starts blocking work of the group.
    pub fn spawn_blocking<T: Send + 'static>(
        &self,
        name: &'static str,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Task<T> {
        let member = self.tracker.token();
        blocking(name, move || {
            let _member = member;
            work()
        })
    }

    /// Returns the token that is cancelled at the end. Tasks that loop must watch it.
    #[must_use]
    pub const fn stop(&self) -> &CancellationToken {
        &self.stop
    }

    /// Cancels [`Spawner::stop`] and waits, at most `limit`, until every task has ended. Returns
    /// whether all have.
    pub async fn close_and_wait(&self, limit: Duration) -> bool {
        self.stop.cancel();
        self.tracker.close();
        tokio::time::timeout(limit, self.tracker.wait()).await.is_ok()
    }
}

/// Runs work on the current thread. Returns `None` if it panicked.
pub fn catch_panic<T>(name: &'static str, work: impl FnOnce() -> T) -> Option<T> {
    match std::panic::catch_unwind(AssertUnwindSafe(work)) {
        Ok(output) => Some(output),
        Err(panic) => {
            report_panic(name, &panic_text(&*panic));
            None
        }
    }
}

fn report_panic(name: &'static str, text: &str) {
    metrics::counter!("verdict_task_panics_total", "task" => name).increment(1);
    tracing::error!(
        task = name,
        panic = text,
        "a task ended with a fault of the program: report these lines"
    );
}

/// Returns the text of a panic's payload.
#[must_use]
pub fn panic_text(payload: &(dyn Any + Send)) -> String {
    let text = payload
        .downcast_ref::<String>()
        .map(String::as_str)
        .or_else(|| payload.downcast_ref::<&str>().copied());
    text.unwrap_or("a panic without a text").chars().take(512).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_panic_ends_only_its_task() {
        let spawner = Spawner::default();
        let failed = spawner.spawn("test", async { panic!("deliberate") });
        let worked = spawner.spawn("test", async { 7 });
        assert_eq!(failed.await, Err::<(), _>(TaskError::Panicked));
        assert_eq!(worked.await, Ok(7));
        assert!(spawner.close_and_wait(Duration::from_secs(5)).await);
    }

    #[tokio::test]
    async fn the_process_waits_for_work_whose_caller_has_gone() {
        let (release, released) = std::sync::mpsc::sync_channel::<()>(1);
        drop(blocking("test", move || released.recv()));
        assert!(wait_for_all(Duration::ZERO).await > 0);
        drop(release);
        verdict_test_support::until("all tasks end", || TASKS.is_empty()).await;
    }

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn the_only_worker_serves_other_tasks_during_work_aside() {
        let (send, sent) = std::sync::mpsc::sync_channel(1);
        let computing = Box::pin(async move {
            drop(task("other", async move { send.send(7) }));
            sent.recv_timeout(Duration::from_secs(60))
        });
        assert_eq!(task("test", aside(computing)).await, Ok(Ok(7)));
    }

    #[test]
    fn panic_texts_are_bounded() {
        let long: Box<dyn Any + Send> = Box::new("x".repeat(10_000));
        assert_eq!(panic_text(&*long).len(), 512);
        let other: Box<dyn Any + Send> = Box::new(7);
        assert_eq!(panic_text(&*other), "a panic without a text");
    }
}
