//! The check whether a record, a vote or a window depends on one member alone.

use std::time::Duration;

use futures::future::join_all;
use tokio::time::Instant;
use verdict_actors::{Handle, SENTINELS_ALERT, VALKEY_ALERT};
use verdict_api::StopSafety;
use verdict_cluster::ClusterError;
use verdict_cluster::journals::{Sources, listings};
use verdict_config::Code;
use verdict_consensus::{Log, Member};

use super::survey::Survey;
use super::{PAUSE, ProtectionRequest};
use crate::Records;
use crate::backups::notes::WAITING_ALERT;

/// Time that copies get to reach the end that a journal had at the start of the check.
const CATCH_UP_MAX: Duration = Duration::from_secs(2);

impl Records {
    /// Checks what depends on a member alone. `node` is its id, name or peer address; this node if absent.
    ///
    /// # Errors
    /// There is no such member.
    pub async fn check_stop(
        &self,
        runtime: &Handle,
        node: Option<&str>,
    ) -> Result<StopSafety, ClusterError> {
        let node_id = node.map_or(Ok(self.node_id()), |node| self.find_member(node))?;
        let check = |it| self.ask_about_copies(runtime, it, ProtectionRequest::CheckCopies);
        let checking = join_all(self.member_ids().into_iter().map(check));
        drop(tokio::time::timeout(CATCH_UP_MAX, checking).await);

        let (mut survey, started) = (Survey::default(), Instant::now());
        loop {
            survey.update(listings(Some(self), runtime).await);
            let mut reasons = self.records_at_risk(&survey, node_id);
            reasons.extend(self.votes_at_risk(&survey, node_id));
            if survey.responds(node_id) && !self.has_shared_windows(runtime, node_id) {
                reasons.push("no other member is known to have its window counts".to_owned());
            }
            let listing = survey.listings.get(&node_id).and_then(Option::as_ref);
            if listing.iter().flat_map(|it| &it.troubles).any(|(name, _)| name == WAITING_ALERT) {
                reasons.push("it has erasures that the store has not taken yet".to_owned());
            }
            if reasons.is_empty() || started.elapsed() >= CATCH_UP_MAX {
                let troubles = listing.iter().flat_map(|listing| &listing.troubles);
                let warnings =
                    troubles.filter_map(|(alert, text)| describe_risk(alert, text)).collect();
                return Ok(StopSafety { node_id, safe: reasons.is_empty(), reasons, warnings });
            }
            tokio::time::sleep(PAUSE).await;
        }
    }

    fn find_member(&self, text: &str) -> Result<u64, ClusterError> {
        let members = self.log().members().members;
        let has_id = |it: &&Member| text.parse() == Ok(it.node_id);
        let has_name =
            |it: &&Member| it.attributes.name == text || it.attributes.peer_address == text;
        // The newest member with a name is the one that runs.
        let found = members.iter().find(has_id).or_else(|| members.iter().rfind(has_name));
        found.filter(|_| !text.is_empty()).map(|member| member.node_id).ok_or_else(|| {
            let detail = format!(
                "No member has the id, name or peer address \"{text:.80}\": run `verdict admin members`."
            );
            ClusterError::new(Code::ObjectNotFound, detail, false)
        })
    }

    fn records_at_risk(&self, survey: &Survey, node_id: u64) -> Vec<String> {
        if survey.responds(node_id) {
            let ids = survey.journals_at(node_id).map(|info| info.id);
            let alone = ids.filter(|id| !survey.is_whole_elsewhere(node_id, *id));
            let describe = |id| format!("no other member has all of the journal {id}");
            return alone.map(describe).collect();
        }
        let sources = Sources::of(&survey.listings);
        if sources.uncovered.contains(&node_id) {
            return vec!["it does not respond, and no member has a whole copy".to_owned()];
        }
        let copies = sources.found.iter().filter(|source| source.owner == node_id);
        let losses = copies.filter_map(|source| {
            let copy = survey.journals_at(source.member).find(|it| it.id == source.journal)?;
            self.lost_end(copy.id, node_id, copy.end)
        });
        losses.map(|loss| format!("the copy may lack {}: {}", loss.part, loss.cause)).collect()
    }

    fn votes_at_risk(&self, survey: &Survey, node_id: u64) -> Option<String> {
        let members = self.log().members();
        let voters = members.members.iter().filter(|it| it.voter).map(|it| it.node_id);
        let all = voters.clone().count();
        let left = voters.filter(|voter| *voter != node_id && survey.responds(*voter)).count();
        if 2 * left <= all {
            Some(format!("without it, {left} of {all} voters respond, which is no majority"))
        } else if members.changing {
            Some("the voters are changing".to_owned())
        } else {
            self.log().leader().is_none().then(|| "the cluster has no leader".to_owned())
        }
    }
}

/// Returns a warning if a member's alert means that its stop can degrade decisions.
fn describe_risk(alert: &str, text: &str) -> Option<String> {
    match alert {
        VALKEY_ALERT => Some(format!(
            "if it stops before Valkey has all its events, decisions say windows_partial until it \
             is back. It reports: {text}"
        )),
        SENTINELS_ALERT => Some(text.to_owned()),
        _ => None,
    }
}
