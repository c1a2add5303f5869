//! Assignment by experiment objects: purity, stability, exclusion and independence.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet};

use proptest::prelude::*;
use serde_json::{Map, Value as Json, json};
use verdict_config::definition::{ExperimentDefinition, hash_unit};
use verdict_config::flags::{
    Enrolment, EvaluationContext, FlagSet, FlagSource, FlagSources, FlagUpdate, Percent, murmur3,
};
use verdict_config::kinds::Kind;
use verdict_config::{Faults, TimestampMs};

use super::{codes_and_paths, compile, context};

const AT: TimestampMs = TimestampMs(0);

fn merged(mut base: Json, keys: Json) -> Json {
    base.as_object_mut().unwrap().extend(keys.as_object().unwrap().clone());
    base
}

fn experiment(key: &str, keys: Json) -> ExperimentDefinition {
    let base = json!({"experiment": key, "state": "running", "arms": [
        {"name": "a", "weight": 50, "variant": "a"}, {"name": "b", "weight": 50, "variant": "b"}]});
    ExperimentDefinition::parse(key, &merged(base, keys)).unwrap()
}

fn flag(keys: Json) -> Json {
    let base = json!({"state": "ENABLED", "variants": {"a": 1, "b": 2, "off": 0},
        "defaultVariant": "off", "experiment": "e"});
    merged(base, keys)
}

fn in_country(country: &str) -> Json {
    json!({"==": [{"var": "country"}, country]})
}

/// Compiles experiments with the flag `f` and the segment `home`.
fn try_set(flag: &Json, experiments: &[&ExperimentDefinition]) -> Result<FlagSet, Faults> {
    FlagSet::compile(&FlagSources {
        flags: BTreeMap::from([("f", flag)]),
        segments: BTreeMap::from([("home", &in_country("NL"))]),
        experiments: experiments.iter().map(|found| found.assignment_plan()).collect(),
        ..FlagSources::default()
    })
}

fn set_of(experiments: &[&ExperimentDefinition]) -> FlagSet {
    try_set(&flag(json!({"experiment": experiments[0].experiment})), experiments).unwrap()
}

/// Changes the experiment `e`, or else the segment `home` to Belgium.
fn update(set: &FlagSet, experiment: Option<&ExperimentDefinition>) -> FlagSet {
    let body = |source, _: &str| {
        Some(Cow::Owned(if source == FlagSource::Flag {
            flag(json!({}))
        } else {
            in_country("BE")
        }))
    };
    let experiments = experiment.iter().map(|found| ("e", Some(found.assignment_plan()))).collect();
    let segments = experiment.is_none().then_some("home").into_iter().collect();
    let (flags, files) = (BTreeSet::new(), BTreeSet::new());
    set.update(&FlagUpdate { flags, segments, files, experiments, body: &body }).unwrap()
}

fn enrol(set: &FlagSet, key: &str, unit: &str) -> Option<Enrolment> {
    set.assign(key, &EvaluationContext::new(Some(unit), &Map::new()), AT)?.enrolment
}

fn percent(positions: u32) -> Percent {
    Percent::new(f64::from(positions) / 1_000.0).unwrap()
}

#[test]
fn a_converted_experiment_keeps_the_arms_of_100_000_units() {
    let inline = json!({"key": "e", "salt": "pepper", "share": 61.803, "arms": [
        {"variant": "a", "weight": 3, "arm": "control"}, {"variant": "b", "weight": 4}]});
    let before = compile(json!({"f": flag(json!({"experiment": inline}))}));
    let object = ExperimentDefinition::from_inline(&serde_json::from_value(inline).unwrap());
    let (after, attributes) = (set_of(&[&object]), Map::new());
    for unit in (0..100_000).map(|number| format!("user-{number}")) {
        // The formula of older programs.
        let hash = |purpose| u64::from(murmur3(format!("pepper/{purpose}/{unit}").as_bytes()));
        let expected = match ((hash("share") * 100_000) >> 32, (hash("arm") * 7) >> 32) {
            (61_803.., _) => (Some("off"), None),
            (_, 0..3) => (Some("a"), Some("control")),
            _ => (Some("b"), Some("b")),
        };
        for set in [&before, &after] {
            let found = set.evaluate("f", &EvaluationContext::new(Some(&unit), &attributes), AT);
            assert_eq!((found.variant, found.assignment.map(|found| &**found.arm)), expected);
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    /// One node follows every change, and another one starts at each revision.
    #[test]
    fn nodes_agree_and_no_change_of_allocation_or_weights_moves_a_unit(
        salt in "[a-z/]{1,9}",
        units in prop::collection::vec("\\PC{1,12}", 40),
        changes in prop::collection::vec((0..=100_000_u32, 0..=100_u32), 1..8),
    ) {
        let mut object = experiment("e", json!({"salt": salt}));
        let mut follower = set_of(&[&object]);
        let mut first: BTreeMap<&str, Enrolment> = BTreeMap::new();
        for (allocation, weight) in changes {
            (object.arms[0].weight, object.arms[1].weight) = (weight, 100 - weight);
            object.allocation = percent(allocation);
            let offline = set_of(&[&object]);
            object.open_allocation();
            follower = update(&follower, Some(&object));
            let restarted = set_of(&[&object]);
            prop_assert_eq!(follower.content_hash(), restarted.content_hash());
            for unit in &units {
                let by_flag = follower.evaluate("f", &context(json!({"targetingKey": unit})), AT);
                let now = by_flag.assignment.and_then(|found| found.enrolment);
                prop_assert_eq!([now; 2], [&restarted, &offline].map(|set| enrol(set, "e", unit)));
                let Some(known) = first.get(&**unit).copied().or(now) else { continue };
                first.insert(unit, known);
                prop_assert_eq!(now, (known.position < allocation).then_some(known));
                prop_assert_eq!(object.arm_at(known.position, known.draw), Some(known.arm.into()));
            }
        }
    }

    #[test]
    fn a_layer_gives_each_unit_to_one_experiment_and_a_holdout_to_none(
        cut in 1..100_000_u32,
        share in 1..100_000_u32,
        units in prop::collection::vec("\\PC{1,12}", 100),
    ) {
        let in_range = |key, from, until| experiment(key, json!({
            "layer": {"name": "checkout", "from": percent(from), "until": percent(until)},
            "holdouts": [{"name": "year", "share": percent(share)}]}));
        let set = set_of(&[&in_range("low", 0, cut), &in_range("high", cut, 100_000)]);
        for unit in units {
            let hash = u64::from(murmur3(format!("year/holdout/{unit}").as_bytes()));
            let is_eligible = (hash * 100_000) >> 32 >= u64::from(share);
            let count = ["low", "high"].iter().filter_map(|key| enrol(&set, key, &unit)).count();
            prop_assert_eq!(count, usize::from(is_eligible));
        }
    }
}

/// Returns Pearson's statistic of two columns against the uniform distribution. A column has the
/// class of each unit, and the number of classes.
fn chi_square(left: &(Vec<u32>, u32), right: &(Vec<u32>, u32)) -> f64 {
    let mut cells = vec![0.0; (left.1 * right.1) as usize];
    for (row, column) in left.0.iter().zip(&right.0) {
        cells[(row * right.1 + column) as usize] += 1.0;
    }
    let expected = cells.iter().sum::<f64>() / f64::from(left.1 * right.1);
    cells.iter().map(|count| (count - expected).powi(2) / expected).sum()
}

#[test]
fn arms_allocations_layers_and_holdouts_are_independent_under_similar_names() {
    for prefix in ["", "customer-0000"] {
        let units: Vec<String> = (0..40_000).map(|number| format!("{prefix}{number}")).collect();
        let mut columns = Vec::new();
        for name in ["exp1", "exp2", "exp3", "exp11"] {
            let layer = experiment("l", json!({"layer": {"name": name, "from": 0, "until": 50}}));
            let holdout = experiment("h", json!({"holdouts": [{"name": name, "share": 50}]}));
            let set = set_of(&[&experiment(name, json!({})), &layer, &holdout]);
            let all: Vec<_> = units.iter().map(|unit| enrol(&set, name, unit).unwrap()).collect();
            columns.push((all.iter().map(|found| found.draw >> 29).collect(), 8));
            columns.push((all.iter().map(|found| found.position / 12_500).collect(), 8));
            for key in ["l", "h"] {
                let admitted = units.iter().map(|unit| u32::from(enrol(&set, key, unit).is_some()));
                columns.push((admitted.collect(), 2));
            }
        }
        // scipy.stats.chi2.isf(0.01 / 240, cells - 1): Bonferroni's bound for all pairs.
        let limits = BTreeMap::from([(4, 22.93), (16, 46.66), (64, 117.09)]);
        for (position, left) in columns.iter().enumerate() {
            for (other, right) in columns[..position].iter().enumerate() {
                let found = chi_square(left, right);
                assert!(found < limits[&(left.1 * right.1)], "{position} and {other}: {found}");
            }
        }
    }
}

#[test]
fn the_smallest_share_admits_one_position() {
    let set = set_of(&[&experiment("e", json!({"allocation": 0.001}))]);
    // By scikit-learn's murmurhash3_32, these units have the positions 0 and 1.
    assert_eq!(enrol(&set, "e", "u271348").map(|found| found.position), Some(0));
    assert_eq!(enrol(&set, "e", "u22184"), None);
}

#[test]
fn a_tester_gets_the_forced_arm_only_while_the_experiment_runs() {
    let keys = json!({"allocation": 0, "targeting": in_country("NL"),
        "holdouts": [{"name": "most", "share": 99.999}],
        "forced": [{"unit_hash": hex::encode(hash_unit("e", "e", "tester")), "arm": "b"}]});
    for state in ["draft", "running", "paused", "stopped", "shipped", "archived"] {
        let set = set_of(&[&experiment("e", merged(json!({"state": state}), keys.clone()))]);
        let runs = state == "running";
        let found = enrol(&set, "e", "tester").map(|found| (found.arm, found.forced));
        assert_eq!((found, enrol(&set, "e", "other")), (runs.then_some((1, true)), None));
        let reach: Vec<bool> = set.variant_reach("f").iter().map(|found| found.reachable).collect();
        assert_eq!(reach, [false, runs, true], "{state}");
    }
}

#[test]
fn conditions_follow_a_change_of_a_shared_segment() {
    let keys = json!({"targeting": {"$ref": "home"},
        "segments": {"nl": in_country("NL"), "be": in_country("BE"), "home": {"$ref": "home"}}});
    let before = set_of(&[&experiment("e", keys)]);
    let segments = |set: &FlagSet| {
        ["NL", "BE"].map(|country| {
            let context = context(json!({"targetingKey": "u", "country": country}));
            Some(set.evaluate("f", &context, AT).assignment?.enrolment?.segments)
        })
    };
    assert_eq!(segments(&before), [Some(0b101), None]);
    assert_eq!(segments(&update(&before, None)), [None, Some(0b110)]);
}

#[test]
fn the_hash_behind_etags_follows_the_assignment() {
    let before = set_of(&[&experiment("e", json!({}))]);
    for (keys, moves) in [
        (json!({"description": "new", "metrics": ["paid"]}), false),
        (json!({"allocation": 50}), true),
        (json!({"state": "paused"}), true),
        (json!({"until": "2030-01-01T00:00:00Z"}), true),
    ] {
        let after = update(&before, Some(&experiment("e", keys.clone())));
        assert_eq!(after.content_hash() != before.content_hash(), moves, "{keys}");
        assert_eq!(after.reads_time(), keys.get("until").is_some());
    }
}

#[test]
fn a_flag_needs_the_variants_of_its_running_experiment() {
    let lacking = flag(json!({"variants": {"a": 1, "off": 0}}));
    let in_state = |state| try_set(&lacking, &[&experiment("e", json!({"state": state}))]);
    assert_eq!(codes_and_paths(&in_state("running").unwrap_err()), ["VD0303 flag/f.experiment"]);
    assert_eq!(in_state("draft").unwrap().warnings().len(), 1);
    assert_eq!(in_state("stopped").unwrap().warnings(), []);
    assert!(try_set(&lacking, &[]).unwrap_err()[0].message.contains("no valid experiment e"));
}

#[test]
fn an_arm_without_a_variant_is_exposed_to_the_flag_as_it_is() {
    let arms = json!([{"name": "a", "weight": 100}, {"name": "b", "weight": 0, "variant": "b"}]);
    let set = set_of(&[&experiment("e", json!({"arms": arms}))]);
    let found = set.evaluate("f", &context(json!({"targetingKey": "u"})), AT);
    assert_eq!((found.variant, &**found.assignment.unwrap().arm), (Some("off"), "a"));
}
