//! The exact comparison of two tables. Pairs are `[reference, current]`.

mod joint;
mod reading;

use std::collections::BTreeSet;
use std::f64::consts::LN_2;

use verdict_config::model::{
    ColumnKind, ModelColumn, ModelManifest, ModelRow, ModelScores, ModelValue,
};

use crate::cells::{Cell, Census, OUTPUTS, OutputReader, text};
use crate::error::total;
use crate::quality::{self, ColumnQuality, Shortening};
use crate::signals::{self, EmbeddingSums, Words};
use crate::{
    DriftReport, FeatureDrift, FeatureKind, Finding, FurtherMeasures, Thresholds, features,
    measures,
};
pub use reading::{CellReader, column_findings, match_spellings};

/// A report in the making. The correction for many tests needs all of them, so it comes last.
#[derive(Debug)]
pub struct Comparison(DriftReport);

impl Comparison {
    /// Compares each column, and all of them together.
    #[must_use]
    pub fn new(columns: &[ModelColumn], tables: [&[ModelRow]; 2]) -> Self {
        let sizes = tables.map(|rows| rows.len() as u64);
        let mut report = DriftReport {
            rows_reference: sizes[0],
            rows_current: sizes[1],
            ..DriftReport::default()
        };
        for (at, ModelColumn { name, kind }) in columns.iter().enumerate() {
            let cells =
                tables.map(|rows| rows.iter().map(|row| Cell::read(*kind, row.get(at))).collect());
            let (feature, findings) = compare_column(name, (*kind).into(), &cells);
            if feature.p_value.is_none() {
                report.notes.push(format!(
                    "column {name:?} is not tested: a file has no valid value in it"
                ));
            }
            report.features.push(feature);
            report.quality.extend(findings);
            if *kind == ColumnKind::Text {
                let [before, now] =
                    tables.map(|rows| rows.iter().filter_map(|row| text(row.get(at)?)));
                let words = Words::of_texts(before);
                report.signals.extend(words.compare(name, &words.count(now)));
            }
        }
        let shares = tables
            .map(|rows| signals::duplicate_share(rows.iter().map(signals::row_hash).collect()));
        report.quality.extend(quality::duplicates(shares, sizes));
        joint::add_test(&mut report, columns, tables);
        Self(report)
    }

    /// Compares the outputs of a model.
    pub fn add_outputs(&mut self, manifest: &ModelManifest, outputs: [&[ModelScores]; 2]) {
        let reader = OutputReader::new(manifest);
        for (at, (name, _)) in OUTPUTS.into_iter().enumerate() {
            let cells = outputs.map(|rows| rows.iter().map(|row| reader.cells(row)[at]).collect());
            let (signal, _) = compare_column(name, FeatureKind::Output, &cells);
            self.0.signals.extend(signal.p_value.map(|_| signal));
        }
    }

    /// Compares the true labels.
    pub fn add_labels(&mut self, name: &str, labels: [&[ModelValue]; 2]) {
        let read = |label| Cell::read(ColumnKind::Category, Some(label));
        let cells = labels.map(|labels| labels.iter().map(read).collect());
        let (signal, findings) = compare_column(name, FeatureKind::Label, &cells);
        self.0.signals.push(signal);
        self.0.quality.extend(findings);
    }

    /// Compares the embeddings of rows, if there are any.
    pub fn add_embeddings(&mut self, vectors: [&[Vec<f32>]; 2]) {
        let [before, now] = vectors.map(EmbeddingSums::of_vectors);
        let signal = before.compare(&now);
        if signal.is_none() && !vectors[0].is_empty() {
            self.0.notes.push("embeddings are not compared: there are too few".to_owned());
        }
        self.0.signals.extend(signal);
    }

    /// Sets the importances from weights in any unit. A column without a weight gets 0.
    pub fn set_importances(&mut self, weights: &[(String, f64)]) {
        for feature in &mut self.0.features {
            feature.importance = crate::profile::importance(weights, &feature.name);
        }
    }

    /// Judges and ranks all tests.
    #[must_use]
    pub fn finish(mut self, thresholds: &Thresholds) -> DriftReport {
        self.0.judge(thresholds);
        self.0
    }
}

fn compare_column(
    name: &str,
    kind: FeatureKind,
    cells: &[Census<'_>; 2],
) -> (FeatureDrift, Vec<Finding>) {
    let [before, now] = cells;
    let mut quality = ColumnQuality {
        missing: [before.missing, now.missing],
        wrong_type: [before.wrong_type, now.wrong_type],
        ..ColumnQuality::default()
    };
    let measured = match (&before.numbers, &now.numbers) {
        (Some(reference), Some(current)) => {
            let [low, high] = reference.range();
            quality.ranges = Some([[low, high], current.range()]);
            quality.outside = current.count() - current.histogram(&[low, high.next_up()])[1];
            if kind == FeatureKind::Text {
                quality.shortening = Shortening::find(reference, current);
            }
            let bins = reference.deciles();
            let counts = current.histogram(&bins.edges);
            let further = further_measures(&bins.counts, &counts).map(|binned| FurtherMeasures {
                energy: Some(measures::energy(reference, current)),
                cramer_von_mises: measures::cramer_von_mises(reference, current),
                ..binned
            });
            FeatureDrift {
                further,
                ..features::of_numbers(&bins, &counts, Some((reference, current)), false)
            }
        }
        (Some(reference), None) => features::of_counts(&[reference.count()], &[0]),
        (None, Some(current)) => features::of_counts(&[0], &[current.count()]),
        (None, None) => {
            let names: BTreeSet<&str> =
                cells.iter().flat_map(|it| it.categories.keys().copied()).collect();
            let names = Vec::from_iter(names);
            let [left, right] = [before, now].map(|census| {
                Vec::from_iter(
                    names.iter().map(|name| census.categories.get(name).copied().unwrap_or(0)),
                )
            });
            let new = now.categories.iter().filter(|it| !before.categories.contains_key(it.0));
            quality.examples = new.map(|(name, rows)| (*name, *rows)).collect();
            quality.outside = total(quality.examples.iter().map(|example| &example.1));
            quality.singletons = left.iter().filter(|rows| **rows == 1).count() as u64;
            FeatureDrift {
                further: further_measures(&left, &right),
                ..features::of_categories(&names, &left, &right)
            }
        }
    };
    let mut feature = FeatureDrift { name: name.to_owned(), kind, ..measured };
    let checks = quality.check(&mut feature);
    (feature, quality::listed(&checks))
}

fn further_measures(reference: &[u64], current: &[u64]) -> Option<FurtherMeasures> {
    let nats = measures::jensen_shannon(reference, current)?;
    Some(FurtherMeasures {
        js_distance_base_2: (nats / LN_2).sqrt(),
        js_distance_base_e: nats.sqrt(),
        hellinger: measures::hellinger(reference, current),
        kl_divergence_nats: measures::kullback_leibler(reference, current),
        g_test: measures::g_test(reference, current),
        energy: None,
        cramer_von_mises: None,
    })
}
