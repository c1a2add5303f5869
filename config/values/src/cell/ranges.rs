//! Ranges of numbers, in which scores, ages and incomes are often published.

use super::Spelling;
use super::numbers::BYTES_MAX;

/// Minimum number of different ranges that show a column of numbers.
const RANGES_MIN: usize = 3;

impl Spelling {
    /// Returns the ends of `735-739`, `18 to 24` or `(0, 10]`. For `65+` and `<18` both are the number.
    #[must_use]
    pub fn range(&self, cell: &str) -> Option<[f64; 2]> {
        let cell = Some(cell.trim()).filter(|cell| cell.len() <= BYTES_MAX)?;
        let number = |text: &str| {
            // Codes and months begin with 0.
            let is_code = matches!(text.trim().as_bytes(), [b'0', b'0'..=b'9', ..]);
            let number: f64 = self.plain_number(text).ok()??.parse().ok()?;
            (number.is_finite() && !is_code).then_some(number)
        };
        let open = ["<=", ">=", "<", ">"].into_iter().find_map(|sign| cell.strip_prefix(sign));
        if let Some(end) = open.or_else(|| cell.strip_suffix('+')) {
            return Some([number(end)?; 2]);
        }
        let interval = cell.strip_prefix(['(', '[']).and_then(|rest| rest.strip_suffix([')', ']']));
        let (low, high) = match interval {
            Some(inner) => inner.split_once(", ")?,
            None => [" to ", "–", "-"].into_iter().find_map(|sign| cell.split_once(sign))?,
        };
        // In `5-10%` the sign belongs to both ends.
        let percent = if high.ends_with('%') && !low.contains('%') { "%" } else { "" };
        Some([number(&format!("{low}{percent}"))?, number(high)?]).filter(|[low, high]| low < high)
    }

    /// Returns the number in the middle of a range.
    #[must_use]
    pub fn middle(&self, cell: &str) -> Option<f64> {
        self.range(cell).map(|[low, high]| low.midpoint(high))
    }

    /// Returns whether distinct cells divide one scale. Telephone numbers and results of games
    /// overlap.
    pub fn are_ranges<'a>(&self, distinct: impl Iterator<Item = &'a str>) -> bool {
        let given = distinct.filter(|cell| !super::is_missing(cell));
        let ends = |cell| self.range(cell).or_else(|| Some([self.number(cell).ok()??; 2]));
        let Some(mut ranges) = given.map(ends).collect::<Option<Vec<_>>>() else { return false };
        ranges
            .sort_by(|left, right| left[0].total_cmp(&right[0]).then(left[1].total_cmp(&right[1])));
        ranges.iter().filter(|[low, high]| low < high).count() >= RANGES_MIN
            && ranges.windows(2).all(|pair| pair[0][1] <= pair[1][0] && pair[0] != pair[1])
    }
}
