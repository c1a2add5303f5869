//! A sort of more values than the memory holds: sorted blocks in a file, and their merge.
//!
//! Records have sensitive fields. So the file has no name, and its key exists only in the job's memory.

use std::collections::BTreeMap;
use std::fs::File;
use std::io;
use std::marker::PhantomData;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use chacha20poly1305::aead::{Aead, KeyInit};
use chacha20poly1305::{XChaCha20Poly1305, XNonce};
use serde::Serialize;
use serde::de::DeserializeOwned;
use verdict_actors::RuntimeError;
use verdict_actors::backtests::refusal;
use verdict_config::Code;
use verdict_journal::disk_space;

/// Bytes of values that are sorted in memory.
const RUN_BYTES: usize = if cfg!(test) { 32 << 10 } else { 16 << 20 };
/// Bytes of a block's values. The merge has at most one block of each run in memory.
const BLOCK_BYTES: usize = if cfg!(test) { 512 } else { 32 << 10 };
/// Bytes of the disk that stay free for the journal.
const FREE_BYTES_MIN: u64 = if cfg!(test) { 1 } else { 1 << 30 };

/// Sorted values in the file.
struct Block<K> {
    last: K,
    bytes: Range<u64>,
    plain_bytes: usize,
}

/// The rest of a run in a merge. Its block stays encoded, because values take several times as much.
struct RunReader<'a, K> {
    blocks: &'a [Block<K>],
    plain: Vec<u8>,
    offset: usize,
}

/// The next value of each run, by its key.
type Heads<'a, K, V> = BTreeMap<K, (V, RunReader<'a, K>)>;

/// Values by their unique keys.
pub(super) struct Sorter<K, V> {
    folder: PathBuf,
    cipher: XChaCha20Poly1305,
    file: Option<File>,
    file_bytes: u64,
    /// The runs in the file.
    written: Vec<Box<[Block<K>]>>,
    /// The encoded pairs that are not in the file.
    run: BTreeMap<K, Box<[u8]>>,
    values: PhantomData<V>,
    run_bytes: usize,
}

/// Returns the nonce of the block at an offset. No offset is written twice.
fn nonce(offset: u64) -> XNonce {
    let mut nonce = [0; 24];
    nonce[..8].copy_from_slice(&offset.to_le_bytes());
    nonce.into()
}

impl<K, V> Sorter<K, V>
where
    K: Copy + Ord + Serialize + DeserializeOwned,
    V: Serialize + DeserializeOwned,
{
    /// Creates a sorter that uses the disk of a folder.
    pub fn new(folder: &Path) -> Self {
        Self {
            folder: folder.to_owned(),
            cipher: XChaCha20Poly1305::new(&rand::random::<[u8; 32]>().into()),
            file: None,
            file_bytes: 0,
            written: Vec::new(),
            run: BTreeMap::new(),
            values: PhantomData,
            run_bytes: 0,
        }
    }

    pub fn push(&mut self, key: K, value: &V) -> Result<(), RuntimeError> {
        let pair = bincode::serde::encode_to_vec((key, value), bincode::config::standard());
        let pair = pair.map_err(|error| disk_error(&io::Error::other(error)))?;
        // The nodes of the map may be half empty.
        self.run_bytes += pair.len() + 2 * size_of::<(K, Box<[u8]>)>();
        self.run.insert(key, pair.as_slice().into());
        if self.run_bytes < RUN_BYTES {
            return Ok(());
        }
        if disk_space(&self.folder).is_some_and(|(free, _)| free < FREE_BYTES_MIN) {
            let detail = format!(
                "the backtest sorts its records on the journal's disk, which has less than {} MiB \
                 free: shorten the period, or add space",
                FREE_BYTES_MIN >> 20
            );
            return Err(refusal(Code::BacktestLimit, detail));
        }
        self.write_run().map_err(|error| disk_error(&error))
    }

    /// Frees the memory of the last run, unless it is the only one.
    pub fn finish(&mut self) -> Result<(), RuntimeError> {
        if self.written.is_empty() {
            return Ok(());
        }
        self.write_run().map_err(|error| disk_error(&error))
    }

    fn write_run(&mut self) -> io::Result<()> {
        self.run_bytes = 0;
        let mut blocks = Vec::new();
        while let Some((mut last, pair)) = self.run.pop_first() {
            let mut plain = pair.into_vec();
            while plain.len() < BLOCK_BYTES
                && let Some((key, pair)) = self.run.pop_first()
            {
                plain.extend_from_slice(&pair);
                last = key;
            }
            let bytes = self.write_block(&plain)?;
            blocks.push(Block { last, bytes, plain_bytes: plain.len() });
        }
        self.written.push(blocks.into());
        Ok(())
    }

    fn write_block(&mut self, plain: &[u8]) -> io::Result<Range<u64>> {
        let start = self.file_bytes;
        let sealed = self.cipher.encrypt(&nonce(start), &*zstd::bulk::compress(plain, 1)?);
        let sealed = sealed.map_err(|_| io::Error::other("a block is too large"))?;
        let file = self.file.take().map_or_else(|| tempfile::tempfile_in(&self.folder), Ok)?;
        self.file.insert(file).write_all_at(&sealed, start)?;
        self.file_bytes += sealed.len() as u64;
        Ok(start..self.file_bytes)
    }

    fn read_block(&self, block: &Block<K>) -> io::Result<Vec<u8>> {
        let Range { start, end } = block.bytes;
        let mut sealed = vec![0; (end - start) as usize];
        self.file.as_ref().ok_or(io::ErrorKind::NotFound)?.read_exact_at(&mut sealed, start)?;
        let packed = self.cipher.decrypt(&nonce(start), &*sealed);
        let packed = packed.map_err(|_| io::Error::other("a block is corrupted"))?;
        zstd::bulk::decompress(&packed, block.plain_bytes)
    }

    /// Adds the next value of a run to the heads, if it has one.
    fn advance<'a>(
        &self,
        mut run: RunReader<'a, K>,
        heads: &mut Heads<'a, K, V>,
    ) -> io::Result<()> {
        if run.offset == run.plain.len() {
            let Some((block, blocks)) = run.blocks.split_first() else { return Ok(()) };
            run = RunReader { blocks, plain: self.read_block(block)?, offset: 0 };
        }

        let mut rest = &run.plain[run.offset..];
        let (key, value) = decode::<(K, V)>(&mut rest)?;
        run.offset = run.plain.len() - rest.len();
        heads.insert(key, (value, run));
        Ok(())
    }

    /// Returns the pairs in ascending order, from a key on.
    pub fn read(&self, from: Option<K>) -> impl Iterator<Item = Result<(K, V), RuntimeError>> {
        let mut heads = Heads::new();
        let begun = self.written.iter().try_for_each(|blocks| {
            let blocks = &blocks[blocks.partition_point(|block| Some(block.last) < from)..];
            self.advance(RunReader { blocks, plain: Vec::new(), offset: 0 }, &mut heads)
        });

        let mut run = self.run.iter().skip_while(move |(key, _)| Some(**key) < from).peekable();
        let merged = std::iter::from_fn(move || {
            let least = heads.keys().next();
            if let Some((_, pair)) = run.next_if(|(key, _)| least.is_none_or(|it| *key < it)) {
                return Some(decode::<(K, V)>(&mut &pair[..]));
            }
            let (key, (value, rest)) = heads.pop_first()?;
            Some(self.advance(rest, &mut heads).map(|()| (key, value)))
        });

        let merged = begun.err().map(Err::<(K, V), _>).into_iter().chain(merged);
        let wanted = merged.skip_while(move |pair| pair.as_ref().is_ok_and(|it| Some(it.0) < from));
        wanted.map(|pair| pair.map_err(|error| disk_error(&error)))
    }
}

fn decode<T: DeserializeOwned>(bytes: &mut &[u8]) -> io::Result<T> {
    bincode::serde::decode_from_std_read(bytes, bincode::config::standard())
        .map_err(io::Error::other)
}

fn disk_error(error: &io::Error) -> RuntimeError {
    let detail = format!("the backtest cannot sort its records on the journal's disk: {error}");
    refusal(Code::StorageFailed, detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn many_runs_come_back_in_order_and_the_disk_reveals_nothing() {
        let folder = tempfile::tempdir().unwrap();
        let mut sorter = Sorter::new(folder.path());
        let secret = |key: u64| format!("secret-{key}");
        for key in (0..2_000).map(|number| number * 377 % 2_000) {
            sorter.push(key, &secret(key)).unwrap();
        }
        assert!(sorter.written.iter().flatten().count() > 30 && !sorter.run.is_empty());
        for from in [0, 1_234, 2_000] {
            let found = sorter.read(Some(from)).map(Result::unwrap);
            assert!(found.eq((from..2_000).map(|key| (key, secret(key)))), "{from}");
        }
        sorter.finish().unwrap();
        assert!(sorter.run.is_empty() && sorter.read(None).count() == 2_000);

        assert_eq!(folder.path().read_dir().unwrap().count(), 0);
        let file = sorter.file.as_ref().unwrap();
        let mut bytes = [0; 4_096];
        file.read_exact_at(&mut bytes, 0).unwrap();
        assert!(!bytes.windows(6).any(|part| part == b"secret"));
        file.write_all_at(&[!bytes[0]], 0).unwrap();
        let error = sorter.read(None).find_map(Result::err).unwrap();
        assert_eq!(error.code(), Code::StorageFailed);
    }
}
