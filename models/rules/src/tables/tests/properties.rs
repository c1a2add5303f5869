//! Property tests of tables against naive evaluations.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use super::super::cell::{Cell, OrderedValue, Test};
use super::super::outputs;
use super::*;

/// Evaluates a cell in three-valued logic, without an index.
fn cell_value(
    cell: &Cell,
    value: Option<&Value>,
    field_type: FieldType,
    handled: bool,
) -> Option<bool> {
    let Cell::Tests { negated, tests } = cell else { return Some(true) };
    let Some(value) = value else {
        let says = tests.contains(&Test::Unknown);
        return if handled { Some(says && !negated) } else { None };
    };
    let any = tests.iter().any(|test| match (test, value) {
        (Test::Bool(wanted), Value::Bool(value)) => wanted == value,
        (Test::Text(wanted), Value::Text(value)) => wanted == value,
        (Test::Text(wanted), Value::Set(items)) => items.contains(wanted),
        (Test::Range(range), value) => {
            range.contains(&OrderedValue::of(value, field_type).unwrap())
        }
        _ => false,
    });
    Some(any != *negated)
}

/// Returns the effects of a set of matching rows, if no row is unknown.
fn decided(
    policy: HitPolicy,
    base: &Effect,
    table: &DecisionTable,
    rows: &[u32],
) -> Result<Vec<Effect>, ()> {
    let effect = |row: &u32| table.effect(*row).unwrap().clone();
    let by_priority = |rows: &[u32]| {
        let mut rows = rows.to_vec();
        rows.sort_by(|one, other| {
            let (left, right) = (effect(one), effect(other));
            right
                .outcome
                .cmp(&left.outcome)
                .then(right.points.unwrap_or(0).cmp(&left.points.unwrap_or(0)))
                .then(one.cmp(other))
        });
        rows
    };
    let points =
        |rows: &[u32]| rows.iter().filter_map(|row| effect(row).points).collect::<Vec<_>>();
    let joined = |total: Option<i32>| {
        let effects: Vec<Effect> = rows.iter().map(effect).collect();
        outputs::combine_effects(effects.iter(), total).into_iter().collect()
    };
    Ok(match policy {
        HitPolicy::Unique if rows.len() > 1 => return Err(()),
        HitPolicy::Any if rows.iter().any(|row| effect(row) != effect(&rows[0])) => return Err(()),
        HitPolicy::Unique | HitPolicy::Any | HitPolicy::First => {
            rows.iter().take(1).map(effect).collect()
        }
        HitPolicy::Priority => by_priority(rows).iter().take(1).map(effect).collect(),
        HitPolicy::RuleOrder | HitPolicy::Collect => rows.iter().map(effect).collect(),
        HitPolicy::OutputOrder => by_priority(rows).iter().map(effect).collect(),
        HitPolicy::CollectSum => joined(Some(points(rows).iter().sum())),
        HitPolicy::CollectMin => joined(points(rows).into_iter().min()),
        HitPolicy::CollectMax => joined(points(rows).into_iter().max()),
        HitPolicy::CollectCount => joined(Some(rows.len() as i32 * base.points.unwrap_or(1))),
    })
}

fn policies() -> impl Strategy<Value = HitPolicy> {
    proptest::sample::select(vec![
        HitPolicy::Unique,
        HitPolicy::Any,
        HitPolicy::Priority,
        HitPolicy::First,
        HitPolicy::RuleOrder,
        HitPolicy::OutputOrder,
        HitPolicy::Collect,
        HitPolicy::CollectSum,
        HitPolicy::CollectMin,
        HitPolicy::CollectMax,
        HitPolicy::CollectCount,
    ])
}

fn rows() -> impl Strategy<Value = Vec<(usize, usize, usize, usize, usize)>> {
    proptest::collection::vec((0usize..8, 0usize..9, 0usize..5, 0usize..4, 0usize..3), 1..7)
}

const COUNTRIES: [&str; 8] = ["-", "-", "A", "B", "A, B", "not(A)", "unknown", "not(unknown)"];
const COUNTS: [&str; 9] = ["-", "1", "< 2", ">= 2", "[1..3)", "(0..2]", "not(1, 2)", "1, > 3", ""];
const TAGS: [&str; 5] = ["-", "x", "not(x)", "x, y", "not(x, y)"];
const POINTS: [&str; 4] = ["", "0", "5", "-5"];
const OUTCOMES: [&str; 3] = ["", "review", "decline"];

/// Returns every input of the fields `country` and `count`, including absent values.
fn inputs() -> Vec<Given> {
    let countries = [Some("A"), Some("B"), Some("C"), None];
    let counts = || (-1..6).map(Some).chain([None]);
    let both =
        countries.into_iter().flat_map(|country| counts().map(move |count| (country, count)));
    both.map(|(country, count)| {
        let mut given = Given::default();
        (given[0], given[2]) = (country.map(text), count.map(Value::Int));
        given
    })
    .collect()
}

/// Returns the effects for an input, or an error if the result is unknown.
fn result(table: &DecisionTable, given: &Given) -> Result<Vec<Effect>, ()> {
    let answer = evaluate(table, given);
    match answer.unknown {
        None => Ok(table.result_effects(&answer).to_vec()),
        Some(_) => Err(()),
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(15),
        failure_persistence: None,
        cases: 2_000,
        ..ProptestConfig::default()
    })]

    #[test]
    fn evaluation_agrees_with_every_completion_of_missing_values(
        rows in rows(), policy in policies(), base_points in proptest::option::of(-1i32..3),
        country in proptest::option::of(0usize..3), count in proptest::option::of(-1i64..5),
        tags in proptest::option::of(0usize..4),
    ) {
        let mut lines = vec!["country|count|tags|then.points|then.outcome".to_owned()];
        lines.extend(rows.iter().map(|(country, count, tags, points, outcome)| {
            [COUNTRIES[*country], COUNTS[*count], TAGS[*tags], POINTS[*points], OUTCOMES[*outcome]].join("|")
        }));
        let base = Effect { points: base_points, ..Effect::default() };
        let table = compile(&lines.join("\n"), policy, &base).unwrap();
        let values = [
            country.map(|index| text(["A", "B", "C"][index])),
            count.map(Value::Int),
            tags.map(|index| Value::set([&["x"][..], &["y"], &["x", "y"], &[]][index].iter().copied())),
        ];
        let types = [FieldType::Symbol, FieldType::Int, FieldType::Set];
        let slots = [0usize, 2, 4];
        let mut given = Given::default();
        slots.iter().zip(&values).for_each(|(slot, value)| given[*slot] = value.clone());
        let cells: Vec<[Cell; 3]> = rows.iter().map(|(country, count, tags, ..)| {
            let parse = |text: &str, field_type| Cell::parse(text, field_type).unwrap();
            [parse(COUNTRIES[*country], types[0]), parse(COUNTS[*count], types[1]), parse(TAGS[*tags], types[2])]
        }).collect();
        let handled = [rows.iter().any(|row| row.0 >= 6), false, false];
        let row_value = |row: &[Cell; 3]| {
            let values: Vec<_> = (0..3)
                .map(|nth| cell_value(&row[nth], values[nth].as_ref(), types[nth], handled[nth]))
                .collect();
            if values.contains(&Some(false)) { Some(false) }
            else if values.contains(&None) { None } else { Some(true) }
        };
        let row_values: Vec<_> = cells.iter().map(row_value).collect();
        let rows_with = |wanted: Option<bool>| -> Vec<u32> {
            (0u32..).zip(&row_values).filter(|(_, value)| **value == wanted).map(|(row, _)| row).collect()
        };
        let (matched, unknown) = (rows_with(Some(true)), rows_with(None));
        let worlds: Vec<_> = (0u32..1 << unknown.len()).map(|world| {
            let may = unknown.iter().enumerate().filter(|(nth, _)| world >> nth & 1 == 1);
            let mut rows: Vec<u32> = matched.iter().copied().chain(may.map(|(_, row)| *row)).collect();
            rows.sort_unstable();
            decided(policy, &base, &table, &rows)
        }).collect();
        let answer = evaluate(&table, &given);
        let effects = table.result_effects(&answer).to_vec();
        if worlds.iter().all(|world| *world == worlds[0]) {
            match (&worlds[0], &answer.unknown) {
                (Ok(expected), None) => prop_assert_eq!(&effects, expected),
                (Err(()), Some(TableUnknown::Conflict(..))) => {}
                (world, unknown) => prop_assert!(false, "{:?} but {:?}", world, unknown),
            }
        } else {
            prop_assert!(matches!(answer.unknown, Some(TableUnknown::Missing(_) | TableUnknown::Conflict(..))), "{:?}", answer);
            let lists = matches!(policy, HitPolicy::RuleOrder | HitPolicy::OutputOrder | HitPolicy::Collect);
            prop_assert!(lists || effects.is_empty());
            if let Some(TableUnknown::Missing(slots)) = &answer.unknown {
                prop_assert!(!slots.is_empty());
                prop_assert!(slots.iter().all(|slot| given[*slot as usize].is_none()));
            }
        }
    }

    #[test]
    fn findings_agree_with_a_search_over_values(rows in rows(), policy in policies()) {
        let mut lines = vec!["country|count|then.points".to_owned()];
        lines.extend(rows.iter().map(|(country, count, _, points, _)| {
            [COUNTRIES[*country], COUNTS[*count], POINTS[*points]].join("|")
        }));
        let compiled = |lines: &[String], policy| {
            compile(&lines.join("\n"), policy, &Effect::default()).unwrap()
        };
        let (table, collecting) = (compiled(&lines, policy), compiled(&lines, HitPolicy::Collect));
        let (mut gap, mut overlap) = (false, false);
        let handled = rows.iter().any(|row| row.0 >= 6);
        let mut reached = vec![false; rows.len()];
        let inputs = inputs();
        for given in inputs.iter().filter(|given| given[2].is_some() && (given[0].is_some() || handled)) {
            let all = evaluate(&collecting, given).rows;
            gap |= all.is_empty();
            overlap |= all.len() > 1;
            evaluate(&table, given).rows.iter().for_each(|row| reached[*row as usize] = true);
        }
        let findings = table.findings();
        let kinds: Vec<_> = findings.iter().map(|finding| finding.kind).collect();
        prop_assert_eq!(kinds.contains(&TableFindingKind::Gap), gap);
        if policy == HitPolicy::Unique {
            prop_assert_eq!(kinds.contains(&TableFindingKind::Overlap), overlap);
        }
        if matches!(policy, HitPolicy::First | HitPolicy::Priority) {
            let never: Vec<u32> = findings.iter()
                .filter(|finding| finding.kind == TableFindingKind::NeverReached)
                .map(|finding| finding.rows[0]).collect();
            let results = |without: &[u32]| {
                let remaining = (0u32..).zip(&lines[1..]).filter(|(row, _)| !without.contains(row));
                let mut rest = vec![lines[0].clone()];
                rest.extend(remaining.map(|(_, line)| line.clone()));
                let table = compiled(&rest, policy);
                inputs.iter().map(|given| result(&table, given)).collect::<Vec<_>>()
            };
            let all = results(&[]);
            // Rows with a finding can be removed, alone or all together, without changing a known
            // result, also if values are absent. Only an unknown result may become known, because
            // an absent value could match a row that never wins.
            let changes = |without: &[u32]| {
                let both = all.iter().zip(results(without));
                both.filter(|(before, after)| before.is_ok() && *before != after).count()
            };
            for row in &never {
                prop_assert_eq!(changes(&[*row]), 0, "without row {}", row);
            }
            prop_assert_eq!(changes(&never), 0, "without {:?}", never);
            // A row that is never reached has a finding. The exception is a row with `unknown` if
            // no reached row has it.
            let says_unknown = |row: usize| rows[row].0 >= 6;
            let handled = (0..rows.len()).any(|row| reached[row] && says_unknown(row));
            for (row, is_reached) in reached.iter().copied().enumerate() {
                let is_found = never.contains(&(row as u32));
                prop_assert!(!(is_found && is_reached), "row {} is reached", row);
                let may_stay = says_unknown(row) && !handled;
                prop_assert!(is_found || is_reached || may_stay, "row {} has no finding", row);
            }
        }
    }

    #[test]
    fn random_text_does_not_panic(columns in proptest::collection::vec(any::<String>(), 0..3), cell in any::<String>()) {
        for name in ["country", "amount", "share", "at", "tags", "vip", "then.points", "then.reason", "then.confidence"] {
            let mut names: Vec<String> = columns.clone();
            names.push(name.to_owned());
            let row = vec![cell.clone(); names.len()];
            let definition = TableDefinition { columns: names, rows: vec![row], ..TableDefinition::default() };
            let resolve = |name: &str| fields().get(name).map(|(slot, field)| ColumnTarget {
                slot: *slot, field_type: field.field_type, field: None,
            });
            let context = TableContext { resolve: &resolve, hit_policy: HitPolicy::First, base: &Effect::default(), evaluation: EvaluationVersion::CURRENT };
            if let Ok(table) = DecisionTable::compile(&definition, &context) {
                let _ = (table.findings(), evaluate(&table, &Given::default()));
            }
        }
    }
}
