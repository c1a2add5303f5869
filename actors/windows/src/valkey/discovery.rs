//! The search for the primary of each lane: in a cluster, through Sentinel, or among the addresses.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use futures::future::join_all;
use redis::cluster_routing::Slot;
use redis::{ConnectionInfo, InfoDict, RedisResult, Value};
use verdict_windows::valkey::LANES;

use super::client::Client;
use super::connecting::{Link, Mode, read_addresses};
use super::cursor::Cursor;

/// The slots of a cluster.
const SLOTS: u16 = 16_384;
/// The most servers of a cluster that a node connects to: each lane's primary with three replicas.
const MEMBERS_MAX: usize = 4 * LANES;
/// The time without any Sentinel after which a node warns. One timeout is shorter.
const SENTINEL_GRACE: Duration = Duration::from_secs(2);
/// The age from which an unusable response ends a connection while all lanes work. Otherwise each
/// search would connect to every listed replica again.
const RECONNECT_INTERVAL: Duration = Duration::from_secs(5);

/// The servers of a range of slots, the primary first.
struct Shard {
    slots: std::ops::RangeInclusive<u16>,
    servers: Vec<ConnectionInfo>,
}

/// The order in which nodes prefer primaries, if an old one has returned. All must choose the same.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    /// A Sentinel names it, with this epoch of its configuration.
    Elected(Reverse<u64>),
    /// This number of journals write to it, and their offsets have this sum. A primary that has hung
    /// runs its waiting writes, but has older offsets.
    InUse(Reverse<(usize, u64)>),
    /// Its last write has this age in milliseconds.
    Unused(u64),
}

/// What one server reports about the primaries.
enum Report {
    Cluster(Vec<Shard>),
    Primary(Rank, Box<ConnectionInfo>),
    Unusable(String),
}

/// The primary that a Sentinel has named last.
struct Elected {
    address: ConnectionInfo,
    /// The name of its process.
    run: Option<String>,
    named_at: Instant,
}

pub(super) struct Discovery {
    client: Arc<Client>,
    /// The slot of each lane; empty without a cluster.
    slots: Vec<u16>,
    /// The servers that the last search has found.
    members: Vec<ConnectionInfo>,
    searches: usize,
    elected: Option<Elected>,
    /// Why no Sentinel names a primary any more.
    pub sentinel_failure: Option<String>,
}

impl Discovery {
    pub const fn new(client: Arc<Client>) -> Self {
        Self {
            client,
            slots: Vec::new(),
            members: Vec::new(),
            searches: 0,
            elected: None,
            sentinel_failure: None,
        }
    }

    /// Returns whether the primary can change while the old one still takes writes.
    pub fn must_poll(&self) -> bool {
        self.slots.is_empty() && self.members.len() > 1
    }

    /// Gives the lanes their primaries. A lane that is `down` and has none loses its route.
    pub async fn search(&mut self, down: &[usize]) -> Result<(), String> {
        // A new connection resolves the name again, and has the newest credentials.
        self.client.retain_links(|link| {
            let lanes = self.client.lanes_of(link);
            lanes.is_empty() || lanes.iter().any(|lane| !down.contains(lane))
        });
        for lane in down {
            self.client.set_route(*lane, None);
        }

        let listed = read_addresses(&self.client.settings).map_err(|fault| fault.to_string())?;
        let known = self.members.iter().filter(|_| !self.slots.is_empty());
        let asked = distinct(listed.iter().chain(known));
        let reports = join_all(asked.iter().map(|address| ask(&self.client, address))).await;

        let mut clusters = Vec::new();
        let mut primaries = Vec::new();
        let mut causes = Vec::new();
        for report in reports {
            match report {
                Report::Cluster(shards) => clusters.push(shards),
                Report::Primary(rank, address) => primaries.push((rank, address)),
                Report::Unusable(cause) => causes.push(cause),
            }
        }

        self.sentinel_failure = None;

        // A member that is cut off has an old map, so the members take turns.
        self.searches += 1;
        let routed = if let Some(turn) = self.searches.checked_rem(clusters.len()) {
            self.elected = None;
            self.route_to_shards(&clusters[turn], down).await
        } else if let Some((rank, primary)) = primaries.iter().min_by_key(|(rank, _)| *rank) {
            self.slots.clear();
            self.members = distinct(listed.iter().chain([&**primary]));
            self.route_to_primary(primary, *rank).await
        } else {
            self.route_to_last_elected(causes.join("; "), down).await
        };

        self.client.retain_links(|link| {
            let has_link = |known: &ConnectionInfo| known.addr() == link.address.addr();

            // A listed name may have moved to a server that knows more.
            let has_failed = routed.is_err()
                && listed.iter().any(has_link)
                && self.client.lanes_of(link).is_empty();
            !has_failed && listed.iter().chain(&self.members).any(has_link)
        });
        routed
    }

    async fn route_to_primary(
        &mut self,
        primary: &ConnectionInfo,
        rank: Rank,
    ) -> Result<(), String> {
        // A replaced primary is no fallback, even if its successor cannot be reached.
        self.elected.take_if(|elected| elected.address.addr() != primary.addr());

        let link = self.client.link(primary).await?;
        self.elected = matches!(rank, Rank::Elected(_)).then(|| Elected {
            address: primary.clone(),
            run: link.run.clone(),
            named_at: Instant::now(),
        });
        if self.client.route(0).is_some_and(|old| old.address.addr() != primary.addr()) {
            tracing::info!(primary = %primary.addr(), "Valkey has another primary");
        }

        self.route_all(&link);
        Ok(())
    }

    /// Connects again without a Sentinel. To the same process, that is as safe as a connection that has lasted.
    async fn route_to_last_elected(&mut self, cause: String, down: &[usize]) -> Result<(), String> {
        let Some(elected) = &self.elected else { return Err(cause) };
        if elected.named_at.elapsed() >= SENTINEL_GRACE {
            self.sentinel_failure = Some(cause.clone());
        }
        if down.is_empty() {
            return Ok(());
        }

        let describe = |own: String| format!("{own}, and no Sentinel names a primary: {cause}");
        if let Report::Unusable(own) = Box::pin(ask(&self.client, &elected.address)).await {
            return Err(describe(own));
        }

        // A server that has restarted calls itself a primary, also after a failover.
        let link = self.client.link(&elected.address).await.map_err(describe)?;
        if link.run.is_none() || link.run != elected.run {
            return Err(describe(format!("{} may have restarted", elected.address.addr())));
        }

        self.route_all(&link);
        Ok(())
    }

    fn route_all(&self, link: &Arc<Link>) {
        for lane in 0..LANES {
            self.client.set_route(lane, Some(Arc::clone(link)));
        }
    }

    async fn route_to_shards(&mut self, shards: &[Shard], down: &[usize]) -> Result<(), String> {
        if self.slots.is_empty() {
            self.slots = (0..LANES).map(|lane| slot_of(self.client.names.prefix(lane))).collect();
        }
        let shard_of = |slot: &u16| shards.iter().find(|shard| shard.slots.contains(slot));
        let used: Vec<Option<&Shard>> = self.slots.iter().map(shard_of).collect();

        // The connections to replicas wait for a redirection.
        let primaries = used.iter().flatten().filter_map(|shard| shard.servers.first());
        self.members = distinct(primaries.chain(shards.iter().flat_map(|shard| &shard.servers)));
        let links = join_all(self.members.iter().map(|member| self.client.link(member))).await;

        let mut result = Ok(());
        for &lane in down {
            let primary = used[lane].and_then(|shard| shard.servers.first());
            let primary = primary.map(ConnectionInfo::addr);
            let index = self.members.iter().position(|member| Some(member.addr()) == primary);
            match index.map(|index| links[index].clone()) {
                Some(Ok(link)) => self.client.set_route(lane, Some(link)),
                Some(Err(cause)) => result = Err(cause),
                None => result = Err(format!("no server has the slot {}", self.slots[lane])),
            }
        }
        result
    }
}

fn distinct<'a>(addresses: impl Iterator<Item = &'a ConnectionInfo>) -> Vec<ConnectionInfo> {
    let mut kept: Vec<ConnectionInfo> = Vec::new();
    for address in addresses {
        if kept.len() < MEMBERS_MAX && kept.iter().all(|known| known.addr() != address.addr()) {
            kept.push(address.clone());
        }
    }
    kept
}

fn slot_of(key: &str) -> u16 {
    // The library compares slots, but does not show their number.
    let slot = Some(Slot::for_key(key));
    (0..SLOTS).find(|number| Slot::new(*number) == slot).unwrap_or(0)
}

async fn ask(client: &Client, address: &ConnectionInfo) -> Report {
    let link = match client.link(address).await {
        Ok(link) => link,
        Err(cause) => return Report::Unusable(cause),
    };
    let report = match link.mode {
        Mode::Cluster => ask_cluster(&link).await,
        Mode::Sentinel => ask_sentinel(client, &link).await,
        Mode::Standalone => ask_standalone(client, &link).await,
    };

    // A new connection resolves the name again, which a failover may have moved.
    let is_due = link.opened.elapsed() >= RECONNECT_INTERVAL;
    if report.is_err() || (is_due && matches!(report, Ok(Report::Unusable(_)))) {
        client.retain_links(|open| !Arc::ptr_eq(open, &link));
    }
    report.unwrap_or_else(|error| Report::Unusable(format!("{}: {error}", address.addr())))
}

async fn ask_cluster(link: &Link) -> RedisResult<Report> {
    let response = link.request(redis::cmd("CLUSTER").arg("SLOTS")).await?;
    let ranges = response.as_sequence().unwrap_or_default();
    let shards: Vec<Shard> = ranges.iter().filter_map(|range| read_shard(link, range)).collect();

    if shards.is_empty() {
        return Ok(Report::Unusable(format!("{} knows no slots", link.address.addr())));
    }
    Ok(Report::Cluster(shards))
}

fn read_shard(link: &Link, range: &Value) -> Option<Shard> {
    let [Value::Int(first), Value::Int(last), servers @ ..] = range.as_sequence()? else {
        return None;
    };
    let read_server = |server: &Value| {
        let [host, Value::Int(port), ..] = server.as_sequence()? else { return None };
        let host: Option<String> = redis::from_redis_value(host.clone()).ok()?;
        Some(link.neighbour(&host.unwrap_or_default(), u16::try_from(*port).ok()?))
    };

    Some(Shard {
        slots: u16::try_from(*first).ok()?..=u16::try_from(*last).ok()?,
        servers: servers.iter().map_while(read_server).collect(),
    })
}

async fn ask_sentinel(client: &Client, link: &Link) -> RedisResult<Report> {
    let groups: Vec<HashMap<String, String>> =
        link.query(redis::cmd("SENTINEL").arg("MASTERS")).await?;
    let names: Vec<&String> = groups.iter().filter_map(|group| group.get("name")).collect();

    let only = names.first().copied().filter(|_| names.len() == 1);
    let wanted = client.settings.valkey_sentinel_primary.as_ref().or(only);
    let group = groups.iter().find(|group| group.get("name") == wanted);
    let Some((name, group)) = wanted.zip(group) else {
        return Ok(Report::Unusable(format!(
            "the Sentinel {} watches {names:?}: name one in windows.valkey_sentinel_primary",
            link.address.addr()
        )));
    };
    let epoch = group.get("config-epoch").and_then(|text| text.parse().ok()).unwrap_or(0);

    // The list has the old address until a failover has reconfigured all replicas.
    let (host, port): (String, u16) =
        link.query(redis::cmd("SENTINEL").arg("GET-MASTER-ADDR-BY-NAME").arg(name)).await?;
    Ok(Report::Primary(Rank::Elected(Reverse(epoch)), Box::new(link.neighbour(&host, port))))
}

async fn ask_standalone(client: &Client, link: &Link) -> RedisResult<Report> {
    let info: InfoDict = link.query(redis::cmd("INFO").arg("replication")).await?;
    if info.get::<String>("role").is_some_and(|role| role != "master") {
        return Ok(Report::Unusable(format!("{} is a replica", link.address.addr())));
    }

    let fields: HashMap<Vec<u8>, Vec<u8>> =
        link.query(redis::cmd("HGETALL").arg(client.names.cursors(0))).await?;
    let (seconds, micros): (i64, i64) = link.query(&redis::cmd("TIME")).await?;
    let now_ms = seconds.saturating_mul(1_000).saturating_add(micros / 1_000);

    let cursors: Vec<Cursor> = fields.values().filter_map(|value| Cursor::decode(value)).collect();
    let ages: Vec<u64> = cursors.iter().map(|cursor| now_ms.abs_diff(cursor.complete_ms)).collect();
    let offsets = cursors.iter().map(|cursor| cursor.offset).fold(0, u64::saturating_add);
    let rank = rank_by_use(&ages, offsets, client.settings.partial_after_ms);
    Ok(Report::Primary(rank, Box::new(link.address.clone())))
}

fn rank_by_use(ages_ms: &[u64], offsets: u64, silent_ms: u64) -> Rank {
    match ages_ms.iter().filter(|age_ms| **age_ms < silent_ms).count() {
        0 => Rank::Unused(ages_ms.iter().copied().min().unwrap_or(u64::MAX)),
        writers => Rank::InUse(Reverse((writers, offsets))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_old_primary_that_returns_ranks_last() {
        let best_first = [
            Rank::Elected(Reverse(2)),
            Rank::Elected(Reverse(1)),
            rank_by_use(&[300, 300], 2, 2_000),
            rank_by_use(&[300, 300], 1, 2_000),
            rank_by_use(&[10, 9_000], 1, 2_000),
            rank_by_use(&[5_000], 1, 2_000),
            rank_by_use(&[9_000, 9_000], 1, 2_000),
            rank_by_use(&[], 1, 2_000),
        ];
        assert!(best_first.is_sorted_by(|better, worse| better < worse));
    }

    #[test]
    fn slots_are_those_of_the_cluster_specification() {
        assert_eq!(slot_of("vd{123456789}"), 0x31C3);
    }
}
