use super::*;

fn of_column(cells: &[&str]) -> Spelling {
    let mut evidence = SpellingEvidence::default();
    cells.iter().for_each(|cell| evidence.add(cell));
    Spelling {
        decimal: evidence.decimal(),
        date_order: evidence.date_order(),
        has_durations: evidence.has_durations,
        ..Spelling::default()
    }
}

#[test]
fn numbers_are_read_as_people_write_them() {
    for (cell, number) in [
        (" -1.5e3", -1500.0),
        ("1.234", 1.234),
        ("$1,500.00", 1500.0),
        ("$1,500", 1500.0),
        ("-$3", -3.0),
        ("$-3", -3.0),
        ("(12.50)", -12.5),
        ("1.234,56 €", 1234.56),
        ("1\u{202f}234,5", 1234.5),
        ("CHF 1'234.50", 1234.5),
        ("12,34,567", 1_234_567.0),
        ("0,123", 0.123),
        ("−7", -7.0),
        ("12.34%", 0.1234),
        ("1:01:30", 3690.0),
        ("0 days 00:01:30.500000", 90.5),
        ("2 days, 1:00:00", 176_400.0),
        ("P1DT1H30M", 91_800.0),
        ("1h 30m", 5400.0),
        ("Yes", 1.0),
        ("FALSE", 0.0),
    ] {
        assert_eq!(Spelling::default().number(cell), Ok(Some(number)), "{cell}");
    }
    for cell in ["NA", " ", "null", "#N/A", "\\N"] {
        assert_eq!(Spelling::default().number(cell), Ok(None), "{cell}");
    }
    for cell in ["1,2,3", "10-20", "--1", "(-1)", "$", "5 kg", "inf", "$5%", "1.2.3", "555 12 345"]
    {
        assert!(Spelling::default().number(cell).is_err(), "{cell}");
    }
}

#[test]
fn the_other_cells_or_an_option_settle_two_readings() {
    assert!(Spelling::default().number("1,234").unwrap_err().contains("--decimal"));
    assert_eq!(of_column(&["1,234", "7.5"]).number("1,234"), Ok(Some(1234.0)));
    assert_eq!(of_column(&["1,234", "7,5"]).number("1,234"), Ok(Some(1.234)));
    assert_eq!(of_column(&["1.234", "7,5"]).number("1.234"), Ok(Some(1234.0)));
    assert!(of_column(&["7.5", "7,5"]).number("1,234").is_err());
    let doubtful = Spelling { is_point_doubtful: true, ..Spelling::default() };
    assert!(doubtful.number("1.234").is_err());

    let day = |spelling: Spelling| spelling.time("01/02/2026").map(|at| at.to_string());
    assert!(day(Spelling::default()).unwrap_err().contains("--date-order"));
    assert_eq!(day(of_column(&["13/02/2026"])).unwrap(), "2026-02-01T00:00:00Z");
    assert_eq!(day(of_column(&["2/13/2026 9:00"])).unwrap(), "2026-01-02T00:00:00Z");
    assert!(day(of_column(&["13/02/2026", "02/13/2026"])).is_err());
}

#[test]
fn one_number_with_a_unit_is_a_duration_only_beside_other_units() {
    assert_eq!(of_column(&["45s", "5m"]).number("5m"), Ok(Some(300.0)));
    assert_eq!(of_column(&["1:30:00"]).number("1.5 hours"), Ok(Some(5400.0)));
    assert!(of_column(&["5m", "12m"]).number("5m").is_err());
    for cell in ["36 months", "P1MT1H", "30m1h", "1:60:00", "5 1:00:00", "2026-01-31 12:00:00"] {
        assert!(of_column(&["1h30m"]).number(cell).is_err(), "{cell}");
    }
}

#[test]
fn a_range_is_its_middle_for_a_model() {
    let spelling = Spelling::default();
    let value = |cell: &str| spelling.value(cell, ColumnKind::Number).ok();
    for (cell, middle) in [
        ("735-739", 737.0),
        ("$1,000 to $2,000", 1500.0),
        ("(0, 10]", 5.0),
        ("25-75%", 0.5),
        ("65+", 65.0),
    ] {
        assert_eq!(value(cell), Some(ModelValue::Number(middle)), "{cell}");
    }
    for cell in ["2026-12", "01-05", "1-2-3", "5-5", "a-b"] {
        assert_eq!(value(cell), None, "{cell}");
    }
    let are_ranges = |cells: &[&str]| spelling.are_ranges(cells.iter().copied());
    assert!(are_ranges(&["<18", "18-24", "25-34", "35-64", "65+", ""]));
    assert!(!are_ranges(&["555-1234", "555-9876", "212-4000"]));
    assert!(!are_ranges(&["1-2", "3-4", "5-6", "other"]));
}

#[test]
fn times_are_read_as_programs_write_them() {
    let noon = crate::TimestampMs::parse("2026-01-31T12:00:00Z");
    let zoned = [
        "2026-01-31 12:00:00 UTC",
        "2026-01-31 13:00:00+01",
        "2026-01-31 07:00:00.000 -0500",
        "2026-01-31T17:30:00+05:30",
        "1769860800",
        "1769860800000",
    ];
    let local = [
        "2026-01-31 12:00:00",
        "2026/01/31 12:00",
        "31.01.2026 12:00",
        "1/31/26 12:00 PM",
        "Jan 31, 2026 12:00:00",
    ];
    let zone = Some(TimeZone::fixed(jiff::tz::offset(1)));
    let east = Spelling { zone, ..Spelling::default() };
    for (cells, hours) in [(&zoned[..], 0), (&local[..], 1)] {
        for cell in cells {
            assert_eq!(Spelling::default().time(cell), noon, "{cell}");
            assert_eq!(
                east.time(cell).unwrap().0,
                noon.clone().unwrap().0 - hours * 3_600_000,
                "{cell}"
            );
        }
    }
    assert_eq!(Spelling::default().time("Dec-2011").unwrap().to_string(), "2011-12-01T00:00:00Z");
    for cell in ["", "20260132", "2026-02-30", "12:00", "2026-01-31 12:00 CST", "1.2.24"] {
        assert!(Spelling::default().time(cell).is_err(), "{cell}");
    }
}

#[test]
fn ids_and_times_are_recognised() {
    let role = |name: &str, cell: fn(u32) -> String| {
        let cells: Vec<String> = (0..40).map(cell).collect();
        guess_role(name, cells.iter().map(String::as_str))
    };
    assert_eq!(role("PassengerId", |row| row.to_string()), Some(ColumnRole::Id));
    assert_eq!(role("order_id", |row| format!("{row}.0")), Some(ColumnRole::Id));
    assert_eq!(role("customer", |row| format!("75{row:02}-VHVEG")), Some(ColumnRole::Id));
    assert_eq!(role("day", |row| format!("2026-05-{:02}", row % 28 + 1)), Some(ColumnRole::Time));
    assert_eq!(role("paid_at", |row| format!("17698608{row:02}")), Some(ColumnRole::Time));
    assert_eq!(role("Name", |row| format!("Curie, Marie {row}")), Some(ColumnRole::Person));
    assert_eq!(role("name", |row| format!("Bakery on street {row}")), None);
    assert_eq!(role("terminal_id", |row| (row % 7).to_string()), None);
    assert_eq!(role("price_index", |row| format!("{row}.5")), None);
    assert_eq!(role("amount", |row| row.to_string()), None);
}

#[test]
fn a_category_has_other_spellings() {
    let has = |text: &str, other: &str| other_spellings(text).any(|it| it == other);
    assert!(has("true", "True") && has("1", "Yes") && has("3.0", "3") && has("3", "3.0"));
    assert!(has("Cafe\u{301}", "Café") && has("Café", "Cafe\u{301}"));
    assert!(has(" cook", "cook") && !has("true", "False") && !has("3.5", "3") && !has("03", "3"));
}
