//! The files that pass between the parts of a history. None outlives its job, so they have no version.

use std::collections::HashMap;
use std::fmt::Display;
use std::fs::File;
use std::io::{BufRead, BufReader};
use std::path::Path;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde::Serialize;
use serde::de::DeserializeOwned;
use verdict_config::{Code, Fault, Value};
use verdict_decisions::record::StoredValue;

use crate::extent::Extent;

/// The column that numbers the rows of the whole history.
pub const ROW_COLUMN: &str = "verdict_row";
/// Maximum size of a decoded payload.
const PAYLOAD_BYTES_MAX: usize = 64 << 20;

/// A side of a backtest, and the values of some of its windows by their positions.
pub type SideValues = (usize, Vec<(usize, StoredValue)>);

pub fn invalid(cause: impl Display) -> Fault {
    let message = format!(
        "a file of the part cannot be used ({cause}): install one version of verdict-node and \
         verdict-client on all workers"
    );
    Fault::new(Code::InvalidSyntax, "", message)
}

pub fn encode(value: &impl Serialize) -> Result<String, Fault> {
    let bytes = bincode::serde::encode_to_vec(value, bincode::config::standard());
    Ok(STANDARD.encode(bytes.map_err(invalid)?))
}

pub fn decode<T: DeserializeOwned>(payload: &str) -> Result<T, Fault> {
    let bytes = STANDARD.decode(payload).map_err(invalid)?;
    let config = bincode::config::standard().with_limit::<PAYLOAD_BYTES_MAX>();
    Ok(bincode::serde::decode_from_slice(&bytes, config).map_err(invalid)?.0)
}

/// Passes each line of a file to `each`.
pub fn read_lines(
    path: &Path,
    each: &mut dyn FnMut(&str) -> Result<(), Fault>,
) -> Result<(), Fault> {
    let file = File::open(path).map_err(|error| invalid(format!("{}: {error}", path.display())))?;
    BufReader::new(file).lines().try_for_each(|line| each(&line.map_err(invalid)?))
}

/// Returns the numbers with which a line begins, and its payload.
pub fn split_line<const N: usize>(mut line: &str) -> Result<([i64; N], &str), Fault> {
    let mut numbers = [0; N];
    for number in &mut numbers {
        let (cell, rest) = line.split_once(',').ok_or_else(|| invalid("a line is too short"))?;
        *number = cell.parse().map_err(invalid)?;
        line = rest;
    }
    Ok((numbers, line))
}

/// Merges the extents in a part's folder; `None` while there are none.
pub(crate) fn read_extent(folder: &Path) -> Result<Option<Extent>, Fault> {
    let mut whole: Option<Extent> = None;
    read_lines(&folder.join("extents"), &mut |line| {
        whole.get_or_insert_default().merge(serde_json::from_str(line).map_err(invalid)?)
    })?;
    Ok(whole)
}

/// The payloads with the values of windows, by the number of their row.
#[derive(Default)]
pub struct GivenWindows(HashMap<i64, Vec<Box<str>>>);

impl GivenWindows {
    pub fn read(folder: &Path) -> Result<Self, Fault> {
        let mut all = Self::default();
        read_lines(&folder.join("values"), &mut |line| {
            let ([row], payload) = split_line(line)?;
            all.0.entry(row).or_default().push(payload.into());
            Ok(())
        })?;
        Ok(all)
    }

    pub fn take(&mut self, row: Option<&str>) -> Result<RowWindows, Fault> {
        let row: i64 = row.unwrap_or_default().parse().map_err(invalid)?;
        let payloads = self.0.remove(&row).unwrap_or_default();
        payloads.iter().map(|payload| decode(payload)).collect::<Result<_, _>>().map(RowWindows)
    }
}

/// The values of one row's windows, which other processes have computed.
#[derive(Debug, Clone)]
pub struct RowWindows(Vec<SideValues>);

impl RowWindows {
    /// Returns the value of a window. The draft is side 0, and the base is side 1.
    #[must_use]
    pub fn value(&self, side: usize, window: usize) -> Option<Value> {
        let of_side = self.0.iter().filter(|(known, _)| *known == side);
        let mut values = of_side.flat_map(|(_, values)| values);
        values.find(|(known, _)| *known == window).map(|(_, value)| value.into())
    }
}
