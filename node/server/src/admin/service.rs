//! Implementation of the admin actor's service on this node.

use std::sync::Arc;

use axum::body::Body;
use axum::http::{Request as HttpRequest, header};
use serde_json::Value as Json;
use verdict_admin::{
    AdminService, OperatorKey, Refusal, RequestOrigin, ResponseBody, ResponseFuture,
};
use verdict_api::RouteCall;
use verdict_config::{Code, TimestampMs};

use verdict_cluster::Cluster;
use verdict_cluster::keys::operator_key;

use crate::http::Gateway;
use crate::http::keys::Caller;
use crate::rejections::RecentRejections;

/// Maximum size of a response.
const RESPONSE_BYTES_MAX: usize = 7 << 20;

/// The node's implementation of the admin service.
pub(super) struct NodeAdmin {
    gateway: Arc<Gateway>,
    rejections: Arc<RecentRejections>,
    cluster: Cluster,
}

impl NodeAdmin {
    pub(super) const fn new(
        gateway: Arc<Gateway>,
        rejections: Arc<RecentRejections>,
        cluster: Cluster,
    ) -> Self {
        Self { gateway, rejections, cluster }
    }

    async fn handle(
        &self,
        operator: OperatorKey,
        origin: RequestOrigin,
        route: RouteCall,
    ) -> ResponseBody {
        let name = operator.name.clone();
        // The path may name a customer, so the log omits it.
        tracing::debug!(by = name, method = route.method, "an admin request");
        let call = HttpRequest::builder()
            .method(route.method)
            .uri(&route.path)
            .header(header::CONTENT_TYPE, "application/json")
            .body(route.body.map_or_else(Body::empty, Body::from));
        let Ok(call) = call else {
            let refusal = Refusal::new(Code::RequestInvalid, "a name that is no part of a path");
            return ResponseBody::Refused(refusal);
        };
        let caller =
            Caller::operator(operator, Some(origin.sealed)).with_address(Some(origin.from));
        let response = self.gateway.perform(caller, call).await;
        let (parts, body) = response.into_parts();
        let media_type = parts.headers.get(header::CONTENT_TYPE);
        if !media_type.is_some_and(|value| value.as_bytes().ends_with(b"json")) {
            let detail = "the route does not return JSON: call it over HTTP";
            return ResponseBody::Refused(Refusal::new(Code::MediaTypeUnsupported, detail));
        }
        let Ok(bytes) = axum::body::to_bytes(body, RESPONSE_BYTES_MAX).await else {
            let detail = "the answer is longer than an admin answer may be; ask for less";
            return ResponseBody::Refused(Refusal::new(Code::BodyTooLarge, detail));
        };
        let answer: Json = serde_json::from_slice(&bytes).unwrap_or_default();
        if parts.status.is_success() {
            let own = parts.headers.get("x-verdict-revision");
            let own = own.and_then(|value| value.to_str().ok()?.parse().ok());
            let revision = own.unwrap_or_else(|| self.gateway.revision());
            return ResponseBody::Done { revision, answer, trust: self.cluster.trust_digest() };
        }
        let refusal = to_refusal(answer);
        let code = Code::from_text(&refusal.code);
        if let Some(code @ (Code::Forbidden | Code::OutOfScope)) = code {
            self.rejections.add(self.now(), Some(&name), code, &refusal.detail);
        }
        ResponseBody::Refused(refusal)
    }
}

/// Converts a problem of the HTTP interface to a refusal.
fn to_refusal(problem: Json) -> Refusal {
    // A refusal has a subset of the members of a problem.
    serde_json::from_value(problem)
        .unwrap_or_else(|_| Refusal::new(Code::Internal, "the route failed and gave no error code"))
}

impl AdminService for NodeAdmin {
    fn operator(&self, name: &str) -> Option<OperatorKey> {
        operator_key(&self.gateway.catalogue(), name)
    }

    fn perform(
        &self,
        operator: OperatorKey,
        origin: RequestOrigin,
        request: RouteCall,
    ) -> ResponseFuture<'_> {
        // A response of megabytes is parsed again here.
        let handling = Box::pin(async move { self.handle(operator, origin, request).await });
        Box::pin(verdict_supervision::spawn::aside(handling))
    }

    fn report_rejection(&self, key: Option<&str>, code: Code, detail: &str) {
        self.rejections.add(self.now(), key, code, detail);
    }

    fn now(&self) -> TimestampMs {
        // An operator who has just corrected the clock must be able to confirm it.
        verdict_supervision::clock::shown()
    }
}
