//! Tests that a fault affects its own direction and no other.

use super::*;

/// Starts an echo server as node 2, with links between two nodes.
async fn echo() -> (Links, SocketAddr) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let mut links = Links::open(2, 1).await.unwrap();
    links._tasks.spawn(async move {
        let mut streams = JoinSet::new();
        while let Ok((mut stream, _)) = listener.accept().await {
            streams.spawn(async move {
                let (mut read, mut write) = stream.split();
                let _ = tokio::io::copy(&mut read, &mut write).await;
            });
        }
    });
    links.set_target(2, address);
    let route = links.routes(1)[&2];
    (links, route)
}

async fn echo_back(stream: &mut TcpStream, text: &[u8]) -> std::io::Result<Vec<u8>> {
    stream.write_all(text).await?;
    let mut heard = vec![0; text.len()];
    stream.read_exact(&mut heard).await?;
    Ok(heard)
}

async fn receives_nothing(stream: &mut TcpStream) -> bool {
    let hearing = stream.read_u8();
    tokio::time::timeout(Duration::from_millis(150), hearing).await.is_err()
}

#[tokio::test]
async fn bytes_on_a_cut_link_arrive_after_the_repair() {
    for direction in [(1, 2), (2, 1)] {
        let (links, route) = echo().await;
        let mut stream = TcpStream::connect(route).await.unwrap();
        assert_eq!(echo_back(&mut stream, b"one").await.unwrap(), b"one");
        links.set(direction, Mode::Cut);
        stream.write_all(b"two").await.unwrap();
        assert!(receives_nothing(&mut stream).await, "{direction:?}");
        // A new connection gets no response either.
        let mut other = TcpStream::connect(route).await.unwrap();
        other.write_all(b"x").await.unwrap();
        assert!(receives_nothing(&mut other).await);
        links.heal();
        let mut heard = [0; 3];
        stream.read_exact(&mut heard).await.unwrap();
        assert_eq!(&heard, b"two");
        assert_eq!(other.read_u8().await.unwrap(), b'x');
    }
}

#[tokio::test]
async fn connections_are_reset_and_made_anew() {
    let (links, route) = echo().await;
    let mut stream = TcpStream::connect(route).await.unwrap();
    assert_eq!(echo_back(&mut stream, b"one").await.unwrap(), b"one");
    links.set((1, 2), Mode::Reset);
    assert!(stream.read_u8().await.is_err());
    links.heal();
    let mut stream = TcpStream::connect(route).await.unwrap();
    assert_eq!(echo_back(&mut stream, b"two").await.unwrap(), b"two");
}

#[tokio::test]
async fn bytes_are_late_and_in_order() {
    let (links, route) = echo().await;
    links.set((1, 2), Mode::Delay { ms: 40, jitter_ms: 20 });
    let mut stream = TcpStream::connect(route).await.unwrap();
    let begun = Instant::now();
    for text in [b"first", b"other", b"third"] {
        assert_eq!(echo_back(&mut stream, text).await.unwrap(), text);
    }
    assert!(begun.elapsed() >= Duration::from_millis(60), "{:?}", begun.elapsed());
}

#[tokio::test]
async fn bytes_are_changed_and_counted() {
    let (links, route) = echo().await;
    links.set((1, 2), Mode::Corrupt { permille: 1_000 });
    let mut stream = TcpStream::connect(route).await.unwrap();
    let heard = echo_back(&mut stream, &[0; 64]).await.unwrap();
    assert_eq!(heard.iter().map(|byte| byte.count_ones()).sum::<u32>(), 1);
    assert_eq!(links.corrupted(), 1);
}

#[tokio::test]
async fn corruption_affects_open_connections_only() {
    let (links, route) = echo().await;
    let mut old = TcpStream::connect(route).await.unwrap();
    assert_eq!(echo_back(&mut old, b"one").await.unwrap(), b"one");
    assert_eq!(links.corrupt((1, 2), Corruption::Swallow), 1);
    old.write_all(b"two").await.unwrap();
    assert!(receives_nothing(&mut old).await);
    links.heal();
    let mut new = TcpStream::connect(route).await.unwrap();
    assert_eq!(echo_back(&mut new, b"three").await.unwrap(), b"three");
    assert!(receives_nothing(&mut old).await);
}

#[tokio::test]
async fn a_distance_outlasts_a_repair_and_keeps_the_order_up_to_the_last_byte() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let links = Links::open(2, 1).await.unwrap();
    links.set_target(2, listener.local_addr().unwrap());
    links.set_distance((1, 2), Distance { ms: 30, jitter_ms: 20, held_permille: 300, held_ms: 40 });
    links.heal();
    let begun = Instant::now();
    let mut stream = TcpStream::connect(links.routes(1)[&2]).await.unwrap();
    let sent: Vec<u8> = (0..200_000_u32).map(|index| (index % 251) as u8).collect();
    let sending = async {
        stream.write_all(&sent).await.unwrap();
        drop(stream);
    };
    let mut received = Vec::new();
    let receiving = async { listener.accept().await.unwrap().0.read_to_end(&mut received).await };
    tokio::join!(sending, receiving).1.unwrap();
    assert!(received == sent, "{} of {} bytes", received.len(), sent.len());
    assert_eq!(links.carried(), 200_000);
    assert!(begun.elapsed() >= Duration::from_millis(70), "{:?}", begun.elapsed());
}
