//! The way from the catalogue to the folder, and the record of what both agree on.
//!
//! A read-only folder gets no files. Its bases are then its own files, so that a merge keeps the
//! changes that they lack.

use std::collections::BTreeMap;
use std::io::ErrorKind;

use verdict_cli::catalogue_dir::{self, ClearValues, FolderError, write};
use verdict_cli::merge::base_of;
use verdict_config::catalogue::{CatalogueText, FilePlan, SourceObject, plan_files};
use verdict_config::model::sha256_hex;
use verdict_consensus::{Catalogue, Object};
use verdict_disk::state_files::FOLDER_SYNC;

use super::contents::agreed_source;
use super::disk::remove;
use super::{AgreedHashes, FolderSync, aside, blocking};

impl FolderSync {
    /// Writes files for objects that changed in the catalogue, and stores the new agreed state.
    pub(super) async fn write_changes(
        &mut self,
        text: &CatalogueText,
        clear_values: &ClearValues,
        fingerprint: &str,
    ) -> Result<Vec<String>, FolderError> {
        let catalogue = self.runtime.log().catalogue();
        let objects = catalogue
            .objects()
            .filter(|object| catalogue_dir::has_files(object.id.kind))
            .filter_map(|object| Some((object.id.clone(), object.json().ok()?)));
        let mut plan =
            match aside(|| plan_files(text, &clear_values.restore(text, &objects.collect()))) {
                Ok(plan) => plan,
                Err(faults) => {
                    tracing::warn!(
                        faults = faults.len(),
                        "the catalogue cannot be written to the catalogue folder"
                    );
                    self.store_saves(&catalogue, text)?;
                    return Ok(Vec::new());
                }
            };
        self.plan_texts(text, &catalogue, &mut plan);
        let mut written = Vec::new();
        // A file that was saved meanwhile must not be overwritten. Its event starts the next turn.
        if !plan.writes.is_empty() && self.read().await?.fingerprint() != fingerprint {
            self.store_saves(&catalogue, text)?;
            return Ok(written);
        }
        let is_read_only = match self.write_plan(&plan, &mut written).await {
            Err(FolderError::Io { source, .. })
                if matches!(
                    source.kind(),
                    ErrorKind::ReadOnlyFilesystem | ErrorKind::PermissionDenied
                ) =>
            {
                true
            }
            Err(error) => {
                // The next save must not conflict with the one that was just applied.
                self.store_saves(&catalogue, text)?;
                return Err(error);
            }
            Ok(()) => false,
        };
        if is_read_only && !self.is_read_only {
            tracing::warn!(
                "the catalogue folder is read-only and lacks changes by the API: add them to its source"
            );
        }
        self.is_read_only = is_read_only;
        self.store_agreed(&catalogue, text, plan, &written).await?;
        Ok(written)
    }

    async fn write_plan(
        &self,
        plan: &FilePlan,
        written: &mut Vec<String>,
    ) -> Result<(), FolderError> {
        for (path, bytes) in &plan.writes {
            write(&self.dir.join(path), bytes)?;
            written.push(path.clone());
        }
        for path in &plan.deletes {
            remove(&self.dir.join(path), false)?;
            written.push(path.clone());
        }
        for path in &plan.model_deletes {
            remove(&self.dir.join(path), true)?;
            written.push(path.clone());
        }
        for (name, hash) in &plan.models {
            self.write_model(name.as_str(), hash).await?;
            written.push(format!("models/{name}"));
        }
        Ok(())
    }

    async fn write_model(&self, name: &str, hash: &str) -> Result<(), FolderError> {
        match self.runtime.models().model_files(hash.to_owned()).await {
            Ok(files) => {
                let folder = self.dir.join("models").join(name);
                blocking(move || {
                    remove(&folder, true)?;
                    files.iter().try_for_each(|(path, bytes)| write(&folder.join(path), bytes))
                })
                .await?
            }
            Err(error) => {
                tracing::warn!(
                    %error,
                    model = name,
                    "a model cannot be written to the catalogue folder"
                );
                Ok(())
            }
        }
    }

    /// Records that folder and catalogue match, also on disk.
    async fn store_agreed(
        &mut self,
        catalogue: &Catalogue,
        text: &CatalogueText,
        plan: FilePlan,
        written: &[String],
    ) -> Result<(), FolderError> {
        let mut reread;
        let after = if written.is_empty() {
            text
        } else {
            // The written files have the formatting of the writer, so they are read again.
            reread = self.read().await?.with_writes(plan, written).parse().unwrap_or_default();
            // After a failure, the next turn finds these lists saved and equal to the catalogue's.
            drop(self.hash_lists(&mut reread).await);
            &reread
        };

        let mut agreed = super::texts::agreed_texts(catalogue, [text, after], written);
        aside(|| {
            if self.is_read_only {
                // The file of a deleted object stays, and must not count as a new save.
                let sources = text.objects.values();
                agreed.extend(
                    sources.map(|source| (source.id.to_string(), self.agree_on_file(source))),
                );
                return;
            }
            for object in catalogue.objects() {
                if let Some(source) = agreed_source(&object.id, text, after, written) {
                    agreed.insert(object.id.to_string(), self.agree_on_object(source, object));
                }
            }
        });
        self.set_agreed(agreed)
    }

    /// Records that the saved files are applied, while the folder still lacks the catalogue's changes.
    /// Otherwise the next save would be compared with the one before the last.
    fn store_saves(
        &mut self,
        catalogue: &Catalogue,
        text: &CatalogueText,
    ) -> Result<(), FolderError> {
        let mut agreed = super::texts::agreed_texts(catalogue, [text, text], &[]);
        for (name, hashes) in &mut agreed {
            if let Some(earlier) = self.agreed.get(name) {
                hashes.catalogue.clone_from(&earlier.catalogue);
            }
        }

        aside(|| {
            for (id, source) in &text.objects {
                agreed.insert(id.to_string(), self.agree_on_file(source));
            }
        });
        self.set_agreed(agreed)
    }

    /// Returns the agreed state of a file that may lack changes of the catalogue.
    fn agree_on_file(&self, source: &SourceObject) -> AgreedHashes {
        let folder = sha256_hex(source.body.to_string().as_bytes());
        let earlier = self.agreed.get(&source.id.to_string());
        match earlier.filter(|earlier| earlier.folder == folder && earlier.base.is_some()) {
            Some(earlier) => earlier.clone(),
            None => {
                let base = Some(base_of(&source.id, &source.body));
                AgreedHashes { folder, catalogue: String::new(), base }
            }
        }
    }

    /// Returns the agreed state of a file that is up to date. The base is the catalogue's value, because
    /// a written file can differ from it, as in the order of its flags.
    fn agree_on_object(&self, source: &SourceObject, object: &Object) -> AgreedHashes {
        let folder = sha256_hex(source.body.to_string().as_bytes());
        let catalogue = object.hash.to_hex();

        let earlier = self.agreed.get(&object.id.to_string());
        let same = earlier.filter(|earlier| earlier.catalogue == catalogue);
        let known = same.and_then(|earlier| earlier.base.clone());
        let base = known.or_else(|| Some(base_of(&object.id, &object.json().ok()?)));
        AgreedHashes { folder, catalogue, base }
    }

    fn set_agreed(&mut self, agreed: BTreeMap<String, AgreedHashes>) -> Result<(), FolderError> {
        if agreed != self.agreed {
            self.agreed = agreed;
            let bytes = serde_json::to_vec(&self.agreed).unwrap_or_default();
            write(&self.state_file, &FOLDER_SYNC.encode(&bytes))?;
        }
        Ok(())
    }
}
