//! Times as databases, spreadsheets and people write them.

use jiff::civil::{Date, DateTime, Time};
use jiff::fmt::strtime;
use jiff::tz::{Disambiguation, TimeZone};
use serde::{Deserialize, Serialize};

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
/// Number of cells that show whether a column has compact times.
const COMPACT_CELLS: u64 = 100;
/// Abbreviations of zones with their offsets. `CST` and `IST` each have several meanings.
const ZONES: &str = "WET+00 WEST+01 BST+01 CET+01 CEST+02 MEZ+01 MESZ+02 EET+02 EEST+03 MSK+03 \
    SGT+08 HKT+08 AWST+08 JST+09 KST+09 AEST+10 AEDT+11 NZST+12 NZDT+13 BRT-03 EDT-04 EST-05 \
    CDT-05 MDT-06 MST-07 PDT-07 PST-08 HST-10";
const CLOCKS: [&str; 4] = ["%H:%M:%S%.f", "%H:%M", "%I:%M:%S %p", "%I:%M %p"];

/// The order of day and month in a date that ends with its year.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize, schemars::JsonSchema)]
pub enum DateOrder {
    /// `31/01/2026`
    #[serde(rename = "dmy")]
    DayFirst,
    /// `01/31/2026`
    #[serde(rename = "mdy")]
    MonthFirst,
}

/// Times that are numbers of steps from a start.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TimeSteps {
    /// The length of a step.
    pub unit_ms: i64,
    /// The time of step 0.
    pub origin: TimestampMs,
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
        let (clock, zone) = split_zone(clock)?;
        let clock = CLOCKS.iter().find_map(|form| Time::strptime(form, clock.trim_end()).ok())?;
        Some(Self { dates, clock: Some(clock), zone })
    }

    /// Reads `20260131`, perhaps with hours, minutes, seconds and milliseconds.
    fn compact(cell: &str) -> Option<Self> {
        let cell = super::without_point_zero(cell);
        let (date, clock) = cell.trim_end_matches('Z').split_at_checked(8)?;
        let clock = clock.strip_prefix(['T', ' ', '_', '-']).unwrap_or(clock);
        let fits = (date.starts_with("19") || date.starts_with("20"))
            && matches!(clock.len(), 0 | 2 | 4 | 6 | 9)
            && date.bytes().chain(clock.bytes()).all(|byte| byte.is_ascii_digit());
        let text = fits.then(|| format!("{date}{clock:0<9}"))?;
        let at = DateTime::strptime("%Y%m%d%H%M%S%f", text).ok()?;
        let zone = cell.ends_with('Z').then_some(TimeZone::UTC);
        Some(Self { dates: [Some(at.date()); 2], clock: Some(at.time()), zone })
    }
}

/// Returns the year that two digits mean. Births before 1970 are more usual than dates after 2049.
const fn full_year(year: i16) -> i16 {
    year + if year < 50 { 2000 } else { 1900 }
}

/// Splits a time of day from the zone that may follow it.
fn split_zone(text: &str) -> Option<(&str, Option<TimeZone>)> {
    if let Some((clock, name)) = text.rsplit_once(' ') {
        let mut offsets = ZONES.split(' ').filter_map(|zone| zone.strip_prefix(name));
        if let Some(offset) = offsets.find(|rest| rest.starts_with(['+', '-'])) {
            return Some((clock, Some(read_offset(offset)?)));
        }
    }

    let utc = ["Z", "UTC", "GMT"].into_iter().find_map(|name| text.strip_suffix(name));
    Some(match (utc, text.find(['+', '-'])) {
        (_, Some(at)) => (text[..at].trim_end_matches("GMT"), Some(read_offset(&text[at..])?)),
        (Some(clock), None) => (clock, Some(TimeZone::UTC)),
        (None, None) => (text, None),
    })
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
            // `1.2.24` is rather a version, and `26-01-31` has more readings.
            (2, year) if text.contains('/') || (text.contains('.') && text.len() == 8) => {
                full_year(year)
            }
            _ => return None,
        };
        let day_first = Date::new(year, second, first).ok();
        // Nobody writes the month first with points.
        let month_first = Date::new(year, first, second).ok().filter(|_| !text.contains('.'));
        return Some([day_first, month_first]);
    }
    if matches!(parts[..], [day, month, year] if day.len() <= 2 && month.len() == 3 && year.len() == 2)
    {
        let date = Date::strptime("%d-%b-%y", text).ok()?;
        return Some([Date::new(full_year(date.year() % 100), date.month(), date.day()).ok(); 2]);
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
        self.read_time(cell.trim(), Disambiguation::Compatible)
    }

    /// Reads a time like [`Self::time`], but takes the later one in the hour that occurs twice.
    #[must_use]
    pub fn later_time(&self, cell: &str) -> Option<TimestampMs> {
        self.zone.as_ref().and_then(|_| self.read_time(cell.trim(), Disambiguation::Later).ok())
    }

    fn read_time(&self, cell: &str, choice: Disambiguation) -> Result<TimestampMs, String> {
        if let Some(TimeSteps { unit_ms, origin }) = self.steps
            && let Ok(Some(steps)) = self.number(cell)
        {
            let at = origin.0 as f64 + (steps * unit_ms as f64).round();
            let is_near = at.abs() < 1e13;
            let far =
                || format!("step {} is centuries away: check --time-unit", quote_excerpt(cell));
            return is_near.then_some(TimestampMs(at as i64)).ok_or_else(far);
        }
        if let Some(at) = self.zone.is_none().then(|| read_plain(cell)).flatten() {
            return Ok(at);
        }
        let strict = TimestampMs::parse(cell);
        if strict.is_ok() && (self.zone.is_none() || cell.starts_with("9999")) {
            return strict;
        }
        let may_be_compact = self.has_compact_times || super::without_point_zero(cell).len() != 10;
        let compact = may_be_compact.then(|| Written::compact(cell)).flatten();
        let Some(Written { dates, clock, zone }) = compact.or_else(|| Written::new(cell)) else {
            let advice = || {
                format!(
                    "{} is no time since 1970. For steps or seconds from another start, add \
                     --time-unit s|m|h|d, and --time-origin TIME if you know the start",
                    quote_excerpt(cell)
                )
            };
            let is_number = cell.parse::<f64>().is_ok_and(f64::is_finite);
            return if is_number { read_epoch(cell).ok_or_else(advice) } else { strict };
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
        let at =
            local.and_then(|local| zone.to_ambiguous_timestamp(local).disambiguate(choice).ok());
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
    /// Returns whether the column has times such as `202601311200`.
    #[must_use]
    pub fn has_compact_times(&self) -> bool {
        self.compact_times * 10 > self.given.min(COMPACT_CELLS) * 9
    }

    pub(super) fn add_time(&mut self, cell: &str) {
        if self.given <= COMPACT_CELLS {
            self.compact_times += u64::from(Written::compact(cell).is_some());
            let has_year = cell.split(|it: char| !it.is_ascii_digit()).any(|part| part.len() == 4);
            self.has_short_years |= !has_year && is_date(cell);
        }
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
