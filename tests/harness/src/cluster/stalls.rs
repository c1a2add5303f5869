//! Disks that stop finishing syncs. A preloaded library does it, so the program needs no hook.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, Result, ensure};

use super::Cluster;
use crate::layout::Layout;

/// Environment variable with the path of the file whose existence stalls a node's syncs.
pub(super) const STALL_FILE: &str = "UNDER_TEST_STALL";

impl Layout {
    /// Builds the library for [`Cluster::set_stalled`] in a folder, and lets the nodes preload it.
    /// It has no effect on a statically linked program.
    ///
    /// # Errors
    /// The C compiler, which Rust also needs as its linker, fails.
    pub fn with_stalls(self, folder: &Path) -> Result<Self> {
        let source = folder.join("stall.c");
        let library = std::path::absolute(folder.join("stall.so"))?;
        std::fs::write(&source, include_str!("stall.c"))?;
        let mut compiler = Command::new("cc");
        compiler.args(["-shared", "-fPIC", "-o"]).args([&library, &source]);
        let output = compiler.output().context("cc")?;
        ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        Ok(self.with("LD_PRELOAD", &library.to_string_lossy()))
    }
}

impl Cluster {
    /// Lets each sync of a node wait, or go on. The layout needs [`Layout::with_stalls`].
    ///
    /// # Errors
    /// A disk error.
    pub fn set_stalled(&self, id: u64, is_stalled: bool) -> Result<()> {
        let file = self.dir(id).join("stall");
        if is_stalled {
            std::fs::write(file, "")?;
        } else if file.exists() {
            std::fs::remove_file(file)?;
        }
        Ok(())
    }
}
