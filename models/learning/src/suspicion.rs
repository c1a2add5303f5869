//! Suspect labels: bursts of one key or source, and label rates out of bounds.
//!
//! A suspicion holds the job for an operator. So each sentence names what to quarantine.

mod bursts;
mod explanations;

use std::collections::BTreeMap;
use std::fmt;

use verdict_config::TimestampMs;
use verdict_config::definition::LabelLimits;
use verdict_config::time::DurationMs;

use crate::coverage::Coverage;
use crate::report::shorten;
use crate::rows::{Row, Table};
use crate::set::SetRow;
use bursts::{Arrival, Burst, History};

/// The most sentences on bursts.
const BURSTS_MAX: usize = 8;
/// The most characters of a sender's name.
const NAME_MAX: usize = 128;

/// A key or a source, by the option of the command that quarantines it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Sender<'a> {
    option: &'static str,
    name: &'a str,
}

impl fmt::Display for Sender<'_> {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "the {} {}", self.option, self.word())
    }
}

impl<'a> Sender<'a> {
    pub fn of_row(row: &'a SetRow) -> impl Iterator<Item = Self> {
        let names = [("key", &row.key), ("source", &row.source)].into_iter();
        names.filter_map(|(option, name)| Some(Self { option, name: name.as_deref()? }))
    }

    /// Returns the name as one word of a shell. A client chooses its source, and an operator may
    /// paste the command.
    fn word(self) -> String {
        let is_plain = |it: char| it.is_ascii_alphanumeric() || "_-.:/@".contains(it);
        let mut name = self.name.replace(|it: char| it.is_control() || "'`".contains(it), "?");
        shorten(&mut name, NAME_MAX);
        if !name.is_empty() && name.chars().all(is_plain) { name } else { format!("'{name}'") }
    }

    fn advise(self, since: TimestampMs) -> String {
        format!(
            "If they are wrong, run `verdict admin learning quarantine --{} {} --since {since}`.",
            self.option,
            self.word()
        )
    }
}

/// Returns a sentence for each suspicion.
pub fn find(table: &Table<'_>, limits: &LabelLimits) -> Vec<String> {
    let mut sentences = find_bursts(table, limits);
    if sentences.len() > BURSTS_MAX {
        let more = sentences.drain(BURSTS_MAX..).count();
        sentences.push(format!("{more} more keys or sources have a burst."));
    }
    sentences.extend(check_rate(table, limits));
    sentences
}

/// Returns a note if the limits have a rate that the champion cannot have.
pub fn ignored_limits(table: &Table<'_>, limits: &LabelLimits) -> Option<String> {
    let is_ignored =
        limits.rate_min.or(limits.rate_max).is_some() && table.positive_class().is_none();
    let note = "labels.rate_min and labels.rate_max are ignored: the model has no positive label.";
    is_ignored.then(|| note.to_owned())
}

fn find_bursts(table: &Table<'_>, limits: &LabelLimits) -> Vec<String> {
    let coverage = Coverage::read(table.champion);
    // A label from silence has no sender, and is no part of the history.
    let is_sent = |row: &&Row<'_>| Sender::of_row(row.stored).next().is_some();
    let mut sent: Vec<&Row<'_>> = table.rows.iter().filter(is_sent).collect();
    sent.sort_by_key(|row| row.stored.labelled_at);
    let (mut all, mut senders) = (Vec::new(), BTreeMap::<Sender<'_>, Vec<Arrival>>::new());
    for (row, Row { stored, class, .. }) in sent.iter().copied().enumerate() {
        let arrival = Arrival {
            at: stored.labelled_at.0.clamp(0, TimestampMs::FOR_EVER.0),
            class: *class,
            row,
            is_accepted: stored.context.is_imported
                || coverage.is_some_and(|coverage| coverage.has_checked(stored)),
        };
        all.push(arrival);
        Sender::of_row(stored).for_each(|sender| senders.entry(sender).or_default().push(arrival));
    }
    senders.retain(|_, arrivals| arrivals.len() as u64 >= limits.burst_labels_min);
    let arrivals: Vec<&[Arrival]> = senders.values().map(Vec::as_slice).collect();

    let is_honest = |labels: &[Arrival], has_other_rate: bool| {
        let burst: Vec<&Row<'_>> = labels.iter().map(|label| sent[label.row]).collect();
        let earlier = &sent[..labels.first().map_or(0, |label| label.row)];
        (!has_other_rate && explanations::is_file(&burst, earlier))
            || explanations::is_attack(table, &burst)
    };
    let bursts = History::new(&all, table.classes(), limits, &is_honest).find_bursts(&arrivals);

    let describe = |((sender, own), burst): ((&Sender<'_>, &Vec<Arrival>), Option<Burst>)| {
        let Burst { since, window, labels, peak, own_peak, has_other_rate } = burst?;
        Some(format!(
            "The {} {} sent {labels} labels within {} from {since}{}. Before, it sent at most \
             {own_peak} in such a time, and all senders together {peak}. The set has {} of its \
             labels since then. {}",
            sender.option,
            sender.word(),
            DurationMs(window),
            if has_other_rate { ", with another label rate than the earlier ones" } else { "" },
            own.iter().filter(|arrival| arrival.at >= since.0).count(),
            sender.advise(since)
        ))
    };
    senders.iter().zip(bursts).filter_map(describe).collect()
}

fn check_rate(table: &Table<'_>, limits: &LabelLimits) -> Option<String> {
    let (class, rows) = (table.positive_class()?, table.recent());
    let rate = table.shares(rows)[class];
    let (side, limit) = match (limits.rate_min, limits.rate_max) {
        (Some(limit), _) if rate < limit => ("below labels.rate_min", limit),
        (_, Some(limit)) if rate > limit => ("above labels.rate_max", limit),
        _ => return None,
    };
    let mut sentence = format!(
        "`{}` has a share of {rate:.4} in the {} recent rows, {side} of {limit}.",
        table.champion.labels[class],
        rows.len()
    );
    // For each sender: how far it pushes the rate beyond the limit, its labels, and its first one.
    let mut senders = BTreeMap::<Sender<'_>, (f64, usize, TimestampMs)>::new();
    for row in rows {
        let push = row.weight * (f64::from(row.class == class) - limit) * (rate - limit).signum();
        for sender in Sender::of_row(row.stored) {
            let (sum, labels, since) =
                senders.entry(sender).or_insert((0.0, 0, TimestampMs::FOR_EVER));
            (*sum, *labels, *since) =
                (*sum + push, *labels + 1, row.stored.labelled_at.min(*since));
        }
    }
    // Of equals the last one wins, and a key is safer to name than a source.
    let most = senders.into_iter().rev().max_by(|a, b| a.1.0.total_cmp(&b.1.0));
    if let Some((sender, (_, labels, since))) = most.filter(|(_, (push, ..))| *push > 0.0) {
        sentence += &format!(
            " The {} {} adds most to this, with {labels} labels since {since}. {}",
            sender.option,
            sender.word(),
            sender.advise(since)
        );
    }
    Some(sentence)
}
