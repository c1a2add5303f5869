//! Counts over real journals with small segments, against labels that the tests compute by hand.

use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};
use serde_json::{Value as Json, json};
use verdict_config::TimestampMs;
use verdict_config::definition::Outcome;
use verdict_experiments::event::{OutcomeEvent, OutcomeValue, TextHash, UnitId};
use verdict_journal::{
    ArmResult, ClassChange, DecisionId, JournalOptions, NewOutcome, RolloutSample, SampleMarks,
    UnitOutcome,
};

use verdict_rollouts::evidence::{Evidence, NodeEvidence};

use super::*;

const RUN: u64 = 5;
const MISSED: u8 = 0;
const WRONG: u8 = 1;
const LOSS: u8 = 2;

struct Node {
    journal: Journal,
    counter: Counter,
    folder: tempfile::TempDir,
}

fn open(folder: &tempfile::TempDir) -> Journal {
    let options =
        JournalOptions { segment_bytes: 64 << 10, sync_ms_max: 1, ..JournalOptions::default() };
    Journal::open(folder.path(), options, 7, Arc::new(|| TimestampMs(9_000))).unwrap().0
}

fn plan() -> Plan {
    let label = json!({ "label": "fraud", "mature_after": "1s", "outcomes": [
        { "outcome": "review", "values": ["good"], "means": "negative" },
        { "outcome": "report", "means": "positive" },
    ]});
    let measures = [json!("missed_rate"), json!("misclassification"), json!({ "outcome": "loss" })];
    let guardrails =
        measures.map(|measure| serde_json::from_value(json!({ "measure": measure })).unwrap());
    let label = serde_json::from_value(label).unwrap();
    Plan {
        run: RUN,
        started_at: TimestampMs(0),
        guardrails: guardrails.into(),
        label,
        counts_young: false,
        classifies: false,
    }
}

/// Decisions are named by their time.
fn id(at_ms: i64) -> DecisionId {
    DecisionId::new(TimestampMs(at_ms), 7, at_ms.cast_unsigned())
}

impl Node {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let journal = open(&folder);
        Self { counter: LiveCount::open(&journal, plan()).counter, journal, folder }
    }

    fn decide(&self, run: u64, at_ms: i64, unit: u128, class: Option<&str>) {
        let class = class.map(|name| (name.to_owned(), 0.4));
        let result = ArmResult { outcome: Some(Outcome::Approve), class, ..ArmResult::default() };
        self.append(run, at_ms, unit, result, Some(Outcome::Approve));
    }

    fn append(
        &self,
        run: u64,
        at_ms: i64,
        unit: u128,
        result: ArmResult,
        response: Option<Outcome>,
    ) {
        let (decision, unit) = (id(at_ms).0, Some(unit));
        let sample = RolloutSample {
            decision,
            at_ms,
            run,
            epoch: 1,
            segments: 0,
            group: 0,
            unit,
            canary: Some(result),
            control: None,
            response,
            marks: SampleMarks::default(),
        };
        self.journal.append_sample(&sample).unwrap();
    }

    async fn report(&self, decided_ms: i64, metric: &str, value: Json) {
        let body = json!({ "metric": metric, "value": value }).to_string();
        let (decision, id) = (Some(id(decided_ms)), format!("{decided_ms}{body:.200}"));
        let outcome = NewOutcome { id, decision, body: body.into(), ..NewOutcome::default() };
        self.journal.record_outcomes(vec![outcome]).await.unwrap();
    }

    fn report_unit(&self, unit: u128, id: u64, at_ms: i64) {
        let (id, name, value) = (TextHash(id), TextHash::new("report"), OutcomeValue::Number(1.0));
        let event =
            OutcomeEvent { id, name, value, decision: None, received_ms: at_ms, is_random: false };
        self.journal
            .copy_outcome(
                UnitOutcome { unit: UnitId(unit.to_le_bytes()), at_ms, event },
                &Default::default(),
            )
            .unwrap();
    }

    /// Returns sum and count of a guardrail at a time.
    fn count(&mut self, now: i64, guardrail: u8) -> (i64, i64) {
        assert!(self.counter.advance(&self.journal, TimestampMs(now), &mut || false).unwrap());
        let total = self.counter.progress.tally.counts(1..=1).measure(guardrail, None)[0].total();
        (total.sum, total.count)
    }
}

/// Returns the tally and the number of samples at a cursor, from pages of 50 steps.
fn recount_all(journal: &Journal, cursor: Cursor) -> (Tally, u64) {
    let (mut tally, mut samples, mut next) = (Tally::default(), 0, Some(Place(0)));
    while let Some(from) = next {
        let (position, mut steps) = (cursor.position(plan().id()), 0..50);
        let page =
            recount::recount(journal, (RUN, &position), from, &mut || steps.next().is_none());
        let page = page.unwrap().unwrap();
        tally.merge(&page.sums);
        (samples, next) = (samples + page.samples, page.next);
    }
    (tally, samples)
}

#[tokio::test]
async fn labels_count_when_mature_and_later_outcomes_correct_them() {
    let mut node = Node::new();
    [100, 200, 300].into_iter().for_each(|at_ms| node.decide(RUN, at_ms, 1, None));
    node.report(100, "report", json!(true)).await;
    assert_eq!(node.count(1_099, MISSED), (0, 0));
    assert_eq!(node.count(1_100, MISSED), (1, 1));
    assert_eq!(node.count(2_000, MISSED), (1, 3));
    node.report_unit(1, 77, 250);
    assert_eq!(node.count(2_000, MISSED), (2, 3));
    node.report_unit(1, 77, 350);
    assert_eq!(node.count(2_000, MISSED), (2, 3), "a retry at another node has the first time");
    node.report(200, "review", json!("good")).await;
    assert_eq!(node.count(2_000, MISSED), (1, 3));
}

#[tokio::test]
async fn an_early_chargeback_counts_as_missed_once() {
    let mut node = Node::new();
    node.counter = LiveCount::open(&node.journal, Plan { counts_young: true, ..plan() }).counter;
    [100, 200, 300].into_iter().for_each(|at_ms| node.decide(RUN, at_ms, 1, None));
    assert_eq!(node.count(400, MISSED), (0, 3));

    node.report(100, "report", json!(true)).await;
    assert_eq!(node.count(500, MISSED), (1, 3));
    assert_eq!(node.count(2_000, MISSED), (1, 3));
}

#[tokio::test]
async fn silence_labels_a_decline_only_if_the_client_got_an_approval() {
    let mut node = Node::new();
    let decline =
        ArmResult { outcome: Some(Outcome::Decline), risk: Some(0.9), ..ArmResult::default() };

    node.append(RUN, 100, 1, decline.clone(), Some(Outcome::Decline));
    assert_eq!(node.count(2_000, WRONG), (0, 0));
    assert_eq!(node.count(2_000, MISSED), (0, 1));

    node.append(RUN, 200, 2, decline.clone(), Some(Outcome::Approve));
    assert_eq!(node.count(2_000, WRONG), (1, 1), "in shadow mode");

    node.append(RUN, 300, 3, decline, None);
    assert_eq!(node.count(2_000, WRONG), (2, 2), "a sample of an older program");
}

#[tokio::test]
async fn the_latest_text_is_the_true_class() {
    let mut node = Node::new();
    [100, 200].into_iter().for_each(|at_ms| node.decide(RUN, at_ms, 1, Some("retail")));
    node.report(100, "report", json!("mining")).await;
    assert_eq!(node.count(2_000, WRONG), (1, 1));
    node.report(100, "report", json!("retail")).await;
    assert_eq!(node.count(2_000, WRONG), (0, 1));
}

#[tokio::test]
async fn an_erased_unit_keeps_its_numbers_and_never_matures() {
    let mut node = Node::new();
    [100, 900].into_iter().for_each(|at_ms| node.decide(RUN, at_ms, 1, None));
    node.report_unit(1, 1, 950);
    assert_eq!(node.count(1_100, MISSED), (1, 1));
    node.journal.erase_events("card", UnitId(1_u128.to_le_bytes()), None).unwrap();
    node.report(100, "review", json!("good")).await;
    assert_eq!(node.count(5_000, MISSED), (1, 1));
    assert_eq!(recount_all(&node.journal, node.counter.progress.cursor).1, 0);
}

#[tokio::test]
async fn every_interrupted_count_equals_its_later_recount() {
    let (mut node, mut random) = (Node::new(), StdRng::seed_from_u64(1));
    let (mut decisions, mut reported, mut snapshots) = (Vec::new(), BTreeMap::new(), Vec::new());
    let (mut good, mut losses) = (Vec::new(), BTreeMap::new());
    for now in (10..6_000).step_by(10) {
        let unit = random.random_range(0..20);
        let earlier = decisions.get(random.random_range(0..=decisions.len())).copied();
        match (random.random_range(0..10), earlier) {
            (0, Some((at_ms, _))) => {
                node.report(at_ms, "review", json!("good")).await;
                good.push(at_ms);
            }
            (1, Some((at_ms, _))) => {
                node.report(at_ms, "loss", json!(2.5)).await;
                losses.insert(at_ms, 2_500);
            }
            (2, _) => {
                node.report_unit(unit, random.random(), now);
                reported.insert(unit, now);
            }
            (3, _) => node.decide(RUN + 1, now, unit, None),
            _ => {
                node.decide(RUN, now, unit, None);
                decisions.push((now, unit));
            }
        }
        node.counter
            .advance(&node.journal, TimestampMs(now), &mut || random.random_bool(0.2))
            .unwrap();
        if now % 150 == 0 {
            // This fills segments, so that sealed indexes are read too.
            node.report(now, "note", json!("x".repeat(10_000))).await;
            snapshots.push(node.counter.progress.clone());
            store::write(
                &node.journal,
                &store::checkpoint_name(plan().id()),
                &node.counter.progress,
            )
            .unwrap();
            node.counter = LiveCount::open(&node.journal, plan()).counter;
            assert_eq!(snapshots.last(), Some(&node.counter.progress));
        }
    }
    let is_positive =
        |(at_ms, unit): &&(i64, u128)| !good.contains(at_ms) && reported.get(unit) >= Some(at_ms);
    let (positives, all) =
        (decisions.iter().filter(is_positive).count() as i64, decisions.len() as i64);
    assert_eq!(node.count(9_000, MISSED), (positives, all));
    assert_eq!(node.count(9_000, LOSS), (losses.values().sum(), all));
    assert!(snapshots.iter().any(|one| one.cursor.applied != one.cursor.applying));
    node.journal.drain().await;
    let journal = open(&node.folder);
    for Progress { cursor, tally, .. } in snapshots {
        assert_eq!(recount_all(&journal, cursor), (tally, cursor.samples));
    }
}

#[tokio::test]
async fn dropped_records_and_a_short_retention_are_reported() {
    let mut node = Node::new();
    (1..2_000).for_each(|at_ms| node.decide(RUN, at_ms, 1, None));
    assert_eq!(node.count(500, MISSED), (0, 0));
    node.journal.drain().await;
    std::fs::remove_file(node.folder.path().join("segment-0000000001.vj")).unwrap();
    node.journal = open(&node.folder);
    let (_, labelled) = node.count(5_000, MISSED);
    assert!((1..1_999).contains(&labelled) && node.counter.progress.has_gap);
    assert_eq!(recount_all(&node.journal, node.counter.progress.cursor).1 as i64, labelled);
    let mut label = plan().label.unwrap();
    label.mature_after.0 = 91 * 86_400_000;
    assert!(retention_warning(&node.journal, "", &label).unwrap().contains("matures after 91.0"));
}

#[tokio::test]
async fn a_checkpoint_is_dropped_if_the_journal_has_lost_its_end_and_grown_again() {
    let mut original = Node::new();
    [100, 200].into_iter().for_each(|at_ms| original.decide(RUN, at_ms, 1, None));
    original.report(200, "report", json!(true)).await;
    assert_eq!(original.count(5_000, MISSED), (1, 2));

    let checkpoints = vec![(plan().id(), original.counter.progress.clone())];
    Round { activity: Activity::Idle, checkpoints }.save(&original.journal).unwrap();
    assert_eq!(LiveCount::open(&original.journal, plan()).counter.progress.cursor.samples, 2);

    // This journal has the same first sample, and other frames at the later places.
    let mut regrown = Node::new();
    (100..120).for_each(|at_ms| regrown.decide(RUN, at_ms, 1, None));
    assert!(regrown.journal.places().end > original.journal.places().end);

    let checkpoint = store::read(&original.journal, &store::checkpoint_name(plan().id()));
    regrown.counter = Counter::new(&regrown.journal, plan(), checkpoint);
    assert_eq!(regrown.count(5_000, MISSED), (0, 20));
}

#[tokio::test]
async fn a_corrupted_plan_and_checkpoint_are_built_again() {
    let mut node = Node::new();
    [100, 200].into_iter().for_each(|at_ms| node.decide(RUN, at_ms, 1, None));
    for name in [store::plan_name(plan().id()), store::checkpoint_name(plan().id())] {
        std::fs::write(node.journal.folder().join("evidence").join(name), "{}").unwrap();
    }

    node.counter = LiveCount::open(&node.journal, plan()).counter;
    assert_eq!(node.count(5_000, MISSED), (0, 2));
    assert_eq!(recount_all(&node.journal, node.counter.progress.cursor).1, 2);
}

#[tokio::test]
async fn a_watch_that_waits_for_labels_needs_no_rounds_and_few_checkpoints() {
    let node = Node::new();
    let count = Arc::new(Mutex::new(LiveCount::open(&node.journal, plan())));
    let advance = |awaits_labels| {
        let run = CountedRun { plan_id: plan().id(), awaits_labels, count: Arc::clone(&count) };
        loop {
            let mut round = Round::default();
            run.advance(&node.journal, &mut round);
            if round.activity != Activity::Behind {
                return (round.activity, round.checkpoints.len());
            }
        }
    };

    node.decide(RUN, 1_000, 1, None);
    advance(true);
    count.lock().saved.0 -= CHECKPOINT_INTERVAL;

    assert_eq!(advance(true), (Activity::Idle, 0));
    assert_eq!(advance(false), (Activity::Counting, 1));

    node.report(1_000, "report", json!(1)).await;
    advance(true);
    let tally = count.lock().counter.progress.tally.counts(1..=1);
    assert_eq!(tally.measure(MISSED, None)[0].total().count, 1);
}

#[tokio::test]
async fn codes_judge_changed_classes_in_a_flow_without_a_label() {
    let mut node = Node::new();
    let plan = Plan { guardrails: Vec::new(), label: None, classifies: true, ..plan() };
    node.counter = LiveCount::open(&node.journal, plan).counter;

    let result = |class: &str| ArmResult {
        outcome: Some(Outcome::Approve),
        class: Some((class.to_owned(), 0.9)),
        ..ArmResult::default()
    };
    let marks = SampleMarks {
        is_untimed: true,
        is_control_only: true,
        class_change: Some(ClassChange::ToKnown),
    };
    for group in 0..12 {
        let at_ms = 100 + i64::from(group);
        let sample = RolloutSample {
            decision: id(at_ms).0,
            at_ms,
            run: RUN,
            epoch: 1,
            segments: 0,
            group,
            unit: None,
            canary: Some(result("shop")),
            control: Some(result("farm")),
            response: None,
            marks,
        };
        node.journal.append_sample(&sample).unwrap();
        assert_eq!(node.journal.sample_of(id(at_ms)).unwrap().unwrap().1, sample);
    }

    let definition = serde_json::from_value(json!({ "rollout": "next" })).unwrap();
    let state = RolloutState {
        phase: verdict_config::definition::RolloutPhase::Canary,
        epoch: 1,
        ..RolloutState::default()
    };
    let rollout =
        verdict_rollouts::Rollout { definition: &definition, guardrails: &[], state: &state };
    let wanted = |node: &mut Node| {
        node.count(200, MISSED);
        let tally = node.counter.progress.tally.clone();
        assert_eq!(tally.decisions(1), [0, 12], "the challenger has decided for nobody");
        let nodes = vec![NodeEvidence { tally, ..NodeEvidence::default() }];
        verdict_rollouts::wanted_reviews(&rollout, &Evidence { nodes, ..Evidence::default() })
    };
    assert_eq!(wanted(&mut node).len(), 12);

    node.report(100, verdict_config::definition::CODE_OUTCOME, json!("farm")).await;
    assert_eq!(wanted(&mut node), Vec::from_iter((101..112).map(|at_ms| id(at_ms).0)));
}
