//! The kind `metric`. Its check refuses every option that the metric's type would ignore.

use super::{Covariate, DecisionValue, MetricDefinition, MetricSource, MetricType};
use crate::kinds::definition::requirements::Requirements;
use crate::kinds::{CompiledInto, FileFormat, FileSpelling, Kind, PartsOf, Properties, Reference};
use crate::{Faults, ObjectKind};

impl Kind for MetricDefinition {
    const PROPERTIES: Properties = Properties {
        title: "Metrics",
        tab: Some(6),
        first_text: Some(concat!(
            "metric: $NAME\n",
            "type: binary\n",
            "source: { decision: outcome, outcomes: [approve] }\n"
        )),
        compiled_into: CompiledInto::UntestedFlows,
        refers_to: &[ObjectKind::Label],
        creation_order: 1,
        file: Some(FileSpelling { folder: "metrics", format: FileFormat::Yaml }),
        has_compared_texts: true,
        example: ("paid", r#"{"metric":"paid","type":"binary","source":{"outcome":"paid"}}"#),
        ..Properties::PLAIN
    };

    fn validate(&self, name: &str) -> Faults {
        let mut check = Requirements::of_object(name, &self.metric, "metric");
        for (path, source) in self.sources() {
            check_source(source, path, &mut check);
        }
        check_options(self, &mut check);
        if let Some(covariate) = &self.covariate {
            check_covariate(covariate, &self.source, &mut check);
        }
        check.finish()
    }

    fn references(&self, _: &PartsOf<'_>) -> Vec<Reference> {
        let label = |(path, source): (&str, &MetricSource)| {
            let name = source.label.as_ref()?;
            Some(Reference::new(&[ObjectKind::Label], name, format!("{path}.label")))
        };
        self.sources().filter_map(label).collect()
    }
}

impl MetricDefinition {
    /// Returns the source and the denominator, each with its key.
    pub fn sources(&self) -> impl Iterator<Item = (&'static str, &MetricSource)> {
        let denominator = self.denominator.iter().map(|source| ("denominator", source));
        std::iter::once(("source", &self.source)).chain(denominator)
    }
}

fn check_options(metric: &MetricDefinition, check: &mut Requirements) {
    use MetricType::{Binary, Duration, Quantile, Ratio};
    let kind = metric.r#type;
    for (key, is_present, is_used) in [
        ("denominator", metric.denominator.is_some(), kind == Ratio),
        ("quantile", metric.quantile.is_some(), kind == Quantile),
        ("cap", metric.cap.is_some(), kind != Binary),
        ("winsorize", metric.winsorize.is_some(), !matches!(kind, Binary | Quantile)),
        ("covariate", metric.covariate.is_some(), !matches!(kind, Ratio | Quantile)),
    ] {
        check.require(is_used || !is_present, key, "this type does not use the option: remove it");
    }
    for (key, is_present, needed_by) in [
        ("denominator", metric.denominator.is_some(), Ratio),
        ("quantile", metric.quantile.is_some(), Quantile),
        ("window", metric.window.is_some(), Duration),
    ] {
        check.require(is_present || kind != needed_by, key, "this type needs the option: add it");
    }
    let is_level = metric.quantile.is_none_or(|level| level > 0.0 && level < 1.0);
    check.require(is_level, "quantile", "write a level between 0 and 1, such as 0.95");
    let is_level = metric.winsorize.is_none_or(|level| (0.5..1.0).contains(&level));
    check.require(is_level, "winsorize", "write a level from 0.5 and below 1, such as 0.99");
    let has_both = metric.cap.is_some() && metric.winsorize.is_some();
    check.require(!has_both, "winsorize", "write either `cap` or `winsorize`");
    check.require_positive("cap", metric.cap);
    check.require(metric.events_min != Some(0), "events_min", "write 1 or more");
    let is_open = metric.window.is_none_or(|window| window.0 > 0);
    check.require(is_open, "window", "no value fits into an empty window: write a longer one");
}

fn check_source(source: &MetricSource, path: &str, check: &mut Requirements) {
    let origins = [source.outcome.is_some(), source.label.is_some(), source.decision.is_some()];
    let has_one = origins.into_iter().filter(|is_present| *is_present).count() == 1;
    check.require(has_one, path, "write exactly one of `outcome`, `label` and `decision`");
    let is_amount = source.decision == Some(DecisionValue::Amount);
    for (key, fits, origin) in [
        ("values", source.values.is_empty() || source.outcome.is_some(), "outcome"),
        ("outcomes", source.outcomes.is_empty() || source.decision.is_some(), "decision"),
        ("field", source.field.is_none() || is_amount, "decision: amount"),
    ] {
        let message = format!("only a source with `{origin}` uses the option: remove it");
        check.require(fits, &format!("{path}.{key}"), &message);
    }
    check.require_name(&format!("{path}.outcome"), source.outcome.as_deref());
    check.require_name(&format!("{path}.field"), source.field.as_deref());
    check.require_outcome_values(&format!("{path}.values"), &source.values);
}

fn check_covariate(covariate: &Covariate, source: &MetricSource, check: &mut Requirements) {
    let Covariate { window, outcome, field } = covariate;
    let has_one = window.is_some() != field.is_some();
    check.require(has_one, "covariate", "write either `window` or `field`");
    check.require_name("covariate.outcome", outcome.as_deref());
    check.require_name("covariate.field", field.as_deref());
    let Some(window) = window else {
        let message = "only a covariate with `window` uses the option: remove it";
        return check.require(outcome.is_none(), "covariate.outcome", message);
    };
    check.require(window.0 > 0, "covariate.window", "write a window that is longer than 0s");
    let message = "no decision before the first exposure counts: name an outcome, or use `field`";
    check.require(outcome.is_some() || source.outcome.is_some(), "covariate.outcome", message);
}
