//! Tests of the guard's limits.

use ractor::{Actor, ActorProcessingErr, RpcReplyPort};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::JoinSet;

use super::*;
use crate::envelope::RESPONSE_BYTES_MAX;
use crate::session::Session;

const FROM: &str = "192.0.2.7";
const BOOT_ID: u32 = 0x0102_0304;

/// An actor that responds with the caller's address, except to a few special requests.
struct Probe;

impl Actor for Probe {
    type Msg = AdminMessage;
    /// Ports of the calls that get no response.
    type State = Vec<RpcReplyPort<Vec<u8>>>;
    type Arguments = ();

    async fn pre_start(
        &self,
        _: ActorRef<Self::Msg>,
        (): (),
    ) -> Result<Self::State, ActorProcessingErr> {
        Ok(Vec::new())
    }

    async fn handle(
        &self,
        myself: ActorRef<Self::Msg>,
        AdminMessage { sealed, reply, from }: Self::Msg,
        held: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        match &sealed[..] {
            b"hold" => held.push(reply),
            b"long" => reply.send(vec![0; RESPONSE_BYTES_MAX + 1]).unwrap(),
            b"large" => reply.send(vec![0; 1 << 20]).unwrap(),
            b"stop" => {
                reply.send(Vec::new()).unwrap();
                myself.stop(None);
            }
            _ => reply.send(from.to_string().into_bytes()).unwrap(),
        }
        Ok(())
    }
}

/// A guard that serves one connection.
struct Served(JoinSet<Result<(), GuardEnd>>);

impl Served {
    async fn start() -> (DuplexStream, Self) {
        let (client, stream) = tokio::io::duplex(4 << 10);
        let (actor, _) = Actor::spawn(None, Probe, ()).await.unwrap();
        let limits = GuardLimits::default();
        let guard = Guard { limits, actor, boot_id: BOOT_ID, from: FROM.parse().unwrap() };

        let mut task = JoinSet::new();
        task.spawn(guard.serve(stream));
        (client, Self(task))
    }

    async fn with_session() -> (Session<DuplexStream>, Self) {
        let (client, served) = Self::start().await;
        (Session::open(client, Duration::from_secs(10)).await.unwrap(), served)
    }

    async fn end(mut self) -> String {
        self.0.join_next().await.unwrap().unwrap().unwrap_err().to_string()
    }
}

fn frame(content: &[u8]) -> Vec<u8> {
    [&u32::try_from(content.len()).unwrap().to_be_bytes(), content].concat()
}

/// A change of these bytes needs a new number in `PROTOCOL`.
#[tokio::test(start_paused = true)]
async fn the_frames_are_stable_and_the_actor_gets_the_address_of_the_client() {
    let (mut client, _served) = Served::start().await;
    client.write_all(&frame(b"sealed")).await.unwrap();

    let expected = b"\0\0\0\x04\x01\x02\x03\x04\0\0\0\x09192.0.2.7";
    let mut received = vec![0; expected.len()];
    client.read_exact(&mut received).await.unwrap();
    assert_eq!(received, expected);
}

#[tokio::test(start_paused = true)]
async fn a_call_without_a_response_blocks_the_next_and_ends_the_connection() {
    let (mut client, served) = Served::start().await;
    let started = Instant::now();
    client.write_all(&[frame(b"hold"), frame(b"sealed")].concat()).await.unwrap();
    assert_eq!(served.end().await, "the connection was closed");
    assert_eq!(started.elapsed().as_secs(), 60);

    let mut received = Vec::new();
    client.read_to_end(&mut received).await.unwrap();
    assert_eq!(received, frame(&BOOT_ID.to_be_bytes()));
}

#[tokio::test(start_paused = true)]
async fn the_rate_of_calls_is_limited() {
    let (mut session, served) = Served::with_session().await;
    for _ in 0..100 {
        session.call(b"sealed".to_vec()).await.unwrap();
    }

    tokio::time::advance(Duration::from_millis(15)).await;
    session.call(b"sealed".to_vec()).await.unwrap();
    assert!(session.call(b"sealed".to_vec()).await.is_err());
    assert_eq!(served.end().await, "too many calls a second");
}

#[tokio::test(start_paused = true)]
async fn an_oversized_frame_ends_the_connection_before_it_is_read() {
    let (mut client, served) = Served::start().await;
    client.write_u32((1 << 20) + 1).await.unwrap();
    assert_eq!(served.end().await, "a frame that is too long");
}

#[tokio::test(start_paused = true)]
async fn a_silent_connection_times_out() {
    let (_client, served) = Served::start().await;
    let started = Instant::now();
    assert_eq!(served.end().await, "nothing was asked for too long");
    assert_eq!(started.elapsed().as_secs(), 5);
}

#[tokio::test(start_paused = true)]
async fn a_slow_frame_ends_the_connection() {
    let (mut client, served) = Served::start().await;
    client.write_u32(100).await.unwrap();
    assert_eq!(served.end().await, "a frame took too long");
}

#[tokio::test(start_paused = true)]
async fn calls_keep_a_connection_open() {
    let (mut session, served) = Served::with_session().await;
    session.call(b"sealed".to_vec()).await.unwrap();
    tokio::time::advance(Duration::from_secs(50)).await;
    session.call(b"sealed".to_vec()).await.unwrap();

    let called = Instant::now();
    assert_eq!(served.end().await, "nothing was asked for too long");
    assert_eq!(called.elapsed().as_secs(), 60);
}

#[tokio::test(start_paused = true)]
async fn a_response_that_cannot_be_sent_ends_the_connection() {
    for (request, end) in
        [("long", "a frame that is too long"), ("large", "the other end does not read")]
    {
        let (mut client, served) = Served::start().await;
        client.write_all(&frame(request.as_bytes())).await.unwrap();
        assert_eq!(served.end().await, end);
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_with_its_actor() {
    let (mut session, mut served) = Served::with_session().await;
    assert_eq!(session.boot_id(), BOOT_ID);
    assert!(!session.has_ended().await);

    session.call(b"stop".to_vec()).await.unwrap();
    served.0.join_next().await.unwrap().unwrap().unwrap();
    assert!(session.has_ended().await);
}
