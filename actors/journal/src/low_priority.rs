//! A low priority for the steps of maintenance that cannot pause, such as sorting an index.
//!
//! At an equal priority, Linux often lets such a step run until its next tick, which is milliseconds
//! away. A thread may not raise its priority again, so each step gets a new one.

use thread_priority::ThreadPriority;
use verdict_supervision::cpu_time;

use super::JournalError;

/// A step on a smaller segment is short anyway.
const SEGMENT_BYTES_MIN: u64 = 4 << 20;
/// The nice value 10. It leaves a step a tenth of a saturated processor, so the step always ends.
const PRIORITY: u8 = 22;

/// Runs a step on a segment. The step must take no lock that a decision needs.
pub fn run<T: Send>(
    segment_bytes: u64,
    has_time: bool,
    step: impl FnOnce() -> Result<T, JournalError> + Send,
) -> Result<T, JournalError> {
    // Other systems have one nice value for the whole process.
    if !cfg!(target_os = "linux") || !has_time || segment_bytes < SEGMENT_BYTES_MIN {
        return step();
    }
    let lowered = || {
        // If a container forbids it, the step only delays decisions.
        let priority = PRIORITY.try_into().map(ThreadPriority::Crossplatform);
        let _ = priority.map(ThreadPriority::set_for_current);
        step()
    };
    std::thread::scope(|scope| {
        let thread = std::thread::Builder::new().spawn_scoped(scope, cpu_time::inherit(lowered));
        let thread = thread.map_err(|error| JournalError::io("a thread".as_ref(), &error))?;
        thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    })
}

#[cfg(test)]
#[cfg(target_os = "linux")]
mod tests {
    use super::*;

    fn nice_value() -> i32 {
        let status = std::fs::read_to_string("/proc/thread-self/stat").unwrap();
        status.rsplit_once(") ").unwrap().1.split(' ').nth(16).unwrap().parse().unwrap()
    }

    #[test]
    fn only_a_step_that_has_time_gets_the_low_priority() {
        let usual = nice_value();
        assert!(run(SEGMENT_BYTES_MIN, true, || Ok(nice_value())).unwrap() >= 10);
        assert_eq!(run(SEGMENT_BYTES_MIN, false, || Ok(nice_value())).unwrap(), usual);
    }
}
