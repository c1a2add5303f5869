//! The result of `verdict stats compare`, as JSON and as tables. Members that do not apply are null.

use serde::Serialize;
use verdict_stats::testing::{Chance, Test, Undefined};

use super::options::Method;
use crate::output::{HEAD, Output, as_text};

#[derive(Debug, Serialize)]
pub struct Report {
    pub control: String,
    pub method: Method,
    pub alpha: f64,
    pub arms: Vec<ArmReport>,
    pub comparisons: Vec<Comparison>,
    pub srm: TestReport,
    pub rows_skipped: u64,
    pub warnings: Vec<String>,
}

#[derive(Debug, Serialize)]
pub struct ArmReport {
    pub arm: String,
    pub n: u64,
    /// The mean, ratio or quantile without CUPED; for ranks, the median.
    pub value: Option<f64>,
    pub chance_to_be_best: Option<f64>,
}

/// One arm against the control.
#[derive(Debug, Default, Serialize)]
pub struct Comparison {
    pub arm: String,
    pub n_control: u64,
    pub n_arm: u64,
    pub estimate: Option<f64>,
    pub relative: Option<f64>,
    #[serde(flatten)]
    pub inference: Inference,
    pub adjusted: Option<Adjusted>,
    /// Welch's test of `relative`.
    pub lift: Option<Inference>,
    pub anytime: Option<Inference>,
    pub bayes: Option<Chance>,
    pub non_inferiority: Option<NonInferiority>,
    pub effect_size: Option<EffectSize>,
}

/// A test with its interval.
#[derive(Debug, Default, Serialize)]
pub struct Inference {
    pub standard_error: Option<f64>,
    #[serde(flatten)]
    pub test: TestReport,
    pub ci: Option<[f64; 2]>,
}

impl Inference {
    pub fn new(test: impl Into<TestReport>, interval: Result<[f64; 2], Undefined>) -> Self {
        let mut test = test.into();
        test.reason = test.reason.or(interval.err().map(|reason| format!("no interval: {reason}")));
        Self { standard_error: None, test, ci: interval.ok() }
    }
}

#[derive(Debug, Default, Serialize)]
pub struct TestReport {
    pub statistic: Option<f64>,
    pub p_value: Option<f64>,
    pub log10_p: Option<f64>,
    /// The reason for a number that is null or has underflowed.
    pub reason: Option<String>,
}

impl From<Result<Test, Undefined>> for TestReport {
    fn from(test: Result<Test, Undefined>) -> Self {
        match test {
            Ok(test) => Self {
                statistic: Some(test.statistic),
                p_value: Some(test.p_value),
                log10_p: Some(test.log10_p),
                reason: test.underflows().then(|| "the p-value is below 1e-300".to_owned()),
            },
            Err(reason) => Self { reason: Some(reason.to_string()), ..Self::default() },
        }
    }
}

impl TestReport {
    pub fn format_p(&self) -> String {
        format_p(self.p_value)
    }
}

/// The p-value and the simultaneous interval after the correction over the arms.
#[derive(Debug, Serialize)]
pub struct Adjusted {
    pub p_value: f64,
    pub ci: Option<[f64; 2]>,
}

#[derive(Debug, Serialize)]
pub struct NonInferiority {
    pub margin: f64,
    #[serde(flatten)]
    pub fixed: TestReport,
    pub anytime: TestReport,
}

#[derive(Debug, Serialize)]
pub struct EffectSize {
    pub name: &'static str,
    pub value: f64,
}

/// Formats a number with five significant digits, or with all digits before its point.
pub fn format_number(number: f64) -> String {
    let magnitude = if number == 0.0 { 0 } else { number.abs().log10().floor() as i32 };
    match magnitude {
        4..15 => format!("{number:.0}"),
        -4..4 => {
            let text = format!("{number:.*}", (4 - magnitude) as usize);
            text.trim_end_matches('0').trim_end_matches('.').to_owned()
        }
        _ => format!("{number:.4e}"),
    }
}

fn format_p(p: Option<f64>) -> String {
    if p.is_some_and(|p| p < 1e-300) { "below 1e-300".to_owned() } else { format_optional(p) }
}

fn format_optional(number: Option<f64>) -> String {
    as_text(&number.map(format_number))
}

impl Report {
    /// Prints the result in the format of the output, and the warnings on standard error.
    pub fn print(&self, output: &Output) {
        if output.is_json() {
            output.json(self);
        }
        let rows = self.arms.iter().map(|arm| {
            let chance = arm.chance_to_be_best.map(|chance| format!("{:.1} %", 100.0 * chance));
            vec![arm.arm.clone(), arm.n.to_string(), format_optional(arm.value), as_text(&chance)]
        });
        output.table(&["arm", "units", "value", "chance to be best"], rows.collect());
        for comparison in &self.comparisons {
            self.print_comparison(comparison, output);
        }
        self.warnings.iter().for_each(|warning| output.warn(warning));
    }

    fn print_comparison(&self, comparison: &Comparison, output: &Output) {
        let title = output.styled(HEAD, &format!("{} minus {}", comparison.arm, self.control));
        let mut summary = vec![format_optional(comparison.estimate)];
        summary.extend(comparison.relative.map(|lift| format!("lift {:+.2} %", 100.0 * lift)));
        if let Some(size) = &comparison.effect_size {
            summary.push(format!("{} {}", size.name, format_number(size.value)));
        }
        output.print(format!("\n{title}: {}", summary.join(", ")));

        let mut rows = Vec::new();
        let mut add_row = |name: &str, test: &TestReport, interval: Option<[f64; 2]>| {
            let interval = interval.map(|ends| ends.map(format_number).join(" to "));
            let result = match test.p_value {
                Some(p) if p < self.alpha => output.styled(HEAD, "significant"),
                Some(_) => "not significant".to_owned(),
                None => as_text(&test.reason),
            };
            rows.push(vec![name.to_owned(), as_text(&interval), test.format_p(), result]);
        };
        add_row(&as_text(&self.method), &comparison.inference.test, comparison.inference.ci);
        if let Some(adjusted) = comparison.adjusted.as_ref().filter(|_| self.arms.len() > 2) {
            let test = TestReport { p_value: Some(adjusted.p_value), ..TestReport::default() };
            add_row("adjusted for all arms", &test, adjusted.ci);
        }
        if let Some(anytime) = comparison.anytime.as_ref().filter(|_| self.method != Method::Msprt)
        {
            add_row("always valid", &anytime.test, anytime.ci);
        }
        if let Some(tests) = &comparison.non_inferiority {
            add_row("non-inferior, one-sided", &tests.fixed, None);
            add_row("non-inferior, always valid", &tests.anytime, None);
        }
        let interval = format!("{} % interval", format_number(100.0 * (1.0 - self.alpha)));
        output.table(&["test", &interval, "p", "result"], rows);
        if let Some(Chance { chance_to_win, expected_loss }) = comparison.bayes {
            let (percent, loss) = (100.0 * chance_to_win, format_number(expected_loss));
            output.print(format!("The chance to win is {percent:.1} %, the expected loss {loss}."));
        }
    }
}
