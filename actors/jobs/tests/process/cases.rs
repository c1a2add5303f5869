//! The test cases.

use std::io::BufRead;
use std::path::{Path, PathBuf};
use std::pin::Pin;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::json;
use verdict_config::model::ModelValue;
use verdict_config::{Code, TimestampMs};
use verdict_jobs::{Event, JobError, JobProcess, Limits, Order, Output};
use verdict_learning::set::{SetRow, TrainingSet};
use verdict_test_support::{TIMEOUT, until};

use crate::fake::PRIVATE;

type Case = fn() -> Pin<Box<dyn Future<Output = ()>>>;

macro_rules! cases {
    ($($name:ident),* $(,)?) => {
        pub const ALL: &[(&str, Case)] = &[$((stringify!($name), || Box::pin($name()))),*];
    };
}

cases!(
    order_and_result_arrive_whole_although_every_wait_is_cancelled,
    all_threads_have_the_lowest_priority,
    a_killed_job_resumes_from_an_encrypted_checkpoint,
    a_checkpoint_of_another_training_is_ignored_with_a_note,
    each_limit_ends_the_job_and_names_its_key,
    the_node_ends_a_stopped_process_at_its_time_limit,
    the_process_keeps_its_limits_while_the_node_does_not_look,
    failures_have_codes_and_show_no_rows,
    the_process_ends_with_its_handle_and_with_its_parent,
);

fn order(name: &str, folder: &Path, rows: u32) -> Order {
    let task = json!({ "name": name, "version": "2", "parent": "p", "seed": 1, "released": false,
        "definition": { "learning": "risk", "flow": "checkout" } });
    let manifest = json!({ "content_hash": "ab", "rows": rows, "query": { "flow": "checkout",
        "as_of": "2026-01-01T00:00:00Z", "data": {}, "training": {} } });
    let row = |number: u32| SetRow {
        context: Default::default(),
        decision: u128::MAX - u128::from(number),
        unit: None,
        at: TimestampMs(number.into()),
        cells: vec![ModelValue::Text(PRIVATE.to_owned()), ModelValue::Number(0.1)],
        label: "good".to_owned(),
        labelled_at: TimestampMs(number.into()),
        key: None,
        source: None,
        weight: 1.0,
        declined: false,
        backfilled: false,
    };
    let manifest = serde_json::from_value(manifest).unwrap();
    Order {
        task: serde_json::from_value(task).unwrap(),
        champion: [("empty".to_owned(), Vec::new())].into(),
        set: TrainingSet { manifest, rows: (0..rows).map(row).collect(), unlabelled: Vec::new() },
        folder: folder.to_owned(),
        checkpoint_key: [7; 32],
        // At its priority, a process can wait long on a busy machine.
        limits: Limits { time: TIMEOUT * 5, memory_mib: 1_024, disk_mib: 64, threads: 1 },
    }
}

fn this_program() -> PathBuf {
    std::env::current_exe().unwrap()
}

async fn start(order: Order) -> JobProcess {
    JobProcess::start(&this_program(), &["--fake-worker"], order).await.unwrap()
}

/// Returns the events before the fake begins to wait.
async fn until_waiting(job: &mut JobProcess) -> Vec<Event> {
    let mut events = Vec::new();
    loop {
        match job.next().await.unwrap() {
            Event::Stage(stage) if stage == "waiting" => return events,
            event => events.push(event),
        }
    }
}

async fn finish(job: &mut JobProcess) -> (Vec<Event>, Result<Output, JobError>) {
    let mut events = Vec::new();
    loop {
        match job.next().await {
            Ok(Event::Finished(output)) => return (events, Ok(*output)),
            Ok(event) => events.push(event),
            Err(error) => return (events, Err(error)),
        }
    }
}

async fn error_of(order: Order) -> JobError {
    finish(&mut start(order).await).await.1.unwrap_err()
}

fn signal(name: &str, process: u32) {
    let line = format!("kill -{name} {process}");
    assert!(Command::new("sh").args(["-c", &line]).status().unwrap().success());
}

/// Returns the letter of a process's state; `None` if it does not exist.
fn state(process: u32) -> Option<char> {
    let text = if cfg!(target_os = "linux") {
        let stat = std::fs::read_to_string(format!("/proc/{process}/stat")).ok()?;
        stat.rsplit(')').next()?.to_owned()
    } else {
        let output = Command::new("ps").args(["-o", "stat=", "-p", &process.to_string()]).output();
        String::from_utf8(output.unwrap().stdout).unwrap()
    };
    text.trim().chars().next()
}

fn files_of(folder: &Path) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(folder.join("checkpoints")).unwrap();
    entries.map(|entry| entry.unwrap().path()).collect()
}

#[track_caller]
fn assert_limit(error: &JobError, key: &str) {
    assert_eq!(error.code(), Code::JobLimit, "{error}");
    assert!(error.to_string().contains(&format!("`budget.{key}`")), "{error}");
}

async fn order_and_result_arrive_whole_although_every_wait_is_cancelled() {
    let folder = tempfile::tempdir().unwrap();
    let mut order = order("echo", folder.path(), 4_000);
    order.champion.insert("weights".to_owned(), (0..=250).cycle().take(200_000).collect());
    let mut expected = order.champion.clone();
    expected.insert("rows".to_owned(), serde_json::to_vec(&order.set.rows).unwrap());
    let (mut job, mut events) = (start(order).await, Vec::new());
    let output = loop {
        match tokio::time::timeout(Duration::ZERO, job.next()).await.map(Result::unwrap) {
            Ok(Event::Finished(output)) => break output,
            Ok(event) => events.push(event),
            Err(_) => {}
        }
    };
    assert!(output.model == Some(expected));
    let progress = Event::Progress { done: 2, total: 2 };
    assert_eq!(events, [Event::Stage("copying".into()), progress, Event::Note("a note".into())]);
    assert_eq!(job.next().await.unwrap_err().code(), Code::JobState);
}

async fn all_threads_have_the_lowest_priority() {
    let folder = tempfile::tempdir().unwrap();
    let mut order = order("threads", folder.path(), 1);
    order.limits.threads = 3;
    let mut job = start(order).await;
    let events = until_waiting(&mut job).await;
    if !cfg!(target_os = "linux") {
        return assert!(matches!(&events[..], [Event::Note(note)] if note.starts_with("3 ")));
    }
    assert_eq!(events, [Event::Note("3 RAYON_NUM_THREADS".into())]);
    let process = PathBuf::from(format!("/proc/{}", job.id()));
    let read = |path: PathBuf| std::fs::read_to_string(path).unwrap();
    let policies = std::fs::read_dir(process.join("task")).unwrap().map(|thread| {
        let stat = read(thread.unwrap().path().join("stat"));
        stat.rsplit(')').next().unwrap().split_whitespace().nth(38).unwrap().to_owned()
    });
    // SCHED_IDLE for the main thread, two watchers and the pool.
    assert_eq!(policies.collect::<Vec<_>>(), ["5"; 6]);
    assert_eq!(read(process.join("oom_score_adj")).trim(), "1000");
    let limits = read(process.join("limits"));
    let core = limits.lines().find_map(|line| line.strip_prefix("Max core file size")).unwrap();
    assert_eq!(core.split_whitespace().collect::<Vec<_>>(), ["0", "0", "bytes"]);
}

async fn a_killed_job_resumes_from_an_encrypted_checkpoint() {
    let folder = tempfile::tempdir().unwrap();
    let order = order("resume", folder.path(), 10);
    let mut job = start(order.clone()).await;
    assert_eq!(until_waiting(&mut job).await, []);
    signal("KILL", job.id());
    assert_eq!(job.next().await, Err(JobError::Killed(9)));
    assert_eq!(std::fs::read_dir(folder.path()).unwrap().count(), 1);
    assert_eq!(files_of(folder.path()).len(), 2);
    for path in files_of(folder.path()) {
        let bytes = [path.to_str().unwrap().as_bytes(), &std::fs::read(&path).unwrap()].concat();
        assert!(!String::from_utf8_lossy(&bytes).contains(PRIVATE), "{path:?}");
    }
    let rows = serde_json::to_vec(&order.set.rows).unwrap();
    let (events, output) = finish(&mut start(order).await).await;
    assert_eq!(events, [Event::Resumed]);
    assert_eq!(output.unwrap().model.unwrap()["state"], rows);
}

async fn a_checkpoint_of_another_training_is_ignored_with_a_note() {
    let folder = tempfile::tempdir().unwrap();
    let mut order = order("resume", folder.path(), 10);
    until_waiting(&mut start(order.clone()).await).await;
    let changes: [fn(&mut Order); 5] = [
        |order| order.set.manifest.content_hash.push('0'),
        |order| order.task.seed += 1,
        |order| drop(order.champion.insert("other".to_owned(), vec![1])),
        |order| order.checkpoint_key[0] += 1,
        |order| {
            for path in files_of(&order.folder) {
                let bytes = std::fs::read(&path).unwrap();
                std::fs::write(path, &bytes[..bytes.len() - 1]).unwrap();
            }
        },
    ];
    for change in changes {
        change(&mut order);
        let events = until_waiting(&mut start(order.clone()).await).await;
        let is_noted = matches!(&events[..], [Event::Note(note)] if note.contains("corrupted"));
        assert!(is_noted, "{events:?}");
    }
}

async fn each_limit_ends_the_job_and_names_its_key() {
    let folder = tempfile::tempdir().unwrap();
    let limited = |name: &str, change: fn(&mut Limits)| {
        let mut order = order(name, folder.path(), 1);
        change(&mut order.limits);
        order
    };
    let slow = limited("wait", |limits| limits.time = Duration::from_millis(100));
    assert_limit(&error_of(slow).await, "time");
    assert_limit(&error_of(limited("memory", |limits| limits.memory_mib = 64)).await, "memory_mib");
    let (events, result) = finish(&mut start(limited("disk", |it| it.disk_mib = 1)).await).await;
    assert_limit(&result.unwrap_err(), "disk_mib");
    assert!(matches!(&events[..], [Event::Note(note)] if note.contains("embeddings")));
    let sizes = files_of(folder.path()).into_iter().map(|path| path.metadata().unwrap().len());
    assert!(sizes.sum::<u64>() <= 1 << 20);
}

async fn the_node_ends_a_stopped_process_at_its_time_limit() {
    let folder = tempfile::tempdir().unwrap();
    let mut order = order("wait", folder.path(), 1);
    order.limits.time = Duration::from_millis(200);
    let mut job = start(order).await;
    signal("STOP", job.id());
    assert_limit(&job.next().await.unwrap_err(), "time");
    until("the end of the process", || state(job.id()).is_none()).await;
}

async fn the_process_keeps_its_limits_while_the_node_does_not_look() {
    let folder = tempfile::tempdir().unwrap();
    let mut order = order("memory", folder.path(), 1);
    order.limits.memory_mib = 64;
    let mut job = start(order).await;
    assert_eq!(job.next().await, Ok(Event::Stage("allocating".into())));
    until("the end of the process", || state(job.id()) == Some('Z')).await;
    assert_limit(&finish(&mut job).await.1.unwrap_err(), "memory_mib");
}

async fn failures_have_codes_and_show_no_rows() {
    let folder = tempfile::tempdir().unwrap();
    let order = |name| order(name, folder.path(), 1);
    let expected = JobError::Failed { code: Code::TrainingData, detail: "no rows".to_owned() };
    assert_eq!(error_of(order("fail")).await, expected);
    let panicked = error_of(order("panic")).await.to_string();
    assert!(panicked.contains("fake.rs") && !panicked.contains(PRIVATE), "{panicked}");
    let aborted = error_of(order("abort")).await;
    assert_eq!((aborted.code(), aborted.is_retryable()), (Code::Internal, false));
    let programs: [(PathBuf, &[&str], Code); 3] = [
        (this_program(), &["--real-worker"], Code::ModelInvalid),
        ("/bin/sh".into(), &["-c", "echo this is no frame; read line"], Code::Internal),
        ("/bin/sh".into(), &["-c", "exit 0"], Code::Internal),
    ];
    for (program, arguments, code) in programs {
        let mut job = JobProcess::start(&program, arguments, order("wait")).await.unwrap();
        assert_eq!(finish(&mut job).await.1.unwrap_err().code(), code, "{arguments:?}");
    }
    assert!(JobProcess::start(&folder.path().join("absent"), &[], order("wait")).await.is_err());
}

/// Starts a job, prints the id of its process, and waits to be killed.
pub async fn be_parent(folder: &Path) {
    let mut job = start(order("wait", folder, 1)).await;
    until_waiting(&mut job).await;
    println!("{}", job.id());
    panic!("{:?}", job.next().await);
}

async fn the_process_ends_with_its_handle_and_with_its_parent() {
    let folder = tempfile::tempdir().unwrap();
    let mut job = start(order("wait", folder.path(), 1)).await;
    until_waiting(&mut job).await;
    let process = job.id();
    drop(job);
    until("no process and no zombie", || state(process).is_none()).await;

    let mut command = Command::new(this_program());
    let mut parent =
        command.arg("--parent").arg(folder.path()).stdout(Stdio::piped()).spawn().unwrap();
    let mut line = String::new();
    std::io::BufReader::new(parent.stdout.take().unwrap()).read_line(&mut line).unwrap();
    let process = line.trim().parse().unwrap();
    assert!(state(process).is_some_and(|state| state != 'Z'));
    parent.kill().unwrap();
    parent.wait().unwrap();
    until("the end of the orphan", || state(process).is_none_or(|state| state == 'Z')).await;
}
