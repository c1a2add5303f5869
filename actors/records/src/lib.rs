//! The records of a cluster: reading and searching decisions, outcomes, erasures, copies, backups and
//! recovery.

pub mod backtests;
pub mod backups;
mod copies;
pub mod decisions;
mod duties;
mod erasure;
pub mod erasures;
pub mod followers;
mod handle;
mod ignored_fields;
mod lags;
mod legal_retention;
pub mod losses;
mod migrations;
pub mod outbox;
pub mod outcomes;
mod protection;
pub mod recovery;
pub mod redelivery;
pub mod search;
pub mod streams;
pub mod units;

use verdict_cluster::duty::{always, leading};
use verdict_cluster::registry::Tables;
use verdict_cluster::topic::row;

pub use erasures::ErasureResult;
pub use handle::Records;

/// The duties and topics of this feature.
pub const TABLES: Tables<Records> = Tables {
    duties: &[
        always::<duties::outbox::DeliverOutbox>().lasting_hours(1),
        always::<duties::doubles::FollowDoubles>(),
        always::<backups::notes::UploadErasures>(),
        always::<backups::revocations::NoteKeyChanges>(),
        always::<backups::jobs::WatchBackups>(),
        always::<copies::PushCopies>(),
        always::<copies::KeepCopies>().lasting_hours(1),
        always::<copies::WatchLag>(),
        always::<copies::RepairJournals>().lasting_hours(1),
        always::<copies::Scrub>(),
        always::<duties::archive::KeepArchive>().lasting_hours(1),
        always::<duties::compaction::WatchCompaction>(),
        always::<followers::WatchFollowers>(),
        always::<losses::windows::FollowLosses>().lasting_hours(1),
        leading::<duties::replacements::CompleteReplacements>().lasting_hours(1),
        leading::<duties::records::WatchRecords>(),
        leading::<ignored_fields::WatchIgnoredFields>(),
        leading::<backups::jobs::RunBackups>().lasting_hours(24),
        leading::<backups::keys::EraseKeys>().lasting_hours(1),
    ],
    topics: &[
        row::<backtests::BacktestRequest>(),
        row::<backups::jobs::BackupJobRequest>(),
        row::<backups::part::PartRequest>(),
        row::<backups::adoption::AdoptionRequest>(),
        row::<backups::region_messages::StoreRequest>(),
        row::<copies::CopyRequest>(),
        row::<decisions::DecisionRequest>(),
        row::<duties::doubles::FingerprintRequest>(),
        row::<erasures::ErasureRequest>(),
        row::<ignored_fields::IgnoredFieldsRequest>(),
        row::<legal_retention::LastDecided>(),
        row::<losses::LossRequest>(),
        row::<outcomes::IdRequest>(),
        row::<redelivery::RedeliveryRequest>(),
        row::<outcomes::OutcomeRequest>(),
        row::<protection::ProtectionRequest>(),
        row::<search::SearchRequest>(),
        row::<streams::StreamRequest>(),
        row::<units::UnitRequest>(),
    ],
};
