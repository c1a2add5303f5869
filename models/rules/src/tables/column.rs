//! A condition column, with an index that finds the rows whose cell a value satisfies.

use std::borrow::Cow;
use std::collections::HashMap;

use smallvec::SmallVec;
use verdict_config::{Code, EvaluationVersion, Fault, Faults, FieldType, Value};

use super::bits::Bits;
use super::cell::{Cell, OrderedValue, Range, Test};
use super::{ColumnTarget, TableContext};
use crate::folding::fold_key;

/// Maximum size of an index over intervals in 64-bit words. Beyond it, each row is compared.
const INTERVAL_WORDS_MAX: usize = 1 << 17;

/// A condition column.
#[derive(Debug, Clone)]
pub struct Column {
    pub(super) name: Box<str>,
    slot: u32,
    pub(super) field_type: FieldType,
    pub(super) limits: ValueLimits,
    pub(super) index: Index,
    /// Whether texts are compared by [`fold_key`].
    folds_texts: bool,
    missing_true: Bits,
    missing_unknown: Bits,
    /// Whether some cell has the word `unknown`.
    pub(super) handles_missing: bool,
    /// The rows whose cell has the word `unknown`.
    pub(super) says_unknown: Bits,
}

/// Limits of the column's values from the schema.
#[derive(Debug, Clone, Default)]
pub struct ValueLimits {
    pub(super) symbols: Option<Vec<Box<str>>>,
    pub(super) min: Option<f64>,
    pub(super) max: Option<f64>,
}

/// Index from a present value to the matching rows.
#[derive(Debug, Clone)]
pub enum Index {
    /// Rows for false and for true.
    Bools([Bits; 2]),
    /// Index by text, or by item of a set: the rows that match all texts not in `named`, and the
    /// changes for each text in it.
    Texts { others: Bits, named: HashMap<Box<str>, RowChange> },
    /// The numbers and times in the cells, ascending, and the rows for each of them and for each
    /// gap between them. `regions[2 i]` is the gap before `ends[i]`, and `regions[2 i + 1]` is
    /// `ends[i]`.
    Intervals { ends: Vec<OrderedValue>, regions: Vec<Bits> },
    /// Too many numbers for an index: the rows that match any value, and the cells of the others.
    Cells { any: Bits, cells: Vec<(u32, Cell)> },
}

/// Rows that a text adds to and removes from those of all other texts.
#[derive(Debug, Clone, Default)]
pub struct RowChange {
    pub(super) add: SmallVec<[u32; 4]>,
    pub(super) remove: SmallVec<[u32; 4]>,
}

/// Returns the field that a cell names in place of a value, as DMN allows.
fn find_named_field<'t>(cell: &'t str, context: &TableContext<'_>) -> Option<&'t str> {
    let words = cell.split(|c: char| !(c.is_alphanumeric() || c == '_'));
    words.filter(|word| !word.is_empty()).find(|word| (context.resolve)(word).is_some())
}

impl Column {
    /// Compiles the cells of a column, one for each row.
    pub fn compile<'c>(
        name: &str,
        target: ColumnTarget<'_>,
        cells: impl ExactSizeIterator<Item = &'c str>,
        context: &TableContext<'_>,
    ) -> Result<Self, Faults> {
        let limits = ValueLimits::of(&target);
        let rows = cells.len();
        let mut faults = Faults::new();
        let mut parsed: Vec<Cell> = Vec::with_capacity(rows);
        for (row, text) in cells.enumerate() {
            let cell = Cell::parse(text, target.field_type).and_then(|cell| limits.check(cell));
            match cell {
                Ok(cell) => parsed.push(cell),
                Err(message) => {
                    let path = format!("rows[{row}].columns[{name}]");
                    let advice = find_named_field(text, context).map(|field| {
                        format!("; cells name no fields: compare {name} with {field} in `when`")
                    });
                    let advice = advice.unwrap_or_default();
                    let message = format!("row {}, column {name}: {message}{advice}", row + 1);
                    faults.push(Fault::new(Code::TableInvalid, path, message));
                }
            }
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        let says_unknown = |cell: &Cell| matches!(cell, Cell::Tests { tests, .. } if tests.contains(&Test::Unknown));
        let handles_missing = parsed.iter().any(says_unknown);
        let mut of_unknown = Bits::none(rows);
        for (row, _) in (0u32..).zip(&parsed).filter(|(_, cell)| says_unknown(cell)) {
            of_unknown.insert(row);
        }
        let mut missing_true = Bits::none(rows);
        let mut missing_unknown = Bits::none(rows);
        for (row, cell) in (0u32..).zip(&parsed) {
            match cell {
                Cell::Any => missing_true.insert(row),
                Cell::Tests { negated: false, .. } if says_unknown(cell) => {
                    missing_true.insert(row);
                }
                Cell::Tests { .. } if handles_missing => {}
                Cell::Tests { .. } => missing_unknown.insert(row),
            }
        }
        // Declared symbols have one spelling, because the schema rejects all others.
        let folds_texts = context.evaluation >= EvaluationVersion::V3 && limits.symbols.is_none();
        let index = match target.field_type {
            FieldType::Bool => index_bools(&parsed),
            FieldType::Symbol | FieldType::String | FieldType::Set | FieldType::Parties => {
                index_texts(&parsed, folds_texts)
            }
            FieldType::Int | FieldType::Decimal | FieldType::Float | FieldType::Time => {
                index_numbers(parsed)
            }
        };
        Ok(Self {
            name: name.into(),
            slot: target.slot,
            field_type: target.field_type,
            limits,
            index,
            folds_texts,
            missing_true,
            missing_unknown,
            handles_missing,
            says_unknown: of_unknown,
        })
    }

    pub const fn slot(&self) -> u32 {
        self.slot
    }

    /// Returns the rows whose cell is true for a missing value.
    pub const fn missing_true(&self) -> &Bits {
        &self.missing_true
    }

    /// Returns the rows whose cell is unknown for a missing value.
    pub const fn missing_unknown(&self) -> &Bits {
        &self.missing_unknown
    }

    /// Finds the rows whose cell is true for a value. The result is valid only for rows in
    /// `matched` or `unknown`.
    pub fn rows_for(&self, value: &Value, matched: &Bits, unknown: &Bits, rows: &mut Bits) {
        match (&self.index, value) {
            (Index::Bools(by_value), Value::Bool(value)) => {
                rows.copy(&by_value[usize::from(*value)]);
            }
            (Index::Texts { others, named }, Value::Text(text)) => {
                rows.copy(others);
                apply_change(named.get(&*key(text, self.folds_texts)), rows);
            }
            (Index::Texts { others, named }, Value::Set(items)) => {
                rows.copy(others);
                // A cell either requires texts or excludes them, never both, so the order of the
                // items does not matter.
                for item in items.iter() {
                    apply_change(named.get(&*key(item, self.folds_texts)), rows);
                }
            }
            (Index::Intervals { ends, regions }, value) => {
                match OrderedValue::of(value, self.field_type) {
                    Some(value) => rows.copy(&regions[find_region(ends, &value)]),
                    None => rows.clear(),
                }
            }
            (Index::Cells { any, cells }, value) => {
                let value = OrderedValue::of(value, self.field_type);
                rows.copy(any);
                for (row, cell) in cells {
                    let is_candidate = matched.contains(*row) || unknown.contains(*row);
                    if is_candidate && value.as_ref().is_some_and(|value| cell_matches(cell, value))
                    {
                        rows.insert(*row);
                    }
                }
            }
            // A value of another type than the schema declares matches no row.
            (Index::Bools(_) | Index::Texts { .. }, _) => rows.clear(),
        }
    }

    /// Returns the worst-case number of comparisons of a look-up.
    pub fn cost_units(&self) -> u64 {
        match &self.index {
            Index::Bools(_) => 1,
            Index::Texts { .. } => 4,
            Index::Intervals { ends, .. } => {
                u64::from(usize::BITS - ends.len().leading_zeros()) + 1
            }
            Index::Cells { cells, .. } => cells.len() as u64,
        }
    }
}

impl ValueLimits {
    fn of(target: &ColumnTarget<'_>) -> Self {
        let Some(field) = target.field else { return Self::default() };
        let symbols = field.symbols.as_ref();
        Self {
            symbols: symbols
                .map(|symbols| symbols.iter().map(|text| text.as_str().into()).collect()),
            min: field.min,
            max: field.max,
        }
    }

    /// Rejects a cell with a text that is none of the field's symbols, which is a misspelling.
    fn check(&self, cell: Cell) -> Result<Cell, String> {
        let (Some(symbols), Cell::Tests { tests, .. }) = (&self.symbols, &cell) else {
            return Ok(cell);
        };
        for test in tests {
            if let Test::Text(text) = test
                && !symbols.contains(text)
            {
                return Err(format!(
                    "{text:?} is none of the field's symbols: {}",
                    symbols.join(", ")
                ));
            }
        }
        Ok(cell)
    }
}

/// Applies the changes for a text.
pub fn apply_change(change: Option<&RowChange>, rows: &mut Bits) {
    if let Some(change) = change {
        change.remove.iter().for_each(|row| rows.remove(*row));
        change.add.iter().for_each(|row| rows.insert(*row));
    }
}

fn index_bools(cells: &[Cell]) -> Index {
    let rows = |value: bool| {
        let mut bits = Bits::none(cells.len());
        for (row, cell) in (0u32..).zip(cells) {
            let fits = match cell {
                Cell::Any => true,
                Cell::Tests { negated, tests } => tests.contains(&Test::Bool(value)) != *negated,
            };
            if fits {
                bits.insert(row);
            }
        }
        bits
    };
    Index::Bools([rows(false), rows(true)])
}

/// Returns the form of a text in the index.
fn key(text: &str, folds: bool) -> Cow<'_, str> {
    if folds { fold_key(text) } else { text.into() }
}

fn index_texts(cells: &[Cell], folds: bool) -> Index {
    let mut others = Bits::none(cells.len());
    let mut named: HashMap<Box<str>, RowChange> = HashMap::new();
    for (row, cell) in (0u32..).zip(cells) {
        let (negated, tests) = match cell {
            Cell::Any => {
                others.insert(row);
                continue;
            }
            Cell::Tests { negated, tests } => (*negated, tests),
        };
        if negated {
            others.insert(row);
        }
        for test in tests {
            if let Test::Text(text) = test {
                let change = named.entry(key(text, folds).into()).or_default();
                if negated { change.remove.push(row) } else { change.add.push(row) }
            }
        }
    }
    Index::Texts { others, named }
}

fn index_numbers(cells: Vec<Cell>) -> Index {
    let rows = cells.len();
    let mut ends: Vec<OrderedValue> = cells.iter().flat_map(ranges).flat_map(ends_of).collect();
    ends.sort_unstable_by(OrderedValue::order);
    ends.dedup_by(|one, other| one.order(other).is_eq());
    if (2 * ends.len() + 1).saturating_mul(rows.div_ceil(64)) > INTERVAL_WORDS_MAX {
        let mut any = Bits::none(rows);
        let mut tested = Vec::new();
        for (row, cell) in (0u32..).zip(cells) {
            if cell == Cell::Any { any.insert(row) } else { tested.push((row, cell)) }
        }
        return Index::Cells { any, cells: tested };
    }
    let mut regions = vec![Bits::none(rows); 2 * ends.len() + 1];
    for (row, cell) in (0u32..).zip(&cells) {
        let negated = match cell {
            Cell::Any => {
                regions.iter_mut().for_each(|region| region.insert(row));
                continue;
            }
            Cell::Tests { negated, .. } => *negated,
        };
        if negated {
            regions.iter_mut().for_each(|region| region.insert(row));
        }
        for range in ranges(cell) {
            let first = range
                .low
                .as_ref()
                .map_or(0, |(low, belongs)| find_region(&ends, low) + usize::from(!belongs));
            let last = range.high.as_ref().map_or(2 * ends.len(), |(high, belongs)| {
                find_region(&ends, high) - usize::from(!belongs)
            });
            for region in &mut regions[first..=last] {
                if negated { region.remove(row) } else { region.insert(row) }
            }
        }
    }
    Index::Intervals { ends, regions }
}

fn ranges(cell: &Cell) -> impl Iterator<Item = &Range> {
    let tests = match cell {
        Cell::Any => &[][..],
        Cell::Tests { tests, .. } => tests,
    };
    tests.iter().filter_map(|test| if let Test::Range(range) = test { Some(range) } else { None })
}

fn ends_of(range: &Range) -> impl Iterator<Item = OrderedValue> {
    [&range.low, &range.high].into_iter().flatten().map(|(end, _)| *end)
}

/// Returns the region that contains a value.
pub fn find_region(ends: &[OrderedValue], value: &OrderedValue) -> usize {
    match ends.binary_search_by(|end| end.order(value)) {
        Ok(index) => 2 * index + 1,
        Err(index) => 2 * index,
    }
}

fn cell_matches(cell: &Cell, value: &OrderedValue) -> bool {
    match cell {
        Cell::Any => true,
        Cell::Tests { negated, .. } => ranges(cell).any(|range| range.contains(value)) != *negated,
    }
}
