//! Deterministic CBOR (RFC 8949, 4.2.1) of JSON values, as flagd hashes them.
//!
//! Whole floats become integers, and keys are sorted by their encoding.

use std::io;

use ciborium_ll::{Encoder, Header, simple};

use super::logic::datum::{Datum, Number};

/// 2^64. Whole floats below it are encoded as integers.
const UNSIGNED_END: f64 = 18_446_744_073_709_551_616.0;

type Writer<'a> = Encoder<&'a mut Vec<u8>>;

/// Returns the encoding of a value.
pub fn encode(value: &Datum<'_>) -> Vec<u8> {
    collect(|out| write(out, value))
}

/// Returns the array of two texts that `fractional` hashes if it has no explicit key.
pub fn encode_pair(first: &str, second: &str) -> Vec<u8> {
    collect(|out| {
        out.push(Header::Array(Some(2)))?;
        out.text(first, None)?;
        out.text(second, None)
    })
}

fn collect(fill: impl FnOnce(&mut Writer<'_>) -> io::Result<()>) -> Vec<u8> {
    let mut bytes = Vec::new();
    // A vector takes every write.
    drop(fill(&mut Encoder::from(&mut bytes)));
    bytes
}

fn write(out: &mut Writer<'_>, value: &Datum<'_>) -> io::Result<()> {
    match value {
        Datum::Null => out.push(Header::Simple(simple::NULL)),
        Datum::Bool(true) => out.push(Header::Simple(simple::TRUE)),
        Datum::Bool(false) => out.push(Header::Simple(simple::FALSE)),
        Datum::Number(number) => out.push(header_of(*number)),
        Datum::Text(text) => out.text(text, None),
        Datum::List(items) => {
            out.push(Header::Array(Some(items.len())))?;
            items.iter().try_for_each(|item| write(out, &item))
        }
        Datum::Object(object) => {
            let mut fields: Vec<_> = object.fields().iter().collect();
            fields.sort_unstable_by_key(|(key, _)| (key.len(), *key));

            out.push(Header::Map(Some(fields.len())))?;
            fields.into_iter().try_for_each(|(key, value)| {
                out.text(key, None)?;
                write(out, &Datum::from(value))
            })
        }
    }
}

#[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "the guard checks it")]
fn header_of(number: Number) -> Header {
    match number.as_whole().map_or(number, Number::Int) {
        Number::Int(int) if int < 0 => Header::Negative((!int).cast_unsigned()),
        Number::Int(int) => Header::Positive(int.cast_unsigned()),
        Number::Large(large) => Header::Positive(large),
        Number::Float(float) if float.fract() == 0.0 && (0.0..UNSIGNED_END).contains(&float) => {
            Header::Positive(float as u64)
        }
        Number::Float(float) if float.is_nan() => Header::Float(f64::NAN),
        Number::Float(float) => Header::Float(float),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value as Json;

    use super::*;

    /// Expected values come from the Python package cbor2 in canonical form, with whole floats
    /// changed to integers.
    #[test]
    fn values_have_their_deterministic_encoding() {
        let cases = [
            (r#"null"#, "f6"),
            (r#"true"#, "f5"),
            (r#"false"#, "f4"),
            (r#"0"#, "00"),
            (r#"23"#, "17"),
            (r#"24"#, "1818"),
            (r#"255"#, "18ff"),
            (r#"256"#, "190100"),
            (r#"65535"#, "19ffff"),
            (r#"65536"#, "1a00010000"),
            (r#"4294967295"#, "1affffffff"),
            (r#"4294967296"#, "1b0000000100000000"),
            (r#"18446744073709551615"#, "1bffffffffffffffff"),
            (r#"-1"#, "20"),
            (r#"-24"#, "37"),
            (r#"-25"#, "3818"),
            (r#"-256"#, "38ff"),
            (r#"-257"#, "390100"),
            (r#"-65537"#, "3a00010000"),
            (r#"-4294967297"#, "3b0000000100000000"),
            (r#"-9223372036854775808"#, "3b7fffffffffffffff"),
            (r#"1.0"#, "01"),
            (r#"1.5"#, "f93e00"),
            (r#"-0.0"#, "00"),
            (r#"0.1"#, "fb3fb999999999999a"),
            (r#"3.4028234663852886e+38"#, "fa7f7fffff"),
            (r#"1e+300"#, "fb7e37e43c8800759c"),
            (r#"5.960464477539063e-08"#, "f90001"),
            (r#"65504.0"#, "19ffe0"),
            (r#"65505.5"#, "fa477fe180"),
            (r#"6.103515625e-05"#, "f90400"),
            (r#"1e-07"#, "fb3e7ad7f29abcaf48"),
            (r#"1.8446744073709552e+19"#, "fa5f800000"),
            (r#"-9.223372036854776e+18"#, "3b7fffffffffffffff"),
            (r#"1e+19"#, "1b8ac7230489e80000"),
            (r#""""#, "60"),
            (r#""a""#, "6161"),
            (r#""ü""#, "62c3bc"),
            (
                r#"{"b": 1, "a": [1, 2.0, "x"], "aa": null, "": 0}"#,
                "a4600061618301026178616201626161f6",
            ),
            (r#"[1, [2, {"k": 2.5}]]"#, "82018202a1616bf94100"),
            (
                r#""xxxxxxxxxxxxxxxxxxxxxxxx""#,
                "7818787878787878787878787878787878787878787878787878",
            ),
        ];
        for (text, expected) in cases {
            let value: Json = serde_json::from_str(text).unwrap();
            assert_eq!(hex::encode(encode(&Datum::from(&value))), expected, "{text}");
        }
    }
}
