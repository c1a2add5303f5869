//! The runs of experiments in a cluster: the homes of units, results, checkpoints and exports.

pub mod checkpoint;
mod duties;
pub mod exports;
mod handle;
pub mod home;
pub mod homes;
mod ledger;
pub mod results;

use verdict_cluster::duty::{always, leading};
use verdict_cluster::registry::Tables;
use verdict_cluster::topic::row;

pub use handle::Experiments;

/// The duties and topics of this feature.
pub const TABLES: Tables<Experiments> = Tables {
    duties: &[
        always::<homes::DeliverEvents>().endless(),
        always::<homes::SaveLedger>(),
        always::<homes::MoveShards>().lasting_hours(1),
        always::<homes::MaintainRows>().lasting_hours(1),
        leading::<duties::checkpoints::WriteCheckpoints>(),
        leading::<duties::allocation::OpenSlices>(),
    ],
    topics: &[
        row::<exports::ExportRequest>(),
        row::<homes::RegionalRequest>(),
        row::<homes::RowRequest>(),
    ],
};
