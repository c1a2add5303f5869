//! Tests of the guard: frames that it accepts, and frames that end the connection.

use ractor::{Actor, ActorProcessingErr, RpcReplyPort};
use tokio::io::{AsyncReadExt, AsyncWriteExt, DuplexStream};
use tokio::task::JoinSet;

use super::*;
use crate::frame::{Name, Proof, REPLY_BYTES_MAX};
use crate::session::Session;

const FROM: &str = "192.0.2.7";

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
        message: Self::Msg,
        held: &mut Self::State,
    ) -> Result<(), ActorProcessingErr> {
        let AdminMessage::Request(sealed, port, from) = message else { return Ok(()) };
        match &sealed[..] {
            b"hold" => held.push(port),
            b"long" => port.send(vec![0; REPLY_BYTES_MAX]).unwrap(),
            b"large" => port.send(vec![0; 1 << 20]).unwrap(),
            b"stop" => {
                port.send(Vec::new()).unwrap();
                myself.stop(None);
            }
            _ => port.send(from.unwrap().to_string().into_bytes()).unwrap(),
        }
        Ok(())
    }
}

/// A guard that serves one connection.
struct Served(JoinSet<Result<(), GuardEnd>>);

impl Served {
    async fn start(guard: Guard) -> (DuplexStream, Self) {
        let (client, stream) = tokio::io::duplex(4 << 10);
        let (actor, _) = Actor::spawn(None, Probe, ()).await.unwrap();
        let mut task = JoinSet::new();
        task.spawn(async move { guard.serve(stream, FROM.parse().unwrap(), &actor).await });
        (client, Self(task))
    }

    /// Starts after the greeting.
    async fn greeted() -> (FrameStream<DuplexStream>, Self) {
        let (client, served) = Self::start(guard(Stage::Calls)).await;
        (FrameStream::new(client, Duration::from_secs(10)), served)
    }

    async fn end(mut self) -> String {
        self.0.join_next().await.unwrap().unwrap().unwrap_err().to_string()
    }
}

fn guard(stage: Stage) -> Guard {
    Guard {
        stage,
        ..Guard::new(GuardLimits::default(), "node-3@c0ffee".to_owned(), Instant::now())
    }
}

fn call(sealed: &[u8]) -> Call {
    Call {
        actor: ACTOR_ID,
        sealed: sealed.to_vec(),
        tag: 1,
        timeout_ms: Some(1_000),
        name: CALL.to_owned(),
        metadata: Vec::new(),
    }
}

fn name() -> Frame {
    Frame::Name(Name { name: "alice".to_owned() })
}

fn proof(challenge: u32) -> Frame {
    Frame::Proof(Proof { challenge: 5, digest: digest_challenge(challenge) })
}

fn is_accepted(stage: Stage, bytes: &[u8]) -> bool {
    Frame::decode(bytes).is_some_and(|frame| guard(stage).check(frame, 0, Instant::now()).is_ok())
}

async fn exchange(client: &mut FrameStream<DuplexStream>, call: Call) -> Vec<u8> {
    client.send(&[Frame::Call(call)]).await.unwrap();
    let Ok(Frame::Reply(reply)) = client.receive(REPLY_BYTES_MAX).await else { panic!("no reply") };
    reply.sealed
}

#[tokio::test(start_paused = true)]
async fn the_guard_replaces_the_client_address_of_a_call() {
    let (mut client, _served) = Served::greeted().await;
    let claimed = Call { metadata: b"10.0.0.1".to_vec(), ..call(b"sealed") };
    assert_eq!(exchange(&mut client, claimed).await, FROM.as_bytes());
}

#[test]
fn greetings_calls_and_pongs_pass() {
    let mut guard = guard(Stage::Name);
    let now = Instant::now();
    let request = Frame::Call(call(b"sealed"));
    for frame in [name(), proof(CHALLENGE), Frame::Ready, request, Frame::Pong(Vec::new())] {
        guard.check(frame, 0, now).unwrap();
    }
    let action = guard.check(Frame::Ping(vec![7]), 0, now).unwrap();
    assert_eq!(action, Action::Send(vec![Frame::Pong(vec![7])]));
}

#[test]
fn frames_that_clients_do_not_need_are_rejected() {
    let request = call(b"sealed");
    for (stage, frame) in [
        // A call before the greeting, a greeting after it, and greetings that skip a step.
        (Stage::Name, Frame::Call(request.clone())),
        (Stage::Ready, Frame::Call(request.clone())),
        (Stage::Calls, name()),
        (Stage::Name, Frame::Ready),
        (Stage::Proof, proof(CHALLENGE + 1)),
        // Calls without a timeout, and with one beyond the limit.
        (Stage::Calls, Frame::Call(Call { timeout_ms: None, ..request.clone() })),
        (Stage::Calls, Frame::Call(Call { timeout_ms: Some(600_000), ..request.clone() })),
        (Stage::Calls, Frame::Call(Call { actor: ACTOR_ID + 1, ..request.clone() })),
        (Stage::Calls, Frame::Call(Call { metadata: vec![0; 5_000], ..request.clone() })),
        (Stage::Calls, Frame::Reply(Reply::default())),
        (Stage::Calls, Frame::Ping(vec![0; 100])),
    ] {
        assert!(!is_accepted(stage, &frame.encode()), "{stage:?}: {frame:?}");
    }
    let both = [Frame::Call(request).encode(), Frame::Ready.encode()].concat();
    let cast = [0x12, 0x04, 0x0a, 0x02, 8, 7];
    let empty_control = [0x1a, 0x00];
    for bytes in [&both[..], &cast, &empty_control, &[]] {
        assert!(!is_accepted(Stage::Calls, bytes), "{bytes:?}");
    }
}

#[test]
fn other_control_messages_are_rejected() {
    // spawn 1, terminate 2, pg_join 5, pg_leave 6, enumerate 7, sessions 8: each an empty message.
    for field in [1u8, 2, 5, 6, 7, 8] {
        let alone = [0x1a, 0x02, field << 3 | 2, 0x00];
        let beside_pong = [0x1a, 0x04, field << 3 | 2, 0x00, 4 << 3 | 2, 0x00];
        for stage in [Stage::Name, Stage::Proof, Stage::Ready, Stage::Calls] {
            assert!(!is_accepted(stage, &alone), "{field}");
            assert!(!is_accepted(stage, &beside_pong), "{field}");
        }
    }
}

proptest::proptest! {
    #[test]
    fn no_bytes_make_the_decoder_panic(outer in 1u8..4, inner in 1u8..10, body in proptest::collection::vec(0u8.., 0..100)) {
        let length = u8::try_from(body.len()).unwrap();
        let header = [outer << 3 | 2, length + 2, inner << 3 | 2, length];
        Frame::decode(&[&header, &body[..]].concat());
        Frame::decode(&body);
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_calls_are_limited_until_their_response_or_timeout() {
    let (mut client, served) = Served::greeted().await;
    // All calls have the same tag, and each counts.
    let held = |count| vec![Frame::Call(call(b"hold")); count];
    for _ in 0..2 {
        client.send(&held(7)).await.unwrap();
        exchange(&mut client, call(b"eighth")).await;
        exchange(&mut client, call(b"eighth again")).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
    }
    client.send(&held(9)).await.unwrap();
    assert_eq!(served.end().await, "too many calls at once");
}

#[test]
fn the_frame_rate_is_limited() {
    let mut guard = guard(Stage::Name);
    let now = guard.refilled;
    for _ in 0..100 {
        guard.check(Frame::Pong(Vec::new()), 0, now).unwrap();
    }
    assert!(guard.check(Frame::Pong(Vec::new()), 0, now).is_err());
    guard.check(Frame::Pong(Vec::new()), 0, now + Duration::from_millis(50)).unwrap();
}

#[tokio::test(start_paused = true)]
async fn an_oversized_frame_ends_the_connection_before_it_is_read() {
    for (stage, length) in [(Stage::Name, 5_000), (Stage::Calls, (1 << 20) + 5_000)] {
        let (mut client, served) = Served::start(guard(stage)).await;
        client.write_u64(length).await.unwrap();
        assert_eq!(served.end().await, "a frame that is too long");
    }
}

#[tokio::test(start_paused = true)]
async fn a_silent_connection_times_out() {
    let (_client, served) = Served::start(guard(Stage::Name)).await;
    assert_eq!(served.end().await, "the greeting took too long");
}

#[tokio::test(start_paused = true)]
async fn a_slow_frame_ends_the_connection() {
    let (mut client, served) = Served::start(guard(Stage::Name)).await;
    client.write_u64(100).await.unwrap();
    assert_eq!(served.end().await, "a frame took too long");
}

#[tokio::test(start_paused = true)]
async fn only_calls_keep_a_connection_open() {
    let (mut client, served) = Served::greeted().await;
    tokio::time::sleep(Duration::from_secs(50)).await;
    exchange(&mut client, call(b"sealed")).await;
    let called = Instant::now();
    tokio::time::sleep(Duration::from_secs(50)).await;
    client.send(&[Frame::Ping(Vec::new())]).await.unwrap();
    assert_eq!(served.end().await, "nothing was asked for too long");
    assert_eq!(called.elapsed().as_secs(), 60);
}

#[tokio::test(start_paused = true)]
async fn unusable_calls_and_responses_end_the_connection() {
    for (call, end) in [
        (Call { name: "other".to_owned(), ..call(b"sealed") }, "a call that is no request"),
        (call(b"long"), "a frame that is too long to send"),
        (call(b"large"), "the other end does not read"),
    ] {
        let (mut client, served) = Served::greeted().await;
        client.send(&[Frame::Call(call)]).await.unwrap();
        assert_eq!(served.end().await, end);
    }
}

#[tokio::test(start_paused = true)]
async fn a_reply_does_not_disturb_a_partly_received_frame() {
    let (mut client, _served) = Served::start(guard(Stage::Calls)).await;
    let frame = Frame::Call(call(b"sealed")).encode();
    let frame = [&(frame.len() as u64).to_be_bytes(), &frame[..]].concat();
    for split in 1..frame.len() {
        let (first, rest) = frame.split_at(split);
        for part in [&[&frame, first].concat(), rest] {
            client.write_all(part).await.unwrap();
            let mut frames = FrameStream::new(&mut client, Duration::from_secs(10));
            assert!(matches!(frames.receive(100).await, Ok(Frame::Reply(_))), "{split}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_session_ends_with_its_actor() {
    let (client, mut served) = Served::start(guard(Stage::Name)).await;
    let mut session = Session::open(client, Duration::from_secs(1)).await.unwrap();
    assert!(!session.has_ended().await);
    session.call(b"stop".to_vec()).await.unwrap();
    served.0.join_next().await.unwrap().unwrap().unwrap();
    assert!(session.has_ended().await);
}

/// Plays the end `old` of a recorded connection, and compares the frames of the other end. Each
/// line has a sender and a frame. Returns the last recorded response.
async fn replay(recording: &str, old: &str, mut stream: DuplexStream) -> Vec<u8> {
    let mut response = Vec::new();
    for line in recording.lines() {
        let (sender, frame) = line.split_once(' ').unwrap();
        let mut frame = hex::decode(frame).unwrap();
        if let Some(Frame::Reply(mut reply)) = Frame::decode(&frame) {
            assert_eq!(Frame::Reply(reply.clone()).encode(), frame);
            response.clone_from(&reply.sealed);
            if sender != old {
                // The probe stands in for the actor that signed the recorded response.
                reply.sealed = FROM.into();
                frame = Frame::Reply(reply).encode();
            }
        }
        if sender == old {
            stream.write_u64(frame.len() as u64).await.unwrap();
            stream.write_all(&frame).await.unwrap();
        } else {
            let mut received = vec![0; stream.read_u64().await.unwrap().try_into().unwrap()];
            stream.read_exact(&mut received).await.unwrap();
            assert_eq!(received, frame, "{line}");
        }
    }
    response
}

#[tokio::test(start_paused = true)]
async fn a_client_of_an_older_release_is_served() {
    let (client, _served) = Served::start(guard(Stage::Name)).await;
    replay(include_str!("../tests/recorded/client-39e9d03b.txt"), "client", client).await;
}

#[tokio::test(start_paused = true)]
async fn a_node_of_an_older_release_is_called() {
    let (client, node) = tokio::io::duplex(4 << 10);
    let replayed = replay(include_str!("../tests/recorded/node-39e9d03b.txt"), "node", node);
    let called = async {
        let mut session = Session::open(client, Duration::from_secs(30)).await.unwrap();
        session.call(b"sealed".to_vec()).await.unwrap()
    };
    let (recorded, received) = tokio::join!(replayed, called);
    assert_eq!(received, recorded);
}
