//! Task of one pool worker.

use std::sync::Arc;

use tokio_util::sync::CancellationToken;

use super::PoolState;
use crate::supervisor::LoopResult;

/// Jobs that a worker runs before it yields to other tasks of its thread. A larger number increases
/// throughput with a full queue, but delays responses.
const JOBS_PER_TURN: u32 = 4;

/// Runs jobs until one panics or the pool stops. Queued jobs are finished before the stop.
pub(super) async fn pull<S: Default>(
    shared: Arc<PoolState<S>>,
    stop: CancellationToken,
) -> LoopResult {
    let mut jobs = 0u32;
    loop {
        let woken = shared.wake.notified();
        let next = shared.jobs.lock().next();
        if let Some((job, mut scratch)) = next {
            let result = job(&mut scratch);
            if result.is_err() {
                // The panic may have left the scratch inconsistent.
                shared.release(S::default());
                // This task used up a wake-up and ends, so another worker must check the queue.
                shared.wake.notify_one();
                return result;
            }
            shared.release(scratch);
            // Callers with a finished job wait while this task holds the thread. Yielding keeps a
            // queue that never empties from delaying them.
            jobs += 1;
            if jobs.is_multiple_of(JOBS_PER_TURN) {
                tokio::task::yield_now().await;
            }
            continue;
        }
        tokio::select! {
            biased;
            () = stop.cancelled() => return Ok(()),
            () = woken => {}
        }
    }
}
