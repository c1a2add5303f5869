//! The rows of this node in a backup: `[shard u16][length u32][piece]`, repeated.
//!
//! Rows are sets, so a restore unites the files of all members and has each unit once.

use std::io::{BufRead, Read, Write};

use verdict_actors::Handle;
use verdict_experiments::event::SHARDS;
use verdict_rows::RowStore;

use crate::Experiments;

/// Size of one piece, for which the shard is locked.
const PIECE_BYTES: usize = 1 << 20;

impl Experiments {
    /// Waits briefly until the holders have the events of this node's journal.
    pub async fn deliver_rows(&self, runtime: &Handle) {
        for one in self.all_homes().iter().filter(|one| *one.home().active.borrow()) {
            one.flush(runtime).await;
        }
    }

    /// Returns a handle for each home with rows, and its folder below the state folder.
    pub fn homes_with_rows(&self) -> Vec<(String, Self)> {
        let used = self.all_homes().into_iter().filter(|one| one.home().store.usage().rows > 0);
        used.map(|one| (one.home().folder_name(), one)).collect()
    }

    /// Writes the rows of this handle's home. Blocking.
    pub fn export_rows(&self, to: &mut dyn Write) -> std::io::Result<()> {
        for shard in 0..SHARDS {
            let mut after = None;
            loop {
                let piece = self.home().store.export_shard(shard, after, PIECE_BYTES);
                let piece = piece.map_err(std::io::Error::other)?;
                to.write_all(&shard.to_le_bytes())?;
                to.write_all(&(piece.bytes.len() as u32).to_le_bytes())?;
                to.write_all(&piece.bytes)?;
                after = piece.next;
                if after.is_none() {
                    break;
                }
            }
        }
        to.flush()
    }
}

/// Unites exported rows with those of a store. Blocking.
pub fn import_rows(from: &mut dyn BufRead, store: &RowStore) -> std::io::Result<()> {
    while !from.fill_buf()?.is_empty() {
        let (mut shard, mut length, mut piece) = ([0; 2], [0; 4], Vec::new());
        from.read_exact(&mut shard)?;
        from.read_exact(&mut length)?;
        from.take(u32::from_le_bytes(length).into()).read_to_end(&mut piece)?;
        store.import(u16::from_le_bytes(shard), &piece, true).map_err(std::io::Error::other)?;
    }
    Ok(())
}
