//! Translation of requests from older programs, and of this node's responses to them.

use verdict_config::Code;
use verdict_consensus::COMMAND_VERSION;
use verdict_consensus::peers::Secret;

use super::messages::{LimitedOutcomes, NodeRequest, NodeResponse};
use super::problem::to_problem;
use crate::ClusterError;
use crate::blobs::{BlobRequest, BlobResponse};
use crate::decisions::DecisionRequest;
use crate::erasures::{ErasureRequest, ErasureResponse};
use crate::membership::certificate_authority::{CertificateRequest, CertificateResponse};
use crate::membership::enrolment::OperatorRequest;
use crate::membership::members::MemberRequest;
use crate::order_format::Order;
use crate::orders::OrderRequest;
use crate::outcomes::OutcomeRequest;
use crate::topic::{Incoming, Senders};

/// Handles a request in the older form, and returns the response in that form.
pub(crate) async fn serve(incoming: Incoming<'_>, request: &[u8]) -> Vec<u8> {
    let request =
        incoming.check_sender(Senders::Members).and_then(|()| NodeRequest::decode(request));
    let has_proof = matches!(
        request,
        Ok(NodeRequest::SignOrder { .. }
            | NodeRequest::CertifyProved { .. }
            | NodeRequest::PrepareProved { .. })
    );
    let served = async { serve_as_topic(incoming, request?).await }.await;
    let response = served.unwrap_or_else(|ClusterError { code, detail, .. }| {
        // Only programs that know proofs can read `Denied`.
        if has_proof || is_about_proof(code) {
            NodeResponse::Denied { code: code.as_str().to_owned(), detail }
        } else {
            NodeResponse::Refused { detail }
        }
    });
    response.encode().unwrap_or_default()
}

const fn is_about_proof(code: Code) -> bool {
    matches!(code, Code::ProofMissing | Code::ProofInvalid)
}

async fn serve_as_topic(
    incoming: Incoming<'_>,
    request: NodeRequest,
) -> Result<NodeResponse, ClusterError> {
    Ok(match request {
        NodeRequest::DescribeFolder { hash } => {
            incoming.serve(BlobRequest::DescribeFolder { hash }).await?.into()
        }
        NodeRequest::FolderChunk { hash, path, offset } => {
            incoming.serve(BlobRequest::FolderChunk { hash, path, offset }).await?.into()
        }
        NodeRequest::ObjectChunk { hash, offset } => {
            incoming.serve(BlobRequest::ObjectChunk { hash, offset }).await?.into()
        }
        NodeRequest::Prepare { models, objects } => {
            incoming.serve(BlobRequest::Prepare { models, objects }).await?.into()
        }
        NodeRequest::PrepareProved { models, objects, proof } => {
            incoming.serve(BlobRequest::PrepareProved { models, objects, proof }).await?.into()
        }
        NodeRequest::ListBlobs => incoming.serve(BlobRequest::ListBlobs).await?.into(),
        NodeRequest::StoreCaKey { key_pem } => incoming
            .serve(CertificateRequest::StoreCaKey { key_pem: Secret(key_pem) })
            .await?
            .into(),
        NodeRequest::StoreNextCaKey { certificate, key_pem } => incoming
            .serve(CertificateRequest::StoreNextCaKey { certificate, key_pem })
            .await?
            .into(),
        NodeRequest::CaKey { certificate } => {
            incoming.serve(CertificateRequest::CaKey { certificate }).await?.into()
        }
        NodeRequest::CertifyNode { public_key } => {
            incoming.serve(CertificateRequest::CertifyNode { public_key }).await?.into()
        }
        NodeRequest::CaRotationState => {
            incoming.serve(CertificateRequest::CaRotationState).await?.into()
        }
        NodeRequest::StoreSignedErasure { sealed, nodes } => {
            incoming.serve(ErasureRequest::Store { sealed, nodes }).await?.into()
        }
        NodeRequest::PendingOrders { after } => {
            incoming.serve(ErasureRequest::Pending { after }).await?.into()
        }
        NodeRequest::EraseUnit { unit } => {
            incoming.serve(ErasureRequest::EraseUnsigned { unit }).await?.into()
        }
        NodeRequest::StoreErasure { unit, nodes } => {
            incoming.serve(ErasureRequest::StoreUnsigned { unit, nodes }).await?.into()
        }
        NodeRequest::PendingErasures { after } => {
            incoming.serve(ErasureRequest::PendingUnsigned { after }).await?.into()
        }
        NodeRequest::ExecuteOrder { sealed } => execute_order(incoming, sealed).await?,
        NodeRequest::Decision { id, read } => {
            http_response(incoming.serve(DecisionRequest::ReadUnsigned { id, read }).await)?
        }
        NodeRequest::RecordLabels { json } => {
            http_response(record_outcomes(incoming, &json).await)?
        }
        NodeRequest::CertifyProved { name, public_key, proof } => NodeResponse::Certificate {
            der: incoming.serve(OperatorRequest::Certify { name, public_key, proof }).await?,
        },
        NodeRequest::CertifyOperator { name, public_key } => NodeResponse::Certificate {
            der: incoming.serve(OperatorRequest::CertifyUnproved { name, public_key }).await?,
        },
        NodeRequest::SignOrder { order, proof } => NodeResponse::Order {
            sealed: incoming.serve(OrderRequest::Sign { order, proof }).await?,
        },
        NodeRequest::StandForElection => {
            incoming.serve(MemberRequest::StandForElection).await?;
            NodeResponse::Done
        }
        NodeRequest::CommandVersion => NodeResponse::CommandVersion(COMMAND_VERSION),
    })
}

/// Passes a signed order to the topic that its content belongs to.
async fn execute_order(
    incoming: Incoming<'_>,
    sealed: Vec<u8>,
) -> Result<NodeResponse, ClusterError> {
    match incoming.cluster.read_order(incoming.from, &sealed)? {
        Order::EraseUnit { .. } => {
            Ok(incoming.serve(ErasureRequest::Erase { sealed }).await?.into())
        }
        Order::ReadDecision { .. }
        | Order::ExportExperiment { .. }
        | Order::ReadBacktests { .. } => {
            http_response(incoming.serve(DecisionRequest::Read { sealed }).await)
        }
    }
}

async fn record_outcomes(incoming: Incoming<'_>, json: &[u8]) -> Result<Vec<u8>, ClusterError> {
    let parsed = if json.starts_with(b"{") {
        serde_json::from_slice(json)
            .map(|LimitedOutcomes { flows, outcomes }| (Some(flows), outcomes))
    } else {
        serde_json::from_slice(json).map(|outcomes| (None, outcomes))
    };
    let (flows, outcomes) = parsed
        .map_err(|error| ClusterError::new(Code::OutcomeInvalid, error.to_string(), false))?;
    let receipts = incoming.serve(OutcomeRequest::Record { flows, outcomes }).await?;
    // A receipt has only texts, so it always serializes.
    Ok(serde_json::to_vec(&receipts).unwrap_or_default())
}

fn http_response(result: Result<Vec<u8>, ClusterError>) -> Result<NodeResponse, ClusterError> {
    let (status, body) = match result {
        Ok(body) => (200, body),
        Err(error) if is_about_proof(error.code) => return Err(error),
        Err(error) => to_problem(&error),
    };
    Ok(NodeResponse::Http { status, body })
}

impl From<BlobResponse> for NodeResponse {
    fn from(response: BlobResponse) -> Self {
        match response {
            BlobResponse::Folder(files) => Self::Folder(files),
            BlobResponse::Chunk(bytes) => Self::Chunk(bytes),
            BlobResponse::Prepared(progress) => Self::Prepared(progress),
            BlobResponse::Blobs { folders, objects, left_out } => {
                Self::Blobs { folders, objects, left_out }
            }
        }
    }
}

impl From<CertificateResponse> for NodeResponse {
    fn from(response: CertificateResponse) -> Self {
        match response {
            CertificateResponse::Done => Self::Done,
            CertificateResponse::CaKey(key) => Self::CaKey(key),
            CertificateResponse::Certificate { der } => Self::Certificate { der },
            CertificateResponse::CaRotationState(state) => Self::CaRotationState(state),
        }
    }
}

impl From<ErasureResponse> for NodeResponse {
    fn from(response: ErasureResponse) -> Self {
        match response {
            ErasureResponse::Done => Self::Done,
            ErasureResponse::Erased { found } => Self::Erased { found },
            ErasureResponse::Orders(orders) => Self::Orders(orders),
            ErasureResponse::Erasures(units) => Self::Erasures(units),
        }
    }
}
