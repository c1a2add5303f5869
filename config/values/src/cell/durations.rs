//! Durations as clocks, data frames, ISO 8601 and people write them.

use rust_decimal::Decimal;

/// The words for each unit, and its milliseconds. Months and years have no fixed length.
const UNITS: [(&[&str], u32); 6] = [
    (&["ms"], 1),
    (&["s", "sec", "secs", "second", "seconds"], 1_000),
    (&["m", "min", "mins", "minute", "minutes"], 60_000),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600_000),
    (&["d", "day", "days"], 86_400_000),
    (&["w", "week", "weeks"], 604_800_000),
];

/// A cell that is a duration.
pub(super) struct Duration {
    pub seconds: Decimal,
    /// The milliseconds of the unit, if the cell is one number with a unit. `90 days` may mean 90,
    /// and `5m` five million.
    pub only_unit: Option<u32>,
}

impl Duration {
    pub fn new(cell: &str) -> Option<Self> {
        if let Some(iso) = cell.strip_prefix('P') {
            let (days, clock) = iso.split_once('T')?;
            // Before the `T`, an `M` means months.
            let terms = format!("{days}{clock}").to_lowercase();
            let sum = Self::of_terms(&terms).filter(|_| !days.contains('M'))?;
            return Some(Self { only_unit: None, ..sum });
        }
        let (days, clock) = cell.rsplit_once(' ').unwrap_or(("", cell));
        let mut parts = clock.split(':');
        match [parts.next(), parts.next(), parts.next(), parts.next()] {
            [Some(hours), Some(minutes), Some(seconds), None] => {
                let is_sixtieth = |text: &str| text.len() == 2 && text < "60";
                let fits =
                    is_sixtieth(minutes) && seconds.split('.').next().is_some_and(is_sixtieth);
                fits.then(|| Self::of_terms(&format!("{days} {hours}h{minutes}m{seconds}s")))?
            }
            _ => Self::of_terms(cell),
        }
    }

    /// Reads numbers with falling units, such as `1h 30m`.
    fn of_terms(text: &str) -> Option<Self> {
        let (mut rest, mut ms, mut units) = (text.trim_start(), Decimal::ZERO, None);
        while !rest.is_empty() {
            let (number, tail) =
                rest.split_at(rest.find(|it: char| !it.is_ascii_digit() && it != '.')?);
            let tail = tail.trim_start();
            let after = tail.trim_start_matches(|it: char| it.is_ascii_lowercase());
            let word = tail.strip_suffix(after)?;
            let &(_, unit) = UNITS.iter().find(|(words, _)| words.contains(&word))?;
            // `1.500 s` may group thousands.
            let is_doubtful = number.split_once('.').is_some_and(|(whole, fraction)| {
                units.is_none() && fraction.len() == 3 && !whole.starts_with('0')
            });
            if is_doubtful || units.is_some_and(|(_, last)| last <= unit) {
                return None;
            }
            ms = ms.checked_add(number.parse::<Decimal>().ok()?.checked_mul(unit.into())?)?;
            units = Some((units.map_or(unit, |(first, _)| first), unit));
            rest = after.trim_start_matches([',', ' ']);
        }
        let (first, last) = units?;
        let seconds = ms.checked_div(Decimal::ONE_THOUSAND)?.normalize();
        Some(Self { seconds, only_unit: (first == last).then_some(first) })
    }
}
