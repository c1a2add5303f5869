//! Findings about the regions of the voters.
//!
//! They block no change, because a cluster passes through such a state while it grows.

use std::collections::BTreeMap;

use verdict_actors::placement::Placement;
use verdict_compiler::ObjectFinding;
use verdict_config::definition::POLICY_NAME;
use verdict_config::{ObjectId, ObjectKind, ObjectName};
use verdict_consensus::{Catalogue, Member};

use crate::membership::observation::policy_of;

/// Returns the findings about the voters' regions, as findings of the object `member/cluster`.
#[must_use]
pub fn findings(members: &[Member], catalogue: &Catalogue) -> Vec<ObjectFinding> {
    let preferred = policy_of(catalogue).preferred_leader_region;
    findings_of(&Placement::new(members, catalogue), &preferred)
}

fn findings_of(placement: &Placement, preferred: &str) -> Vec<ObjectFinding> {
    let Ok(name) = ObjectName::new(ObjectKind::Member, POLICY_NAME) else { return Vec::new() };
    let object = ObjectId { kind: ObjectKind::Member, name };
    let finding =
        |kind, path: &str, text| ObjectFinding::new(object.clone(), kind, path.to_owned(), text);
    let mut voters = BTreeMap::<&str, usize>::new();
    for member in placement.members().iter().filter(|member| member.voter) {
        *voters.entry(&member.region).or_default() += 1;
    }
    let (total, regions): (usize, usize) = (voters.values().sum(), voters.len());
    let mut findings = Vec::new();
    if regions > 1
        && let Some((region, count)) = voters.iter().find(|(_, count)| **count * 2 >= total)
    {
        let (kind, advice) = match regions {
            2 => ("voters_in_two_regions", "add a voter in a third region"),
            _ => ("voters_unbalanced", "keep fewer than half of the voters in each region"),
        };
        let message = format!(
            "the voters are in {regions} regions, and {region} has {count} of the {total}, so no \
             change is possible without it: {advice}, or keep all voters in one region"
        );
        findings.push(finding(kind, "voters", message));
    }
    if !preferred.is_empty() && !voters.contains_key(preferred) {
        let message = format!(
            "the preferred region {preferred} has no voter, so the preference has no effect: \
             promote a member there, or name another region"
        );
        findings.push(finding(
            "preferred_region_without_voter",
            "preferred_leader_region",
            message,
        ));
    }
    findings
}

#[cfg(test)]
mod tests {
    use verdict_actors::placement::PlacedMember;

    use super::*;

    /// Returns the kinds of findings for one voter in each named region, and a learner in `edge`.
    fn kinds(voters: &str, preferred: &str) -> Vec<String> {
        let member = |(region, node_id): (&str, u64)| PlacedMember {
            node_id,
            voter: region != "edge",
            region: region.to_owned(),
        };
        let members = voters.split(' ').chain(["edge"]).zip(1..).map(member).collect();
        let findings = findings_of(&Placement::of(members), preferred);
        findings.into_iter().map(|finding| finding.kind).collect()
    }

    #[test]
    fn a_region_that_the_majority_depends_on_is_a_finding() {
        for sound in ["eu", "eu eu eu", "eu us ap", "eu eu us us ap"] {
            assert!(kinds(sound, "eu").is_empty(), "{sound}");
        }
        for two in ["eu us", "eu eu us", "eu eu us us"] {
            assert_eq!(kinds(two, ""), ["voters_in_two_regions"], "{two}");
        }
        assert_eq!(kinds("eu eu eu us ap", ""), ["voters_unbalanced"]);
        assert_eq!(kinds("eu us ap", "edge"), ["preferred_region_without_voter"]);
    }
}
