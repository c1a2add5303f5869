//! Tests of texts that look the same and have other code points.

use super::*;

#[test]
fn texts_that_look_the_same_match_from_version_3_on() {
    let matches = |column: &str, cell: &str, value: Value, version| {
        let table = compile_for(
            &format!("{column}\n{cell}"),
            HitPolicy::First,
            &Effect::default(),
            version,
        );
        !evaluate(&table.unwrap(), &given(&[(column, value)])).rows.is_empty()
    };
    let plain = "S\u{e3}o Tom\u{e9}";
    let odd = [
        plain.replace(' ', "\u{a0}"),
        plain.replace(' ', "  "),
        plain.replace(' ', "\u{200b} "),
        plain.replace('\u{e9}', "e\u{301}"),
    ];
    for odd in odd.iter().map(String::as_str) {
        for (cell, value) in [(plain, odd), (odd, plain)] {
            for (version, is_same) in
                [(EvaluationVersion::V2, false), (EvaluationVersion::V3, true)]
            {
                assert_eq!(matches("country", cell, text(value), version), is_same, "{odd:?}");
                assert_eq!(matches("tags", cell, Value::set([value]), version), is_same, "{odd:?}");
                let negated = format!("not({cell})");
                assert_eq!(matches("country", &negated, text(value), version), !is_same, "{odd:?}");
            }
        }
    }
    assert!(!matches("country", "A B", text("AB"), EvaluationVersion::V3));
}
