//! The connection to one server or to a cluster, and the check that no server evicts.

use std::sync::LazyLock;
use std::time::Duration;

use redis::aio::MultiplexedConnection;
use redis::cluster::ClusterClient;
use redis::cluster_async::ClusterConnection;
use redis::io::tcp::TcpSettings;
use redis::{
    AsyncConnectionConfig, Cmd, ConnectionAddr, ConnectionInfo, FromRedisValue, InfoDict,
    IntoConnectionInfo, RedisResult, TlsCertificates, Value,
};
use verdict_config::settings::WindowsSettings;
use verdict_config::{Code, Fault};
use verdict_outbound::{Authorities, read_file, read_secret};
use verdict_windows::valkey::LANES;

/// The time after which a server counts as away. Decisions have their own deadline.
const TIMEOUT: Duration = Duration::from_secs(1);
/// The first version of Redis whose scripts declare that they write. Valkey reports 7.2.
const VERSION_MIN: u32 = 7;

pub(super) struct Script {
    text: &'static str,
    hash: String,
}

impl Script {
    fn new(text: &'static str) -> Self {
        Self { text, hash: redis::Script::new(text).get_hash().to_owned() }
    }
}

pub(super) static READ: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("read.lua")));
pub(super) static SEND: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("send.lua")));
pub(super) static FOLD: LazyLock<Script> = LazyLock::new(|| Script::new(include_str!("fold.lua")));
pub(super) static CLAIM: LazyLock<Script> =
    LazyLock::new(|| Script::new(include_str!("claim.lua")));
pub(super) static SENDERS: LazyLock<Script> =
    LazyLock::new(|| Script::new(include_str!("senders.lua")));

/// The servers of the settings.
pub(super) struct Servers {
    addresses: Vec<ConnectionInfo>,
    authorities: Option<TlsCertificates>,
}

fn tcp() -> TcpSettings {
    TcpSettings::default().set_nodelay(true)
}

impl Servers {
    /// Reads the settings and their files. An address may hold a password, so no fault repeats it.
    pub fn read(settings: &WindowsSettings) -> Result<Self, Fault> {
        let invalid = |message: &str| Fault::new(Code::SettingsInvalid, "windows.valkey", message);
        let ca_file = settings.valkey_ca_file.as_deref();
        Authorities::read("windows.valkey_ca_file", ca_file)?;
        let pem = ca_file.map(|file| read_file("windows.valkey_ca_file", file)).transpose()?;
        let authorities =
            pem.map(|pem| TlsCertificates { client_tls: None, root_cert: Some(pem.into_bytes()) });
        let mut addresses = Vec::new();
        for url in &settings.valkey {
            let address = read_secret("windows.valkey", url)?.into_connection_info();
            let address = address
                .map_err(|_| invalid("write redis://HOST:PORT, or rediss://HOST:PORT for TLS"))?;
            if authorities.is_some() && !matches!(address.addr(), ConnectionAddr::TcpTls { .. }) {
                return Err(invalid("windows.valkey_ca_file is set, so write rediss:// for TLS"));
            }
            let mut login = address.redis_settings().clone();
            if let Some(password) = &settings.valkey_password {
                login = login.set_password(read_secret("windows.valkey_password", password)?);
            }
            addresses.push(address.set_redis_settings(login).set_tcp_settings(tcp()));
        }
        Ok(Self { addresses, authorities })
    }

    /// Connects to the cluster of the addresses, or else to the first primary among them.
    pub async fn connect(&self, window_key: [u8; 32]) -> Result<Client, String> {
        let mut causes = Vec::new();
        for address in &self.addresses {
            match self.open(address).await {
                Ok(Some(connection)) => return Ok(Client::new(connection, window_key)),
                Ok(None) => causes.push(format!("{} is a replica", address.addr())),
                Err(error) => causes.push(format!("{}: {error}", address.addr())),
            }
        }
        Err(causes.join("; "))
    }

    async fn open(&self, address: &ConnectionInfo) -> RedisResult<Option<Connection>> {
        let client = match self.authorities.clone() {
            Some(authorities) => redis::Client::build_with_tls(address.clone(), authorities)?,
            None => redis::Client::open(address.clone())?,
        };
        let config = AsyncConnectionConfig::new()
            .set_response_timeout(Some(TIMEOUT))
            .set_pipeline_buffer_size(1_024);
        let mut single = client.get_multiplexed_async_connection_with_config(&config).await?;
        let info: InfoDict = redis::cmd("INFO").query_async(&mut single).await?;
        if info.get("cluster_enabled") != Some(1) {
            let is_primary = info.get::<String>("role").is_some_and(|role| role == "master");
            return Ok(is_primary.then_some(Connection::Single(single)));
        }
        let mut cluster = ClusterClient::builder([address.clone()])
            .tcp_settings(tcp())
            .connection_timeout(TIMEOUT)
            .response_timeout(TIMEOUT)
            .retries(2)
            .min_retry_wait(1)
            .max_retry_wait(10);
        if let Some(authorities) = self.authorities.clone() {
            cluster = cluster.certs(authorities);
        }
        Ok(Some(Connection::Cluster(cluster.build()?.get_async_connection().await?)))
    }
}

enum Connection {
    Single(MultiplexedConnection),
    Cluster(ClusterConnection),
}

/// What the server of a lane reports.
#[derive(Debug, Clone)]
pub(super) struct ServerState {
    /// The name of its process.
    pub run: String,
    pub used_bytes: u64,
    /// Its `maxmemory`, or else the memory of its machine.
    pub bytes_max: u64,
    pub evicted_keys: u64,
    /// The reason why no node may use it.
    pub refusal: Option<String>,
}

pub(super) struct Client {
    connection: Connection,
    pub window_key: [u8; 32],
    /// The prefix of each lane, and the key of its cursors.
    keys: Vec<[String; 2]>,
}

impl Client {
    fn new(connection: Connection, window_key: [u8; 32]) -> Self {
        let cluster = verdict_journal::content_hash(&[b"valkey", &window_key[..]].concat()) as u64;
        // Two octal digits spread the lanes evenly over the slots of a cluster.
        let keys =
            |lane| [format!("vd{{{lane:02o}}}"), format!("vd{{{lane:02o}}}:{cluster:016x}:c")];
        Self { connection, window_key, keys: (0..LANES).map(keys).collect() }
    }

    async fn query<T: FromRedisValue>(&self, command: &Cmd) -> RedisResult<T> {
        match &self.connection {
            Connection::Single(single) => command.query_async(&mut single.clone()).await,
            Connection::Cluster(cluster) => command.query_async(&mut cluster.clone()).await,
        }
    }

    /// Runs a script in a lane. The prefix is a key that never exists, so a cluster refuses the whole
    /// script while the lane's slot moves.
    pub async fn run<T: FromRedisValue>(
        &self,
        script: &Script,
        lane: usize,
        add_arguments: impl Fn(&mut Cmd),
    ) -> RedisResult<T> {
        let build = |verb: &str, name: &str| {
            let mut command = Cmd::with_capacity(12, 256);
            command.arg(verb).arg(name).arg("2").arg(&self.keys[lane][..]);
            add_arguments(&mut command);
            command
        };
        match self.query(&build("EVALSHA", &script.hash)).await {
            // Loading it on all servers would fail while one is away.
            Err(error) if error.code() == Some("NOSCRIPT") => {
                Box::pin(self.query(&build("EVAL", script.text))).await
            }
            result => result,
        }
    }

    /// Asks the server that has a lane now.
    pub async fn server_state(&self, lane: usize) -> RedisResult<ServerState> {
        let mut command = redis::cmd("INFO");
        let text = match &self.connection {
            Connection::Single(_) => self.query::<Value>(&command).await?,
            Connection::Cluster(_) => {
                command = redis::cmd("EVAL");
                self.query(command.arg("return redis.call('INFO')").arg(1).arg(&self.keys[lane][0]))
                    .await?
            }
        };
        let info: InfoDict = redis::from_redis_value(text)?;
        let text = |name| info.get::<String>(name).unwrap_or_default();
        let number = |name| info.get::<u64>(name).unwrap_or(0);
        let major = text("redis_version").split('.').next().and_then(|it| it.parse().ok());
        let refusal = match text("maxmemory_policy").as_str() {
            _ if major < Some(VERSION_MIN) => {
                Some(format!("the server is older than Redis {VERSION_MIN}: upgrade it"))
            }
            "noeviction" => None,
            policy => Some(format!(
                "the server may evict keys: change its maxmemory-policy from {policy} to noeviction"
            )),
        };
        Ok(ServerState {
            run: text("run_id"),
            used_bytes: number("used_memory"),
            bytes_max: Some(number("maxmemory"))
                .filter(|it| *it > 0)
                .unwrap_or_else(|| number("total_system_memory")),
            evicted_keys: number("evicted_keys"),
            refusal,
        })
    }
}
