//! The limits that a job's process puts on itself.

use std::io;
use std::time::Instant;

use thread_priority::{NormalThreadSchedulePolicy, ThreadPriority, ThreadSchedulePolicy};

use crate::error::Resource;
use crate::memory;
use crate::order::Limits;

/// Gives this thread and all later ones the lowest priority. Returns a note for each failure: a
/// container may forbid a step, and the job is still of use then.
pub(super) fn lower_priority() -> Vec<String> {
    let mut notes = Vec::new();
    if let Err(error) = set_policy(NormalThreadSchedulePolicy::Other) {
        notes.push(format!("the job may slow decisions: its priority cannot be lowered ({error})"));
    }
    #[cfg(target_os = "linux")]
    {
        // The library also tries to reset the nice value, which only root may and this class
        // ignores. So its result says nothing, and the class is read back.
        drop(set_policy(NormalThreadSchedulePolicy::Idle));
        let idle = ThreadSchedulePolicy::Normal(NormalThreadSchedulePolicy::Idle);
        if thread_priority::thread_schedule_policy().ok() != Some(idle) {
            notes.push("the job may slow decisions: the system refuses SCHED_IDLE".to_owned());
        }
        if let Err(error) = std::fs::write("/proc/self/oom_score_adj", "1000") {
            notes.push(format!("a lack of memory may end the node before the job ({error})"));
        }
        // A program that collects core dumps may ignore their limit. It then gets no memory.
        if let Err(error) = std::fs::write("/proc/self/coredump_filter", "0") {
            notes.push(format!("the system may collect a core dump with rows ({error})"));
        }
    }
    notes
}

fn set_policy(policy: NormalThreadSchedulePolicy) -> Result<(), thread_priority::Error> {
    let (thread, policy) =
        (thread_priority::thread_native_id(), ThreadSchedulePolicy::Normal(policy));
    thread_priority::set_thread_priority_and_policy(thread, ThreadPriority::Min, policy)
}

/// Forbids core dumps and oversized files, and starts the thread that watches time and memory.
pub(super) fn enforce(limits: Limits) -> io::Result<()> {
    rlimit::Resource::CORE.set(0, 0)?;
    let file_bytes = limits.disk_bytes().min(rlimit::Resource::FSIZE.get()?.0);
    rlimit::Resource::FSIZE.set(file_bytes, file_bytes)?;
    let started = Instant::now();
    spawn("job-limits", move || {
        loop {
            if started.elapsed() >= limits.time {
                exit_exhausted(Resource::Time);
            }
            let used = memory::used_bytes(std::process::id());
            if used.is_some_and(|used| used > limits.memory_bytes()) {
                exit_exhausted(Resource::Memory);
            }
            std::thread::sleep(memory::CHECK_INTERVAL);
        }
    })
}

/// Starts the thread that ends the process when standard input closes. The system closes it however
/// the node ends.
pub(super) fn exit_with_parent() -> io::Result<()> {
    spawn("job-parent", || {
        drop(io::copy(&mut io::stdin(), &mut io::sink()));
        std::process::exit(1);
    })
}

pub(super) fn exit_exhausted(resource: Resource) -> ! {
    std::process::exit(resource.exit_status())
}

fn spawn(name: &str, work: impl FnOnce() + Send + 'static) -> io::Result<()> {
    std::thread::Builder::new().name(name.to_owned()).spawn(work).map(drop)
}
