//! The automation of a cluster: rollouts, learning jobs and monitoring.

mod duties;
mod handle;
pub mod learning;
mod monitoring;
pub mod rollouts;

use verdict_cluster::duty::{always, leading};
use verdict_cluster::registry::Tables;
use verdict_cluster::topic::row;

pub use handle::Automation;

/// The duties and topics of this feature.
pub const TABLES: Tables<Automation> = Tables {
    duties: &[
        always::<rollouts::trips::ReportTrips>(),
        always::<duties::tallies::CountSamples>(),
        always::<duties::labels::CopyOutcomes>(),
        always::<duties::jobs::RunJobs>().endless(),
        leading::<duties::rollouts::ControlRollouts>().endless(),
        leading::<duties::suites::RunSuites>().lasting_hours(1),
        leading::<duties::model_health::JudgeModels>(),
        leading::<duties::learning::ControlJobs>().lasting_hours(1),
        leading::<duties::erased_rows::RemoveErasedRows>().lasting_hours(1),
        leading::<duties::list_secrets::HashListSecrets>().lasting_hours(1),
    ],
    topics: &[
        row::<learning::jobs::JobRequest>(),
        row::<learning::sets::SetRequest>(),
        row::<monitoring::MonitoringRequest>(),
        row::<rollouts::evidence::EvidenceRequest>(),
        row::<rollouts::trips::ControllerRequest>(),
        row::<rollouts::unit_outcomes::UnitOutcomesRequest>(),
    ],
};
