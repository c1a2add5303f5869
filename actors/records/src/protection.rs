//! The waits that keep each journal on two disks while members change, and the topic `protection`.
//!
//! A platform replaces the next volume as soon as the last node is ready. So a node that replaces a
//! member is ready only when the loss of one more disk would lose nothing.

mod stopping;
mod survey;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures::future::join_all;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;
use verdict_actors::Handle;
use verdict_cluster::ClusterError;
use verdict_cluster::journals::listings;
use verdict_cluster::membership::forming::Obstacle;
use verdict_cluster::membership::observation::tokens;
use verdict_cluster::topic::{Senders, Topic};
use verdict_config::Code;
use verdict_consensus::Log;
use verdict_journal::{JournalRole, files};
use verdict_supervision::spawn;

use crate::Records;
use crate::copies::{permitted_holders, tell_rest};
use crate::handle::Incoming;
use survey::{Progress, Survey};

/// The pause between two listings of all members.
const PAUSE: Duration = Duration::from_millis(200);
/// The silence after which a member does not count as live. A busy one responds earlier.
const AWAY_AFTER: Duration = Duration::from_secs(10);
/// Time that a removal waits for the copies of a member that runs.
const REMOVAL_WAIT: Duration = Duration::from_secs(3);
/// The empty file in the state folder that says that this node has waited once.
const WAITED_FILE: &str = "replacement-done";
/// Time that a node which stops gives its holders to note where its journals end.
const OBSERVATION_WAIT: Duration = Duration::from_secs(1);
const REASONS_SHOWN: usize = 3;

/// The requests about a member's copies. The response has the members that may hold them.
#[derive(Serialize, Deserialize)]
pub(crate) enum ProtectionRequest {
    Holders,
    /// The receiver is about to be removed. If it has left the service, it tells its holder that it rests.
    ShowEnds,
    /// The receiver checks now that no file of its copies is gone.
    CheckCopies,
}

impl Topic for ProtectionRequest {
    type Feature = Records;
    const NAME: &'static str = "protection";
    type Response = Vec<u64>;

    fn senders(&self) -> Senders {
        Senders::Members
    }

    async fn handle(self, incoming: Incoming<'_>) -> Result<Vec<u64>, ClusterError> {
        let Incoming { cluster, runtime, .. } = incoming;
        match self {
            Self::ShowEnds if runtime.health().check_in_service().is_err() => {
                cluster.show_last_ends(runtime).await;
            }
            Self::CheckCopies => {
                let copies = runtime.journals().copies();
                let check =
                    move || copies.list().iter().for_each(|it| drop(copies.check_presence(it)));
                let _ = spawn::blocking("copies", check).await;
            }
            Self::Holders | Self::ShowEnds => {}
        }
        let is_on = runtime.journals().copying().is_on;
        Ok(if is_on { permitted_holders(cluster, runtime) } else { Vec::new() })
    }
}

impl Records {
    async fn ask_about_copies(
        &self,
        runtime: &Handle,
        member: u64,
        request: ProtectionRequest,
    ) -> Result<Vec<u64>, ClusterError> {
        if member == self.node_id() {
            return request.handle(Incoming { from: member, cluster: self, runtime }).await;
        }
        self.request(member, &request).await
    }

    /// Returns whether a member says that its settings allow no copy on a live member.
    async fn is_alone(&self, runtime: &Handle, member: u64, is_live: impl Fn(u64) -> bool) -> bool {
        let holders = self.ask_about_copies(runtime, member, ProtectionRequest::Holders).await;
        holders.is_ok_and(|holders| !holders.into_iter().any(is_live))
    }

    /// Returns the member that this node replaces, for as long as the catalogue has its token.
    pub(crate) fn replaced_member(&self) -> Option<u64> {
        let catalogue = self.log().catalogue();
        let is_own = |by: &(u64, String)| by.0 == self.node_id();
        tokens(&catalogue).find(|token| token.used_by.as_ref().is_some_and(is_own))?.replaces
    }

    /// Waits, if this node replaces a member, until each journal has all the copies that the settings and
    /// the live members allow. No member knows which copies the lost one held, so it waits for all.
    pub async fn wait_as_replacement(&self, runtime: &Handle, obstacle: &Obstacle) {
        let (folder, node_id) = (self.backups.data_dir(), self.node_id());
        let Some(old) = self.replaced_member() else { return };
        if folder.join(WAITED_FILE).exists() {
            return;
        }
        let (mut survey, mut silent_since) = (Survey::default(), BTreeMap::new());
        while self.member(node_id).is_ok() && self.member_ids().len() > 1 {
            let cause = if self.member(old).is_ok() {
                format!("node {old} is still a member")
            } else {
                survey.update(listings(Some(self), runtime).await);
                let Progress { journals, waiting } =
                    self.find_progress(runtime, &survey, &mut silent_since).await;
                if waiting.is_empty() {
                    break;
                }
                let (done, shown) = (journals - waiting.len(), waiting.len().min(REASONS_SHOWN));
                let shown = waiting[..shown].join(", ");
                format!("{done} of {journals} journals have their copies; {shown}")
            };
            let text =
                Some(format!("{} this node replaces node {old}: {cause}", Code::ClusterForming));
            if obstacle.send_replace(text.clone()) != text {
                tracing::info!(cause, "this node waits for the copies of journals");
            }
            tokio::time::sleep(PAUSE).await;
        }
        obstacle.send_replace(None);
        // Without the file, the next start checks again.
        let writing = move || files::replace_file(&folder, WAITED_FILE, b"");
        let _ = spawn::blocking("copies", writing).await;
    }

    async fn find_progress(
        &self,
        runtime: &Handle,
        survey: &Survey,
        silent_since: &mut BTreeMap<u64, Instant>,
    ) -> Progress {
        let (responding, silent): (Vec<u64>, Vec<u64>) =
            survey.listings.keys().partition(|member| survey.responds(**member));
        silent_since.retain(|member, _| silent.contains(member));
        let mut undecided = Vec::new();
        for member in &silent {
            if silent_since.entry(*member).or_insert_with(Instant::now).elapsed() < AWAY_AFTER {
                undecided.push(format!("node {member} does not respond"));
            }
        }
        let mut alone = BTreeSet::new();
        for member in responding {
            if self.is_alone(runtime, member, |holder| survey.responds(holder)).await {
                alone.insert(member);
            }
        }
        let mut progress = survey.progress(&alone, silent.is_empty());
        // A silent member has a journal too.
        progress.journals += undecided.len();
        progress.waiting.append(&mut undecided);
        progress
    }

    /// Lets the holders note where this node's journals end, before it stops. Its copies then count as
    /// whole if it never returns.
    pub async fn show_last_ends(&self, runtime: &Handle) {
        let states = runtime.journals().copying().states.borrow().clone();
        let holders: BTreeSet<u64> = states.journals.values().filter_map(|it| it.holder).collect();
        runtime.journals().copying().begin_rest();
        let telling = holders.into_iter().map(|it| tell_rest(self, runtime, it, true));
        drop(tokio::time::timeout(OBSERVATION_WAIT, join_all(telling)).await);
    }

    /// Waits briefly until other members have all journals that a running member writes, before its
    /// removal. For a silent member it returns at once: nothing more can be saved.
    ///
    /// # Errors
    /// A copy that the settings allow is not whole yet.
    pub async fn secure_journals_of(
        &self,
        runtime: &Handle,
        member: u64,
    ) -> Result<(), ClusterError> {
        let (mut survey, started) = (Survey::default(), Instant::now());
        let result = loop {
            survey.update(listings(Some(self), runtime).await);
            let owned = survey.journals_at(member).filter(|it| it.role != JournalRole::Copy);
            let lacking = owned.map(|it| it.id).find(|id| !survey.is_whole_elsewhere(member, *id));
            let Some(id) = lacking else { break Ok(()) };
            if self.is_alone(runtime, member, |holder| survey.responds(holder)).await {
                break Ok(());
            }
            if started.elapsed() >= REMOVAL_WAIT {
                let detail = format!(
                    "the journal {id} of node {member} has no whole copy yet: try again when `verdict \
                     admin safe-to-stop {member}` passes"
                );
                break Err(ClusterError::new(Code::MembershipRefused, detail, true));
            }
            tokio::time::sleep(PAUSE).await;
        };
        if survey.responds(member) {
            drop(self.ask_about_copies(runtime, member, ProtectionRequest::ShowEnds).await);
        }
        result
    }
}
