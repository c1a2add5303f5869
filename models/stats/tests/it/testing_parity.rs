//! Parity with scipy, statsmodels, mpmath and GrowthBook, on the cases of `scripts/fixtures/testing.py`.

use verdict_stats::testing::*;

type Values = Result<Vec<f64>, Undefined>;

#[test]
fn every_method_agrees_with_its_reference() {
    let mut failures = Vec::new();
    let cases = include_str!("../fixtures/testing.jsonl");
    assert!(cases.lines().count() > 90);
    for line in cases.lines() {
        let (method, rows, expected): (String, Vec<Vec<f64>>, Vec<f64>) =
            serde_json::from_str(line).unwrap();
        let (values, tolerance) = match method.as_str() {
            "beta" | "best_of" | "bounds" | "dunnett" => (integrated(&method, &rows), 1e-6),
            _ if method.starts_with("growthbook") => (growthbook(&method, &rows), 1e-9),
            _ => (exact(&method, &rows), 1e-9),
        };
        let values = values.unwrap_or_else(|reason| panic!("{line}: {reason}"));
        assert_eq!(values.len(), expected.len(), "{line}");
        for (value, expected) in values.iter().zip(expected) {
            if value.is_nan() || (value - expected).abs() > tolerance * expected.abs() {
                failures.push(format!("{method} {rows:?}: {value:e} is not {expected:e}"));
            }
        }
    }
    assert!(failures.is_empty(), "{failures:#?}");
}

fn rate(row: &[f64]) -> Proportion {
    Proportion { successes: row[0] as u64, units: row[1] as u64 }
}

fn exact(method: &str, rows: &[Vec<f64>]) -> Values {
    let first = &rows[0];
    let counts: Vec<Vec<u64>> =
        rows.iter().map(|row| row.iter().map(|&count| count as u64).collect()).collect();
    let standard = |value| Estimate { value, variance: 1.0, units: 2, freedom: first[1] };
    let members = |test: Test| vec![test.statistic, test.p_value];
    Ok(match method {
        "t" => vec![
            t_test(&standard(first[0]))?.p_value,
            t_interval(&standard(0.0), first[2])?[1],
            non_inferiority(&standard(-2.0 * first[0]), first[0])?.p_value,
        ],
        "log10_p" => {
            vec![z_test(&standard(first[0]))?.log10_p, t_test(&standard(first[0]))?.log10_p]
        }
        "rates" => {
            let (control, arm) = (rate(first), rate(&rows[1]));
            let mut values = members(two_proportion_z(control, arm)?);
            values.extend(newcombe_interval(control, arm, 0.05)?);
            values.extend([wilson_interval(arm, 0.05)?[1], fisher_exact(control, arm)?.p_value]);
            values.push(mcnemar(control.successes, arm.successes)?.p_value);
            values.push(cohens_h(first[0] / first[1], rows[1][0] / rows[1][1])?);
            values
        }
        "chi_square" => members(chi_square(&counts)?),
        "sample_ratio" => members(sample_ratio(&counts[0], &rows[1])?),
        "ranks" => {
            let arm = Sample::new(rows[1].clone())?;
            let ranks = mann_whitney(&Sample::new(first.clone())?, &arm, 0.05)?;
            let effects = vec![ranks.shift, ranks.cliffs_delta, arm.quantile(0.9).unwrap()];
            [members(ranks.test?), effects].concat()
        }
        "adjust" => {
            use Correction::*;
            let methods = [Bonferroni, Sidak, Holm, Hochberg, Hommel, Bh, By];
            methods.map(|method| method.adjust(first).unwrap()).concat()
        }
        "power" => {
            let (effect, alpha, power, mut values) = (first[0], first[1], first[2], Vec::new());
            for test in [PlannedTest::TwoSided { alpha }, PlannedTest::OneSided { alpha }] {
                let units = test.units_needed(effect, 4.0, power)?;
                values.extend([units / 2.0, test.power(effect, 4.0 / units, units)?]);
                values.push(test.detectable_effect(4.0 / units, units, power)?);
            }
            values
        }
        _ => panic!("unknown method {method}"),
    })
}

fn integrated(method: &str, rows: &[Vec<f64>]) -> Values {
    let (first, second) = (&rows[0], &rows[1]);
    let members = |chance: Chance| vec![chance.chance_to_win, chance.expected_loss];
    Ok(match method {
        "beta" => {
            members(beta_chance(Beta::posterior(rate(first))?, Beta::posterior(rate(second))?)?)
        }
        "best_of" => {
            let arms = first.iter().zip(second).map(|(&value, deviation)| Estimate {
                value,
                variance: deviation * deviation,
                units: 2,
                freedom: 1.0,
            });
            best_of(&arms.collect::<Vec<_>>())?.into_iter().flat_map(members).collect()
        }
        "bounds" => {
            let sides = if second[1] == 1.0 { Sides::One } else { Sides::Two };
            let bounds = |spending| sequential_bounds(first, second[0], spending, sides);
            [bounds(Spending::Obf)?, bounds(Spending::Pocock)?].concat()
        }
        _ => {
            let dunnett = Dunnett::new(first[0], &first[1..], second[0])?;
            let p_value = dunnett.p_value(second[1]);
            vec![p_value, dunnett.critical_value(p_value)?]
        }
    })
}

fn growthbook(method: &str, rows: &[Vec<f64>]) -> Values {
    let paired = |row: &[f64]| {
        let [y, x] = [1, 3].map(|at| Moments::from_sums(row[0] as u64, row[at], row[at + 1]));
        PairedMoments::from_sums(y, x, row[5])
    };
    let estimate = |row: &[f64]| match method {
        "growthbook_rate" => Estimate::proportion(rate(row)),
        "growthbook_mean" => Estimate::mean(&paired(row).y),
        "growthbook_ratio" => Estimate::ratio(&paired(row)),
        _ => {
            let mut all_arms = paired(&rows[0]);
            all_arms.merge(&paired(&rows[1]));
            Estimate::cuped(&paired(row), &all_arms)
        }
    };
    let (control, arm) = (estimate(&rows[0])?, estimate(&rows[1])?);
    let mut effects = vec![difference(&control, &arm)];
    if method != "growthbook_cuped" {
        effects.push(relative_lift(&control, &arm)?);
    }
    let (mixture, mut values) = (AlwaysValid::new(0.05, DEFAULT_TUNING_UNITS)?, Vec::new());
    for effect in &effects {
        values.push(t_test(effect)?.p_value);
        values.extend(t_interval(effect, 0.05)?);
        values.push(mixture.test(effect)?.p_value);
        values.extend(mixture.interval(effect)?);
        let chance = normal_chance(&normal_posterior(effect, 0.01, 0.3)?)?;
        values.extend([chance.chance_to_win, chance.expected_loss]);
    }
    Ok(values)
}
