//! Tests with real connections on loopback: accepted peers, rejected peers, and their effect on
//! others.

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;
use verdict_config::TimestampMs;

use super::*;
use crate::members::NodeAttributes;
use crate::transport::{Peer, PeerChannel, PeerError, PeerTransport};

const CLUSTER: &str = "01hzy3test";
const WAIT: Duration = Duration::from_secs(20);

/// A delay that exceeds the silence limit of these tests.
const SLOW: Duration = Duration::from_millis(2_500);

#[allow(clippy::disallowed_methods, reason = "of a test")]
fn now() -> TimestampMs {
    let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap();
    TimestampMs(i64::try_from(since.as_millis()).unwrap())
}

fn authority() -> CertificateAuthority {
    CertificateAuthority::generate(CLUSTER, now()).unwrap()
}

fn identity(authority: &CertificateAuthority, node_id: u64) -> PeerIdentity {
    trusting(authority, node_id, &[authority])
}

/// Creates an identity with a certificate of one CA that trusts several CAs.
fn trusting(
    authority: &CertificateAuthority,
    node_id: u64,
    trusted: &[&CertificateAuthority],
) -> PeerIdentity {
    let key = NodeKey::generate().unwrap();
    let certificate = authority.issue(node_id, &key.public(), now()).unwrap();
    let trusted: Vec<_> = trusted.iter().map(|other| other.certificate().to_vec()).collect();
    PeerIdentity::new(CLUSTER, node_id, &[certificate], &key.pkcs8(), &trusted).unwrap()
}

/// A service that returns the caller's node id, the channel and the request.
struct Echo;

impl PeerService for Echo {
    fn handle(&self, from: u64, channel: PeerChannel, request: Vec<u8>) -> ServiceFuture<'_> {
        Box::pin(async move {
            if request == b"never" {
                std::future::pending::<()>().await;
            }
            if request == b"slow" {
                tokio::time::sleep(SLOW).await;
            }
            let mut answer = format!("{from} {channel:?} ").into_bytes();
            answer.extend_from_slice(&request);
            answer
        })
    }

    fn threads_of(&self, channel: PeerChannel) -> Option<tokio::runtime::Handle> {
        (channel == PeerChannel::Blob).then(tokio::runtime::Handle::current)
    }

    fn join(&self, caller: JoiningNode, request: Vec<u8>) -> ServiceFuture<'_> {
        Box::pin(async move {
            let shown = caller.certificate.and_then(|der| node_of_certificate(&der, CLUSTER));
            let shown = shown.map(|node_id| format!("as {node_id} ")).unwrap_or_default();
            let joining = format!("join {shown}");
            [joining.as_bytes(), &request].concat()
        })
    }
}

struct Host {
    address: SocketAddr,
    stop: CancellationToken,
    tasks: TaskTracker,
}

impl Host {
    async fn start(identity: impl Into<SharedPeerIdentity>, options: PeerServerOptions) -> Self {
        Self::start_at("127.0.0.1:0".parse().unwrap(), identity, options).await
    }

    async fn start_at(
        address: SocketAddr,
        identity: impl Into<SharedPeerIdentity>,
        options: PeerServerOptions,
    ) -> Self {
        let listener = PeerListener::bind(address, identity, options).await.unwrap();
        let address = listener.address().unwrap();
        let (stop, tasks) = (CancellationToken::new(), TaskTracker::new());
        tasks.spawn(listener.serve(Arc::new(Echo), stop.clone()));
        Self { address, stop, tasks }
    }

    async fn end(self) {
        self.stop.cancel();
        self.tasks.close();
        self.tasks.wait().await;
    }

    fn peer(&self, node_id: u64) -> Peer {
        let attributes =
            NodeAttributes { peer_address: self.address.to_string(), ..NodeAttributes::default() };
        Peer { node_id, attributes: Arc::new(attributes) }
    }
}

fn clients(identity: impl Into<SharedPeerIdentity>) -> PeerClients {
    let options = PeerClientsOptions {
        connect_timeout: Duration::from_secs(10),
        pause_min: Duration::from_millis(1),
        pause_max: Duration::from_millis(2),
        ..PeerClientsOptions::default()
    };
    PeerClients::new(identity, options)
}

async fn call(
    clients: &PeerClients,
    peer: &Peer,
    channel: PeerChannel,
    request: &[u8],
) -> Result<Vec<u8>, PeerError> {
    clients.call(peer.clone(), channel, request.to_vec(), WAIT).await
}

#[tokio::test]
async fn responses_match_their_requests() {
    let authority = authority();
    let host = Host::start(identity(&authority, 1), PeerServerOptions::default()).await;
    let clients = Arc::new(clients(identity(&authority, 2)));
    let peer = host.peer(1);
    let answer = call(&clients, &peer, PeerChannel::Raft, b"hello").await.unwrap();
    assert_eq!(answer, b"2 Raft hello");
    // Many concurrent requests on two channels, long and short ones mixed.
    let asked = (0..60usize).map(|number| {
        let (clients, peer) = (Arc::clone(&clients), peer.clone());
        async move {
            let channel =
                if number % 2 == 0 { PeerChannel::Forward } else { PeerChannel::Snapshot };
            let request = vec![b'a' + (number % 26) as u8; 1 + (number % 7) * 100_000];
            let answer = call(&clients, &peer, channel, &request).await.unwrap();
            assert_eq!(answer, [format!("2 {channel:?} ").as_bytes(), &request].concat());
        }
    });
    futures::future::join_all(asked).await;
    assert_eq!(clients.counts().opened.load(std::sync::atomic::Ordering::Relaxed), 3);
    host.end().await;
}

#[tokio::test]
async fn a_routed_peer_must_prove_its_identity() {
    let authority = authority();
    let host = Host::start(identity(&authority, 1), PeerServerOptions::default()).await;
    let route = host.address.to_string();
    let options = PeerClientsOptions {
        routes: [(1, route.clone()), (3, route)].into(),
        ..PeerClientsOptions::default()
    };
    let clients = PeerClients::new(identity(&authority, 2), options);
    // The advertised address is not reachable.
    let attributes = Arc::new(NodeAttributes {
        peer_address: "127.0.0.1:1".to_owned(),
        ..NodeAttributes::default()
    });
    let peer = |node_id| Peer { node_id, attributes: Arc::clone(&attributes) };
    let answer = call(&clients, &peer(1), PeerChannel::Raft, b"hello").await.unwrap();
    assert_eq!(answer, b"2 Raft hello");
    let wrong = call(&clients, &peer(3), PeerChannel::Raft, b"hello").await;
    assert!(matches!(wrong, Err(PeerError::Unreachable(_))), "{wrong:?}");
    host.end().await;
}

#[tokio::test]
async fn a_wrong_identity_is_rejected() {
    let (ours, theirs) = (authority(), authority());
    let host = Host::start(identity(&ours, 1), PeerServerOptions::default()).await;
    let unreachable = |result: Result<Vec<u8>, PeerError>| match result {
        Err(PeerError::Unreachable(why)) => why,
        other => panic!("{other:?}"),
    };
    // The CA of another cluster with the same name.
    let foreign = clients(identity(&theirs, 2));
    let refused = call(&foreign, &host.peer(1), PeerChannel::Raft, b"x").await;
    assert!(matches!(refused, Err(PeerError::Distrusted(1))), "{refused:?}");
    // An address that now belongs to another node.
    let honest = clients(identity(&ours, 2));
    unreachable(call(&honest, &host.peer(3), PeerChannel::Raft, b"x").await);
    // A certificate of node 2, presented by a client that claims to be node 5.
    let mut liar = identity(&ours, 2);
    liar.node_id = 5;
    let why = unreachable(call(&clients(liar), &host.peer(1), PeerChannel::Raft, b"x").await);
    assert!(why.contains("certificate"), "{why}");
    // The right keys with the name of another cluster.
    let mut other = identity(&ours, 2);
    other.cluster_id = "another".into();
    unreachable(call(&clients(other), &host.peer(1), PeerChannel::Raft, b"x").await);
    host.end().await;
}

#[tokio::test]
async fn a_client_without_a_certificate_may_only_request_to_join() {
    let authority = authority();
    let host = Host::start(identity(&authority, 1), PeerServerOptions::default()).await;
    let address = host.address.to_string();
    let ask = async |tls: &JoiningTls| {
        PeerClients::request_to_join(&address, CLUSTER, 1, tls, b"me".to_vec(), WAIT).await
    };
    let joining = JoiningTls::trusting(&[authority.certificate().to_vec()]).unwrap();
    assert_eq!(ask(&joining).await.unwrap(), b"join me");
    // A node that already has a certificate presents it.
    let shown = identity(&authority, 9).joining();
    assert_eq!(ask(&shown).await.unwrap(), b"join as 9 me");
    // The client trusts another CA than the server's.
    let other = CertificateAuthority::generate(CLUSTER, now()).unwrap();
    let strange = JoiningTls::trusting(&[other.certificate().to_vec()]).unwrap();
    let answer = ask(&strange).await;
    assert!(matches!(answer, Err(JoinError::Peer(PeerError::Distrusted(1)))), "{answer:?}");
    // A hello for a channel between members.
    let JoiningTls(connector) = joining;
    let stream = TcpStream::connect(host.address).await.unwrap();
    let name = tls::server_name(CLUSTER, 1).unwrap();
    let mut stream = connector.connect(name, stream).await.unwrap();
    let hello = handshake::Hello {
        purpose: handshake::Purpose::Channel(PeerChannel::Raft),
        from: 1,
        to: 1,
        cluster_id: CLUSTER.to_owned(),
    };
    let refused = handshake::send_hello(&mut stream, &hello).await.unwrap_err();
    assert!(refused.to_string().contains("certificate"), "{refused}");
    host.end().await;
}

#[tokio::test]
async fn a_server_refuses_every_other_protocol_and_records_the_member() {
    let authority = authority();
    let certificate = authority.issue(2, &NodeKey::generate().unwrap().public(), now()).unwrap();
    let refusals = ProtocolRefusals::default();
    let context = handshake::HandshakeContext {
        node_id: 1,
        cluster_id: CLUSTER,
        certificate: Some(&certificate),
        is_removed: &|_| false,
        record_protocol: &|node_id, result| refusals.record(node_id, result),
    };
    let send = async |lowest: u16, highest: u16, purpose: u8| {
        let mut hello = b"VDPH".to_vec();
        hello.extend(lowest.to_be_bytes());
        hello.extend(highest.to_be_bytes());
        hello.push(purpose);
        hello.extend(2u64.to_be_bytes());
        hello.extend(1u64.to_be_bytes());
        hello.push(u8::try_from(CLUSTER.len()).unwrap());
        hello.extend(CLUSTER.as_bytes());

        let (mut client, mut server) = tokio::io::duplex(256);
        client.write_all(&hello).await.unwrap();
        let received = handshake::receive_hello(&mut server, &context).await;

        let mut response = [0; 7];
        client.read_exact(&mut response).await.unwrap();
        assert_eq!(response[4..6], PROTOCOL.to_be_bytes());
        assert_eq!(received.is_ok(), response[6] == 0);
        response[6]
    };
    let raft = 1;
    let unknown_channel = 99;
    let join = 255;

    assert_eq!(send(1, 13, join).await, 1);
    assert!(refusals.current().is_empty(), "a request to join proves no member");

    for (lowest, highest, purpose) in [(1, 13, raft), (999, 999, unknown_channel)] {
        assert_eq!(send(lowest, highest, purpose).await, 1);
        assert_eq!(refusals.current()[&2].protocol, OtherProtocol(Some(highest)));
    }

    assert_eq!(send(PROTOCOL, PROTOCOL, raft).await, 0);
    assert!(refusals.current().is_empty());
}

#[tokio::test]
async fn a_client_reports_and_records_a_refusal_of_its_protocol() {
    let authority = authority();
    let server = identity(&authority, 1);
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let refuse_once = async |number: u16| {
        let (stream, _) = listener.accept().await.unwrap();
        let mut stream = server.acceptor.accept(stream).await.unwrap();
        let mut hello = [0; 26 + CLUSTER.len()];
        stream.read_exact(&mut hello).await.unwrap();
        assert_eq!(hello[4..8], [PROTOCOL.to_be_bytes(); 2].concat());

        stream.write_all(&[&b"VDPW"[..], &number.to_be_bytes(), &[1]].concat()).await.unwrap();
        stream.flush().await.unwrap();
    };

    let clients = clients(identity(&authority, 2));
    let attributes = NodeAttributes { peer_address: address.clone(), ..NodeAttributes::default() };
    let peer = Peer { node_id: 1, attributes: Arc::new(attributes) };
    let (response, ()) =
        tokio::join!(call(&clients, &peer, PeerChannel::Raft, b"x"), refuse_once(0));
    assert_eq!(response, Err(PeerError::Unreachable(OtherProtocol(None).to_string())));
    assert_eq!(clients.protocol_refusals().current()[&1].protocol, OtherProtocol(None));

    let tls = JoiningTls::trusting(&[authority.certificate().to_vec()]).unwrap();
    let joining = PeerClients::request_to_join(&address, CLUSTER, 1, &tls, Vec::new(), WAIT);
    let (response, ()) = tokio::join!(joining, refuse_once(999));
    assert_eq!(response, Err(JoinError::Protocol(OtherProtocol(Some(999)))));
}

#[tokio::test]
async fn silent_and_invalid_connections_do_not_block_others() {
    let authority = authority();
    let options =
        PeerServerOptions { handshake_timeout: Duration::from_millis(300), ..Default::default() };
    let host = Host::start(identity(&authority, 1), options).await;
    let mut silent = Vec::new();
    for number in 0..100u8 {
        let mut stream = TcpStream::connect(host.address).await.unwrap();
        if number % 2 == 0 {
            stream.write_all(&[number; 64]).await.unwrap();
        }
        silent.push(stream);
    }
    let clients = clients(identity(&authority, 2));
    let answer = call(&clients, &host.peer(1), PeerChannel::Raft, b"hello").await.unwrap();
    assert_eq!(answer, b"2 Raft hello");
    // The server closes every one of them.
    for mut stream in silent {
        let mut rest = Vec::new();
        let ended = tokio::time::timeout(WAIT, stream.read_to_end(&mut rest)).await;
        ended.expect("the connection is closed").ok();
    }
    host.end().await;
}

#[tokio::test]
async fn no_request_fails_during_a_ca_rotation() {
    let (old, new) = (authority(), authority());
    let both = [&old, &new];
    let (ours, theirs): (SharedPeerIdentity, SharedPeerIdentity) =
        (identity(&old, 1).into(), identity(&old, 2).into());
    let host = Host::start(ours.clone(), PeerServerOptions::default()).await;
    let peer = host.peer(1);
    let calling = clients(theirs.clone());
    let late = clients(trusting(&old, 3, &both));
    let check = async || {
        for channel in [PeerChannel::Raft, PeerChannel::Forward] {
            let answer = call(&calling, &peer, channel, b"hello").await.unwrap();
            assert_eq!(answer, format!("2 {channel:?} hello").into_bytes());
        }
    };
    check().await;
    // Install the new CA on both ends, then switch one end after the other to it.
    ours.replace(trusting(&old, 1, &both));
    check().await;
    theirs.replace(trusting(&old, 2, &both));
    check().await;
    ours.replace(trusting(&new, 1, &both));
    check().await;
    theirs.replace(trusting(&new, 2, &both));
    check().await;
    call(&late, &peer, PeerChannel::Raft, b"hello").await.unwrap();
    let slow = late.call(peer.clone(), PeerChannel::Forward, b"never".to_vec(), WAIT);
    // After the removal of the old CA, clients with its certificates are disconnected at once and
    // rejected.
    let removing = async {
        while late.counts().opened.load(std::sync::atomic::Ordering::Relaxed) < 2 {
            tokio::task::yield_now().await;
        }
        ours.replace(identity(&new, 1));
    };
    let (ended, ()) = tokio::join!(slow, removing);
    assert!(matches!(ended, Err(PeerError::NoAnswer(_) | PeerError::Unreachable(_))), "{ended:?}");
    let refused = call(&late, &peer, PeerChannel::Raft, b"hello").await;
    assert!(refused.is_err(), "{refused:?}");
    check().await;
    theirs.replace(identity(&new, 2));
    check().await;
    host.end().await;
}

#[tokio::test]
async fn a_too_long_frame_closes_only_its_connection() {
    let authority = authority();
    let host = Host::start(identity(&authority, 1), PeerServerOptions::default()).await;
    let clients = clients(identity(&authority, 2));
    let peer = host.peer(1);
    let too_long = vec![0; PEER_FRAME_BYTES_MAX + 1];
    let refused = call(&clients, &peer, PeerChannel::Forward, &too_long).await;
    assert!(refused.is_err(), "{refused:?}");
    let answer = call(&clients, &peer, PeerChannel::Raft, b"hello").await.unwrap();
    assert_eq!(answer, b"2 Raft hello");
    let again = call(&clients, &peer, PeerChannel::Forward, b"short").await.unwrap();
    assert_eq!(again, b"2 Forward short");
    host.end().await;
}

#[tokio::test]
async fn a_timeout_replaces_the_connection_and_fails_no_other_request() {
    let authority = authority();
    let host = Host::start(identity(&authority, 1), PeerServerOptions::default()).await;
    let clients = clients(identity(&authority, 2));
    let peer = host.peer(1);
    let short = Duration::from_millis(200);
    let time_out = || async {
        let late = clients.call(peer.clone(), PeerChannel::Raft, b"never".to_vec(), short).await;
        assert!(matches!(late, Err(PeerError::NoAnswer(_))), "{late:?}");
    };
    let opened_after_a_call = || async {
        let answer = call(&clients, &peer, PeerChannel::Raft, b"hello").await.unwrap();
        assert_eq!(answer, b"2 Raft hello");
        clients.counts().opened.load(std::sync::atomic::Ordering::Relaxed)
    };
    time_out().await;
    assert_eq!(opened_after_a_call().await, 1, "the handshake took a part of that timeout");
    let (pending, opened) =
        tokio::join!(call(&clients, &peer, PeerChannel::Raft, b"slow"), async {
            time_out().await;
            opened_after_a_call().await
        });
    assert_eq!(opened, 2);
    assert_eq!(pending.unwrap(), b"2 Raft slow", "a pending request outlives the timeout");
    host.end().await;
}

#[tokio::test]
async fn clients_reconnect_to_a_restarted_peer() {
    let authority = authority();
    let host = Host::start(identity(&authority, 1), PeerServerOptions::default()).await;
    let (address, peer) = (host.address, host.peer(1));
    let clients = clients(identity(&authority, 2));
    call(&clients, &peer, PeerChannel::Raft, b"hello").await.unwrap();
    host.end().await;
    let gone = call(&clients, &peer, PeerChannel::Raft, b"hello").await;
    assert!(gone.is_err(), "{gone:?}");
    let host = Host::start_at(address, identity(&authority, 1), PeerServerOptions::default()).await;
    let found = async {
        while call(&clients, &peer, PeerChannel::Raft, b"hello").await.is_err() {
            tokio::task::yield_now().await;
        }
    };
    tokio::time::timeout(WAIT, found).await.expect("the peer is found");
    host.end().await;
}

#[test]
fn a_ca_is_restored_from_its_stored_parts() {
    let first = authority();
    let kept =
        CertificateAuthority::from_parts(CLUSTER, first.certificate().to_vec(), &first.key_pem());
    let key = NodeKey::from_pem(&NodeKey::generate().unwrap().to_pem()).unwrap();
    let certificate = kept.unwrap().issue(7, &key.public(), now()).unwrap();
    let trusted = [first.certificate().to_vec()];
    let identity =
        PeerIdentity::new(CLUSTER, 7, std::slice::from_ref(&certificate), &key.pkcs8(), &trusted);
    assert_eq!(identity.unwrap().node_id, 7);
    let wrong = PeerIdentity::new(CLUSTER, 8, &[certificate], &key.pkcs8(), &trusted);
    assert!(wrong.unwrap_err().to_string().contains("node-8"));
    assert!(first.issue(7, b"no key", now()).is_err());
}

/// A proxy whose open connections can drop all bytes in one direction.
struct Swallowing {
    address: SocketAddr,
    swallow: tokio::sync::watch::Sender<(u64, bool)>,
    _task: tokio::task::JoinHandle<()>,
}

impl Swallowing {
    #[allow(clippy::disallowed_methods, reason = "of a test")]
    async fn start(target: SocketAddr) -> Self {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (swallow, asked) = tokio::sync::watch::channel((0, false));
        let task = tokio::spawn(async move {
            while let Ok((client, _)) = listener.accept().await {
                let server = TcpStream::connect(target).await.unwrap();
                let (client_read, client_write) = client.into_split();
                let (server_read, server_write) = server.into_split();
                let opened = asked.borrow().0;
                tokio::spawn(carry(asked.clone(), opened, false, client_read, server_write));
                tokio::spawn(carry(asked.clone(), opened, true, server_read, client_write));
            }
        });
        Self { address, swallow, _task: task }
    }

    /// Makes the current connections drop the bytes to the host, or from it.
    fn swallow(&self, from_host: bool) {
        self.swallow.send_modify(|(count, way)| (*count, *way) = (*count + 1, from_host));
    }
}

async fn carry(
    asked: tokio::sync::watch::Receiver<(u64, bool)>,
    opened: u64,
    from_host: bool,
    mut from: tokio::net::tcp::OwnedReadHalf,
    mut to: tokio::net::tcp::OwnedWriteHalf,
) {
    let mut buffer = vec![0; 16 << 10];
    while let Ok(count @ 1..) = from.read(&mut buffer).await {
        let (asked, way) = *asked.borrow();
        if (asked == opened || way != from_host) && to.write_all(&buffer[..count]).await.is_err() {
            return;
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_connection_that_drops_bytes_is_replaced_on_every_channel() {
    let authority = authority();
    let host = Host::start(identity(&authority, 1), PeerServerOptions::default()).await;
    let way = Swallowing::start(host.address).await;
    let options = PeerClientsOptions {
        silence_max: Duration::from_millis(600),
        routes: [(1, way.address.to_string())].into(),
        ..PeerClientsOptions::default()
    };
    let clients = PeerClients::new(identity(&authority, 2), options);
    let peer = host.peer(1);
    let channels =
        [PeerChannel::Raft, PeerChannel::Snapshot, PeerChannel::Forward, PeerChannel::Blob];
    for channel in channels {
        for from_host in [false, true] {
            call(&clients, &peer, channel, b"hello").await.unwrap();
            way.swallow(from_host);
            let lost = call(&clients, &peer, channel, b"hello").await;
            assert!(matches!(lost, Err(PeerError::NoAnswer(_))), "{channel:?}: {lost:?}");
            let again = call(&clients, &peer, channel, b"hello").await;
            assert!(again.is_ok(), "{channel:?}: {again:?}");
        }
        // A slow response on a working connection does not replace the connection.
        let opened = clients.counts().opened.load(std::sync::atomic::Ordering::Relaxed);
        let slow = call(&clients, &peer, channel, b"slow").await;
        assert_eq!(slow.unwrap(), format!("2 {channel:?} slow").into_bytes());
        assert_eq!(clients.counts().opened.load(std::sync::atomic::Ordering::Relaxed), opened);
    }
    host.end().await;
}
