//! The plan of a membership change: the resulting members, or the reason for rejecting the change.
//!
//! It is pure. A dry run returns it, and the change itself is checked by it.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::super::core::RaftCore;
use super::super::types::NodeId;
use super::{MemberCommand, Members, MembershipError, reject};

/// The largest lag of a learner at its promotion, in entries.
const PROMOTE_LAG_MAX: u64 = 1_000;

/// A member before or after a change.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize)]
pub struct PlannedMember {
    /// The node id.
    pub node_id: NodeId,
    /// Whether the member is a voter.
    pub voter: bool,
}

/// The members before and after a change.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct MemberPlan {
    /// The leader that made the plan.
    pub leader: NodeId,
    /// The current members by id.
    pub before: Vec<PlannedMember>,
    /// The members after the change, by id.
    pub after: Vec<PlannedMember>,
}

impl MemberPlan {
    /// Returns whether the change is already in place.
    #[must_use]
    pub fn is_done(&self) -> bool {
        self.before == self.after
    }
}

/// The leader's data for a plan.
pub(super) struct PlanInput {
    leader: NodeId,
    members: Members,
    /// The index of the last entry in the leader's log.
    last_index: u64,
    /// The last replicated index of each member.
    matched: BTreeMap<NodeId, u64>,
    /// The members with recent contact, including the leader.
    heard: BTreeSet<NodeId>,
}

impl PlanInput {
    pub(super) fn of(core: &RaftCore) -> Self {
        let members = core.members();
        let metrics = core.metrics();
        let replication = metrics.replication.unwrap_or_default();
        let matched =
            replication.into_iter().map(|(id, matched)| (id, matched.map_or(0, |id| id.index)));
        let recent = core.options.election_timeout_max * 2 + Duration::from_secs(1);
        let is_heard = |id: &NodeId| {
            *id == core.node_id
                || core.network.last_response_age(*id).is_some_and(|ago| ago < recent)
        };
        let ids = members.members.iter().map(|member| member.node_id);
        Self {
            leader: core.node_id,
            last_index: metrics.last_log_index.unwrap_or(0),
            matched: matched.collect(),
            heard: ids.filter(is_heard).collect(),
            members,
        }
    }

    fn voters(&self) -> impl Iterator<Item = NodeId> {
        self.members.members.iter().filter(|member| member.voter).map(|member| member.node_id)
    }

    /// Checks that a member is a voter or has caught up.
    fn check_promotion(&self, node_id: NodeId) -> Result<(), MembershipError> {
        match self.members.get(node_id) {
            None => return reject(no_member(node_id)),
            Some(member) if member.voter => return Ok(()),
            Some(_) => {}
        }
        let (last, matched) = (self.last_index, self.matched.get(&node_id).copied().unwrap_or(0));
        if last.saturating_sub(matched) > PROMOTE_LAG_MAX {
            return reject(format!(
                "node {node_id} is at entry {matched} of {last}: it must catch up"
            ));
        }
        Ok(())
    }

    /// Checks that a majority of the future voters has recent contact with the leader.
    fn check_majority(&self, voters: &BTreeSet<NodeId>) -> Result<(), MembershipError> {
        let alive = voters.intersection(&self.heard).count();
        let needed = voters.len() / 2 + 1;
        if alive < needed {
            return reject(format!(
                "of the {} voters that would remain, {alive} can be reached and {needed} are needed",
                voters.len()
            ));
        }
        Ok(())
    }
}

/// Plans a membership change.
pub(super) fn plan(
    input: &PlanInput,
    command: &MemberCommand,
) -> Result<MemberPlan, MembershipError> {
    let now: BTreeMap<NodeId, bool> =
        input.members.members.iter().map(|member| (member.node_id, member.voter)).collect();
    let mut next = now.clone();
    if input.members.changing {
        // The plan would show an intermediate state. The leader completes the other change first.
        return Err(MembershipError::InProgress);
    }
    match *command {
        MemberCommand::Promote { node_id } => {
            input.check_promotion(node_id)?;
            next.insert(node_id, true);
        }
        MemberCommand::Remove { node_id } => {
            if next.remove(&node_id) == Some(true) {
                let remain: BTreeSet<NodeId> = input.voters().filter(|id| *id != node_id).collect();
                if remain.is_empty() {
                    return reject("the last voter cannot be removed");
                }
                input.check_majority(&remain)?;
            }
        }
        MemberCommand::Replace { node_id, by } => {
            if !now.contains_key(&node_id) {
                // The command may repeat a completed replacement.
                let done = now.get(&by) == Some(&true);
                return if done {
                    Ok(member_plan(input, &now, &now))
                } else {
                    reject(no_member(node_id))
                };
            }
            if node_id == by {
                return reject("a node cannot take its own place");
            }
            if node_id == input.leader {
                return reject("the node that leads is not replaced: let it step down first");
            }
            if next.remove(&node_id) != Some(true) {
                return reject(format!("node {node_id} is a learner: remove it, and add another"));
            }
            input.check_promotion(by)?;
            next.insert(by, true);
            let voters = next.iter().filter(|(_, votes)| **votes).map(|(id, _)| *id);
            input.check_majority(&voters.collect())?;
        }
        MemberCommand::Allocate { .. }
        | MemberCommand::AddLearner { .. }
        | MemberCommand::SetAttributes { .. } => {
            return reject("a dry run shows promotions, removals and replacements alone");
        }
    }
    Ok(member_plan(input, &now, &next))
}

fn member_plan(
    input: &PlanInput,
    before: &BTreeMap<NodeId, bool>,
    after: &BTreeMap<NodeId, bool>,
) -> MemberPlan {
    let list = |members: &BTreeMap<NodeId, bool>| {
        members.iter().map(|(&node_id, &voter)| PlannedMember { node_id, voter }).collect()
    };
    MemberPlan { leader: input.leader, before: list(before), after: list(after) }
}

fn no_member(node_id: NodeId) -> String {
    format!("node {node_id} is no member")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::members::Member;
    use crate::raft::types::NodeAttributes;

    /// Creates members 1 to 4. Member 1 leads and member 4 is a learner. `heard` have recent
    /// contact.
    fn input(heard: &[NodeId], learner_at: u64) -> PlanInput {
        let member = |node_id| Member {
            node_id,
            voter: node_id != 4,
            attributes: NodeAttributes::default(),
        };
        let members = Members { members: (1..=4).map(member).collect(), ..Members::default() };
        PlanInput {
            leader: 1,
            members,
            last_index: 5_000,
            matched: BTreeMap::from([(2, 5_000), (3, 5_000), (4, learner_at)]),
            heard: heard.iter().copied().collect(),
        }
    }

    fn after(input: &PlanInput, command: MemberCommand) -> Result<Vec<(NodeId, bool)>, String> {
        let plan = plan(input, &command).map_err(|error| error.to_string())?;
        let list = |members: &[PlannedMember]| -> Vec<(NodeId, bool)> {
            members.iter().map(|member| (member.node_id, member.voter)).collect()
        };
        assert_eq!(list(&plan.before), [(1, true), (2, true), (3, true), (4, false)]);
        assert_eq!(plan.is_done(), plan.before == plan.after);
        Ok(list(&plan.after))
    }

    const PROMOTE: MemberCommand = MemberCommand::Promote { node_id: 4 };

    #[test]
    fn a_learner_is_promoted_only_after_it_caught_up() {
        let all = [1, 2, 3, 4];
        let voting = vec![(1, true), (2, true), (3, true), (4, true)];
        assert_eq!(after(&input(&all, 4_000), PROMOTE), Ok(voting));
        let lags = after(&input(&all, 3_999), PROMOTE).expect_err("it lags");
        assert!(lags.contains("3999 of 5000"), "{lags}");
        let same = vec![(1, true), (2, true), (3, true), (4, false)];
        assert_eq!(after(&input(&all, 0), MemberCommand::Promote { node_id: 2 }), Ok(same));
        let nobody = after(&input(&all, 0), MemberCommand::Promote { node_id: 9 });
        assert_eq!(nobody, Err("node 9 is no member".to_owned()));
    }

    #[test]
    fn a_removal_must_leave_a_reachable_majority() {
        let remove = |node_id| MemberCommand::Remove { node_id };
        let two = vec![(1, true), (2, true), (4, false)];
        assert_eq!(after(&input(&[1, 2], 0), remove(3)), Ok(two));
        let rejection = after(&input(&[1, 3], 0), remove(3)).expect_err("2 is silent");
        assert!(
            rejection.contains("2 voters") && rejection.contains("1 can be reached"),
            "{rejection}"
        );
        // A learner does not count for a majority, and removing an absent node changes nothing.
        let three = vec![(1, true), (2, true), (3, true)];
        assert_eq!(after(&input(&[1], 0), remove(4)), Ok(three));
        assert_eq!(after(&input(&[1], 0), remove(9)).map(|members| members.len()), Ok(4));

        let mut changing = input(&[1, 2, 3], 0);
        changing.members.changing = true;
        assert_eq!(plan(&changing, &remove(3)), Err(MembershipError::InProgress));
        let mut alone = input(&[1], 0);
        alone.members.members.truncate(1);
        let last = plan(&alone, &remove(1)).expect_err("it is the last");
        assert_eq!(last.to_string(), "the last voter cannot be removed");
    }

    #[test]
    fn a_learner_replaces_a_voter_in_one_change() {
        let replace = |node_id, by| MemberCommand::Replace { node_id, by };
        let taken = vec![(1, true), (2, true), (4, true)];
        assert_eq!(after(&input(&[1, 2, 4], 5_000), replace(3, 4)), Ok(taken));
        let cases = [
            (input(&[1], 5_000), replace(3, 4), "can be reached"),
            (input(&[1, 2, 4], 10), replace(3, 4), "it must catch up"),
            (input(&[1, 2, 4], 5_000), replace(1, 4), "step down first"),
            (input(&[1, 2, 4], 5_000), replace(4, 2), "is a learner"),
            (input(&[1, 2, 4], 5_000), replace(3, 3), "its own place"),
            (input(&[1, 2, 4], 5_000), replace(9, 4), "no member"),
        ];
        for (input, command, reason) in cases {
            let rejection = after(&input, command).expect_err(reason);
            assert!(rejection.contains(reason), "{rejection}");
        }
        // The command repeats a completed replacement.
        let done = plan(&input(&[1, 2], 0), &replace(9, 2)).expect("it is done");
        assert!(done.is_done());
    }
}
