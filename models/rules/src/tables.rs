//! Decision tables and look-up tables.
//!
//! A decision table is a [`TableDefinition`] compiled for a flow. A column whose name begins with
//! `then.` is an output (`points`, `outcome`, `reason`, `label`, `confidence`, `floor`, `cap`). A
//! column whose name begins with `#` is a comment. Every other column is a condition on the field
//! or derived fact of that name.
//!
//! ```text
//! country   , amount       , mcc             , then.points, then.reason   , # why
//! "KP, IR"  , -            , -               , 400        , COUNTRY_RISK  , always
//! not(GB)   , > 10000      , -               , 150        , LARGE_FOREIGN ,
//! -         , [5000..10000], "not(5411, 5812)", 40        , BAND_C        ,
//! unknown   , -            , -               , 60         , NO_COUNTRY    ,
//! ```
//!
//! A condition cell is empty or `-` (any value), or a list of tests joined by commas of which one
//! must hold, or `not(...)` of such a list. A test is a literal in the field's type, `<`, `<=`, `>`
//! or `>=` before a literal, an interval `[a..b]`, or `unknown`. `(` or `]` before an interval and
//! `)` or `[` after it exclude the end. Texts that would have another meaning need double quotes. A
//! set matches a literal that it contains.
//!
//! **Missing values.** A cell that tests a missing value is unknown, and so is its row unless
//! another cell is false. The result is unknown only if such a row could change it. A column with
//! the word `unknown` in some cell handles missing values itself: there only `unknown` and `-`
//! match a missing value, and every other cell is false.
//!
//! An evaluation costs one look-up a column and a few words of bits a row, not a comparison a cell.

use smallvec::SmallVec;
use verdict_config::definition::{Effect, HitPolicy, TableDefinition};
use verdict_config::{Code, EvaluationVersion, Fault, Faults, Field, FieldType, Value};

mod bits;
mod cell;
mod column;
mod findings;
mod lookup;
mod outputs;
mod policy;
mod range_findings;
mod range_keys;
mod ranges;
mod text_findings;

use bits::Bits;
use column::Column;

pub use findings::{TableFinding, TableFindingKind};
pub use lookup::LookupTable;
pub use ranges::KeyRange;

/// Maximum number of rows of a decision table.
pub const ROWS_MAX: usize = 20_000;
/// Maximum number of columns of a decision table.
pub const COLUMNS_MAX: usize = 64;

/// The field or derived fact that a column's name refers to.
#[derive(Debug, Clone, Copy)]
pub struct ColumnTarget<'f> {
    /// Slot of the fact.
    pub slot: u32,
    /// Type of the fact.
    pub field_type: FieldType,
    /// The field of the schema; none for a derived fact.
    pub field: Option<&'f Field>,
}

/// Context that a table is compiled in.
pub struct TableContext<'c> {
    /// Resolves the name of a column to a field or derived fact.
    pub resolve: &'c dyn Fn(&str) -> Option<ColumnTarget<'c>>,
    /// The hit policy of the rule that reads the table.
    pub hit_policy: HitPolicy,
    /// The rule's own effect, which supplies the outputs that a row omits.
    pub base: &'c Effect,
    /// The version of evaluation, which determines how texts are compared.
    pub evaluation: EvaluationVersion,
}

/// A compiled decision table.
#[derive(Debug, Clone)]
pub struct DecisionTable {
    policy: HitPolicy,
    base: Effect,
    rows: usize,
    columns: Vec<Column>,
    /// Effect of each row: its outputs, completed from the rule's own effect.
    effects: Vec<Effect>,
    slots: Vec<u32>,
    /// Findings about the text of the table.
    text_findings: Vec<TableFinding>,
}

/// Result of a table for one input.
#[derive(Debug, Clone, PartialEq, Default)]
pub struct TableResult {
    /// Rows that certainly match and count, in the policy's order. Empty and not unknown means no
    /// match.
    pub rows: SmallVec<[u32; 4]>,
    /// Points of `collect_sum`, `_min`, `_max` and `_count`, which replace those of the rows.
    pub points: Option<i32>,
    /// Cause of an unknown result. Under `rule_order`, `output_order` and `collect`, `rows` hit
    /// nevertheless, because an unknown row could only add to them. Under the other policies `rows`
    /// is empty.
    pub unknown: Option<TableUnknown>,
}

/// Cause of a table's unknown result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TableUnknown {
    /// The missing slots that would decide the result.
    Missing(SmallVec<[u32; 4]>),
    /// Two rows match where the policy allows one (`unique`), or their effects differ (`any`).
    Conflict(u32, u32),
}

impl DecisionTable {
    /// Compiles a table.
    ///
    /// # Errors
    /// Every fault. Paths are `columns[NAME]` and `rows[3].columns[NAME]`, with rows from 0.
    pub fn compile(table: &TableDefinition, context: &TableContext<'_>) -> Result<Self, Faults> {
        let mut faults = check_shape(table);
        if !faults.is_empty() {
            return Err(faults);
        }
        let mut columns = Vec::new();
        let mut effects = vec![Effect::default(); table.rows.len()];
        let mut seen: Vec<&str> = Vec::new();
        for (index, name) in table.columns.iter().enumerate() {
            let name = name.trim();
            let path = || format!("columns[{name}]");
            if name.starts_with('#') {
                continue;
            }
            if seen.contains(&name) {
                let message = "the column is named twice: join the two or rename one";
                faults.push(Fault::new(Code::TableInvalid, path(), message));
                continue;
            }
            seen.push(name);
            let cells = table.rows.iter().map(|row| row[index].trim());
            if let Some(output) = name.strip_prefix("then.") {
                faults.extend(outputs::read_column(output, cells, &mut effects));
            } else if let Some(target) = (context.resolve)(name) {
                match Column::compile(name, target, cells, context) {
                    Ok(column) => columns.push(column),
                    Err(of_column) => faults.extend(of_column),
                }
            } else {
                let message = match near_name(name, context) {
                    Some(near) => format!("the flow has no field {name:?}; did you mean {near:?}?"),
                    None => format!(
                        "the flow has no field or derived fact {name:?}: correct the name, or begin \
                         it with # if it is a comment"
                    ),
                };
                faults.push(Fault::new(Code::RuleUnknownField, path(), message));
            }
        }
        if columns.is_empty() && faults.is_empty() {
            let message = "the table has no condition: add a column named like a field";
            faults.push(Fault::new(Code::TableInvalid, "columns", message));
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        effects.iter_mut().for_each(|effect| outputs::complete_effect(effect, context.base));
        let mut slots: Vec<u32> = columns.iter().map(Column::slot).collect();
        slots.sort_unstable();
        slots.dedup();
        Ok(Self {
            policy: context.hit_policy,
            base: context.base.clone(),
            rows: table.rows.len(),
            columns,
            effects,
            slots,
            text_findings: text_findings::find_in_table(table, context),
        })
    }

    /// Evaluates the table. `fact` returns the value of a slot, or `None` if it is unknown.
    #[must_use]
    pub fn evaluate<'v>(&self, fact: impl Fn(u32) -> Option<&'v Value>) -> TableResult {
        let mut matched = Bits::all(self.rows);
        // A row is unknown if no cell is false and some cell tests a missing value.
        let mut unknown = Bits::none(self.rows);
        let mut of_column = Bits::none(self.rows);
        let mut missing: SmallVec<[&Column; 8]> = SmallVec::new();
        for column in &self.columns {
            if let Some(value) = fact(column.slot()) {
                column.rows_for(value, &matched, &unknown, &mut of_column);
                matched.and(&of_column);
                unknown.and(&of_column);
            } else {
                unknown.add_missing(&matched, column.missing_true(), column.missing_unknown());
                matched.and(column.missing_true());
                missing.push(column);
            }
            if matched.is_empty() && unknown.is_empty() {
                return TableResult::default();
            }
        }
        let mut result =
            policy::apply_policy(self.policy, &self.base, &self.effects, &matched, &unknown);
        if let Some(TableUnknown::Missing(slots)) = &mut result.unknown {
            let deciding = missing.iter().filter(|column| {
                let mut tests = unknown.clone();
                tests.and(column.missing_unknown());
                !tests.is_empty()
            });
            slots.extend(deciding.map(|column| column.slot()));
        }
        result
    }

    /// Returns the effect of a row: its outputs, completed from the rule's own effect.
    #[must_use]
    pub fn effect(&self, row: u32) -> Option<&Effect> {
        self.effects.get(row as usize)
    }

    /// Returns the effects of a result: one for each row, or a single one under the `collect_*`
    /// policies. The single effect has the result's points and combines the rest (graver outcome,
    /// higher floor, lower cap, first reason, label of most confidence).
    #[must_use]
    pub fn result_effects(&self, result: &TableResult) -> SmallVec<[Effect; 1]> {
        let of_rows = result.rows.iter().filter_map(|row| self.effect(*row));
        if policy::is_aggregate(self.policy) {
            outputs::combine_effects(of_rows, result.points).into_iter().collect()
        } else {
            of_rows.cloned().collect()
        }
    }

    /// Returns the policy that the table is compiled for.
    #[must_use]
    pub const fn hit_policy(&self) -> HitPolicy {
        self.policy
    }

    /// Returns every slot that a condition column reads, ascending.
    #[must_use]
    pub fn slots(&self) -> &[u32] {
        &self.slots
    }

    /// Returns the worst-case cost of an evaluation in cost units (about one comparison each).
    #[must_use]
    pub fn cost_units(&self) -> u64 {
        let words = self.rows.div_ceil(64) as u64;
        let columns = self.columns.iter().map(|column| column.cost_units() + words);
        columns.sum::<u64>() + words
    }

    /// Returns gaps, overlaps and rows that are never reached. The work is bounded; if a table
    /// exceeds the bound, a finding reports the missing analysis.
    #[must_use]
    pub fn findings(&self) -> Vec<TableFinding> {
        let mut findings = self.text_findings.clone();
        findings.extend(findings::analyse(self));
        findings
    }
}

/// Returns the field that a column name with capitals or blanks probably means.
fn near_name(name: &str, context: &TableContext<'_>) -> Option<String> {
    let plain = name.to_lowercase().replace([' ', '-'], "_");
    (context.resolve)(&plain).map(|_| plain)
}

fn check_shape(table: &TableDefinition) -> Faults {
    let mut faults = Faults::new();
    let mut limit = |path: &str, what: &str, most: usize, got: usize| {
        if got > most {
            let message = format!("at most {most} {what} a decision table, got {got}: split it");
            faults.push(Fault::new(Code::LimitExceeded, path, message));
        }
    };
    limit("rows", "rows", ROWS_MAX, table.rows.len());
    limit("columns", "columns", COLUMNS_MAX, table.columns.len());
    for (index, row) in table.rows.iter().enumerate() {
        if row.len() != table.columns.len() {
            let (cells, columns) = (row.len(), table.columns.len());
            let message =
                format!("{cells} cells for {columns} columns: quote cells that contain commas");
            faults.push(Fault::new(Code::TableInvalid, format!("rows[{index}]"), message));
        }
    }
    faults
}

#[cfg(test)]
mod tests;
