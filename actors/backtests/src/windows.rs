//! The computed windows of a comparison, in bounded memory.
//!
//! The job sorts the events by their keys, computes one key at a time, and sorts the values back.

use verdict_actors::RuntimeError;
use verdict_config::{TimestampMs, Value};
use verdict_decisions::record::StoredValue;
use verdict_history::KeyWork;

use crate::gathering::Records;
use crate::pages::Origin;
use crate::sorting::Sorter;
use crate::version::Version;
use crate::work::Work;

/// Known values with the positions of their windows, by a record's position and the hash of a key.
type Values = Sorter<(u64, u128), Vec<(usize, StoredValue)>>;

/// The window values of one version, for the decisions that need them.
pub(super) struct ComputedWindows(Values);

impl ComputedWindows {
    /// Computes the windows for the decisions of the origins that `needs` accepts.
    pub fn new(
        work: &mut Work<'_>,
        version: &Version,
        records: &Records,
        needs: impl Fn(&Origin) -> bool,
    ) -> Result<Self, RuntimeError> {
        let folder = work.handle.job_access().journal().folder().to_owned();
        let needed = records.origins.iter().filter(|(origin, _)| needs(origin));
        let last = needed.map(|(_, extent)| extent.last).max();
        let mut by_key: Sorter<(u128, u64), (TimestampMs, KeyWork)> = Sorter::new(&folder);
        let mut timeline = version.timeline();
        let mut steps = 0;
        work.begin_pass(records.count);
        for (position, record) in (0..).zip(records.all()) {
            let record = record?;
            if Some(record.entry.as_of) > last {
                break;
            }
            let origin = records.selected(&record);
            let past = record.to_past();
            let keys = match &origin {
                Some(origin) => timeline.split(&past, needs(origin)),
                None => timeline.split_counted(&record.flow, &past),
            };
            for (key, step) in keys {
                by_key.push((key, position), &(past.as_of, step))?;
                steps += 1;
            }
            work.advance()?;
        }
        by_key.finish()?;

        let mut values = Values::new(&folder);
        let mut current = None;
        work.begin_pass(steps);
        for pair in by_key.read(None) {
            let ((key, position), (as_of, step)) = pair?;
            if current.replace(key) != Some(key) {
                timeline.finish_key();
            }
            let known = timeline.apply(&step, as_of);
            if !known.is_empty() {
                values.push((position, key), &known)?;
            }
            work.advance()?;
        }
        values.finish()?;
        Ok(Self(values))
    }

    /// Returns for each record in turn its known values, with the positions of their windows.
    pub fn by_record(&self) -> impl Iterator<Item = Result<Vec<(usize, Value)>, RuntimeError>> {
        let mut pairs = self.0.read(None).peekable();
        (0_u64..).map(move |position| {
            let mut values = Vec::new();
            while let Some(pair) =
                pairs.next_if(|it| !matches!(it, Ok(((at, _), _)) if *at > position))
            {
                values.extend(pair?.1.iter().map(|(window, value)| (*window, Value::from(value))));
            }
            Ok(values)
        })
    }
}
