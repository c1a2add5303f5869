//! The sign-on of people by OpenID Connect.
//!
//! The leader redeems the provider's code, checks the ID token, and stores a key with an expiry: the
//! session. So every node and every check treats a session like any other key, without the provider.

use verdict_actors::RuntimeError;
use verdict_api::{FinishSignOn, SignOnBegun, SignedOn};
use verdict_cluster::ClusterError;
use verdict_cluster::keys::digest;
use verdict_cluster::keys::sessions::{is_session, new_secret, session_name};
use verdict_config::definition::{KeyDefinition, SESSION_PREFIX};
use verdict_config::{Code, ObjectKind, TimestampMs};
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, Log};
use verdict_supervision::clock;

use crate::People;
use crate::cases::compute;
use crate::identity_provider::{Provider, claims, refused};
use crate::leader_calls::{Answer, Asked, LeaderCall, parse, reply};

/// The author of new sessions. It is no duty, because a freeze does not stop people.
const AUTHOR: &str = "service:sign-on";
/// The most sessions, and the most of one person. A further one ends that person's oldest.
const SESSIONS_MAX: usize = 5_000;
const OWN_SESSIONS_MAX: usize = 10;
const DELETED_MAX: usize = 100;

/// Returns the deletions that make room for a new session: expired ones, and the person's oldest.
fn make_room(
    catalogue: &Catalogue,
    person: &str,
    now: TimestampMs,
) -> Result<Vec<Change>, ClusterError> {
    let mut sessions: Vec<_> =
        catalogue.of_kind(ObjectKind::Key).filter(|it| is_session(it)).collect();
    sessions.sort_by_key(|object| std::cmp::Reverse(object.revision));
    let (mut own, mut ended) = (0, Vec::new());
    for object in &sessions {
        let Ok(KeyDefinition { person: owner, expires, .. }) = object.parse() else { continue };
        let is_own = owner.as_deref() == Some(person);
        own += usize::from(is_own);
        if expires.is_some_and(|at| at <= now) || (is_own && own >= OWN_SESSIONS_MAX) {
            ended.push(Change::delete(ObjectKind::Key, object.id.name.as_str()));
        }
    }
    if sessions.len() - ended.len() >= SESSIONS_MAX {
        let detail = format!("{SESSIONS_MAX} sessions are open: shorten sign_on.session_seconds.");
        return Err(ClusterError::new(Code::LimitExceeded, detail, false));
    }
    ended.truncate(DELETED_MAX);
    Ok(ended)
}

impl People {
    /// Returns whether the settings name a provider.
    #[must_use]
    pub fn offers_sign_on(&self) -> bool {
        self.provider.is_some()
    }

    /// Runs requests to the provider. Anybody can cause them, so only a few run at once.
    async fn with_provider<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Provider) -> Result<T, ClusterError> + Send + 'static,
    ) -> Result<T, ClusterError> {
        let detail = format!("Node {} has no provider: set sign_on.issuer.", self.node_id());
        let absent = || ClusterError::new(Code::RouteNotFound, detail, false);
        let provider = self.provider.clone().ok_or_else(absent)?;
        let permit = provider.requests.clone().try_acquire_owned();
        let permit = permit.map_err(|_| RuntimeError::Overloaded("the sign-on"))?;
        let working = compute(move || {
            let _held = permit;
            work(&provider)
        });
        working.await?
    }

    /// Returns the address at which a person signs on.
    ///
    /// # Errors
    /// There is no provider, it does not respond, or the address for the return is not safe.
    pub async fn begin_sign_on(&self, redirect_uri: String) -> Result<SignOnBegun, ClusterError> {
        self.with_provider(move |provider| provider.begin(&redirect_uri)).await
    }

    /// Creates the session for a code, as the leader.
    pub(crate) async fn finish_sign_on(&self, call: &LeaderCall) -> Answer {
        let (request, secret): (FinishSignOn, _) = (parse(&call.body)?, new_secret());
        let hash = hex::encode(digest(&secret));
        let redeeming = self.with_provider(move |provider| {
            claims::session_of(
                &provider.settings,
                &provider.redeem(&request)?,
                (hash, clock::now()),
            )
        });
        let key =
            redeeming.await.inspect_err(|error| tracing::warn!(%error, "a sign-on failed"))?;
        let (name, expires) =
            (key.person.clone().unwrap_or_default(), key.expires.unwrap_or_default());
        let object = session_name(&secret).unwrap_or_default();
        let _writing = self.drafting.lock().await;
        let mut changes = make_room(&self.log().catalogue(), &name, clock::now())?;
        changes.insert(0, Change::put(ObjectKind::Key, &object, reply(&key)?).expecting(0));
        let set = ChangeSet::new(object, format!("sign-on of {name}"), changes);
        // A code counts once, so another leader cannot repeat the call.
        let stored = self.propose(set, Author::named(AUTHOR)).await;
        let revision = stored
            .map_err(|error| refused(format!("The session was not stored: {error}.")))?
            .revision;
        reply(&SignedOn { key: secret, name, role: key.role, expires, revision })
    }
}

impl Asked<'_> {
    /// Ends the caller's own session. Returns the revision from which it has ended.
    pub(crate) async fn sign_out(&self) -> Answer {
        let catalogue = self.cluster.log().catalogue();
        let Some(name) = self.caller.session() else { return reply(&catalogue.revision()) };
        let request_id = name.replace(SESSION_PREFIX, "sign-out-");
        let set =
            ChangeSet::new(request_id, "sign-out", vec![Change::delete(ObjectKind::Key, name)]);
        reply(
            &self
                .cluster
                .propose(set, Author { proof: None, ..self.caller.author() })
                .await?
                .revision,
        )
    }
}
