//! A node's admin server in a process of its own, so that both ends share nothing but the socket.
//!
//! The process is this test binary, started again to run [`run_server_process`]. It reads one JSON
//! line a command and answers with one line.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdin, ChildStdout, Command, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use tokio::net::TcpListener;
use verdict_admin::{
    AdminActorOptions, AdminAddress, AdminIdentity, AdminServer, AdminServerOptions, AdminService,
    NodeIdentity, OperatorKey, Refusal, RequestOrigin, ResponseBody, ResponseFuture,
};
use verdict_api::RouteCall;
use verdict_config::settings::Role;
use verdict_config::{Code, TimestampMs};
use verdict_consensus::peers::CertificateAuthority;

use crate::fixture::{CLUSTER, NODE, World, real_now};

const SERVER_VARIABLE: &str = "ADMIN_TEST_AS_SERVER";
/// Prefix of the lines that are meant for the test.
const LINE_PREFIX: &str = "admin-test: ";

/// An enrolled key in a command.
#[derive(Serialize, Deserialize)]
pub struct Enrolled {
    pub name: String,
    pub public_key: String,
    pub role: Role,
}

impl From<OperatorKey> for Enrolled {
    fn from(key: OperatorKey) -> Self {
        Self { name: key.name, public_key: hex::encode(key.public_key), role: key.role }
    }
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ServerCommand {
    SetKeys(Vec<Enrolled>),
    SetClockAheadMs(i64),
    SetNextResponse(ResponseBody),
    /// Restarts the admin actor.
    RestartActors,
    Report,
}

/// A node that responds with the request it received.
#[derive(Default)]
struct Node {
    keys: Mutex<Vec<OperatorKey>>,
    asked: Mutex<Vec<Json>>,
    refusals: Mutex<Vec<Json>>,
    ahead_ms: AtomicI64,
    first: Mutex<Vec<ResponseBody>>,
}

impl AdminService for Node {
    fn operator(&self, name: &str) -> Option<OperatorKey> {
        self.keys.lock().iter().find(|key| key.name == name).cloned()
    }

    fn perform(
        &self,
        operator: OperatorKey,
        origin: RequestOrigin,
        request: RouteCall,
    ) -> ResponseFuture<'_> {
        Box::pin(async move {
            if verdict_admin::writes(&request) && operator.role < Role::Editor {
                let detail = "this needs the role editor";
                return ResponseBody::Refused(Refusal::new(Code::Forbidden, detail));
            }
            let answer = json!({ "by": operator.name, "from": origin.from });
            self.asked.lock().push(json!([request.path, request.read_body::<Json>()]));
            let first = self.first.lock().pop();
            first.unwrap_or(ResponseBody::Done { revision: 17, answer, trust: String::new() })
        })
    }

    fn report_rejection(&self, key: Option<&str>, code: Code, _: &str) {
        self.refusals.lock().push(json!([key, code.as_str()]));
    }

    fn now(&self) -> TimestampMs {
        TimestampMs(real_now().0 + self.ahead_ms.load(Ordering::Relaxed))
    }
}

/// Every server process starts as this test, with the variable set.
#[tokio::test(flavor = "multi_thread")]
async fn a_new_server_has_no_connections() {
    if let Ok(handshakes_max) = std::env::var(SERVER_VARIABLE) {
        return run_server_process(handshakes_max.parse().unwrap()).await;
    }
    let report = ServerProcess::start().send(&ServerCommand::Report);
    assert_eq!(report, json!({ "asked": [], "refusals": [], "accepted": 0, "guarded": 0 }));
}

async fn run_server_process(handshakes_max: usize) {
    let world = World::new();
    let node = Arc::new(Node::default());
    let node_identity = NodeIdentity { cluster_id: CLUSTER.to_owned(), node_id: NODE };
    let identity = AdminIdentity::new(
        &world.node_chain,
        &[],
        &world.node_key.pkcs8(),
        &world.authorities(),
        Arc::new(|_| false),
    );
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let actor = AdminActorOptions {
        node: node_identity,
        identity: identity.unwrap().into(),
        service: Arc::clone(&node) as Arc<dyn AdminService>,
    };
    let options = AdminServerOptions { handshakes_max, ..AdminServerOptions::default() };
    let server = AdminServer::new(listener, actor, options).unwrap();
    let mut actor = server.start_unsupervised().await.unwrap();
    let authority = hex::encode(world.authority.certificate());
    print_line(&json!({ "address": server.address.to_string(), "authority": authority,
        "key": world.authority.key_pem() }));
    tokio::task::spawn_blocking({
        let node = Arc::clone(&node);
        let counts = Arc::clone(&server.counts);
        let (server, runtime) = (server.clone(), tokio::runtime::Handle::current());
        move || {
            for line in std::io::stdin().lock().lines() {
                match serde_json::from_str(&line.unwrap()).unwrap() {
                    ServerCommand::SetKeys(keys) => {
                        *node.keys.lock() = keys.into_iter().map(to_operator_key).collect()
                    }
                    ServerCommand::SetClockAheadMs(ahead) => {
                        node.ahead_ms.store(ahead, Ordering::Relaxed)
                    }
                    ServerCommand::SetNextResponse(outcome) => node.first.lock().push(outcome),
                    ServerCommand::RestartActors => runtime.block_on(async {
                        actor.stop_and_wait(None, None).await.unwrap();
                        actor = ractor::Actor::spawn(None, server.actor(), ()).await.unwrap().0;
                    }),
                    ServerCommand::Report => {}
                }
                print_line(&json!({
                    "asked": *node.asked.lock(), "refusals": *node.refusals.lock(),
                    "accepted": counts.accepted.load(Ordering::Relaxed),
                    "guarded": counts.connections_rejected.load(Ordering::Relaxed),
                }));
            }
        }
    })
    .await
    .unwrap();
    server.stop().await;
}

fn to_operator_key(key: Enrolled) -> OperatorKey {
    OperatorKey {
        name: key.name,
        public_key: hex::decode(key.public_key).unwrap(),
        role: key.role,
        flows: None,
        regions: None,
        expires: None,
    }
}

fn print_line(line: &Json) {
    let mut out = std::io::stdout().lock();
    writeln!(out, "\n{LINE_PREFIX}{line}").unwrap();
    out.flush().unwrap();
}

/// Handle of a test to its server process.
pub struct ServerProcess {
    child: Child,
    stdin: Option<ChildStdin>,
    stdout: BufReader<ChildStdout>,
    pub address: String,
    pub world: World,
}

impl ServerProcess {
    pub fn start() -> Self {
        Self::with_handshakes(256)
    }

    pub fn with_handshakes(handshakes_max: usize) -> Self {
        let mut child = Command::new(std::env::current_exe().unwrap())
            .args(["process::a_new_server_has_no_connections", "--exact", "--nocapture"])
            .env(SERVER_VARIABLE, handshakes_max.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let (stdin, stdout) = (child.stdin.take(), BufReader::new(child.stdout.take().unwrap()));
        let (address, world) = (String::new(), World::new());
        let mut process = Self { child, stdin, stdout, address, world };
        let ready = process.next();
        let text = |name: &str| ready[name].as_str().unwrap().to_owned();
        process.address = text("address");
        let certificate = hex::decode(text("authority")).unwrap();
        process.world.authority =
            CertificateAuthority::from_parts(CLUSTER, certificate, &text("key")).unwrap();
        process
    }

    pub fn addresses(&self) -> Vec<AdminAddress> {
        vec![AdminAddress { node_id: NODE, address: self.address.clone() }]
    }

    pub fn send(&mut self, command: &ServerCommand) -> Json {
        let line = serde_json::to_string(command).unwrap();
        writeln!(self.stdin.as_mut().unwrap(), "{line}").unwrap();
        self.next()
    }

    pub fn enrol(&mut self, keys: impl IntoIterator<Item = OperatorKey>) {
        self.send(&ServerCommand::SetKeys(keys.into_iter().map(Enrolled::from).collect()));
    }

    fn next(&mut self) -> Json {
        loop {
            let mut line = String::new();
            assert!(self.stdout.read_line(&mut line).unwrap() > 0, "the server process ended");
            if let Some(json) = line.strip_prefix(LINE_PREFIX) {
                return serde_json::from_str(json).unwrap();
            }
        }
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        drop(self.stdin.take());
        drop(self.child.wait());
    }
}
