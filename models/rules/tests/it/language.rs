//! Tests of each construct of the language, over known and unknown facts.

use serde_json::{Value as Json, json};
use verdict_config::Value;

use crate::harness::{Given, World, list, truth};

fn check_all(world: &World, input: &Json, table: &[(&str, &str)]) {
    let facts = world.facts(input.clone());
    for (when, expected) in table {
        let set = world.one(when).unwrap_or_else(|faults| panic!("{when}: {faults:?}"));
        assert_eq!(truth(&set, &facts, &Given::default()), *expected, "{when} over {input}");
    }
}

#[test]
fn literals_take_the_type_of_the_compared_field() {
    let world = World::new();
    let input = json!({ "count": 7, "amount": "100.50", "ratio": 0.5, "country": "GB" });
    check_all(
        &world,
        &input,
        &[
            ("count == 7", "true"),
            ("7 == count", "true"),
            ("count > 6.5", "true"),
            ("count >= 7.5", "false"),
            ("count < 7.5", "true"),
            ("count <= 6.9", "false"),
            ("count == 7.0", "true"),
            ("count == 7.5", "false"),
            ("count != 7.5", "true"),
            ("6.5 < count", "true"),
            ("count < 1e30", "true"),
            ("count > -1e30", "true"),
            ("count == 1e30", "false"),
            ("count in [1, 7.0, 8.5]", "true"),
            ("count in []", "false"),
            ("amount == 100.5", "true"),
            ("amount > 100", "true"),
            ("amount > 100.5", "false"),
            ("amount >= 100.5", "true"),
            ("amount in [1, 100.50]", "true"),
            ("ratio == 0.5", "true"),
            ("ratio < 1", "true"),
            ("country == \"GB\"", "true"),
            ("country != 'GB'", "false"),
            ("country in [\"US\", \"GB\"]", "true"),
            ("!(country in [\"US\", \"GB\"])", "false"),
            ("country < \"H\"", "true"),
            ("count == 0x7", "true"),
            ("count > -5", "true"),
            ("-count == -7", "true"),
        ],
    );
}

#[test]
fn arithmetic_errors_are_unknown() {
    let world = World::new();
    let input = json!({ "count": i64::MAX, "limit": 0, "amount": "10", "average": "4",
        "ratio": 1e308 });
    check_all(
        &world,
        &input,
        &[
            ("count + 1 > 0", "overflow"),
            ("count - 1 > 0", "true"),
            ("count * 2 > 0", "overflow"),
            ("count / limit > 0", "division_by_zero"),
            ("count % limit == 0", "division_by_zero"),
            ("count / 2 * 2 + 1 == count", "true"),
            ("amount / average == 2.5", "true"),
            ("amount > average * 2.5", "false"),
            ("amount >= average * 2.5", "true"),
            ("ratio * 10 > 0", "overflow"),
            ("ratio / 0.0 > 1", "division_by_zero"),
            ("decimal(count) > 1.5", "true"),
            ("double(count) > 1.5", "true"),
            ("int(ratio) > 1", "overflow"),
            ("int(amount) == 10", "true"),
            ("60 * 24 == 1440", "true"),
        ],
    );
}

#[test]
fn networks_prefixes_and_zones_come_from_fields() {
    let world = World::new();
    let input = json!({ "name": "203.0.113.9", "description": "2001:db8:77:1::5", "card_id": "411ü22",
        "country": "asia/kolkata", "opened_at": "2026-01-31T20:00:00Z" });
    check_all(
        &world,
        &input,
        &[
            ("network(name) == '203.0.113.0/24'", "true"),
            ("network(name, 16) == '203.0.0.0/16'", "true"),
            ("network(description, 16) == '2001:db8:77:1::/64'", "true"),
            ("network(description, 16, 48) == '2001:db8:77::/48'", "true"),
            ("network(card_id) == name", "not_an_ip_address"),
            ("card_id.substring(2, 6) == '1ü22'", "true"),
            ("card_id.substring(0, 7) == name", "too_short"),
            ("opened_at.getHours(country) == 1", "true"),
            ("opened_at.date(country) == '2026-02-01'", "true"),
            ("opened_at.getHours(has(amount) ? country : '-03:00') == 17", "true"),
            ("opened_at.getHours(name) == 20", "unknown_zone"),
        ],
    );
}

#[test]
fn unknown_values_follow_kleene_logic() {
    let world = World::new();
    let input = json!({ "count": 1, "active": true });
    check_all(
        &world,
        &input,
        &[
            ("amount > 5", "missing"),
            ("!(amount > 5)", "missing"),
            ("amount > 5 && count == 2", "false"),
            ("count == 2 && amount > 5", "false"),
            ("amount > 5 && count == 1", "missing"),
            ("amount > 5 || count == 1", "true"),
            ("count == 1 || amount > 5", "true"),
            ("amount > 5 || count == 2", "missing"),
            ("has(amount)", "false"),
            ("!has(amount)", "true"),
            ("has(amount) && amount > 5", "false"),
            ("has(amount) ? amount > 5 : count == 1", "true"),
            ("verified ? count == 1 : active", "true"),
            ("verified ? count == 1 : count == 2", "missing"),
            ("(verified ? 3 : 3) == 3", "true"),
            ("(verified ? 3 : 4) == 3", "missing"),
            ("verified", "missing"),
            ("verified == active", "missing"),
            ("active == true", "true"),
            ("active != true", "false"),
            ("verified && false", "false"),
            ("country in [\"GB\"]", "missing"),
            ("country in []", "missing"),
            ("\"a\" in tags", "missing"),
            ("description.contains(\"x\")", "missing"),
            ("keywords(\"gambling\", description)", "missing"),
            ("listed(\"licensed\", country)", "missing"),
            ("name_match(\"sanctioned\", name) > 0.7", "missing"),
            ("scores.risk > 0.5", "missing"),
            ("window_count(\"24h\", card_id) > 3", "missing"),
        ],
    );
}

#[test]
fn text_set_and_time_functions_work() {
    let mut world = World::new();
    world.lists.insert("holidays".to_owned(), list(json!(["2026-06-01", "2026-12-25"])));
    let input = json!({
        "description": "Online Sports Betting \u{e9}", "tags": ["a", "b"],
        "opened_at": "2026-05-31T23:15:00Z", "country": "gb-1", "card_id": "713290",
    });
    check_all(
        &world,
        &input,
        &[
            ("description.contains(\"Sports\")", "true"),
            ("contains(description, \"sports\")", "false"),
            ("lower(description).contains(\"sports\")", "true"),
            ("description.startsWith(\"Online\")", "true"),
            ("description.endsWith(\"\u{e9}\")", "true"),
            ("size(description) == 23", "true"),
            ("description.matches(r\"(?i)sports\\s+bet\")", "true"),
            ("description.matches(\"^Sports\")", "false"),
            ("\"a\" in tags", "true"),
            ("\"c\" in tags", "false"),
            ("!(\"c\" in tags)", "true"),
            ("size(tags) == 2", "true"),
            ("country in tags", "false"),
            ("opened_at < timestamp(\"2026-06-01T00:00:00Z\")", "true"),
            ("as_of - opened_at < duration(\"24h\")", "true"),
            ("opened_at + duration(\"1h\") > as_of", "false"),
            ("getHours(opened_at) == 23", "true"),
            ("opened_at.getDayOfWeek() == 0", "true"),
            ("as_of.getDayOfWeek() == 1", "true"),
            ("opened_at.getHours(\"Europe/Berlin\") == 1", "true"),
            ("opened_at.getDayOfWeek(\"Europe/Berlin\") == 1", "true"),
            ("opened_at.getMinutes(\"Asia/Kolkata\") == 45", "true"),
            ("opened_at.getSeconds() == 0 && opened_at.getMilliseconds() == 0", "true"),
            ("opened_at.getDate() == 31 && opened_at.getDate(\"Europe/Berlin\") == 1", "true"),
            ("opened_at.getDayOfMonth() == 30 && opened_at.getDayOfYear() == 150", "true"),
            ("opened_at.getMonth() == 4 && opened_at.getMonth(\"+02:00\") == 5", "true"),
            ("opened_at.getFullYear() == 2026", "true"),
            ("opened_at.date() == \"2026-05-31\"", "true"),
            ("date(opened_at, \"Europe/Berlin\") == \"2026-06-01\"", "true"),
            ("as_of.date(\"Europe/Berlin\") in [\"2026-06-01\", \"2026-12-25\"]", "true"),
            ("listed(\"holidays\", as_of.date(\"Europe/Berlin\"))", "true"),
            ("listed(\"holidays\", opened_at.date())", "false"),
            ("!listed(\"holidays\", opened_at.date(\"Europe/Berlin\"))", "false"),
            ("listed(\"licensed\", lower(country))", "true"),
            ("(as_of - duration(\"1h\")).getHours() == 11", "true"),
            ("keywords(\"gambling\", description)", "true"),
            ("!keywords(\"gambling\", description)", "false"),
            ("listed(\"licensed\", country)", "true"),
            ("lookup(\"mcc\", \"mcc\", card_id) == \"7995\"", "true"),
            ("lookup(\"mcc\", \"mcc\", country) == \"7995\"", "no_row"),
        ],
    );
}

#[test]
fn expired_entries_do_not_count() {
    let world = World::new();
    check_all(&world, &json!({ "country": "GB-2" }), &[("listed(\"licensed\", country)", "false")]);
}

#[test]
fn windows_and_derived_facts_are_read_like_fields() {
    let world = World::new();
    let facts = world.facts(json!({ "amount": "30", "card_id": "c" }));
    let set = world
        .one("window_count(\"1h\", card_id) >= 3 && amount > 2 * window_mean(\"24h\", card_id, amount)")
        .unwrap();
    let texts: Vec<&str> = set.windows().iter().map(|window| window.text.as_str()).collect();
    assert_eq!(texts, ["window_count(\"1h\", card_id)", "window_mean(\"24h\", card_id, amount)"]);
    let decimal = |text: &str| Some(Value::Decimal(text.parse().unwrap()));
    let mut given =
        Given { windows: vec![Some(Value::Int(3)), decimal("14.99")], ..Given::default() };
    assert_eq!(truth(&set, &facts, &given), "true");
    given.windows[1] = decimal("15");
    assert_eq!(truth(&set, &facts, &given), "false");
    given.windows[1] = None;
    assert_eq!(truth(&set, &facts, &given), "missing");

    let set = world.one("scores.risk >= 0.5 && classification.label == \"72\"").unwrap();
    assert!(set.has_late());
    let given = Given {
        derived: vec![Some(Value::Float(0.5)), Some(Value::Text("72".into()))],
        ..Given::default()
    };
    assert_eq!(truth(&set, &facts, &given), "true");
    let given = Given { derived: vec![Some(Value::Float(f64::NAN)), None], ..Given::default() };
    assert_eq!(truth(&set, &facts, &given), "not_a_number");
}

/// Tests the section "Differences from CEL" of `docs/reference/rules.md`.
#[test]
fn only_documented_differences_from_cel_exist() {
    let world = World::new();
    let last = "timestamp(\"9999-12-31T23:59:59Z\")";
    let after = "(timestamp(\"9999-12-31T23:59:59Z\") + duration(\"10s\"))";
    check_all(
        &world,
        &json!({ "count": i64::MAX, "ratio": 1e308 }),
        &[
            ("int(-9223372036854775808.0) < -9223372036854775807", "true"),
            ("int(9223372036854775807.0) > 0", "overflow"),
            ("timestamp(\"0000-01-01T00:00:00Z\") < timestamp(\"0001-01-01\")", "true"),
            ("timestamp(\"-009998-01-01T00:00:00Z\").getFullYear() == -9998", "true"),
            (&format!("{after} > {last}"), "true"),
            (&format!("{after}.getFullYear() == 9999"), "overflow"),
            (&format!("{after}.getHours() == 22 && {after}.getDayOfWeek() == 4"), "true"),
            (&format!("{after}.getHours(\"Europe/Berlin\") == 22"), "overflow"),
            ("duration(\"320000000000s\") > duration(\"319999999999s\")", "true"),
            (
                "duration(\"200000000000s\") + duration(\"1s\") == duration(\"200000000001s\")",
                "true",
            ),
            (&format!("{last} - timestamp(\"0001-01-01\") > duration(\"3000000d\")"), "true"),
            ("-duration(\"168h\") == duration(\"-7d\")", "true"),
            ("timestamp(\"2026-01-31 12:00:00Z\") == timestamp(\"2026-01-31T12:00Z\")", "true"),
            ("timestamp(\"20260131T120000Z\") == timestamp(\"2026-01-31T12:00:00Z\")", "true"),
            ("timestamp(\"2026-01-31T12:00:60Z\") > timestamp(\"2026-01-31T12:00:58Z\")", "true"),
            (&format!("{last} == timestamp(\"9999-12-31\")"), "true"),
            (&format!("{last} == timestamp(\"9999-12-30T23:00:00Z\")"), "true"),
            (&format!("{last}.getDate() == 30"), "true"),
            ("timestamp(\"2026-01-01T00:00:00.0019Z\").getMilliseconds() == 1", "true"),
            ("timestamp(\"1969-12-31T23:59:59.9996Z\") == timestamp(\"1970-01-01\")", "true"),
            ("count < 9223372036854775808.0", "true"),
            ("5 / 2 == 2.5", "true"),
            ("ratio * 10.0 > 1.0", "overflow"),
            ("ratio / (ratio - ratio) > 1.0", "division_by_zero"),
            ("\"ab\".matches(r\"(?x) a b\")", "true"),
        ],
    );
    for refused in [
        "true > false",
        "null == null",
        "[1] == [1]",
        "\"a\" in [1, \"a\"]",
        "1u == 1u",
        "\"a\" + \"b\" == \"ab\"",
        "int(\"1\") == 1",
        "double(\"1\") == 1.0",
        "int(timestamp(\"2026-01-01\")) == 1",
        "duration(\"1h\").getHours() == 1",
        "duration(\"1.5s\") == duration(\"1500ms\")",
        "duration(\"1us\") == duration(\"1us\")",
        "timestamp(\"2026-01-01\").getHours(\"02:00\") == 2",
        "\"\"\"a\"\"\" == \"a\"",
        "\"\\101\" == \"A\"",
    ] {
        assert!(world.one(refused).is_err(), "{refused}");
    }
}

#[test]
fn literals_and_lists_know_networks_and_bins() {
    let mut world = World::new();
    let fields = json!({ "client": { "type": "string" }, "card_bin": { "type": "symbol" }, "shop": { "type": "symbol" } });
    world.schema = crate::harness::schema(fields);
    world.lists.insert("blocked".to_owned(), list(json!(["411111", "203.0.113.0/24"])));
    let input =
        json!({ "client": "::ffff:203.0.113.9", "card_bin": "41111122", "shop": "41111122" });
    check_all(
        &world,
        &input,
        &[
            ("client in ['unknown', '203.0.113.0/24']", "true"),
            ("client in ['203.0.113.9']", "true"),
            ("client in ['203.0.114.0/24', shop]", "false"),
            ("card_bin in ['411111']", "true"),
            ("shop in ['411111']", "false"),
            ("listed('blocked', client)", "true"),
            ("listed('blocked', card_bin) && !listed('blocked', shop)", "true"),
        ],
    );

    world.limits.evaluation = verdict_config::EvaluationVersion::V5;
    check_all(&world, &input, &[("client in ['203.0.113.0/24']", "false")]);
}
