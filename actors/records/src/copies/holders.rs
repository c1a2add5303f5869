//! The choice of the member that holds each node's copy.
//!
//! Every node computes the same assignment from the members, so copies spread without a message. It is
//! a bipartite matching, in which the capacity of the holders rises until every copy has a place.

/// The zones of a node whose settings name none.
const UNNAMED_ZONES: [&str; 2] = ["", "local"];

/// The copies that fit beside a node's own journal, because each may take a third of a disk.
const FITTING_COPIES: usize = 2;

/// A member with its place.
#[derive(Debug, Clone, Copy)]
pub(super) struct Site<'a> {
    pub node: u64,
    pub region: &'a str,
    pub zone: &'a str,
    /// Whether the records of other regions may go to its region.
    pub is_open: bool,
}

/// The place of a holder as its owner sees it, the best first.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Distance {
    OtherZone,
    OtherRegion,
    SameZone,
}

impl Site<'_> {
    /// Returns `None` for a holder to which this site's records may not go.
    fn distance_to(&self, holder: &Site<'_>) -> Option<Distance> {
        if holder.region != self.region {
            holder.is_open.then_some(Distance::OtherRegion)
        } else if holder.zone == self.zone && !self.zone.is_empty() {
            Some(Distance::SameZone)
        } else {
            Some(Distance::OtherZone)
        }
    }
}

/// Returns the members that may hold a node's copy: the assigned one, and then its substitutes.
pub(super) fn rank_holders(node: u64, mut sites: Vec<Site<'_>>) -> Vec<u64> {
    sites.sort_by_key(|site| site.node);
    let Some(owner) = sites.iter().position(|site| site.node == node) else { return Vec::new() };

    let assigned = Matching::balance(&sites).holders[owner];
    let substitutes = permitted(&sites, owner).filter(|holder| Some(*holder) != assigned);
    assigned.into_iter().chain(substitutes).map(|holder| sites[holder].node).collect()
}

/// Returns the positions of an owner's possible holders: by distance, and then along the ring of ids.
fn permitted(sites: &[Site<'_>], owner: usize) -> impl Iterator<Item = usize> {
    let distances = [Distance::OtherZone, Distance::OtherRegion, Distance::SameZone];
    distances.into_iter().flat_map(move |distance| {
        let ring = (owner + 1..sites.len()).chain(0..owner);
        ring.filter(move |holder| sites[owner].distance_to(&sites[*holder]) == Some(distance))
    })
}

/// Returns the possible holders at the best distance.
fn preferred(sites: &[Site<'_>], owner: usize) -> Vec<usize> {
    let distance_to = |holder: usize| sites[owner].distance_to(&sites[holder]);
    let best = permitted(sites, owner).next().and_then(distance_to);
    permitted(sites, owner).take_while(|holder| distance_to(*holder) == best).collect()
}

/// An assignment of copies. Owners and holders are positions in the list of sites.
struct Matching {
    /// The holder of each owner.
    holders: Vec<Option<usize>>,
    /// The number of copies at each holder.
    loads: Vec<usize>,
}

impl Matching {
    fn balance(sites: &[Site<'_>]) -> Self {
        let count = sites.len();
        let mut matching = Self { holders: vec![None; count], loads: vec![0; count] };
        let mut choices: Vec<_> = (0..count).map(|owner| preferred(sites, owner)).collect();
        matching.fill(&choices, FITTING_COPIES);

        // A named zone is a promise that the copy leaves it. Without one, a disk that fits matters more.
        for (owner, site) in sites.iter().enumerate() {
            if matching.holders[owner].is_none() && UNNAMED_ZONES.contains(&site.zone) {
                choices[owner] = permitted(sites, owner).collect();
            }
        }
        matching.fill(&choices, count);

        matching
    }

    /// Places the remaining copies, with as few as possible at each holder.
    fn fill(&mut self, choices: &[Vec<usize>], capacity_max: usize) {
        for capacity in 1..=capacity_max {
            // A search that has failed need not be repeated before a copy moves.
            let mut visited = vec![false; choices.len()];
            for owner in 0..choices.len() {
                if self.holders[owner].is_none()
                    && self.place(owner, choices, capacity, &mut visited)
                {
                    visited.fill(false);
                }
            }
        }
    }

    /// Gives an owner another holder, and moves other copies if that makes room.
    fn place(
        &mut self,
        owner: usize,
        choices: &[Vec<usize>],
        capacity: usize,
        visited: &mut [bool],
    ) -> bool {
        if let Some(&holder) = choices[owner].iter().find(|holder| self.loads[**holder] < capacity)
        {
            self.holders[owner] = Some(holder);
            self.loads[holder] += 1;
            return true;
        }

        for &holder in &choices[owner] {
            if std::mem::replace(&mut visited[holder], true) {
                continue;
            }
            for other in 0..choices.len() {
                if self.holders[other] == Some(holder)
                    && self.place(other, choices, capacity, visited)
                {
                    self.holders[owner] = Some(holder);
                    return true;
                }
            }
        }

        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ranks the holders of a node. Each word of `places` is a member's `region` or `region/zone`.
    fn rank(node: u64, places: &str, open_regions: &str) -> Vec<u64> {
        let sites = (1..).zip(places.split(' ')).map(|(node, place)| {
            let (region, zone) = place.split_once('/').unwrap_or((place, "local"));
            Site { node, region, zone, is_open: open_regions.contains(region) }
        });
        rank_holders(node, sites.collect())
    }

    /// Returns the copies at each member, when each node chooses by itself.
    fn loads(places: &str, open_regions: &str) -> Vec<usize> {
        let mut loads = vec![0; places.split(' ').count()];
        for node in 1..=loads.len() as u64 {
            loads[rank(node, places, open_regions)[0] as usize - 1] += 1;
        }
        loads
    }

    #[test]
    fn a_holder_is_in_another_zone_and_in_a_permitted_region() {
        assert_eq!(rank(2, "eu eu eu eu", ""), [3, 4, 1]);
        assert_eq!(rank(1, "eu/ us/ eu/", "us"), [3, 2]);

        let places = "eu/a eu/a us/a eu/b";
        assert_eq!(rank(1, places, "us"), [4, 3, 2]);
        assert_eq!(rank(1, places, "eu"), [4, 2]);
        assert!(rank(3, places, "us").is_empty());
    }

    #[test]
    fn copies_spread_over_the_members_of_other_zones() {
        assert_eq!(loads("eu eu eu us us", "eu us"), [1, 1, 0, 2, 1]);
        assert_eq!(loads("eu eu eu us us", ""), [1; 5]);
        assert_eq!(loads("eu/a eu/a eu/b eu/b eu/c eu/c", ""), [1; 6]);
        assert_eq!(loads("eu/a eu/b eu/c eu/c", ""), [1; 4], "an earlier choice makes room");
    }

    #[test]
    fn only_a_named_zone_puts_three_copies_on_one_member() {
        assert_eq!(loads("eu eu eu us", "eu us"), [1, 1, 0, 2]);
        assert_eq!(loads("eu/a eu/a eu/a eu/b", ""), [1, 0, 0, 3]);
    }
}
