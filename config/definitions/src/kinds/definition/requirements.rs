//! A collector of faults for the checks of experiments, metrics and labels.

use std::collections::BTreeSet;

use serde_json::Value as Json;

use super::validate_own_name;
use crate::fault::BoundedFaults;
use crate::{Code, Fault, Faults};

/// The longest name of an outcome or a field, in bytes.
const NAME_BYTES_MAX: usize = 64;
/// The most values that an outcome is compared with.
const VALUES_MAX: usize = 64;

/// The requirements that a value does not meet.
#[derive(Default)]
pub(super) struct Requirements(pub BoundedFaults);

impl Requirements {
    /// Begins with the requirement that a value names itself as its object is named.
    pub fn of_object(name: &str, inside: &str, key: &str) -> Self {
        let mut check = Self::default();
        check.0.extend(validate_own_name(name, inside, key));
        check
    }

    pub fn require(&mut self, holds: bool, path: &str, message: &str) {
        if !holds {
            self.0.push(Fault::new(Code::ExperimentInvalid, path, message));
        }
    }

    pub fn limit(&mut self, path: &str, count: usize, most: usize) {
        if count > most {
            let message = format!("there are {count}; remove all but {most}");
            self.0.push(Fault::new(Code::ExperimentLimit, path, message));
        }
    }

    pub fn require_distinct<'a>(&mut self, path: &str, names: impl Iterator<Item = &'a String>) {
        let mut seen = BTreeSet::new();
        for (position, name) in names.enumerate().filter(|(_, name)| !seen.insert(*name)) {
            let message = format!("{name:?} is listed twice: keep one of the two");
            self.0.push(Fault::new(Code::DuplicateName, format!("{path}[{position}]"), message));
        }
    }

    pub fn require_name(&mut self, path: &str, name: Option<&str>) {
        let fits = |name: &str| {
            (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains(char::is_control)
        };
        let message = format!("write a name of 1 to {NAME_BYTES_MAX} bytes on one line");
        self.require(name.is_none_or(fits), path, &message);
    }

    pub fn require_positive(&mut self, path: &str, number: Option<f64>) {
        self.require(number.is_none_or(|number| number > 0.0), path, "write a number above 0");
    }

    pub fn require_outcome_values(&mut self, path: &str, values: &[Json]) {
        let is_scalar = |value: &Json| value.is_boolean() || value.is_number() || value.is_string();
        self.require(values.iter().all(is_scalar), path, "list only texts, numbers, true or false");
        self.limit(path, values.len(), VALUES_MAX);
    }

    pub fn finish(self) -> Faults {
        self.0.finish()
    }

    /// Returns the faults of an object that has nothing to do with experiments.
    pub fn finish_plain(self) -> Faults {
        let plain = |fault: Fault| match fault.code {
            Code::ExperimentInvalid => Fault { code: Code::InvalidValue, ..fault },
            Code::ExperimentLimit => Fault { code: Code::LimitExceeded, ..fault },
            _ => fault,
        };
        self.finish().into_iter().map(plain).collect()
    }
}
