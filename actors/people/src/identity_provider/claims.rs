//! From the claims about a person to the rights of a session. Pure.

use serde_json::Value as Json;
use verdict_cluster::ClusterError;
use verdict_config::TimestampMs;
use verdict_config::definition::{KeyDefinition, is_person_name};
use verdict_config::settings::{GroupRights, Role, SignOnSettings};

use super::refused;

/// Returns a claim. A name may be a URL with dots, or else the dots lead into nested claims.
pub(super) fn claim<'a>(claims: &'a Json, name: &str) -> &'a Json {
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |value, part| &value[part]))
}

/// Returns the key of a session: the strongest role of the person's groups, in the flows of the groups
/// with that role. A weaker group adds its scope only if it covers all these flows.
pub(crate) fn session_of(
    settings: &SignOnSettings,
    claims: &Json,
    (hash, now): (String, TimestampMs),
) -> Result<KeyDefinition, ClusterError> {
    let SignOnSettings { name_claim, groups_claim, .. } = settings;
    let Some(name) = claim(claims, name_claim).as_str().filter(|it| is_person_name(it)) else {
        return Err(refused(format!(
            "The claim {name_claim} is no name of 1 to 64 characters without a colon: check \
             sign_on.name_claim and sign_on.scopes."
        )));
    };
    let verified = &claims["email_verified"];
    if name_claim == "email" && (*verified == false || verified == "false") {
        return Err(refused("The provider has not verified this address."));
    }
    // An approval must not depend on how a person spells their address.
    let name = if name.contains('@') { name.to_ascii_lowercase() } else { name.to_owned() };
    let named = claim(claims, groups_claim);
    let named = named.as_array().map_or(std::slice::from_ref(named), Vec::as_slice);
    let is_member = |it: &&GroupRights| named.iter().any(|group| *group == it.group);
    let groups: Vec<&GroupRights> = settings.groups.iter().filter(is_member).collect();
    let Some(role) = groups.iter().map(|it| it.role).max() else {
        return Err(refused(format!(
            "{name} is in no group of sign_on.groups, by the claim {groups_claim}."
        )));
    };
    let strongest = groups.iter().filter(|it| it.role == role).map(|it| it.flows.clone());
    let mut flows = strongest.collect::<Option<Vec<_>>>().map(|lists| lists.concat());
    flows.iter_mut().for_each(|flows| (flows.sort(), flows.dedup()).0);
    let covers = |group: &&&GroupRights| match (&group.flows, &flows) {
        (Some(own), Some(all)) => all.iter().all(|flow| own.contains(flow)),
        (own, _) => own.is_none(),
    };
    let has = |scope: fn(&GroupRights) -> bool| {
        groups.iter().filter(covers).any(|it| scope(it)).then_some(true)
    };
    Ok(KeyDefinition {
        hash: Some(hash),
        public_key: None,
        role,
        regions: None,
        labels: Some(false),
        backups: None,
        drafts: has(|it| it.drafts),
        cases: has(|it| it.role == Role::Reviewer),
        person: Some(name),
        requests_per_s: None,
        expires: Some(TimestampMs(now.0 + settings.session_seconds.cast_signed() * 1_000)),
        comment: None,
        owner: None,
        purpose: None,
        review_by: None,
        flows,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn session(claims: &Json) -> Result<Json, String> {
        let groups = json!([
            { "group": "desk", "role": "reviewer", "flows": ["payment"] },
            { "group": "payments", "role": "editor", "flows": ["payment"] },
            { "group": "messages", "role": "editor", "flows": ["message"] },
            { "group": "all", "role": "viewer", "drafts": true },
        ]);
        let settings =
            serde_json::from_value(json!({ "groups": groups, "groups_claim": "realm.roles" }));
        let key = session_of(&settings.unwrap(), claims, (String::new(), TimestampMs(0)));
        key.map(|it| json!([it.person, it.role, it.flows, it.cases, it.drafts]))
            .map_err(|it| it.detail)
    }

    #[test]
    fn groups_give_no_right_in_a_flow_that_they_do_not_name() {
        let of = |roles: Json| {
            session(&json!({ "email": "Ann@x.example", "realm": { "roles": roles } }))
        };
        let ann = "ann@x.example";
        assert_eq!(of(json!("all")), Ok(json!([ann, "viewer", null, null, true])));
        assert_eq!(
            of(json!(["desk", "payments"])),
            Ok(json!([ann, "editor", ["payment"], true, null]))
        );
        let three = of(json!(["desk", "payments", "messages"]));
        assert_eq!(three, Ok(json!([ann, "editor", ["message", "payment"], null, null])));
        assert!(of(json!(["Desk"])).unwrap_err().contains("no group"));
    }

    #[test]
    fn a_name_must_be_verified_and_must_not_pass_for_the_cluster() {
        let check = |email: &str, verified: bool, expected: &str| {
            let claims =
                json!({ "email": email, "email_verified": verified, "realm.roles": ["all"] });
            assert!(session(&claims).unwrap_err().contains(expected), "{email}");
        };
        check("ann@x.example", false, "not verified");
        check("duty:rollout", true, "no name");
    }
}
