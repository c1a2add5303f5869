//! The routes of the node: each declaration with its handler.
//!
//! The router matches whole path segments. So `/v1/decisions/{key}` also matches a flow or an id
//! with an action after it, such as `ID:replay`, and the handler splits the segment.

use verdict_api as api;

use super::experiments::results;
use super::rollouts::{self, reports};
use super::route_table::RouteTable;
use super::windows;
use super::{
    admin, alerts, backtests, changes, decisions, experiments, flag_events, infer, learning,
    models, monitoring, objects, ofrep, operations, outcomes, records, watch,
};

/// Returns the table of routes, in the order of the OpenAPI document.
pub(super) fn table() -> RouteTable {
    RouteTable::default()
        .add(&api::SEARCH_DECISIONS, records::search::search)
        .add(&api::EXPORT_DECISIONS, records::search::export)
        .add(&api::COUNT_DECISIONS, records::search::count)
        .add(&api::GET_DECISION, records::get)
        .add(&api::SEARCH_EXPOSURES, experiments::exposures::search)
        .add(&api::GET_EXPOSURE, experiments::exposures::get)
        .add(&api::EXPORT_EXPERIMENT, experiments::exposures::export)
        .add(&api::DECIDE, decisions::post)
        .add(&api::TRY_FLOW, super::trials::post_flow)
        .add(&api::INFER, infer::post_model)
        .add(&api::REPORT_OUTCOMES, outcomes::post_outcomes)
        .add(&api::GET_UNIT, super::units::get)
        .add(&api::ERASE_UNIT, outcomes::delete_unit)
        .add(&api::LIST_HOLDS, super::units::list_holds)
        .add(&api::PLACE_HOLD, super::units::post_hold)
        .add(&api::RELEASE_HOLD, super::units::delete_hold)
        .add(&api::IMPORT_EVENTS, windows::imports::post)
        .add(&api::START_BACKTEST, backtests::post_start)
        .add(&api::GET_BACKTEST, backtests::get)
        .add(&api::CANCEL_BACKTEST, backtests::post_cancel)
        .add(&api::BACKTEST_ROWS, backtests::rows)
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
        .add(&api::GET_LINEAGE, learning::get_lineage)
        .add(&api::UNIT_LINEAGE, learning::unit_lineage)
        .add(&api::VALIDATE_MODEL, learning::post_validation)
        .add(&api::LIST_OBJECTS, objects::list)
        .add(&api::GET_OBJECT, objects::get)
        .add(&api::LIST_FILES, super::files::list)
        .add(&api::GET_FILE, super::files::get)
        .add(&api::CHECK_DRAFT, super::drafts::post_check)
        .add(&api::STAGE_MODEL, models::post_blob)
        .add(&api::GET_MODEL, models::get_model)
        .add(&api::MONITORING, monitoring::overview)
        .add(&api::MODEL_MONITORING, monitoring::model)
        .add(&api::FLOW_MONITORING, monitoring::flow)
        .add(&api::LIVE_PROFILE, monitoring::live_profile)
        .add(&api::WATCH, watch::get)
        .add(&api::SIGN_IN, super::sessions::post_sign_in)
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
        .add(&api::EVALUATE_FLAGS, ofrep::post_flags)
        .add(&api::EVALUATE_FLAG, ofrep::post_flag)
        .add(&api::FLAG_EVENTS, flag_events::get)
        .add(&api::TRY_FLAG, super::trials::post_flag)
        .add(&api::HEALTH, operations::healthz)
        .add(&api::READINESS, operations::readyz)
        .add(&api::METRICS, operations::metrics)
        .add(&api::OPENAPI, operations::openapi)
}

/// Returns the declarations of all routes.
#[must_use]
pub fn declarations() -> Vec<&'static api::Route> {
    table().declarations().collect()
}
