//! The search for periods whose positive labels are missing.
//!
//! Where silence means a good payment, a feed that stops turns fraud into good examples.

use std::collections::BTreeMap;
use std::ops::Range;

use verdict_config::TimestampMs;
use verdict_config::definition::Silence;
use verdict_labels::delays::{Arrival, Delays, pause_ms};

use super::rhythm::{
    FIRST_GAP_MS, Outage, SLACK_MS, find_outages, is_overdue, length_ms, usual_gap_ms,
};
use super::shortfall::{OWED_MIN, Shortfall, Sums};
use super::{HOLD_MS_MAX, Period, State};
use crate::set::{SetRow, TrainingSet};
use crate::suspicion::Sender;

const BLOCKS: usize = 64;
const PERIODS_MAX: usize = BLOCKS / 2;
/// Below this share of its earlier mean score, the traffic itself explains a pause.
const CALM_SHARE_MAX: f64 = 0.5;
/// The least share of the positives that makes a sender a feed.
const FEED_SHARE_MIN: f64 = 0.1;

/// After a silence of [`HOLD_MS_MAX`], so many due labels are enough. A small firm would wait for months.
const LONG_SILENCE_OWED_MIN: f64 = 5.0;

/// The positive labels of a set, and their timing.
struct Feed<'a> {
    risk: &'a str,
    as_of: TimestampMs,
    maturity_ms: i64,
    /// By arrival.
    positives: Vec<&'a SetRow>,
    delays: Delays,
    /// The time since the last positive, if chance cannot explain it.
    pause_ms: Option<i64>,
    /// The usual time between two deliveries.
    gap_ms: i64,
}

/// Returns the periods of a set. `whole` also has the rows with broken inputs, whose labels arrived.
pub(super) fn find(set: &TrainingSet, whole: &TrainingSet, risk: &str) -> Vec<Period> {
    let Some(feed) = Feed::new(whole, risk) else { return Vec::new() };
    let mut rows = set.traffic();
    rows.retain(|row| row.at.0 > 0);

    let silence = feed.find_silence(&rows).or_else(|| feed.find_silent_sender());
    let mut periods = silence.map_or_else(|| find_shortfalls(&feed, &rows), |open| vec![open]);

    for outage in find_outages(&feed.arrivals(&rows)) {
        let past = feed.find_past_silence(&rows, outage);
        let unknown = past.filter(|past| !periods.iter().any(|known| known.covers(past)));
        periods.extend(unknown);
    }
    periods
}

/// Returns the periods in which the rate of positives is too low.
fn find_shortfalls(feed: &Feed<'_>, rows: &[&SetRow]) -> Vec<Period> {
    let chunks: Vec<&[&SetRow]> = rows.chunks(rows.len().div_ceil(BLOCKS).max(1)).collect();
    let time = |block: usize| chunks.get(block).map_or(feed.as_of, |chunk| chunk[0].at);
    let slack_ms = feed.gap_ms.max(SLACK_MS).min(feed.maturity_ms / 2);
    let mut blocks: Vec<Sums> = chunks.iter().map(|chunk| feed.sum(chunk, slack_ms)).collect();

    let mut periods = Vec::new();
    while periods.len() < PERIODS_MAX
        && let Some(shortfall) = Shortfall::find_strongest(&blocks)
    {
        let Shortfall { blocks: Range { start, end }, positives, expected, .. } = shortfall;
        let since = time(start);
        let problem = format!(
            "positive labels{} are missing: the decisions have {positives:.0}, and should have at \
             least {expected:.0}",
            feed.name_sender(since..time(end))
        );

        if shortfall.is_repaired(&blocks) {
            periods.push(Period { problem, since, state: State::Repaired(time(end)) });
            blocks[start..end].fill(Sums::default());
            continue;
        }

        // A shortfall shows only once its labels are due. Without any label there is nothing to learn.
        let visible_ms = feed.age_ms(since).saturating_sub(feed.maturity_ms);
        let is_lasting = visible_ms >= HOLD_MS_MAX && positives > 0.0;
        let state = if is_lasting { State::Lasting } else { State::Open };
        periods.push(Period { problem, since, state });
        blocks.truncate(start);
    }

    periods
}

impl<'a> Feed<'a> {
    /// Returns `None` if silence gives no label. A feed that stops then leaves no wrong rows.
    fn new(set: &'a TrainingSet, risk: &'a str) -> Option<Self> {
        let label = &set.manifest.query.label.as_ref()?.definition;
        if label.silence != Silence::Negative {
            return None;
        }

        let as_of = set.manifest.query.as_of;
        let mut positives: Vec<&SetRow> = set
            .rows
            .iter()
            .filter(|row| row.label == risk && row.at.0 > 0 && !expects_no_label(row))
            .collect();
        positives.sort_by_key(|row| row.labelled_at);

        let arrivals_until = |end: TimestampMs| -> Vec<(Arrival, u64)> {
            let arrival = |row: &&SetRow| Arrival {
                delay_ms: row.labelled_at.0.saturating_sub(row.at.0),
                age_ms: end.0.saturating_sub(row.at.0),
            };
            positives.iter().map(|row| (arrival(row), 1)).collect()
        };
        let maturity_ms = label.mature_after.0;
        let delays =
            Delays::fit_counted(&arrivals_until(positives.last()?.labelled_at), maturity_ms);
        let pause_ms = pause_ms(&arrivals_until(as_of));

        let gap_ms = usual_gap_ms(&positives);
        Some(Self { risk, as_of, maturity_ms, positives, delays, pause_ms, gap_ms })
    }

    const fn age_ms(&self, at: TimestampMs) -> i64 {
        self.as_of.0.saturating_sub(at.0)
    }

    fn median_delay_ms(&self) -> i64 {
        let mut delays: Vec<i64> =
            self.positives.iter().map(|row| length_ms(&(row.at..row.labelled_at))).collect();
        delays.sort_unstable();
        delays.get(delays.len() / 2).copied().unwrap_or(0)
    }

    /// Returns the arrivals, and the time when the first was due. A set may begin within an outage.
    fn arrivals(&self, rows: &[&SetRow]) -> Vec<TimestampMs> {
        let due = rows.first().map(|row| row.at.0.saturating_add(self.median_delay_ms()));
        let mut arrivals: Vec<_> = self.positives.iter().map(|row| row.labelled_at).collect();
        arrivals.extend(due.map(TimestampMs));
        arrivals.sort_unstable();
        arrivals
    }

    fn arrived_share(&self, age_ms: i64) -> f64 {
        self.delays.arrived_share(age_ms).unwrap_or(f64::from(age_ms >= self.maturity_ms))
    }

    fn sum(&self, rows: &[&SetRow], slack_ms: i64) -> Sums {
        let mut sums = Sums::default();
        for row in rows {
            let traffic = row.context.traffic;
            if let Some(score) = row.context.score {
                sums.scored += traffic;
                sums.scores += traffic * score;
            }
            if expects_no_label(row) {
                continue;
            }

            // The labels of a history end with its export.
            let share_max = if row.context.is_imported { row.context.arrived } else { 1.0 };
            let age_ms = self.age_ms(row.at);
            let slack_ms = if age_ms < self.maturity_ms { slack_ms } else { 0 };
            let usual = traffic * self.arrived_share(age_ms).min(share_max);
            let due = usual.min(traffic * self.arrived_share(age_ms.saturating_sub(slack_ms)));
            sums.usual += usual;
            sums.positives += if row.label == self.risk { traffic } else { 0.0 };

            // A history shows the usual rate. It has no feed that could stop.
            sums.due += if row.context.is_imported { 0.0 } else { due };

            if let Some(score) = row.context.score {
                sums.due_scored += due;
                sums.predicted += due * score;
                sums.variance += due * score * (1.0 - score);
            }
        }
        sums
    }

    /// Returns the period since the last positive label, if many should have arrived in it.
    fn find_silence(&self, rows: &[&SetRow]) -> Option<Period> {
        self.pause_ms.filter(|pause_ms| is_overdue(*pause_ms, self.gap_ms))?;
        let last = self.positives.last()?;

        // After an attack, good payments that look like it still get high scores.
        let (before, since) = rows.split_at(rows.partition_point(|row| row.at <= last.labelled_at));
        let before = self.sum(before, 0);
        let since = self.sum(since, 0);
        if since.scores * before.scored < CALM_SHARE_MAX * before.scores * since.scored {
            return None;
        }

        let owed = self.count_owed(rows, last.labelled_at..self.as_of)?;
        let sender = Sender::of_row(last).last().filter(|_| !last.context.is_imported);
        let problem = format!(
            "the label feed{} has sent no positive label, although about {owed:.0} were due",
            sender.map(|sender| format!(" of {sender}")).unwrap_or_default()
        );
        Some(Period { problem, since: last.labelled_at, state: State::Open })
    }

    /// Returns the labels that the scores predict for a silence, if they are enough to prove an outage.
    fn count_owed(&self, rows: &[&SetRow], silence: Range<TimestampMs>) -> Option<f64> {
        let mut owed = 0.0;
        for row in rows.iter().filter(|row| !expects_no_label(row) && !row.context.is_imported) {
            let share_at = |at: TimestampMs| self.arrived_share(at.0.saturating_sub(row.at.0));
            let share = share_at(silence.end) - share_at(silence.start);
            owed += share * row.context.traffic * row.context.score.unwrap_or(0.0);
        }

        let is_long = silence.end.0.saturating_sub(silence.start.0) >= HOLD_MS_MAX;
        let needed = if is_long { LONG_SILENCE_OWED_MIN } else { OWED_MIN };
        (owed >= needed).then_some(owed)
    }

    /// Returns the decisions whose labels an outage has lost. With few labels, the test of rates
    /// cannot find them.
    fn find_past_silence(&self, rows: &[&SetRow], outage: Outage) -> Option<Period> {
        let Outage { span: silence, expected } = outage;
        if !is_overdue(length_ms(&silence), self.gap_ms) {
            return None;
        }
        self.count_owed(rows, silence.clone())?;

        let delay_ms = self.median_delay_ms();
        let [since, until] =
            [silence.start, silence.end].map(|at| TimestampMs(at.0.saturating_sub(delay_ms)));

        // The provider may have sent the labels afterwards.
        let found = self.positives.iter().filter(|row| (since..until).contains(&row.at)).count();
        let problem =
            format!("no positive label arrived from {} to {}", silence.start, silence.end);
        let is_lost = (found as f64) < expected / 2.0;
        is_lost.then_some(Period { problem, since, state: State::Repaired(until) })
    }

    /// Returns the period since one sender has stopped while others go on. The rate of all labels shows
    /// that only weeks later.
    fn find_silent_sender(&self) -> Option<Period> {
        let mut senders: BTreeMap<Sender<'_>, Vec<&SetRow>> = BTreeMap::new();
        for row in self.positives.iter().copied().filter(|row| !row.context.is_imported) {
            Sender::of_row(row).for_each(|sender| senders.entry(sender).or_default().push(row));
        }
        let newest_start = senders.values().map(|own| own[0].labelled_at).max()?;

        senders.iter().rev().find_map(|(sender, own)| {
            let first = own.first()?.labelled_at;
            let last = own.last()?.labelled_at;
            let pause_ms = self.age_ms(last);

            // A sender that began at about that time is its successor, such as a rotated API key.
            let has_successor = last.0.saturating_sub(newest_start.0) < FIRST_GAP_MS;
            let gap_ms = usual_gap_ms(own);
            let is_retired = is_overdue(pause_ms.saturating_sub(HOLD_MS_MAX), gap_ms);
            if has_successor || is_retired || !is_overdue(pause_ms, gap_ms) {
                return None;
            }

            let start = self.positives.partition_point(|row| row.labelled_at < first);
            let end = self.positives.partition_point(|row| row.labelled_at <= last);
            let share = own.len() as f64 / (end - start) as f64;
            let owed = share * (self.positives.len() - end) as f64;

            let problem = format!("the label feed of {sender} has sent no positive label");
            let is_missed = share >= FEED_SHARE_MIN && owed >= OWED_MIN;
            is_missed.then_some(Period { problem, since: last, state: State::Open })
        })
    }

    /// Names the sender whose share of the positives has fallen most. Of equals it is a source.
    fn name_sender(&self, period: Range<TimestampMs>) -> String {
        let live = || self.positives.iter().filter(|row| !row.context.is_imported);
        let before = live().filter(|row| row.at < period.start).count() as i64;
        let within = live().filter(|row| period.contains(&row.at)).count() as i64;

        let mut falls: BTreeMap<Sender<'_>, i64> = BTreeMap::new();
        for row in live().filter(|row| row.at < period.end) {
            for sender in Sender::of_row(row) {
                let fall = if row.at < period.start { within.max(1) } else { -before };
                *falls.entry(sender).or_default() += fall;
            }
        }

        let most = falls.into_iter().max_by_key(|(_, fall)| *fall);
        most.map(|(sender, _)| format!(" from {sender}")).unwrap_or_default()
    }
}

/// Reviewers go on while a feed has stopped, so their cases must not hide that.
fn expects_no_label(row: &SetRow) -> bool {
    row.context.reports.resolution.is_some() || (row.context.is_stopped && !row.has_label())
}
