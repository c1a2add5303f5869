//! The finding that shows where a node's processor time goes in the background.

use std::collections::BTreeMap;

use super::Report;

/// The duties that the table names. The JSON has all.
const DUTIES_NAMED: usize = 5;

pub(super) fn show_cpu_time(seconds: &BTreeMap<String, f64>, report: &mut Report) {
    report.pass("processor", &describe(seconds));
    report.duty_cpu_seconds.clone_from(seconds);
}

fn describe(seconds: &BTreeMap<String, f64>) -> String {
    let mut duties: Vec<(&String, &f64)> = seconds.iter().collect();
    duties.sort_by(|left, right| right.1.total_cmp(left.1));

    let dearest = duties.iter().take(DUTIES_NAMED);
    let dearest: Vec<String> = dearest.map(|(duty, used)| format!("{duty} {used:.2} s")).collect();
    let total: f64 = seconds.values().sum();

    format!("duties have used {total:.2} s since the start: {}", dearest.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_dearest_duties_come_first() {
        let seconds = (1..=6).map(|number| (format!("d{number}"), f64::from(number))).collect();

        assert_eq!(
            describe(&seconds),
            "duties have used 21.00 s since the start: \
             d6 6.00 s, d5 5.00 s, d4 4.00 s, d3 3.00 s, d2 2.00 s"
        );
    }
}
