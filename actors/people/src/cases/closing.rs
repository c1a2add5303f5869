//! The leader's handler that closes cases in bulk.
//!
//! A request closes one page in one write. So it is short, and other cases open between two pages.

use std::collections::BTreeSet;

use verdict_api::{Case, CloseCases, ClosedCases};
use verdict_cluster::ClusterError;
use verdict_config::TimestampMs;
use verdict_journal::DecisionId;
use verdict_supervision::clock;

use super::reopening::read_reason;
use super::{compute, intake};
use crate::case_book::closing::{CLOSED, Obstacle, matches};
use crate::case_book::work::join_patterns;
use crate::case_book::{Book, Index};
use crate::errors::invalid;
use crate::leader_calls::{Answer, Asked, reply};

/// The most cases that one request reads.
const SCANNED_MAX: usize = 20_000;
/// The decisions from which a page takes no further case. They bound the entry of the log.
const DECISIONS_MAX: usize = 2_000;

/// The place of a case in a queue: its due time and its number.
type Position = (i64, u64);

/// The next cases that match a filter.
#[derive(Default)]
struct Page {
    closable: Vec<Case>,
    result: ClosedCases,
}

fn parse_cursor(text: &str) -> Result<Position, ClusterError> {
    let parts = text.split_once('.');
    let position = parts.and_then(|(due, id)| due.parse().ok().zip(id.parse().ok()));
    position.ok_or_else(|| invalid("`cursor` is not the `next` of an earlier response."))
}

fn read_page(
    book: &Book,
    lanes: &[String],
    filter: &CloseCases,
    after: Option<Position>,
    now: TimestampMs,
) -> Page {
    let from_ms = after.map_or(i64::MIN, |(due_ms, _)| due_ms);
    let mut positions = Vec::new();
    for lane in lanes {
        let waiting = book.ascending((Index::Due, lane), from_ms).map(|(due, id, _)| (due, id));
        let later = waiting.skip_while(|position| Some(*position) <= after);
        positions.extend(later.take(SCANNED_MAX));
    }
    positions.sort_unstable();

    let mut page = Page::default();
    let mut decisions = 0;
    for (scanned, (due_ms, id)) in (1..).zip(positions) {
        if let Some(case) = book.case(id).filter(|case| matches(filter, case, now)) {
            match book.find_obstacle(&case, now) {
                Some(Obstacle::Hit) => page.result.kept_with_hit += 1,
                Some(Obstacle::InReview) => page.result.kept_in_review += 1,
                Some(Obstacle::Sampled) => page.result.kept_sampled += 1,
                None => {
                    decisions += case.decisions.len();
                    page.closable.push(case);
                }
            }
        }
        if scanned == SCANNED_MAX || decisions >= DECISIONS_MAX {
            page.result.next = Some(format!("{due_ms}.{id}"));
            break;
        }
    }
    page
}

impl Asked<'_> {
    pub(crate) async fn close_cases(&self) -> Answer {
        self.caller.require_reviews()?;
        let request: CloseCases = self.body()?;
        let after = request.cursor.as_deref().map(parse_cursor).transpose()?;
        let why = (!request.dry_run).then(|| read_reason("why", &request.why)).transpose()?;

        let book = self.cluster.book().await?;
        let queue = &self.call.key;
        // A deleted queue ends with its last case, which the previous page may have closed.
        if after.is_none() {
            self.queue(&book)?;
        }
        let lanes = self.lanes(&book, Index::Due, queue);
        let unmarked_until = book.head.unmarked_until.unwrap_or(u64::MAX);
        let pattern = request.pattern.clone();
        let reading = compute(move || read_page(&book, &lanes, &request, after, clock::now()));
        let mut page = reading.await?;
        self.keep_unmarked(&mut page, unmarked_until, pattern.as_deref()).await?;

        let Page { closable, mut result } = page;
        let count = closable.len() as u64;
        result.closed = count;
        let Some(why) = why.filter(|_| count > 0) else { return reply(&result) };

        // The entry comes first, because a repeat would not find the closed cases again.
        self.audit(format!("{count} case(s) of the queue {queue} close without a review: {why}"))
            .await?;
        let closing = self.cluster.change_book(|book| {
            let now = clock::now();
            let mut closed = 0;
            for case in closable {
                let is_unchanged = book.case(case.id).as_ref() == Some(&case);
                if is_unchanged && !book.has_hit(&case) {
                    book.close(case, &self.caller.name, CLOSED, now);
                    closed += 1;
                }
            }
            Ok(closed)
        });
        result.closed = closing.await?;
        result.kept_in_review += count - result.closed;
        reply(&result)
    }

    /// Keeps the cases from before `sanctions_hit` existed whose records have such a hit. Their
    /// `pattern` is that of their first decision, so it also keeps those with other reasons than wanted.
    async fn keep_unmarked(
        &self,
        page: &mut Page,
        until: u64,
        pattern: Option<&str>,
    ) -> Result<(), ClusterError> {
        let unmarked = page.closable.iter().filter(|case| case.id <= until);
        let decisions = unmarked.flat_map(|case| &case.decisions);
        let ids: BTreeSet<DecisionId> = decisions.flat_map(|id| id.parse()).collect();
        if ids.is_empty() {
            return Ok(());
        }

        let found = intake::look_up(self.cluster, self.runtime, ids, None).await.complete()?;
        let hits = found.iter().filter(|decision| decision.has_sanctions_hit);
        let hits: BTreeSet<String> = hits.map(|hit| DecisionId(hit.id).to_string()).collect();

        let before = page.closable.len();
        page.closable.retain(|case| !case.decisions.iter().any(|id| hits.contains(id)));
        page.result.kept_with_hit += (before - page.closable.len()) as u64;

        let Some(pattern) = pattern else { return Ok(()) };
        let others = found.iter().filter(|other| join_patterns(pattern, &other.pattern) != pattern);
        let others: BTreeSet<String> =
            others.map(|other| DecisionId(other.id).to_string()).collect();
        page.closable.retain(|case| !case.decisions.iter().any(|id| others.contains(id)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_give_each_case_of_all_flows_once() {
        let mut book = Book::default();
        for id in 1..=50_u64 {
            book.put(&Case {
                id,
                queue: "desk".to_owned(),
                flow: (id % 2).to_string(),
                decisions: vec![DecisionId(id.into()).to_string(); 100],
                sanctions_hit: id == 7,
                ..Case::default()
            });
        }
        let lanes = ["desk/0".to_owned(), "desk/1".to_owned()];
        let read = |after| read_page(&book, &lanes, &CloseCases::default(), after, TimestampMs(0));

        let mut pages = vec![read(None)];
        while let Some(cursor) = pages.last().unwrap().result.next.clone() {
            pages.push(read(Some(parse_cursor(&cursor).unwrap())));
        }
        let ids = pages.iter().flat_map(|page| &page.closable).map(|case| case.id);
        assert!(ids.eq((1..=50).filter(|id| *id != 7)));
        assert_eq!((pages.len(), pages[0].result.kept_with_hit), (3, 1));
    }
}
