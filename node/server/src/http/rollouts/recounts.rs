//! The route `/v1/admin/recount`.

use axum::extract::State;
use verdict_actors::rollouts::tallies::Recount;
use verdict_api::{RecountPage, RecountRequest};
use verdict_journal::Place;
use verdict_rollouts::proof::PROOF_BYTES_MAX;

use crate::http::problem::Problem;
use crate::http::{Handled, Incoming, SharedServices, body, json};

/// Returns one page of a node's recount.
pub(in crate::http) async fn post(
    State(services): SharedServices,
    request: Incoming<(), RecountRequest>,
) -> Handled<RecountPage> {
    request.check_query()?;
    let RecountRequest { node_id, evidence, cursor } =
        body::json(request, 4 * PROOF_BYTES_MAX, &services.http).await?;
    let proof = serde_json::from_value(evidence)
        .map_err(|_| Problem::parameter("evidence", "send last.evidence of a rollout_state"))?;
    let (cluster, from) =
        (&crate::http::admin::features(&services)?.automation, Place(cursor.unwrap_or(0)));
    let unavailable = |reason| RecountPage { unavailable: Some(reason), ..RecountPage::default() };
    json(&match cluster.recount(&services.runtime, node_id, proof, from).await {
        Ok(Some(Recount { sums: [canary, control], samples, samples_expected, next })) => {
            let next = next.map(|place| place.0);
            RecountPage { canary, control, samples, samples_expected, next, unavailable: None }
        }
        Ok(None) => unavailable("its journal does not have the position of the entry".to_owned()),
        Err(error) => unavailable(error.to_string()),
    })
}
