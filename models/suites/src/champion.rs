//! The comparison with the champion. Each difference is challenger minus champion.

use verdict_config::definition::ChampionTest;
use verdict_stats::ranking::{Mass, Ranking};
use verdict_stats::testing::mcnemar;

use crate::check::{ALPHA, Check, Checks, require_rows};
use crate::data::Scored;
use crate::paired::{average_precision_gain, bootstrap, delong};

/// The true and the predicted classes of one model.
struct Classes<'a> {
    truth: &'a [u32],
    predicted: &'a [u32],
    count: usize,
}

impl<'a> Classes<'a> {
    fn new(data: &'a Scored<'_>) -> Result<Self, String> {
        Ok(Self { truth: data.truth.as_ref()?, predicted: &data.predicted, count: data.classes() })
    }

    /// Counts the rows that only this model gets right.
    fn count_wins(&self, other: &Self) -> u64 {
        let is_right = |model: &Self, row: usize| model.truth[row] == model.predicted[row];
        (0..self.truth.len()).filter(|row| is_right(self, *row) && !is_right(other, *row)).count()
            as u64
    }

    /// Returns accuracy and macro F1 of a sample. A confusion matrix for each sample would cost the
    /// square of the number of classes.
    fn measure(&self, weights: &[u32]) -> [f64; 2] {
        let (mut right, mut mentions) = (vec![0; self.count], vec![0; self.count]);
        for (row, weight) in weights.iter().enumerate() {
            let (truth, predicted) = (self.truth[row] as usize, self.predicted[row] as usize);
            mentions[truth] += weight;
            mentions[predicted] += weight;
            right[truth] += weight * u32::from(truth == predicted);
        }
        let present = || (0..self.count).filter(|class| mentions[*class] > 0);
        let f1 = present().map(|class| 2.0 * f64::from(right[class]) / f64::from(mentions[class]));
        let accuracy = f64::from(right.iter().sum::<u32>()) / weights.len() as f64;
        [accuracy, f1.sum::<f64>() / present().count() as f64]
    }
}

pub fn compare(challenger: &Scored<'_>, champion: &Scored<'_>, test: &ChampionTest) -> Checks {
    let (rows, alpha) = (challenger.rows.len(), test.alpha.unwrap_or(ALPHA));
    require_rows(rows, None)?;
    let judge = |measure: &str, value: f64, interval: [f64; 2], p_value: Option<f64>| {
        let check = Check::measured(measure, rows, value).interval(Some(interval)).p_value(p_value);
        let is_worse = p_value.map_or(interval[1] < 0.0, |p_value| value < 0.0 && p_value < alpha);
        match test.loss_max {
            Some(loss) => check.require(Some(interval[0] >= -loss), &format!("loss below {loss}")),
            None => check.require(Some(!is_worse), "no significant loss"),
        }
    };
    let (new, old) = (Classes::new(challenger)?, Classes::new(champion)?);
    let differences = |weights: &[u32]| {
        let (new, old) = (new.measure(weights), old.measure(weights));
        [new[0] - old[0], new[1] - old[1]]
    };
    let (values, intervals) = (differences(&vec![1; rows]), bootstrap(rows, alpha, differences));
    let (wins, losses) = (new.count_wins(&old), old.count_wins(&new));
    let p_value = mcnemar(losses, wins).ok().map(|test| test.p_value);
    let mut checks = vec![
        judge("accuracy", values[0], intervals[0], p_value)
            .note(&format!("McNemar, {wins} rows won and {losses} lost")),
        judge("macro_f1", values[1], intervals[1], None).note("paired bootstrap"),
    ];
    if let Ok(positives) = challenger.positives() {
        checks.push(match delong(&challenger.risks, &champion.risks, &positives) {
            _ if champion.positives().as_ref() != Ok(&positives) => {
                Check::not_run("auc", "the models have different positive labels")
            }
            Some(auc) => {
                judge("auc", auc.value, auc.interval(alpha), Some(auc.p_value())).note("DeLong")
            }
            None => Check::not_run("auc", "the test needs two rows of each label"),
        });
        let is_rare = Ranking::of_rows(&challenger.risks, &positives).total().is_rare();
        if is_rare && champion.positives().as_ref() == Ok(&positives) {
            let masses = Vec::from_iter(positives.iter().map(|it| Mass::row(*it, 1.0, 0.0)));
            let gain = average_precision_gain(&challenger.risks, &champion.risks, &masses);
            checks.extend(gain.map(|gain| {
                judge("average_precision", gain.value, gain.interval(alpha), Some(gain.p_value()))
                    .note("jackknife")
            }));
        }
    }
    let agreeing = new.predicted.iter().zip(old.predicted).filter(|(new, old)| {
        challenger.model.label(**new as usize) == champion.model.label(**old as usize)
    });
    let agreement = agreeing.count() as f64 / rows as f64;
    checks.push(Check::measured("agreement", rows, agreement).at_least(test.agreement_min));
    Ok(checks)
}
