//! Checks of a suite that need neither a model nor its data.

use super::{DetectionLimits, QualityLimits, SuiteDefinition, TextChange};
use crate::fault::BoundedFaults;
use crate::name::is_plain_name;
use crate::{Code, Fault, Faults};

#[derive(Default)]
struct Check {
    faults: BoundedFaults,
    /// The path of the part under check, with its final dot.
    prefix: String,
}

impl Check {
    fn require(&mut self, holds: bool, key: &str, message: &str) {
        if !holds {
            let path = format!("{}{key}", self.prefix);
            self.faults.push(Fault::new(Code::SuiteInvalid, path, message));
        }
    }

    fn share(&mut self, key: &str, value: impl Into<Option<f64>>) {
        let fits = value.into().is_none_or(|value| (0.0..=1.0).contains(&value));
        self.require(fits, key, "write a number from 0 to 1");
    }

    fn positive(&mut self, key: &str, value: Option<f64>) {
        self.require(value.is_none_or(|value| value > 0.0), key, "write a number above 0");
    }

    fn limit(&mut self, key: &str, count: usize, most: usize) {
        self.require(count <= most, key, &format!("there are {count}; remove all but {most}"));
    }

    fn name(&mut self, key: &str, name: &str) {
        let message = format!("{name:?} is no name of an object. {}", Code::InvalidName.advice());
        self.require(is_plain_name(name), key, &message);
    }

    fn each<T>(&mut self, key: &str, tests: &[T], most: usize, check: impl Fn(&mut Self, &T)) {
        self.limit(key, tests.len(), most);
        for (position, test) in tests.iter().enumerate().take(most) {
            self.prefix = format!("{key}[{position}].");
            check(self, test);
        }
        self.prefix.clear();
    }

    fn quality(&mut self, limits: &QualityLimits) {
        self.positive("quality.rows_min", limits.rows_min.map(f64::from));
        self.share("quality.accuracy_min", limits.accuracy_min);
        self.share("quality.macro_f1_min", limits.macro_f1_min);
        self.share("quality.auc_min", limits.auc_min);
        self.share("quality.brier_max", limits.brier_max);
        self.share("quality.ece_max", limits.ece_max);
        for (key, advice) in limits.detection.iter().flat_map(DetectionLimits::invalid_keys) {
            self.require(false, &format!("quality.detection.{key}"), advice);
        }
    }
}

pub(super) fn validate(suite: &SuiteDefinition) -> Faults {
    let mut check = Check::default();
    let needs_labels = suite.quality.is_some()
        || suite.champion.is_some()
        || !suite.slices.is_empty()
        || suite.groups.iter().any(|group| group.error_gap_max.is_some());
    let needs_rows =
        needs_labels || suite.invariance.len() + suite.direction.len() + suite.groups.len() > 0;
    check.require(!needs_rows || suite.data.is_some(), "data", "name the table of test rows");
    check.require(!needs_labels || suite.label.is_some(), "label", "name the column of labels");
    suite.data.iter().for_each(|name| check.name("data", name));
    check.limit("candidates", suite.candidates.len(), 16);
    suite.candidates.iter().for_each(|name| check.name("candidates", name));
    let tables = suite.tables();
    for name in suite.pins.keys() {
        let message = format!("the suite does not read the table {name:?}: remove its pin");
        check.require(tables.contains(name.as_str()), "pins", &message);
    }
    check.share("threshold", suite.threshold);
    check.positive("p99_ms_max", suite.p99_ms_max);
    suite.quality.iter().for_each(|limits| check.quality(limits));
    if let Some(champion) = &suite.champion {
        // The bootstrap has too few samples for a smaller level.
        let fits = champion.alpha.is_none_or(|alpha| (0.005..=0.5).contains(&alpha));
        check.require(fits, "champion.alpha", "write a number from 0.005 to 0.5");
        check.share("champion.loss_max", champion.loss_max);
        check.share("champion.agreement_min", champion.agreement_min);
        check.positive("champion.p99_ratio_max", champion.p99_ratio_max);
    }
    validate_lists(suite, &mut check);
    check.faults.finish()
}

fn validate_lists(suite: &SuiteDefinition, check: &mut Check) {
    check.each("golden", &suite.golden, 1_000, |check, test| {
        let expects = test.label.is_some() || test.score_min.or(test.score_max).is_some();
        check.require(expects, "label", "add `label`, `score_min` or `score_max`");
        let is_flat = test.given.values().all(|value| !value.is_array() && !value.is_object());
        check.require(is_flat, "given", "write a text or a number for each column");
        check.share("score_min", test.score_min);
        check.share("score_max", test.score_max);
    });
    check.each("slices", &suite.slices, 32, |check, test| {
        let selects = !test.values.is_empty() || test.from.or(test.below).is_some();
        check.require(selects, "values", "add `values`, `from` or `below`");
        check.limit("values", test.values.len(), 256);
        check.quality(&test.quality);
    });
    check.each("invariance", &suite.invariance, 16, |check, test| {
        if test.change == TextChange::Names {
            let is_word =
                |name: &String| !name.is_empty() && name.chars().all(char::is_alphanumeric);
            let fits = (2..=256).contains(&test.names.len()) && test.names.iter().all(is_word);
            check.require(fits, "names", "list 2 to 256 single words");
        } else {
            check.require(test.names.is_empty(), "names", "remove this, or write `change: names`");
        }
        check.share("tolerance", test.tolerance);
        check.share("failures_max", test.failures_max);
    });
    check.each("direction", &suite.direction, 32, |check, test| {
        check.require(test.add != 0.0, "add", "write a number other than 0");
        check.share("tolerance", test.tolerance);
        check.share("failures_max", test.failures_max);
    });
    check.each("groups", &suite.groups, 8, |check, test| {
        check.name("table", &test.table);
        check.limit("values", test.values.len(), 16);
        check.positive("rows_min", test.rows_min.map(f64::from));
        check.share("approval_ratio_min", test.approval_ratio_min);
        check.share("error_gap_max", test.error_gap_max);
    });
}
