//! Files with several rows for a unit. Tests assume independent units, so such rows must be joined.

use std::collections::{BTreeMap, HashMap};

use super::input::Units;
use super::options::Kind;

/// Words by which a column names a unit.
const UNIT_WORDS: [&str; 10] =
    ["unit", "user", "uid", "customer", "client", "visitor", "account", "member", "card", "device"];

/// Returns the position of the column that most likely names the unit.
pub fn guess_column<'a>(names: impl Iterator<Item = &'a str>) -> Option<usize> {
    let rank = |name: &str| {
        let name = name.to_lowercase();
        let stem = ["uuid", "id", "key"].iter().find_map(|ending| name.strip_suffix(ending));
        let word = stem.unwrap_or(&name).trim_end_matches(['_', '-', ' ']);
        let is_unit = UNIT_WORDS.contains(&word) || UNIT_WORDS.contains(&&*name);
        let is_id = stem.is_some_and(|stem| stem.is_empty() || stem != word);
        (is_unit || is_id).then_some(!is_unit)
    };
    let ranked = names.enumerate().filter_map(|(position, name)| Some((rank(name)?, position)));
    ranked.min().map(|(_, position)| position)
}

/// The unit of each row.
#[derive(Debug, Default)]
pub struct RowUnits {
    /// The name of the column.
    pub column: String,
    numbers: HashMap<String, usize>,
    arms: Vec<String>,
    /// The unit's number and the position in `arms`, in the order of the file.
    rows: Vec<(usize, usize)>,
    count: usize,
}

impl RowUnits {
    /// Adds a row. One without a unit is a unit of its own.
    pub fn push(&mut self, unit: &str, arm: &str) {
        let known = self.numbers.get(unit).copied();
        if known.is_none() && !unit.is_empty() {
            self.numbers.insert(unit.to_owned(), self.count);
        }
        let position = self.arms.iter().position(|known| known == arm).unwrap_or(self.arms.len());
        if position == self.arms.len() {
            self.arms.push(arm.to_owned());
        }
        self.rows.push((known.unwrap_or(self.count), position));
        self.count += usize::from(known.is_none());
    }

    /// Returns a warning if a unit has several rows.
    pub fn describe_repeats(&self) -> Option<String> {
        let (column, rows, units) = (&self.column, self.rows.len(), self.count);
        (units < rows).then(|| {
            format!(
                "{rows} rows have only {units} values of {column}. If it names the unit, the \
                 p-values are too small: add --unit {column}"
            )
        })
    }

    /// Joins the rows of each unit, in the arm of its first row as on a node. Returns the number of
    /// units with rows in several arms.
    pub fn join(&self, arms: &mut BTreeMap<String, Units>, kind: Kind) -> usize {
        let mut sources: Vec<_> = (self.arms.iter())
            .map(|arm| arms.get_mut(arm).map(std::mem::take).unwrap_or_default())
            .map(|units| (units.values.into_iter(), units.companions.into_iter()))
            .collect();
        let mut joined: Vec<Joined> = Vec::with_capacity(self.count);
        for &(unit, arm) in &self.rows {
            let (values, companions) = &mut sources[arm];
            let (value, companion) = (values.next().unwrap_or_default(), companions.next());
            match joined.get_mut(unit) {
                Some(known) => known.add(arm, value, companion, kind),
                None => joined.push(Joined { arm, value, companion, rows: 1.0, is_mixed: false }),
            }
        }
        let is_mean = matches!(kind, Kind::Mean | Kind::Quantile | Kind::Rank);
        for unit in &joined {
            let units = arms.entry(self.arms[unit.arm].clone()).or_default();
            units.values.push(if is_mean { unit.value / unit.rows } else { unit.value });
            units.companions.extend(unit.companion);
        }
        joined.iter().filter(|unit| unit.is_mixed).count()
    }
}

/// The rows of one unit.
struct Joined {
    arm: usize,
    value: f64,
    /// The sum of the denominators, or the covariate of the first row.
    companion: Option<f64>,
    rows: f64,
    is_mixed: bool,
}

impl Joined {
    fn add(&mut self, arm: usize, value: f64, companion: Option<f64>, kind: Kind) {
        self.rows += 1.0;
        self.is_mixed |= arm != self.arm;
        self.value = match kind {
            Kind::Binary => self.value.max(value),
            Kind::Duration => self.value.min(value),
            _ => self.value + value,
        };
        if kind == Kind::Ratio {
            self.companion = self.companion.zip(companion).map(|(sum, more)| sum + more);
        }
    }
}
