//! A node without state, until it may found a cluster or has a token.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use futures::future::join_all;
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;
use verdict_config::error_messages::plain_io_error;
use verdict_consensus::peers::{
    JoiningNode, PeerListener, PeerServerOptions, PeerService, ServiceFuture,
};
use verdict_consensus::{NodeAttributes, PeerChannel};
use verdict_disk::parse_json;
use verdict_disk::state_files::FORMING;

use super::{NO_MAJORITY, Objection, Obstacle, PAUSE, report};
use crate::membership::greeting::{Ask, Card, GreetingError, Peers, Reply};

/// The way into a cluster.
pub(crate) enum Entry {
    Found,
    Token(String),
}

/// The name and the attempt of the node that may found.
type Pledge = Option<(String, u64)>;

/// A node without state.
pub(crate) struct EmptyNode {
    peers: Arc<Peers>,
    folder: PathBuf,
    objection: Objection,
    card: Mutex<Card>,
    pledge: Mutex<Pledge>,
    /// Whether a peer had another protocol at the last look. It may be a member of a cluster.
    has_seen_other_protocol: AtomicBool,
}

impl EmptyNode {
    /// Marks the identity's folder as that of a node which has no place in a cluster yet.
    pub(crate) fn new(
        peers: Arc<Peers>,
        folder: &Path,
        attributes: &NodeAttributes,
        objection: Objection,
    ) -> Result<Arc<Self>, String> {
        let pledge = load(folder);
        std::fs::create_dir_all(folder).map_err(|error| {
            format!("{} cannot be created: {}", folder.display(), plain_io_error(&error))
        })?;
        store(folder, &pledge)?;
        let (name, address) = (attributes.name.clone(), attributes.peer_address.clone());
        let attempt = u64::from(rand::random::<u32>() >> 1) << 32;
        let card = Mutex::new(Card { name, address, attempt, ..Card::default() });
        let (folder, pledge) = (folder.to_owned(), Mutex::new(pledge));
        Ok(Arc::new(Self {
            peers,
            folder,
            objection,
            card,
            pledge,
            has_seen_other_protocol: AtomicBool::new(false),
        }))
    }

    /// Greets the peers and answers their greetings, until there is a way into a cluster.
    pub(crate) async fn find_entry(
        self: &Arc<Self>,
        listener: &std::net::TcpListener,
        obstacle: &Obstacle,
    ) -> std::io::Result<Entry> {
        let listener = tokio::net::TcpListener::from_std(listener.try_clone()?)?;
        let (identity, options) = (&self.peers.identity, PeerServerOptions::default());
        let listener = PeerListener::new(listener, (**identity).clone(), options)
            .with_greeting(Some(Arc::clone(identity)));
        let stop = CancellationToken::new();
        let serving = listener.serve(Arc::clone(self) as Arc<dyn PeerService>, stop.clone());
        let seeking = async {
            let _stop = stop.drop_guard();
            loop {
                match self.try_once().await {
                    Ok(entry) => return entry,
                    Err(cause) => report(obstacle, &cause),
                }
                // From here on, the pledges to the failed attempt are void.
                self.card.lock().attempt += 1;
                tokio::time::sleep(PAUSE).await;
            }
        };
        Ok(tokio::join!(serving, seeking).1)
    }

    async fn try_once(&self) -> Result<Entry, String> {
        let (own, pledged) = (self.card.lock().clone(), self.pledge.lock().clone());
        let (cards, failures) = self.peers.look(&own, &[]).await;
        if cards.iter().any(|(_, card)| card.member.is_some()) {
            return self.ask_for_token(&own, &cards).await.map(Entry::Token);
        }

        let has_other_protocol =
            |failure: &GreetingError| matches!(failure, GreetingError::OtherProtocol { .. });
        self.has_seen_other_protocol
            .store(failures.iter().any(has_other_protocol), Ordering::Relaxed);

        let failures: Vec<String> = failures.iter().map(ToString::to_string).collect();
        if let Some((name, attempt)) = &pledged
            && cards.iter().any(|(_, card)| card.name == *name && card.attempt != *attempt)
        {
            // Only a look that began after the pledge shows that the attempt is over.
            self.pledge.lock().take_if(|now| Some(&*now) == pledged.as_ref());
        }
        if let Err(refusal) = self.check_objection() {
            return Err([vec![refusal], failures].concat().join("; "));
        }
        let empty = choose_founders(&own, &cards, self.peers.expect)
            .map_err(|cause| [vec![cause], failures].concat().join("; "))?;
        let pledges = empty.iter().map(|address| self.peers.greet(address, &own, Ask::Pledge));
        for reply in join_all(pledges).await {
            reply.map_err(|error| error.to_string())?.granted?;
        }
        Ok(Entry::Found)
    }

    async fn ask_for_token(&self, own: &Card, cards: &[(String, Card)]) -> Result<String, String> {
        let members = cards.iter().filter_map(|(_, card)| card.member.as_ref());
        let clusters = Vec::from_iter(BTreeSet::from_iter(members.map(|(id, _)| id.as_str())));
        if clusters.len() > 1 {
            let clusters = clusters.join(" and ");
            return Err(format!("the peers are of the clusters {clusters}: stop those of one"));
        }
        let mut cause = NO_MAJORITY.to_owned();
        for leader in BTreeSet::from_iter(cards.iter().filter_map(|(_, it)| it.leader.as_ref())) {
            let reply = self.peers.greet(leader, own, Ask::Token).await;
            match reply.map_err(|error| error.to_string()).and_then(|reply| reply.granted) {
                Ok(token) => return Ok(token),
                Err(refusal) => cause = refusal,
            }
        }
        Err(cause)
    }

    fn check_objection(&self) -> Result<(), String> {
        let other_protocol = self
            .has_seen_other_protocol
            .load(Ordering::Relaxed)
            .then(|| "a peer has another protocol".to_owned());
        let objection = self.objection.borrow().clone();
        let Some(objection) = objection.or(other_protocol) else { return Ok(()) };
        Err(format!("{} founds no cluster, because {objection}", self.card.lock().name))
    }

    fn give_pledge(&self, founder: Card) -> Result<String, String> {
        self.check_objection()?;
        let name = self.card.lock().name.clone();
        let mut pledge = self.pledge.lock();
        // A request that was delayed must not replace a later one of the same run.
        let binds = |(other, attempt): &&(String, u64)| {
            *other != founder.name
                || (attempt >> 32 == founder.attempt >> 32 && *attempt > founder.attempt)
        };
        if let Some((other, _)) = pledge.as_ref().filter(binds) {
            return Err(format!(
                "{name} waits for {other}, which has begun to found; if that is gone for good, \
                 empty the state folder of {name}"
            ));
        }
        let wanted = Some((founder.name, founder.attempt));
        store(&self.folder, &wanted)?;
        *pledge = wanted;
        Ok(String::new())
    }
}

/// Reads the pledge. A node that has one took part in founding its cluster.
pub(super) fn load(folder: &Path) -> Pledge {
    FORMING.read(folder, parse_json::<Pledge>).intact().flatten()
}

fn store(folder: &Path, pledge: &Pledge) -> Result<(), String> {
    FORMING.write_json(folder, pledge).map_err(|error| error.to_string())
}

/// Returns an address of each empty node, if this node is the one to found with them.
fn choose_founders<'a>(
    own: &Card,
    cards: &'a [(String, Card)],
    expect: usize,
) -> Result<Vec<&'a str>, String> {
    let mut nodes: Vec<_> = cards.iter().collect();
    nodes.sort_by_key(|(_, card)| (&card.name, &card.address));
    // A node may answer at several addresses.
    nodes.dedup_by_key(|(_, card)| (&card.name, &card.address));
    if let Some(pair) = nodes.windows(2).find(|pair| pair[0].1.name == pair[1].1.name) {
        let name = &pair[0].1.name;
        return Err(format!("two peers have the name {name}: give each its own node.name"));
    }
    match nodes.first() {
        Some((_, first)) if nodes.len() >= expect => match first.attempt == own.attempt {
            true => Ok(nodes.iter().map(|(address, _)| address.as_str()).collect()),
            false => Err(format!("{} is to found the cluster", first.name)),
        },
        _ => Err(format!("{} of the {expect} expected peers answer", nodes.len())),
    }
}

impl PeerService for EmptyNode {
    fn handle(&self, _: u64, _: PeerChannel, _: Vec<u8>) -> ServiceFuture<'_> {
        Box::pin(async { Vec::new() })
    }

    fn join(&self, _: JoiningNode, _: Vec<u8>) -> ServiceFuture<'_> {
        Box::pin(async { Vec::new() })
    }

    fn greet(&self, request: Vec<u8>) -> ServiceFuture<'_> {
        let granted = match serde_json::from_slice(&request) {
            Ok((founder, Ask::Pledge)) => self.give_pledge(founder),
            _ => Err("the node is in no cluster yet".to_owned()),
        };
        let reply = serde_json::to_vec(&Reply { card: self.card.lock().clone(), granted });
        Box::pin(async { reply.unwrap_or_default() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn seen(name: &str, address: &str, at: &str) -> (String, Card) {
        let attempt = u64::from(name.as_bytes()[0]);
        (at.into(), Card { name: name.into(), address: address.into(), attempt, ..Card::default() })
    }

    #[test]
    fn the_first_name_founds_once_enough_different_nodes_answer() {
        let (a, b) = (seen("a", "a:1", "1"), seen("b", "b:1", "2"));
        let cards = [b.clone(), a.clone(), seen("b", "b:1", "3")];
        assert_eq!(choose_founders(&a.1, &cards, 2).unwrap(), ["1", "2"]);
        assert!(choose_founders(&a.1, &cards, 3).unwrap_err().contains("2 of the 3"));
        assert!(choose_founders(&b.1, &cards, 2).unwrap_err().contains("a is to found"));
        let twins = [a.clone(), seen("a", "c:1", "4")];
        assert!(choose_founders(&a.1, &twins, 2).unwrap_err().contains("node.name"));
    }

    #[test]
    fn a_corrupted_pledge_names_no_founder() {
        let folder = tempfile::tempdir().unwrap();
        let pledge = Some(("node-1".to_owned(), 3));
        store(folder.path(), &pledge).unwrap();
        assert_eq!(load(folder.path()), pledge);

        std::fs::write(FORMING.path(folder.path()), "[").unwrap();
        assert_eq!(load(folder.path()), None);
    }
}
