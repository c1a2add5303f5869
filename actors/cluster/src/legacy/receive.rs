//! Translation of requests from older programs, and of this node's responses to them.

use verdict_config::Code;
use verdict_consensus::COMMAND_VERSION;
use verdict_consensus::peers::Secret;

use super::messages::{NodeRequest, NodeResponse};
use crate::ClusterError;
use crate::blobs::{BlobRequest, BlobResponse};
use crate::membership::certificate_authority::{CertificateRequest, CertificateResponse};
use crate::membership::enrolment::OperatorRequest;
use crate::membership::members::MemberRequest;
use crate::orders::OrderRequest;
use crate::topic::{Incoming, Senders};

/// Handles a request in the older form, and returns the response in that form. `by_feature`
/// handles those about records.
pub(crate) async fn serve<R>(
    incoming: Incoming<'_>,
    request: &[u8],
    by_feature: impl FnOnce(NodeRequest) -> R,
) -> Vec<u8>
where
    R: Future<Output = Result<NodeResponse, ClusterError>>,
{
    let request =
        incoming.check_sender(Senders::Members).and_then(|()| NodeRequest::decode(request));
    let has_proof = matches!(
        request,
        Ok(NodeRequest::SignOrder { .. }
            | NodeRequest::CertifyProved { .. }
            | NodeRequest::PrepareProved { .. })
    );
    let served = async { serve_as_topic(incoming, request?, by_feature).await }.await;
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

/// Returns whether an error concerns the proof of a person.
#[must_use]
pub const fn is_about_proof(code: Code) -> bool {
    matches!(code, Code::ProofMissing | Code::ProofInvalid)
}

async fn serve_as_topic<R>(
    incoming: Incoming<'_>,
    request: NodeRequest,
    by_feature: impl FnOnce(NodeRequest) -> R,
) -> Result<NodeResponse, ClusterError>
where
    R: Future<Output = Result<NodeResponse, ClusterError>>,
{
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
        about_records => by_feature(about_records).await?,
    })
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
