//! Tests of compacted segments: reads, retention by flow, damage, the archive, and other roles.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;
use verdict_config::{Code, ObjectId, ObjectKind, ObjectName, TimestampMs, Value};
use verdict_consensus::{ContentHash, Object};
use verdict_experiments::event::UnitId;
use verdict_journal::flows::NewFlow;
use verdict_journal::{
    Archive, DecisionId, FileKind, FlowPolicy, Journal, JournalHost, JournalId, JournalRole,
    NewOutcome, OutcomeState, OutcomeTarget, Place, Policy, Reservation, SearchQuery, Sensitive,
};

use super::support::{Bench, DAY_MS, FLOW, RecordValues, all, count, counted, last_file};

const UNIT_KEY: [u8; 16] = [3; 16];
/// The journal reads the unit of an exposure without a flow.
const FLAG: &str = "flag:dark";

fn policy() -> Policy {
    Policy { unit_key: Some(UNIT_KEY), is_current: true, ..Policy::default() }
}

fn open(bench: &Bench, policy: Policy) -> Journal {
    let (journal, report) = bench.open();
    assert_eq!(report.damage, []);
    journal.install_window_key([1; 32]).unwrap();
    journal.set_policy(policy).unwrap();
    journal
}

fn open_as(bench: &Bench, role: JournalRole, archive: Option<Arc<dyn Archive>>) -> Journal {
    let now = bench.at();
    let (clock, may_expire) = (Arc::new(move || now), Arc::new(|| true));
    let host = JournalHost { node: 7, role, clock, may_expire, archive };
    let (journal, report) = Journal::open_for(bench.path(), bench.options.clone(), host).unwrap();
    assert_eq!(report.damage, []);
    journal
}

fn expose(bench: &Bench, journal: &Journal, unit: &str) -> DecisionId {
    let sensitive = Some(unit.as_bytes());
    let values = RecordValues { flow: FLAG, unit: Some(unit), sensitive, ..Default::default() };
    bench.append(journal, values).0
}

fn of_unit(journal: &Journal, unit: &str) -> Vec<DecisionId> {
    let query = SearchQuery { exposures: true, unit: Some(unit.to_owned()), ..Default::default() };
    all(journal, &query).iter().map(|hit| hit.id).collect()
}

fn chargeback(id: DecisionId) -> Vec<NewOutcome> {
    let body = b"{}".to_vec();
    vec![NewOutcome { id: id.to_string(), decision: Some(id), body, ..Default::default() }]
}

#[tokio::test]
async fn a_compacted_segment_has_its_records_requests_and_outcomes() {
    let bench = Bench::new();
    let journal = open(&bench, policy());
    let (open_part, mut ids) = ([7; 3_000], Vec::new());
    for number in 0..600 {
        let Ok(Reservation::New(guard)) = journal.reserve(FLOW, &format!("r{number}"), &[1; 32])
        else {
            panic!("the id is free");
        };
        let values = RecordValues {
            request: Some(guard),
            open: &open_part,
            unit: Some("u"),
            sensitive: Some(b"secret"),
            key: "card",
            ..Default::default()
        };
        ids.push(bench.append(&journal, values).0);
        bench.pass(number % 2);
    }
    journal.record_outcomes(chargeback(ids[5])).await.unwrap();
    let read = |journal: &Journal| {
        let records: Vec<_> = ids.iter().map(|id| journal.get(*id).unwrap().unwrap()).collect();
        let outcomes = journal.outcomes_of(OutcomeTarget::Decision(ids[5])).unwrap();
        (records, outcomes, all(journal, &SearchQuery::default()))
    };
    let before = read(&journal);
    journal.compact().unwrap();
    assert!(journal.status().bytes < 600 * 150, "{:?}", journal.status());
    drop(journal);
    let journal = open(&bench, policy());
    assert!(read(&journal) == before);
    let states = journal.record_outcomes(chargeback(ids[5])).await.unwrap();
    assert_eq!(states, [OutcomeState::Repeated]);
    for (number, first) in ids.iter().enumerate() {
        let known = journal.reserve(FLOW, &format!("r{number}"), &[1; 32]).unwrap();
        assert!(matches!(known, Reservation::Known { id, same_body: true } if id == *first));
    }
    let other = journal.reserve(FLOW, "r9", &[2; 32]).unwrap();
    assert!(matches!(other, Reservation::Known { same_body: false, .. }));
    let by_request = SearchQuery { request_id: Some("r77".to_owned()), ..Default::default() };
    assert_eq!(all(&journal, &by_request)[0].id, ids[77]);
    assert_eq!(counted(&journal, "card", bench.at()), 600);
}

#[test]
fn a_compacted_record_says_which_windows_have_it_until_their_checkpoint_is_lost() {
    let bench = Bench::new();
    let journal = open(&bench, policy());
    let (id, _) = bench.append(&journal, RecordValues { key: "card", ..Default::default() });
    journal.compact().unwrap();
    let has = |journal: &Journal, window: &str| {
        let series = journal.series(FLOW, &count(window), &Value::Text("card".into()));
        let counted = journal.counted_at(journal.place_of(id).unwrap().unwrap()).unwrap().unwrap();
        assert_eq!(counted.series, []);
        counted.contains(FLOW, &count(window), series)
    };
    assert!(has(&journal, "1h") && !has(&journal, "24h"));
    drop(journal);
    std::fs::remove_file(bench.path().join("windows.checkpoint")).unwrap();
    let (journal, report) = bench.open();
    assert!(report.needs_filling && !has(&journal, "1h"));
}

#[tokio::test]
async fn each_flow_has_its_own_days_and_a_hold_keeps_a_unit_with_its_outcomes() {
    let bench = Bench::new();
    let mut policy = policy();
    policy.flows.insert(FLOW.to_owned(), FlowPolicy { keep_days: Some(400), ..Default::default() });
    policy.holds.insert(UnitId::new(&UNIT_KEY, "held"));
    let journal = open(&bench, policy.clone());
    let (start, payment) = (bench.at(), bench.append(&journal, RecordValues::default()).0);
    let (held, free) = (expose(&bench, &journal, "held"), expose(&bench, &journal, "free"));
    journal.record_outcomes([chargeback(held), chargeback(payment)].concat()).await.unwrap();
    let kept_after = |days: i64| {
        bench.pass(days * DAY_MS);
        journal.compact().unwrap();
        let outcomes = |id| journal.outcomes_of(OutcomeTarget::Decision(id)).unwrap().len();
        (
            [payment, held, free].map(|id| journal.contains(id).unwrap()),
            [payment, held].map(outcomes),
        )
    };
    assert_eq!(kept_after(89), ([true, true, true], [1, 1]));
    // The days of a flow outlive its place in the catalogue.
    policy.flows.clear();
    journal.set_policy(policy.clone()).unwrap();
    assert_eq!(kept_after(2), ([true, true, false], [1, 1]));
    assert_eq!(journal.dropped_after(FLOW, Place::default()), None);
    assert_eq!(journal.dropped_after(FLAG, Place::default()), Some(TimestampMs(start.0 + 1)));
    assert_eq!(journal.dropped_before(&SearchQuery::default()), None);
    assert_eq!(kept_after(310), ([false, true, false], [0, 1]));
    let after = TimestampMs(start.0 + 1);
    let dropped = |since| journal.dropped_before(&SearchQuery { since, ..Default::default() });
    assert_eq!([None, Some(start), Some(after)].map(dropped), [Some(after), Some(after), None]);
    assert_eq!(journal.get(held).unwrap().unwrap().sensitive, Sensitive::Plain(b"held".to_vec()));
    policy.holds.clear();
    journal.set_policy(Policy { is_current: false, ..policy.clone() }).unwrap();
    assert_eq!(kept_after(0), ([false, true, false], [0, 1]));
    journal.set_policy(policy).unwrap();
    assert_eq!(kept_after(0), ([false, false, false], [0, 0]));
}

#[test]
fn a_shorter_retention_deletes_only_after_seven_days_also_across_restarts() {
    let with_days = |keep_days: Option<u32>, is_monitored: bool| {
        let flows = [(FLOW.to_owned(), FlowPolicy { keep_days, ..FlowPolicy::default() })].into();
        let holds = is_monitored.then(|| Policy::flow_hold(FLOW)).into_iter().collect();
        Policy { flows, holds, ..policy() }
    };

    for (before, after, default_days) in [
        (with_days(Some(400), false), with_days(Some(10), false), 90),
        (with_days(Some(10), true), with_days(Some(10), false), 90),
        (with_days(None, false), with_days(None, false), 10),
    ] {
        let mut bench = Bench::new();
        let journal = open(&bench, before.clone());
        let id = bench.append(&journal, RecordValues::default()).0;
        drop(journal);
        let is_kept_after = |bench: &Bench, days: i64, policy: &Policy| {
            bench.pass(days * DAY_MS);
            let journal = open(bench, policy.clone());
            journal.compact().unwrap();
            journal.contains(id).unwrap()
        };

        // A shortening that is taken back in time deletes nothing.
        for (days, policy, days_max) in [(40, &after, default_days), (6, &before, 90)] {
            bench.options.days_max = days_max;
            assert!(is_kept_after(&bench, days, policy));
        }
        assert!(is_kept_after(&bench, 2, &before));

        bench.options.days_max = default_days;
        assert!(is_kept_after(&bench, 0, &after));
        assert!(is_kept_after(&bench, 6, &after));
        assert!(!is_kept_after(&bench, 1, &after));
    }
}

#[test]
fn a_stored_flow_goes_with_its_records_beside_a_held_one() {
    let bench = Bench::new();
    let mut policy = policy();
    policy.holds.insert(UnitId::new(&UNIT_KEY, "held"));
    let journal = open(&bench, policy);

    let kind = ObjectKind::Flow;
    let id = ObjectId { kind, name: ObjectName::new(kind, FLOW).unwrap() };
    let objects = [Arc::new(Object::new(id, b"{}".as_slice().into(), 1))];
    let flow = NewFlow { compiled: objects[0].hash, template: b"common".into(), objects: &objects };
    let lease = journal.flows().store(flow).unwrap();
    let hash = ContentHash(lease.template.flow);

    let payment = bench.append(&journal, RecordValues::default()).0;
    let held = expose(&bench, &journal, "held");
    journal.retain_flow(&lease);
    drop(lease);

    for (days, is_kept) in [(89, true), (2, false)] {
        bench.pass(days * DAY_MS);
        journal.compact().unwrap();

        assert!(journal.contains(held).unwrap());
        assert_eq!(journal.contains(payment).unwrap(), is_kept);
        assert_eq!(journal.flows().objects(hash).is_ok(), is_kept);

        let page = journal.decisions_in(FLOW, &journal.places()).unwrap();
        assert_eq!(page.rows.len(), usize::from(is_kept));
    }
}

#[test]
fn an_erasure_takes_a_unit_out_of_the_index() {
    let bench = Bench::new();
    let journal = open(&bench, policy());
    let ids: Vec<_> = ["ann", "bo", "ann"].map(|unit| expose(&bench, &journal, unit)).into();
    journal.compact().unwrap();
    let active = expose(&bench, &journal, "ann");
    assert_eq!(of_unit(&journal, "ann"), [active, ids[2], ids[0]]);
    let index = last_file(bench.path(), "segment", ".vi");
    let bytes = index.metadata().unwrap().len();
    journal.erase_events("ann", UnitId::new(&UNIT_KEY, "ann"), None).unwrap();
    assert_eq!(of_unit(&journal, "ann"), []);
    bench.pass(1);
    let later = expose(&bench, &journal, "ann");
    journal.compact().unwrap();
    assert_eq!((of_unit(&journal, "ann"), of_unit(&journal, "bo")), (vec![later], vec![ids[1]]));
    drop(journal);
    let scrubbed = last_file(bench.path(), "segment-0000000001", ".vi");
    assert_eq!((index.exists(), scrubbed.metadata().unwrap().len()), (false, bytes - 22));
}

#[test]
fn an_erasure_reaches_the_indexes_although_a_start_has_no_policy_at_first() {
    let bench = Bench::new();
    let journal = open(&bench, policy());
    expose(&bench, &journal, "ann");
    journal.compact().unwrap();
    drop(journal);

    let (journal, _) = bench.open();
    journal.erase_events("ann", UnitId::new(&UNIT_KEY, "ann"), None).unwrap();
    journal.compact().unwrap();

    journal.set_policy(policy()).unwrap();
    journal.compact().unwrap();
    assert_eq!(of_unit(&journal, "ann"), []);
}

#[test]
fn a_damaged_index_is_built_again_and_a_damaged_block_is_an_error() {
    let bench = Bench::new();
    let journal = open(&bench, policy());
    let id = expose(&bench, &journal, "ann");
    journal.compact().unwrap();
    drop(journal);
    std::fs::write(last_file(bench.path(), "segment", ".vi"), b"junk").unwrap();
    let journal = open(&bench, policy());
    assert_eq!(of_unit(&journal, "ann"), [id]);
    journal.compact().unwrap();
    drop(journal);
    std::fs::remove_file(last_file(bench.path(), "segment", ".vi")).unwrap();
    let journal = open(&bench, policy());
    assert_eq!(of_unit(&journal, "ann"), [id]);
    journal.compact().unwrap();
    drop(journal);
    let path = last_file(bench.path(), "segment", ".vp");
    let mut bytes = std::fs::read(&path).unwrap();
    bytes[60] ^= 1;
    std::fs::write(path, bytes).unwrap();
    assert_eq!(open(&bench, policy()).get(id).unwrap_err().code(), Code::StateDamaged);
}

#[derive(Default)]
struct Shelf(Mutex<BTreeMap<String, Vec<u8>>>);

impl Archive for Shelf {
    fn read(&self, _: JournalId, name: &str, range: Option<Range<u64>>) -> Result<Vec<u8>, String> {
        let file = self.0.lock().get(name).cloned().ok_or("it is down")?;
        Ok(range.map_or(file.clone(), |it| file[it.start as usize..it.end as usize].to_vec()))
    }
}

#[test]
fn a_journal_with_an_archive_drops_nothing_for_its_size_and_reads_blocks_back() {
    let (bench, shelf) = (Bench::with(|options| options.bytes_max = 1), Arc::new(Shelf::default()));
    let journal = open_as(&bench, JournalRole::Inherited, Some(shelf.clone()));
    journal.set_policy(policy()).unwrap();
    let id = expose(&bench, &journal, "ann");
    journal.compact().unwrap();
    let path = last_file(bench.path(), "segment", ".vp");
    let (name, bytes) =
        (path.file_name().unwrap().to_str().unwrap(), std::fs::read(&path).unwrap());
    journal.evict(&|_| false).unwrap();
    assert!(path.exists());
    journal.evict(&|archived| archived == name).unwrap();
    let files = journal.files(journal.places().end).unwrap();
    assert!(
        !path.exists() && files.iter().any(|it| it.kind == FileKind::Evicted && it.name == name)
    );
    assert_eq!(of_unit(&journal, "ann"), [id]);
    assert!(journal.get(id).unwrap_err().is_retryable());
    shelf.0.lock().insert(name.to_owned(), bytes);
    assert_eq!(journal.get(id).unwrap().unwrap().sensitive, Sensitive::Plain(b"ann".to_vec()));
}

#[tokio::test]
async fn a_copy_keeps_its_segments_as_they_are() {
    let bench = Bench::new();
    let journal = open(&bench, policy());
    let compacted = expose(&bench, &journal, "ann");
    journal.compact().unwrap();
    let active = expose(&bench, &journal, "ann");
    let files = journal.files(journal.places().end).unwrap();
    drop(journal);
    for _ in 0..2 {
        let copy = open_as(&bench, JournalRole::Copy, None);
        copy.set_policy(policy()).unwrap();
        assert_eq!(of_unit(&copy, "ann"), [active, compacted]);
        let states = copy.record_outcomes(chargeback(compacted)).await.unwrap();
        assert_eq!(states, [OutcomeState::Recorded]);
    }
    let journal = open(&bench, policy());
    assert_eq!(journal.files(journal.places().end).unwrap(), files);
}

#[tokio::test]
async fn units_and_scattered_outcomes_are_found_without_the_archive() {
    let mut bench = Bench::new();
    let journal = open(&bench, policy());
    let ids: Vec<_> = (0..300).map(|unit| expose(&bench, &journal, &unit.to_string())).collect();
    journal.record_outcomes(chargeback(ids[200])).await.unwrap();
    journal.compact().unwrap();
    drop(journal);
    bench.options.bytes_max = 1;
    let journal = open_as(&bench, JournalRole::Own, Some(Arc::new(Shelf::default())));
    journal.set_policy(policy()).unwrap();
    journal.evict(&|_| true).unwrap();
    assert!(journal.get(ids[200]).is_err(), "the archive is empty");
    assert_eq!(of_unit(&journal, "200"), [ids[200]]);
    assert_eq!(journal.outcomes_of(OutcomeTarget::Decision(ids[200])).unwrap().len(), 1);
}
