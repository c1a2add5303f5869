//! One run of `decide`. Only the rows of one batch are in memory.

use std::collections::VecDeque;

use serde_json::{Map, Value as Json};
use verdict_cli::Failure;
use verdict_cli::output::{Output, as_text};
use verdict_cli::tables::{self, FieldReader, Meter, OutFile, Purpose, is_export};
use verdict_config::definition::FlowDefinition;
use verdict_config::{Code, Fault};
use verdict_tables::TableReader;

use super::columns::{self, ColumnUse};
use super::export::Export;
use super::measure::Measuring;
use super::{COLUMNS, DecideArgs, DecisionResult, RecordRequest, Summary, cells};

/// A table whose flow is not known yet.
pub struct Run<'a> {
    pub arguments: &'a DecideArgs,
    pub output: &'a Output,
    reader: TableReader,
    columns: Vec<String>,
    added: [String; COLUMNS.len()],
    /// The column with the reference time.
    as_of: Option<String>,
}

/// A run that hands out requests, and takes their decisions in the same order.
pub struct Started<'a> {
    run: Run<'a>,
    fields: FieldReader,
    export: Option<Export>,
    columns: ColumnUse,
    waiting: VecDeque<Map<String, Json>>,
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
        let added = tables::added_columns(&columns, COLUMNS)?;
        Ok(Self { arguments, output, reader, columns, added, as_of })
    }

    pub fn start(mut self, flow: &FlowDefinition) -> Result<Started<'a>, Failure> {
        let DecideArgs { out, format, positive, .. } = self.arguments;
        let export =
            is_export(&self.columns).then(|| Export::read(&mut self.reader, flow, self.output));
        let export = export.transpose()?;
        let names = export.as_ref().map_or(&self.columns, |export| &export.names);
        let columns = ColumnUse::check(
            flow,
            self.arguments,
            self.as_of.as_deref(),
            names,
            self.reader.rows(),
        )?;
        let create = |out| format.create(out, [&self.columns[..], &self.added].concat());
        Ok(Started {
            fields: tables::field_reader(flow, &self.reader, self.output),
            export,
            columns,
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
        })
    }
}

impl Started<'_> {
    /// Returns whether the rows have their own reference times.
    pub const fn has_times(&self) -> bool {
        self.export.is_some() || self.run.as_of.is_some()
    }

    /// Returns the requests of the next rows, or `None` at the end.
    pub fn next_requests(&mut self, count: usize) -> Result<Option<Vec<RecordRequest>>, Failure> {
        let Run { arguments, reader, as_of: time_column, .. } = &mut self.run;
        self.meter.update(self.summary.n as u64, reader.rows(), "");
        let mut requests = Vec::with_capacity(count);
        if let Some(export) = &mut self.export {
            while requests.len() < count
                && let Some((row, request)) = export.next_request()?
            {
                requests.push(RecordRequest { test: request.test || arguments.test, ..request });
                self.waiting.push_back(row);
            }
            return Ok(Some(requests).filter(|requests| !requests.is_empty()));
        }
        let spelling = reader.spelling(time_column.as_deref().unwrap_or_default());
        for read in reader.read_rows(count)? {
            let row = read.to_object(reader.header());
            let cell = |column: &Option<String>| {
                row.get(column.as_ref()?).filter(|it| !it.is_null()).map(as_text)
            };
            let placed =
                |fault: Fault| vec![fault.at(tables::name_of(&arguments.data), read.line, 1)];
            let as_of = cell(time_column).map(|time| tables::plain_time(&time, &spelling));
            let of_time = |reason| {
                Fault::new(Code::InvalidValue, time_column.clone().unwrap_or_default(), reason)
            };
            requests.push(RecordRequest {
                input: self.fields.input(&row).map_err(placed)?,
                unit: cell(&arguments.unit),
                as_of: as_of.transpose().map_err(of_time).map_err(placed)?,
                test: arguments.test,
            });
            self.columns.add(&row);
            self.waiting.push_back(row);
        }
        Ok(Some(requests).filter(|requests| !requests.is_empty()))
    }

    /// Takes the decision of the oldest open request.
    pub fn take(&mut self, decided: &DecisionResult) -> Result<(), Failure> {
        let row = self.waiting.pop_front().unwrap_or_default();
        self.summary.add(decided);
        if let Some(label) = &self.run.arguments.label {
            self.measuring.add(row.get(label), decided);
        }
        let Some(file) = &mut self.file else { return Ok(()) };
        if !file.is_json() {
            return file.write(row, self.run.added.iter().cloned().zip(cells(decided)));
        }
        let result = match decided {
            Ok(decision) => ("decision".to_owned(), decision.json().clone()),
            Err(problem) => ("problem".to_owned(), problem.json().clone()),
        };
        file.write(Map::new(), [("record".to_owned(), Json::Object(row)), result].into_iter())
    }

    pub fn finish(self) -> Result<Summary, Failure> {
        let Run { arguments, output, .. } = self.run;
        drop(self.meter);
        self.file.map_or(Ok(()), OutFile::finish)?;
        self.columns.note(output);
        let measures = arguments.label.is_some().then(|| self.measuring.finish()).transpose()?;
        measures.iter().flat_map(|measures| &measures.notes).for_each(|note| output.warn(note));
        Ok(Summary { measures, columns: self.columns.report(), ..self.summary })
    }
}
