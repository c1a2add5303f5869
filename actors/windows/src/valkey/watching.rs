//! The loop that finds the primaries, checks them, and brings their lanes up.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::future::join_all;
use redis::InfoDict;
use verdict_supervision::{clock, spawn};
use verdict_windows::valkey::LANES;

use super::Valkey;
use super::client::Client;
use super::connecting::Link;
use super::discovery::Discovery;
use super::server_state::ServerState;

/// The interval between two checks of a server, and between two searches for the primary.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// The time after which a server that has no lane is forgotten.
const SERVER_RETENTION: Duration = Duration::from_secs(60);

impl Valkey {
    pub(super) async fn watch_servers(&self) {
        loop {
            match self.journal.window_key() {
                Some(window_key) => self.watch_with_key(window_key).await,
                None => tokio::time::sleep(CHECK_INTERVAL / 10).await,
            }
        }
    }

    /// Runs until the node gets another window key, or another generation begins.
    async fn watch_with_key(&self, window_key: [u8; 32]) {
        for lane in &self.lanes {
            lane.is_up.store(false, Ordering::Release);
        }
        let generation = self.backfill.generation.load_full();
        let client = Arc::new(Client::new(self.settings().clone(), window_key, generation));
        self.client.store(Some(Arc::clone(&client)));
        let mut discovery = Discovery::new(Arc::clone(&client));

        let mut turn = 0;
        while self.journal.window_key() == Some(window_key) && self.is_current(&client) {
            let was_down = self.failure().is_some();
            let down: Vec<usize> = (0..LANES).filter(|lane| !self.is_up(*lane)).collect();

            // Lanes that work keep their primary, also while no Sentinel responds.
            if (!down.is_empty() || discovery.must_poll())
                && let Err(cause) = discovery.search(&down).await
            {
                self.fail(&down, cause);
            }
            self.record_sentinels(discovery.sentinel_failure.as_deref());

            turn = (turn + 1) % LANES;
            let links = links_of(&client, &[&down[..], &[turn][..]].concat());
            join_all(links.iter().map(|link| self.check(&client, link))).await;

            if was_down && self.lanes_down() == 0 {
                tracing::info!("Valkey is in use again");
            }
            metrics::gauge!("verdict_valkey_lanes_down").set(self.lanes_down() as f64);

            self.end_stale(&client).await;
            if self.is_current(&client) {
                tokio::time::sleep(CHECK_INTERVAL).await;
            }
        }
    }

    fn record_sentinels(&self, failure: Option<&str>) {
        let mut known = self.sentinel_failure.lock();
        match (known.is_some(), failure) {
            (false, Some(cause)) => tracing::warn!(cause, "no Sentinel names Valkey's primary"),
            (true, None) => tracing::info!("a Sentinel names Valkey's primary again"),
            _ => {}
        }
        *known = failure.map(str::to_owned);
    }

    /// Returns a warning while all Sentinels refuse this node or are away.
    pub fn describe_sentinels(&self) -> Option<String> {
        let cause = self.sentinel_failure.lock().clone()?;
        Some(format!(
            "no Sentinel names Valkey's primary, so this node finds none after a failover or a \
             restart: {cause}"
        ))
    }

    /// Checks a server, and reads the cursors of its lanes that have no recent view.
    async fn check(&self, client: &Client, link: &Arc<Link>) {
        let mut lanes = client.lanes_of(link);
        let address = link.address.addr();
        let state = match link.query::<InfoDict>(&redis::cmd("INFO")).await {
            Ok(info) => ServerState::read(&info, self.settings().valkey_assume_noeviction),
            Err(error) => return self.fail(&lanes, format!("{address}: {error}")),
        };

        let name = format!("{address} {}", state.run);
        let before = self.servers.lock().insert(name, (Instant::now(), state.clone()));
        self.servers.lock().retain(|_, (at, _)| at.elapsed() < SERVER_RETENTION);

        // No cursor shows an eviction.
        if before.is_some_and(|(_, earlier)| earlier.evicted_keys < state.evicted_keys) {
            let backfill = Arc::clone(&self.backfill);
            let mark = move || backfill.record_valkey_loss(|_| Some(clock::now()));
            let _ = spawn::blocking("valkey", mark).await;
        }
        if let Some(refusal) = state.refusal {
            return self.fail(&lanes, format!("{address}: {refusal}"));
        }

        let stalest = lanes.iter().copied().min_by_key(|lane| self.lanes[*lane].view.load().asked);
        lanes.retain(|lane| Some(*lane) == stalest || !self.is_up(*lane));
        join_all(lanes.into_iter().map(|lane| self.bring_up(client, lane))).await;
    }

    async fn bring_up(&self, client: &Client, lane: usize) {
        let _turn = self.lanes[lane].turn.lock().await;
        if self.send(client, lane, None).await {
            self.lanes[lane].is_up.store(true, Ordering::Release);
        }
    }
}

/// Returns the connections of some lanes, each once.
fn links_of(client: &Client, lanes: &[usize]) -> Vec<Arc<Link>> {
    let mut links: Vec<_> = lanes.iter().filter_map(|lane| client.route(*lane)).collect();
    links.sort_unstable_by_key(Arc::as_ptr);
    links.dedup_by(|one, other| Arc::ptr_eq(one, other));
    links
}
