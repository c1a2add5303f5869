//! The table of the cluster's own topics. Each feature has such a table.

use crate::Cluster;
use crate::audit::AuditRequest;
use crate::blobs::BlobRequest;
use crate::fitness::{FitnessRequest, TrafficRequest};
use crate::journals::JournalRequest;
use crate::membership::certificate_authority::CertificateRequest;
use crate::membership::enrolment::OperatorRequest;
use crate::membership::members::MemberRequest;
use crate::orders::OrderRequest;
use crate::topic::{TopicRow, row};
use crate::trials::TrialRequest;
use crate::windows::exact::ExactRequest;
use crate::windows::exchange::{RetryRequest, WindowRequest};
use crate::windows::imports::ImportRequest;

/// Every topic of this crate.
pub(crate) const TOPICS: &[TopicRow<Cluster>] = &[
    row::<AuditRequest>(),
    row::<BlobRequest>(),
    row::<CertificateRequest>(),
    row::<OperatorRequest>(),
    row::<ExactRequest>(),
    row::<FitnessRequest>(),
    row::<ImportRequest>(),
    row::<JournalRequest>(),
    row::<MemberRequest>(),
    row::<OrderRequest>(),
    row::<RetryRequest>(),
    row::<TrafficRequest>(),
    row::<TrialRequest>(),
    row::<WindowRequest>(),
];
