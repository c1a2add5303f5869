//! The table of the cluster's own duties. Each feature has such a table.

mod addresses;
mod blob_check;
mod certificate_files;
mod connections;
mod dead_members;
mod membership_audit;
mod preferred_region;
mod promotions;
mod renewal;
mod rotation;
mod status_metrics;
mod trusted_authorities;

use crate::Cluster;
use crate::duty::{DutyRow, always, leading};

/// Every duty of this crate, with when it runs.
pub(crate) const DUTIES: &[DutyRow<Cluster>] = &[
    always::<trusted_authorities::FollowAuthorities>(),
    always::<certificate_files::ReloadCertificates>(),
    always::<renewal::RenewCertificate>(),
    always::<crate::fitness::WatchFitness>(),
    always::<crate::fitness::ReportStoppedLog>().lasting_hours(1),
    always::<addresses::PublishAddresses>(),
    always::<crate::audit::upkeep::ReportAccesses>(),
    always::<crate::audit::upkeep::KeepAudit>(),
    always::<crate::windows::exchange::KeepWindowKey>(),
    always::<crate::windows::exchange::ExchangeWindows>(),
    always::<crate::windows::exchange::BackfillFromMembers>().lasting_hours(1),
    always::<crate::windows::exchange::AnnounceRequests>().lasting_hours(1),
    always::<crate::windows::exact::ChooseHomes>(),
    always::<connections::CloseConnections>(),
    always::<status_metrics::RecordMetrics>(),
    always::<blob_check::CheckBlobs>().lasting_hours(1),
    leading::<membership_audit::CorrectAudit>(),
    leading::<rotation::AdvanceRotation>(),
    leading::<promotions::PromoteLearners>().lasting_hours(1),
    leading::<dead_members::RemoveDeadMembers>(),
    leading::<preferred_region::PreferRegion>(),
    leading::<crate::fitness::RaiseAlerts>(),
    leading::<crate::webhooks::DeliverAlerts>().endless(),
];
