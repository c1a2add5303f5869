//! A report as one HTML page, without scripts and without anything to load.

use crate::report::{excerpt, percent, short};
use crate::{Bin, DriftReport, FeatureDrift, FeatureKind, Severity};

const REFERENCE_COLOUR: &str = "#aab3bf";
const CURRENT_COLOUR: &str = "#0072b2";

/// Returns the page. It escapes all texts.
#[must_use]
pub fn html(report: &DriftReport, title: &str) -> String {
    let (title, style) = (escape(title), include_str!("html/page.css"));
    let findings = report.quality.iter().map(|finding| {
        let weight =
            if finding.serious { "<mark class=drift>serious</mark>" } else { "<mark>minor</mark>" };
        vec![escape(&finding.column), weight.to_owned(), escape(&finding.message)]
    });
    let notes = report.notes.iter().map(|note| vec![escape(note)]);
    let parts = [
        summary(report),
        performance(report),
        ranking(report),
        table("Data quality", &["column", "weight", "finding"], findings.collect()),
        cards("Columns", &report.features),
        cards("Further signals", &report.signals),
        table("Notes", &[], notes.collect()),
    ];
    format!(
        "<!doctype html>\n<html lang=en><head><meta charset=utf-8>\
         <meta http-equiv=Content-Security-Policy content=\"default-src 'none'; style-src 'unsafe-inline'\">\
         <meta name=viewport content=\"width=device-width\"><title>{title}</title>\
         <style>{style}</style></head><body><h1>{title}</h1>\n{}\n</body></html>\n",
        parts.join("\n")
    )
}

fn escape(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;").replace('"', "&quot;")
}

fn badge(severity: Severity) -> String {
    format!("<mark class={0}>{0}</mark>", severity.as_str())
}

fn judgement(feature: &FeatureDrift) -> String {
    feature
        .p_value
        .map_or_else(|| "<mark>not tested</mark>".to_owned(), |_| badge(feature.severity))
}

fn figure(value: Option<f64>) -> String {
    let format = |value: f64| if value < 1e3 { format!("{value:.3}") } else { short(value) };
    value.map_or_else(|| "–".to_owned(), format)
}

/// Returns a table of cells that are HTML already, or nothing without rows.
fn table(title: &str, header: &[&str], rows: Vec<Vec<String>>) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let header: String = header.iter().flat_map(|name| ["<th>", name]).collect();
    let rows: Vec<String> = rows.into_iter().map(|row| row.join("<td>")).collect();
    format!("<h2>{title}</h2><table><tr>{header}<tr><td>{}</table>", rows.join("\n<tr><td>"))
}

fn summary(report: &DriftReport) -> String {
    let drifted = report.features.iter().filter(|feature| feature.drifted).count();
    let serious = report.quality.iter().filter(|finding| finding.serious).count();
    let figures = [
        ("Change of inputs", badge(report.severity)),
        ("Drifted columns", format!("{drifted} of {}", report.features.len())),
        ("Serious quality findings", serious.to_string()),
        ("Domain classifier AUC", figure(report.joint.map(|joint| joint.auc))),
        ("Reference rows", report.rows_reference.to_string()),
        ("Current rows", report.rows_current.to_string()),
    ];
    format!(
        "<dl>{}</dl><p>A warning is a significant change, at a false discovery rate of {}. Drift is \
         also large. Figures in brackets are the limits of chance for these sample sizes.</p>",
        figures.map(|(name, value)| format!("<div><dt>{name}<dd>{value}</div>")).concat(),
        short(report.level)
    )
}

fn performance(report: &DriftReport) -> String {
    let rows = ["reference", "current"].into_iter().zip(report.performance).filter_map(
        |(name, measured)| {
            let it = measured?;
            let figures = [it.accuracy, it.macro_f1, it.auc, it.brier].map(figure);
            Some([name.to_owned(), it.rows.to_string()].into_iter().chain(figures).collect())
        },
    );
    table(
        "Performance",
        &["file", "labelled rows", "accuracy", "macro F1", "AUC", "Brier"],
        rows.collect(),
    )
}

fn ranking(report: &DriftReport) -> String {
    let highest = report.features.iter().map(|feature| feature.priority).fold(0.1, f64::max);
    let limited = |value, limit: Option<f64>| match limit {
        Some(_) => format!("{} ({})", figure(value), figure(limit)),
        None => figure(value),
    };
    let rows = report.features.iter().map(|it| {
        vec![
            escape(&excerpt(&it.name, 48)),
            judgement(it),
            format!(
                "<i style=\"width:{:.0}px\"></i> {:.3}",
                120.0 * it.priority / highest,
                it.priority
            ),
            figure(it.importance),
            limited(it.psi, it.psi_threshold),
            limited(it.js_divergence_bits, it.js_threshold_bits),
            limited(it.ks.map(|ks| ks.statistic), it.ks_threshold),
            limited(it.wasserstein, it.wasserstein_threshold),
            format!("{} → {}", percent(it.missing_reference), percent(it.missing_current)),
        ]
    });
    let is_weighted = report.features.iter().any(|feature| feature.importance.is_some());
    let rank = if is_weighted { "distance × importance" } else { "distance" };
    let header =
        ["column", "change", rank, "importance", "PSI", "JS bits", "KS", "Wasserstein", "missing"];
    table("Ranking", &header, rows.collect())
}

fn cards(title: &str, features: &[FeatureDrift]) -> String {
    if features.is_empty() {
        return String::new();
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
            .map(|p| if p < 0.001 { "&lt; 0.001".into() } else { figure(Some(p)) });
        format!(
            "<section><h3>{} {}</h3><small>{caption}Distance {:.3}, adjusted p {}</small>{}</section>",
            escape(&feature.name),
            judgement(feature),
            feature.distance,
            p_value.unwrap_or_else(|| figure(None)),
            chart(&feature.bins)
        )
    };
    format!(
        "<h2>{title}</h2><p><i style=\"background:{REFERENCE_COLOUR}\"></i> reference &nbsp; <i></i> \
         current</p><main>{}</main>",
        features.iter().map(card).collect::<Vec<_>>().join("\n")
    )
}

/// Returns a pair of horizontal bars for each bin, so that long labels stay readable.
fn chart(bins: &[Bin]) -> String {
    let highest = bins.iter().map(|bin| bin.reference.max(bin.current)).fold(1e-9, f64::max);
    let pair = |(at, bin): (usize, &Bin)| {
        let bar = |offset: usize, share: f64, colour: &str| {
            let (y, width) = (24 * at + offset, 175.0 * share / highest);
            format!(
                "<rect x='130' y='{y}' width='{width:.1}' height='9' fill='{colour}'/>\
                 <text x='{:.0}' y='{}' font-size='9' fill='#566170'>{}</text>",
                width + 134.0,
                y + 8,
                percent(share)
            )
        };
        format!(
            "<g><title>{}</title><text x='124' y='{}' font-size='11' text-anchor='end'>{}</text>{}{}</g>",
            escape(&bin.label),
            24 * at + 14,
            escape(&excerpt(&bin.label, 19)),
            bar(0, bin.reference, REFERENCE_COLOUR),
            bar(10, bin.current, CURRENT_COLOUR)
        )
    };
    let pairs: String = bins.iter().enumerate().map(pair).collect();
    format!(
        "<svg width='350' height='{}' role='img' aria-label='Shares of both samples'>{pairs}</svg>",
        24 * bins.len()
    )
}
