//! Tests of the store in a folder, and of a journal's archive in it. scripts/verify-archive tests S3.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};
use std::time::Duration;

use parquet::file::reader::{FileReader, SerializedFileReader};
use serde_json::json;
use verdict_config::TimestampMs;
use verdict_config::settings::ArchiveSettings;
use verdict_config::time::DAY_MS;
use verdict_experiments::event::UnitId;
use verdict_journal::{
    DecisionId, EventCursor, FileKind, FlowPolicy, Journal, JournalHost, JournalOptions,
    JournalRole, Policy,
};
use verdict_store::{ArchiveProgress, Archiver, Store, StoreError, journal_object};

use crate::support::{TIMEOUT, decide, now, payment_node, request};

const HOLDER: &str = "Ann Secret";

fn open_store(folder: &Path) -> Store {
    let url = folder.join("store").to_str().unwrap().to_owned();
    let settings = ArchiveSettings { url, ..Default::default() };
    Store::open_for_node(&settings, Some(folder)).unwrap().unwrap()
}

fn names(store: &Store, prefix: &str) -> Vec<String> {
    store.list(prefix).unwrap().into_iter().map(|object| object.name).collect()
}

#[test]
fn a_folder_store_keeps_private_objects_and_notices_its_own_loss() {
    let folder = tempfile::tempdir().unwrap();
    let (store, root) = (open_store(folder.path()), folder.path().join("store"));
    assert!(names(&store, "").is_empty());
    for name in ["a/b/c", "a/bd", "ab"] {
        store.put(name, b"0123456789").unwrap();
    }
    assert_eq!(names(&store, "a/b"), ["a/b/c", "a/bd"]);
    assert_eq!(store.get("a/bd", Some(8..20)).unwrap(), b"89");
    let mode = |name| root.join(name).metadata().unwrap().permissions().mode() & 0o777;
    assert_eq!((mode("a"), mode("a/bd")), (0o700, 0o600));
    let file = folder.path().join("file");
    store.get_to_file("ab", &file).unwrap();
    store.put_file("again", &file).unwrap();
    assert_eq!(store.get("again", None).unwrap(), b"0123456789");
    for _ in 0..2 {
        store.delete("a/b/c").unwrap();
    }
    assert_eq!(store.get("a/b/c", None), Err(StoreError::Absent("a/b/c".to_owned())));
    assert!(store.put("../outside", b"").is_err());

    // An empty mount point is no empty store, also after a restart.
    std::fs::remove_dir_all(&root).unwrap();
    std::fs::create_dir(&root).unwrap();
    for store in [store, open_store(folder.path())] {
        assert!(store.put("ab", b"").unwrap_err().to_string().contains("mount its disk"));
        assert!(store.list("").is_err());
    }
}

#[test]
fn a_bucket_that_does_not_respond_times_out_without_its_secret() {
    let silent = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let endpoint = format!("http://{}", silent.local_addr().unwrap());
    let mut settings = json!({
        "url": "s3://records/a", "endpoint": endpoint, "region": "here", "timeout_ms": 50,
        "access_key": "hidden-id", "secret_key": "hidden-secret",
    });
    let open = |settings: &serde_json::Value| {
        Store::open(&serde_json::from_value(settings.clone()).unwrap())
    };
    let error = open(&settings).unwrap().unwrap().put("b", b"c").unwrap_err().to_string();
    assert!(error.contains("no response") && !error.contains("hidden"), "{error}");
    settings["secret_key"] = "file:no-such-secret".into();
    assert_eq!(open(&settings).unwrap_err().path, "archive.secret_key");
}

/// A compacted journal beyond its bound. It has three decisions, and two outcomes.
struct Bench {
    journal: Journal,
    store: Store,
    ids: Vec<DecisionId>,
    days_ahead: Arc<AtomicI64>,
    folder: tempfile::TempDir,
}

fn policy(regions: &[&str]) -> Policy {
    let regions = regions.iter().map(ToString::to_string).collect();
    let flow = FlowPolicy { regions, amount: Some("amount".to_owned()), ..Default::default() };
    let (flows, unit_key) = ([("payment".to_owned(), flow)].into(), Some([0; 16]));
    Policy { flows, unit_key, is_current: true, ..Default::default() }
}

impl Bench {
    async fn new() -> Self {
        let (node, mut ids) = (payment_node().await, Vec::<DecisionId>::new());
        for (card, amount) in [("ann", "5"), ("bob", "2000"), ("ann", "7")] {
            let input = request(json!({"card": card, "amount": amount, "holder": HOLDER}));
            let response = decide(&node.handle, "payment", input).await.unwrap();
            ids.push(response.decision_id.parse().unwrap());
        }
        let outcomes = json!([
            {"id": "late", "decision_id": ids[1].to_string(), "metric": "loss", "value": 2.5},
            {"id": "ann-left", "unit": "ann", "metric": "churn", "value": true},
        ]);
        let outcomes = serde_json::from_value(outcomes).unwrap();
        node.handle.outcomes().record_outcomes(outcomes).await.unwrap();
        assert!(node.handle.drain(TIMEOUT).await);
        let (store, days_ahead) = (open_store(node.folder.path()), Arc::new(AtomicI64::new(0)));
        let days = Arc::clone(&days_ahead);
        let host = JournalHost {
            node: ids[0].node(),
            role: JournalRole::Own,
            clock: Arc::new(move || TimestampMs(now().0 + days.load(Ordering::Relaxed) * DAY_MS)),
            may_expire: Arc::new(|| true),
            archive: Some(Arc::new(store.clone())),
        };
        let options = JournalOptions { bytes_max: 1, days_max: 90, ..Default::default() };
        let journal =
            Journal::open_for(&node.folder.path().join("journal"), options, host).unwrap().0;
        journal.install_window_key([1; 32]).unwrap();
        journal.set_policy(policy(&[])).unwrap();
        journal.compact().unwrap();
        Self { journal, store, ids, days_ahead, folder: node.folder }
    }

    fn archiver(&self) -> Archiver {
        Archiver::new(self.store.clone(), self.journal.clone(), Duration::ZERO)
    }

    fn has_evicted(&self) -> bool {
        let files = self.journal.files(self.journal.places().end).unwrap();
        files.iter().any(|file| file.kind == FileKind::Evicted)
    }

    /// Returns the rows of a table's partition as texts.
    fn rows(&self, table: &str, flow: &str) -> Vec<String> {
        let mut rows = Vec::new();
        for name in names(&self.store, &format!("parquet/{table}/flow={flow}/day=")) {
            let file = std::fs::File::open(self.folder.path().join("store").join(name)).unwrap();
            let reader = SerializedFileReader::new(file).unwrap();
            rows.extend(reader.get_row_iter(None).unwrap().map(|row| row.unwrap().to_string()));
        }
        rows
    }
}

fn finish(archiver: &mut Archiver) -> ArchiveProgress {
    let mut passes = (0..20).map(|_| archiver.run_pass("eu").unwrap());
    passes.find(|progress| !progress.has_more).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_down_or_in_another_region_gets_nothing_and_loses_nothing() {
    let bench = Bench::new().await;
    let (store, mut archiver) = (&bench.store, bench.archiver());
    store.put("region", b"us\n").unwrap();
    bench.journal.set_policy(policy(&["eu"])).unwrap();
    assert!(archiver.run_pass("eu").unwrap_err().to_string().contains("flow payment must not go"));
    assert_eq!(names(store, ""), ["region"]);
    store.put("region", b"eu\n").unwrap();

    let (root, away) = (bench.folder.path().join("store"), bench.folder.path().join("away"));
    std::fs::rename(&root, &away).unwrap();
    archiver.run_pass("eu").unwrap_err();
    assert!(!bench.has_evicted() && archiver.pending_bytes() > 0);
    std::fs::rename(&away, &root).unwrap();
    let progress = finish(&mut archiver);
    assert!(progress.gap.is_none() && progress.overflow.is_some(), "{progress:?}");
    assert!(bench.has_evicted() && archiver.pending_bytes() == 0);
    for name in names(store, "") {
        let text = String::from_utf8_lossy(&store.get(&name, None).unwrap()).into_owned();
        assert!(!name.contains("keys") && !text.contains(HOLDER), "{name}");
    }

    // A new process keeps what it does not know, and reports what the store has lost.
    let id = bench.journal.id();
    let newer = journal_object(id, "segment-0000000099-0000000000000001.vp");
    store.put(&newer, b"written after the backup").unwrap();
    store.delete(&journal_object(id, &bench.journal.compacted_segments()[0].blocks)).unwrap();
    assert!(finish(&mut bench.archiver()).gap.unwrap().contains("the store lacks"));
    assert_eq!(names(store, &newer), [newer.as_str()]);

    // The wait has a day left, also if the clock has jumped by decades since then.
    let waits = json!({ "": 0, newer.as_str(): DAY_MS }).to_string();
    std::fs::write(bench.journal.folder().join("archive.due"), waits).unwrap();
    finish(&mut bench.archiver());
    assert_eq!(names(store, &newer), [newer.as_str()]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_file_that_the_store_refuses_holds_up_no_other() {
    let bench = Bench::new().await;
    let (journal, mut archiver) = (&bench.journal, bench.archiver());
    let mut files = journal.files(journal.places().end).unwrap();
    files.retain(|file| file.kind == FileKind::Fixed);
    let objects: Vec<_> = files.iter().map(|it| journal_object(journal.id(), &it.name)).collect();
    // A folder has the name of the first object.
    let obstacle = format!("{}/obstacle", objects[0]);
    bench.store.put(&obstacle, b"").unwrap();
    archiver.run_pass("eu").unwrap_err();
    let stored = names(&bench.store, "");
    assert!(objects.len() > 1 && objects[1..].iter().all(|it| stored.contains(it)), "{stored:?}");

    std::fs::remove_dir_all(bench.folder.path().join("store").join(&objects[0])).unwrap();
    finish(&mut archiver);
    assert_eq!(archiver.pending_bytes(), 0);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_archive_and_its_tables_follow_erasures_and_expiry() {
    let bench = Bench::new().await;
    let (journal, store, mut archiver) = (&bench.journal, &bench.store, bench.archiver());
    finish(&mut archiver);
    let decisions = bench.rows("decisions", "payment");
    assert_eq!(decisions.len(), 3);
    for part in [&bench.ids[1].to_string(), "\"review\"", "amount: 2000", "reasons: [\"LARGE\"]"] {
        assert!(decisions[1].contains(part), "{part} in {}", decisions[1]);
    }
    assert!(!decisions.concat().contains(HOLDER));
    assert!(bench.rows("outcomes", "payment").concat().contains("value: 2.5"));
    let of_unit = bench.rows("outcomes", "_none").concat();
    assert!(of_unit.contains("churn") && !of_unit.contains("ann"), "{of_unit}");
    let lack_hashes = || -> Vec<bool> {
        bench.rows("decisions", "payment").iter().map(|it| it.contains("unit_hash: null")).collect()
    };
    assert_eq!(lack_hashes(), [false, false, false]);

    assert!(journal.erase_unit("ann").await.unwrap());
    journal.erase_events("ann", UnitId::new(&[0; 16], "ann"), None).unwrap();
    journal.compact().unwrap();
    finish(&mut archiver);
    assert_eq!(lack_hashes(), [true, false, true]);
    assert!(bench.rows("outcomes", "_none").is_empty());
    assert!(bench.has_evicted() && journal.get(bench.ids[1]).unwrap().is_some());

    let (id, pinned) = (journal.id(), journal.compacted_segments().remove(0).blocks);
    store.put(&format!("pins/{id}/backup"), pinned.as_bytes()).unwrap();
    journal.release_events(EventCursor { segment: u64::MAX, offset: 0 });
    bench.days_ahead.store(100, Ordering::Relaxed);
    journal.compact().unwrap();
    finish(&mut archiver);
    assert_eq!(names(store, &journal_object(id, "segment")), [journal_object(id, &pinned)]);
    assert!(names(store, "parquet/").is_empty() && names(store, "tables/").is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn old_tables_have_the_columns_for_backtests_only_while_the_setting_is_on() {
    let bench = Bench::new().await;

    for backtest_columns in [false, true, false] {
        let settings = ArchiveSettings { backtest_columns, ..bench.store.settings().clone() };
        let store = Store::open_for_node(&settings, Some(bench.folder.path())).unwrap().unwrap();
        finish(&mut Archiver::new(store, bench.journal.clone(), Duration::ZERO));

        let rows = bench.rows("decisions", "payment");
        assert_eq!(rows.len(), 3);
        for column in ["erased: ", "pseudonyms: ", "windows: ", "window_ids: "] {
            assert_eq!(rows[0].contains(column), backtest_columns, "{column} in {}", rows[0]);
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn short_passes_upload_evict_and_follow_an_erasure() {
    let bench = Bench::new().await;
    let journal = &bench.journal;
    let mut archiver = bench.archiver();
    finish(&mut archiver);

    assert!(journal.erase_unit("ann").await.unwrap());
    journal.erase_events("ann", UnitId::new(&[0; 16], "ann"), None).unwrap();
    journal.compact().unwrap();
    assert!((0..20).any(|_| !archiver.run_short_pass("eu").unwrap().has_more));

    let decisions = bench.rows("decisions", "payment").concat();
    assert_eq!(decisions.matches("unit_hash: null").count(), 2);
    assert!(bench.rows("outcomes", "_none").is_empty());
    assert!(journal.oldest_local_segments(1).is_empty());
    assert_eq!(finish(&mut archiver).gap, None);
}
