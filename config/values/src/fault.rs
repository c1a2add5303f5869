//! One fault in a text, a value or a change, with the information to correct it.

use serde::Serialize;

use crate::Code;

/// A fault with its position. `path` is a dotted path into the object (`rules[3].when`). File, line
/// and column (both from 1) are present if the object came from a text.
#[derive(Debug, Clone, PartialEq, Eq, Hash, Serialize)]
pub struct Fault {
    /// Path in the object: keys joined by dots, positions in brackets; empty for the whole object.
    pub path: String,
    /// The stable code.
    pub code: Code,
    /// The fault and its correction, in a sentence.
    pub message: String,
    /// The catalogue file, relative to the catalogue folder.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub file: Option<String>,
    /// Line in the file, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub line: Option<u32>,
    /// Column in the line in characters, from 1.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub column: Option<u32>,
}

/// All faults, not only the first.
pub type Faults = Vec<Fault>;

/// Maximum number of faults reported for one text or object, in addition to one that counts the
/// rest.
pub const FAULTS_MAX: usize = 100;

/// Faults up to a limit, and the number of omitted ones. A large text can have a fault in each
/// value.
#[derive(Debug)]
pub struct BoundedFaults<T = Fault> {
    faults: Vec<T>,
    omitted: usize,
}

impl<T> Default for BoundedFaults<T> {
    fn default() -> Self {
        Self { faults: Vec::new(), omitted: 0 }
    }
}

impl<T> BoundedFaults<T> {
    /// Adds a fault. It is built only if the limit is not reached.
    pub fn push_with(&mut self, fault: impl FnOnce() -> T) {
        // One fault above the limit is stored. It marks the position of the first omitted fault.
        if self.faults.len() <= FAULTS_MAX {
            self.faults.push(fault());
        } else {
            self.omitted += 1;
        }
    }

    /// Adds a fault.
    pub fn push(&mut self, fault: T) {
        self.push_with(|| fault);
    }

    /// Adds several faults.
    pub fn extend(&mut self, faults: impl IntoIterator<Item = T>) {
        faults.into_iter().for_each(|fault| self.push(fault));
    }

    /// Returns whether there is no fault.
    pub const fn is_empty(&self) -> bool {
        self.faults.is_empty()
    }

    /// Returns the faults. If some were omitted, the last one gets a message with their number.
    pub fn finish_with(mut self, put_message: impl FnOnce(&mut T, String)) -> Vec<T> {
        if self.omitted > 0
            && let Some(last) = self.faults.last_mut()
        {
            let more = self.omitted + 1;
            let message =
                format!("there are {more} more, which are not shown: correct these first");
            put_message(last, message);
        }
        self.faults
    }
}

impl BoundedFaults {
    /// Returns the faults. If some were omitted, the last one contains their number.
    pub fn finish(self) -> Faults {
        self.finish_with(|fault, message| fault.message = message)
    }

    /// Limits the number of faults.
    pub fn bound(faults: Faults) -> Faults {
        let mut bounded = Self::default();
        bounded.extend(faults);
        bounded.finish()
    }
}

impl Fault {
    /// Creates a fault at a path of an object.
    pub fn new(code: Code, path: impl Into<String>, message: impl Into<String>) -> Self {
        Self {
            path: path.into(),
            code,
            message: message.into(),
            file: None,
            line: None,
            column: None,
        }
    }

    /// Adds the position in a file.
    #[must_use]
    pub fn at(mut self, file: impl Into<String>, line: u32, column: u32) -> Self {
        self.file = Some(file.into());
        self.line = Some(line);
        self.column = Some(column);
        self
    }

    /// Adds `prefix` to the path: `when` under `rules[2]` is `rules[2].when`.
    #[must_use]
    pub fn under(mut self, prefix: &str) -> Self {
        self.path = match (prefix.is_empty(), self.path.is_empty()) {
            (true, _) => self.path,
            (false, true) => prefix.to_owned(),
            (false, false) if self.path.starts_with('[') => format!("{prefix}{}", self.path),
            (false, false) => format!("{prefix}.{}", self.path),
        };
        self
    }
}

/// Summarises faults in one sentence: the first with its path, and the number of others.
#[must_use]
pub fn summary(faults: &[Fault]) -> String {
    let Some((first, rest)) = faults.split_first() else { return String::new() };
    let path = if first.path.is_empty() { String::new() } else { format!("{}: ", first.path) };
    let more = match rest.len() {
        0 => String::new(),
        1 => " (and 1 more fault)".to_owned(),
        count => format!(" (and {count} more faults)"),
    };
    format!("{path}{}{more}", first.message)
}

/// Writes [`summary`], for error types that contain faults.
///
/// # Errors
/// Errors of the formatter.
pub fn write_summary(
    faults: &[Fault],
    formatter: &mut std::fmt::Formatter<'_>,
) -> std::fmt::Result {
    formatter.write_str(&summary(faults))
}

impl std::fmt::Display for Fault {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if let Some(file) = &self.file {
            write!(formatter, "{file}:")?;
            if let (Some(line), Some(column)) = (self.line, self.column) {
                write!(formatter, "{line}:{column}:")?;
            }
            write!(formatter, " ")?;
        }
        write!(formatter, "{} ", self.code)?;
        if !self.path.is_empty() {
            write!(formatter, "{}: ", self.path)?;
        }
        formatter.write_str(&self.message)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_summary_names_the_first_fault() {
        let faults = ["a", "", "c"].map(|path| Fault::new(Code::InvalidValue, path, "wrong"));
        assert_eq!(summary(&faults), "a: wrong (and 2 more faults)");
        assert_eq!(summary(&faults[1..]), "wrong (and 1 more fault)");
        assert_eq!(summary(&faults[2..]), "c: wrong");
    }

    #[test]
    fn faults_over_the_limit_are_counted() {
        let faults = |count: usize| {
            let mut faults = BoundedFaults::default();
            faults.extend((0..count).map(|at| Fault::new(Code::InvalidValue, at.to_string(), "x")));
            faults.finish()
        };
        assert_eq!(faults(0), []);
        assert!(faults(101).iter().all(|fault| fault.message == "x"));
        let many = faults(1_000);
        assert_eq!((many.len(), many[100].path.as_str()), (101, "100"));
        assert!(many[100].message.contains("900 more"), "{}", many[100]);
    }
}
