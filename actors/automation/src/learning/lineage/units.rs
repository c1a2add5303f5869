//! The file in a version's folder that names the units of its set.
//!
//! It has 8 bytes for each row with a unit: the low half of the unit's keyed hash, in little-endian
//! order, sorted. In the folder it reaches every node and backup together with the version.

use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::blobs::BLOB_CHUNK_BYTES;
use verdict_learning::set::TrainingSet;

/// The path in the model's folder.
pub(crate) const UNITS_FILE: &str = "units.bin";
/// The most chunks of the file, far more than the largest set needs.
const CHUNKS_MAX: u64 = 256;

/// The units of a set, one entry for each row.
#[derive(Debug, Default)]
pub(crate) struct Units(Vec<u64>);

impl Units {
    pub(crate) fn of_set(set: &TrainingSet) -> Self {
        Self::sorted(set.all_rows().filter_map(|row| row.unit).map(|unit| unit as u64))
    }

    fn sorted(hashes: impl Iterator<Item = u64>) -> Self {
        let mut hashes: Vec<u64> = hashes.collect();
        hashes.sort_unstable();
        Self(hashes)
    }

    pub(crate) fn to_bytes(&self) -> Vec<u8> {
        self.0.iter().flat_map(|hash| hash.to_le_bytes()).collect()
    }

    /// Reads the units of a version. It fetches the folder if this node lacks it.
    pub(crate) async fn read(runtime: &Handle, hash: &str) -> Result<Self, ClusterError> {
        let mut bytes = Vec::new();
        for _ in 0..CHUNKS_MAX {
            let span = (bytes.len() as u64, BLOB_CHUNK_BYTES);
            let Ok(chunk) =
                runtime.models().model_piece(hash.to_owned(), UNITS_FILE.to_owned(), span).await
            else {
                bytes = runtime
                    .models()
                    .model_files(hash.to_owned())
                    .await?
                    .remove(UNITS_FILE)
                    .unwrap_or_default();
                break;
            };
            if chunk.is_empty() {
                break;
            }
            bytes.extend(chunk);
        }
        Ok(Self::sorted(bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes)))
    }

    /// Returns the number of rows of a unit.
    pub(crate) fn rows_of(&self, unit: u128) -> u64 {
        let unit = unit as u64;
        (self.0.partition_point(|it| *it <= unit) - self.0.partition_point(|it| *it < unit)) as u64
    }
}
