//! Times as databases, spreadsheets and people write them.

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime;
use jiff::tz::TimeZone;

use super::{Spelling, SpellingEvidence};
use crate::TimestampMs;
use crate::excerpt::quote_excerpt;

/// Dates with one reading. Those with two fields mean the first day of the month.
const DATES: [&str; 12] = [
    "%Y-%m-%d",
    "%Y/%m/%d",
    "%Y.%m.%d",
    "%d %b %Y",
    "%d-%b-%Y",
    "%b %d, %Y",
    "%b %d %Y",
    "%d %B %Y",
    "%B %d, %Y",
    "%Y-%m",
    "%b-%Y",
    "%b %Y",
];
const CLOCKS: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S %p", "%I:%M %p"];

/// The order of day and month in a date that ends with its year.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DateOrder {
    /// `31/01/2026`
    DayFirst,
    /// `01/31/2026`
    MonthFirst,
}

/// A cell that is a date, perhaps with a time of day.
struct Written {
    /// The date with the day first, and with the month first.
    dates: [Option<Date>; 2],
    clock: Option<Time>,
    zone: Option<TimeZone>,
}

impl Written {
    fn new(cell: &str) -> Option<Self> {
        // The time of day begins with the digits before the first colon.
        let (date, clock) = match cell.split_once(':') {
            Some((before, _)) => {
                let date = before.trim_end_matches(|digit: char| digit.is_ascii_digit());
                (date.strip_suffix(['T', ' '])?.trim_end_matches([',', ' ']), &cell[date.len()..])
            }
            None => (cell, ""),
        };
        let dates = read_date(date).filter(|dates| dates.iter().any(Option::is_some))?;
        if clock.is_empty() {
            return Some(Self { dates, clock: None, zone: None });
        }
        let utc = ["Z", "UTC", "GMT"].into_iter().find_map(|name| clock.strip_suffix(name));
        let (clock, zone) = match (utc, clock.find(['+', '-'])) {
            (_, Some(at)) => (&clock[..at], Some(read_offset(&clock[at..])?)),
            (Some(clock), None) => (clock, Some(TimeZone::UTC)),
            (None, None) => (clock, None),
        };
        let clock = CLOCKS.iter().find_map(|form| Time::strptime(form, clock.trim_end()).ok())?;
        Some(Self { dates, clock: Some(clock), zone })
    }
}

fn read_offset(text: &str) -> Option<TimeZone> {
    let text = text.trim_end_matches(" UTC").replace(':', "");
    Some(TimeZone::fixed(strtime::parse("%z", format!("{text:0<5}")).ok()?.offset()?))
}

fn read_date(text: &str) -> Option<[Option<Date>; 2]> {
    let parts: Vec<&str> = text.split(['/', '-', '.']).collect();
    if let [first, second, year] = parts[..]
        && first.len() <= 2
        && let (Ok(first), Ok(second)) = (first.parse::<i8>(), second.parse::<i8>())
    {
        let year = match (year.len(), year.parse::<i16>().ok()?) {
            (4, year) => year,
            // As in POSIX. `1.2.24` is rather a version, and `26-01-31` has more readings.
            (2, year) if text.contains('/') => year + if year < 69 { 2000 } else { 1900 },
            _ => return None,
        };
        let day_first = Date::new(year, second, first).ok();
        // Nobody writes the month first with points.
        let month_first = Date::new(year, first, second).ok().filter(|_| !text.contains('.'));
        return Some([day_first, month_first]);
    }
    let has_year = text.split(|other: char| !other.is_ascii_digit()).any(|part| part.len() == 4);
    let read = |form: &&str| {
        let fields = strtime::parse(form, text).ok()?;
        let year = fields.year().filter(|year| *year >= 1000)?;
        Date::new(year, fields.month()?, fields.day().unwrap_or(1)).ok()
    };
    // A number such as -1234.5 takes this path for each cell of its column.
    let may_be_date = has_year && text.parse::<f64>().is_err();
    Some([may_be_date.then(|| DATES.iter().find_map(read)).flatten(); 2])
}

/// Returns whether a cell is written as a date.
pub(super) fn is_date(cell: &str) -> bool {
    cell.len() <= super::numbers::BYTES_MAX && Written::new(cell).is_some()
}

/// Reads seconds, milliseconds, microseconds or nanoseconds since 1970. Their ranges do not overlap
/// between 1973 and 2286.
fn read_epoch(cell: &str) -> Option<TimestampMs> {
    let number: f64 = cell.parse().ok()?;
    let mut readings = [1e3, 1.0, 1e-3, 1e-6].into_iter().map(|factor| number * factor);
    Some(TimestampMs(readings.find(|ms| (1e11..1e13).contains(ms))?.round() as i64))
}

impl Spelling {
    /// Returns whether a cell is a date with two readings.
    #[must_use]
    pub fn has_two_dates(&self, cell: &str) -> bool {
        let dates = Written::new(cell.trim()).map(|written| written.dates);
        self.date_order.is_none() && matches!(dates, Some([Some(one), Some(other)]) if one != other)
    }

    /// Reads a time.
    ///
    /// # Errors
    /// The cell is no time, or has two readings.
    pub fn time(&self, cell: &str) -> Result<TimestampMs, String> {
        let cell = cell.trim();
        if let Some(at) = self.zone.is_none().then(|| read_plain(cell)).flatten() {
            return Ok(at);
        }
        let strict = TimestampMs::parse(cell);
        if strict.is_ok() && (self.zone.is_none() || cell.starts_with("9999")) {
            return strict;
        }
        let Some(Written { dates, clock, zone }) = Written::new(cell) else {
            return read_epoch(cell).map_or(strict, Ok);
        };
        let date = match (self.date_order, dates) {
            (Some(DateOrder::DayFirst), [date, _]) | (Some(DateOrder::MonthFirst), [_, date]) => {
                date
            }
            (None, [Some(one), Some(other)]) if one != other => {
                return Err(format!(
                    "{} is {one} or {other}: add --date-order dmy or --date-order mdy",
                    quote_excerpt(cell)
                ));
            }
            (None, [one, other]) => one.or(other),
        };
        let zone = zone.or_else(|| self.zone.clone()).unwrap_or(TimeZone::UTC);
        let local = date.map(|date| DateTime::from_parts(date, clock.unwrap_or_default()));
        let at = local.and_then(|local| zone.to_timestamp(local).ok());
        at.map_or(strict, |at| Ok(TimestampMs(at.as_millisecond()).min(TimestampMs::FOR_EVER)))
    }
}

/// Reads `2026-01-31 12:00:00` as UTC. Most large files have this form, and trying all others costs
/// more than the rest of a row.
fn read_plain(cell: &str) -> Option<TimestampMs> {
    let bytes: &[u8; 19] = cell.strip_suffix('Z').unwrap_or(cell).as_bytes().try_into().ok()?;
    let [a, b, c, d, b'-', e, f, b'-', g, h, b' ' | b'T', i, j, b':', k, l, b':', m, n] = *bytes
    else {
        return None;
    };
    let number = |tens: u8, ones: u8| {
        (tens.is_ascii_digit() && ones.is_ascii_digit()).then(|| (tens - b'0') * 10 + (ones - b'0'))
    };
    let part = |tens, ones| number(tens, ones).map(u8::cast_signed);
    let year = i16::from(number(a, b)?) * 100 + i16::from(number(c, d)?);
    let (month, day) = (part(e, f)?, part(g, h)?);
    let local = DateTime::new(year, month, day, part(i, j)?, part(k, l)?, part(m, n)?, 0).ok()?;
    let at =
        jiff::tz::Offset::UTC.to_timestamp(local).ok().filter(|_| (1000..9999).contains(&year))?;
    Some(TimestampMs(at.as_millisecond()))
}

impl SpellingEvidence {
    pub(super) fn add_time(&mut self, cell: &str) {
        // Only dates that end with the year show an order, and one time shows a lack of zones.
        let may_show_order = cell.bytes().take(3).skip(1).any(|byte| b"/-".contains(&byte));
        if !may_show_order && (self.lacks_zone || !cell.contains(':') || cell.ends_with('Z')) {
            return;
        }
        let Some(Written { dates, clock, zone }) = Written::new(cell) else { return };
        self.orders[0] |= dates[1].is_none();
        self.orders[1] |= dates[0].is_none();
        self.lacks_zone |= clock.is_some() && zone.is_none();
    }
}
