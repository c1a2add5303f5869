use verdict_config::definition::ReviewLabel;
use verdict_consensus::OrderedMap;

use super::*;

const MINUTE: i64 = 60_000;

fn queue() -> QueueDefinition {
    QueueDefinition { queue: "desk".to_owned(), ..QueueDefinition::default() }
}

fn decision(id: u128, unit: &str, expected_loss: u64) -> Reviewable {
    let (flow, unit_hash) = ("payment".to_owned(), Some(unit.to_owned()));
    Reviewable { id, flow, unit_hash, expected_loss, ..Reviewable::default() }
}

fn book_of(decisions: Vec<Reviewable>) -> Book {
    let mut book = Book::default();
    book.open(&queue(), decisions, (None, TimestampMs(0)));
    book
}

fn at(name: &str, minute: i64) -> Reviewer<'_> {
    Reviewer { name, now: TimestampMs(minute * MINUTE) }
}

fn next(book: &mut Book, reviewer: Reviewer<'_>, lease: &str) -> Option<u64> {
    let taken = book.take_next((&queue(), &["desk/payment".to_owned()]), reviewer, lease);
    taken.unwrap().map(|case| case.id)
}

fn take(book: &mut Book, name: &str) -> Result<Case, String> {
    book.take(&queue(), book.case(1).unwrap(), at(name, 0), name).map_err(|it| it.detail)
}

fn review(
    book: &mut Book,
    queue: &QueueDefinition,
    name: &str,
    reason: &str,
) -> Result<Case, String> {
    let request = ResolveRequest { reason: reason.to_owned(), ..ResolveRequest::default() };
    book.review((queue, book.case(1).unwrap()), at(name, 1), request, 50).map_err(|it| it.detail)
}

#[test]
fn a_case_has_the_reasons_and_the_money_of_all_its_decisions() {
    let decided = |id: u128, unit: &str, pattern: &str| Reviewable {
        pattern: pattern.to_owned(),
        ..decision(id, unit, 10)
    };
    let book = book_of(vec![
        decided(1, "a", "tiny"),
        decided(2, "a", "tiny"),
        decided(3, "b", "tiny"),
        decided(4, "b", "large"),
        decided(5, "b", "tiny"),
    ]);

    assert_eq!(book.case(1).unwrap().pattern, "tiny");
    assert_eq!(book.case(2).unwrap().pattern, "large+tiny");
    assert_eq!(book.case(2).unwrap().expected_loss, 30);
}

#[test]
fn a_skipped_decision_stays_aside_until_it_has_a_case() {
    let [known, skipped, dropped] = [9, 8, 5].map(|at| DecisionId::new(TimestampMs(at), 1, 0));
    let mut book = book_of(vec![decision(known.0, "a", 1)]);
    book.head.dropped = 5;
    for id in [known, skipped, dropped] {
        book.skip(id, "desk", "payment");
    }
    book.set_aside(Aside::Lists, "1", "VD0000");
    assert_eq!(book.skipped().map(|it| it.id).collect::<Vec<_>>(), [skipped]);
    book.open(&queue(), vec![decision(skipped.0, "b", 1)], (None, TimestampMs(0)));
    book.remove(1);
    assert_eq!((book.skipped().count(), book.aside(Aside::Lists).count()), (0, 0));
}

#[test]
fn a_request_has_one_case_until_its_id_may_be_used_again() {
    let decided = |minute: i64, node: u16, hash: &str| Reviewable {
        request: Some(RequestMark { hash: hash.to_owned(), known_ms: 60 * MINUTE }),
        ..decision(DecisionId::new(TimestampMs(minute * MINUTE), node, 1).0, "a", 10)
    };
    // The retry arrives before the first decision.
    let decisions = [(2, 2, "r"), (1, 1, "r"), (3, 1, "other"), (70, 3, "r")];
    let book = book_of(decisions.map(|(minute, node, hash)| decided(minute, node, hash)).into());
    let case = book.case(1).unwrap();
    assert_eq!((case.decisions.len(), case.expected_loss), (3, 30));
}

#[test]
fn a_recount_follows_an_older_program_and_the_end_of_a_repair() {
    let older = r#"{"revision":4,"since_ms":7,"places":{"65537":8589934616}}"#;
    let mut intake: crate::case_book::Intake = serde_json::from_str(older).unwrap();
    let places = intake.places.clone();
    intake.take_over(TimestampMs(9));
    assert!(!serde_json::to_string(&intake).unwrap().contains("places"));
    assert_eq!(intake.cursors[&65_537].to_place(), places[&65_537]);
    let recount = intake.recount.take().unwrap();
    assert_eq!((recount.until_ms, &recount.ends), (9, &places));
    intake.take_over(TimestampMs(10));
    intake.follow_repairs(false, TimestampMs(10));
    intake.follow_repairs(true, TimestampMs(11));
    assert_eq!(intake.recount, None);
    intake.follow_repairs(false, TimestampMs(12));
    assert_eq!(intake.recount.map(|recount| recount.until_ms), Some(12));
}

#[test]
fn decisions_of_a_unit_join_its_case_once_and_raise_its_rank() {
    let mut book = book_of(vec![decision(1, "a", 30), decision(2, "b", 50), decision(3, "a", 30)]);
    let again = book.open(&queue(), vec![decision(3, "a", 30)], (None, TimestampMs(0)));
    assert_eq!((again.cases.len(), again.known.len()), (0, 1));
    assert_eq!(book.case(1).map(|it| (it.decisions.len(), it.expected_loss)), Some((2, 60)));
    assert_eq!(next(&mut book, at("ann", 0), "1"), Some(1));
    review(&mut book, &queue(), "ann", "fraud").unwrap();
    assert_eq!(book.open(&queue(), vec![decision(4, "a", 1)], (None, TimestampMs(0))).cases, [3]);
}

#[test]
fn a_decision_joins_only_a_case_of_its_queue() {
    let mut book = book_of(vec![decision(1, "a", 1)]);
    let lax = QueueDefinition { queue: "lax".to_owned(), ..queue() };
    for (id, queue, case) in [(2, &lax, 2), (3, &queue(), 1), (4, &lax, 2)] {
        let opened = book.open(queue, vec![decision(id, "a", 1)], (None, TimestampMs(0)));
        assert_eq!(opened.cases, [case]);
    }
}

#[test]
fn capital_letters_make_no_second_person() {
    let mut book = book_of(vec![decision(1, "a", 1)]);
    let strict = QueueDefinition { second_review_percent: 100, ..queue() };
    take(&mut book, "Cy@example.com").unwrap();
    review(&mut book, &strict, "Cy@example.com", "fraud").unwrap();
    assert!(take(&mut book, "cy@example.com").unwrap_err().contains("has your review"));
}

#[test]
fn a_lease_keeps_others_away_until_it_ends() {
    let mut book = book_of(vec![decision(1, "a", 1)]);
    assert_eq!(next(&mut book, at("ann", 0), "1"), Some(1));
    assert_eq!(next(&mut book, at("ann", 0), "1"), Some(1), "a retry");
    assert_eq!(next(&mut book, at("bo", 9), "2"), None);
    assert_eq!(next(&mut book, at("bo", 10), "2"), Some(1));
    assert!(review(&mut book, &queue(), "ann", "fraud").unwrap_err().contains("not yours"));
    let resolved = review(&mut book, &queue(), "bo", "fraud").unwrap();
    assert_eq!(review(&mut book, &queue(), "bo", "fraud"), Ok(resolved), "a retry");
    assert!(review(&mut book, &queue(), "bo", "legitimate").unwrap_err().contains("is resolved"));
    assert_eq!(book.resolved_after(0).count(), 1);
}

#[test]
fn a_sample_needs_a_second_person_and_a_dispute_a_third() {
    for (percent, state) in [(50, CaseState::Resolved), (51, CaseState::SecondReview)] {
        let (mut book, queue) = (
            book_of(vec![decision(1, "a", 1)]),
            QueueDefinition { second_review_percent: percent, ..queue() },
        );
        next(&mut book, at("ann", 0), "1");
        assert_eq!(review(&mut book, &queue, "ann", "fraud").unwrap().state, state);
        assert_eq!(next(&mut book, at("ann", 0), "2"), None);
        if state == CaseState::SecondReview {
            next(&mut book, at("bo", 0), "3");
            assert_eq!(
                review(&mut book, &queue, "bo", "legitimate").unwrap().state,
                CaseState::Disputed
            );
            for party in ["ann", "bo"] {
                assert_eq!(next(&mut book, at(party, 0), "5"), None);
                assert!(take(&mut book, party).unwrap_err().contains("has your review"));
            }
            next(&mut book, at("cy", 0), "4");
            let last = review(&mut book, &queue, "cy", "legitimate").unwrap();
            assert_eq!(
                (last.state, last.reviews[2].label),
                (CaseState::Resolved, ReviewLabel::Negative)
            );
        }
    }
}

#[test]
fn another_leader_derives_the_same_order_from_the_writes() {
    let mut book = book_of(vec![decision(1, "a", 1), decision(2, "b", 3), decision(3, "c", 2)]);
    next(&mut book, at("ann", 0), "1");
    let mut stored = OrderedMap::default();
    for (name, value) in book.into_writes().unwrap() {
        stored.insert(name, value.unwrap());
    }
    let mut other = Book::default();
    other.follow((&stored, 0));
    assert_eq!(
        ["2", "3", "4"].map(|it| next(&mut other, at("bo", 0), it)),
        [Some(3), Some(1), None]
    );
}

#[test]
fn nobody_judges_a_case_that_they_have_escalated() {
    let mut book = book_of(vec![decision(1, "a", 1)]);
    for name in ["ann", "bo"] {
        let case = take(&mut book, name).unwrap();
        book.escalate(&queue(), case, (name, None)).unwrap();
    }
    for name in ["ann", "bo"] {
        assert_eq!(next(&mut book, at(name, 0), "1"), None);
        assert!(take(&mut book, name).unwrap_err().contains("escalated by you"));
    }
    // An older program gave such a lease.
    let mut case = take(&mut book, "cy").unwrap();
    case.lease.as_mut().unwrap().reviewer = "ann".to_owned();
    book.put(&case);
    assert!(review(&mut book, &queue(), "ann", "fraud").unwrap_err().contains("escalated by you"));
    book.release(case, "ann", None);
    take(&mut book, "cy").unwrap();
    assert_eq!(review(&mut book, &queue(), "cy", "fraud").unwrap().state, CaseState::Resolved);
}

#[test]
fn a_reviewer_finds_the_case_that_they_hold_until_the_lease_ends() {
    let mut book = book_of(vec![decision(1, "a", 2), decision(2, "b", 1)]);
    next(&mut book, at("ann", 0), "1");
    next(&mut book, at("bo", 0), "2");
    let held = |lane: &str, name: &str, minute: i64| {
        book.find_held(&[lane.to_owned()], at(name, minute)).map(|case| case.id)
    };
    let found = ["ann", "bo", "cy"].map(|name| held("desk/payment", name, 9));
    assert_eq!(found, [Some(1), Some(2), None]);
    assert_eq!((held("desk/payment", "ann", 10), held("desk/login", "ann", 9)), (None, None));
}
