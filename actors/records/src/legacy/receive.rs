//! Translation of requests from older programs, and of this node's responses to them.

use verdict_cluster::ClusterError;
use verdict_cluster::legacy::{
    LimitedOutcomes, NodeRequest, NodeResponse, is_about_proof, to_problem,
};
use verdict_cluster::order_format::Order;
use verdict_config::Code;

use crate::decisions::DecisionRequest;
use crate::erasures::{ErasureRequest, ErasureResponse};
use crate::handle::Incoming;
use crate::outcomes::OutcomeRequest;

/// Handles a request about records in the older form.
pub(crate) async fn serve(
    incoming: Incoming<'_>,
    request: NodeRequest,
) -> Result<NodeResponse, ClusterError> {
    Ok(match request {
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
        _ => return Err(ClusterError::unexpected_response()),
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
