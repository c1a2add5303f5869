//! The reader of the units that `verdict stats compare` analyses. It keeps only their numbers.

use std::collections::BTreeMap;

use verdict_config::cell::{Spelling, is_missing};
use verdict_config::csv::{CsvRecord, quote_excerpt};
use verdict_config::{Code, Fault};
use verdict_tables::TableReader;

use super::options::{CompareArgs, Kind};
use super::units::{RowUnits, guess_column};
use super::{Failure, invalid_option};
use crate::output::Output;
use crate::tables::{self, Meter, Purpose};

/// The most arms of a file. More are a sign that `--arm` names the wrong column.
const ARMS_MAX: usize = 100;
/// The number of faults after which the reader stops.
const FAULTS_MAX: usize = 20;

/// The units of one arm.
#[derive(Debug, Default)]
pub struct Units {
    pub values: Vec<f64>,
    /// The denominator or covariate of each value; empty without such a column.
    pub companions: Vec<f64>,
    /// The binary values by the text of the column `--pair`; empty without it.
    pub pairs: BTreeMap<String, bool>,
}

/// The content of a file.
#[derive(Debug, Default)]
pub struct Data {
    pub arms: BTreeMap<String, Units>,
    /// The rows with an empty cell in a column that is used.
    pub rows_skipped: u64,
    pub first_skipped_line: Option<u32>,
    pub covariates_missing: u64,
    pub row_units: RowUnits,
}

/// The positions and meanings of a file's columns.
struct Columns<'a> {
    file: &'a str,
    spellings: Vec<Spelling>,
    arm: usize,
    metric: usize,
    companion: Option<usize>,
    pair: Option<usize>,
    /// The column `--unit`, or else one whose name suggests a unit.
    unit: Option<usize>,
    has_covariate: bool,
    is_binary: bool,
}

/// Reads the file or standard input. The faults have lines and columns.
pub fn read(arguments: &CompareArgs, output: &Output) -> Result<Data, Failure> {
    let mut reader = arguments.table.open(&arguments.data, Purpose::Import, output)?;
    let file = &tables::name_of(&arguments.data);
    let columns = Columns::find(&reader, file, arguments)?;
    let (mut data, mut faults) = (Data::default(), Vec::new());
    let unit_name = columns.unit.and_then(|index| reader.header().get(index));
    data.row_units.column = unit_name.unwrap_or_default().to_owned();
    let mut meter = Meter::new(output, "comparing");
    for done in 0.. {
        let is_open = faults.len() < FAULTS_MAX && data.arms.len() <= ARMS_MAX;
        let Some(row) = reader.read().filter(|_| is_open) else { break };
        faults.extend(row.and_then(|row| columns.add_row(&row.cells, &mut data)).err());
        if done % 4_096 == 0 {
            meter.update(done, reader.rows(), "");
        }
    }
    if !faults.is_empty() {
        return Err(faults.into());
    }
    if data.arms.is_empty() {
        let message = format!("{file} has no row with an arm: write one row for each unit");
        return Err(invalid_option("--data", message));
    }
    // A planned arm without rows is an empty arm, which the check of the sample ratio must see.
    for (arm, _) in &arguments.weights {
        data.arms.entry(arm.clone()).or_default();
    }
    if data.arms.len() > ARMS_MAX {
        let message =
            format!("there are more than {ARMS_MAX} arms: is this the column of the arms?");
        return Err(vec![Fault::new(Code::LimitExceeded, "--arm", message)].into());
    }
    check_pairs(&data)?;
    Ok(data)
}

fn check_pairs(data: &Data) -> Result<(), Failure> {
    // If each arm's pairs are in the next arm, around the circle, all arms have the same pairs.
    for (units, (arm, next)) in data.arms.values().zip(data.arms.iter().cycle().skip(1)) {
        if let Some(pair) = units.pairs.keys().find(|pair| !next.pairs.contains_key(*pair)) {
            let (pair, arm) = (quote_excerpt(pair), quote_excerpt(arm));
            let message =
                format!("{pair} has no value in the arm {arm}: add it or remove the pair");
            return Err(invalid_option("--pair", message));
        }
    }
    Ok(())
}

/// Lists the first names of arms or columns for a message.
pub fn list_names<'a>(mut names: impl Iterator<Item = &'a str>) -> String {
    let first: Vec<String> = names.by_ref().take(20).map(quote_excerpt).collect();
    first.join(", ") + if names.next().is_some() { " and more" } else { "" }
}

impl<'a> Columns<'a> {
    fn find(table: &TableReader, file: &'a str, arguments: &CompareArgs) -> Result<Self, Failure> {
        let header = table.header();
        let find = |name: &String| {
            header.iter().position(|column| column == name).ok_or_else(|| {
                let (name, others) = (quote_excerpt(name), list_names(header.iter()));
                let message = format!("there is no column {name}: choose one of {others}");
                vec![Fault::new(Code::InvalidValue, "", message).at(file, header.position(0).0, 1)]
            })
        };
        let companion = arguments.denominator.as_ref().or(arguments.covariate.as_ref());
        let used = [Some(&arguments.arm), Some(&arguments.metric), companion];
        let is_used = |name: &str| used.iter().flatten().any(|used| *used == name);
        let others = header.iter().map(|name| if is_used(name) { "" } else { name });
        let guessed = guess_column(others).filter(|_| arguments.pair.is_none());
        Ok(Self {
            file,
            spellings: table.spellings().to_vec(),
            unit: arguments.unit.as_ref().map(find).transpose()?.or(guessed),
            has_covariate: arguments.covariate.is_some(),
            arm: find(&arguments.arm)?,
            metric: find(&arguments.metric)?,
            companion: companion.map(find).transpose()?,
            pair: arguments.pair.as_ref().map(find).transpose()?,
            is_binary: arguments.kind == Kind::Binary,
        })
    }

    fn add_row(&self, record: &CsvRecord, data: &mut Data) -> Result<(), Fault> {
        let cell = |index: usize| {
            let text = record.get(index).unwrap_or_default().trim();
            let is_number = index == self.metric || Some(index) == self.companion;
            if is_number && is_missing(text) { "" } else { text }
        };
        let fault_at = |index: usize, message: String| {
            let (line, column) = record.position(index);
            Fault::new(Code::InvalidValue, "", message).at(self.file, line, column)
        };
        let number_at = |index: usize| {
            let number = self.spellings[index].number(cell(index));
            number.map(Option::unwrap_or_default).map_err(|text| fault_at(index, text))
        };
        let arm = cell(self.arm);
        if !arm.is_empty() && !data.arms.contains_key(arm) {
            data.arms.insert(arm.to_owned(), Units::default());
        }
        // New units have no covariate. Leaving them out would compare only the others.
        let lacks_covariate = self.has_covariate && self.companion.map(cell) == Some("");
        let companion = self.companion.filter(|_| !lacks_covariate);
        let mut used = [Some(self.metric), companion, self.pair].into_iter().flatten();
        let is_complete = used.all(|index| !cell(index).is_empty());
        let Some(units) = data.arms.get_mut(arm).filter(|_| is_complete) else {
            data.rows_skipped += 1;
            data.first_skipped_line.get_or_insert(record.position(0).0);
            return Ok(());
        };
        let value = number_at(self.metric)?;
        if self.is_binary && value != 0.0 && value != 1.0 {
            let text = quote_excerpt(cell(self.metric));
            let message = format!("{text} is not binary: write 0 or 1, or use --kind mean");
            return Err(fault_at(self.metric, message));
        }
        if let Some(index) = self.pair
            && units.pairs.insert(cell(index).to_owned(), value == 1.0).is_some()
        {
            let pair = quote_excerpt(cell(index));
            return Err(fault_at(index, format!("the arm has {pair} twice: remove one row")));
        }
        let companion = companion.map(number_at).transpose()?;
        units.companions.extend(companion.or(lacks_covariate.then_some(0.0)));
        units.values.push(value);
        data.covariates_missing += u64::from(lacks_covariate);
        if let Some(index) = self.unit {
            data.row_units.push(cell(index), arm);
        }
        Ok(())
    }
}
