//! New connections. Each reads the credentials from their files, so a rotation needs no restart.

use std::net::{IpAddr, SocketAddr};
use std::time::{Duration, Instant};

use redis::aio::MultiplexedConnection;
use redis::io::AsyncDNSResolver;
use redis::io::tcp::TcpSettings;
use redis::{
    AsyncConnectionConfig, ClientTlsConfig, Cmd, ConnectionAddr, ConnectionInfo, FromRedisValue,
    InfoDict, IntoConnectionInfo, RedisConnectionInfo, RedisError, RedisFuture, RedisResult,
    TlsCertificates, Value,
};
use verdict_config::settings::WindowsSettings;
use verdict_config::{Code, Fault};
use verdict_outbound::{Authorities, ClientCertificate, read_file, read_secret};

/// The time after which a server counts as away. Decisions have their own deadline.
const TIMEOUT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Mode {
    Standalone,
    Cluster,
    Sentinel,
}

/// A connection to one server.
pub(super) struct Link {
    pub address: ConnectionInfo,
    pub mode: Mode,
    /// The name of the server's process, unless the server hides it.
    pub run: Option<String>,
    pub opened: Instant,
    connection: MultiplexedConnection,
}

impl Link {
    pub async fn query<T: FromRedisValue>(&self, command: &Cmd) -> RedisResult<T> {
        Ok(redis::from_redis_value(self.request(command).await?)?)
    }

    pub async fn request(&self, command: &Cmd) -> RedisResult<Value> {
        command.query_async(&mut self.connection.clone()).await
    }

    /// Returns the address of a server that this one names, with the same user and scheme.
    pub fn neighbour(&self, host: &str, port: u16) -> ConnectionInfo {
        let mut address = self.address.addr().clone();
        if let ConnectionAddr::Tcp(own_host, own_port)
        | ConnectionAddr::TcpTls { host: own_host, port: own_port, .. } = &mut address
        {
            *own_port = port;
            if !matches!(host, "" | "?" | "0.0.0.0" | "::") {
                host.trim_matches(['[', ']']).clone_into(own_host);
            }
        }
        self.address.clone().set_addr(address)
    }
}

/// Reads the addresses of the settings. An address may hold a password, so no error repeats it.
pub(super) fn read_addresses(settings: &WindowsSettings) -> Result<Vec<ConnectionInfo>, Fault> {
    let invalid = |message: &str| Fault::new(Code::SettingsInvalid, "windows.valkey", message);

    let mut addresses = Vec::new();
    for url in &settings.valkey {
        let address = read_secret("windows.valkey", url)?.into_connection_info();
        let address = address
            .map_err(|_| invalid("write redis://HOST:PORT, or rediss://HOST:PORT for TLS"))?;

        let is_plain = !matches!(address.addr(), ConnectionAddr::TcpTls { .. });
        if is_plain && settings.valkey_ca_file.is_some() {
            return Err(invalid("windows.valkey_ca_file is set, so write rediss:// for TLS"));
        }
        if is_plain && settings.valkey_cert_file.is_some() {
            return Err(invalid("windows.valkey_cert_file is set, so write rediss:// for TLS"));
        }
        addresses.push(address.set_tcp_settings(TcpSettings::default().set_nodelay(true)));
    }
    Ok(addresses)
}

/// The resolver that gives one IP address for any name, so that TLS verifies that name at that address.
struct FixedAddress(IpAddr);

impl AsyncDNSResolver for FixedAddress {
    fn resolve<'a, 'b: 'a>(
        &'a self,
        _host: &'b str,
        port: u16,
    ) -> RedisFuture<'a, Box<dyn Iterator<Item = SocketAddr> + Send + 'a>> {
        let addresses: Box<dyn Iterator<Item = SocketAddr> + Send + 'a> =
            Box::new(std::iter::once(SocketAddr::new(self.0, port)));
        Box::pin(std::future::ready(Ok(addresses)))
    }
}

/// Returns the host of an address with TLS.
fn tls_host(address: &ConnectionInfo) -> Option<&str> {
    match address.addr() {
        ConnectionAddr::TcpTls { host, .. } => Some(host),
        _ => None,
    }
}

fn is_wrong_name(error: &RedisError) -> bool {
    // The library keeps only the text of an error of TLS.
    error.to_string().contains("not valid for name")
}

pub(super) struct Credentials {
    password: Option<String>,
    sentinel_password: Option<String>,
    certificates: Option<TlsCertificates>,
    /// The host names that the settings give with TLS.
    host_names: Vec<String>,
}

impl Credentials {
    pub fn read(settings: &WindowsSettings) -> Result<Self, Fault> {
        let ca_file = settings.valkey_ca_file.as_deref();
        Authorities::read("windows.valkey_ca_file", ca_file)?;
        let roots = ca_file.map(|file| read_file("windows.valkey_ca_file", file)).transpose()?;

        let own = ClientCertificate::read(
            "windows.valkey_cert_file",
            settings.valkey_cert_file.as_deref(),
            settings.valkey_key_file.as_deref(),
        )?;
        let client_tls = own.map(|own| ClientTlsConfig {
            client_cert: own.chain_pem.into_bytes(),
            client_key: own.key_pem.into_bytes(),
        });
        let has_files = roots.is_some() || client_tls.is_some();
        let certificates = TlsCertificates { client_tls, root_cert: roots.map(String::into_bytes) };

        let listed = read_addresses(settings)?;
        let hosts = listed.iter().filter_map(tls_host);
        let host_names = hosts.filter(|host| host.parse::<IpAddr>().is_err()).map(str::to_owned);

        let password = settings.valkey_password.as_ref();
        let sentinel_password = settings.valkey_sentinel_password.as_ref();
        Ok(Self {
            password: password
                .map(|secret| read_secret("windows.valkey_password", secret))
                .transpose()?,
            sentinel_password: sentinel_password
                .map(|secret| read_secret("windows.valkey_sentinel_password", secret))
                .transpose()?,
            certificates: has_files.then_some(certificates),
            host_names: host_names.collect(),
        })
    }

    /// Connects to a server. Managed clusters name their shards by IP address, and have a certificate
    /// only for their host name. So such a server may show a certificate for a name of the settings.
    pub async fn connect(&self, address: &ConnectionInfo) -> RedisResult<Link> {
        let mut result = self.log_in(address, None).await;

        let is_ip = tls_host(address).is_some_and(|host| host.parse::<IpAddr>().is_ok());
        for name in &self.host_names {
            if is_ip && result.as_ref().is_err_and(is_wrong_name) {
                result = self.log_in(address, Some(name)).await;
            }
        }
        result
    }

    /// `name` replaces the IP address in the verification of the certificate.
    async fn log_in(&self, address: &ConnectionInfo, name: Option<&str>) -> RedisResult<Link> {
        let mut login = address.redis_settings().clone();
        if let Some(password) = &self.password {
            login = login.set_password(password);
        }
        let refusal = match self.open(address, name, login).await {
            Err(error) if !error.is_io_error() => error,
            result => return result,
        };

        // A Sentinel often has another password than its servers, or none.
        let mut login = RedisConnectionInfo::default();
        if let Some(password) = &self.sentinel_password {
            login = login.set_password(password);
        }
        let link = self.open(address, name, login).await.ok();
        link.filter(|link| link.mode == Mode::Sentinel).ok_or(refusal)
    }

    async fn open(
        &self,
        address: &ConnectionInfo,
        name: Option<&str>,
        login: RedisConnectionInfo,
    ) -> RedisResult<Link> {
        let mut config = AsyncConnectionConfig::new()
            .set_connection_timeout(Some(TIMEOUT))
            .set_response_timeout(Some(TIMEOUT))
            .set_pipeline_buffer_size(1_024);
        let mut server = address.addr().clone();
        if let Some(name) = name
            && let ConnectionAddr::TcpTls { host, .. } = &mut server
            && let Ok(ip) = host.parse()
        {
            config = config.set_dns_resolver(FixedAddress(ip));
            name.clone_into(host);
        }

        // `CLIENT SETINFO` would need one more permission.
        let login = login.set_skip_set_lib_name();
        let target = address.clone().set_addr(server).set_redis_settings(login);
        let client = match self.certificates.clone() {
            Some(certificates) => redis::Client::build_with_tls(target, certificates)?,
            None => redis::Client::open(target)?,
        };
        let connection = client.get_multiplexed_async_connection_with_config(&config).await?;
        let mut link = Link {
            address: address.clone(),
            mode: Mode::Standalone,
            run: None,
            opened: Instant::now(),
            connection,
        };

        let info: InfoDict = link.query(&redis::cmd("INFO")).await?;
        link.run = info.get("run_id");
        if info.get::<u64>("sentinel_masters").is_some() {
            link.mode = Mode::Sentinel;
        } else if info.get::<u64>("cluster_enabled") == Some(1) {
            link.mode = Mode::Cluster;
        }
        Ok(link)
    }
}
