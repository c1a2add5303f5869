//! `verdict stats`: the statistics of experiments on files and numbers, without a node.

use clap::{Args, Subcommand};
use serde_json::json;
use verdict_config::{Code, Fault};
use verdict_stats::testing::{
    Correction, LOOKS_MAX, SAMPLE_RATIO_ALARM, Sides, Spending, Undefined, equal_fractions,
    normal_tail, sample_ratio, sequential_bounds,
};

use super::{CommandResult, EXIT_OK, Failure};
use crate::output::{BAD, GOOD, Output};
use options::{
    CorrectionName, SpendingName, parse_level, parse_non_negative, parse_positive,
    parse_probability,
};
use report::{TestReport, format_number};

mod compare;
mod comparison;
mod input;
mod options;
mod power;
mod report;
mod units;

/// The most p-values of one family. Hommel's method takes the square of this in steps.
const P_VALUES_MAX: usize = 20_000;

/// The commands below `verdict stats`.
#[derive(Debug, Subcommand)]
pub enum StatsCommand {
    /// Compare each arm with the control, from a table with one row for each customer (unit).
    #[command(
        after_help = "Example: verdict stats compare --data units.csv --arm arm --metric paid --kind binary"
    )]
    Compare(Box<options::CompareArgs>),
    /// Compute the sample size that a test needs, its power, or the effect that it can detect.
    #[command(
        after_help = "Example: verdict stats power --kind binary --baseline 0.1 --effect 0.01"
    )]
    Power(power::PowerArgs),
    /// Test whether the units of the arms fit their weights (sample-ratio mismatch).
    #[command(after_help = "Example: verdict stats srm --counts 10000,10500 --weights 1,1")]
    Srm(SrmArgs),
    /// Adjust p-values for multiple comparisons.
    #[command(after_help = "Example: verdict stats adjust --method holm --p 0.01,0.02,0.04")]
    Adjust(AdjustArgs),
    /// Compute the z boundaries of a group sequential test with planned interim analyses.
    #[command(
        after_help = "Example: verdict stats sequential --looks 5 --alpha 0.05 --spending obf"
    )]
    Sequential(SequentialArgs),
}

/// The arguments of `verdict stats srm`.
#[derive(Debug, Args)]
pub struct SrmArgs {
    /// The units of each arm.
    #[arg(long, required = true, value_delimiter = ',', value_name = "N,N")]
    #[arg(allow_hyphen_values = true)]
    counts: Vec<u64>,
    /// The planned weight of each arm, in any scale [default: equal].
    #[arg(long, value_delimiter = ',', value_name = "W,W", value_parser = parse_non_negative)]
    weights: Option<Vec<f64>>,
}

/// The arguments of `verdict stats adjust`.
#[derive(Debug, Args)]
pub struct AdjustArgs {
    /// The correction. `bh` and `by` bound the false discovery rate.
    #[arg(long, value_enum, default_value_t)]
    method: CorrectionName,
    /// The p-values of the family.
    #[arg(long, required = true, value_delimiter = ',', value_name = "P,P", value_parser = parse_probability)]
    #[arg(allow_hyphen_values = true)]
    p: Vec<f64>,
}

/// The arguments of `verdict stats sequential`.
#[derive(Debug, Args)]
pub struct SequentialArgs {
    /// The number of equally spaced looks.
    #[arg(long, default_value_t = 5, value_name = "K")]
    looks: usize,
    /// The share of the planned units at each look, in place of --looks.
    #[arg(long, value_delimiter = ',', value_name = "T,T", value_parser = parse_positive)]
    #[arg(conflicts_with = "looks")]
    fractions: Option<Vec<f64>>,
    /// The rate of false positives over all looks and both sides: 0.05 is 0.025 a side.
    #[arg(long, default_value_t = 0.05, value_parser = parse_level)]
    alpha: f64,
    /// The spending function: the O'Brien-Fleming type or the Pocock type.
    #[arg(long, value_enum, default_value_t)]
    spending: SpendingName,
    /// Spend all of alpha on the upper side.
    #[arg(long)]
    one_sided: bool,
}

/// Runs a command.
pub fn run(command: &StatsCommand, output: &Output) -> CommandResult {
    match command {
        StatsCommand::Compare(arguments) => compare::run(arguments, output),
        StatsCommand::Power(arguments) => power::run(arguments, output),
        StatsCommand::Srm(arguments) => srm(arguments, output),
        StatsCommand::Adjust(arguments) => adjust(arguments, output),
        StatsCommand::Sequential(arguments) => sequential(arguments, output),
    }?;
    Ok(EXIT_OK)
}

fn invalid_option(option: &str, message: impl Into<String>) -> Failure {
    Failure::Faults(vec![Fault::new(Code::InvalidValue, option, message)])
}

/// Refuses the options that would have no effect. A row has an option's name, whether it is given,
/// whether it applies, and the case in which it does.
fn refuse_unused(options: &[(&str, bool, bool, &str)]) -> Result<(), Failure> {
    let unused = options.iter().filter(|(_, is_given, applies, _)| *is_given && !applies);
    let faults: Vec<Fault> = unused
        .map(|(option, _, _, case)| {
            Fault::new(Code::InvalidValue, *option, format!("it applies only {case}: remove it"))
        })
        .collect();
    if faults.is_empty() { Ok(()) } else { Err(faults.into()) }
}

fn srm(arguments: &SrmArgs, output: &Output) -> Result<(), Failure> {
    let counts = &arguments.counts;
    if counts.len() < 2 {
        return Err(invalid_option("--counts", "give the units of at least two arms"));
    }
    let weights = arguments.weights.clone().unwrap_or_else(|| vec![1.0; counts.len()]);
    let test = sample_ratio(counts, &weights);
    if test == Err(Undefined::InvalidParameter) {
        let message = format!("give {} weights, at least two of them above 0", counts.len());
        return Err(invalid_option("--weights", message));
    }
    let arms = counts.iter().zip(&weights);
    let units_where = |has_weight: bool| {
        let chosen = arms.clone().filter(|(_, weight)| (**weight > 0.0) == has_weight);
        chosen.fold(0, |sum: u64, (count, _)| sum.saturating_add(*count))
    };
    let (units, unexpected) = (units_where(true), units_where(false));
    if unexpected > 0 {
        output.warn(format!(
            "arms of weight 0 have {unexpected} units, which the p-value leaves out"
        ));
    }
    let is_mismatch = unexpected > 0 || test.is_ok_and(|test| test.p_value < SAMPLE_RATIO_ALARM);
    let report = TestReport::from(test);
    if output.is_json() {
        let mut document = json!(report);
        document["mismatch"] = is_mismatch.into();
        document["units_without_weight"] = unexpected.into();
        output.json(&document);
    }
    let total: f64 = weights.iter().sum();
    let rows = arms.zip(1..).map(|((count, weight), arm): (_, u32)| {
        vec![arm.to_string(), count.to_string(), format!("{:.1}", weight / total * units as f64)]
    });
    output.table(&["arm", "units", "expected"], rows.collect());
    let p = report.format_p();
    output.print(match test {
        Err(reason) => format!("There is no test: {reason}."),
        Ok(_) if is_mismatch => {
            let head = output.styled(BAD, "The units do not fit the weights");
            format!("{head} (p {p}). Find the cause before you read any result.")
        }
        Ok(_) => format!("{} (p {p}).", output.styled(GOOD, "The units fit the weights")),
    });
    Ok(())
}

fn adjust(arguments: &AdjustArgs, output: &Output) -> Result<(), Failure> {
    if arguments.p.len() > P_VALUES_MAX {
        return Err(invalid_option("--p", format!("give at most {P_VALUES_MAX} p-values")));
    }
    let adjusted = Correction::from(arguments.method).adjust(&arguments.p);
    let adjusted = adjusted.map_err(|reason| invalid_option("--p", reason.to_string()))?;
    if output.is_json() {
        output.json(&json!({ "adjusted": adjusted }));
    }
    let pairs = arguments.p.iter().zip(adjusted);
    let rows = pairs.map(|(p, adjusted)| vec![format_number(*p), format_number(adjusted)]);
    output.table(&["p", "adjusted"], rows.collect());
    Ok(())
}

fn fractions_of(looks: usize) -> Result<Vec<f64>, Failure> {
    equal_fractions(looks)
        .map_err(|_| invalid_option("--looks", format!("plan 1 to {LOOKS_MAX} looks")))
}

fn sequential(arguments: &SequentialArgs, output: &Output) -> Result<(), Failure> {
    let fractions =
        arguments.fractions.clone().map_or_else(|| fractions_of(arguments.looks), Ok)?;
    let (alpha, spending) = (arguments.alpha, Spending::from(arguments.spending));
    let (sides, z) = if arguments.one_sided { (Sides::One, "z") } else { (Sides::Two, "|z|") };
    let bounds = sequential_bounds(&fractions, alpha, spending, sides).map_err(|_| {
        let message = format!("give at most {LOOKS_MAX} rising shares; only the last may reach 1");
        invalid_option("--fractions", message)
    })?;
    let factor = f64::from(sides as u8);
    let spent: Vec<f64> =
        fractions.iter().map(|share| factor * spending.spent(alpha / factor, *share)).collect();
    if output.is_json() {
        output.json(&json!({
            "bounds": bounds, "fractions": fractions, "alpha_spent": spent, "sides": sides as u8,
        }));
    }
    let rows = bounds.iter().enumerate().map(|(look, bound)| {
        let numbers = [fractions[look], *bound, factor * normal_tail(*bound), spent[look]];
        std::iter::once((look + 1).to_string()).chain(numbers.map(format_number)).collect()
    });
    output.table(&["look", "share of units", "bound", "nominal p", "alpha spent"], rows.collect());
    let side_alpha = format_number(alpha / factor);
    output.print(format!("Stop when {z} reaches the bound. Alpha is {side_alpha} a side."));
    Ok(())
}
