//! Detection of a sender whose labels suddenly outnumber all earlier ones.
//!
//! The yardstick is the earlier *peak* in a window of the same length, and not the mean. So a daily
//! batch is compared with the last batch. Windows grow fourfold, so a slow flood also shows.

use verdict_config::TimestampMs;
use verdict_config::definition::LabelLimits;
use verdict_drift::measures::{g_test, total_variation};

/// The ratio of one window's length to the next shorter one's.
const WINDOW_GROWTH: i64 = 4;
/// Labels have another rate if this share of them would have to change ...
const RATE_DISTANCE_MIN: f64 = 0.15;
/// ... and the difference is significant at this level.
const RATE_ALPHA: f64 = 1e-6;
/// The shortest period of regular batches, in milliseconds: just under an hour.
const PERIOD_MIN: i64 = 50 * 60_000;

/// The arrival of one label.
#[derive(Debug, Clone, Copy)]
pub struct Arrival {
    /// Milliseconds, within [`TimestampMs::FOR_EVER`] of the epoch.
    pub at: i64,
    pub class: usize,
    /// The position among the labels of all senders.
    pub row: usize,
    /// Whether an operator has imported this label, or the champion's job already had it.
    pub is_accepted: bool,
}

/// A burst of one sender.
#[derive(Debug, Clone, Copy)]
pub struct Burst {
    /// The arrival of its first label.
    pub since: TimestampMs,
    /// The length of the window in milliseconds.
    pub window: i64,
    /// The sender's labels in the window.
    pub labels: usize,
    /// The most labels of all senders in an earlier window.
    pub peak: usize,
    /// The most labels of this sender in an earlier window.
    pub own_peak: usize,
    /// Whether the labels have another rate than the earlier ones.
    pub has_other_rate: bool,
}

/// A test for an honest cause of a burst. It gets the labels, and whether they have another rate.
type IsHonest<'a> = &'a dyn Fn(&[Arrival], bool) -> bool;

/// The labels of all senders.
pub struct History<'a> {
    limits: &'a LabelLimits,
    is_honest: IsHonest<'a>,
    /// All arrivals, in time order.
    all: &'a [Arrival],
    /// The times of each class, in order.
    by_class: Vec<Vec<i64>>,
}

impl<'a> History<'a> {
    pub fn new(
        all: &'a [Arrival],
        classes: usize,
        limits: &'a LabelLimits,
        is_honest: IsHonest<'a>,
    ) -> Self {
        let mut by_class = vec![Vec::new(); classes];
        all.iter().for_each(|arrival| by_class[arrival.class].push(arrival.at));
        Self { limits, is_honest, all, by_class }
    }

    /// Returns for each sender its first burst in the shortest window that shows one. The arrivals
    /// of each sender are in time order.
    pub fn find_bursts(&self, senders: &[&[Arrival]]) -> Vec<Option<Burst>> {
        let mut bursts = vec![None; senders.len()];
        let span = self.all.last().zip(self.all.first()).map_or(0, |(to, from)| to.at - from.at);
        let mut window = self.limits.burst_window.0.max(1);
        while window < span {
            let peaks = running_peaks(self.all, window);
            for (burst, own) in bursts.iter_mut().zip(senders) {
                *burst = burst.or_else(|| self.find_burst(own, window, &peaks));
            }
            window *= WINDOW_GROWTH;
        }
        bursts
    }

    fn find_burst(&self, own: &[Arrival], window: i64, peaks: &[usize]) -> Option<Burst> {
        let (factor, least) = (self.limits.burst_factor, self.limits.burst_labels_min);
        let own_peaks = running_peaks(own, window);
        let fresh: Vec<Arrival> = own.iter().filter(|label| !label.is_accepted).copied().collect();
        let mut next = 0;
        while let Some(first) = fresh.get(next) {
            let labels = &fresh[next..count_before(&fresh, first.at + window)];
            next = count_before(&fresh, first.at + 1);
            let earlier = count_before(self.all, first.at);
            // The start of this batch is no history. Nor is a single window, because a set may
            // begin with the last labels of a batch.
            let history = count_before(self.all, first.at - window);
            let has_history =
                history as u64 >= least && self.all[history - 1].at - self.all[0].at >= window;
            if !has_history || (labels.len() as u64) < least {
                continue;
            }
            let own_earlier = &own[..count_before(own, first.at)];
            let (peak, own_peak) = (peaks[earlier], own_peaks[own_earlier.len()]);
            let (count, backlog) = (labels.len() as f64, backlog(own_earlier, first.at));
            let excess = count / backlog.max(peak as f64);
            let is_unusual = excess > factor.sqrt()
                || (excess >= 0.5 && count > factor * backlog.max(own_peak as f64));
            if !is_unusual {
                continue;
            }
            let labels = skip_usual_pace(labels, own_peak, window);
            let (since, has_other_rate) = (labels[0].at, self.has_other_rate(labels));
            if (excess > factor || has_other_rate)
                && !is_regular(own, labels, window)
                && !(self.is_honest)(labels, has_other_rate)
            {
                let labels = count_before(own, since + window) - count_before(own, since);
                let since = TimestampMs(since);
                return Some(Burst { since, window, labels, peak, own_peak, has_other_rate });
            }
            // Windows that overlap so much have the same rate. The step keeps the search linear.
            next += count as usize / 8;
        }
        None
    }

    fn has_other_rate(&self, labels: &[Arrival]) -> bool {
        let earlier = |times: &Vec<i64>| times.partition_point(|at| *at < labels[0].at) as u64;
        let before: Vec<u64> = self.by_class.iter().map(earlier).collect();
        let mut now = vec![0; before.len()];
        labels.iter().for_each(|label| now[label.class] += 1);
        total_variation(&before, &now) >= RATE_DISTANCE_MIN
            && g_test(&before, &now).p_value < RATE_ALPHA
    }
}

fn count_before(arrivals: &[Arrival], at: i64) -> usize {
    arrivals.partition_point(|arrival| arrival.at < at)
}

/// Returns, for each number of first arrivals, the most of them in one window.
fn running_peaks(arrivals: &[Arrival], window: i64) -> Vec<usize> {
    let (mut peaks, mut start) = (vec![0], 0);
    for (end, arrival) in arrivals.iter().enumerate() {
        while arrival.at - arrivals[start].at >= window {
            start += 1;
        }
        peaks.push(peaks[end].max(end + 1 - start));
    }
    peaks
}

/// Returns the labels that a sender owes after a pause, at its mean rate.
fn backlog(earlier: &[Arrival], now: i64) -> f64 {
    earlier.first().zip(earlier.last()).map_or(0.0, |(first, last)| {
        earlier.len() as f64 * (now - last.at) as f64 / (now - first.at) as f64
    })
}

/// Drops the first labels of a window while they come at up to twice the sender's earlier peak
/// rate. A quarantine from the start of the rest then spares honest labels.
fn skip_usual_pace(labels: &[Arrival], own_peak: usize, window: i64) -> &[Arrival] {
    let rate = 2.0 * own_peak as f64 / window as f64;
    let lead = |start: &usize| *start as f64 - rate * (labels[*start].at - labels[0].at) as f64;
    &labels[(0..labels.len()).min_by(|a, b| lead(a).total_cmp(&lead(b))).unwrap_or(0)..]
}

/// Returns whether two batches of at least half the size follow at equal distances. The first batch
/// in a set has no earlier one to compare with.
fn is_regular(own: &[Arrival], batch: &[Arrival], window: i64) -> bool {
    let size = (batch.len() / 2).max(1);
    let find_next = |after: i64| {
        let later = &own[count_before(own, after + (2 * window).max(PERIOD_MIN))..];
        later.windows(size).find(|run| run[size - 1].at - run[0].at < window).map(|run| run[0].at)
    };
    let first = batch[0].at;
    let second = find_next(first);
    second.zip(second.and_then(find_next)).is_some_and(|(second, third)| {
        let (period, next_period) = (second - first, third - second);
        // A flood that never ends also has labels at equal distances, but no pause.
        let pause = count_before(own, second) - count_before(own, first + (second - first) / 2);
        let usual = pause as f64 * window as f64 / (period / 2) as f64;
        (period - next_period).abs() <= period / 4 && usual < size as f64 / 2.0
    })
}
