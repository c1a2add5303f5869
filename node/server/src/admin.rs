//! Handler of admin requests on this node.
//!
//! Each admin request becomes a call of the HTTP interface in the name of its operator. It uses the
//! handlers, checks and errors of `crate::http`.

mod service;

use std::sync::Arc;

use tokio::net::TcpListener;
use verdict_actors::Handle;
use verdict_admin::{
    AdminActorOptions, AdminIdentity, AdminServer, AdminServerOptions, NodeIdentity,
    SharedAdminIdentity, TlsError,
};
use verdict_cluster::Cluster;
use verdict_cluster::keys::is_enrolled;
use verdict_config::settings::Settings;
use verdict_consensus::Log;
use verdict_supervision::supervisor::{ChildSpec, RestartPolicy, TreeEntry};

use crate::http::Gateway;
use crate::listener::ServerError;
use crate::rejections::RecentRejections;
use service::NodeAdmin;

/// Binds the port for operators. Returns `None` if it is turned off, or if the default address is
/// in use.
///
/// # Errors
/// The node cannot listen on the address in the settings.
pub async fn bind(
    settings: &Settings,
    http: std::net::SocketAddr,
) -> Result<Option<TcpListener>, ServerError> {
    if !settings.admin.is_on() {
        return Ok(None);
    }
    let address = settings.admin.address(&settings.cluster, http);
    let address = address.ok_or_else(|| ServerError::Admin("admin.address".to_owned()))?;
    match TcpListener::bind(address).await {
        Ok(listener) => Ok(Some(listener)),
        Err(error) if settings.admin.address.is_empty() => {
            let reason = crate::listen_error::listen(address, "admin.address", &error);
            tracing::warn!(
                %address,
                reason,
                "operators cannot connect to the admin port: name another admin.address"
            );
            Ok(None)
        }
        Err(source) => {
            let setting = "admin.address";
            Err(ServerError::Bind { address, setting, source })
        }
    }
}

/// Parts of the node that serve the requests of operators.
pub struct AdminParts<'a> {
    /// The node's supervision tree.
    pub runtime: &'a Handle,
    /// The node's cluster.
    pub cluster: &'a Cluster,
    /// Handler of the requests.
    pub gateway: &'a Arc<Gateway>,
    /// Store of rejected requests.
    pub rejections: &'a Arc<RecentRejections>,
}

/// Starts the admin server as actors in the node's supervision tree.
///
/// # Errors
/// The node's certificate cannot be used, or the actors do not start.
pub async fn start(
    parts: AdminParts<'_>,
    listener: TcpListener,
) -> Result<AdminServer, ServerError> {
    let AdminParts { runtime, cluster, gateway, rejections } = parts;
    let unusable = |error: &dyn std::fmt::Display| ServerError::Admin(error.to_string());
    let identity = SharedAdminIdentity::from(identity(cluster).map_err(|error| unusable(&error))?);
    let (following, followed) = (cluster.clone(), identity.clone());
    let following = ChildSpec::background("identity", move || {
        follow_identity(following.clone(), followed.clone())
    });
    let node_identity =
        NodeIdentity { cluster_id: cluster.cluster_id(), node_id: cluster.node_id() };
    let service = NodeAdmin::new(Arc::clone(gateway), Arc::clone(rejections), cluster.clone());
    let actor = AdminActorOptions { node: node_identity, identity, service: Arc::new(service) };
    let server = AdminServer::new(listener, actor, AdminServerOptions::default());
    let server = server.map_err(|error| unusable(&error))?;
    runtime
        .supervise(supervision_branch(&server, following))
        .await
        .map_err(|error| unusable(&error))?;
    Ok(server)
}

/// Describes the server's actors, and the child that follows the node's identity, as a branch of the node's supervision tree.
fn supervision_branch(server: &AdminServer, following: ChildSpec) -> ChildSpec {
    let service = RestartPolicy::service();
    let entry = |name: &str, load: fn(&AdminServer) -> (u64, u64)| {
        let server = server.clone();
        TreeEntry::with_gauge(name, "service", Some(Arc::new(move || load(&server))))
    };
    let (actor, accepting) = (server.clone(), server.clone());
    let children = vec![
        following,
        // The connections are tasks of the server. This child only shows their number in the tree.
        ChildSpec::task(entry("sessions", AdminServer::connections), service, |stop| async move {
            stop.cancelled().await;
            Ok(())
        }),
        ChildSpec::new(entry("actor", AdminServer::requests), service, move || (actor.actor(), ())),
        ChildSpec::task(entry("listener", AdminServer::handshakes), service, move |stop| {
            let accepting = accepting.clone().accept(stop);
            async move {
                accepting.await;
                Ok(())
            }
        }),
    ];
    ChildSpec::branch(TreeEntry::new("admin", "supervisor"), RestartPolicy::branch(), children)
}

/// Returns the node's current identity for connections of operators.
fn identity(cluster: &Cluster) -> Result<AdminIdentity, TlsError> {
    let parts = cluster.tls_identity();
    let (chain, previous) = (&parts.chain, &parts.previous_chain);
    let log = Arc::clone(cluster.log());
    let is_enrolled = Arc::new(move |key: &[u8]| is_enrolled(&log.catalogue(), key));
    AdminIdentity::new(chain, previous, &parts.key_pkcs8, &parts.authorities, is_enrolled)
}

/// Replaces the admin server's identity whenever the node's identity changes.
async fn follow_identity(cluster: Cluster, shared: SharedAdminIdentity) {
    let mut changes = cluster.identity_changes();
    loop {
        // The identity is read before the first wait, so that no change since the start is missed.
        match identity(&cluster) {
            Ok(identity) => shared.replace(identity),
            Err(error) => {
                tracing::error!(
                    %error,
                    "the admin port keeps its certificate of before: the new one cannot be used"
                )
            }
        }
        if changes.changed().await.is_err() {
            return;
        }
    }
}
