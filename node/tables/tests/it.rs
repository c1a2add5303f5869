//! Tables as people save them give the rows of the clean file, or a fault that names the cause.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::io::{Seek, Write};

use serde_json::json;
use verdict_tables::{Fields, Format, ReadOptions, TableReader, TableWriter};
use verdict_values::{Code, Faults, FieldType};

fn open(bytes: &[u8], options: &ReadOptions) -> Result<TableReader, Faults> {
    TableReader::from_stream(bytes, "rows", options, &mut |_, _| {})
}

/// Returns the shop, the amount and the day of each row, and the notes.
fn read(bytes: &[u8]) -> (Vec<String>, String) {
    let mut reader = open(bytes, &ReadOptions::default()).unwrap();
    let table = reader.read_all(100).unwrap();
    let [shop, amount, day] =
        ["shop", "amount", "day"].map(|name| table.header.find_column(name).unwrap());
    let rows = table.rows.iter().map(|row| {
        let number = table.spelling(amount).number(row.get(amount).unwrap()).unwrap();
        let time = table.spelling(day).time(row.get(day).unwrap()).unwrap();
        format!("{} {number:?} {time}", row.get(shop).unwrap())
    });
    (rows.collect(), reader.notes().join("; "))
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packed = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::best());
    packed.write_all(bytes).unwrap();
    packed.finish().unwrap()
}

const CLEAN: &str = "shop,amount,day\nCafé,1234,2026-02-01\nB,7.5,2026-02-13\nC,,2026-02-14\n";

#[test]
fn only_recorded_keys_skip_the_clean_up() {
    let read_key = |text: &str| {
        let mut table = open(text.as_bytes(), &ReadOptions::default()).unwrap();
        let keys = ["card".to_owned()];
        let fields = Fields::new(keys.iter().map(|key| (key, FieldType::Symbol)), &keys, &table);

        let row = table.read().unwrap().unwrap();
        fields.input_of(&row).unwrap().get("card").cloned()
    };
    let in_archive = |cell: &str| {
        read_key(&format!("verdict:record,card\nx,\"{}\"\n", cell.replace('"', "\"\"")))
    };

    for key in [" a", " ", "NA", "null", "4711.0"] {
        assert_eq!(in_archive(key), Some(json!(key)));
    }
    for key in ["", "\"a\"", " a\0\r"] {
        assert_eq!(in_archive(&json!(key).to_string()), Some(json!(key)));

        let record = json!({"decision": {}, "flow_hash": "00", "input": {"card": key}});
        assert_eq!(read_key(&record.to_string()), Some(json!(key)));
    }
    assert_eq!(in_archive(""), None);
    assert_eq!(read_key("id,card\nx, a\n"), Some(json!("a")));
}

#[test]
fn every_form_gives_the_clean_rows() {
    let (clean, notes) = read(CLEAN.as_bytes());
    assert_eq!((clean[0].as_str(), notes.as_str()), ("Café Some(1234.0) 2026-02-01T00:00:00Z", ""));
    let objects = [
        r#"{"shop":"Café","amount":1234,"day":"2026-02-01","note":"a,\"]"}"#,
        r#"{"day":"2026-02-13","shop":"B","amount":7.5}"#,
        r#"{"shop":"C","amount":null,"day":"2026-02-14"}"#,
    ];
    let forms: [(Vec<u8>, &str); 18] = [
        ("shop;amount;day\r\nCafé;1.234;01.02.2026\r\nB;7,5;13.02.2026\r\nC;NA;14.02.2026\r\n".into(), ""),
        ("shop,amount,day\nCafé,\"$1,234\",2/1/2026\nB,$7.50,2/13/2026\nC,,2/14/2026".into(), ""),
        (format!("\u{feff}{}", CLEAN.replace(',', "\t")).encode_utf16().flat_map(u16::to_le_bytes).collect(), ""),
        (gzip(CLEAN.as_bytes()), ""),
        (objects.join("\n").into(), ""),
        (format!("\u{feff}[\n  {}\n]\n", objects.join(",\n  ").replace("\":", "\":\n")).into(), ""),
        (format!("Sales of February\n\n{CLEAN}").into(), "line 3 is read as the header"),
        (format!("Sales,,\n,,\n{CLEAN}Total,1241.5,\n,,\n,,\n").into(), "line 7 holds totals"),
        (",shop,amount,day\n0,Café,1234,2026-02-01\n1,B,7.5,2026-02-13\n2,C,,2026-02-14\n".into(), "`index`"),
        ("\"shop\",\"amount\",\"day\"\n\"8\",\"Café\",1234,2026-02-01\n\"3\",\"B\",7.5,2026-02-13\n\"5\",\"C\",NA,2026-02-14\n".into(), "`index`"),
        (format!("{CLEAN}\n\nSource: the till\nSum of all shops: 1241.5\n").into(), "from 7 on are remarks"),
        (CLEAN.replace('\n', ",\n").into(), ""),
        (CLEAN.replace("\nB", "\n,,\n  \n,,,,\nB").into(), "without any value"),
        (include_bytes!("files/openpyxl.xlsx").into(), "title"),
        (include_bytes!("files/pandas-snappy.parquet").into(), ""),
        (include_bytes!("files/pandas-gzip.parquet").into(), ""),
        (include_bytes!("files/pandas-int96.parquet").into(), ""),
        (include_bytes!("files/duckdb-zstd.parquet").into(), ""),
    ];
    for (position, (bytes, note)) in forms.iter().enumerate() {
        let (rows, notes) = read(bytes);
        assert_eq!(rows, clean, "form {position}");
        assert!(
            notes.contains(note) && notes.is_empty() == note.is_empty(),
            "form {position}: {notes}"
        );
    }
}

#[test]
fn a_text_has_the_encoding_of_its_mark_or_the_stated_one() {
    let read_shop = |bytes: &[u8], encoding| {
        let options = ReadOptions { encoding, ..ReadOptions::default() };
        let table = open(bytes, &options).ok()?.read_all(1).ok()?;
        Some(table.rows.get(0)?.get(0)?.to_owned())
    };

    let western = b"shop,amount\nM\xfcller,1\n";
    assert_eq!(read_shop(western, None), None);
    for (bytes, encoding) in [
        (&western[..], encoding_rs::WINDOWS_1252),
        (b"shop,amount\nM\x9fller,1\n", encoding_rs::MACINTOSH),
        ("\u{feff}shop,amount\nMüller,1\n".as_bytes(), encoding_rs::WINDOWS_1252),
    ] {
        assert_eq!(read_shop(bytes, Some(encoding)).as_deref(), Some("Müller"));
    }
}

#[test]
fn a_shop_named_total_is_a_row_and_a_column_of_sets_has_no_title() {
    assert_eq!(read(format!("{CLEAN}Total,45,2026-02-15\n").as_bytes()).0.len(), 4);
    let reader = open(b"tags\na;b\nc;d\ne;f\n", &ReadOptions::default()).unwrap();
    assert_eq!((reader.header().get(0), reader.rows()), (Some("tags"), 3));
}

#[test]
fn a_point_that_may_group_thousands_is_never_guessed_in_silence() {
    let options = ReadOptions::default();
    for text in ["a\tb\n7.500\tx\n", "a;b\n7.500;x\n", "a|b\n7.500|x\n"] {
        let number = open(text.as_bytes(), &options).unwrap().spelling("a").number("7.500");
        assert!(number.unwrap_err().contains("--decimal"), "{text}");
    }
    let reader = open(b"a,b\n7.500,x\n\"2,5\",y\n", &options).unwrap();
    assert!(reader.notes()[0].contains("`a` are read with a decimal comma"));
}

#[test]
fn rows_without_values_keep_their_place() {
    let options = ReadOptions { keeps_blank_rows: true, ..ReadOptions::default() };
    let lines = |text: &str| -> Vec<u32> {
        let rows = open(text.as_bytes(), &options).unwrap().read_rows(100).unwrap();
        rows.iter().map(|row| row.line).collect()
    };
    assert_eq!(lines("a,b\n,\n1,2\n,\n"), [2, 3, 4]);
    assert_eq!(lines("a,b\n1,2\n,\n,\n"), [2], "the padding of a spreadsheet");
    assert_eq!(lines("a\nx\n\n\"y\nz\"\nw\n\n"), [2, 3, 4, 6]);
}

#[test]
fn faults_name_their_line_and_cause() {
    let packed = gzip(CLEAN.as_bytes());
    for (bytes, line, part) in [
        (&b"{}\n\n[1]\n"[..], Some(3), "one JSON object a line"),
        (b"{}\n{\"a\":1,\"a\":2}\n", Some(2), "`a` occurs twice"),
        (b"[{\"a\":1},", None, "ends too early"),
        (b"a,b\n1,\"2\n3,4\n", Some(2), "never closed"),
        (b"a,b\n1,2\n3\n", Some(3), "1 cell"),
        (b"a,b\n1,2\n\n3\n4,5\n", Some(4), "1 cell"),
        (b"id,amount\n1,12,50\n2,7,25\n3,1,10\n", Some(2), "3 cells"),
        (b"a,,b\n1,2,3\n", Some(1), "column 2 has no name"),
        (b"PK\x03\x04....", None, "ZIP"),
        (b"PAR1\x15...", None, "cannot be read"),
        (&packed[..packed.len() - 9], None, "cannot be read"),
    ] {
        let fault = open(bytes, &ReadOptions::default()).err().unwrap().remove(0);
        assert_eq!((fault.line, fault.file.as_deref()), (line, Some("rows")), "{fault:?}");
        assert!(fault.message.contains(part), "{fault:?}");
    }
    let bomb = gzip(&vec![b'a'; 1 << 20]).repeat(257);
    assert_eq!(open(&bomb, &ReadOptions::default()).err().unwrap()[0].code, Code::LimitExceeded);
}

#[test]
fn json_keeps_the_digits_that_a_float_would_lose() {
    let text = r#"{"a":1.5,"b":12345678901234567.89,"c":9007199254740993,"d":1e400,"e":[1.5]}"#;
    let row = open(text.as_bytes(), &ReadOptions::default()).unwrap().read().unwrap().unwrap();
    let expected = json!({
        "a": 1.5, "b": "12345678901234567.89", "c": 9_007_199_254_740_993_i64, "d": "1e400", "e": [1.5],
    });
    assert_eq!(json!(row.typed), expected);

    let export = format!(r#"{{"input":{text}}}"#);
    let row = open(export.as_bytes(), &ReadOptions::default()).unwrap().read().unwrap().unwrap();
    assert_eq!(json!(row.typed), json!({ "input": expected }));
}

#[test]
fn written_rows_are_read_unchanged() {
    let rows = [json!({"a": "x, \"y\"\nz", "b": 1, "c": 0.5, "d": true}), json!({"a": "007"})];
    for format in [Format::Csv, Format::JsonLines, Format::Parquet] {
        let mut file = tempfile::tempfile().unwrap();
        let columns = ["a", "b", "c", "d"].map(String::from).to_vec();
        let mut writer = TableWriter::new(file.try_clone().unwrap(), format, columns).unwrap();
        rows.iter().for_each(|row| writer.write(row.as_object().unwrap()).unwrap());
        writer.finish().unwrap();
        file.rewind().unwrap();
        let mut reader =
            TableReader::open(file, "rows", &ReadOptions::default(), &mut |_, _| {}).unwrap();
        let table = reader.read_all(2).unwrap();
        let cells: Vec<&str> = table.rows.iter().flat_map(|row| row.iter()).collect();
        assert_eq!(cells, ["x, \"y\"\nz", "1", "0.5", "true", "007", "", "", ""], "{format:?}");
    }
}
