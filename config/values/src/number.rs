//! Exact parser of numbers in text.
//!
//! The same text must mean the same number in a table, a list, a rule and a data file. There is
//! therefore one grammar: an optional sign, digits with an optional point, and an optional exponent
//! (`-12.50`, `.5`, `1e3`). The parser rejects thousands separators, decimal commas, underscores,
//! other bases and digits of other scripts, because people and programs read them differently.

use rust_decimal::Decimal;

/// Maximum length of a number in bytes.
const NUMBER_BYTES_MAX: usize = 128;
/// Largest exponent, with either sign, that a decimal can need.
const EXPONENT_MAX: i64 = 60;

/// The parts of a number: sign, digits before the point, digits after the point, exponent.
struct NumberParts<'t> {
    sign: &'t str,
    whole: &'t str,
    fraction: &'t str,
    exponent: i64,
}

fn split_number(text: &str) -> Option<NumberParts<'_>> {
    let unsigned = text.strip_prefix(['+', '-']).unwrap_or(text);
    let sign = if text.starts_with('-') { "-" } else { "" };
    let (mantissa, exponent) = match unsigned.split_once(['e', 'E']) {
        Some((mantissa, exponent)) => (mantissa, Some(exponent)),
        None => (unsigned, None),
    };
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let is_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    if !is_digits(whole) || !is_digits(fraction) || whole.len() + fraction.len() == 0 {
        return None;
    }
    let exponent = match exponent {
        None => 0,
        Some(text) => {
            let digits = text.strip_prefix(['+', '-']).unwrap_or(text);
            if digits.is_empty() || digits.len() > 6 || !is_digits(digits) {
                return None;
            }
            text.parse().ok()?
        }
    };
    Some(NumberParts { sign, whole, fraction, exponent })
}

/// Returns a message that explains why a text is not a number and how to correct it.
#[must_use]
pub fn invalid_number_message(text: &str) -> String {
    let excerpt = crate::excerpt::quote_excerpt(text);
    let has_digit = text.chars().any(|character| character.is_numeric());
    let advice = if !has_digit {
        "write a number like 1000 or 2.5"
    } else if text.chars().any(|character| character.is_numeric() && !character.is_ascii()) {
        "write the digits 0 to 9"
    } else if text.contains([',', '_', '\'', ' ', '\u{a0}', '\u{202f}', '\u{2009}']) {
        "write it without separators of thousands and with a decimal point, like 1000 or 1000.5"
    } else if text.len() > NUMBER_BYTES_MAX {
        "write fewer digits"
    } else {
        "write a number like 1000, 2.5 or 1e3, in decimal digits and without a unit"
    };
    format!("{excerpt} is no number: {advice}")
}

/// Parses a decimal exactly.
///
/// # Errors
/// A message if the text is not a number, or does not fit a decimal of 28 digits.
pub fn parse_decimal(text: &str) -> Result<Decimal, String> {
    let found = split_number(text).filter(|_| text.len() <= NUMBER_BYTES_MAX);
    let Some(parts) = found else { return Err(invalid_number_message(text)) };
    let too_long = || {
        let excerpt = crate::excerpt::quote_excerpt(text);
        format!(
            "{excerpt} has more digits than a decimal holds (28): it would be rounded; shorten it"
        )
    };
    let plain = without_exponent(&parts).ok_or_else(too_long)?;
    Decimal::from_str_exact(&plain).map_err(|_| too_long())
}

/// Writes the number without an exponent. A long number also loses the zeros at its ends.
fn without_exponent(parts: &NumberParts<'_>) -> Option<String> {
    let digits = format!("{}{}", parts.whole, parts.fraction);
    let is_zero = digits.bytes().all(|digit| digit == b'0');
    if parts.exponent == 0 && digits.len() <= 28 {
        let whole = if parts.whole.is_empty() { "0" } else { parts.whole };
        let point = if parts.fraction.is_empty() { "" } else { "." };
        return Some(format!("{}{whole}{point}{}", parts.sign, parts.fraction));
    }
    if is_zero {
        return Some("0".to_owned());
    }
    if parts.exponent.abs() > EXPONENT_MAX + NUMBER_BYTES_MAX as i64 {
        return None;
    }
    // The value is `digits` with the point moved `scale` places to the left.
    let scale = i64::try_from(parts.fraction.len()).ok()? - parts.exponent;
    let trimmed = digits.trim_end_matches('0');
    let scale = scale - i64::try_from(digits.len() - trimmed.len()).ok()?;
    let trimmed = trimmed.trim_start_matches('0');
    if scale <= 0 {
        let zeros = usize::try_from(-scale).ok().filter(|zeros| trimmed.len() + zeros <= 29)?;
        return Some(format!("{}{trimmed}{}", parts.sign, "0".repeat(zeros)));
    }
    let scale = usize::try_from(scale).ok().filter(|scale| *scale <= 28)?;
    let padded = format!("{trimmed:0>width$}", width = scale + 1);
    let (whole, fraction) = padded.split_at(padded.len() - scale);
    Some(format!("{}{whole}.{fraction}", parts.sign))
}

/// Parses a finite float.
///
/// # Errors
/// A message if the text is not a number.
pub fn parse_float(text: &str) -> Result<f64, String> {
    split_number(text)
        .filter(|_| text.len() <= NUMBER_BYTES_MAX)
        .and_then(|_| text.parse::<f64>().ok())
        .filter(|number| number.is_finite())
        .ok_or_else(|| invalid_number_message(text))
}

/// Returns whether a float preserves every digit of its original text.
#[must_use]
pub fn is_exact_in_float(text: &str, number: f64) -> bool {
    let normal = |text: &str| {
        let parts = split_number(text)?;
        let digits = format!("{}{}", parts.whole, parts.fraction);
        let trimmed = digits.trim_end_matches('0');
        let exponent = parts.exponent - i64::try_from(parts.fraction.len()).ok()?
            + i64::try_from(digits.len() - trimmed.len()).ok()?;
        let significant = trimmed.trim_start_matches('0').to_owned();
        let is_zero = significant.is_empty();
        Some((significant, if is_zero { 0 } else { exponent }))
    };
    let Some(written) = normal(text) else { return false };
    let is_written = |shortest: String| normal(&shortest).as_ref() == Some(&written);

    // A float can lie halfway between two shortest texts. Rust prints the upper one, and JSON the even one.
    is_written(format!("{number:e}")) || is_written(serde_json::Value::from(number).to_string())
}

/// Returns whether a JSON number loses digits when it is parsed.
#[must_use]
pub fn is_rounded_in_json(text: &str) -> bool {
    let is_whole = text.parse::<i64>().is_ok() || text.parse::<u64>().is_ok();
    !is_whole && !text.parse::<f64>().is_ok_and(|number| is_exact_in_float(text, number))
}

/// Returns the first number in a JSON text that loses digits when it is parsed.
#[must_use]
pub fn first_rounded_in_json(json: &str) -> Option<&str> {
    let mut rest = json;
    loop {
        rest = &rest[rest.find(|one: char| one == '"' || one == '-' || one.is_ascii_digit())?..];
        if let Some(text) = rest.strip_prefix('"') {
            let mut is_escaped = false;
            let end = text.find(|one| {
                let ends = one == '"' && !is_escaped;
                is_escaped = one == '\\' && !is_escaped;
                ends
            })?;
            rest = &text[end + 1..];
            continue;
        }
        let is_part = |one: char| one.is_ascii_alphanumeric() || "+-.".contains(one);
        let end = rest.find(|one| !is_part(one)).unwrap_or(rest.len());
        let (number, behind) = rest.split_at(end);
        if is_rounded_in_json(number) {
            return Some(number);
        }
        rest = behind;
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn decimals_are_exact_or_rejected() {
        let check = |text: &str, expected: Option<&str>| {
            let found = parse_decimal(text).ok().map(|number| number.to_string());
            assert_eq!(found.as_deref(), expected, "{text}");
        };
        check("1.10", Some("1.10"));
        check("-0.5", Some("-0.5"));
        check("+.5", Some("0.5"));
        check("5.", Some("5"));
        check("1e3", Some("1000"));
        check("12.5e-3", Some("0.0125"));
        check("12345678901234567.89", Some("12345678901234567.89"));
        check("1.123456789012345678", Some("1.123456789012345678"));
        check("1.00000000000000000000000000000000000", Some("1"));
        check("79228162514264337593543950335", Some("79228162514264337593543950335"));
        check("79228162514264337593543950336", None);
        check("0.00000000000000000000000000001", None);
        check("1.00000000000000000000000000001", None);
        check("1e-29", None);
        check("1e29", None);
        check("0e999", Some("0"));
        for text in [
            "1,000",
            "1.000,5",
            "1 000",
            "1\u{a0}000",
            "1_000",
            "1'000",
            "0x10",
            "0b1",
            "١٠",
            "１０",
            "1e",
            "e3",
            ".",
            "",
            "-",
            "--1",
            "+-1",
            "1.2.3",
            "inf",
            "NaN",
            "10%",
            "10k",
            "€5",
            "1e1e1",
            " 1",
        ] {
            check(text, None);
            assert!(parse_float(text).is_err(), "{text}");
        }
    }

    #[test]
    fn floats_that_lose_digits_are_detected() {
        let check = |text: &str, expected: bool| {
            assert_eq!(is_exact_in_float(text, text.parse().unwrap()), expected, "{text}");
        };
        check("0.1", true);
        check("1.50", true);
        check("100000000000000000000", true);
        check("1e3", true);
        check("0.0", true);
        check("-0.30000000000000004", true);
        check("1.123456789012345678", false);
        check("12345678901234567.89", false);
        check("9007199254740993", false);
        check("1e-400", false);
    }

    #[test]
    fn a_float_keeps_the_digits_that_programs_print() {
        // Python and JavaScript print the first for 0.99228668212890625, and Rust the second.
        assert!(!is_rounded_in_json("0.9922866821289062"));
        assert!(!is_rounded_in_json("0.9922866821289063"));
        assert!(is_rounded_in_json("0.99228668212890624"));

        // Models give single floats, of which many lie halfway.
        for step in 0..1 << 17 {
            let number = f64::from(step) / f64::from(1 << 17);
            let json = serde_json::to_string(&number).unwrap();
            assert!(!is_rounded_in_json(&json), "{json}");
        }
    }

    #[test]
    fn numbers_that_json_rounds_are_found_outside_strings() {
        let check = |json: &str, expected: Option<&str>| {
            assert_eq!(first_rounded_in_json(json), expected, "{json}");
        };
        check(r#"{"a":[1.5,-2e3,18446744073709551615],"b":"1.123456789012345678"}"#, None);
        check(r#"{"1.123456789012345678":"\\\"1.123456789012345678\\"}"#, None);
        check(r#"{"a":{"b":[0,1.123456789012345678]}}"#, Some("1.123456789012345678"));
        check("-12345678901234567.89", Some("-12345678901234567.89"));
        check("18446744073709551617", Some("18446744073709551617"));
        check(r#""open"#, None);
        check("", None);
    }

    proptest! {
        #![proptest_config(ProptestConfig {
            failure_persistence: None,
            ..ProptestConfig::default()
        })]

        #[test]
        fn every_decimal_round_trips(mantissa in any::<i64>(), scale in 0u32..28) {
            let number = Decimal::new(mantissa, scale);
            prop_assert_eq!(parse_decimal(&number.to_string()).unwrap(), number);
            let scientific = format!("{mantissa}e-{scale}");
            prop_assert_eq!(parse_decimal(&scientific).unwrap(), number);
        }

        #[test]
        fn any_text_is_parsed_exactly_or_rejected(text in "[-+0-9.eE_, x]{0,40}") {
            if let Ok(number) = parse_decimal(&text) {
                let float: f64 = text.parse().unwrap();
                let near = f64::try_from(number).unwrap();
                prop_assert!((near - float).abs() <= float.abs() * 1e-12, "{} {}", text, number);
            }
        }
    }
}
