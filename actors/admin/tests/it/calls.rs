//! Tests of calls over real connections, with valid, unknown and hostile clients.

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinSet;
use tokio_rustls::rustls::{ServerConfig, crypto::ring};
use tokio_rustls::{TlsAcceptor, TlsConnector};
use verdict_admin::{
    AdminAddress, CallError, ChangeRequest, Client, ClientOptions, DecryptedKey, Refusal,
    ResponseBody, connector,
};
use verdict_api::{DownloadParameters, READ_PIECE, RouteCall, STATUS};
use verdict_config::Code;
use verdict_config::settings::Role;
use verdict_consensus::peers::NodeKey;

use crate::fixture::{CLUSTER, NODE, World, operator_key, real_now};
use crate::process::{ServerCommand, ServerProcess};

async fn client(key: &DecryptedKey) -> Client {
    Client::new(key, Vec::new(), ClientOptions::default()).await.unwrap()
}

fn status() -> RouteCall {
    STATUS.call(&Default::default()).into()
}

fn change() -> RouteCall {
    ChangeRequest {
        request_id: "r".to_owned(),
        why: "w".to_owned(),
        dry_run: false,
        changes: Vec::new(),
    }
    .route()
}

/// Starts a server and an operator whose key it knows.
fn start_with_operator(role: Role) -> (ServerProcess, DecryptedKey) {
    let mut server = ServerProcess::start();
    let key = server.world.enrol_operator("alice", server.addresses());
    server.enrol([operator_key(&key, role)]);
    (server, key)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_receives_the_response_of_its_node() {
    let (mut server, key) = start_with_operator(Role::Operator);
    let mut client = client(&key).await;
    for _ in 0..3 {
        let answered = client.call(&status()).await.unwrap();
        assert_eq!((answered.node_id, answered.revision), (NODE, 17));
        assert_eq!(answered.answer["by"], "alice");
        assert_eq!(answered.answer["from"], "127.0.0.1");
    }
    assert_eq!(server.send(&ServerCommand::Report)["accepted"], 1, "one connection is enough");
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_or_weak_key_gets_an_error_code() {
    let mut server = ServerProcess::start();
    let key = server.world.enrol_operator("alice", server.addresses());
    let code = |error: CallError| error.code();
    // The key is not enrolled in the catalogue.
    let mut client = client(&key).await;
    assert_eq!(code(client.call(&status()).await.unwrap_err()), Code::OperatorUnknown);
    assert_eq!(server.send(&ServerCommand::Report)["refusals"], json!([[null, "VD0817"]]));
    // The key is enrolled with too weak a role, then revoked while a connection is open.
    server.enrol([operator_key(&key, Role::Viewer)]);
    assert_eq!(code(client.call(&change()).await.unwrap_err()), Code::Forbidden);
    client.call(&status()).await.unwrap();
    server.enrol([]);
    assert_eq!(code(client.call(&status()).await.unwrap_err()), Code::OperatorUnknown);
    // Another key under a known name.
    let impostor = server.world.enrol_operator("alice", server.addresses());
    server.enrol([operator_key(&key, Role::Operator)]);
    let mut client = self::client(&impostor).await;
    assert_eq!(code(client.call(&status()).await.unwrap_err()), Code::OperatorUnknown);
    let report = server.send(&ServerCommand::Report);
    assert_eq!(report["refusals"][2], json!(["alice", "VD0817"]));
    assert_eq!(report["asked"].as_array().unwrap().len(), 1);
}

#[tokio::test(flavor = "multi_thread")]
async fn clusters_do_not_trust_each_other() {
    let server = ServerProcess::start();
    let foreign_operator = World::new().enrol_operator("alice", server.addresses());
    let options = ClientOptions { attempts_per_address: 1, ..ClientOptions::default() };
    let mut client = Client::new(&foreign_operator, Vec::new(), options).await.unwrap();
    let error = client.call(&status()).await.unwrap_err();
    assert!(matches!(error, CallError::Unreachable(_)), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_retry_at_the_next_address_keeps_the_request_id() {
    let mut server = ServerProcess::start();
    // A port without a listener.
    let gone = std::net::TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let mut addresses = vec![AdminAddress { node_id: 9, address: gone.to_string() }];
    addresses.extend(server.addresses());
    let key = server.world.enrol_operator("alice", addresses);
    server.enrol([operator_key(&key, Role::Operator)]);
    server.send(&ServerCommand::SetNextResponse(ResponseBody::Refused(Refusal::new(
        Code::NoLeader,
        "elections",
    ))));
    client(&key).await.call(&change()).await.unwrap();
    let received = server.send(&ServerCommand::Report)["asked"].clone();
    assert_eq!(received.as_array().unwrap().len(), 2, "refused for want of a leader, then done");
    assert_eq!(received[0], received[1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transfer_continues_at_its_node() {
    let mut server = ServerProcess::start();
    // Another node, which accepts connections and drops them. It does not have the transfer.
    let other = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let mut addresses =
        vec![AdminAddress { node_id: 9, address: other.local_addr().unwrap().to_string() }];
    addresses.extend(server.addresses());
    let received = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&received);
    let mut accepting = JoinSet::new();
    accepting.spawn(async move {
        while other.accept().await.is_ok() {
            count.fetch_add(1, Ordering::SeqCst);
        }
    });
    let key = server.world.enrol_operator("alice", addresses);
    server.enrol([operator_key(&key, Role::Operator)]);
    let mut client = client(&key).await;
    client.call(&status()).await.unwrap();
    assert_eq!(received.load(Ordering::SeqCst), 1);
    for _ in 0..2 {
        server.send(&ServerCommand::SetNextResponse(ResponseBody::Refused(Refusal::new(
            Code::Overloaded,
            "work",
        ))));
    }
    let state = READ_PIECE.call(&DownloadParameters { id: "t".to_owned(), offset: None });
    client.call(&state).await.unwrap();
    assert_eq!(received.load(Ordering::SeqCst), 1, "nobody else can go on with it");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_large_clock_difference_is_reported() {
    let (mut server, key) = start_with_operator(Role::Operator);
    server.send(&ServerCommand::SetClockAheadMs(600_000));
    let error = client(&key).await.call(&status()).await.unwrap_err();
    assert_eq!(error.code(), Code::EnvelopeExpired);
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_follow_a_restart_of_the_actors_whatever_the_clock_showed() {
    let (mut server, key) = start_with_operator(Role::Operator);
    let mut client = client(&key).await;
    client.call(&status()).await.unwrap();
    server.send(&ServerCommand::RestartActors);
    client.call(&status()).await.unwrap();
    // The boot id tells the runs apart, so a start time in the future locks nobody out.
    server.send(&ServerCommand::SetClockAheadMs(20_000));
    server.send(&ServerCommand::RestartActors);
    server.send(&ServerCommand::SetClockAheadMs(0));
    assert_eq!(client.call(&status()).await.unwrap().answer["by"], "alice");
}

#[tokio::test(flavor = "multi_thread")]
async fn hostile_connections_do_not_block_operators() {
    let mut server = ServerProcess::with_handshakes(32);
    let key = server.world.enrol_operator("alice", server.addresses());
    server.enrol([operator_key(&key, Role::Operator)]);
    let mut held = Vec::new();
    for number in 0..100u32 {
        let mut stream = TcpStream::connect(&server.address).await.unwrap();
        if number % 2 == 0 {
            stream.write_all(&[0x16, 3, 1, 0xff, 0xff]).await.unwrap();
        }
        held.push(stream);
        if number % 25 == 0 {
            client(&key).await.call(&status()).await.unwrap();
        }
    }
    client(&key).await.call(&status()).await.unwrap();
    let mut read = Vec::new();
    let closed = tokio::time::timeout(Duration::from_secs(30), held[1].read_to_end(&mut read));
    drop(closed.await.expect("a silent connection is closed"));
}

#[tokio::test(flavor = "multi_thread")]
async fn node_certificates_use_no_operator_connections() {
    let (mut server, key) = start_with_operator(Role::Operator);
    let node_key = NodeKey::generate().unwrap();
    for _ in 0..8 {
        // A member may have its key signed any number of times.
        let own = server.world.authority.issue(9, &node_key.public(), real_now()).unwrap();
        let tls = connector(CLUSTER, &[own], &node_key.pkcs8(), &key.authorities()).unwrap();
        let stream = TcpStream::connect(&server.address).await.unwrap();
        let name = "node.verdict.internal".try_into().unwrap();
        let mut stream = tls.connect(name, stream).await.unwrap();
        let mut read = Vec::new();
        let closed = tokio::time::timeout(Duration::from_secs(30), stream.read_to_end(&mut read));
        drop(closed.await.expect("the connection is closed"));
    }
    client(&key).await.call(&status()).await.unwrap();
    assert_eq!(server.send(&ServerCommand::Report)["asked"].as_array().map(Vec::len), Some(1));
}

#[tokio::test(flavor = "multi_thread")]
async fn an_oversized_frame_ends_the_connection() {
    let (mut server, key) = start_with_operator(Role::Operator);
    let tls = connector(CLUSTER, &key.chain(), key.pkcs8(), &key.authorities()).unwrap();
    let stream = TcpStream::connect(&server.address).await.unwrap();
    let name = "node.verdict.internal".try_into().unwrap();
    let mut stream = tls.connect(name, stream).await.unwrap();

    stream.write_u32(u32::MAX).await.unwrap();
    let mut read = Vec::new();
    let closed = tokio::time::timeout(Duration::from_secs(30), stream.read_to_end(&mut read));
    drop(closed.await.expect("the guard ends the connection"));

    let until = Instant::now() + Duration::from_secs(30);
    while server.send(&ServerCommand::Report)["guarded"] != 1 {
        assert!(Instant::now() < until, "a guard counts what it ends");
        tokio::task::yield_now().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_client_that_names_no_protocol_is_refused_and_listed() {
    let (mut server, key) = start_with_operator(Role::Operator);
    let tls = connector(CLUSTER, &key.chain(), key.pkcs8(), &key.authorities()).unwrap();
    let mut config = tls.config().as_ref().clone();
    config.alpn_protocols.clear();

    let stream = TcpStream::connect(&server.address).await.unwrap();
    let name = "node.verdict.internal".try_into().unwrap();
    let mut stream = TlsConnector::from(Arc::new(config)).connect(name, stream).await.unwrap();
    let mut read = Vec::new();
    let closed = tokio::time::timeout(Duration::from_secs(30), stream.read_to_end(&mut read));
    drop(closed.await.expect("the node ends the connection"));

    assert!(read.is_empty(), "it gets no greeting");
    assert_eq!(server.send(&ServerCommand::Report)["refusals"], json!([[null, "VD0813"]]));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_of_another_protocol_is_named_with_the_remedy() {
    let world = World::new();
    for protocols in [Vec::new(), vec![b"verdict-admin/999".to_vec()]] {
        let chain = world.node_chain.iter().cloned().map(Into::into).collect();
        let node_key = world.node_key.pkcs8().to_vec().try_into().unwrap();
        let mut config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(chain, node_key)
            .unwrap();
        config.alpn_protocols = protocols;
        let acceptor = TlsAcceptor::from(Arc::new(config));

        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let mut accepting = JoinSet::new();
        accepting.spawn(async move {
            let mut open = Vec::new();
            while let Ok((stream, _)) = listener.accept().await {
                open.push(acceptor.accept(stream).into_fallible().await);
            }
        });

        let key = world.enrol_operator("alice", vec![AdminAddress { node_id: NODE, address }]);
        let error = client(&key).await.call(&change()).await.unwrap_err();
        assert_eq!(error.code(), Code::EnvelopeInvalid, "{error}");
        assert!(error.to_string().contains("use the same program as the node"), "{error}");
    }
}
