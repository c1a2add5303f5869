//! The table of duties. A new duty is a module here and a row in [`DUTIES`].

mod addresses;
mod allocation;
mod archive;
mod blob_check;
mod certificate_files;
mod checkpoints;
mod connections;
mod dead_members;
mod jobs;
mod labels;
mod learning;
mod membership_audit;
mod model_health;
mod outbox;
mod preferred_region;
mod promotions;
mod proofs;
mod records;
mod renewal;
mod replacements;
mod rollouts;
mod rotation;
mod status_metrics;
mod suites;
mod tallies;
#[cfg(test)]
mod tests;
mod trusted_authorities;
mod webhooks;

use verdict_supervision::supervisor::{ChildSpec, RestartPolicy, TreeEntry};

use crate::duty::{Agent, DutyRow, always, leading};
use crate::experiments::homes;

/// Every duty, with when it runs.
pub(crate) const DUTIES: &[DutyRow] = &[
    always::<trusted_authorities::FollowAuthorities>(),
    always::<certificate_files::ReloadCertificates>(),
    always::<renewal::RenewCertificate>(),
    always::<addresses::PublishAddresses>(),
    always::<outbox::DeliverOutbox>(),
    always::<crate::backups::notes::UploadErasures>(),
    always::<crate::backups::jobs::WatchBackups>(),
    always::<crate::audit::upkeep::ReportAccesses>(),
    always::<crate::audit::upkeep::KeepAudit>(),
    always::<crate::copies::PushCopies>(),
    always::<crate::copies::KeepCopies>(),
    always::<crate::rollouts::trips::ReportTrips>(),
    always::<crate::windows::exchange::KeepWindowKey>(),
    always::<crate::windows::exchange::ExchangeWindows>(),
    always::<crate::windows::exchange::FetchRemovedWindows>(),
    always::<crate::windows::exact::ChooseHomes>(),
    always::<homes::DeliverEvents>(),
    always::<homes::SaveLedger>(),
    always::<homes::MoveShards>(),
    always::<homes::MaintainRows>(),
    always::<tallies::CountSamples>(),
    always::<labels::CopyOutcomes>(),
    always::<jobs::RunJobs>(),
    always::<connections::CloseConnections>(),
    always::<status_metrics::RecordMetrics>(),
    always::<archive::KeepArchive>(),
    always::<blob_check::CheckBlobs>(),
    always::<proofs::ReportMissingProofs>(),
    leading::<membership_audit::CorrectAudit>(),
    leading::<rotation::AdvanceRotation>(),
    leading::<replacements::CompleteReplacements>(),
    leading::<promotions::PromoteLearners>(),
    leading::<dead_members::RemoveDeadMembers>(),
    leading::<preferred_region::PreferRegion>(),
    leading::<rollouts::ControlRollouts>(),
    leading::<records::WatchRecords>(),
    leading::<crate::backups::jobs::RunBackups>(),
    leading::<crate::backups::keys::EraseKeys>(),
    leading::<webhooks::DeliverAlerts>(),
    leading::<suites::RunSuites>(),
    leading::<model_health::JudgeModels>(),
    leading::<learning::ControlJobs>(),
    leading::<checkpoints::WriteCheckpoints>(),
    leading::<allocation::OpenSlices>(),
    leading::<crate::cases::intake::KeepCases>(),
    leading::<crate::cases::delivery::DeliverResolutions>(),
    leading::<crate::drafts::publication::PublishDrafts>(),
];

impl Agent {
    /// Returns the branch of the supervision tree with every duty.
    #[must_use]
    pub fn branch(&self) -> ChildSpec {
        let children = DUTIES.iter().map(|duty| duty.child(self)).collect();
        let entry = TreeEntry::new("cluster", "supervisor");
        ChildSpec::branch(entry, RestartPolicy::branch(), children)
    }
}
