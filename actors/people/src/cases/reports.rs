//! The backlog of a queue, its times, and the agreement of its reviewers.

use std::collections::{BTreeMap, BTreeSet};

use verdict_api::{Backlog, Case, QueueList, QueueReport, ReportParameters, ReviewerReport};
use verdict_config::definition::{QueueDefinition, ReviewLabel};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_consensus::{Catalogue, Log};
use verdict_journal::DecisionId;
use verdict_supervision::clock;

use super::requests::{IDS_MAX, no_such_queue};
use super::{compute, intake, queue_of};
use crate::case_book::{Book, Index};
use crate::leader_calls::{Answer, Asked, reply};

const COUNTED_MAX: usize = 10_000;
const COMPARED_MAX: usize = 1_000;

pub(super) fn count_backlog(book: &Book, definition: QueueDefinition, lanes: &[String]) -> Backlog {
    let now = clock::now();
    let count_due = |until_ms: i64| -> u64 {
        lanes.iter().map(|lane| book.count_until((Index::Due, lane), until_ms) as u64).sum()
    };
    let firsts =
        lanes.iter().filter_map(|lane| book.ascending((Index::Due, lane), i64::MIN).next());

    Backlog {
        open: count_due(i64::MAX),
        leased: book.count_held(lanes, now) as u64,
        overdue: count_due(now.0),
        first_due_at: firsts.map(|(due_ms, ..)| TimestampMs(due_ms)).min(),
        share_used_percent: book.fuller_share(&definition.queue).percent(),
        definition,
    }
}

fn percentiles(mut values: Vec<i64>) -> Option<[i64; 2]> {
    values.sort_unstable();
    let at = |percent: usize| values.get((values.len() * percent).div_ceil(100).checked_sub(1)?);
    Some([*at(50)?, *at(90)?])
}

fn first_decision(case: &Case) -> Option<DecisionId> {
    case.decisions.first()?.parse().ok()
}

/// Counts the work on resolved cases. `reported` says which first decisions are positive.
fn count_work(cases: &[Case], reported: &BTreeMap<u128, bool>) -> QueueReport {
    let (mut report, mut reviewers) =
        (QueueReport::default(), BTreeMap::<&str, ReviewerReport>::new());
    let (mut waits, mut handlings) = (Vec::new(), Vec::new());
    let compare = |counts: &mut [u64; 2], is_equal: bool| {
        *counts = [counts[0] + u64::from(is_equal), counts[1] + 1];
    };
    for case in cases {
        let Some(last) = case.reviews.last() else { continue };
        report.resolved += 1;
        report.late += u64::from(last.at > case.due_at);
        waits.push(last.at.0 - case.opened_at.0);
        let truth = first_decision(case).and_then(|id| reported.get(&id.0));
        for (position, review) in case.reviews.iter().enumerate() {
            handlings.push(review.at.0 - review.lease.since.0);
            let work = reviewers.entry(&review.lease.reviewer).or_default();
            work.reviews += 1;
            // Only the first two reviews are blind.
            if let ([first, second, ..], 0 | 1) = (&case.reviews[..], position) {
                compare(&mut work.with_others, first.label == second.label);
            }
            if let Some(positive) = truth.filter(|_| review.label != ReviewLabel::Unknown) {
                compare(
                    &mut work.with_outcomes,
                    (review.label == ReviewLabel::Positive) == *positive,
                );
            }
        }
    }
    let named = |(name, work): (&str, _)| ReviewerReport { reviewer: name.to_owned(), ..work };
    let reviewers = reviewers.into_iter().map(named).collect();
    QueueReport {
        waited_ms: percentiles(waits),
        handled_ms: percentiles(handlings),
        reviewers,
        ..report
    }
}

impl Asked<'_> {
    /// Returns whether a flow of the caller uses a queue, or has open cases in it.
    fn reads_queue(&self, book: &Book, catalogue: &Catalogue, name: &str) -> bool {
        let is_used = match catalogue.find(ObjectKind::Queue, name) {
            Some(queue) => self.caller.reader(catalogue).reads(queue),
            // An implicit queue has the name of its flow.
            None => self.may_read(name),
        };
        is_used || !self.lanes(book, Index::Due, name).is_empty()
    }

    pub(crate) async fn list_queues(&self) -> Answer {
        let (book, catalogue) = (self.cluster.book().await?, self.cluster.log().catalogue());
        let stored = catalogue.of_kind(ObjectKind::Queue).map(|object| object.id.name.as_str());
        let mut names: BTreeSet<&str> =
            stored.chain(book.lanes(Index::Due).iter().map(|it| it.0)).collect();
        names.retain(|name| self.reads_queue(&book, &catalogue, name));
        let with_lanes = |name| (queue_of(&catalogue, name), self.lanes(&book, Index::Due, name));
        let queues: Vec<_> = names.into_iter().map(with_lanes).collect();
        let counting = compute(move || {
            queues.into_iter().map(|(queue, lanes)| count_backlog(&book, queue, &lanes)).collect()
        });
        reply(&QueueList { queues: counting.await? })
    }

    pub(crate) async fn get_queue(&self) -> Answer {
        let ReportParameters { since, until, .. } = self.body()?;
        let book = self.cluster.book().await?;
        let queue = self.queue(&book)?;
        if !self.reads_queue(&book, &self.cluster.log().catalogue(), &queue.queue) {
            return Err(no_such_queue());
        }

        let [open, resolved] =
            [Index::Due, Index::Resolved].map(|it| self.lanes(&book, it, &queue.queue));
        let own = book.skipped().filter(|it| it.queue == queue.queue && self.may_read(&it.flow));
        let skipped = own.take(IDS_MAX).map(|it| it.id.to_string()).collect();
        let accuracy = self.list_accuracies(&book, &queue.queue);
        let reading = compute(move || {
            // A sequence is the time of its resolution.
            let (since, until) = (since.map_or(0, |it| it.0), until.map_or(i64::MAX, |it| it.0));
            let mut ranked = Vec::new();
            for lane in &resolved {
                let newest = book.descending((Index::Resolved, lane), until);
                let in_period = newest.take_while(|(at, _)| *at >= since);
                // Cases that were closed in bulk would hide the work of reviewers.
                ranked.extend(in_period.filter(|(_, id)| !book.was_closed(*id)).take(COUNTED_MAX));
            }
            ranked.sort_unstable_by(|left, right| right.cmp(left));
            let newest = ranked.into_iter().take(COUNTED_MAX);
            let cases: Vec<Case> = newest.filter_map(|(_, id)| book.case(id)).collect();
            (count_backlog(&book, queue, &open), cases)
        });
        let (backlog, cases) = reading.await?;
        let sample = cases.iter().step_by(cases.len().div_ceil(COMPARED_MAX).max(1));
        let ids = sample.filter_map(first_decision).collect();
        let intake::Found { decisions, silent } =
            intake::look_up(self.cluster, self.runtime, ids, None).await;
        let reported = decisions.iter().filter_map(|it| Some((it.id, it.is_reported_positive?)));
        reply(&QueueReport {
            backlog,
            silent,
            skipped,
            accuracy,
            ..count_work(&cases, &reported.collect())
        })
    }
}
