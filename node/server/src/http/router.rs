//! The routes of the node: each declaration with its handler.
//!
//! The router matches whole path segments. So `/v1/decisions/{key}` also matches a flow or an id
//! with an action after it, such as `ID:replay`, and the handler splits the segment. A route that
//! declares its action, such as `/v1/cases/{key}:take`, comes first.

use verdict_api as api;
use verdict_gateway::http::route_table::RouteTable;
use verdict_gateway::http::{flag_events, health, inline, open_inference, openai};

use super::experiments::results;
use super::rollouts::{self, reports};
use super::windows;
use super::{
    admin, alerts, approvals, backtests, cases, changes, experiments, flow_readiness, leader,
    learning, models, monitoring, objects, operations, records, screening, sign_on, watch,
};

/// Returns the table of routes, in the order of the OpenAPI document.
pub fn table() -> RouteTable {
    RouteTable::default()
        .add(&api::SEARCH_DECISIONS, records::search::search)
        .add(&api::EXPORT_DECISIONS, records::search::export)
        .add(&api::COUNT_DECISIONS, records::search::count)
        .add(&api::GET_DECISION, records::get)
        .add(&api::SEARCH_EXPOSURES, experiments::exposures::search)
        .add(&api::GET_EXPOSURE, experiments::exposures::get)
        .add(&api::EXPORT_EXPERIMENT, experiments::exposures::export)
        .add_endpoint(inline::decide(|services, request, id| {
            Box::pin(records::replay(services, request, id))
        }))
        .add(&api::TRY_FLOW, super::trials::post_flow)
        .add_endpoint(inline::infer())
        .add_endpoint(inline::report_outcomes())
        .add(&api::LIST_OFFSETS, super::offsets::list)
        .add(&api::SAVE_OFFSETS, leader::post)
        .add(&api::GET_UNIT, super::units::get)
        .add(&api::ERASE_UNIT, super::units::delete_unit)
        .add(&api::LIST_HOLDS, super::units::list_holds)
        .add(&api::PLACE_HOLD, super::units::post_hold)
        .add(&api::RELEASE_HOLD, super::units::delete_hold)
        .add(&api::IMPORT_EVENTS, windows::imports::post)
        .add(&api::IMPORT_HISTORY, windows::history::post)
        .add(&api::START_BACKTEST, backtests::post_start)
        .add(&api::GET_BACKTEST, backtests::get)
        .add(&api::CANCEL_BACKTEST, backtests::post_cancel)
        .add(&api::BACKTEST_ROWS, backtests::rows)
        .add(&api::LIST_QUEUES, leader::call)
        .add(&api::GET_QUEUE, cases::get_queue)
        .add(&api::LIST_CASES, cases::list)
        .add(&api::OPEN_CASES, leader::post)
        .add(&api::CLOSE_CASES, leader::post)
        .add(&api::NEXT_CASE, leader::post)
        .add(&api::GET_CASE, leader::call)
        .add(&api::CASE_CONTEXT, cases::context)
        .add(&api::TAKE_CASE, leader::post)
        .add(&api::RELEASE_CASE, leader::post)
        .add(&api::ESCALATE_CASE, leader::post)
        .add(&api::ASSIGN_CASE, leader::post)
        .add(&api::REOPEN_CASE, leader::post)
        .add(&api::FIND_ENTRY, cases::find_entry)
        .add(&api::TRY_LISTS, super::trials::post_lists)
        .add(&api::RESOLVE_CASE, leader::post)
        .add(&api::SCREEN, screening::screen)
        .add(&api::LIST_SCREENINGS, screening::list)
        .add(&api::UNIT_NOTES, leader::post)
        .add(&api::UNIT_FILE, screening::file)
        .add(&api::TAKE_BACK, leader::post)
        .add(&api::END_MONITORING, leader::post)
        .add(&api::TERMINATE_UNIT, leader::post)
        .add(&api::REINSTATE_UNIT, leader::post)
        .add(&api::ADD_NOTE, cases::post_note)
        .add(&api::STREAM_RESOLUTIONS, cases::stream)
        .add(&api::STREAM_DECISIONS, cases::stream)
        .add(&api::STREAM_OUTCOMES, cases::stream)
        .add(&api::EXPERIMENT_RESULTS, results::results)
        .add(&api::EXPERIMENT_CHART, results::chart)
        .add(&api::EXPERIMENT_REPORT, results::report)
        .add(&api::CHANGE, changes::post_changes)
        .add(&api::ROLLBACK, changes::post_rollback)
        .add(&api::CHANGE_EXPERIMENT, experiments::post_verb)
        .add(&api::CHANGE_ROLLOUT, rollouts::verbs::post_verb)
        .add(&api::ANSWER_GATE, rollouts::verbs::post_answer)
        .add(&api::HISTORY, changes::get_history)
        .add(&api::AUDIT, super::audit::list)
        .add(&api::LIST_ROLLOUTS, reports::list)
        .add(&api::GET_ROLLOUT, reports::get)
        .add(&api::ROLLOUT_HISTORY, reports::history)
        .add(&api::LIST_JOBS, learning::list)
        .add(&api::START_JOB, learning::post_start)
        .add(&api::GET_JOB, learning::get)
        .add(&api::CHANGE_JOB, learning::post_verb)
        .add(&api::GET_MODEL_STATUS, learning::get_status)
        .add(&api::GET_LINEAGE, learning::get_lineage)
        .add(&api::UNIT_LINEAGE, learning::unit_lineage)
        .add(&api::VALIDATE_MODEL, learning::post_validation)
        .add(&api::LIST_KINDS, super::kinds::list)
        .add(&api::LIST_OBJECTS, objects::list)
        .add(&api::GET_OBJECT, objects::get)
        .add(&api::LIST_ROWS, super::list_rows::list)
        .add(&api::LIST_FOLDERS, super::folders::list)
        .add(&api::SAVE_FOLDER, super::folders::save)
        .add(&api::LIST_FILES, super::files::list)
        .add(&api::GET_FILE, super::files::get)
        .add(&api::CHECK_DRAFT, super::drafts::post_check)
        .add(&api::LIST_DRAFTS, approvals::list)
        .add(&api::GET_DRAFT, approvals::get)
        .add(&api::SAVE_DRAFT, approvals::save)
        .add(&api::DISCARD_DRAFT, approvals::delete)
        .add(&api::COMMENT_DRAFT, approvals::post)
        .add(&api::ATTACH_BACKTEST, approvals::attach_backtest)
        .add(&api::APPROVE_DRAFT, approvals::post)
        .add(&api::PUBLISH_DRAFT, approvals::post)
        .add(&api::UNSCHEDULE_DRAFT, approvals::delete)
        .add(&api::STAGE_MODEL, models::post_blob)
        .add(&api::GET_MODEL, models::get_model)
        .add(&api::MONITORING, monitoring::overview)
        .add(&api::MODEL_MONITORING, monitoring::model)
        .add(&api::FLOW_MONITORING, monitoring::flow)
        .add(&api::FLOW_READINESS, flow_readiness::report)
        .add(&api::LIVE_PROFILE, monitoring::live_profile)
        .add(&api::WATCH, watch::get)
        .add(&api::SIGN_IN, super::sessions::post_sign_in)
        .add(&api::SIGN_ON_OFFER, sign_on::offer)
        .add(&api::BEGIN_SIGN_ON, sign_on::begin)
        .add(&api::FINISH_SIGN_ON, sign_on::finish)
        .add(&api::GET_SESSION, super::sessions::get)
        .add(&api::SIGN_OUT, super::sessions::delete)
        .add(&api::STATUS, operations::status)
        .add(&api::TRIGGERS, super::triggers::list)
        .add(&api::ALERTS, alerts::list)
        .add(&api::TEST_ALERTS, alerts::post_test)
        .add(&api::MEMBERS, admin::members)
        .add(&api::CHANGE_MEMBER, admin::post_member)
        .add(&api::MAKE_TOKEN, admin::post_token)
        .add(&api::BACKUP, admin::backup)
        .add(&api::BACKUPS, admin::backups)
        .add(&api::START_BACKUP, admin::post_backup)
        .add(&api::ADOPT_BACKUPS, admin::post_backup_adoption)
        .add(&api::LOSSES, admin::losses)
        .add(&api::ACCEPT_LOSSES, admin::post_loss_acceptance)
        .add(&api::SAFE_TO_STOP, admin::safe_to_stop)
        .add(&api::DIFFERENCES, admin::diff)
        .add(&api::RECOUNT, rollouts::recounts::post)
        .add(&api::KEY_WINDOWS, super::windows::post)
        .add(&api::ACTORS, admin::actors)
        .add(&api::BLOBS, admin::blobs)
        .add(&api::CHECK_AUDIT, super::audit::check)
        .add(&api::REFUSALS, admin::refusals)
        .add(&api::SET_LOG_LEVEL, admin::post_log_level)
        .add(&api::CONFIRM_CLOCK, admin::post_clock)
        .add(&api::RESET_TIME, admin::post_time)
        .add(&api::DRAIN, admin::post_drain)
        .add(&api::CERTIFY, admin::post_certificate)
        .add(&api::RENEW_CERTIFICATE, admin::post_own_certificate)
        .add(&api::AUTHORITY, admin::authority)
        .add(&api::ROTATE_AUTHORITY, admin::post_authority)
        .add(&api::BEGIN_TRANSFER, admin::post_transfer)
        .add(&api::READ_PIECE, admin::get_transfer)
        .add(&api::SEND_PIECE, admin::post_piece)
        .add(&api::END_TRANSFER, admin::delete_transfer)
        .add_endpoint(inline::evaluate_flags())
        .add_endpoint(inline::evaluate_flag())
        .add(&api::FLAG_EVENTS, flag_events::get)
        .add(&api::TRY_FLAG, super::trials::post_flag)
        .add(&api::TENSOR_SERVER, open_inference::server)
        .add(&api::TENSOR_LIVE, open_inference::live)
        .add(&api::TENSOR_READY, open_inference::ready)
        .add(&api::TENSOR_MODELS, open_inference::names)
        .add(&api::TENSOR_INDEX, open_inference::index)
        .add(&api::TENSOR_MODEL, open_inference::model)
        .add(&api::TENSOR_CONFIG, open_inference::config)
        .add(&api::TENSOR_MODEL_READY, open_inference::model_ready)
        .add_endpoint(inline::tensor_infer())
        .add(&api::OPENAI_MODELS, openai::models)
        .add(&api::OPENAI_MODEL, openai::model)
        .add_endpoint(inline::openai_embeddings())
        .add(&api::HEALTH, health::healthz)
        .add(&api::READINESS, health::readyz)
        .add(&api::METRICS, operations::metrics)
        .add(&api::OPENAPI, operations::openapi)
}

/// Returns the declarations of all routes.
#[must_use]
pub fn declarations() -> Vec<&'static api::Route> {
    table().declarations().collect()
}

#[cfg(test)]
mod tests {
    use axum::body::Body;
    use axum::extract::Request;
    use axum::http::Method;
    use axum::response::IntoResponse;
    use schemars::JsonSchema;
    use serde::{Deserialize, Serialize};
    use serde_json::Value as Json;
    use verdict_api::{Deadline, Role, Route, Typed};
    use verdict_config::Code;
    use verdict_gateway::http::check_access;
    use verdict_gateway::http::route_table::RouteTable;
    use verdict_gateway::metrics::RouteLabel;

    use crate::http::{Handled, Incoming, SharedServices, openapi, router};

    /// Parameters of a route that only exists here.
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct DummyParameters {
        /// The name.
        name: String,
        /// Maximum number of things.
        limit: Option<u64>,
    }

    /// Request and response of a route that only exists here.
    #[derive(Serialize, Deserialize, JsonSchema)]
    struct Dummy {
        /// The reason.
        why: String,
    }

    const READ: Typed<DummyParameters, (), Dummy> =
        Route::get("/v1/dummies/{name}", "read_dummy", "Returns a dummy.")
            .role(Role::Viewer)
            .parameters()
            .returns("The dummy.");
    const CHANGE: Typed<DummyParameters, Dummy, Dummy> =
        Route::post("/v1/dummies/{name}", "change_dummy", "Changes a dummy.")
            .whole_scope(Role::Operator)
            .deadline(Deadline::Activation)
            .parameters()
            .body()
            .returns("The dummy.")
            .refuses(&[409]);

    async fn handle<B>(_: SharedServices, request: Incoming<DummyParameters, B>) -> Handled<Dummy> {
        crate::http::json(&Dummy { why: request.parameters()?.name })
    }

    fn table() -> RouteTable {
        router::table().add(&READ, handle).add(&CHANGE, handle)
    }

    fn request(method: &str, path: &str) -> Request {
        Request::builder().method(method).uri(path).body(Body::empty()).unwrap()
    }

    /// Everything about a new route follows from its declaration.
    #[test]
    fn a_declaration_is_all_that_a_route_needs() {
        let table = table();
        let operation = |method: &str, path: &str| {
            let found = table.resolve(&method.parse().unwrap(), path);
            found.route().map(|route| route.operation)
        };
        assert_eq!(operation("GET", "/v1/dummies/a"), Some("read_dummy"));
        assert_eq!(operation("HEAD", "/v1/dummies/a"), Some("read_dummy"));
        assert_eq!(operation("POST", "/v1/dummies/a"), Some("change_dummy"));

        let found = table.resolve(&Method::PUT, "/v1/dummies/a");
        let problem = found.endpoint(&request("PUT", "/v1/dummies/a")).err().unwrap();
        let refused = problem.into_response();
        assert_eq!(refused.status(), 405);
        assert_eq!(refused.headers()["allow"], "GET, HEAD, POST");
        assert!(found.is_guarded() && !found.is_public());
        assert!(table.labels().contains(&"/v1/dummies/{name}"));

        let found = table.resolve(&Method::GET, "/v1/dummies/a");
        let endpoint = found.endpoint(&request("GET", "/v1/dummies/a")).ok().unwrap();
        let address = "/v1/dummies/a%20b?limit=3".parse().unwrap();
        let (read, faults) = endpoint.reader.read::<DummyParameters>(&address).unwrap();
        assert_eq!((read.name.as_str(), read.limit, faults.finish()), ("a b", Some(3), Ok(())));
        let denied = check_access(&READ, None, &request("GET", "/v1/dummies/a")).unwrap_err();
        assert_eq!(denied.code(), Code::Unauthenticated);

        let parameters = DummyParameters { name: "a b".to_owned(), limit: Some(3) };
        assert_eq!(READ.call(&parameters).path, "/v1/dummies/a%20b?limit=3");

        let document = openapi::describe(&Vec::from_iter(table.declarations()));
        let document: Json = serde_json::from_str(&document).unwrap();
        let described = &document["paths"]["/v1/dummies/{name}"]["post"];
        assert_eq!(described["operationId"], "change_dummy");
        assert_eq!(described["parameters"][0]["in"], "path");
        let body = &described["requestBody"]["content"]["application/json"]["schema"]["$ref"];
        assert_eq!(body, "#/components/schemas/Dummy");
        for status in ["200", "401", "403", "409", "415"] {
            assert!(described["responses"][status].is_object(), "{status}");
        }
    }

    #[test]
    fn each_path_and_method_has_one_route() {
        let table = router::table();
        for route in table.declarations() {
            let method: Method = route.method.as_str().parse().unwrap();

            // The first route of a path and method would hide a second one.
            for path in [Some(route.path), route.alias].into_iter().flatten() {
                let found = table.resolve(&method, path).route().unwrap();
                assert_eq!(found.operation, route.operation, "{method} {path}");
            }
        }
    }

    #[test]
    fn labels_of_metrics_are_few() {
        let table = router::table();
        let label =
            |path: &str| {
                let label = table.resolve(&Method::GET, path).label();
                table.labels().iter().copied().find(|text| {
                    RouteLabel::find_or_add(&mut table.labels().to_vec(), text) == label
                })
            };
        for (path, expected) in [
            ("/v1/decisions", Some("/v1/decisions")),
            ("/v1/decisions/payment:batch", Some("/v1/decisions/{key}")),
            ("/v1/objects/flag/x", Some("/v1/objects")),
            ("/v1/admin/transfers/x", Some("/v1/admin")),
            ("/ofrep/v1/evaluate/flags", Some("/ofrep/v1/evaluate/flags")),
            ("/ofrep/v1/evaluate/flags/", Some("/ofrep/v1/evaluate/flags")),
            ("/ofrep/v1/evaluate/flags/a", Some("/ofrep/v1/evaluate/flags/{key}")),
            ("/readyz", Some("/healthz")),
            ("/v1/nothing", None),
            ("/", None),
        ] {
            assert_eq!(label(path), expected, "{path}");
        }
    }
}
