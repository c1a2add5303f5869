//! Duty of every member: to renew its certificate.

use std::time::Duration;

use verdict_time::CalendarInstant;

use crate::duty::{Agent, Duty, DutyResult, Next};

/// The pause after a renewal. A voter with a shorter validity would else be asked all the time.
const PAUSE: Duration = Duration::from_secs(3_600);

/// Renews the certificate that the cluster's own CA has signed.
#[derive(Default)]
pub(super) struct RenewCertificate {
    renewed_at: Option<CalendarInstant>,
}

impl Duty for RenewCertificate {
    type Feature = crate::Cluster;
    const NAME: &'static str = "renewal";
    const PERIOD: Duration = Duration::from_secs(2);

    fn new(_: &Agent) -> Self {
        Self::default()
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let cluster = &agent.cluster;
        let is_paused = self.renewed_at.is_some_and(|at| at.elapsed() < PAUSE);
        if !cluster.has_provided_certificates() && cluster.renew_if_due(is_paused).await? {
            self.renewed_at = Some(CalendarInstant::now());
        }
        Ok(Next::Period)
    }
}
