//! The order of tests in a run.

use std::collections::BTreeMap;

use verdict_config::definition::{
    ChampionTest, SuiteDefinition, TableDefinition, TestCheck, TextChange,
};
use verdict_config::model::ModelRow;

use crate::check::{Check, Checks};
use crate::data::{Scored, read_rows};
use crate::result::table_hash;
use crate::scorer::{Scorer, Subject};
use crate::{behaviour, champion, folder, groups, quality};

/// The tables of a suite, by name.
pub type Tables = BTreeMap<String, TableDefinition>;

/// The model that the model under test would replace.
#[derive(Clone, Copy)]
pub enum Champion<'a> {
    /// This model.
    Model(&'a dyn Scorer),
    /// The model under test replaces none, so the comparison does not apply.
    Absent,
    /// The caller has not named one, so the comparison cannot run.
    Unknown,
}

struct Run<'a> {
    suite: &'a SuiteDefinition,
    tables: &'a Tables,
    model: Subject<'a>,
    champion: Champion<'a>,
    checks: Vec<TestCheck>,
}

/// Runs a suite. Each of its tests gives at least one check, also if it cannot run.
#[must_use]
pub fn run(
    suite: &SuiteDefinition,
    tables: &Tables,
    model: &dyn Scorer,
    champion: Champion<'_>,
) -> Vec<TestCheck> {
    let model = Subject { scorer: model, threshold: suite.threshold.unwrap_or(0.5) };
    let mut run = Run { suite, tables, model, champion, checks: Vec::new() };
    for (name, pin) in &suite.pins {
        if tables.get(name).is_none_or(|table| table_hash(table) != *pin) {
            let reason = "the table differs from its pin: review it, and push the suite again";
            run.add(&format!("pin.{name}"), Err(reason.into()));
        }
    }
    let table = run.table(suite.data.as_deref().unwrap_or_default());
    let rows = table.clone().and_then(|table| read_rows(model, table));
    match &rows {
        Ok(rows) => run.test_folder(rows),
        Err(reason) => {
            if suite.data.is_some() {
                run.add("data", Err(reason.clone()));
            }
            run.test_folder(&folder::typical_rows(model.manifest()));
        }
    }
    let label = suite.label.as_deref();
    run.test_data(&table.and_then(|table| Scored::new(model, table, rows.as_ref()?, label)));
    run.checks
}

impl<'a> Run<'a> {
    fn add(&mut self, test: &str, checks: Checks) {
        let checks = checks.unwrap_or_else(|reason| vec![Check::not_run("", &reason)]);
        self.checks.extend(checks.into_iter().map(|check| check.finish(test)));
    }

    fn table(&self, name: &str) -> Result<&'a TableDefinition, String> {
        self.tables.get(name).ok_or_else(|| format!("there is no table {name:?}"))
    }

    fn test_folder(&mut self, rows: &[ModelRow]) {
        let Self { suite, model, .. } = *self;
        self.add("files", Ok(folder::files(model, suite.bytes_max)));
        self.add("outputs", folder::outputs(model, rows));
        if suite.p99_ms_max.is_some() {
            let judge = |(rows, [time]): (usize, [f64; 1])| {
                vec![Check::measured("p99_ms", rows, time).at_most(suite.p99_ms_max)]
            };
            self.add("latency", folder::p99_ms([(model, rows)]).map(judge));
        }
        if !suite.golden.is_empty() {
            self.add("golden", behaviour::golden(model, &suite.golden));
        }
    }

    fn test_data(&mut self, data: &Result<Scored<'_>, String>) {
        let suite = self.suite;
        let on_data = |test: &dyn Fn(&Scored<'_>) -> Checks| test(data.as_ref()?);
        if suite.label.is_some() || suite.quality.is_some() {
            self.add("quality", on_data(&|data| quality::overall(data, suite.quality.as_ref())));
        }
        for test in &suite.slices {
            self.add(&format!("slice.{}", test.name), on_data(&|data| quality::slice(data, test)));
        }
        for test in &suite.invariance {
            let change = match test.change {
                TextChange::Typos => "typos",
                TextChange::Case => "case",
                TextChange::Names => "names",
            };
            let checks = on_data(&|data| behaviour::invariance(data, test));
            self.add(&format!("invariance.{}.{change}", test.column), checks);
        }
        for test in &suite.direction {
            let checks = on_data(&|data| behaviour::direction(data, test));
            self.add(&format!("direction.{}", test.column), checks);
        }
        for test in &suite.groups {
            let checks = on_data(&|data| groups::compare(data, self.table(&test.table)?, test));
            self.add(&format!("group.{}", test.column), checks);
        }
        if let Some(test) = &suite.champion {
            let checks = on_data(&|data| self.compare(data, test));
            self.add("champion", checks);
        }
    }

    fn compare(&self, data: &Scored<'_>, test: &ChampionTest) -> Checks {
        let model = match self.champion {
            Champion::Model(scorer) => Subject { scorer, ..self.model },
            Champion::Unknown => return Err("name the champion with --champion DIR".into()),
            Champion::Absent => {
                return Ok(vec![Check::measured("", 0, None).note("the model replaces no other")]);
            }
        };
        let blame = |error| format!("the champion: {error}");
        let rows = read_rows(model, data.table).map_err(blame)?;
        let label = self.suite.label.as_deref();
        let other = Scored::new(model, data.table, &rows, label).map_err(blame)?;
        let mut checks = champion::compare(data, &other, test)?;
        if test.p99_ratio_max.is_some() {
            let (rows, [new, old]) = folder::p99_ms([(self.model, data.rows), (model, &rows)])?;
            checks.push(Check::measured("p99_ratio", rows, new / old).at_most(test.p99_ratio_max));
        }
        Ok(checks)
    }
}
