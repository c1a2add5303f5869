//! The text of a time in a response, without the machinery of `Display`.

use verdict_config::TimestampMs;

const DAY_MS: u64 = 86_400_000;
/// A time in the year 9,892. `Display` writes the later ones, and those before 1970.
const TIME_MS_MAX: u64 = 250_000_000_000_000;

/// Appends a time as JSON.
pub fn write_time(time: &TimestampMs, out: &mut Vec<u8>) -> serde_json::Result<()> {
    let Ok(time_ms @ ..=TIME_MS_MAX) = u64::try_from(time.0) else {
        return serde_json::to_writer(out, time);
    };
    let [year, month, day] = date_of(time_ms / DAY_MS);
    let seconds = time_ms % DAY_MS / 1_000;

    let mut text = *b"\"0000-00-00T00:00:00.000";
    write_digits(year, &mut text[1..5]);
    write_digits(month, &mut text[6..8]);
    write_digits(day, &mut text[9..11]);
    write_digits(seconds / 3_600, &mut text[12..14]);
    write_digits(seconds / 60 % 60, &mut text[15..17]);
    write_digits(seconds % 60, &mut text[18..20]);
    write_digits(time_ms % 1_000, &mut text[21..]);
    out.extend_from_slice(&text);

    // The fraction has no zeros at its end.
    while out.last() == Some(&b'0') {
        out.pop();
    }
    out.pop_if(|last| *last == b'.');
    out.extend_from_slice(b"Z\"");
    Ok(())
}

#[inline]
fn write_digits(mut number: u64, digits: &mut [u8]) {
    for digit in digits.iter_mut().rev() {
        *digit = b'0' + (number % 10) as u8;
        number /= 10;
    }
}

/// Returns year, month and day for the days since 1970. It counts eras of 400 years that begin in March.
const fn date_of(days: u64) -> [u64; 3] {
    let era = (days + 719_468) / 146_097;
    let of_era = (days + 719_468) % 146_097;
    let years = (of_era - of_era / 1_460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * years + years / 4 - years / 100);
    let months = (5 * of_year + 2) / 153;

    let year = 400 * era + years;
    let day = of_year - (153 * months + 2) / 5 + 1;
    if months < 10 { [year, months + 3, day] } else { [year + 1, months - 9, day] }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_time_has_the_bytes_of_serialize() {
        let last = TIME_MS_MAX as i64;
        let each_day = (0..50_000).map(|day| day * 86_399_993);
        let far = (0..=last).step_by(99_999_999_977);

        for time in each_day.chain(far).chain([i64::MIN, -1, last, last + 1, i64::MAX]) {
            let mut written = Vec::new();
            write_time(&TimestampMs(time), &mut written).unwrap();
            assert_eq!(written, serde_json::to_vec(&TimestampMs(time)).unwrap(), "{time}");
        }
    }
}
