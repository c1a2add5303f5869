//! The steps that `quickstart` has left to do. A file beside the node's state keeps them for the next run.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use serde::{Deserialize, Serialize};
use serde_json::Value as Json;
use verdict_cli::{Failure, data};

const FILE_NAME: &str = "quickstart.json";

/// The progress of `quickstart` for one catalogue folder.
#[derive(Default, Serialize, Deserialize)]
pub struct Plan {
    #[serde(skip)]
    file: PathBuf,
    /// The name of the catalogue folder. Its path changes when both folders move.
    catalogue: String,
    pub needs_init: bool,
    /// The commands that follow `init`, each as the words after `verdict`.
    pub commands: VecDeque<Vec<String>>,
    /// An input that the flow accepts.
    pub request: Option<Json>,
}

impl Plan {
    /// Returns the plan of an earlier run, or a new one.
    ///
    /// # Errors
    /// The state is that of another catalogue, whose flows and records would mix with these.
    pub fn open(state: &Path, folder: &Path) -> Result<Self, Failure> {
        let file = state.join(FILE_NAME);
        let saved = std::fs::read(&file).ok();
        let saved = saved.and_then(|bytes| serde_json::from_slice::<Self>(&bytes).ok());

        let absolute = std::path::absolute(folder).unwrap_or_default();
        let catalogue = absolute.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let needs_init = !folder.join("flows").is_dir();

        let is_demo = state.join("catalogue").exists();
        let is_foreign = saved.as_ref().map_or(is_demo, |saved| saved.catalogue != catalogue);
        if (needs_init || is_foreign) && state.join("data").exists() {
            return Err(Failure::new(format!(
                "{} has the state of a node with another catalogue: work in another folder, name \
                 another state with --dir, or delete it",
                state.display()
            )));
        }

        Ok(match saved.filter(|_| !needs_init && !is_foreign) {
            Some(saved) => Self { file, ..saved },
            None => Self { file, catalogue, needs_init, ..Self::default() },
        })
    }

    pub fn save(&self) -> Result<(), Failure> {
        data::write_bytes(&self.file, &serde_json::to_vec(self).map_err(anyhow::Error::from)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_run_continues_and_no_state_serves_two_catalogues() {
        let folder = tempfile::tempdir().unwrap();
        let [state, shop, other] = ["state", "shop", "other"].map(|name| folder.path().join(name));

        let mut plan = Plan::open(&state, &shop).unwrap();
        plan.save().unwrap();
        std::fs::create_dir_all(shop.join("flows")).unwrap();
        assert!(Plan::open(&state, &shop).unwrap().needs_init);

        plan.needs_init = false;
        plan.commands.push_back(vec!["backtest".to_owned()]);
        plan.save().unwrap();
        std::fs::create_dir(state.join("data")).unwrap();

        let continued = Plan::open(&state, &shop).unwrap();
        assert!(!continued.needs_init);
        assert_eq!(continued.commands, plan.commands);

        assert!(Plan::open(&state, &other).is_err());
        std::fs::create_dir_all(other.join("flows")).unwrap();
        assert!(Plan::open(&state, &other).is_err());
    }
}
