//! The connections to the servers, and the server of each lane.
//!
//! The cluster client of the `redis` crate holds back all requests while it asks a hung server for the
//! slots. Here a request waits only for the server of its own lane.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use parking_lot::Mutex;
use redis::{Cmd, ConnectionInfo, ErrorKind, FromRedisValue, RedisError, RedisResult, Value};
use verdict_config::settings::WindowsSettings;
use verdict_windows::valkey::{Generation, LANES};

use super::connecting::{Credentials, Link};
use super::scripts::KeyNames;

pub(super) struct Client {
    pub generation: Arc<Generation>,
    pub names: KeyNames,
    pub earlier_names: Vec<KeyNames>,
    pub settings: WindowsSettings,
    /// The open connections, one for each address.
    links: Mutex<Vec<Arc<Link>>>,
    routes: Vec<ArcSwapOption<Link>>,
}

impl Client {
    pub fn new(
        settings: WindowsSettings,
        window_key: [u8; 32],
        generation: Arc<Generation>,
    ) -> Self {
        Self {
            names: KeyNames::new(window_key, generation.id),
            earlier_names: generation
                .earlier
                .iter()
                .map(|old| KeyNames::new(window_key, old.id))
                .collect(),
            generation,
            settings,
            links: Mutex::default(),
            routes: (0..LANES).map(|_| ArcSwapOption::empty()).collect(),
        }
    }

    pub fn route(&self, lane: usize) -> Option<Arc<Link>> {
        self.routes[lane].load_full()
    }

    pub fn set_route(&self, lane: usize, link: Option<Arc<Link>>) {
        self.routes[lane].store(link);
    }

    /// Returns the lanes that use a connection.
    pub fn lanes_of(&self, link: &Arc<Link>) -> Vec<usize> {
        let uses_link = |lane: &usize| self.route(*lane).is_some_and(|own| Arc::ptr_eq(&own, link));
        (0..LANES).filter(uses_link).collect()
    }

    fn open_link(&self, address: &ConnectionInfo) -> Option<Arc<Link>> {
        self.links.lock().iter().find(|link| link.address.addr() == address.addr()).cloned()
    }

    /// Returns the connection to an address, and opens it if there is none.
    pub async fn link(&self, address: &ConnectionInfo) -> Result<Arc<Link>, String> {
        if let Some(link) = self.open_link(address) {
            return Ok(link);
        }

        let credentials = Credentials::read(&self.settings).map_err(|fault| fault.to_string())?;
        let link = Box::pin(credentials.connect(address)).await;
        let link = Arc::new(link.map_err(|error| format!("{}: {error}", address.addr()))?);

        self.links.lock().push(Arc::clone(&link));
        Ok(link)
    }

    /// Keeps only some connections. The others close as soon as no lane uses them.
    pub fn retain_links(&self, keeps: impl Fn(&Arc<Link>) -> bool) {
        self.links.lock().retain(keeps);
    }

    /// Sends a command to the server of a lane.
    pub async fn query<T: FromRedisValue>(&self, lane: usize, command: &Cmd) -> RedisResult<T> {
        Ok(redis::from_redis_value(self.request(lane, command).await?)?)
    }

    async fn request(&self, lane: usize, command: &Cmd) -> RedisResult<Value> {
        let Some(link) = self.route(lane) else {
            return Err((ErrorKind::Io, "no primary is known").into());
        };
        let error = match link.request(command).await {
            Err(error) if error.code() == Some("MOVED") => error,
            result => return result,
        };

        // Following at once lets a planned failover of a cluster pass without a mark.
        let successor = self.successor(&link, &error).ok_or(error)?;
        let response = Box::pin(successor.request(command)).await;
        self.set_route(lane, Some(successor));
        response
    }

    fn successor(&self, link: &Link, moved: &RedisError) -> Option<Arc<Link>> {
        let (address, _slot) = moved.redirect_node()?;
        let (host, port) = address.rsplit_once(':')?;
        self.open_link(&link.neighbour(host, port.parse().ok()?))
    }
}
