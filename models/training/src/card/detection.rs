//! Figures on finding the positive label: the curve of precision and recall, and some cuts.

use serde::{Deserialize, Serialize};
use verdict_stats::ranking::{Cut, Ranking};

use super::chart::Series;
use crate::trainers::ReportTable;

const THRESHOLDS: [f64; 5] = [0.1, 0.25, 0.5, 0.75, 0.9];
const TOPS: [u32; 3] = [10, 100, 1_000];
/// Steps of recall between the points of the curve.
const STEPS: f64 = 100.0;

/// What a card shows beside its usual cuts.
#[derive(Debug, Clone, Copy, Default)]
pub struct CardCuts {
    /// A further threshold.
    pub threshold: Option<f64>,
    /// A further number of rows with the highest scores.
    pub k: Option<u32>,
    /// Whether the rows have amounts of money.
    pub has_amounts: bool,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Detection {
    pub curve: Series,
    pub cuts: ReportTable,
}

impl Detection {
    /// Returns `None` without positive rows.
    pub fn new(ranking: &Ranking, wanted: CardCuts) -> Option<Self> {
        ranking.average_precision()?;
        let points = ranking.curve().filter_map(|(_, cut)| Some([cut.recall()?, cut.precision()?]));
        let mut points: Vec<[f64; 2]> = points.collect();
        points.dedup_by_key(|point| (point[0] * STEPS).round() as u32);

        let mut thresholds = Vec::from_iter(THRESHOLDS.into_iter().chain(wanted.threshold));
        thresholds.sort_by(|left, right| right.total_cmp(left));
        thresholds.dedup();
        let usual = TOPS.into_iter().filter(|k| f64::from(*k) < ranking.total().weight());
        let tops = std::collections::BTreeSet::from_iter(usual.chain(wanted.k));
        let above =
            thresholds.into_iter().map(|it| (format!("risk above {it}"), ranking.above(it)));
        let first = tops.into_iter().map(|k| (format!("highest {k}"), ranking.top(k.into())));
        let mut header = vec!["flagged", "rows", "precision", "recall"];
        if wanted.has_amounts {
            header.extend(["amount caught", "amount missed", "amount of false alarms"]);
        }
        let rows = above.chain(first).map(|(name, cut)| {
            std::iter::once(name).chain(cells(cut)).take(header.len()).collect()
        });
        Some(Self {
            curve: Series::new("positive label", points.into_iter()),
            cuts: ReportTable::new("Caught and missed", &header, rows.collect()),
        })
    }
}

fn cells(cut: Cut) -> [String; 6] {
    let share = |value: Option<f64>| value.map_or("-".to_owned(), |value| format!("{value:.3}"));
    [
        format!("{:.0}", cut.flagged.weight()),
        share(cut.precision()),
        share(cut.recall()),
        format!("{:.2}", cut.flagged.positive_amount),
        format!("{:.2}", cut.passed.positive_amount),
        format!("{:.2}", cut.flagged.negative_amount),
    ]
}
