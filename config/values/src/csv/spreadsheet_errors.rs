//! Detection of values that a spreadsheet program changed.

/// Describes the damage if a spreadsheet program replaced the original text: a long number without
/// its last digits (`4.11111E+15`), or the error of a formula (`#N/A`).
#[must_use]
pub fn describe_spreadsheet_error(text: &str) -> Option<&'static str> {
    const ERRORS: [&str; 7] = ["#N/A", "#REF!", "#NAME?", "#VALUE!", "#DIV/0!", "#NUM!", "#NULL!"];
    let text = text.trim();
    if ERRORS.contains(&text) {
        return Some("it is the error of a formula in a spreadsheet: correct the cell there");
    }
    is_shortened(text).then_some(
        "it is a long number whose last digits a spreadsheet program dropped: format the column as \
         text there, and enter the number again",
    )
}

/// Returns whether a text is a rounded number in the notation of spreadsheet programs, with more
/// digits than it shows.
fn is_shortened(text: &str) -> bool {
    let Some((mantissa, exponent)) = text.split_once("E+") else { return false };
    let (whole, fraction) = mantissa.split_once(['.', ',']).unwrap_or((mantissa, ""));
    let are_digits = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    whole.len() == 1
        && are_digits(whole)
        && are_digits(fraction)
        && exponent.len() == 2
        && exponent.parse::<usize>().is_ok_and(|exponent| exponent > fraction.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spreadsheet_errors_are_detected() {
        for text in ["4.11111E+15", "5E+15", " 1.23E+11 ", "#N/A", "#REF!"] {
            assert!(describe_spreadsheet_error(text).is_some(), "{text}");
        }
        for text in ["4.11E+2", "411111", "E+15", "1e15", "#crypto", "41.1E+15", "1.2E+x1", ""] {
            assert!(describe_spreadsheet_error(text).is_none(), "{text}");
        }
    }
}
