//! The duties of the audit. Its commands are right under any leader, so they need no term.

use std::time::Duration;

use futures::future::join_all;
use verdict_config::TimestampMs;
use verdict_consensus::audit::{AuditCommand, Chain};
use verdict_consensus::{Limits, Log, ProposeError};
use verdict_supervision::clock;
use verdict_time::CalendarInstant;

use super::files::{CHECKED_MAX, complete, entries_before, members};
use super::{AuditRequest, AuditResponse, REPORT_ACCESSES_MAX, disk_error, on_disk};
use crate::audit_store::{AuditStore, FILE_ENTRIES, file_start, file_starts};
use crate::duty::{Agent, Duty, DutyResult, Next};
use crate::{Cluster, ClusterError};

const DAY_MS: i64 = 86_400_000;
/// The interval of looking for expired files, and of checking files while one is corrupted.
const MINUTE: Duration = Duration::from_secs(60);
const CHECK_INTERVAL: Duration = Duration::from_secs(86_400);

/// Sends this node's waiting accesses to the leader.
pub(crate) struct ReportAccesses;

impl Duty for ReportAccesses {
    type Feature = Cluster;
    const NAME: &'static str = "accesses";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let cluster = &agent.cluster;
        let oldest = |store: &AuditStore| -> Vec<_> {
            store.waiting.lock().iter().take(REPORT_ACCESSES_MAX).cloned().collect()
        };
        let accesses = on_disk(cluster, oldest).await?;
        let count = accesses.len();
        if count == 0 {
            agent.runtime.journals().set_trouble("audit_unwritten", None);
            return Ok(Next::Change);
        }
        let leader = cluster.log().leader().ok_or(ProposeError::NoLeader)?;
        AuditRequest::Report(accesses).send(cluster, leader).await?;
        on_disk(cluster, move |store| store.remove_waiting(count)).await?.map_err(disk_error)?;
        Ok(Next::After(Duration::ZERO))
    }

    async fn woken(&mut self, agent: &Agent) {
        agent.cluster.inner.audit.accessed.notified().await;
    }
}

/// Writes, fetches and checks this node's files. On the leader it also maintains the chain.
pub(crate) struct KeepAudit {
    expiry_due: CalendarInstant,
    check_due: CalendarInstant,
    /// The position from which the running check goes on.
    checked: u64,
}

impl Duty for KeepAudit {
    type Feature = Cluster;
    const NAME: &'static str = "audit";
    const PERIOD: Duration = Duration::from_secs(1);

    fn new(_: &Agent) -> Self {
        Self { expiry_due: CalendarInstant::now(), check_due: CalendarInstant::now(), checked: 0 }
    }

    async fn run(&mut self, agent: &Agent) -> DutyResult {
        let (cluster, log) = (&agent.cluster, agent.cluster.log());
        let leads = log.leading_term().is_some();
        if leads {
            publish_limits(cluster).await?;
        }
        let Some(chain) = log.catalogue().audit().cloned() else {
            return Ok(Next::After(Self::PERIOD / 20));
        };
        let written = complete(cluster, &chain, 0..chain.end).await;
        if CalendarInstant::now() >= self.check_due {
            self.check_page(agent, chain.clone()).await?;
        }
        if leads {
            drop_stored(cluster, &chain).await?;
            if CalendarInstant::now() >= self.expiry_due && chain.first < chain.stored() {
                self.expiry_due = CalendarInstant::now() + MINUTE;
                expire(cluster, &chain).await?;
            }
        }

        // Voters store their files, and a check goes on, without a change of the log.
        let has_work = self.checked > 0 || (leads && droppable_end(&chain) > chain.stored());
        written.map(|()| if has_work { Next::Period } else { Next::Change })
    }
}

impl KeepAudit {
    /// Checks the next files. The first fault ends the pass, and a pass without one ends the alert.
    async fn check_page(&mut self, agent: &Agent, chain: Chain) -> Result<(), ClusterError> {
        let from = self.checked.max(chain.first);
        let to = (from + CHECKED_MAX).min(chain.end + 1);
        let is_last = to > chain.end;
        let check =
            move |store: &AuditStore| file_starts(from, to).find_map(|it| store.check(&chain, it));
        let fault = on_disk(&agent.cluster, check).await?;
        self.checked = to;
        if is_last || fault.is_some() {
            let pause = if fault.is_some() { MINUTE } else { CHECK_INTERVAL };
            self.checked = 0;
            self.check_due = CalendarInstant::now() + pause;

            let advice = "run `verdict admin log --verify`";
            let text = fault.map(|fault| format!("{}: {}; {advice}", fault.file, fault.problem));
            agent.runtime.journals().set_trouble("audit_corrupted", text);
        }
        Ok(())
    }
}

fn days_ms(days: u64) -> i64 {
    i64::try_from(days).unwrap_or(i64::MAX).saturating_mul(DAY_MS)
}

/// Puts the leader's limits of the history into the log. The first time, that begins the chain.
async fn publish_limits(cluster: &Cluster) -> Result<(), ProposeError> {
    let (catalogue, settings) = (cluster.log().catalogue(), &cluster.inner.audit.settings);
    let limits = Limits {
        history_entries_max: settings.rollback_entries,
        history_bytes_max: settings.rollback_bytes,
        history_age_ms_max: days_ms(settings.rollback_days),
        ..catalogue.limits()
    };
    if catalogue.audit().is_some() && catalogue.limits() == limits {
        return Ok(());
    }
    cluster.log().write_audit(AuditCommand::Limits(limits)).await
}

/// Returns how far a member's files reach, and its `keep_days`.
async fn status(cluster: &Cluster, member: u64) -> Option<(u64, u64)> {
    match AuditRequest::Status.send(cluster, member).await {
        Ok(AuditResponse::Status { stored, keep_days }) => Some((stored, keep_days)),
        _ => None,
    }
}

/// Returns the end of the entries that may leave the state. Those of one file stay, so that members
/// at different positions can compare their heads.
fn droppable_end(chain: &Chain) -> u64 {
    file_start(chain.end).saturating_sub(FILE_ENTRIES)
}

/// Drops the entries from the state that most voters have in files.
async fn drop_stored(cluster: &Cluster, chain: &Chain) -> Result<(), ProposeError> {
    let most = droppable_end(chain);
    if most <= chain.stored() {
        return Ok(());
    }
    let voters = cluster.log().members().members.into_iter().filter(|member| member.voter);
    let statuses = join_all(voters.map(|voter| status(cluster, voter.node_id))).await;
    let mut ends: Vec<u64> = statuses.iter().map(|it| it.map_or(0, |(end, _)| end)).collect();
    ends.sort_unstable();
    let of_majority = ends.get(ends.len().saturating_sub(1) / 2).copied().unwrap_or(0);
    let end = file_start(of_majority).min(most);
    if end <= chain.stored() {
        return Ok(());
    }
    cluster.log().write_audit(AuditCommand::Stored(end)).await
}

/// Returns the longest `keep_days` of the members. A silent member or a clock in doubt keeps all.
fn longest_days(statuses: &[Option<(u64, u64)>], trusts_clock: bool) -> u64 {
    if !trusts_clock {
        return u64::MAX;
    }
    statuses.iter().map(|status| status.map_or(u64::MAX, |(_, days)| days)).max().unwrap_or(0)
}

/// Lets the files expire whose entries are all older than the `keep_days` of every member.
async fn expire(cluster: &Cluster, chain: &Chain) -> Result<(), ClusterError> {
    let statuses = join_all(members(cluster).into_iter().map(|it| status(cluster, it))).await;
    let keep_days = longest_days(&statuses, cluster.log().trusts_clock());
    let oldest = TimestampMs(clock::now().0.saturating_sub(days_ms(keep_days)));
    let mut first = chain.first;
    for start in file_starts(chain.first, chain.stored()).take(64) {
        // A lost file expires with the next one.
        let Ok(entries) = entries_before(cluster, chain, start + FILE_ENTRIES).await else {
            continue;
        };
        if !entries.iter().all(|entry| TimestampMs::parse(&entry.at).is_ok_and(|at| at < oldest)) {
            break;
        }
        first = start + FILE_ENTRIES;
    }
    // The clock may have come into doubt while the files were read.
    if first > chain.first && cluster.log().trusts_clock() {
        cluster.log().write_audit(AuditCommand::Expired(first)).await?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use verdict_consensus::audit::ReportedAccess;

    use super::super::{backup_files, chain, check_members, restore_file};
    use super::*;
    use crate::test_node::start_node;

    #[test]
    fn nothing_expires_while_a_member_is_away_or_the_clock_is_in_doubt() {
        assert_eq!(longest_days(&[Some((0, 7)), Some((0, 9))], true), 9);
        assert_eq!(longest_days(&[Some((0, 7)), None], true), u64::MAX);
        assert_eq!(longest_days(&[Some((0, 7))], false), u64::MAX);
        assert_eq!(days_ms(u64::MAX), i64::MAX);
    }

    #[tokio::test(flavor = "multi_thread")]
    async fn old_files_expire_and_the_rest_is_verified_and_restored() {
        let folder = tempfile::tempdir().unwrap();
        let (cluster, runtime) = start_node(folder.path()).await.unwrap();
        let access = |number: u64| ReportedAccess {
            id: number.to_string(),
            // The second file has one entry that is younger than seven years.
            at: if number == 600 { clock::now() } else { TimestampMs(0) },
            author: "ann".to_owned(),
            address: None,
            op: "export".to_owned(),
            subject: "records".to_owned(),
        };
        let accesses = AuditCommand::Accesses(1, (0..2_100).map(access).collect());
        cluster.log().write_audit(accesses).await.unwrap();
        let current = || cluster.log().catalogue().audit().unwrap().clone();
        drop_stored(&cluster, &current()).await.unwrap();
        assert_eq!(current().stored(), 0, "no file has the entries yet");
        complete(&cluster, &current(), 0..0).await.unwrap();
        drop_stored(&cluster, &current()).await.unwrap();
        expire(&cluster, &current()).await.unwrap();
        let kept = chain(&cluster).await.unwrap();
        assert_eq!((kept.first, kept.stored(), kept.end), (512, 1_536, 2_100));
        assert_eq!(check_members(&cluster, None).await.unwrap().members[0].faults, []);
        assert!(!folder.path().join("audit/000000000000.jsonl").exists());

        let state = cluster.log().backup(&folder.path().join("state")).await.unwrap();
        let files = backup_files(&cluster, &state).await.unwrap();
        assert_eq!(files.len(), 2);
        let (name, path) = &files[0];
        let bytes = std::fs::read(path).unwrap();
        std::fs::remove_file(path).unwrap();
        let found = check_members(&cluster, None).await.unwrap();
        assert_eq!(found.members[0].faults[0].file, "audit/000000000512.jsonl");
        assert!(entries_before(&cluster, &kept, 600).await.is_err());
        restore_file(folder.path(), name, &mut &bytes[..]).unwrap();
        assert_eq!(entries_before(&cluster, &kept, 600).await.unwrap()[87].position, 599);
        cluster.inner.audit.write(512, b"a late fetch").unwrap();
        assert!(std::fs::read(path).unwrap() == bytes, "a file is never replaced");
        assert!(restore_file(folder.path(), "../0.jsonl", &mut &bytes[..]).is_err());

        // A waiting access outlasts the process.
        cluster.inner.audit.add_waiting(access(1)).unwrap();
        cluster.inner.audit.add_waiting(access(2)).unwrap();
        cluster.inner.audit.remove_waiting(1).unwrap();
        cluster.inner.audit.add_waiting(access(3)).unwrap();
        let reopened = AuditStore::open(folder.path(), Default::default());
        assert_eq!(*reopened.waiting.lock(), [access(2), access(3)]);
        assert!(runtime.drain(Duration::from_secs(20)).await);
    }
}
