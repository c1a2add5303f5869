//! The fields of a new flow: which columns it has, their types, and what each is good for.

use verdict_config::cell::{FieldSpelling, NumberUnit};
use verdict_config::schema::CHARS_MAX;
use verdict_config::{Code, Fault, FieldType};

use super::Design;
use super::signs::{CATEGORY_WORDS, CODE_WORDS, KEY_WORDS, NAMED_RANK_MAX, TIME_WORDS};
use crate::description::Description;
use crate::leaks::{Leak, find_leak};
use crate::survey::{ColumnSurvey, TEXTS_FROM};
use crate::trial::{Trial, count_values};

/// A column with more values than this can be a key whatever its name is.
pub const FEW_VALUES: usize = 50;
/// Names of columns that have the label.
const LABEL_NAMES: &str =
    "label fraud isfraud txfraud fraudulent chargeback ischargeback target class";
/// Last words of texts that repeat, and are about no one.
const REMARK_WORDS: &str = "description descriptor message title name subject";
/// With more digits after the point, a number may not fit a decimal.
const DECIMALS_MAX: usize = 18;
/// The times that a number since 1970 can mean: 1973 to 2049.
const EPOCHS_MS: std::ops::Range<f64> = 1e11..2.5e12;

/// A field of the flow.
#[derive(Debug)]
pub struct FieldDesign {
    /// The name.
    pub name: String,
    /// The type.
    pub field_type: FieldType,
    /// The unit of a number.
    pub unit: Option<NumberUnit>,
    /// The number of different values.
    pub distinct: usize,
    /// Whether it only repeats who the unit is. It stays only if it clearly helps.
    pub is_identity: bool,
    /// Whether it has personal data, which records must encrypt.
    pub is_personal: bool,
    /// Set for a key that the flow computes, and that is no field of it.
    pub computed: Option<ComputedKey>,
    /// The number of rows with a value.
    pub(super) rows: usize,
    pub(super) cells: ColumnSurvey,
}

/// An expression by which windows group.
#[derive(Debug)]
pub struct ComputedKey {
    /// The field that it reads.
    pub field: usize,
    /// The expression.
    pub text: String,
}

impl FieldDesign {
    /// Returns the network or the domain of the field at a position as a key, if it has one.
    pub(super) fn grouped(&self, position: usize) -> Option<Self> {
        let (function, ending) = if self.has_addresses() {
            ("network", "network")
        } else {
            self.cells.has_emails().then_some(("email_domain", "domain"))?
        };
        let cells = self.cells.grouped(format!("{:.50}_{ending}", self.name));
        let computed = ComputedKey { field: position, text: format!("{function}({})", self.name) };
        Some(Self { computed: Some(computed), ..Self::new(cells) })
    }

    fn new(cells: ColumnSurvey) -> Self {
        let (name, field_type) = (cells.field.clone(), cells.written_type());
        let mut field = Self {
            name,
            field_type,
            unit: None,
            distinct: 0,
            is_identity: false,
            is_personal: false,
            computed: None,
            rows: 0,
            cells,
        };
        field.rows = field.given().count();
        field.distinct = count_values(field.given()).len();
        field
    }

    pub(super) fn example(name: &str, field_type: FieldType) -> Self {
        let cells = ColumnSurvey::default();
        Self {
            name: name.to_owned(),
            field_type,
            distinct: 10_000,
            rows: 50_000,
            ..Self::new(cells)
        }
    }

    /// Returns the name of the column, if it is not that of the field.
    #[must_use]
    pub fn column(&self) -> Option<&str> {
        Some(self.cells.column.as_str()).filter(|column| !column.is_empty() && *column != self.name)
    }

    /// Returns whether an option or the description names the field or its column.
    pub(super) fn is_called(&self, name: Option<&String>) -> bool {
        name.is_some_and(|name| *name == self.cells.column || *name == self.name)
    }

    /// Returns the texts that the column has in place of a number or a time.
    #[must_use]
    pub fn absent_texts(&self) -> Vec<&str> {
        let has_strays = self.field_type.is_number() || self.field_type == FieldType::Time;
        self.cells.strays().iter().filter(|_| has_strays).map(String::as_str).collect()
    }

    /// Returns what a node must know to read the column's cells.
    #[must_use]
    pub fn spelling(&self, is_key: bool) -> Option<FieldSpelling> {
        FieldSpelling::of_column(
            self.field_type,
            &self.cells.spelling,
            is_key.then_some(&self.cells.evidence),
        )
    }

    /// Returns a limit for texts that are longer than a field takes by default.
    #[must_use]
    pub fn max_chars(&self) -> Option<usize> {
        (self.is_text() && self.cells.longest > CHARS_MAX as usize).then_some(self.cells.longest)
    }

    pub(super) const fn is_text(&self) -> bool {
        matches!(self.field_type, FieldType::Symbol | FieldType::String | FieldType::Set)
    }

    /// Returns whether at least a few rows share a value.
    pub(super) const fn repeats(&self) -> bool {
        (self.rows - self.distinct) * 200 >= self.rows
    }

    /// Returns whether the values repeat, and are too many to be categories.
    pub(super) fn is_key(&self) -> bool {
        let are_many = self.distinct > if self.ends_with(KEY_WORDS) { 9 } else { FEW_VALUES };
        self.field_type == FieldType::Symbol && are_many && self.repeats()
    }

    /// Returns whether each value has enough rows for a model to learn it.
    pub(super) fn is_category(&self) -> bool {
        let are_few = self.distinct <= FEW_VALUES || self.distinct <= 2_000.min(self.rows / 10);
        self.field_type == FieldType::Symbol && are_few
    }

    /// Settles the type of a column whose form does not show it.
    fn find_type(&mut self) {
        let is_named_code =
            [KEY_WORDS, CATEGORY_WORDS, CODE_WORDS].iter().any(|it| self.ends_with(it));
        if self.field_type == FieldType::Int && is_named_code && !self.is_named_count() {
            self.field_type = FieldType::Symbol;
        } else if self.field_type == FieldType::Symbol {
            let is_prose = self.cells.words >= 3 * self.cells.given
                && self.distinct > FEW_VALUES.max(self.rows / 4);
            self.field_type =
                if is_prose && !is_named_code { FieldType::String } else { FieldType::Symbol };
        } else if !self.is_text() {
            self.cells
                .values
                .iter_mut()
                .filter(|it| **it >= TEXTS_FROM)
                .for_each(|it| *it = f64::NAN);
        }
        let spelling = self.cells.spelling.clone();
        let time =
            |value: f64| spelling.time(&value.to_string()).map_or(f64::NAN, |at| at.0 as f64);
        let is_time = || match spelling.steps {
            Some(_) => {
                self.follows_time()
                    && !self.is_row_number()
                    && self.ends_with(&format!("{TIME_WORDS} step day"))
            }
            None if spelling.has_compact_times => true,
            None => {
                self.given().take(100).all(|it| EPOCHS_MS.contains(&time(it)))
                    && (self.ends_with(TIME_WORDS) || self.follows_time())
            }
        };
        if self.field_type.is_number() && is_time() {
            self.field_type = FieldType::Time;
            for value in self.cells.values.iter_mut().filter(|value| !value.is_nan()) {
                let number = std::mem::replace(value, time(*value));
                // Programs write 0 or -1 for "never".
                if value.is_nan() && [0.0, -1.0].contains(&number) {
                    self.cells.no_numbers.insert(number.to_string());
                }
            }
        }
    }
}

impl Design {
    /// Describes why a column is no field.
    fn misfit(&mut self, field: &FieldDesign, guesses_later: bool) -> Option<&'static str> {
        let letters = field.cells.column.to_lowercase().replace(['_', ' '], "");
        let has_labels = self.labelled().next().is_some();
        let rows = self.labelled().map(|(row, label)| (field.cells.values[row], label));
        let leak = find_leak(rows, field.is_text());
        let is_named_label = field.distinct <= 2 && LABEL_NAMES.split(' ').any(|it| it == letters);
        let is_quantity = field.field_type.is_number() || field.field_type == FieldType::Time;
        if is_named_label
            && (!has_labels || letters.contains("fraud") || letters.contains("chargeback"))
        {
            Some("it looks like the label, which no request has. --label names that")
        } else if let Some(Leak::Certain(cause)) = leak
            && guesses_later
        {
            self.later.push(field.cells.column.clone());
            Some(cause)
        } else if field.field_type == FieldType::Int && field.is_row_number() {
            Some("it numbers the rows")
        } else if is_quantity && field.is_clock() && !self.is_further_time(field) {
            Some("it only follows the time, so each later value is new to a model")
        } else if field.field_type == FieldType::Symbol
            && field.rows > FEW_VALUES
            && !field.repeats()
            && !field.is_contact()
        {
            Some("it has another value in each row, as an id has")
        } else {
            self.warnings.extend(leak.map(|_| Leak::doubt(&field.name)));
            None
        }
    }

    /// Returns whether a field has the time of another event, and not that of the row in another form.
    fn is_further_time(&self, field: &FieldDesign) -> bool {
        let ages = field
            .cells
            .values
            .iter()
            .zip(&self.rows)
            .map(|(at, row)| ((row.at as f64 - at) / 1e3).round());
        field.field_type == FieldType::Time
            && field.distinct * 2 > field.rows
            && count_values(ages).len() > 10
    }

    pub(super) fn find_fields(
        &mut self,
        columns: Vec<ColumnSurvey>,
        description: &Description,
        trial: &Trial,
    ) -> Result<(), Fault> {
        let names: Vec<String> = columns.iter().map(|it| it.column.clone()).collect();
        let unit = description.unit.as_ref();
        let is_statement = super::later::is_statement(&names, description);

        for mut field in columns.into_iter().map(FieldDesign::new) {
            let listed =
                description.personal.as_ref().map(|columns| columns.contains(&field.cells.column));
            field.is_personal = listed.unwrap_or_else(|| field.looks_personal());

            let is_listed_later =
                description.later.iter().flatten().any(|name| *name == field.cells.column);
            if self.unit.is_none() && field.is_called(unit) && !is_listed_later {
                field.field_type = FieldType::Symbol;
                self.unit = Some(self.fields.len());
                self.fields.push(field);
                continue;
            }
            if field.is_called(description.money.as_ref())
                && field.field_type.is_number()
                && !is_listed_later
            {
                self.money = Some(self.fields.len());
                self.fields.push(field);
                continue;
            }

            field.find_type();
            let later = match description.later {
                Some(_) => is_listed_later.then_some("history.yaml lists it under `later`"),
                None => self.guess_later(&field, is_statement),
            };
            self.later.extend(later.map(|_| field.cells.column.clone()));
            match later.or_else(|| self.misfit(&field, description.later.is_none())) {
                Some(cause) => self.left_out.push((field.cells.column, cause)),
                None => self.fields.push(field),
            }
        }
        if let (Some(unit), None) = (unit, self.unit) {
            let message = format!("{unit:?} is no field: name one of {}", names.join(", "));
            return Err(Fault::new(Code::UnknownReference, "--unit", message));
        }
        if self.fields.is_empty() {
            let causes = self.left_out.iter().map(|(name, cause)| format!("; {name}: {cause}"));
            let message =
                format!("no column of the file can be a field{}", causes.collect::<String>());
            return Err(Fault::new(Code::InvalidValue, "", message));
        }
        self.check_given_money(description)?;
        self.find_roles(trial);
        if description.personal.is_none() {
            self.mark_identifiers();
        }
        self.find_currency(description)
    }

    fn find_roles(&mut self, trial: &Trial) {
        let find_unit = |fields: &[FieldDesign]| {
            let may_be_unit =
                |field: &FieldDesign| field.is_key() && !field.ends_with(CATEGORY_WORDS);
            let likely = fields.iter().position(|field| {
                may_be_unit(field) && !field.ends_with(REMARK_WORDS) && !field.is_end_of_card()
            });
            likely.or_else(|| fields.iter().position(may_be_unit))
        };
        self.unit = self.unit.or_else(|| find_unit(&self.fields));
        for position in
            (0..self.fields.len()).filter(|it| Some(*it) != self.unit && Some(*it) != self.money)
        {
            let (field, unit) = (&self.fields[position], self.unit.map(|unit| &self.fields[unit]));
            let is_identity =
                unit.is_some_and(|unit| field.names_unit(unit) && !field.knows_guests(unit));
            let is_named_money = field.money_rank().is_some_and(|rank| rank <= NAMED_RANK_MAX);
            let may_be_code = field.field_type == FieldType::Int
                && field.cells.unit.is_none()
                && !is_identity
                && !is_named_money;
            if may_be_code
                && (field.is_code(trial) || unit.is_some_and(|unit| field.is_side_of(unit)))
            {
                self.fields[position].field_type = FieldType::Symbol;
            }
            self.fields[position].is_identity = is_identity;
        }
        self.unit = self.unit.or_else(|| find_unit(&self.fields));
        self.money = self.money.or_else(|| self.guess_money());
        for (position, field) in
            self.fields.iter_mut().enumerate().filter(|it| it.1.field_type.is_number())
        {
            let is_main = Some(position) == self.money;
            if !field.cells.has_exponent
                && field.cells.decimals <= DECIMALS_MAX
                && (is_main || field.money_rank().is_some_and(|rank| rank <= NAMED_RANK_MAX))
            {
                field.field_type = FieldType::Decimal;
            }
            field.unit = field.cells.unit.or(is_main.then_some(NumberUnit::Money));
        }
        if self.unit.is_none() {
            self.warnings.push(
                "No column has many values that repeat, so the flow has no unit: --unit names one."
                    .to_owned(),
            );
        }
    }
}
