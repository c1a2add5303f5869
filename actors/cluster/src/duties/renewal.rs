//! Duty of every member: to renew its certificate.

use std::time::Duration;

use crate::duty::{Agent, Duty, DutyResult, Next};

/// The pause after a renewal. A voter with a shorter validity would else be asked all the time.
const PAUSE: Duration = Duration::from_secs(3_600);

/// Renews the certificate that the cluster's own CA has signed.
pub(super) struct RenewCertificate;

impl Duty for RenewCertificate {
    type Feature = crate::Cluster;
    const NAME: &'static str = "renewal";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let cluster = &agent.cluster;
        let is_renewed = !cluster.has_provided_certificates() && cluster.renew_if_due().await?;
        Ok(if is_renewed { Next::After(PAUSE) } else { Next::Period })
    }
}
