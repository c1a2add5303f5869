//! `verdict stats compare`: the family of all arms, with its correction and its checks.

use verdict_config::csv::quote_excerpt;
use verdict_stats::testing::{
    Correction, Dunnett, SAMPLE_RATIO_ALARM, Undefined, best_of, sample_ratio,
};

use super::comparison::{Analysis, Arm};
use super::input::{self, Data, list_names};
use super::options::{CompareArgs, Method};
use super::report::{Adjusted, ArmReport, Comparison, Report};
use super::{Failure, invalid_option};
use crate::output::Output;

pub fn run(arguments: &CompareArgs, output: &Output) -> Result<(), Failure> {
    arguments.check()?;
    let mut data = input::read(arguments, output)?;
    let mut warnings = Vec::from_iter(join_units(&mut data, arguments));
    let (control, weights) = (find_control(&data, arguments)?, weights_of(&data, arguments)?);
    let analysis = Analysis::new(&data, control, arguments);
    let counts: Vec<u64> = analysis.arms.iter().map(Arm::count).collect();
    let srm = match counts.len() {
        1 => Err(Undefined::EmptyArm),
        _ => sample_ratio(&counts, &weights),
    };

    if let count @ 1.. = data.covariates_missing {
        warnings.push(format!("rows without a covariate: {count}; it counts as 0, as on a node"));
    }
    if let Some(line) = data.first_skipped_line {
        let count = data.rows_skipped;
        warnings
            .push(format!("rows left out for an empty cell: {count}, the first in line {line}"));
    }
    if counts.len() == 1 {
        warnings.push("all units are in one arm, so there is nothing to compare".to_owned());
    }
    if srm.is_ok_and(|test| test.p_value < SAMPLE_RATIO_ALARM) {
        warnings.push(format!(
            "the units of the arms do not fit their weights (p below {SAMPLE_RATIO_ALARM}): check \
             the assignment, or give the planned --weights"
        ));
    }
    warnings.extend(analysis.others().filter(|arm| analysis.needs_guard(arm)).map(|arm| {
        format!(
            "few units or rare values can make the variance for {} too low: check it with --guard",
            quote_excerpt(arm.name)
        )
    }));
    let mut comparisons: Vec<_> = analysis.others().map(|arm| analysis.compare(arm)).collect();
    let corrected = match arguments.method() {
        Method::Dunnett => correct_by_dunnett(&analysis, &mut comparisons),
        _ => correct(&analysis, &mut comparisons),
    };
    warnings.extend(corrected.err().map(|reason| format!("there is no correction: {reason}")));
    let report = Report {
        control: analysis.control().name.to_owned(),
        method: arguments.method(),
        alpha: arguments.alpha,
        arms: describe_arms(&analysis),
        comparisons,
        srm: srm.into(),
        rows_skipped: data.rows_skipped,
        warnings,
    };
    report.print(output);
    Ok(())
}

/// Applies `--unit`, and returns a warning about repeated units.
fn join_units(data: &mut Data, arguments: &CompareArgs) -> Option<String> {
    if arguments.unit.is_none() {
        return data.row_units.describe_repeats();
    }
    let mixed = data.row_units.join(&mut data.arms, arguments.kind);
    (mixed > 0).then(|| format!("units in several arms: {mixed}; each counts in its first arm"))
}

fn find_control(data: &Data, arguments: &CompareArgs) -> Result<usize, Failure> {
    let mut names = data.arms.keys().map(String::as_str);
    let Some(control) = &arguments.control else {
        return Ok(names.position(|name| name.eq_ignore_ascii_case("control")).unwrap_or(0));
    };
    names.clone().position(|name| name == control).ok_or_else(|| {
        let (control, arms) = (quote_excerpt(control), list_names(names));
        invalid_option("--control", format!("no row has the arm {control}: choose one of {arms}"))
    })
}

fn weights_of(data: &Data, arguments: &CompareArgs) -> Result<Vec<f64>, Failure> {
    let weight_of = |arm: &String| {
        let mut given = arguments.weights.iter().filter(|(name, _)| name == arm);
        match (given.next(), given.next()) {
            (Some((_, weight)), None) => Ok(*weight),
            _ if arguments.weights.is_empty() => Ok(1.0),
            _ => {
                Err(invalid_option("--weights", format!("give {} one weight", quote_excerpt(arm))))
            }
        }
    };
    data.arms.keys().map(weight_of).collect()
}

fn describe_arms(analysis: &Analysis) -> Vec<ArmReport> {
    // A prior of the difference says nothing about single arms.
    let arguments = analysis.arguments;
    let applies = arguments.method().has_variance() && arguments.prior_deviation.is_none();
    let posteriors =
        analysis.arms.iter().map(|arm| Ok(analysis.oriented(analysis.posterior(arm)?)));
    let chances = posteriors.collect::<Result<Vec<_>, _>>().and_then(|arms| best_of(&arms));
    let chances = chances.ok().filter(|chances| applies && chances.len() > 1);
    let arms = analysis.arms.iter().enumerate().map(|(index, arm)| ArmReport {
        arm: arm.name.to_owned(),
        n: arm.count(),
        value: arm.value,
        chance_to_be_best: chances.as_ref().map(|chances| chances[index].chance_to_win),
    });
    arms.collect()
}

fn correct(analysis: &Analysis, comparisons: &mut [Comparison]) -> Result<(), Undefined> {
    let correction = Correction::from(analysis.arguments.correction.unwrap_or_default());
    let alpha = correction.interval_alpha(analysis.arguments.alpha, comparisons.len());
    // A comparison without a test stays in the family, which was planned before the data.
    let p_values: Vec<f64> =
        comparisons.iter().map(|each| each.inference.test.p_value.unwrap_or(1.0)).collect();
    let adjusted = analysis.others().zip(correction.adjust(&p_values)?);
    for (comparison, (arm, p_value)) in comparisons.iter_mut().zip(adjusted) {
        if comparison.inference.test.p_value.is_some() {
            comparison.adjusted = Some(Adjusted { p_value, ci: analysis.infer(arm, alpha)?.ci });
        }
    }
    Ok(())
}

fn correct_by_dunnett(
    analysis: &Analysis,
    comparisons: &mut [Comparison],
) -> Result<(), Undefined> {
    let effects = analysis.others().map(|arm| analysis.pooled_effect(arm, &analysis.arms));
    let effects = effects.collect::<Result<Vec<_>, _>>()?;
    let freedom = effects.first().ok_or(Undefined::EmptyArm)?.freedom;
    let variance_of = |arm: &Arm| 1.0 / arm.count() as f64;
    let variances: Vec<f64> = analysis.others().map(variance_of).collect();
    let dunnett = Dunnett::new(variance_of(analysis.control()), &variances, freedom)?;
    let critical = dunnett.critical_value(analysis.arguments.alpha)?;
    for (comparison, effect) in comparisons.iter_mut().zip(effects) {
        let (statistic, ci) =
            (comparison.inference.test.statistic, Some(effect.interval(critical)));
        comparison.adjusted = statistic.map(|t| Adjusted { p_value: dunnett.p_value(t), ci });
    }
    Ok(())
}
