//! One run of `decide`. Only the rows of one batch are in memory.
//!
//! A window counts only what came before. So rows with times are decided oldest first, and their
//! results return to the order of the file.

use std::collections::VecDeque;

use serde_json::{Map, Value as Json};
use verdict_cli::Failure;
use verdict_cli::history::{Chronicle, read_chronicle};
use verdict_cli::output::{Output, as_text};
use verdict_cli::tables::{self, FieldReader, Meter, OutFile, Purpose, is_export};
use verdict_config::definition::FlowDefinition;
use verdict_config::{Code, Fault, TimestampMs};
use verdict_tables::TableReader;

use super::columns::{self, ColumnUse};
use super::export::Export;
use super::measure::Measuring;
use super::spool::Spool;
use super::{COLUMNS, DecideArgs, DecisionResult, RecordRequest, Summary, cells};

type Row = Map<String, Json>;
/// The names and the values that a decision adds to its row.
type Added = Vec<(String, Json)>;

/// Number of rows that are read at once for a sort.
const SORT_BATCH_ROWS: usize = 1_024;

/// A table whose flow is not known yet.
pub struct Run<'a> {
    pub arguments: &'a DecideArgs,
    pub output: &'a Output,
    reader: TableReader,
    columns: Vec<String>,
    added: Vec<String>,
    /// The column with the reference time.
    as_of: Option<String>,
}

/// A run that hands out requests, and takes their decisions in the same order.
pub struct Started<'a> {
    run: Run<'a>,
    fields: FieldReader,
    export: Option<Export>,
    chronicle: Option<Chronicle>,
    /// For each position, whether a later row replaces it. It then gets a test decision, which counts nowhere.
    replaced: Vec<bool>,
    columns: ColumnUse,
    /// The rows that are left by time and position, if the table has times.
    timed: Option<Spool<(TimestampMs, usize)>>,
    /// The results by the position of their row, if the times of the table do not ascend.
    results: Option<Spool<usize>>,
    /// The rows of the open requests. Those of a table with times have their position.
    waiting: VecDeque<(usize, Row)>,
    file: Option<OutFile>,
    summary: Summary,
    measuring: Measuring,
    meter: Meter,
}

impl<'a> Run<'a> {
    pub fn open(arguments: &'a DecideArgs, output: &'a Output) -> Result<Self, Failure> {
        // A row without values has no label, and a node would record its decision.
        let has_each_row = arguments.label.is_none() && arguments.catalogue.is_some();
        let purpose = if has_each_row { Purpose::EachRow } else { Purpose::Summary };
        let reader = arguments.table.open_as_written(&arguments.data, purpose, output)?;
        let columns = tables::columns(reader.header());
        let given = [&arguments.label, &arguments.unit, &arguments.as_of].into_iter().flatten();
        columns::check_named(&columns, given.filter(|_| reader.rows() > 0), &arguments.data)?;
        if is_export(&columns) && (arguments.unit.is_some() || arguments.as_of.is_some()) {
            return Err(Failure::new(
                "an export has its units and times: remove --unit and --as-of",
            ));
        }
        let as_of = arguments.as_of.as_ref().or_else(|| columns.iter().find(|it| *it == "as_of"));
        let as_of = as_of.cloned();
        as_of.iter().for_each(|column| tables::note_zone(&reader, column, output));
        let added = tables::added_columns(&columns, COLUMNS)?.to_vec();
        Ok(Self { arguments, output, reader, columns, added, as_of })
    }

    pub fn start(mut self, flow: &FlowDefinition, keys: &[String]) -> Result<Started<'a>, Failure> {
        let DecideArgs { out, format, positive, .. } = self.arguments;
        self.reader.name_columns(&flow.fields);
        let export =
            is_export(&self.columns).then(|| Export::read(&mut self.reader, flow, self.output));
        let export = export.transpose()?;
        let is_id = |name: &&str| {
            self.reader.column_of(name) == Some(name) && !flow.fields.contains_key(*name)
        };
        let time = self.as_of.as_deref().filter(|_| export.is_none() && self.reader.rows() > 0);
        let found = ["request_id", "id"].into_iter().find(is_id).filter(|_| time.is_some());
        let id = self.arguments.id.as_deref().or(found);
        if id.is_some() && self.as_of.is_none() {
            return Err(Failure::new(
                "--id describes a history: name the column of its times with --time",
            ));
        }
        let chronicle =
            time.map(|time| read_chronicle(&mut self.reader, time, id, false, self.output));
        let chronicle = chronicle.transpose()?;
        let name = |column: &String| {
            let reading =
                flow.fields.keys().find(|field| self.reader.column_of(field) == Some(column));
            reading.unwrap_or(column).clone()
        };
        let own: Vec<String> = self.columns.iter().map(name).collect();
        let names = export.as_ref().map_or(&own, |export| &export.names);
        let columns = ColumnUse::check(
            flow,
            self.arguments,
            [self.as_of.as_deref(), id],
            names,
            self.reader.rows(),
        )?;
        if flow.is_shadow() {
            self.added.extend(tables::added_columns(&self.columns, ["shadow_outcome"])?);
        }
        let create = |out| format.create(out, [&self.columns[..], &self.added].concat());
        let mut started = Started {
            fields: tables::field_reader(flow, keys, &self.reader, self.output),
            export,
            chronicle,
            replaced: Vec::new(),
            columns,
            timed: None,
            results: None,
            waiting: VecDeque::new(),
            file: out.as_deref().map(create).transpose()?,
            summary: Summary {
                flow: self.arguments.flow.clone(),
                out: out.clone(),
                ..Summary::default()
            },
            measuring: Measuring::new(super::alternatives(flow), positive.clone()),
            meter: Meter::new(self.output, "deciding"),
            run: self,
        };
        if started.export.is_none() && started.run.as_of.is_some() {
            started.sort_by_time()?;
        }
        Ok(started)
    }
}

impl Started<'_> {
    /// Returns whether the rows have their own reference times.
    pub const fn has_times(&self) -> bool {
        self.export.is_some() || self.run.as_of.is_some()
    }

    /// Reads all rows. One without a valid time comes last, because a node decides it for now.
    fn sort_by_time(&mut self) -> Result<(), Failure> {
        let mut timed: Spool<(TimestampMs, usize)> = Spool::new()?;
        let (mut last_time, mut is_ascending) = (None, true);
        loop {
            let batch = self.read_requests(SORT_BATCH_ROWS)?;
            if batch.is_empty() {
                break;
            }
            for (row, request) in batch {
                let time = request.as_of.as_deref().and_then(|time| TimestampMs::parse(time).ok());
                let time = time.unwrap_or(TimestampMs::FOR_EVER);
                is_ascending &= last_time <= Some(time);
                last_time = Some(time);
                timed.push((time, timed.count()), &(row, request))?;
            }
        }
        if !is_ascending && self.file.is_some() {
            self.results = Some(Spool::new()?);
        }
        self.timed = Some(timed);
        Ok(())
    }

    /// Returns the requests of the next rows, or `None` at the end.
    pub fn next_requests(&mut self, count: usize) -> Result<Option<Vec<RecordRequest>>, Failure> {
        self.meter.update(self.summary.n as u64, self.run.reader.rows(), "");
        let mut requests = Vec::with_capacity(count);
        if let Some(export) = &mut self.export {
            while requests.len() < count
                && let Some((row, request)) = export.next_request()?
            {
                let test = request.test || self.run.arguments.test;
                requests.push(RecordRequest { test, ..request });
                self.waiting.push_back((0, row));
            }
        } else if let Some(timed) = &mut self.timed {
            while requests.len() < count
                && let Some((key, (row, request))) = timed.pop::<(Row, RecordRequest)>()?
            {
                requests.push(request);
                self.waiting.push_back((key.1, row));
            }
        } else {
            for (row, request) in self.read_requests(count)? {
                requests.push(request);
                self.waiting.push_back((0, row));
            }
        }
        Ok(Some(requests).filter(|requests| !requests.is_empty()))
    }

    /// Reads the next rows of a table, each with its request.
    fn read_requests(&mut self, count: usize) -> Result<Vec<(Row, RecordRequest)>, Failure> {
        let Run { arguments, reader, as_of: time_column, .. } = &mut self.run;
        let mut requests = Vec::with_capacity(count);
        let spelling = reader.spelling(time_column.as_deref().unwrap_or_default());
        let units = reader.evidence(arguments.unit.as_deref().unwrap_or_default());
        for read in reader.read_rows(count)? {
            let row = read.to_object(reader.header());
            let cell = |column: &Option<String>| {
                row.get(column.as_ref()?).filter(|it| !it.is_null()).map(as_text)
            };
            let placed =
                |fault: Fault| vec![fault.at(tables::name_of(&arguments.data), read.line, 1)];
            let chronicle = self.chronicle.as_ref();
            let as_of = cell(time_column).map(|time| {
                match chronicle.map(|it| it.time_at(read.line, &time)) {
                    Some(Ok(at)) => Ok(at.to_string()),
                    Some(Err(reason)) if time.parse::<f64>().is_ok_and(f64::is_finite) => {
                        Err(reason)
                    }
                    _ => tables::plain_time(&time, &spelling),
                }
            });
            let is_replaced = chronicle.map(|it| it.is_replaced(read.line));
            self.replaced.extend(is_replaced);
            let of_time = |reason| {
                Fault::new(Code::InvalidValue, time_column.clone().unwrap_or_default(), reason)
            };
            let request = RecordRequest {
                input: self.fields.input(&row).map_err(placed)?,
                unit: cell(&arguments.unit).and_then(|unit| units.key(&unit).map(str::to_owned)),
                as_of: as_of.transpose().map_err(of_time).map_err(placed)?,
                test: arguments.test || is_replaced == Some(true),
            };
            self.columns.add(&row);
            requests.push((row, request));
        }
        Ok(requests)
    }

    /// Takes the decision of the oldest open request.
    pub fn take(&mut self, decided: &DecisionResult) -> Result<(), Failure> {
        let (position, row) = self.waiting.pop_front().unwrap_or_default();
        self.summary.add(decided);
        if let Some(label) = &self.run.arguments.label
            && self.replaced.get(position) != Some(&true)
        {
            self.measuring.add(row.get(label), decided);
        }
        let Some(file) = &mut self.file else { return Ok(()) };
        let (row, added): (Row, Added) = if file.is_json() {
            let result = match decided {
                Ok(decision) => ("decision".to_owned(), decision.json().clone()),
                Err(problem) => ("problem".to_owned(), problem.json().clone()),
            };
            (Map::new(), vec![("record".to_owned(), Json::Object(row)), result])
        } else {
            // Only a flow in shadow mode has a column for the last cell.
            let shadow_outcome =
                decided.as_ref().ok().and_then(|decision| decision.shadow_outcome.clone());
            let cells = cells(decided).into_iter().chain([Json::from(shadow_outcome)]);
            (row, self.run.added.iter().cloned().zip(cells).collect())
        };
        match &mut self.results {
            Some(results) => Ok(results.push(position, &(row, added))?),
            None => file.write(row, added.into_iter()),
        }
    }

    pub fn finish(mut self) -> Result<Summary, Failure> {
        if let Some((results, file)) = self.results.as_mut().zip(self.file.as_mut()) {
            while let Some((_, (row, added))) = results.pop::<(Row, Added)>()? {
                file.write(row, added.into_iter())?;
            }
        }
        let Run { arguments, output, .. } = self.run;
        drop(self.meter);
        self.file.map_or(Ok(()), OutFile::finish)?;
        self.columns.note(output);
        let measures = arguments.label.is_some().then(|| self.measuring.finish()).transpose()?;
        measures.iter().flat_map(|measures| &measures.notes).for_each(|note| output.warn(note));
        Ok(Summary { measures, columns: self.columns.report(), ..self.summary })
    }
}
