//! The routes `/v1/models`: upload of a model folder before the change set that refers to it.
//!
//! The catalogue holds only a model's manifest. A client sends the folder as a tar stream, receives
//! the object that describes it, and puts that object in a change set. Uploads and downloads are
//! streamed to and from disk.

use std::path::PathBuf;

use axum::extract::State;
use verdict_actors::NodeReadiness;
use verdict_api as api;
use verdict_blobs::{BlobError, FolderWriter};
use verdict_config::model::ModelObject;
use verdict_config::{Code, ObjectId, ObjectKind, ObjectName};
use verdict_supervision::spawn;

use super::problem::{HandlerResult, Problem};
use super::runtime_errors::problem_of;
use super::{Handled, Incoming, Reply, SharedServices, body, caller, json, streams};
use crate::transfers::UPLOADS_MAX;
use verdict_cluster::archive;

/// Suffix of a content hash in a path that requests the nodes' readiness.
const READINESS: &str = ":readiness";

/// Stages a model folder and returns the value of the model's object.
pub(super) async fn post_blob(
    State(services): SharedServices,
    request: Incoming,
) -> Handled<ModelObject> {
    let (parts, content) = request.into_parts();
    if let Some(kind) = body::media_type(&parts.headers)
        && !matches!(kind.as_str(), "application/x-tar" | "application/octet-stream")
    {
        return Err(Problem::new(Code::MediaTypeUnsupported, "Send application/x-tar."));
    }
    let Ok(_upload) = services.transfers.uploads.try_acquire() else {
        let detail =
            format!("{UPLOADS_MAX} uploads of models are under way here. Try again later.");
        return Err(Problem::new(Code::Overloaded, detail));
    };
    let mut writer = services.runtime.models().blobs().writer().map_err(|error| problem(&error))?;
    let (sender, reader) = streams::reader();
    let unpacking = spawn::blocking("models", move || unpack(reader, &mut writer).map(|()| writer));
    let bytes_max = services.http.model_body_bytes_max;
    let sent = body::stream(&parts.headers, content, bytes_max, sender).await;
    let unpacked = unpacking.await.map_err(|_| Problem::of(Code::Internal))?;
    // If the body was cut off, that error is reported instead of the resulting broken stream.
    sent?;
    let writer = unpacked?;
    // Only one folder is staged at a time, because loading the model as a check takes memory.
    let _turn = services.staging.acquire().await.map_err(|_| Problem::of(Code::Draining))?;
    let staged = services.runtime.models().stage_written(writer).await;
    json(&staged.map_err(|error| problem_of(&error))?)
}

/// Returns a model's folder as a tar stream.
///
/// With `CONTENT_HASH:readiness`, it returns which nodes have loaded the model.
pub(super) async fn get_model(
    State(services): SharedServices,
    request: Incoming<api::ModelParameters>,
) -> Handled<api::ModelReadiness> {
    let caller = caller(&request)?;
    let name = request.parameters()?.name;
    if let Some(hash) = name.strip_suffix(READINESS) {
        if hash.len() != 64 || !hash.bytes().all(|byte| byte.is_ascii_hexdigit()) {
            return Err(Problem::parameter("name", "expected a content hash of 64 digits"));
        }
        let hash = hash.to_ascii_lowercase();
        let nodes = services.runtime.models().model_readiness(&hash, caller.proof()).await;
        let nodes = nodes.into_iter().map(|node| {
            let NodeReadiness { node_id, region, voter, reachable, ready, reason } = node;
            api::NodeReadiness { node_id, region, voter, reachable, ready, reason }
        });
        return json(&api::ModelReadiness { content_hash: hash, nodes: nodes.collect() });
    }
    let absent = || Problem::new(Code::ModelNotFound, format!("There is no model {name:?} here."));
    let kind = ObjectKind::Model;
    let id = ObjectName::new(kind, name.as_str()).map_err(|_| absent())?;
    let catalogue = services.runtime.log().catalogue();
    let object = catalogue.get(&ObjectId { kind, name: id });
    let object =
        object.filter(|object| caller.reader(&catalogue).reads(object)).ok_or_else(absent)?;
    let model: ModelObject = object.parse().map_err(|_| Problem::of(Code::Internal))?;
    let (store, hash) = (services.runtime.models().blobs().clone(), model.content_hash);
    let listing = spawn::blocking("models", move || store.list_or_fetch(&hash));
    let files = listing.await.map_err(|_| Problem::of(Code::Internal))?;
    let files = files.map_err(|error| problem(&error))?;
    let (writer, content) = streams::writer();
    spawn::blocking("models", move || {
        let mut tar = tar::Builder::new(writer);
        let packed = pack(&mut tar, &files).and_then(|()| tar.finish());
        if let Ok(writer) = tar.into_inner() {
            writer.end(packed);
        }
    });
    Ok(Reply::media("application/x-tar", content))
}

pub(super) fn problem(error: &BlobError) -> Problem {
    Problem::new(error.code(), error.to_string())
}

fn pack(
    tar: &mut tar::Builder<impl std::io::Write>,
    files: &[(String, PathBuf)],
) -> std::io::Result<()> {
    files.iter().try_for_each(|(path, place)| archive::append_file(tar, path, place))
}

/// Adds the files of a tar stream to a folder. This call blocks.
pub(super) fn unpack(from: impl std::io::Read, writer: &mut FolderWriter) -> HandlerResult<()> {
    struct Failed(BlobError);
    impl From<std::io::Error> for Failed {
        fn from(error: std::io::Error) -> Self {
            if error.kind() == std::io::ErrorKind::StorageFull {
                return Self(BlobError::Io(error));
            }
            let detail = "The body is not a model folder packed by tar: `verdict model push DIR \
                          --name NAME` packs and sends one.";
            Self(BlobError::Invalid(detail.to_owned()))
        }
    }
    let each = |path: &str, content: &mut dyn std::io::Read| {
        writer.add(path, content).map_err(|error| match error {
            // Errors of the stream also arrive through the writer.
            BlobError::Io(error) if error.kind() == std::io::ErrorKind::Other => error.into(),
            error => Failed(error),
        })
    };
    archive::each_file(from, each).map_err(|Failed(error)| problem(&error))
}

#[cfg(test)]
mod tests {
    use verdict_blobs::BlobStore;

    use super::*;

    #[test]
    fn a_tar_stream_is_unpacked_to_a_folder() {
        let folder = tempfile::tempdir().unwrap();
        let store = BlobStore::open(folder.path()).unwrap();
        let files = [("model.json".to_owned(), b"{}".to_vec()), ("w/a".to_owned(), vec![7; 9_000])];
        let files = std::collections::BTreeMap::from(files);
        let staged = store.stage(&files).unwrap();
        let mut packed = Vec::new();
        archive::pack_folder(&mut packed, &store.list(&staged.hash).unwrap()).unwrap();
        let mut writer = store.writer().unwrap();
        unpack(&packed[..], &mut writer).unwrap();
        assert_eq!(writer.finish().unwrap().hash, staged.hash);
        for broken in [&packed[..600], b"not a tar stream"] {
            let problem = unpack(broken, &mut store.writer().unwrap()).unwrap_err();
            assert_eq!(problem.code(), Code::ModelInvalid);
        }
    }
}
