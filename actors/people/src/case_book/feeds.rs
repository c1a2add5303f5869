//! Feeds: the progress of one type of event to one target. Each has a checkpoint. Pure.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};
use verdict_config::TimestampMs;
use verdict_config::settings::WebhookEvent;
use verdict_config::time::DAY_MS;
use verdict_records::followers::Cursors;

use super::{Book, Index, parse};

const PREFIX: &str = "case/feed/";
/// The time for which a feed outlives its settings. The next leader may still have them.
const ABSENT_MS_MAX: i64 = DAY_MS;

/// The progress of a feed.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Feed {
    pub position: Position,
    /// The cause, while its events are late.
    pub trouble: Option<String>,
    /// The last time at which events were dropped before their delivery.
    pub lost_at: Option<TimestampMs>,
    /// The time at which a leader first lacked it in its settings.
    pub absent_since: Option<TimestampMs>,
}

/// The place up to which a target has its events.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Position {
    /// The number of a case.
    Opened(u64),
    /// The sequence of a resolution.
    Resolved(u64),
    Declined {
        since_ms: i64,
        cursors: Cursors,
    },
    /// The drafts that wait, by name.
    Drafts(BTreeMap<String, WaitingDraft>),
}

/// One wait of a draft. It is stored before its event is sent, so that a repeat has the same id.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct WaitingDraft {
    pub content: String,
    pub since: TimestampMs,
    pub is_sent: bool,
}

/// Returns the name of a feed.
pub(crate) fn feed_name(target: &str, event: WebhookEvent) -> String {
    format!("{target}/{}", event.as_str())
}

impl Book {
    pub fn feed(&self, name: &str) -> Option<Feed> {
        parse(self.stored.get(&format!("{PREFIX}{name}")))
    }

    /// Returns all feeds with their names.
    pub fn feeds(&self) -> Vec<(String, Feed)> {
        let stored = self.stored.range_by(|name| name.as_str() < PREFIX);
        let named = stored.map_while(|(name, value)| Some((name.strip_prefix(PREFIX)?, value)));
        named.filter_map(|(name, value)| Some((name.to_owned(), parse(Some(value))?))).collect()
    }

    pub fn update_feed(&mut self, name: &str, change: impl FnOnce(&mut Feed)) {
        if let Some(mut feed) = self.feed(name) {
            change(&mut feed);
            self.write(format!("{PREFIX}{name}"), &feed);
        }
    }

    /// Makes the feeds agree with a leader's settings, which have applied since `started`.
    pub fn register_feeds(
        &mut self,
        wanted: &[(&str, WebhookEvent)],
        started: TimestampMs,
        now: TimestampMs,
    ) {
        for (name, feed) in self.feeds() {
            let is_wanted = wanted.iter().any(|(target, event)| feed_name(target, *event) == name);
            let absent_since = feed.absent_since.unwrap_or(now);
            if now.0 - absent_since.0 > ABSENT_MS_MAX {
                self.stored.remove(&format!("{PREFIX}{name}"));
                self.writes.insert(format!("{PREFIX}{name}"), None);
            }
            self.update_feed(&name, |feed| {
                feed.absent_since = (!is_wanted).then_some(absent_since)
            });
        }
        for &(target, event) in wanted {
            let name = feed_name(target, event);
            if self.feed(&name).is_none() {
                let position = self.first_position(target, event, started);
                let feed = Feed { position, trouble: None, lost_at: None, absent_since: None };
                self.write(format!("{PREFIX}{name}"), &feed);
            }
        }
    }

    fn first_position(&self, target: &str, event: WebhookEvent, since: TimestampMs) -> Position {
        match event {
            WebhookEvent::CaseOpened => {
                let mut newest = self.descending((Index::Opened, ""), i64::MAX).map(|(_, id)| id);
                let last = newest.find(|id| self.case(*id).is_some_and(|it| it.opened_at < since));
                Position::Opened(last.unwrap_or(0))
            }
            // A target that had only `queues` goes on where it was.
            WebhookEvent::CaseResolved => {
                Position::Resolved(self.head.delivered.get(target).copied().unwrap_or(0))
            }
            WebhookEvent::DecisionDeclined => {
                Position::Declined { since_ms: since.0, cursors: Cursors::new() }
            }
            WebhookEvent::DraftWaiting => Position::Drafts(BTreeMap::new()),
        }
    }

    /// Drops resolved cases, given by sequence and number, up to the first that a feed still lacks.
    /// One that was resolved before `forced_before_ms` goes nevertheless, and its feeds note the loss.
    pub fn drop_resolved(
        &mut self,
        oldest: &[(i64, u64)],
        forced_before_ms: i64,
        now: TimestampMs,
    ) {
        let feeds = self.feeds();
        for &(sequence, id) in oldest {
            for (name, feed) in &feeds {
                let is_lacking = match feed.position {
                    Position::Opened(done) => done < id,
                    Position::Resolved(done) => done < sequence.cast_unsigned(),
                    Position::Declined { .. } | Position::Drafts(_) => false,
                };
                if is_lacking && sequence >= forced_before_ms {
                    return;
                }
                if is_lacking {
                    self.update_feed(name, |feed| feed.lost_at = Some(now));
                }
            }
            if let Some(case) = self.case(id) {
                let dropped = self.head.dropped_by_flow.entry(case.flow).or_default();
                *dropped = sequence.cast_unsigned().max(*dropped);
            }
            self.remove(id);
        }
    }
}

#[cfg(test)]
mod tests {
    use verdict_api::Case;

    use super::*;

    const BOTH: [(&str, WebhookEvent); 2] =
        [("shop", WebhookEvent::CaseOpened), ("shop", WebhookEvent::CaseResolved)];

    /// Returns three cases, which opened at 10, 20 and 30, and were resolved at 100, 200 and 300.
    fn book() -> Book {
        let mut book = Book::default();
        for id in 1..=3_u64 {
            let opened_at = TimestampMs(id.cast_signed() * 10);
            book.put(&Case { id, opened_at, sequence: Some(id * 100), ..Case::default() });
        }
        book
    }

    fn positions(book: &Book) -> Vec<Position> {
        book.feeds().into_iter().map(|(_, feed)| feed.position).collect()
    }

    #[test]
    fn a_feed_outlives_a_leader_without_its_settings_by_a_day() {
        let mut book = book();
        book.head.delivered.insert("shop".to_owned(), 200);
        book.register_feeds(&BOTH, TimestampMs(15), TimestampMs(1_000));
        let first = [Position::Opened(1), Position::Resolved(200)];
        assert_eq!(positions(&book), first);

        book.head.delivered.clear();
        book.register_feeds(&[], TimestampMs(0), TimestampMs(2_000));
        book.register_feeds(&BOTH, TimestampMs(2_500), TimestampMs(3_000));
        assert_eq!(positions(&book), first);

        book.register_feeds(&[], TimestampMs(0), TimestampMs(4_000));
        book.register_feeds(&BOTH[..1], TimestampMs(DAY_MS), TimestampMs(2 * DAY_MS));
        assert_eq!(positions(&book), [Position::Opened(3)]);
    }

    #[test]
    fn a_dead_target_keeps_cases_only_until_their_room_is_needed() {
        let (mut book, now) = (book(), TimestampMs(1_000));
        book.head.delivered.insert("shop".to_owned(), 100);
        book.register_feeds(&BOTH, TimestampMs(35), now);
        let oldest = [(100, 1), (200, 2), (300, 3)];
        let lost = |book: &Book| Vec::from_iter(book.feeds().into_iter().map(|it| it.1.lost_at));

        book.drop_resolved(&oldest, 0, now);
        assert_eq!((book.head.last_dropped(|_| true), lost(&book)), (100, vec![None, None]));
        book.drop_resolved(&oldest[1..], 250, now);
        assert_eq!((book.head.last_dropped(|_| true), lost(&book)), (200, vec![None, Some(now)]));
        assert!(book.case(2).is_none() && book.case(3).is_some());
    }
}
