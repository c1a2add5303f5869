//! Models of the Hugging Face hub, by name.
//!
//! The cache has the layout of `huggingface_hub`, so Verdict and Python share their downloads:
//!
//! ```text
//! models--OWNER--NAME/refs/REVISION            the commit
//!                     blobs/ETAG               the content of a file
//!                     snapshots/COMMIT/FILE    a link to its blob
//!                     .no_exist/COMMIT/FILE    the commit has no such file
//! ```

mod client;

use std::fs;
use std::io::{self, Write};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use tempfile::NamedTempFile;
use verdict_engines::ModelFiles;
use verdict_engines::encoder::config::{CONFIG, Config};
use verdict_engines::encoder::tokenizer::TOKENIZER;
use verdict_engines::encoder::weights::{INDEX, WEIGHTS, weight_files};

use super::import::refused;
use super::source::{MODEL_BYTES_MAX, SETTINGS_BYTES_MAX, encoder_files, read_bounded};
use crate::output::Output;
use crate::{Failure, data};
use client::{HubClient, HubError, Lookup};

/// Beginnings of the hub's oldest names, which have no owner.
const NAMES_WITHOUT_OWNER: [&str; 4] = ["bert-", "distilbert-", "roberta-", "xlm-roberta-"];
/// Endings that show a mistyped file, whose name must not leave the machine.
const FILE_ENDINGS: &str = "json txt onnx ubj xgb lgb cb cbm bin pkl safetensors";
/// Files with a whole model, in the order of preference.
const MODEL_FILES: [&str; 4] = [WEIGHTS, INDEX, "model.onnx", "onnx/model.onnx"];
/// Maximum number of files with weights.
const SHARDS_MAX: usize = 64;

/// Returns the folder of `--encoder`: the path itself, or the download of `OWNER/NAME[@REVISION]`.
///
/// # Errors
/// The hub does not have the model, and neither has the cache.
pub fn locate_encoder(source: &Path, output: &Output) -> Result<PathBuf, Failure> {
    locate(source, None, output)
}

/// Returns the path of a model, after its download if `source` is a name of the hub.
pub fn locate(source: &Path, revision: Option<&str>, output: &Output) -> Result<PathBuf, Failure> {
    let text = source.to_str().unwrap_or_default();
    let (name, own) = text.split_once('@').map_or((text, None), |(name, at)| (name, Some(at)));
    if source.exists() || !is_hub_name(name) {
        return match revision {
            None => Ok(source.to_owned()),
            Some(_) => Err(Failure::new(format!(
                "--revision needs the name of a model at the hub, and {} is a path: leave it out",
                source.display()
            ))),
        };
    }
    if own.is_some() && revision.is_some() {
        return Err(Failure::new(format!("{text} has a revision: leave --revision out")));
    }
    let revision = revision.or(own).unwrap_or("main");
    if !revision.split('/').all(is_plain) {
        return Err(Failure::new(format!("{revision:?} is no branch, tag or commit")));
    }
    let folder = cache_folder()?.join(format!("models--{}", name.replace('/', "--")));
    let model = HubModel { name, revision, folder, output };
    if is_set("HF_HUB_OFFLINE") || is_set("TRANSFORMERS_OFFLINE") {
        return model.find_cached("HF_HUB_OFFLINE is set");
    }
    match model.download(&HubClient::new(name)?) {
        Ok(snapshot) => Ok(snapshot),
        Err(HubError::Unreachable(cause)) => model.find_cached(&cause),
        Err(HubError::Failed(cause)) => Err(model.failure(&cause)),
        Err(HubError::Unsupported(error)) => Err(refused(error, Path::new(name))),
    }
}

/// Returns whether a text is safe as one part of a path and of an address.
fn is_plain(part: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
    (1..=128).contains(&part.len()) && !part.starts_with('.') && part.bytes().all(is_allowed)
}

fn is_hub_name(text: &str) -> bool {
    let ending = text.rsplit_once('.').map(|(_, ending)| ending);
    let is_file = FILE_ENDINGS.split(' ').any(|known| Some(known) == ending);
    !is_file
        && match text.split_once('/') {
            Some((owner, name)) => is_plain(owner) && is_plain(name) && !Path::new(owner).exists(),
            None => is_plain(text) && NAMES_WITHOUT_OWNER.iter().any(|it| text.starts_with(it)),
        }
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|value| !value.is_empty())
}

fn is_set(name: &str) -> bool {
    variable(name).is_some_and(|it| ["1", "ON", "YES", "TRUE"].contains(&&*it.to_uppercase()))
}

fn path_variable(name: &str) -> Option<PathBuf> {
    let value = variable(name)?;
    match value.strip_prefix("~/") {
        Some(rest) => Some(std::env::home_dir()?.join(rest)),
        None => Some(value.into()),
    }
}

fn home_folder() -> Option<PathBuf> {
    let caches = || path_variable("XDG_CACHE_HOME").or(Some(std::env::home_dir()?.join(".cache")));
    path_variable("HF_HOME").or_else(|| Some(caches()?.join("huggingface")))
}

fn cache_folder() -> Result<PathBuf, Failure> {
    let named = path_variable("HF_HUB_CACHE").or_else(|| path_variable("HUGGINGFACE_HUB_CACHE"));
    let folder = named.or_else(|| Some(home_folder()?.join("hub")));
    folder.ok_or_else(|| Failure::new("there is no home folder for downloads: set HF_HOME"))
}

/// A revision of a model, with its folder in the cache.
struct HubModel<'a> {
    name: &'a str,
    revision: &'a str,
    folder: PathBuf,
    output: &'a Output,
}

impl HubModel<'_> {
    fn failure(&self, cause: &str) -> Failure {
        let name = self.name;
        Failure::new(format!("{name} is no file or folder, and cannot be downloaded: {cause}"))
    }

    fn snapshot(&self, commit: &str) -> PathBuf {
        self.folder.join("snapshots").join(commit)
    }

    fn absence(&self, commit: &str, file: &str) -> PathBuf {
        self.folder.join(".no_exist").join(commit).join(file)
    }

    /// Returns the snapshot that the cache has. `cause` says why the hub is not asked.
    fn find_cached(&self, cause: &str) -> Result<PathBuf, Failure> {
        let stored = fs::read_to_string(self.folder.join("refs").join(self.revision));
        let commit = stored.as_deref().map_or(self.revision, str::trim);
        let snapshot = self.snapshot(commit);
        let has = |file: &str| snapshot.join(file).is_file();
        if !MODEL_FILES.into_iter().any(has) {
            let (folder, revision) = (self.folder.display(), self.revision);
            return Err(
                self.failure(&format!("{cause}, and {folder} lacks the revision {revision}"))
            );
        }
        self.output.note(format!("Using {} at {commit} from the cache: {cause}.", self.name));
        // Another program may have downloaded only the files that it needs.
        let is_unknown = |file: &&str| !has(file) && !self.absence(commit, file).exists();
        let unknown: Vec<&str> = encoder_files(has(TOKENIZER)).filter(is_unknown).collect();
        if !unknown.is_empty() {
            self.output.warn(format!(
                "The cache does not show whether the model has {}. If it has, the results may \
                 differ: import it once with access to the hub.",
                unknown.join(", ")
            ));
        }
        Ok(snapshot)
    }

    /// Downloads the files that an import needs and the cache lacks, all of one commit.
    fn download(&self, client: &HubClient) -> Result<PathBuf, HubError> {
        let Lookup::Found(config) = client.describe(self.revision, CONFIG)? else {
            return Err(HubError::Failed(format!(
                "the hub has no such model with a {CONFIG} at the revision {}: check the name",
                self.revision
            )));
        };
        let commit = config.commit.as_str();
        let snapshot = self.snapshot(commit);
        let fetch = |file: &str, bytes_max: u64| self.fetch(client, commit, file, bytes_max);
        // The weights come last, so a snapshot that has them is complete.
        for file in encoder_files(fetch(TOKENIZER, SETTINGS_BYTES_MAX)?) {
            fetch(file, SETTINGS_BYTES_MAX)?;
        }
        self.check_architecture(client, commit)?;
        let mut found = MODEL_FILES.into_iter().map(|file| (file, fetch(file, MODEL_BYTES_MAX)));
        let Some((file, fetched)) = found.find(|(_, fetched)| !matches!(fetched, Ok(false))) else {
            let detail =
                "it has no model.safetensors and no model.onnx, and Verdict loads no pickle";
            return Err(HubError::Failed(detail.to_owned()));
        };
        fetched?;
        if file == INDEX {
            let mut bytes_left = MODEL_BYTES_MAX;
            for shard in read_shards(&snapshot)? {
                fetch(&shard, bytes_left)?;
                let size = snapshot.join(shard).metadata().map_or(0, |found| found.len());
                bytes_left = bytes_left.saturating_sub(size);
            }
        }
        let reference = self.folder.join("refs").join(self.revision);
        if self.revision != commit
            && fs::read(&reference).ok().as_deref() != Some(commit.as_bytes())
        {
            store(&reference, |file| {
                file.write_all(commit.as_bytes()).map_err(unwritable(&reference))
            })?;
        }
        self.output.note(format!("Using {} at {commit}.", self.name));
        Ok(snapshot)
    }

    /// Refuses a model by its downloaded configuration, unless the import would take an ONNX graph.
    fn check_architecture(&self, client: &HubClient, commit: &str) -> Result<(), HubError> {
        let snapshot = self.snapshot(commit);
        let read = |name: &str| {
            Some((name.to_owned(), read_bounded(&snapshot.join(name), SETTINGS_BYTES_MAX).ok()?))
        };
        let files: ModelFiles = [CONFIG, "modules.json"].into_iter().filter_map(read).collect();
        let Err(error) = Config::read(&files) else { return Ok(()) };

        for file in MODEL_FILES {
            if matches!(client.describe(commit, file)?, Lookup::Found(_)) {
                let is_graph = file.ends_with(".onnx");
                return if is_graph { Ok(()) } else { Err(HubError::Unsupported(error)) };
            }
        }
        Err(HubError::Unsupported(error))
    }

    /// Puts a file into the snapshot. Returns whether the commit has the file.
    fn fetch(
        &self,
        client: &HubClient,
        commit: &str,
        file: &str,
        bytes_max: u64,
    ) -> Result<bool, HubError> {
        let (link, absence) = (self.snapshot(commit).join(file), self.absence(commit, file));
        if link.is_file() || absence.exists() {
            return Ok(link.is_file());
        }
        let remote = match client.describe(commit, file)? {
            Lookup::Found(remote) => remote,
            Lookup::Absent { is_final } => {
                if is_final {
                    // The mark only saves a request, and a shared cache may be read-only.
                    drop(store(&absence, |_| Ok(())));
                }
                return Ok(false);
            }
        };
        let blob = self.folder.join("blobs").join(&remote.etag);
        if !blob.is_file() {
            store(&blob, |target| client.download(&remote, bytes_max, target, self.output))?;
        }
        let target = format!("{}blobs/{}", "../".repeat(file.split('/').count() + 1), remote.etag);
        fs::create_dir_all(link.parent().unwrap_or(&link)).map_err(unwritable(&link))?;
        match std::os::unix::fs::symlink(target, &link) {
            // Another process may have been faster.
            Err(error) if !link.is_file() => Err(unwritable(&link)(error)),
            _ => Ok(true),
        }
    }
}

/// Returns the names of the files that an index of weights lists.
fn read_shards(snapshot: &Path) -> Result<Vec<String>, HubError> {
    let index = read_bounded(&snapshot.join(INDEX), SETTINGS_BYTES_MAX).unwrap_or_default();
    let names = weight_files(&ModelFiles::from([(INDEX.to_owned(), index)])).ok();
    let names = names.filter(|all| all.len() <= SHARDS_MAX && all.iter().all(|it| is_plain(it)));
    let detail = format!("{INDEX} does not list up to {SHARDS_MAX} files of its folder");
    names.map(Vec::from_iter).ok_or(HubError::Failed(detail))
}

fn unwritable(path: &Path) -> impl Fn(io::Error) -> HubError {
    move |error| HubError::Failed(data::unwritable(path, &error))
}

/// Writes a file beside its place and renames it, so that no reader sees a part of it.
fn store(
    path: &Path,
    write: impl FnOnce(&mut NamedTempFile) -> Result<(), HubError>,
) -> Result<(), HubError> {
    let folder = path.parent().unwrap_or(path);
    fs::create_dir_all(folder).map_err(unwritable(path))?;
    let mut builder = tempfile::Builder::new();
    builder.suffix(".incomplete").permissions(fs::Permissions::from_mode(0o666));
    let mut file = builder.tempfile_in(folder).map_err(unwritable(path))?;
    write(&mut file)?;
    file.as_file().sync_all().map_err(unwritable(path))?;
    file.persist(path).map(drop).map_err(|failed| unwritable(path)(failed.error))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_path_is_no_name_of_the_hub() {
        for name in ["sentence-transformers/all-MiniLM-L6-v2", "BAAI/bge-v1.5", "bert-base-cased"] {
            assert!(is_hub_name(name), "{name}");
        }
        for path in ["minilm", "./a", "../a", "/a", "a/b/c", "a/", "a/model.json", "src/absent"] {
            assert!(!is_hub_name(path), "{path}");
        }
    }
}
