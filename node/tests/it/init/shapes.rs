//! The commands that `init` prints, on invented histories of several shapes.

use verdict_stats::random::SeededRandom;

use super::*;

/// The day of a row, its cells, and its label.
type Rows = Vec<(f64, String, bool)>;

/// The reports of `init`, `train` and `backtest`.
struct Walk {
    folder: tempfile::TempDir,
    written: Json,
    trained: Json,
    tested: Json,
    /// The printed commands `train` and `backtest`.
    lines: [String; 2],
}

fn seconds(day: f64) -> i64 {
    1_750_000_000 + (day * 86_400.0) as i64
}

/// Runs the printed commands, and asserts that the model is good on rows that it has not seen.
fn walk(
    header: &str,
    options: &str,
    mut add: impl FnMut(usize, f64, &mut SeededRandom, &mut Rows),
) -> Walk {
    let (mut random, mut rows) = (SeededRandom::new(7, 0), Rows::new());
    (0..4_000).for_each(|number| add(number, 90.0 * random.unit(), &mut random, &mut rows));
    rows.sort_by(|one, other| one.0.total_cmp(&other.0));
    let mut text = format!(",time,{header},bad\n");
    for (number, (day, cells, is_bad)) in rows.iter().enumerate() {
        writeln!(text, "{number},{},{cells},{is_bad}", seconds(*day)).unwrap();
    }
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("p.csv"), text).unwrap();
    let written = succeed(folder.path(), &format!("init c --data p.csv --label bad {options}"));
    assert!(written["windows"].as_u64().unwrap() <= 40 && written["left_out"]["index"].is_string());
    let lines = [1, 2].map(|at| written["next"][at].as_str().unwrap().replace("verdict ", ""));
    let [trained, tested] = lines.each_ref().map(|line| succeed(folder.path(), line));
    assert_clean(folder.path(), "c");
    assert_eq!(tested["trained_on"], 0);
    let precision = &tested["draft"]["average_precision"];
    assert!(precision["scores.risk"].as_f64() > Some(0.75), "{precision} with {written}");
    Walk { folder, written, trained, tested, lines }
}

#[test]
fn transfers_show_a_mule_by_the_other_side() {
    let walk = walk(
        "Отправитель,Получатель,Сумма",
        "",
        |_, day, random, rows| {
            let [from, over, to] = [0; 3].map(|_| random.below(300));
            rows.push((day, format!("a{from},a{over},{:.2}", 100.0 * random.unit()), false));
            if random.unit() < 0.05 {
                rows.push((
                    day + 0.003,
                    format!("a{over},a{to},{:.2}", 100.0 * random.unit()),
                    true,
                ));
            }
        },
    );
    assert_eq!([&walk.trained["latest"]["money"], &walk.tested["money"]], ["summa"; 2]);
}

#[test]
fn logins_show_a_new_device_and_a_far_place() {
    let walk =
        walk("user,street,device,lat,lon,clock", "--unit user", |number, day, random, rows| {
            let (user, kind) = (number % 60, random.below(40));
            let device = if kind == 0 { random.below(120) } else { 2 * user + random.below(2) };
            let home = if kind == 1 { (user + 30) % 60 } else { user };
            let place = format!("{:.4},{:.4}", home as f64 + random.unit(), 20.0 + random.unit());
            rows.push((
                day,
                format!("u{user},{user} Long Lane,d{device},{place},{}", seconds(day)),
                kind < 2,
            ));
        });
    let left_out = &walk.written["left_out"];
    assert!(left_out["street"].is_string() && left_out["clock"].is_string(), "{left_out}");
}

#[test]
fn one_time_buyers_show_a_shared_device_and_a_quick_purchase() {
    let walk = walk("user,device,joined", "--unit user", |number, day, random, rows| {
        let kind = random.below(30);
        let joined = seconds(day - random.unit() * if kind == 0 { 0.01 } else { 50.0 });
        rows.push((day, format!("u{number},d{number},{joined}"), kind == 0));
        if kind == 1 {
            rows.push((day + random.unit(), format!("v{number},d{number},{joined}"), true));
        }
    });
    assert!(
        walk.written["key_bytes"]["user"].is_null() && walk.written["key_bytes"]["device"].is_u64()
    );
    assert_eq!(walk.trained["latest"]["seen_units"]["rows"], 0.0);
}

#[test]
fn the_age_of_an_account_is_no_leak_even_if_it_shows_every_fraud() {
    let walk = walk("user,joined,amount", "--unit user", |number, day, random, rows| {
        let is_bad = random.unit() < 0.05;
        let age_days = if is_bad { 0.01 * random.unit() } else { 1.0 + 50.0 * random.unit() };
        let cells = format!("u{},{},{}", number % 90, seconds(day - age_days), random.below(100));
        rows.push((day, cells, is_bad));
    });

    assert!(walk.trained["columns"].to_string().contains("since_joined"), "{}", walk.trained);
}

#[test]
fn orders_show_a_domain_and_a_card_from_another_country() {
    let walk = walk("email,billing,issuer", "", |number, day, random, rows| {
        let kind = random.below(30);
        let domain = if kind == 0 { 9 } else { random.below(4) };
        let billing = random.below(40);
        let issuer = if kind == 1 { random.below(40) } else { billing };
        rows.push((day, format!("u{number}@d{domain}.example,l{billing},l{issuer}"), kind < 2));
    });

    let columns = walk.trained["columns"].to_string();
    assert!(
        columns.contains("email_domain") && columns.contains("billing_is_not_issuer"),
        "{columns}"
    );
}

#[test]
fn payments_show_a_network_whose_addresses_hardly_repeat() {
    let walk = walk("origin,amount", "", |_, day, random, rows| {
        let amount = format!("{:.2}", 100.0 * random.unit());
        let is_attack = random.below(100) == 0;
        let network = format!("10.{}.{}", random.below(256), random.below(256));
        let hosts = if is_attack { 12 } else { 1 };
        for host in 1..=hosts {
            let at = day + f64::from(host) * 0.0005;
            rows.push((at, format!("{network}.{host},{amount}"), is_attack));
        }
    });

    assert!(walk.written["key_bytes"]["network(origin)"].is_u64(), "{}", walk.written);
}

#[test]
fn a_short_file_trains_with_its_cold_rows() {
    let walk = walk("card,amount", "", |number, day, random, rows| {
        let is_bad = random.unit() < 0.08 && !(20.0..60.0).contains(&day);
        let amount = 100.0 * random.unit() + if is_bad { 95.0 } else { 0.0 };
        rows.push((day / 30.0, format!("c{},{amount:.2}", number % 90), is_bad));
    });
    assert!(walk.written["mature_after"].as_str().unwrap().ends_with('h'));
    assert!(walk.trained["history"]["used_cold"].as_u64() > Some(500));
}

#[test]
fn claims_have_codes_a_unit_a_leak_and_levels() {
    let Walk { folder, written, trained, lines: [train, backtest], .. } =
        walk("holder,garage,damage,refusal", "--unit holder", |number, day, random, rows| {
            let (garage, damage) = (random.below(46) * 7, 60.0 * random.unit());
            let is_bad =
                random.unit() < if garage % 23 == 1 || damage > 58.0 { 0.95 } else { 0.003 };
            let refusal = if is_bad && number % 3 > 0 { "staged" } else { "" };
            rows.push((day, format!("h{},{garage},{damage:.1}%,{refusal}", number % 900), is_bad));
        });
    let folder = folder.path();
    assert_eq!(
        written["fields"],
        json!({"holder": "symbol", "garage": "symbol", "damage": "float"})
    );
    let whole = succeed(folder, backtest.split(" --since").next().unwrap());
    assert_eq!(whole["trained_on"], trained["history"]["used"]);

    fs::write(folder.join("new.csv"), "holder,damage\nh1,0.125\nh2,12.5\n").unwrap();
    succeed(folder, "decide --catalogue c --flow payment --data new.csv --out decided.csv");
    let decided = fs::read_to_string(folder.join("decided.csv")).unwrap();
    let marks: Vec<bool> =
        decided.lines().map(|line| line.contains("out_of_range:damage")).collect();
    assert_eq!(marks, [false, false, true]);

    let path = folder.join("c/flows/payment.yaml");
    let flow = fs::read_to_string(&path).unwrap();
    let medium = format!("medium: {}", trained["latest"]["levels"][0]);
    let edited = flow
        .replace("fields:\n", "fields:\n  refusal: { type: symbol }\n")
        .replace(&medium, "medium: 0.00001");
    fs::write(&path, &edited).unwrap();
    assert_eq!(succeed(folder, &train)["columns"], trained["columns"]);
    assert_eq!(fs::read_to_string(&path).unwrap(), edited);
    succeed(folder, &format!("{train} --review-share 0.1 --no-refit"));
    let tested = succeed(folder, &backtest);
    let reviews = tested["changes"].as_array().unwrap().iter().find(|it| it["to"] == "review");
    let share = reviews.unwrap()["count"].as_f64().unwrap() / tested["decisions"].as_f64().unwrap();
    assert!((0.05..0.2).contains(&share), "{share}");
}
