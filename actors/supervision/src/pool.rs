//! A pool of supervised workers behind one bounded queue.
//!
//! ```text
//! handle ── permit? ──> a scratch is free and nobody waits: the job runs in the caller's task
//!    │ full: Overloaded
//!    └──> queue (bounded, shared) <── pulls ── worker task, as soon as a scratch is free
//!            └─ awaits the result until its deadline
//! ```
//!
//! One job is the whole rules stage of a request. There are as many scratches as workers, and a job
//! needs one, so that many jobs run at once at most. Most jobs find a free scratch: they run where
//! they are and wake no other task. Callers and workers are tasks of one runtime, so a job holds up
//! one thread in either case.
//!
//! The queue is shared memory and not a mailbox, because an actor that fails loses its mailbox. A
//! panic must cost one request and not those that wait behind it. Its job drops the scratch and
//! passes the panic to a worker, whose actor fails with it, is counted, and restarts.
//! `docs/internals/figures.md` compares ractor's factory, one mailbox per worker, this queue, and
//! dedicated threads.
//!
//! The pool handles admission and panics. It does not know what a job computes.

mod worker;

use std::collections::VecDeque;
use std::ops::ControlFlow;
use std::panic::AssertUnwindSafe;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Instant;

use parking_lot::Mutex;
use tokio::sync::{Notify, oneshot};

use crate::spawn::panic_text;
use crate::supervisor::{ChildSpec, Gauge, RestartPolicy, TreeEntry};
use worker::pull;

/// Size and limits of a pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolOptions {
    /// The pool's name in the tree and in metrics.
    pub name: &'static str,
    /// Workers, 1 to 256.
    pub workers: usize,
    /// Maximum jobs that wait or run. Further jobs are shed.
    pub jobs_max: usize,
}

impl PoolOptions {
    fn workers(&self) -> usize {
        self.workers.clamp(1, 256)
    }
}

/// Error of a job.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PoolError {
    /// Too many jobs wait.
    #[error("too many requests wait for the {0} workers: try again")]
    Overloaded(&'static str),
    /// The job panicked, and its worker restarts.
    #[error("a fault of the program ended a worker: report the log of the node")]
    Panicked(String),
    /// The deadline passed before the job was done.
    #[error("the time for it ran out: try again")]
    DeadlineExceeded,
    /// The pool has stopped.
    #[error("the pool is stopped")]
    Stopped,
}

/// A job for a worker. It sends the result to its caller, and returns the text of a panic, if there
/// was one.
type Job<S> = Box<dyn FnOnce(&mut S) -> Result<(), String> + Send>;

/// Jobs that wait, and the scratches that no job uses.
struct Jobs<S> {
    waiting: VecDeque<Job<S>>,
    scratches: Vec<S>,
}

impl<S> Jobs<S> {
    /// Takes the next job with a scratch, if there are both.
    fn next(&mut self) -> Option<(Job<S>, S)> {
        let scratch = self.scratches.pop()?;
        match self.waiting.pop_front() {
            Some(job) => Some((job, scratch)),
            None => {
                self.scratches.push(scratch);
                None
            }
        }
    }
}

struct PoolState<S> {
    options: PoolOptions,
    jobs: Mutex<Jobs<S>>,
    wake: Notify,
    in_flight: AtomicUsize,
}

impl<S> PoolState<S> {
    /// Takes a scratch for a job in the caller's task. There is none while other jobs wait.
    fn free_scratch(&self) -> Option<S> {
        let mut jobs = self.jobs.lock();
        if jobs.waiting.is_empty() { jobs.scratches.pop() } else { None }
    }

    /// Returns the scratch of a job that has ended, and wakes a worker if a job waits for it.
    fn release(&self, scratch: S) {
        let mut jobs = self.jobs.lock();
        jobs.scratches.push(scratch);
        let has_waiting = !jobs.waiting.is_empty();
        drop(jobs);
        if has_waiting {
            self.wake.notify_one();
        }
    }

    fn queue(&self, job: Job<S>) {
        self.jobs.lock().waiting.push_back(job);
        self.wake.notify_one();
    }
}

impl<S: Send> Gauge for PoolState<S> {
    fn depth_and_limit(&self) -> (u64, u64) {
        (self.in_flight.load(Ordering::Relaxed) as u64, self.options.jobs_max as u64)
    }
}

/// Handle to a pool whose workers each own a scratch `S`. Clones share the pool.
pub struct Pool<S> {
    shared: Arc<PoolState<S>>,
}

impl<S> Clone for Pool<S> {
    fn clone(&self) -> Self {
        Self { shared: Arc::clone(&self.shared) }
    }
}

impl<S> std::fmt::Debug for Pool<S> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.debug_struct("Pool").field("options", &self.shared.options).finish()
    }
}

/// Permission to run one job. It is released when the job ends, in whatever way.
pub struct Permit<S> {
    shared: Arc<PoolState<S>>,
    /// Permits in use before this one.
    position: usize,
}

impl<S> std::fmt::Debug for Permit<S> {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "Permit({})", self.position)
    }
}

/// Result of a job.
#[derive(Debug)]
pub struct JobResult<T> {
    /// The caller's result.
    pub result: T,
    /// Text of a panic that the job caught itself. The caller gets its result, but the worker ends,
    /// because its scratch may be inconsistent.
    pub panic: Option<String>,
}

impl<S> Drop for Permit<S> {
    fn drop(&mut self) {
        self.shared.in_flight.fetch_sub(1, Ordering::AcqRel);
    }
}

impl<S: Default + Send + 'static> Pool<S> {
    /// Creates a pool. Its workers start with the branch from [`Pool::branch`].
    #[must_use]
    pub fn new(options: PoolOptions) -> Self {
        let jobs = Mutex::new(Jobs {
            waiting: VecDeque::new(),
            scratches: (0..options.workers()).map(|_| S::default()).collect(),
        });
        let wake = Notify::new();
        let in_flight = AtomicUsize::new(0);
        Self { shared: Arc::new(PoolState { options, jobs, wake, in_flight }) }
    }

    /// Returns the branch of the supervision tree that runs this pool.
    #[must_use]
    pub fn branch(&self) -> ChildSpec {
        let options = &self.shared.options;
        let gauge: Arc<dyn Gauge> = Arc::clone(&self.shared) as Arc<dyn Gauge>;
        let entry = TreeEntry::with_gauge(options.name, "supervisor", Some(gauge));
        let workers = (0..options.workers()).map(|number| {
            let shared = Arc::clone(&self.shared);
            let entry = TreeEntry::new(format!("{}-{number}", options.name), "worker");
            ChildSpec::task(entry, RestartPolicy::worker(), move |stop| {
                pull(Arc::clone(&shared), stop)
            })
        });
        ChildSpec::branch(entry, RestartPolicy::branch(), workers.collect())
    }

    /// Runs `work` with a scratch. A job is skipped if its caller stops waiting before it begins.
    ///
    /// # Errors
    /// [`PoolError`]. After `DeadlineExceeded`, the work may still run to its end.
    pub async fn run<T, F>(&self, deadline: Instant, work: F) -> Result<T, PoolError>
    where
        T: Send + 'static,
        F: FnOnce(&mut S) -> T + Send + 'static,
    {
        self.admit()?
            .run(deadline, |scratch| JobResult { result: work(scratch), panic: None })
            .await
    }

    /// Takes a permit, before the job's data is handed over.
    ///
    /// # Errors
    /// [`PoolError::Overloaded`].
    pub fn admit(&self) -> Result<Permit<S>, PoolError> {
        let permit = self.admit_always();
        if permit.position < self.shared.options.jobs_max {
            return Ok(permit);
        }
        let name = self.shared.options.name;
        metrics::counter!("verdict_shed_total", "stage" => name).increment(1);
        Err(PoolError::Overloaded(name))
    }

    /// Takes a permit beyond the limit, for the second job of an admitted request. There are never
    /// more of these than requests.
    #[must_use]
    pub fn admit_always(&self) -> Permit<S> {
        let position = self.shared.in_flight.fetch_add(1, Ordering::AcqRel);
        Permit { shared: Arc::clone(&self.shared), position }
    }
}

impl<S: Default + Send + 'static> Permit<S> {
    /// Runs `work` in the caller's task if a scratch is free, else on a worker. If the work reports a
    /// panic that it caught, a worker fails with it.
    ///
    /// # Errors
    /// [`PoolError`], except `Overloaded`.
    pub async fn run<T, F>(self, deadline: Instant, work: F) -> Result<T, PoolError>
    where
        T: Send + 'static,
        F: FnOnce(&mut S) -> JobResult<T> + Send + 'static,
    {
        match self.shared.free_scratch() {
            Some(scratch) => self.run_here(deadline, scratch, work),
            None => self.run_on_worker(deadline, work).await,
        }
    }

    /// Runs `work` on an input at once, so the work may borrow. Without a free scratch, it returns the
    /// permit and the input for [`Self::run`].
    pub fn try_run<I, T>(
        self,
        deadline: Instant,
        input: I,
        work: impl FnOnce(I, &mut S) -> JobResult<T>,
    ) -> ControlFlow<Result<T, PoolError>, (Self, I)> {
        match self.shared.free_scratch() {
            Some(scratch) => {
                ControlFlow::Break(self.run_here(deadline, scratch, |scratch| work(input, scratch)))
            }
            None => ControlFlow::Continue((self, input)),
        }
    }

    fn run_here<T>(
        self,
        deadline: Instant,
        mut scratch: S,
        work: impl FnOnce(&mut S) -> JobResult<T>,
    ) -> Result<T, PoolError> {
        if Instant::now() >= deadline {
            self.shared.release(scratch);
            return Err(PoolError::DeadlineExceeded);
        }
        let (result, panic) = run_caught(&mut scratch, work);
        match panic {
            None => self.shared.release(scratch),
            Some(text) => {
                self.shared.release(S::default());
                let shared = Arc::clone(&self.shared);
                shared.queue(Box::new(move |_| {
                    // The permit bounds the panics that wait for a worker.
                    drop(self);
                    Err(text)
                }));
            }
        }
        result
    }

    async fn run_on_worker<T, F>(self, deadline: Instant, work: F) -> Result<T, PoolError>
    where
        T: Send + 'static,
        F: FnOnce(&mut S) -> JobResult<T> + Send + 'static,
    {
        let shared = Arc::clone(&self.shared);
        let (answer, answered) = oneshot::channel();
        shared.queue(Box::new(move |scratch| {
            let _permit = self;
            if answer.is_closed() {
                return Ok(());
            }
            let (result, panic) = run_caught(scratch, work);
            // The caller may have left.
            drop(answer.send(result));
            panic.map_or(Ok(()), Err)
        }));
        drop(shared);
        match tokio::time::timeout_at(deadline.into(), answered).await {
            Ok(Ok(result)) => result,
            Ok(Err(_)) => Err(PoolError::Stopped),
            Err(_) => Err(PoolError::DeadlineExceeded),
        }
    }
}

/// Runs a job. Returns its result, and the text of a panic if there was one.
fn run_caught<S, T>(
    scratch: &mut S,
    work: impl FnOnce(&mut S) -> JobResult<T>,
) -> (Result<T, PoolError>, Option<String>) {
    match std::panic::catch_unwind(AssertUnwindSafe(|| work(scratch))) {
        Ok(JobResult { result, panic }) => (Ok(result), panic),
        Err(panic) => {
            let text = panic_text(&*panic);
            (Err(PoolError::Panicked(text.clone())), Some(text))
        }
    }
}

#[cfg(test)]
mod tests;
