//! The comparison of a live window with its reference.

use crate::accumulator::SeriesCounts;
use crate::error::total;
use crate::measures::share;
use crate::quality::{self, Check, ColumnQuality, Shortening};
use crate::reference::Series;
use crate::{
    Accumulator, Distribution, DriftError, DriftReport, FeatureDrift, FeatureKind, Reference,
    ReferenceSource, Thresholds, features, temporal,
};

/// Compares one window with the reference.
///
/// # Errors
/// [`DriftError::OtherReference`] or [`DriftError::Corrupted`] if the counts do not fit.
pub fn compare(
    reference: &Reference,
    window: &Accumulator,
    thresholds: &Thresholds,
) -> Result<DriftReport, DriftError> {
    measure(reference, window, thresholds).map(|(report, _)| report)
}

/// Like [`compare`], but also returns every check of an input's quality.
pub fn measure(
    reference: &Reference,
    window: &Accumulator,
    thresholds: &Thresholds,
) -> Result<(DriftReport, Vec<Check>), DriftError> {
    window.check(&Accumulator::new(reference))?;
    let (profile, rows) = (reference.profile(), window.rows());
    let has_profile = reference.source() != ReferenceSource::None;
    let mut report = DriftReport {
        rows_reference: profile.rows,
        rows_current: rows,
        outside_share: (has_profile && rows > 0).then(|| share(window.outside, rows)),
        notes: reference.notes.clone(),
        ..DriftReport::default()
    };
    let mut absent = Vec::new();
    let mut checks = Vec::new();
    for (series, counts) in reference.series.iter().zip(&window.series) {
        match compare_series(series, counts) {
            Some((feature, of_column)) if series.role.is_input() => {
                report.features.push(feature);
                checks.extend(of_column);
            }
            Some((signal, _)) => report.signals.push(signal),
            None if has_profile && total(&counts.bins) > 0 => absent.push(series.name.as_str()),
            None => {}
        }
        if let Some(words) = &series.profile.words {
            report.signals.extend(words.compare(&series.name, &counts.words));
        }
    }
    if !absent.is_empty() {
        report
            .notes
            .push(format!("not compared, because not in the profile: {}", absent.join(", ")));
    }
    if let Some(embedding) = &profile.embedding {
        let signal = embedding.compare(&window.embedding);
        if signal.is_none() || window.embedding.rejected > 0 {
            let (usable, rejected) = (window.embedding.rows, window.embedding.rejected);
            report
                .notes
                .push(format!("the window has {usable} embeddings, and {rejected} invalid ones"));
        }
        report.signals.extend(signal);
    }
    let names: Vec<&str> = reference.column_names.iter().map(String::as_str).collect();
    report.signals.extend(reference.dependence.compare(&window.pairs, &names, &reference.temporal));
    temporal::discount(&mut report, &mut checks, &reference.temporal);
    report.quality = quality::listed(&checks);

    let shares =
        profile.duplicate_share.map(|before| [before, window.sample.duplicate_share(rows)]);
    let duplicates = shares.and_then(|shares| quality::duplicates(shares, [profile.rows, rows]));
    // The share is an estimate, so a small rise means nothing.
    report.quality.extend(duplicates.filter(|finding| finding.serious));
    report.judge(thresholds);
    Ok((report, checks))
}

fn compare_series(series: &Series, counts: &SeriesCounts) -> Option<(FeatureDrift, Vec<Check>)> {
    let profile = &series.profile;
    let missing = profile.bins().map(|bins| bins.missing).or(profile.missing).unwrap_or(0);
    let mut quality = ColumnQuality {
        missing: [missing, counts.missing],
        wrong_type: [0, counts.wrong_type],
        outside: counts.outside,
        examples: counts.named().collect(),
        ..ColumnQuality::default()
    };
    let measured = if let Some(list) = &profile.category {
        let listed = list.categories.iter().map(|(name, rows)| (name.as_str(), *rows));
        let (names, rows): (Vec<_>, Vec<_>) = listed.chain([("(other)", list.other)]).unzip();
        quality.singletons = rows.iter().filter(|rows| **rows == 1).count() as u64;
        features::of_categories(&names, &rows, &counts.bins)
    } else {
        let current = Distribution::of_sketch(&counts.sketch);
        let both = profile.distribution.as_ref().zip(current.as_ref());
        quality.ranges = both.map(|(reference, current)| [reference.range(), current.range()]);
        if series.role == FeatureKind::Text {
            quality.shortening = match both {
                Some((before, now)) => Shortening::find(before, now),
                None => Shortening::of_bins(profile.bins()?, &counts.bins),
            };
        }
        features::of_numbers(profile.bins()?, &counts.bins, both, profile.sketched)
    };
    let (name, importance) = (series.name.clone(), profile.importance);
    let mut feature = FeatureDrift { name, kind: series.role, importance, ..measured };
    let checks = quality.check(&mut feature);
    Some((feature, checks))
}
