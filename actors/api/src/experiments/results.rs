//! The result of an experiment: as JSON, as a chart and as a report.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use verdict_experiments::result::ExperimentResult;

use crate::{Area, Content, Response, Role, Route, Typed};

/// The parameters of a result.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct ResultParameters {
    /// Key of the experiment.
    #[schemars(length(min = 1, max = 256))]
    pub key: String,
}

const fn result_route(
    path: &'static str,
    operation: &'static str,
    summary: &'static str,
) -> Typed<ResultParameters, (), ()> {
    Route::get(path, operation, summary)
        .area(Area::Deciding)
        .role(Role::Viewer)
        .counted_as("/v1/experiments/{key}/results")
        .parameters()
        .refuses(&[404])
}

/// `GET /v1/experiments/{key}/results`.
pub const EXPERIMENT_RESULTS: Typed<ResultParameters, (), ExperimentResult> = result_route(
    "/v1/experiments/{key}/results",
    "experiment_results",
    "Returns the result of an experiment.",
)
.describe(
    "Any node gathers the current statistics, also without a leader. A key that is limited to \
         flows reads the experiments that name one of them.",
)
.returns("The result.");

/// `GET /v1/experiments/{key}/chart`.
pub const EXPERIMENT_CHART: Typed<ResultParameters, (), ()> = result_route(
    "/v1/experiments/{key}/chart",
    "experiment_chart",
    "Draws the interval of the primary metric over time.",
)
.responds(Response::new(200, "The chart.", &[Content::text("image/svg+xml")]), &[]);

/// `GET /v1/experiments/{key}/report`.
pub const EXPERIMENT_REPORT: Typed<ResultParameters, (), ()> = result_route(
    "/v1/experiments/{key}/report",
    "experiment_report",
    "Returns the result as one page that opens without a network.",
)
.responds(Response::new(200, "The report.", &[Content::text("text/html")]), &[]);
