//! Translation of this node's requests for older programs, and of their responses.

use verdict_cluster::ClusterError;
use verdict_cluster::legacy::{LimitedOutcomes, NodeRequest, NodeResponse, read_response};
use verdict_cluster::topic::OlderForm;
use verdict_config::Code;

use crate::decisions::DecisionRequest;
use crate::erasures::{ErasureRequest, ErasureResponse};
use crate::outcomes::OutcomeRequest;

fn invalid_json(error: serde_json::Error) -> ClusterError {
    ClusterError::new(Code::PeerMessageInvalid, error.to_string(), false)
}

impl OlderForm for ErasureRequest {
    fn encode_older(&self) -> Result<Vec<u8>, ClusterError> {
        let request = match self.clone() {
            Self::Erase { sealed } => NodeRequest::ExecuteOrder { sealed },
            Self::Store { sealed, nodes } => NodeRequest::StoreSignedErasure { sealed, nodes },
            Self::Pending { after } => NodeRequest::PendingOrders { after },
            Self::EraseUnsigned { unit } => NodeRequest::EraseUnit { unit },
            Self::StoreUnsigned { unit, nodes } => NodeRequest::StoreErasure { unit, nodes },
            Self::PendingUnsigned { after } => NodeRequest::PendingErasures { after },
        };
        request.encode()
    }

    fn decode_older(response: &[u8]) -> Result<Self::Response, ClusterError> {
        match read_response(response)? {
            NodeResponse::Done => Ok(ErasureResponse::Done),
            NodeResponse::Erased { found } => Ok(ErasureResponse::Erased { found }),
            NodeResponse::Orders(orders) => Ok(ErasureResponse::Orders(orders)),
            NodeResponse::Erasures(units) => Ok(ErasureResponse::Erasures(units)),
            _ => Err(ClusterError::unexpected_response()),
        }
    }
}

impl OlderForm for DecisionRequest {
    fn encode_older(&self) -> Result<Vec<u8>, ClusterError> {
        let request = match self.clone() {
            Self::Read { sealed } => NodeRequest::ExecuteOrder { sealed },
            Self::ReadUnsigned { id, read } => NodeRequest::Decision { id, read },
        };
        request.encode()
    }

    fn decode_older(response: &[u8]) -> Result<Self::Response, ClusterError> {
        match read_response(response)? {
            NodeResponse::Http { body, .. } => Ok(body),
            _ => Err(ClusterError::unexpected_response()),
        }
    }
}

impl OlderForm for OutcomeRequest {
    fn encode_older(&self) -> Result<Vec<u8>, ClusterError> {
        let Self::Record { flows, outcomes } = self.clone() else {
            return Err(ClusterError::unexpected_response());
        };
        let json = match flows {
            Some(flows) => serde_json::to_vec(&LimitedOutcomes { flows, outcomes }),
            None => serde_json::to_vec(&outcomes),
        };
        NodeRequest::RecordLabels { json: json.map_err(invalid_json)? }.encode()
    }

    fn decode_older(response: &[u8]) -> Result<Self::Response, ClusterError> {
        match read_response(response)? {
            NodeResponse::Http { body, .. } => serde_json::from_slice(&body).map_err(invalid_json),
            _ => Err(ClusterError::unexpected_response()),
        }
    }
}
