//! The pages of a list of cases. Pure.
//!
//! A cursor is the position of a page's last case. So it stays valid when that case leaves the list.

use verdict_api::CaseFilter;
use verdict_cluster::ClusterError;
use verdict_config::Code;

use crate::case_book::work::{Claim, Reviewer};
use crate::case_book::{Book, Index};

/// The cases of one queue and flow in an index.
pub(super) struct Lane<'a> {
    pub index: Index,
    pub queue: &'a str,
    pub group: String,
    pub only: Option<(CaseFilter, Reviewer<'a>)>,
}

/// The place of a case in a list. The order of the fields is that of the list.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Position<'a> {
    /// Empty for resolved cases, which are newest first across all queues.
    queue: &'a str,
    rank: i64,
    id: u64,
    index: Index,
}

/// The indexes of lists, each with its letter in a cursor.
const LETTERS: [(Index, &str); 3] = [(Index::Due, "d"), (Index::Loss, "l"), (Index::Resolved, "r")];

impl<'a> Position<'a> {
    fn parse(text: &'a str) -> Option<Self> {
        let mut parts = text.splitn(4, '.');
        let letter = parts.next()?;
        let (index, _) = LETTERS.into_iter().find(|it| it.1 == letter)?;
        let rank = parts.next()?.parse().ok()?;
        let id = parts.next()?.parse().ok()?;
        Some(Self { queue: parts.next()?, rank, id, index })
    }

    fn text(&self) -> String {
        let letter = LETTERS.into_iter().find(|it| it.0 == self.index).map_or("", |it| it.1);
        format!("{letter}.{}.{}.{}", self.rank, self.id, self.queue)
    }

    /// Returns whether a lane can go on from here. Ranks of another order would skip cases.
    fn fits(&self, lane: &Lane<'_>) -> bool {
        if self.index == Index::Resolved || lane.index == Index::Resolved {
            return self.index == lane.index;
        }
        self.queue != lane.queue || self.index == lane.index
    }
}

/// Returns the first positions of a lane after another one.
fn read_lane<'a>(
    book: &Book,
    lane: &Lane<'a>,
    after: Option<&Position<'_>>,
    count: usize,
) -> Vec<Position<'a>> {
    let (index, queue) = (lane.index, lane.queue);
    let group = (index, lane.group.as_str());
    if index == Index::Resolved {
        let below = after.map_or(i64::MAX, |after| after.rank.saturating_neg());
        let newest = book.descending(group, below).take(count);
        return newest.map(|(at, id)| Position { queue: "", rank: -at, id, index }).collect();
    }
    if after.is_some_and(|after| queue < after.queue) {
        return Vec::new();
    }
    let from = after.filter(|after| after.queue == queue).map(|after| (after.rank, after.id));
    let all = book.ascending(group, from.map_or(i64::MIN, |(rank, _)| rank));
    let later = all.skip_while(|(rank, id, _)| Some((*rank, *id)) <= from);
    let none = Claim::default();
    let later = later.filter(|(rank, _, claim)| {
        lane.only.is_none_or(|(filter, by)| claim.unwrap_or(&none).passes(filter, *rank, by))
    });
    later.take(count).map(|(rank, id, _)| Position { queue, rank, id, index }).collect()
}

/// Returns the numbers of a page's cases, and the cursor of the next page.
pub(super) fn read_page(
    book: &Book,
    lanes: &[Lane<'_>],
    cursor: Option<&str>,
    limit: usize,
) -> Result<(Vec<u64>, Option<String>), ClusterError> {
    let after = cursor.and_then(Position::parse);
    let after = after.filter(|after| lanes.iter().all(|lane| after.fits(lane)));
    if cursor.is_some() && after.is_none() {
        let detail = "`cursor` is none of this list, or the queue has changed its order: send \
                      `next` of the previous page, or begin again without one.";
        return Err(ClusterError::new(Code::RequestInvalid, detail, false));
    }
    let mut positions = Vec::new();
    for lane in lanes {
        positions.extend(read_lane(book, lane, after.as_ref(), limit + 1));
    }
    positions.sort_unstable();
    let has_more = positions.len() > limit;
    positions.truncate(limit);
    let next = positions.last().filter(|_| has_more).map(Position::text);
    Ok((positions.iter().map(|position| position.id).collect(), next))
}

#[cfg(test)]
mod tests {
    use verdict_api::Case;

    use super::*;

    /// Returns 40 cases with many equal ranks. Those from 31 on are resolved.
    fn book() -> Book {
        let mut book = Book::default();
        for id in 1..=40_u64 {
            book.put(&Case {
                id,
                queue: if id.is_multiple_of(2) { "a" } else { "b.x" }.to_owned(),
                flow: format!("flow{}", id % 3),
                expected_loss: id % 5,
                sequence: (id > 30).then_some(1_000 + id),
                ..Case::default()
            });
        }
        book
    }

    fn lanes(book: &Book, index: Index) -> Vec<Lane<'_>> {
        let all = book.lanes(index).into_iter();
        all.map(|(queue, _, group)| Lane { index, queue, group: group.to_owned(), only: None })
            .collect()
    }

    #[test]
    fn pages_of_any_size_give_the_whole_list_once() {
        let book = book();
        for (index, count) in [(Index::Loss, 30), (Index::Due, 30), (Index::Resolved, 10)] {
            let lanes = lanes(&book, index);
            let (whole, next) = read_page(&book, &lanes, None, count).unwrap();
            assert_eq!((whole.len(), next), (count, None));
            for limit in 1..count {
                let (mut seen, mut cursor) = read_page(&book, &lanes, None, limit).unwrap();
                while let Some(text) = cursor {
                    let (ids, next) = read_page(&book, &lanes, Some(&text), limit).unwrap();
                    seen.extend(ids);
                    cursor = next;
                }
                assert_eq!(seen, whole, "{index:?} by {limit}");
            }
        }
    }

    #[test]
    fn a_cursor_outlives_its_case_and_fits_no_other_order() {
        let mut book = book();
        let (first, cursor) = read_page(&book, &lanes(&book, Index::Loss), None, 2).unwrap();
        assert_eq!(first, [4, 14]);
        book.remove(14);
        let read = |index, cursor| read_page(&book, &lanes(&book, index), cursor, 2);
        assert_eq!(read(Index::Loss, cursor.as_deref()).unwrap().0, [24, 8]);
        for index in [Index::Due, Index::Resolved] {
            assert_eq!(read(index, cursor.as_deref()).unwrap_err().code, Code::RequestInvalid);
        }
        for text in ["", "l.1.2", "x.1.2.a", "l.one.2.a"] {
            assert!(read(Index::Loss, Some(text)).is_err(), "{text}");
        }
    }
}
