//! Authorisation of requests that other nodes forward: who sent the request, and whether that
//! person may do it.
//!
//! ```text
//!  API key   ─> its hash is in this node's settings or the catalogue ─> role, scope
//!  envelope  ─> signed with a key of the catalogue, not expired, for the forwarding node
//!               ─> role, scope, and a check that the request matches the signed one
//!  none      ─> the short list of actions that nodes may take by themselves
//! ```
//!
//! An API key cannot be bound to a request: a node that receives one can use it like its owner.

use std::net::IpAddr;

use verdict_admin::{ForwardContext, decode_request, verify_forwarded};
use verdict_api::{
    CERTIFY, CertificateRequest, EXPORT_EXPERIMENT, GET_DECISION, GET_EXPOSURE, RENEW_CERTIFICATE,
    Route, RouteCall,
};
use verdict_config::Code;
use verdict_config::settings::Role;
use verdict_consensus::permissions::{
    Action, check_node_change, check_node_member_change, check_role, check_token_unused,
};
use verdict_consensus::rollouts::read_answer;
use verdict_consensus::{
    Author, Catalogue, ChangeSet, ContentHash, Denied, Forwarded, MemberCommand, Proof, ProofCheck,
};

use crate::keys::{Caller, KeyRing, operator_key};
use crate::order_format::{DecisionRead, Order};
use crate::request_ids::signed_request_name;

mod expected_changes;
mod signed_change;
mod signed_request;
mod used_nonces;

use expected_changes::CheckedCluster;
use signed_change::SignedChange;
use used_nonces::UsedNonces;

/// Authorisation of forwarded requests on one node.
pub struct ForwardedRequestAuthoriser {
    /// API keys in this node's settings.
    keys: KeyRing,
    own: CheckedCluster,
    nonces: UsedNonces,
}

/// The person identified by a proof.
struct Person {
    caller: Caller,
    /// The signed request, or `None` for an API key.
    signed: Option<SignedRequest>,
}

/// A request signed by an operator.
struct SignedRequest {
    request: RouteCall,
    /// The change that the call asks for, if it asks for one.
    change: Option<SignedChange>,
    nonce: [u8; 16],
    /// Name for the change set or token that results from the request.
    name: String,
}

/// The sender of a request that is not for the leader.
#[derive(Clone, Copy)]
pub struct Sender<'a> {
    /// The node that forwards the request.
    pub from: u64,
    /// The person's proof.
    pub proof: &'a Proof,
    /// This node's catalogue.
    pub catalogue: &'a Catalogue,
}

fn invalid(detail: impl Into<String>) -> Denied {
    Denied::new(Code::ProofInvalid, detail)
}

impl ForwardedRequestAuthoriser {
    /// Creates the authorisation for a cluster. `first_authority` is the SHA-256 of the certificate
    /// authority that is trusted until the catalogue lists one. It is `None` if the operator
    /// provides the certificates.
    pub fn new(keys: KeyRing, id: String, first_authority: Option<String>) -> Self {
        let own = CheckedCluster { id, first_authority };
        Self { keys, own, nonces: UsedNonces::default() }
    }

    /// Returns the same authorisation, limited to the keys in the catalogue.
    pub(crate) fn with_catalogue_keys_only(&self) -> Self {
        Self::new(KeyRing::new(Vec::new()), self.own.id.clone(), None)
    }

    fn identify(&self, from: u64, proof: &Proof, catalogue: &Catalogue) -> Result<Person, Denied> {
        let now = verdict_supervision::clock::now();
        match proof {
            Proof::ApiKey(key) => {
                let caller = self.keys.caller_in(key, catalogue, now);
                let caller = caller.ok_or_else(|| {
                    let detail = format!(
                        "the leader does not know the API key that node {from} took: it is not in the \
                         catalogue, or was revoked"
                    );
                    Denied::new(Code::KeyNotInCatalogue, detail)
                })?;
                Ok(Person { caller, signed: None })
            }
            Proof::Envelope(sealed) => {
                let by = ForwardContext { cluster_id: &self.own.id, node_id: from, now };
                let admitted = verify_forwarded(sealed, by, |name| operator_key(catalogue, name));
                let admitted = admitted.map_err(|fault| Denied::new(fault.code, fault.detail))?;
                let request = decode_request(&admitted.envelope.body);
                let request = request.map_err(|fault| Denied::new(fault.code, fault.detail))?;
                let change = SignedChange::read(&request, &admitted.key.name, &self.own.id);
                let nonce = admitted.envelope.nonce;
                let name = signed_request_name(&admitted.envelope.key, &nonce);
                let signed = SignedRequest { request, change, nonce, name };
                let caller = Caller::operator(admitted.key, None).with_stated_scopes(catalogue);
                Ok(Person { caller, signed: Some(signed) })
            }
        }
    }

    /// Checks that a person may give an order, before this node signs it.
    ///
    /// # Errors
    /// The reason for the rejection.
    pub(crate) fn check_order(&self, sender: Sender<'_>, order: &Order) -> Result<(), Denied> {
        let Person { caller, signed } =
            self.identify(sender.from, sender.proof, sender.catalogue)?;
        match order {
            Order::EraseUnit { .. } => {
                require_operator(&caller)?;
                // No admin request erases a unit, so a signed request cannot cover this order.
                signed.map_or(Ok(()), |_| Err(invalid("the signed request erases nothing")))
            }
            Order::ReadDecision { id, read, reader, .. } => {
                let is_of_case = !matches!(read, DecisionRead::Exposure { .. })
                    && caller.require_reviews().is_ok();
                let has_scope = is_of_case || caller.sees_sensitive();
                let needs = if has_scope { Role::Viewer } else { role_for_reading(*read) };
                require_role(&caller, needs, "reading a decision")?;
                if *reader != sender.from {
                    return Err(invalid("the order is for another node than the one that asks"));
                }
                if matches!(read, DecisionRead::Exposure { .. }) {
                    caller.require_whole_scope()?;
                    return check_signed_read(signed, &GET_EXPOSURE, id);
                }
                check_signed_read(signed, &GET_DECISION, id)
            }
            Order::ReadBacktests { grant, reader, .. } => {
                require_role(&caller, Role::Viewer, "a backtest")?;
                let is_of_case = |flow: &String| *grant == caller.for_case(flow).grant();
                let is_granted = *grant == caller.grant()
                    || grant.flows.iter().flatten().take(1).any(is_of_case);
                let is_own = *reader == sender.from && is_granted;
                // No admin request starts a backtest, so a signed request cannot cover this order.
                let is_valid = is_own && signed.is_none();
                is_valid
                    .then_some(())
                    .ok_or_else(|| invalid("the order is not that of this key and node"))
            }
            Order::ExportExperiment { key, sees_units, reader, .. } => {
                let needs = if *sees_units { Role::Operator } else { Role::Viewer };
                require_role(&caller, needs, "this export")?;
                caller.require_whole_scope()?;
                if *reader != sender.from {
                    return Err(invalid("the order is for another node than the one that asks"));
                }
                check_signed_read(signed, &EXPORT_EXPERIMENT, key)
            }
        }
    }

    /// Returns the person behind a call of the leader, and the name of the request if it is signed.
    ///
    /// # Errors
    /// The proof is invalid, or the call changes something else than the operator signed.
    pub fn check_call(
        &self,
        sender: Sender<'_>,
        route: &Route,
        (key, body): (&str, &str),
    ) -> Result<(Caller, Option<String>), Denied> {
        let Person { caller, signed } =
            self.identify(sender.from, sender.proof, sender.catalogue)?;
        let Some(SignedRequest { request, name, .. }) = signed else { return Ok((caller, None)) };
        let key = Some(key).filter(|_| route.path.contains("{key}"));
        let signed = request;
        let asked = route.call(&serde_json::json!({ "key": key }));
        let json = |bytes: &[u8]| serde_json::from_slice::<serde_json::Value>(bytes).ok();
        let is_signed = (signed.method, &signed.path) == (asked.method, &asked.path)
            && json(signed.body.as_deref().unwrap_or(b"{}")) == json(body.as_bytes());
        if is_signed || route.method == verdict_api::Method::Get {
            return Ok((caller, Some(name)));
        }
        Err(invalid("the call is not the one that was signed"))
    }

    /// Checks that a person may see the contents of nodes.
    ///
    /// # Errors
    /// The reason for the rejection.
    pub(crate) fn check_viewer(&self, sender: Sender<'_>) -> Result<(), Denied> {
        let Person { caller, .. } = self.identify(sender.from, sender.proof, sender.catalogue)?;
        require_role(&caller, Role::Viewer, "preparing a change")
    }

    /// Checks that a person may have an operator's key signed.
    ///
    /// # Errors
    /// The reason for the rejection.
    pub(crate) fn check_certificate_request(
        &self,
        sender: Sender<'_>,
        name: &str,
    ) -> Result<(), Denied> {
        let Person { caller, signed } =
            self.identify(sender.from, sender.proof, sender.catalogue)?;
        let Some(SignedRequest { request, .. }) = signed else { return require_operator(&caller) };

        // Operators may renew their own certificate.
        if RENEW_CERTIFICATE.matches(&request) && caller.name == name {
            return Ok(());
        }
        let wanted = request.read_body::<CertificateRequest>();
        if CERTIFY.matches(&request) && wanted.is_some_and(|wanted| wanted.name == name) {
            return require_operator(&caller);
        }
        Err(invalid("the signed request asks for no certificate of this key"))
    }
}

/// Returns the role needed for reading a decision.
pub(crate) const fn role_for_reading(read: DecisionRead) -> Role {
    match read {
        DecisionRead::Explain { sees_sensitive: true }
        | DecisionRead::Summary { sees_sensitive: true }
        | DecisionRead::Exposure { sees_sensitive: true } => Role::Operator,
        DecisionRead::Explain { sees_sensitive: false }
        | DecisionRead::Summary { sees_sensitive: false }
        | DecisionRead::Exposure { sees_sensitive: false }
        | DecisionRead::Replay { .. } => Role::Viewer,
    }
}

fn require_role(caller: &Caller, needs: Role, what: &str) -> Result<(), Denied> {
    if caller.role >= needs {
        return Ok(());
    }
    let Caller { name, role, .. } = caller;
    let detail = format!("{what} needs the role {needs}; the key {name} has the role {role}");
    Err(Denied::new(Code::Forbidden, detail))
}

/// Requires an operator without limits, because the request affects the whole cluster.
fn require_operator(caller: &Caller) -> Result<(), Denied> {
    require_role(caller, Role::Operator, "this")?;
    caller.require_whole_scope()
}

/// Checks that a signed request, if there is one, reads a route with this key.
fn check_signed_read(
    signed: Option<SignedRequest>,
    route: &Route,
    key: &str,
) -> Result<(), Denied> {
    match signed {
        None => Ok(()),
        Some(signed) if route.key(&signed.request).as_deref() == Some(key) => Ok(()),
        Some(_) => Err(invalid("the signed request does not read these records")),
    }
}

impl ForwardedRequestAuthoriser {
    /// Checks a person's change set. Large values may be missing on this node.
    fn check_persons_change(
        &self,
        forwarded: &Forwarded<'_>,
        proof: &Proof,
        set: &ChangeSet,
    ) -> Result<Person, Denied> {
        let Forwarded { from, catalogue, .. } = *forwarded;
        let person = self.identify(from, proof, catalogue)?;
        let caller = &person.caller;
        let action =
            if set.restores.is_some() { Action::Rollback(set) } else { Action::Change(set) };
        check_role(caller.role, action).map_err(|denied| {
            let detail = format!("{denied}; the key {} has the role {}", caller.name, caller.role);
            Denied::new(Code::Forbidden, detail)
        })?;
        caller.require_objects(set, catalogue)?;
        let signed_for = read_answer(&set.changes).and_then(|answer| answer.cluster);
        if signed_for.is_some_and(|cluster| cluster != self.own.id) {
            return Err(invalid("the answer was signed for another cluster"));
        }
        match &person.signed {
            Some(signed) => signed.check_change_set(&self.own, forwarded, set)?,
            None => self.own.check_cluster_objects(forwarded, set)?,
        }
        Ok(person)
    }
}

impl ProofCheck for ForwardedRequestAuthoriser {
    fn change(&self, forwarded: &Forwarded<'_>, set: &ChangeSet) -> Result<Author, Denied> {
        let Some(proof) = forwarded.proof else { return check_node_change(forwarded, set) };
        let Person { caller, signed } = self.check_persons_change(forwarded, proof, set)?;
        if let Some(signed) = &signed {
            // One signed request permits one change set. A node may plan it again after a conflict,
            // and the log applies the signed request id once.
            let content = match signed.change {
                Some(SignedChange::Planned(_)) => ContentHash::of(set.request_id.as_bytes()),
                _ => set.digest(),
            };
            self.nonces.bind(&caller.name, signed.nonce, content)?;
        }
        let address = forwarded.claimed.address.clone();
        let address = address.filter(|address| address.parse::<IpAddr>().is_ok());
        Ok(Author { address, ..Author::named(caller.name) })
    }

    fn admits(&self, forwarded: &Forwarded<'_>, set: &ChangeSet) -> Result<(), Denied> {
        match forwarded.proof {
            Some(proof) => self.check_persons_change(forwarded, proof, set).map(|_| ()),
            None => check_node_change(forwarded, set).map(|_| ()),
        }
    }

    fn member(&self, forwarded: &Forwarded<'_>, command: &MemberCommand) -> Result<(), Denied> {
        let Some(proof) = forwarded.proof else {
            return check_node_member_change(forwarded, command);
        };
        let Person { caller, signed } =
            self.identify(forwarded.from, proof, forwarded.catalogue)?;
        require_operator(&caller)?;
        if let MemberCommand::Allocate { request_id } = command {
            check_token_unused(forwarded.catalogue, request_id)?;
        }
        signed.map_or(Ok(()), |signed| signed.check_member_command(command))
    }
}

#[cfg(test)]
mod tests;
