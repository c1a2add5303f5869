//! Layout of the card's page.

use maud::{Markup, html};
use verdict_engines::Model;
use verdict_html::{figures, page, section};

use super::ModelCard;
use super::chart::{Chart, Series};
use super::html::{bars, shorten, table};
use super::quality::{Quality, WrongRow};
use crate::trainers::{CurvePoint, ReportTable};

/// Maximum number of rows and columns of a confusion matrix from a file.
const MATRIX_SIZE_MAX: usize = 32;

const CALIBRATION: Chart = Chart {
    title: "Calibration",
    axes: ["probability", "share that came true"],
    hint: "On the diagonal, a probability of 0.8 comes true in 80 % of the rows.",
    has_diagonal: true,
};
const ROC: Chart = Chart {
    title: "ROC curve",
    axes: ["false positive rate", "true positive rate"],
    hint: "One label against the rest. The diagonal is chance.",
    has_diagonal: true,
};
const PRECISION: Chart = Chart {
    title: "Precision and recall",
    axes: ["recall", "precision"],
    hint: "Each point is a threshold. The area under the curve is the average precision.",
    has_diagonal: false,
};
const LIFT: Chart = Chart {
    title: "Lift",
    axes: ["share of rows, highest score first", "lift"],
    hint: "The label's share among these rows, divided by its share among all rows.",
    has_diagonal: false,
};
const ABSTENTION: Chart = Chart {
    title: "Abstention curve",
    axes: ["share of rows decided, most confident first", "accuracy"],
    hint: "The accuracy if the other rows go to review.",
    has_diagonal: false,
};
const LEARNING: Chart = Chart {
    title: "Learning curve",
    axes: ["epoch or round", "loss"],
    hint: "A validation loss that still falls at the end calls for a longer training.",
    has_diagonal: false,
};

pub(super) fn render(card: &ModelCard, model: &Model) -> String {
    let manifest = model.manifest();
    let title = format!("Model card: {}, version {}", manifest.name, manifest.version);
    let explanations = &card.explanations;
    let hint =
        format!("Mean size of the contribution to the prediction, in {} rows.", explanations.rows);
    let body = html! {
        (overview(card, model))
        main {
            @if let Some(measured) = &card.quality { (quality(measured)) }
            @if let Some(measured) = &card.detection {
                (PRECISION.draw(std::slice::from_ref(&measured.curve)))
                (table(&measured.cuts, ""))
            }
            (learning_curve(&card.curve))
            @if manifest.columns.len() > 1 || explanations.words.is_empty() {
                (bars("Explanations: columns", &explanations.columns, &hint))
            }
            (bars("Explanations: common words", &explanations.words, &hint))
            @if let Some(measured) = &card.quality { (worst_errors(&measured.errors, model)) }
            @for data in card.data.iter().chain(&card.training) { (table(data, "")) }
            (table(&origin(model), ""))
        }
    };
    page(&shorten(&title), include_str!("page.css"), body)
}

fn overview(card: &ModelCard, model: &Model) -> Markup {
    let mut metrics = card.metrics.as_ref().map(|report| report.metrics()).unwrap_or_default();
    let mut source = card.source.as_str();
    if source.is_empty() {
        source = "This page shows only the manifest. For measurements, run `verdict model card` \
                  with --data and --label.";
        metrics
            .extend(model.manifest().metrics.iter().map(|(name, value)| (name.as_str(), *value)));
    }
    let figure = |(name, value): (&str, f64)| {
        let (name, digits) = match name {
            "n" => ("rows", 0),
            "macro_f1" => ("macro F1", 4),
            "auc" => ("AUC", 4),
            "average_precision" => ("average precision", 4),
            "precision" => ("precision above 0.5", 4),
            "recall" => ("recall above 0.5", 4),
            "brier" => ("Brier score", 4),
            "ece" => ("calibration error", 4),
            other => (other, 4),
        };
        (shorten(name), format!("{value:.digits$}"))
    };
    html! {
        p { (shorten(source)) }
        (figures(metrics.into_iter().map(figure)))
        @for text in &card.warnings { aside { (shorten(&format!("Warning: {text}."))) } }
    }
}

fn origin(model: &Model) -> ReportTable {
    let manifest = model.manifest();
    let columns: Vec<&str> = manifest.columns.iter().map(|column| column.name.as_str()).collect();
    let facts = [
        ("network", Some(manifest.network.clone())),
        ("inputs", Some(columns.join(", "))),
        ("labels", (!manifest.labels.is_empty()).then(|| manifest.labels.join(", "))),
        ("positive label", manifest.positive_label.clone()),
        (
            "temperature",
            (manifest.temperature != 1.0).then(|| format!("{:.4}", manifest.temperature)),
        ),
        ("final calibration", Some(model.calibration().method().as_str().to_owned())),
        ("import verified by golden rows", manifest.verified.map(|verified| verified.to_string())),
        ("seed", manifest.verified.is_none().then(|| manifest.seed.to_string())),
        ("SHA-256 of training data", manifest.training_data_sha256.clone()),
        ("parent", manifest.parent.clone()),
        ("licence", manifest.licence.clone()),
    ];
    let rows = facts.into_iter().filter_map(|(name, value)| Some(vec![name.to_owned(), value?]));
    let definitions = manifest.definitions.iter();
    let definitions =
        definitions.map(|(name, text)| vec![format!("definition of {name}"), text.clone()]);
    ReportTable::new("Model", &[], rows.chain(definitions).collect())
}

fn quality(quality: &Quality) -> Markup {
    let abstention = quality.abstention.iter().map(|point| [point.coverage, point.accuracy]);
    html! {
        (confusion(&quality.confusion))
        (CALIBRATION.draw(std::slice::from_ref(&quality.reliability)))
        (ROC.draw(&quality.roc))
        (LIFT.draw(&quality.lift))
        (ABSTENTION.draw(&[Series::new("decided rows", abstention)]))
        @for measures in &quality.tables { (table(measures, "")) }
    }
}

fn confusion(matrix: &[(String, Vec<u32>)]) -> Markup {
    // Many names do not fit above their columns, so numbers replace them.
    let is_large = matrix.len() > 3;
    let (mut header, mut rows) = (vec![String::new()], Vec::new());
    for (index, (name, counts)) in matrix.iter().take(MATRIX_SIZE_MAX).enumerate() {
        let number = if is_large { format!("{}. ", index + 1) } else { String::new() };
        header.push(shorten(if is_large { &number } else { name }));
        let total: f64 = counts.iter().copied().map(f64::from).sum();
        rows.push(html! {
            th { (number) (shorten(name)) }
            @for (column, count) in counts.iter().take(MATRIX_SIZE_MAX).enumerate() {
                @let colour = if column == index { "0,114,178" } else { "213,94,0" };
                @let opacity = 0.5 * (f64::from(*count) / total.max(1.0)).sqrt();
                td style=(format!("background:rgba({colour},{opacity:.2})")) { (count) }
            }
        });
    }
    let hint = "Rows are true labels, columns are predictions.";
    section("Confusion matrix", verdict_html::table(header, rows), &[hint], is_large)
}

fn learning_curve(curve: &[CurvePoint]) -> Markup {
    let line = |name, loss: fn(&CurvePoint) -> f64| {
        Series::new(name, curve.iter().map(|point| [f64::from(point.epoch), loss(point)]))
    };
    LEARNING.draw(&[
        line("training", |point| point.train_loss),
        line("validation", |point| point.validation_loss),
    ])
}

fn worst_errors(errors: &[WrongRow], model: &Model) -> Markup {
    const TITLE: &str = "Worst errors";
    let Some(first) = errors.first() else {
        let hint = "The model predicts every measured row correctly.";
        return section(TITLE, Markup::default(), &[hint], false);
    };
    let row = |error: &WrongRow| {
        let predicted = format!("{} ({:.3})", error.predicted, error.confidence);
        let mut cells = vec![error.line.to_string(), error.label.clone(), predicted];
        match &error.details {
            Some(details) => {
                cells.extend([details.describe_reasons(model), details.cells.clone()]);
            }
            None => cells.push(error.columns.join(", ")),
        }
        cells
    };
    let header = ["line", "label", "predicted", "because of", "row"];
    let (header, hint) = match first.details {
        Some(_) => (&header[..], "This page shows rows of the data: protect it like the data."),
        None => (
            &header[..4],
            "Lines of the data file. To see their cells, use `verdict train --card` or `verdict \
             model card --data`.",
        ),
    };
    table(&ReportTable::new(TITLE, header, errors.iter().map(row).collect()), hint)
}
