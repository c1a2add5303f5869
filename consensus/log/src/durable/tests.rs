//! Tests of the sync thread, with an engine that records which data would survive a power loss.

use std::collections::BTreeMap;
use std::sync::Condvar;
use std::sync::atomic::{AtomicBool, Ordering};

use super::*;

type Entries = BTreeMap<Vec<u8>, Vec<u8>>;

/// An engine that separates written data from durable data. It can fail syncs or skip them
/// silently.
#[derive(Default)]
struct Recorder {
    volatile: Mutex<Entries>,
    durable: Mutex<Entries>,
    syncs: Mutex<u64>,
    /// Syncs block while this is `true`.
    shut: std::sync::Mutex<bool>,
    opened: Condvar,
    fails: AtomicBool,
    lies: AtomicBool,
}

impl LogEngine for Recorder {
    fn write(&self, batch: EngineBatch) -> io::Result<()> {
        let mut volatile = self.volatile.lock();
        for (key, value) in batch.writes {
            match value {
                Some(value) => volatile.insert(key, value),
                None => volatile.remove(&key),
            };
        }
        Ok(())
    }

    fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        Ok(self.volatile.lock().get(key).cloned())
    }

    fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        visit: &mut dyn FnMut(&[u8], &[u8]) -> bool,
    ) -> io::Result<()> {
        let range = from.to_vec()..to.to_vec();
        self.volatile.lock().range(range).all(|(key, value)| visit(key, value));
        Ok(())
    }

    fn sync(&self) -> io::Result<()> {
        let written = self.volatile.lock().clone();
        let mut shut = self.shut.lock().unwrap();
        while *shut {
            shut = self.opened.wait(shut).unwrap();
        }
        *self.syncs.lock() += 1;
        if self.fails.load(Ordering::SeqCst) {
            return Err(io::Error::from_raw_os_error(5));
        }
        if !self.lies.load(Ordering::SeqCst) {
            *self.durable.lock() = written;
        }
        Ok(())
    }
}

impl Recorder {
    fn shut(&self, shut: bool) {
        *self.shut.lock().unwrap() = shut;
        self.opened.notify_all();
    }
}

struct Bench {
    recorder: Arc<Recorder>,
    durable: Arc<Durable>,
    folder: tempfile::TempDir,
}

fn bench() -> Bench {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("mark");
    std::fs::write(&path, Mark::new_file(MarkState::default())).unwrap();
    let recorder = Arc::new(Recorder::default());
    let engine: Arc<dyn LogEngine> = Arc::clone(&recorder) as _;
    let durable = Arc::new(Durable::start(engine, Mark::open(&path).unwrap()).unwrap());
    Bench { recorder, durable, folder }
}

fn key(number: u64) -> Vec<u8> {
    number.to_be_bytes().to_vec()
}

/// Writes 200 values, each with a barrier, and simulates a power loss at each acknowledgement.
/// Returns the number of acknowledged values that are missing on the disk.
fn lost_after_power_loss(bench: &Bench) -> usize {
    let lost = Arc::new(Mutex::new(0));
    for number in 1..=200 {
        let mut batch = EngineBatch::default();
        batch.put(key(number), b"value".to_vec());
        bench.durable.engine().unwrap().write(batch).unwrap();
        let (recorder, lost) = (Arc::clone(&bench.recorder), Arc::clone(&lost));
        let done = move |result: io::Result<()>| {
            if result.is_ok() && !recorder.durable.lock().contains_key(&key(number)) {
                *lost.lock() += 1;
            }
        };
        bench.durable.barrier(MarkUpdate::Reached(number), Box::new(done));
    }
    bench.durable.close();
    Arc::into_inner(lost).map_or(usize::MAX, Mutex::into_inner)
}

#[test]
fn acknowledged_writes_survive_a_power_loss() {
    assert_eq!(lost_after_power_loss(&bench()), 0);
    // Verifies that the check can fail, with an engine that acknowledges without a sync.
    let liar = bench();
    liar.recorder.lies.store(true, Ordering::SeqCst);
    assert_eq!(lost_after_power_loss(&liar), 200);
}

#[test]
fn queued_barriers_share_a_sync_and_complete_in_order() {
    let bench = bench();
    bench.recorder.shut(true);
    let order = Arc::new(Mutex::new(Vec::new()));
    for number in 0..100 {
        let order = Arc::clone(&order);
        bench.durable.barrier(MarkUpdate::Keep, Box::new(move |_| order.lock().push(number)));
    }
    assert!(order.lock().is_empty(), "nothing is answered before the sync");
    bench.recorder.shut(false);
    bench.durable.close();
    assert_eq!(*order.lock(), (0..100).collect::<Vec<_>>());
    assert!(*bench.recorder.syncs.lock() <= 3, "{}", bench.recorder.syncs.lock());
}

#[test]
fn a_failed_sync_is_final() {
    let bench = bench();
    bench.recorder.fails.store(true, Ordering::SeqCst);
    let answers = Arc::new(Mutex::new(Vec::new()));
    for _ in 0..3 {
        let (sender, receiver) = sync_channel(1);
        let answers = Arc::clone(&answers);
        let done = move |result: io::Result<()>| {
            answers.lock().push(result.map_err(|error| error.to_string()));
            sender.send(()).unwrap();
        };
        bench.durable.barrier(MarkUpdate::Reached(9), Box::new(done));
        receiver.recv().unwrap();
        bench.recorder.fails.store(false, Ordering::SeqCst);
    }
    assert!(answers.lock().iter().all(Result::is_err), "{:?}", answers.lock());
    assert_eq!(*bench.recorder.syncs.lock(), 1);
    assert!(bench.durable.failure().borrow().as_deref().unwrap().contains("sync failed"));
    bench.durable.close();
    let mark = Mark::open(&bench.folder.path().join("mark")).unwrap();
    assert_eq!(mark.state.index, 0, "the mark never says what was not synced");
}

#[test]
fn the_mark_lags_and_is_lowered_before_a_truncation() {
    let bench = bench();
    let path = bench.folder.path().join("mark");
    let wait = |update| {
        let (sender, receiver) = sync_channel(1);
        bench.durable.barrier(update, Box::new(move |result| sender.send(result).unwrap()));
        receiver.recv().unwrap().unwrap();
    };
    let vote = MarkedVote { term: 4, committed: false, node_id: 1 };
    wait(MarkUpdate::Reached(12));
    wait(MarkUpdate::Vote(vote));
    assert_eq!(Mark::open(&path).unwrap().state, MarkState { index: 12, vote: Some(vote) });
    wait(MarkUpdate::Lower(10));
    assert_eq!(Mark::open(&path).unwrap().state.index, 10);
    wait(MarkUpdate::Reached(15));
    bench.durable.close();
    assert_eq!(Mark::open(&path).unwrap().state.index, 15);
}
