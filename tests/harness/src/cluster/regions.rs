//! The regions of a cluster, and the program and environment of its nodes.

use std::ffi::OsStr;
use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use anyhow::Result;

use super::{Cluster, KEY, NODES_MAX};
use crate::links::Mode;
use crate::topology::Place;

impl Cluster {
    /// Returns the place of a node, also of a removed one.
    #[must_use]
    pub fn place(&self, id: u64) -> Option<Place> {
        self.layout.lock().place(id)
    }

    /// Stores the place of a node that joins, and delays its links to other regions.
    pub(super) fn set_place(&self, id: u64, place: Place) -> Result<()> {
        let mut layout = self.layout.lock();
        let count = usize::try_from(id)?.max(layout.places.len());
        layout.places.resize(count, place);
        layout.places[usize::try_from(id)? - 1] = place;
        if let Some(distance) = layout.distance {
            for other in (1..id).filter(|other| !layout.is_near(id, *other)) {
                self.links.set_distance((id, other), distance);
                self.links.set_distance((other, id), distance);
            }
        }
        Ok(())
    }

    /// Returns the members of a region, including stopped ones.
    #[must_use]
    pub fn ids_in(&self, region: &str) -> Vec<u64> {
        let mut ids = self.ids();
        ids.retain(|id| self.place(*id).is_some_and(|place| place.region == region));
        ids
    }

    /// Cuts all links between some nodes and the others so far, until `links.heal()`.
    pub fn cut_off(&self, ids: &[u64]) {
        for &id in ids {
            for other in (1..=NODES_MAX).filter(|other| !ids.contains(other)) {
                self.links.set((id, other), Mode::Cut);
                self.links.set((other, id), Mode::Cut);
            }
        }
    }

    /// Returns the program of the nodes.
    #[must_use]
    pub fn program(&self) -> PathBuf {
        self.program.clone()
    }

    /// Sets or removes an environment variable of the nodes that start next.
    pub fn set_variable(&self, name: &str, value: Option<&str>) {
        let variables = &mut self.layout.lock().variables;
        variables.retain(|(other, _)| other != name);
        variables.extend(value.map(|value| (name.to_owned(), value.to_owned())));
    }

    /// Runs a command of the program against a node's HTTP port, in the cluster's folder.
    ///
    /// `admin` commands go to the first node's admin port, and need `--key=operator.key`. The call
    /// blocks, so the links need another thread.
    ///
    /// # Errors
    /// The program does not start.
    pub fn command(&self, id: u64, arguments: &[impl AsRef<OsStr>]) -> Result<Output> {
        Ok(Command::new(self.program())
            .args(arguments)
            .env("VERDICT_URL", format!("http://{}", self.address(id)))
            .env("VERDICT_API_KEY", KEY)
            .current_dir(&self.folder)
            .stdin(Stdio::null())
            .output()?)
    }
}
