//! The chart and the page.

use verdict_experiments::report::{html, svg, tables};
use verdict_stats::random::SeededRandom;

use super::simulation::binomial;
use super::*;

fn example() -> ExperimentResult {
    let members = json!({
        "description": "A checkout with fewer steps.",
        "guardrails": [{ "metric": "fraud", "margin": 0.005 }],
        "segments": { "new": true },
        "analysis": { "units": 60_000, "effect": 0.01 },
    });
    let (mut run, mut random) = (Run::new(merged(arms(3), &members)), SeededRandom::new(1, 0));
    for hour in 0..80 {
        for (arm, rate) in [(0, 0.1), (1, 0.12), (2, 0.098)] {
            let ones = [rate, 0.01].map(|rate| binomial(&mut random, 200, rate));
            run.add(cell(0, arm), 200, &ones);
            if hour % 4 == 0 {
                run.add(CellKey { segment: Some(0), ..cell(0, arm) }, 200, &ones);
            }
        }
        run.checkpoint();
    }
    run.result()
}

#[test]
fn the_page_has_the_chart_loads_nothing_and_escapes_all_names() {
    let result = example();
    let (page, chart) = (html(&result), svg(&result));
    assert!(page.contains(&chart) && page.contains("Ship arm1"));
    assert_eq!(chart.matches("<polygon").count(), 2);
    for outside in ["<script", "src=", "href=", "url(", "@import"] {
        assert!(!page.contains(outside), "{outside}");
    }
    let mut hostile = json!(result).to_string();
    for name in ["checkout", "arm1", "paid", "fraud", "new"] {
        hostile = hostile.replace(name, r#"\"><script>\u202e\u0000"#);
    }
    let hostile = html(&serde_json::from_str(&hostile).unwrap());
    assert_eq!(hostile.matches(['<', '>', '"']).count(), page.matches(['<', '>', '"']).count());
    assert!(!hostile.contains(['\u{202e}', '\0']));
}

#[test]
fn the_page_bounds_tiny_losses_and_explains_numbers_that_move() {
    let mut run = Run::new(json!({ "analysis": { "baseline": 0.1, "effect": 0.02 } }));
    assert!(!html(&run.result()).contains("observed variance"));
    let page = html(&run.both(5_000, &[500], &[700]).result());
    assert!(page.contains("needed at the observed variance") && !page.contains("dilute"));
    assert!(page.contains(";0.01 pp"), "{page}");
    run.design.experiment.stopped_at = Some(run.now);
    run.checkpoint();
    assert!(html(&run.both(1, &[1], &[1]).result()).contains("dilute"));
}

#[test]
fn a_loss_within_the_margin_is_left_of_zero_and_not_green() {
    let mut run = Run::new(json!({ "guardrails": [{ "metric": "kept", "margin": 0.05 }] }));
    let result = run.both(50_000, &[5_000, 45_000], &[7_000, 43_900]).result();
    run.advises(Action::Ship, "passes");
    let tables::Cell::Bar(bar, tone) = &tables::tables(&result)[0].rows[1][5] else { panic!() };
    assert!(0.0 < bar.low && bar.high < 0.5, "{bar:?}");
    assert_eq!((bar.margin, *tone), (Some(0.0), tables::Tone::Plain));
    let has_interval = |table: &&tables::Table| table.head.contains(&"interval");
    assert_eq!(tables::tables(&result).iter().filter(has_interval).count(), 1);
    assert!(bar.axis[0].starts_with("-5") && html(&result).contains(&bar.axis[1]), "{bar:?}");
}
