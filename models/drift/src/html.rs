//! A report as one HTML page, without scripts and without anything to load.

use maud::{Markup, Render, html};
use verdict_html::plot::{BLUE, FAINT, INK, coordinate, label};
use verdict_html::{bar, cells, figures, page};

use crate::report::{excerpt, percent, short};
use crate::{Bin, DriftReport, FeatureDrift, FeatureKind, Severity};

const REFERENCE_COLOUR: &str = "#aab3bf";

/// Returns the page. It escapes all texts.
#[must_use]
pub fn html(report: &DriftReport, title: &str) -> String {
    let findings = report.quality.iter().map(|finding| {
        let weight = match finding.serious {
            true => html! { mark.drift { "serious" } },
            false => html! { mark { "minor" } },
        };
        cells([finding.column.render(), weight, finding.message.render()])
    });
    let body = html! {
        (summary(report))
        (performance(report))
        (ranking(report))
        (table("Data quality", &["column", "weight", "finding"], findings.collect()))
        (cards("Columns", &report.features))
        (cards("Further signals", &report.signals))
        (table("Notes", &[], report.notes.iter().map(|note| cells([note])).collect()))
    };
    page(title, include_str!("html/page.css"), body)
}

fn badge(severity: Severity) -> Markup {
    html! { mark class=(severity.as_str()) { (severity.as_str()) } }
}

fn judgement(feature: &FeatureDrift) -> Markup {
    feature.p_value.map_or_else(|| html! { mark { "not tested" } }, |_| badge(feature.severity))
}

fn figure(value: Option<f64>) -> String {
    let format = |value: f64| if value < 1e3 { format!("{value:.3}") } else { short(value) };
    value.map_or_else(|| "–".to_owned(), format)
}

/// Returns a table with its title, or nothing without rows.
fn table(title: &str, header: &[&str], rows: Vec<Markup>) -> Markup {
    html! { @if !rows.is_empty() { h2 { (title) } (verdict_html::table(header, rows)) } }
}

fn summary(report: &DriftReport) -> Markup {
    let drifted = report.features.iter().filter(|feature| feature.drifted).count();
    let serious = report.quality.iter().filter(|finding| finding.serious).count();
    let values = [
        ("Change of inputs", badge(report.severity)),
        ("Drifted columns", html! { (drifted) " of " (report.features.len()) }),
        ("Serious quality findings", serious.render()),
        ("Domain classifier AUC", figure(report.joint.map(|joint| joint.auc)).render()),
        ("Reference rows", report.rows_reference.render()),
        ("Current rows", report.rows_current.render()),
    ];
    html! {
        (figures(values))
        p {
            "A warning is a significant change, at a false discovery rate of " (short(report.level))
            ". Drift is also large. Figures in brackets are the limits of chance for these sample sizes."
        }
    }
}

fn performance(report: &DriftReport) -> Markup {
    let rows = ["reference", "current"].into_iter().zip(report.performance).filter_map(
        |(name, measured)| {
            let it = measured?;
            let figures = [it.accuracy, it.macro_f1, it.auc, it.brier].map(figure);
            Some(cells([name.to_owned(), it.rows.to_string()].into_iter().chain(figures)))
        },
    );
    table(
        "Performance",
        &["file", "labelled rows", "accuracy", "macro F1", "AUC", "Brier"],
        rows.collect(),
    )
}

fn ranking(report: &DriftReport) -> Markup {
    let highest = report.features.iter().map(|feature| feature.priority).fold(0.1, f64::max);
    let limited = |value, limit: Option<f64>| match limit {
        Some(_) => format!("{} ({})", figure(value), figure(limit)),
        None => figure(value),
    };
    let rows = report.features.iter().map(|it| {
        let distances = cells([
            figure(it.importance),
            limited(it.psi, it.psi_threshold),
            limited(it.js_divergence_bits, it.js_threshold_bits),
            limited(it.ks.map(|ks| ks.statistic), it.ks_threshold),
            limited(it.wasserstein, it.wasserstein_threshold),
            format!("{} → {}", percent(it.missing_reference), percent(it.missing_current)),
        ]);
        html! {
            td { (excerpt(&it.name, 48)) }
            td { (judgement(it)) }
            td { (bar(120.0 * it.priority / highest)) (format!(" {:.3}", it.priority)) }
            (distances)
        }
    });
    let is_weighted = report.features.iter().any(|feature| feature.importance.is_some());
    let rank = if is_weighted { "distance × importance" } else { "distance" };
    let header =
        ["column", "change", rank, "importance", "PSI", "JS bits", "KS", "Wasserstein", "missing"];
    table("Ranking", &header, rows.collect())
}

fn cards(title: &str, features: &[FeatureDrift]) -> Markup {
    if features.is_empty() {
        return Markup::default();
    }
    let card = |feature: &FeatureDrift| {
        let caption = match feature.kind {
            FeatureKind::Text => "Length in characters. ",
            FeatureKind::Words => "Texts that contain the word. ",
            FeatureKind::UnknownWords => "Texts by their share of infrequent words. ",
            FeatureKind::Embedding => "Shift of the mean, relative to the spread. ",
            FeatureKind::Dependence => "Rows in which both columns are high or both low. ",
            FeatureKind::Joint => "A classifier that distinguishes the files by whole rows. ",
            _ => "",
        };
        let p_value = feature
            .adjusted_p_value
            .map(|p| if p < 0.001 { "< 0.001".into() } else { figure(Some(p)) });
        let p_value = p_value.unwrap_or_else(|| figure(None));
        html! {
            section {
                h3 { (feature.name) " " (judgement(feature)) }
                small { (format!("{caption}Distance {:.3}, adjusted p {p_value}", feature.distance)) }
                (chart(&feature.bins))
            }
        }
    };
    html! {
        h2 { (title) }
        p { i style={ "background:" (REFERENCE_COLOUR) } {} " reference \u{a0} " i {} " current" }
        main { @for feature in features { (card(feature)) } }
    }
}

/// Returns a pair of horizontal bars for each bin, so that long labels stay readable.
fn chart(bins: &[Bin]) -> Markup {
    let highest = bins.iter().map(|bin| bin.reference.max(bin.current)).fold(1e-9, f64::max);
    let share_bar = |y: f64, share: f64, colour: &str| {
        let width = 175.0 * share / highest;
        html! {
            rect x="130" y=(y) width=(coordinate(width)) height="9" fill=(colour) {}
            g font-size="9" { (label([width + 134.0, y + 8.0], "start", FAINT, percent(share))) }
        }
    };
    let height = 24 * bins.len();
    html! {
        svg width="350" height=(height) viewBox={ "0 0 350 " (height) } font-size="11" role="img"
            aria-label="Shares of both samples" {
            @for (at, bin) in bins.iter().enumerate() {
                @let top = 24.0 * at as f64;
                g {
                    title { (bin.label) }
                    (label([124.0, top + 14.0], "end", INK, excerpt(&bin.label, 19)))
                    (share_bar(top, bin.reference, REFERENCE_COLOUR))
                    (share_bar(top + 10.0, bin.current, BLUE))
                }
            }
        }
    }
}
