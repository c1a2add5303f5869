//! Weekly ranges of local time in which steps may advance.

use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::TimeWindow;
use crate::TimestampMs;
use crate::kinds::definition::requirements::Requirements;

const DAYS: [&str; 7] = ["mon", "tue", "wed", "thu", "fri", "sat", "sun"];
const DAY_MINUTES: i32 = 24 * 60;

impl TimeWindow {
    /// Returns whether a time is in the window. A window across midnight belongs to the day on which
    /// it begins. An invalid window contains nothing.
    #[must_use]
    pub fn contains(&self, now: TimestampMs) -> bool {
        let bounds = parse_minutes(&self.from).zip(parse_minutes(&self.until));
        let local = self.time_zone().zip(Timestamp::from_millisecond(now.0).ok());
        let Some(((from, until), (zone, now))) = bounds.zip(local) else { return false };
        let local = zone.to_datetime(now);
        let minute = i32::from(local.hour()) * 60 + i32::from(local.minute());
        let day = if minute >= from && (minute < until || until < from) {
            local.weekday()
        } else if minute < until && until < from {
            local.weekday().previous()
        } else {
            return false;
        };
        let day = DAYS[usize::from(day.to_monday_zero_offset().unsigned_abs())];
        self.days.is_empty() || self.days.iter().any(|name| name == day)
    }

    fn time_zone(&self) -> Option<TimeZone> {
        let Some(name) = &self.zone else { return Some(TimeZone::UTC) };
        crate::time_zone(name).ok()
    }

    pub(super) fn check(&self, path: &str, check: &mut Requirements) {
        let (from, until) = (parse_minutes(&self.from), parse_minutes(&self.until));
        let has_days = self.days.iter().all(|day| DAYS.contains(&day.as_str()));
        for (holds, key, message) in [
            (from.is_some_and(|from| from < DAY_MINUTES), "from", "write a time such as 09:00"),
            (until.is_some() && until != from, "until", "write another time, such as 17:00"),
            (has_days, "days", "list only mon, tue, wed, thu, fri, sat and sun"),
            (self.time_zone().is_some(), "zone", "write an IANA time zone, such as Europe/Berlin"),
        ] {
            check.require(holds, &format!("{path}.{key}"), message);
        }
    }
}

/// Returns the minutes since midnight of `00:00` to `24:00`.
fn parse_minutes(text: &str) -> Option<i32> {
    let (hour, minute) = text.split_once(':').filter(|(_, minute)| minute.len() == 2)?;
    let (hour, minute) = (hour.parse::<u8>().ok()?, minute.parse::<u8>().ok()?);
    let minutes = i32::from(hour) * 60 + i32::from(minute);
    (minute < 60 && minutes <= DAY_MINUTES).then_some(minutes)
}
