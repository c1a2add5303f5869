//! Translation of this node's requests for older programs, and of their responses.

use verdict_config::Code;
use verdict_consensus::peers::Secret;

use super::messages::{NodeRequest, NodeResponse};
use super::problem::from_problem;
use crate::ClusterError;
use crate::blobs::{BlobRequest, BlobResponse};
use crate::membership::certificate_authority::{CertificateRequest, CertificateResponse};
use crate::membership::enrolment::OperatorRequest;
use crate::membership::members::MemberRequest;
use crate::orders::OrderRequest;
use crate::topic::OlderForm;

/// Decodes a response. Each of its three forms of failure becomes a coded error.
pub fn read_response(bytes: &[u8]) -> Result<NodeResponse, ClusterError> {
    match NodeResponse::decode(bytes)? {
        NodeResponse::Refused { detail } => Err(ClusterError::refused(detail)),
        NodeResponse::Denied { code, detail } => {
            Err(ClusterError::new(Code::from_text(&code).unwrap_or(Code::Forbidden), detail, false))
        }
        NodeResponse::Http { status, body } if status != 200 => Err(from_problem(status, &body)),
        response => Ok(response),
    }
}

impl OlderForm for BlobRequest {
    fn encode_older(&self) -> Result<Vec<u8>, ClusterError> {
        let request = match self.clone() {
            Self::DescribeFolder { hash } => NodeRequest::DescribeFolder { hash },
            Self::FolderChunk { hash, path, offset } => {
                NodeRequest::FolderChunk { hash, path, offset }
            }
            Self::ObjectChunk { hash, offset } => NodeRequest::ObjectChunk { hash, offset },
            Self::Prepare { models, objects } => NodeRequest::Prepare { models, objects },
            Self::PrepareProved { models, objects, proof } => {
                NodeRequest::PrepareProved { models, objects, proof }
            }
            Self::ListBlobs => NodeRequest::ListBlobs,
        };
        request.encode()
    }

    fn decode_older(response: &[u8]) -> Result<Self::Response, ClusterError> {
        match read_response(response)? {
            NodeResponse::Folder(files) => Ok(BlobResponse::Folder(files)),
            NodeResponse::Chunk(bytes) => Ok(BlobResponse::Chunk(bytes)),
            NodeResponse::Prepared(progress) => Ok(BlobResponse::Prepared(progress)),
            NodeResponse::Blobs { folders, objects, left_out } => {
                Ok(BlobResponse::Blobs { folders, objects, left_out })
            }
            _ => Err(ClusterError::unexpected_response()),
        }
    }
}

impl OlderForm for CertificateRequest {
    fn encode_older(&self) -> Result<Vec<u8>, ClusterError> {
        let request = match self.clone() {
            Self::StoreCaKey { key_pem: Secret(key_pem) } => NodeRequest::StoreCaKey { key_pem },
            Self::StoreNextCaKey { certificate, key_pem } => {
                NodeRequest::StoreNextCaKey { certificate, key_pem }
            }
            Self::CaKey { certificate } => NodeRequest::CaKey { certificate },
            Self::CertifyNode { public_key } => NodeRequest::CertifyNode { public_key },
            Self::CaRotationState => NodeRequest::CaRotationState,
        };
        request.encode()
    }

    fn decode_older(response: &[u8]) -> Result<Self::Response, ClusterError> {
        match read_response(response)? {
            NodeResponse::Done => Ok(CertificateResponse::Done),
            NodeResponse::CaKey(key) => Ok(CertificateResponse::CaKey(key)),
            NodeResponse::Certificate { der } => Ok(CertificateResponse::Certificate { der }),
            NodeResponse::CaRotationState(state) => Ok(CertificateResponse::CaRotationState(state)),
            _ => Err(ClusterError::unexpected_response()),
        }
    }
}

impl OlderForm for OperatorRequest {
    fn encode_older(&self) -> Result<Vec<u8>, ClusterError> {
        let request = match self.clone() {
            Self::Certify { name, public_key, proof } => {
                NodeRequest::CertifyProved { name, public_key, proof }
            }
            Self::CertifyUnproved { name, public_key } => {
                NodeRequest::CertifyOperator { name, public_key }
            }
        };
        request.encode()
    }

    fn decode_older(response: &[u8]) -> Result<Self::Response, ClusterError> {
        match read_response(response)? {
            NodeResponse::Certificate { der } => Ok(der),
            _ => Err(ClusterError::unexpected_response()),
        }
    }
}

impl OlderForm for OrderRequest {
    fn encode_older(&self) -> Result<Vec<u8>, ClusterError> {
        let request = match self.clone() {
            Self::Sign { order, proof } => NodeRequest::SignOrder { order, proof },
        };
        request.encode()
    }

    fn decode_older(response: &[u8]) -> Result<Self::Response, ClusterError> {
        match read_response(response)? {
            NodeResponse::Order { sealed } => Ok(sealed),
            _ => Err(ClusterError::unexpected_response()),
        }
    }
}

impl OlderForm for MemberRequest {
    fn encode_older(&self) -> Result<Vec<u8>, ClusterError> {
        let request = match self.clone() {
            Self::StandForElection => NodeRequest::StandForElection,
        };
        request.encode()
    }

    fn decode_older(response: &[u8]) -> Result<Self::Response, ClusterError> {
        match read_response(response)? {
            NodeResponse::Done => Ok(()),
            _ => Err(ClusterError::unexpected_response()),
        }
    }
}
