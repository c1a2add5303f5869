//! The routes `/v1/admin/transfers`: files larger than an admin call, transferred in pieces.

use std::io::{BufReader, BufWriter, Read, Seek, SeekFrom, Write};
use std::sync::Arc;

use axum::extract::State;
use base64::Engine;
use base64::engine::general_purpose::STANDARD as BASE64;
use sha2::{Digest, Sha256};
use verdict_api::{self as api, TransferPurpose, TransferResult};
use verdict_config::Code;
use verdict_config::settings::Role;
use verdict_supervision::spawn;

use super::super::keys::Caller;
use super::super::problem::{HandlerResult, Problem};
use super::super::runtime_errors::problem_of;
use super::super::{Handled, Incoming, Services, SharedServices, body, caller, json, models};
use super::{BODY_BYTES_MAX, cluster, features};
use crate::transfers::{Purpose, Stage, Transfer, TransferError};

/// Maximum size of a piece in bytes. With base64 and its envelope, a piece fits into one admin
/// call.
const PIECE_BYTES_MAX: u64 = 128 << 10;

/// Suffix of a transfer's id in the path that stages the uploaded model.
const STAGE_SUFFIX: &str = ":stage";

fn transfer_problem(error: &TransferError) -> Problem {
    Problem::new(error.code(), format!("{error}."))
}

/// Checks the role that a purpose needs. It is the role of the routes that do the same in one
/// stream.
fn require_role_for(caller: &Caller, purpose: Purpose) -> HandlerResult<()> {
    match purpose {
        Purpose::Model => caller.require(Role::Editor)?,
        Purpose::Backup => {
            caller.require(Role::Operator)?;
            caller.require_whole_scope()?;
        }
    }
    Ok(())
}

/// Begins an upload of a model's folder, or creates a backup for download.
pub(in crate::http) async fn post_transfer(
    State(services): SharedServices,
    request: Incoming<(), api::TransferRequest>,
) -> Handled<api::BegunTransfer> {
    let caller = caller(&request)?;
    let wanted: api::TransferRequest = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    let (purpose, bytes) = match (wanted.purpose, wanted.bytes) {
        (TransferPurpose::Model, Some(bytes)) => (Purpose::Model, bytes),
        (TransferPurpose::Backup, None) => (Purpose::Backup, 0),
        (TransferPurpose::Model, None) => {
            return Err(Problem::parameter("bytes", "a model needs its bytes"));
        }
        (TransferPurpose::Backup, Some(_)) => {
            return Err(Problem::parameter("bytes", "a backup's bytes are found out"));
        }
    };
    require_role_for(&caller, purpose)?;
    let bytes_max = services.http.model_body_bytes_max;
    if bytes > bytes_max as u64 {
        let detail = format!("A model's folder may have at most {bytes_max} bytes.");
        return Err(Problem::new(Code::BodyTooLarge, detail));
    }
    let id = services.transfers.begin(&caller.name, purpose, bytes);
    let id = id.map_err(|error| transfer_problem(&error))?;
    if purpose == Purpose::Backup {
        let transfer = services.transfers.get(&caller.name, &id);
        let transfer = transfer.map_err(|error| transfer_problem(&error))?;
        super::audit_download(&services, &caller).await?;
        tracing::info!(by = caller.name, "a backup is made");
        let making = make_backup(Arc::clone(&services), id.clone(), transfer);
        services.runtime.spawn_background("backup", making);
    }
    let node_id = node_id(&services);
    json(&api::BegunTransfer { id, piece_bytes_max: PIECE_BYTES_MAX, node_id })
}

fn node_id(services: &Services) -> Option<u64> {
    cluster(services).ok().map(verdict_cluster::Cluster::node_id)
}

/// Writes a piece of an upload.
///
/// With `:stage` after the id, the uploaded model is staged for use in a change set. The transfer's
/// state shows when it is ready.
pub(in crate::http) async fn post_piece(
    State(services): SharedServices,
    request: Incoming<api::UploadParameters, api::TransferPiece>,
) -> Handled<api::PieceResponse> {
    let caller = caller(&request)?;
    let id = request.lenient_parameters()?.id;
    if let Some(id) = id.strip_suffix(STAGE_SUFFIX) {
        let transfer = services.transfers.start_processing(&caller.name, id);
        let transfer = transfer.map_err(|error| transfer_problem(&error))?;
        let staging = stage_model(Arc::clone(&services), id.to_owned(), transfer);
        services.runtime.spawn_background("stage", staging);
        return json(&api::PieceResponse::Staging(api::TransferId { id: id.to_owned() }));
    }
    let piece: api::TransferPiece = body::json(request, BODY_BYTES_MAX, &services.http).await?;
    let data = BASE64.decode(&piece.data).ok();
    let data = data.filter(|data| data.len() as u64 <= PIECE_BYTES_MAX).ok_or_else(|| {
        Problem::parameter("data", format!("expected base64 of at most {PIECE_BYTES_MAX} bytes"))
    })?;
    let (transfers, offset) = (Arc::clone(&services.transfers), piece.offset);
    let writing = move || transfers.write(&caller.name, &id, offset, &data);
    let received = blocking(writing).await?.map_err(|error| transfer_problem(&error))?;
    json(&api::PieceResponse::Received(api::ReceivedBytes { received }))
}

/// Returns the state of a transfer or, with an offset, a piece of it.
pub(in crate::http) async fn get_transfer(
    State(services): SharedServices,
    request: Incoming<api::DownloadParameters>,
) -> Handled<api::TransferResponse> {
    let caller = caller(&request)?;
    let api::DownloadParameters { id, offset } = request.parameters()?;
    let Some(offset) = offset else {
        let transfer = services.transfers.get(&caller.name, &id);
        return state_response(&transfer.map_err(|error| transfer_problem(&error))?);
    };
    let transfers = Arc::clone(&services.transfers);
    let bytes = usize::try_from(PIECE_BYTES_MAX).unwrap_or(usize::MAX);
    let reading = move || transfers.read(&caller.name, &id, offset, bytes);
    let piece = blocking(reading).await?.map_err(|error| transfer_problem(&error))?;
    json(&api::TransferResponse::Piece(api::DownloadedPiece { offset, data: BASE64.encode(piece) }))
}

/// Ends a transfer and deletes its file.
pub(in crate::http) async fn delete_transfer(
    State(services): SharedServices,
    request: Incoming<api::TransferParameters>,
) -> Handled<api::TransferId> {
    let caller = caller(&request)?;
    let id = request.lenient_parameters()?.id;
    services.transfers.end(&caller.name, &id).map_err(|error| transfer_problem(&error))?;
    json(&api::TransferId { id })
}

fn state_response(transfer: &Transfer) -> Handled<api::TransferResponse> {
    let state = match &transfer.stage {
        Stage::Receiving => api::TransferState::Receiving { received: transfer.received },
        Stage::Working => api::TransferState::Working,
        Stage::Done(result) => {
            api::TransferState::Done { bytes: transfer.bytes, result: result.clone() }
        }
        Stage::Failed(code, detail) => return Err(Problem::new(*code, detail.clone())),
    };
    json(&api::TransferResponse::State(state))
}

async fn blocking<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> HandlerResult<T> {
    spawn::blocking("transfers", work).await.map_err(|_| Problem::of(Code::Internal))
}

/// Unpacks and stages an uploaded model, like `POST /v1/models`.
async fn stage_model(services: Arc<Services>, id: String, transfer: Transfer) {
    let bytes = transfer.bytes;
    let staged = async {
        let _turn = services.staging.acquire().await.map_err(|_| Problem::of(Code::Draining))?;
        let writer = services.runtime.models().blobs().writer();
        let mut writer = writer.map_err(|error| models::problem(&error))?;
        let unpacking = move || {
            let mut file =
                transfer.file.try_clone().map_err(|error| transfer_problem(&error.into()))?;
            file.seek(SeekFrom::Start(0)).map_err(|error| transfer_problem(&error.into()))?;
            models::unpack(BufReader::new(file).take(bytes), &mut writer).map(|()| writer)
        };
        let writer = blocking(unpacking).await??;
        let staged = services.runtime.models().stage_written(writer).await;
        let staged = staged.map_err(|error| problem_of(&error))?;
        Ok(TransferResult::Model(Box::new(staged)))
    };
    let stage = stage_of(staged.await);
    services.transfers.finish(&id, bytes, stage);
}

fn stage_of(result: HandlerResult<TransferResult>) -> Stage {
    match result {
        Ok(result) => Stage::Done(result),
        Err(problem) => Stage::Failed(problem.code(), problem.detail().to_owned()),
    }
}

/// Writes a backup to the transfer's file.
async fn make_backup(services: Arc<Services>, id: String, transfer: Transfer) {
    let made = async {
        let _turn = services.backups.acquire().await.map_err(|_| Problem::of(Code::Draining))?;
        let records = &features(&services)?.records;
        let prepared =
            records.prepare_backup(&services.data_dir, services.runtime.models().blobs()).await;
        let backup = prepared.map_err(|detail| Problem::new(Code::StorageFailed, detail))?;
        let info = backup.info.clone();
        let packing = move || {
            let file = transfer.file.try_clone()?;
            let mut to = Hashing { to: BufWriter::new(file), hash: Sha256::new(), bytes: 0 };
            backup.pack(&mut to)?;
            to.flush()?;
            Ok::<_, std::io::Error>((to.bytes, hex::encode(to.hash.finalize())))
        };
        let (bytes, sha256) =
            blocking(packing).await?.map_err(|error| transfer_problem(&error.into()))?;
        let (revision, cluster_id) = (info.revision, info.cluster_id);
        let backup = api::BackupSummary { sha256, revision, cluster_id };
        Ok::<_, Problem>((bytes, TransferResult::Backup(backup)))
    };
    match made.await {
        Ok((bytes, result)) => services.transfers.finish(&id, bytes, Stage::Done(result)),
        Err(problem) => services.transfers.finish(&id, 0, stage_of(Err(problem))),
    }
}

/// A writer that hashes and counts the written bytes.
struct Hashing<W> {
    to: W,
    hash: Sha256,
    bytes: u64,
}

impl<W: Write> Write for Hashing<W> {
    fn write(&mut self, buffer: &[u8]) -> std::io::Result<usize> {
        let written = self.to.write(buffer)?;
        self.hash.update(&buffer[..written]);
        self.bytes += written as u64;
        Ok(written)
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.to.flush()
    }
}
