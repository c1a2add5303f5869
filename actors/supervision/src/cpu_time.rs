//! The processor time of each duty and background service.
//!
//! Tasks share threads, so a meter reads the thread's CPU clock around each poll. Tasks and blocking
//! work from [`crate::spawn`] inherit the meter of their caller. Decisions have no meter, because each
//! reading is a system call.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::BoxFuture;
use parking_lot::Mutex;
use rustix::time::{ClockId, clock_gettime};

/// All meters of the process. Their names come from the source, so their number is fixed.
static METERS: Mutex<BTreeMap<String, CpuMeter>> = Mutex::new(BTreeMap::new());

thread_local! {
    static RUNNING: RefCell<Option<Running>> = const { RefCell::new(None) };
}

/// The meter that a thread works for.
struct Running {
    meter: CpuMeter,
    /// The thread's CPU time, up to which the meter has been charged.
    charged_until: Duration,
}

/// The processor time of one name, in nanoseconds. Clones share it.
#[derive(Debug, Clone, Default)]
pub struct CpuMeter(Arc<AtomicU64>);

impl CpuMeter {
    /// Returns the meter of a name.
    #[must_use]
    pub fn named(name: &str) -> Self {
        METERS.lock().entry(name.to_owned()).or_default().clone()
    }

    /// Runs work on this thread, and charges its processor time. An outer meter pauses meanwhile.
    pub fn measure<T>(&self, work: impl FnOnce() -> T) -> T {
        let _outer = Paused(switch_to(Some(self.clone())));
        work()
    }

    /// Charges each poll of a future.
    pub(crate) fn measure_polls<T: 'static>(
        self,
        mut work: BoxFuture<'static, T>,
    ) -> BoxFuture<'static, T> {
        Box::pin(std::future::poll_fn(move |context| self.measure(|| work.poll_unpin(context))))
    }

    fn used(&self) -> Duration {
        Duration::from_nanos(self.0.load(Ordering::Relaxed))
    }
}

/// An outer meter. It runs again when this is dropped, also after a panic.
struct Paused(Option<CpuMeter>);

impl Drop for Paused {
    fn drop(&mut self) {
        switch_to(self.0.take());
    }
}

/// Charges the running meter and returns it. From now on the thread works for `next`.
fn switch_to(next: Option<CpuMeter>) -> Option<CpuMeter> {
    let now = thread_time();
    let ended = RUNNING.replace(next.map(|meter| Running { meter, charged_until: now }))?;

    let used = now.saturating_sub(ended.charged_until);
    ended.meter.0.fetch_add(used.as_nanos().try_into().unwrap_or(0), Ordering::Relaxed);
    Some(ended.meter)
}

fn thread_time() -> Duration {
    let time = clock_gettime(ClockId::ThreadCPUTime);
    Duration::new(time.tv_sec.unsigned_abs(), time.tv_nsec.try_into().unwrap_or(0))
}

pub(crate) fn current_meter() -> Option<CpuMeter> {
    RUNNING.with_borrow(|running| running.as_ref().map(|running| running.meter.clone()))
}

/// Returns work that charges the caller's meter, on whichever thread it runs.
pub fn inherit<T>(work: impl FnOnce() -> T) -> impl FnOnce() -> T {
    let meter = current_meter();

    move || match meter {
        Some(meter) => meter.measure(work),
        None => work(),
    }
}

/// Charges this thread's work so far. A thread that never ends calls this in each round of its loop.
pub fn flush() {
    switch_to(current_meter());
}

/// Returns the processor time of each name since the process started.
#[must_use]
pub fn totals() -> BTreeMap<String, Duration> {
    METERS.lock().iter().map(|(name, meter)| (name.clone(), meter.used())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spawn;

    const WORK: Duration = Duration::from_millis(20);

    /// Uses processor time, however busy the machine is.
    fn compute() {
        let until = thread_time() + WORK;
        while thread_time() < until {}
    }

    #[tokio::test]
    async fn a_task_is_charged_for_the_tasks_and_the_blocking_work_that_it_starts() {
        let duty = async {
            compute();
            spawn::task("test", async { compute() }).await.unwrap();
            spawn::blocking("test", compute).await.unwrap();
        };
        CpuMeter::named("parent").measure_polls(Box::pin(duty)).await;

        let used = totals()["parent"];
        assert!(used >= 3 * WORK, "{used:?}");

        spawn::blocking("test", compute).await.unwrap();
        assert_eq!(totals()["parent"], used, "work without a meter");
    }

    #[test]
    fn an_outer_meter_pauses_and_goes_on_after_a_panic() {
        let outer = CpuMeter::default();
        let inner = CpuMeter::default();
        let began = thread_time();

        outer.measure(|| {
            spawn::catch_panic("test", || {
                inner.measure(|| {
                    compute();
                    panic!("deliberate")
                })
            });

            compute();
            flush();
            assert!(outer.used() >= WORK);
        });

        assert!(inner.used() >= WORK);
        assert!(outer.used() + inner.used() <= thread_time() - began, "time counts twice");
    }
}
