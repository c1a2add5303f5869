//! The sign-on of people by OpenID Connect.
//!
//! The leader redeems the provider's code, checks the ID token, and stores a key with an expiry: the
//! session. So every node and every check treats a session like any other key, without the provider.

use std::sync::Arc;

use tokio::sync::OwnedSemaphorePermit;
use verdict_actors::RuntimeError;
use verdict_api::{FinishSignOn, SignOnBegun, SignedOn};
use verdict_cluster::ClusterError;
use verdict_cluster::keys::digest;
use verdict_cluster::keys::sessions::{is_session, new_secret, session_name};
use verdict_config::definition::{KeyDefinition, SESSION_PREFIX};
use verdict_config::settings::{GroupRights, Role, SignOnSettings};
use verdict_config::{Code, ObjectKind, TimestampMs};
use verdict_consensus::guards::is_same_person;
use verdict_consensus::{Author, Catalogue, Change, ChangeSet, Log};
use verdict_supervision::{clock, spawn};

use crate::People;
use crate::cases::compute;
use crate::identity_provider::redemptions::{Attempt, unfinished};
use crate::identity_provider::{Provider, Redeemed, claims, quote, refused};
use crate::leader_calls::{Answer, Asked, LeaderCall, STARTED, parse, reply};

/// The author of new sessions. It is no duty, because a freeze does not stop people.
const AUTHOR: &str = "service:sign-on";
/// The most sessions, and the most of one person. A further one ends that person's oldest.
const SESSIONS_MAX: usize = 5_000;
const OWN_SESSIONS_MAX: usize = 10;
const DELETED_MAX: usize = 100;
/// An ID token goes into the address of the sign-out, and providers refuse long addresses.
const ID_TOKEN_BYTES_MAX: usize = 6_000;

fn log_failure(error: &ClusterError) {
    tracing::warn!(%error, "a sign-on failed");
}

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
        let is_own = owner.is_some_and(|owner| is_same_person(&owner, person));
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

/// Adds the catalogue's groups, which replace those of the same name. The role `decider` closes a group.
fn with_stored_groups(
    settings: &SignOnSettings,
    catalogue: &Catalogue,
    now: TimestampMs,
) -> SignOnSettings {
    let keys = catalogue.of_kind(ObjectKind::Key).filter(|it| !is_session(it));
    let keys = keys.filter_map(|it| it.parse::<KeyDefinition>().ok());
    let valid = keys.filter(|key| key.expires.is_none_or(|end| now < end));
    let stored: Vec<GroupRights> = valid.filter_map(KeyDefinition::into_group).collect();
    let mut settings = settings.clone();
    settings
        .groups
        .retain(|own| stored.iter().all(|it| !it.group.eq_ignore_ascii_case(&own.group)));
    settings.groups.extend(stored.into_iter().filter(|it| it.role > Role::Decider));
    settings
}

/// Takes a place for requests to the provider. Anybody can cause them, so only a few run at once.
fn take_permit(provider: &Provider) -> Result<OwnedSemaphorePermit, ClusterError> {
    let permit = Arc::clone(&provider.requests).try_acquire_owned();
    permit.map_err(|_| RuntimeError::Overloaded("the sign-on").into())
}

impl People {
    /// Returns whether the settings name a provider.
    #[must_use]
    pub fn offers_sign_on(&self) -> bool {
        self.provider.is_some()
    }

    /// Returns the groups that this node's settings name.
    #[must_use]
    pub fn groups_of_settings(&self) -> Vec<GroupRights> {
        self.provider.iter().flat_map(|provider| provider.settings.groups.clone()).collect()
    }

    fn require_provider(&self) -> Result<Arc<Provider>, ClusterError> {
        self.provider.clone().ok_or_else(|| {
            let detail = format!("Node {} has no provider: set sign_on.issuer.", self.node_id());
            ClusterError::new(Code::RouteNotFound, detail, false)
        })
    }

    /// Runs requests to the provider.
    async fn with_provider<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Provider) -> Result<T, ClusterError> + Send + 'static,
    ) -> Result<T, ClusterError> {
        let provider = self.require_provider()?;
        let permit = take_permit(&provider)?;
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
        self.with_provider(move |provider| provider.begin(&redirect_uri).inspect_err(log_failure))
            .await
    }

    /// Logs the error with which the provider has sent a browser back, and returns the refusal.
    #[must_use]
    pub fn report_refusal(&self, error: &str) -> ClusterError {
        if let Err(absent) = self.require_provider() {
            return absent;
        }
        let refusal = refused(format!("The client reports the provider's error {}.", quote(error)));
        log_failure(&refusal);
        refusal
    }

    /// Returns the address at which a browser ends its session at the provider. A failure only goes
    /// to the log, because it must not stop a sign-out.
    pub async fn find_sign_out_url(&self) -> Option<String> {
        let found = self.with_provider(Provider::find_sign_out_url).await;
        found.inspect_err(|error| tracing::warn!(%error, "the provider's session stays")).ok()?
    }

    /// Returns the session for a code, as the leader. The first call only starts the work.
    pub(crate) fn finish_sign_on(&self, call: &LeaderCall) -> Answer {
        let provider = self.require_provider()?;
        let attempt =
            Attempt { body: &call.body, nonce: &call.nonce, is_started: call.key == STARTED };
        let mut redemptions = provider.redemptions.lock();
        if let Some(answer) = redemptions.find(&attempt) {
            return answer;
        }
        let request: FinishSignOn = parse(&call.body)?;
        let permit = take_permit(&provider)?;
        let result = redemptions.start(&attempt);
        let people = self.clone();
        drop(spawn::task("sign-on", async move {
            let _held = permit;
            drop(result.set(people.create_session(request).await.inspect_err(log_failure)));
        }));
        Err(unfinished())
    }

    async fn create_session(&self, request: FinishSignOn) -> Answer {
        let provider = self.require_provider()?;
        let redeemer = Arc::clone(&provider);
        let Redeemed { claims, id_token } = compute(move || redeemer.redeem(&request)).await??;
        let secret = new_secret();
        let hash = hex::encode(digest(&secret));
        let settings =
            with_stored_groups(&provider.settings, &self.log().catalogue(), clock::now());
        let key = claims::session_of(&settings, &claims, (hash, clock::now()))?;
        let (name, expires) =
            (key.person.clone().unwrap_or_default(), key.expires.unwrap_or_default());
        let object = session_name(&secret).unwrap_or_default();
        let _writing = provider.writing.lock().await;
        let mut changes = make_room(&self.log().catalogue(), &name, clock::now())?;
        changes.insert(0, Change::put(ObjectKind::Key, &object, reply(&key)?).expecting(0));
        let set = ChangeSet::new(object, format!("sign-on of {name}"), changes);
        // A code counts once, so another leader cannot repeat the call.
        let stored = self.propose(set, Author::named(AUTHOR)).await;
        let revision = stored
            .map_err(|error| refused(format!("The session was not stored: {error}.")))?
            .revision;
        let id_token = (id_token.len() <= ID_TOKEN_BYTES_MAX).then_some(id_token);
        reply(&SignedOn { key: secret, name, role: key.role, expires, revision, id_token })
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
