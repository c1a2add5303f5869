//! From the claims about a person to the rights of a session. Pure.

use serde_json::Value as Json;
use verdict_cluster::ClusterError;
use verdict_config::TimestampMs;
use verdict_config::definition::{KeyDefinition, is_person_name};
use verdict_config::settings::{GroupRights, Role, SignOnSettings};

use super::{quote, refused};

/// Returns a claim. A name may be a URL with dots, or else the dots lead into nested claims.
pub(super) fn claim<'a>(claims: &'a Json, name: &str) -> &'a Json {
    claims.get(name).unwrap_or_else(|| name.split('.').fold(claims, |value, part| &value[part]))
}

/// Describes why a claim is absent, and what to do.
pub(super) fn describe_missing(claims: &Json, name: &str) -> String {
    let has_groups = name == "groups" && is_flag(&claims["hasgroups"], true);
    if has_groups || !claims["_claim_names"][name].is_null() {
        return format!(
            "The person has too many groups for a token (an overage), so the provider has left \
             out the claim {name}. Have it send only the application's roles or groups."
        );
    }
    let present = claims.as_object().into_iter().flatten().filter(|(_, value)| !value.is_null());
    let names: Vec<&str> = present.map(|(name, _)| name.as_str()).collect();
    format!(
        "The claim {name} is missing: check sign_on.scopes, and that the provider has a value for \
         this person and sends it. It sends the claims {}.",
        quote(&names.join(", "))
    )
}

/// Returns whether a claim has a boolean value. Some providers send these as text.
fn is_flag(value: &Json, expected: bool) -> bool {
    *value == expected || *value == if expected { "true" } else { "false" }
}

/// Returns the groups in a list, a text or the keys of an object. A text is one group, because the
/// name of a group may have spaces and commas.
fn read_groups<'a>(claims: &'a Json, name: &str) -> Result<Vec<&'a str>, ClusterError> {
    match claim(claims, name) {
        Json::Null => Err(refused(describe_missing(claims, name))),
        Json::String(group) => Ok(vec![group.as_str()]),
        Json::Array(items) if items.is_empty() || items.iter().any(Json::is_string) => {
            Ok(items.iter().filter_map(Json::as_str).collect())
        }
        Json::Object(fields) => {
            let held =
                fields.iter().filter(|(_, value)| !value.is_null() && !is_flag(value, false));
            Ok(held.map(|(group, _)| group.as_str()).collect())
        }
        other => Err(refused(format!(
            "The claim {name} is {}, and no text, list of texts or object: check \
             sign_on.groups_claim.",
            quote(&other.to_string())
        ))),
    }
}

/// Returns the key of a session: the strongest role of the person's groups, in the flows of the groups
/// with that role. A weaker group adds its scope only if it covers all these flows.
pub(crate) fn session_of(
    settings: &SignOnSettings,
    claims: &Json,
    (hash, now): (String, TimestampMs),
) -> Result<KeyDefinition, ClusterError> {
    let SignOnSettings { name_claim, groups_claim, .. } = settings;
    if claim(claims, name_claim).is_null() {
        return Err(refused(describe_missing(claims, name_claim)));
    }
    let Some(name) = claim(claims, name_claim).as_str().filter(|it| is_person_name(it)) else {
        return Err(refused(format!(
            "The claim {name_claim} is no name of 1 to 64 characters without a colon: check \
             sign_on.name_claim and sign_on.scopes."
        )));
    };
    // Google has no groups, so there each address stands for one.
    let is_by_address = groups_claim == "email";
    if (name_claim == "email" || is_by_address) && is_flag(&claims["email_verified"], false) {
        return Err(refused("The provider has not verified this address."));
    }
    // An approval must not depend on how a person spells their address.
    let name = if name.contains('@') { name.to_ascii_lowercase() } else { name.to_owned() };
    let named = read_groups(claims, groups_claim)?;
    let is_same =
        |one: &str, other: &str| one == other || (is_by_address && one.eq_ignore_ascii_case(other));
    let is_member = |it: &&GroupRights| named.iter().any(|group| is_same(group, &it.group));
    let groups: Vec<&GroupRights> = settings.groups.iter().filter(is_member).collect();
    let Some(role) = groups.iter().map(|it| it.role).max() else {
        return Err(refused(format!(
            "{name} is in no group of sign_on.groups. The claim {groups_claim} has {}.",
            quote(&named.join(", "))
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
        cases: has(|it| it.role == Role::Reviewer || (it.cases && it.role > Role::Reviewer)),
        sensitive: has(|it| it.sensitive),
        group: None,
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

    /// Returns the role, or the refusal, for a provider whose claim has `desk` or Ann's address.
    fn role_by(groups_claim: &str, mut claims: Json) -> String {
        let groups = json!([
            { "group": "desk", "role": "reviewer" },
            { "group": "ann@x.example", "role": "editor" },
        ]);
        let settings =
            json!({ "groups": groups, "groups_claim": groups_claim, "name_claim": "sub" });
        claims["sub"] = json!("ann");
        let settings = serde_json::from_value(settings).unwrap();
        match session_of(&settings, &claims, (String::new(), TimestampMs(0))) {
            Ok(key) => json!(key.role).to_string(),
            Err(error) => error.detail,
        }
    }

    #[test]
    fn groups_are_a_list_a_text_or_the_keys_of_an_object() {
        for (groups, expected) in [
            (json!([7, "desk"]), "reviewer"),
            (json!("desk"), "reviewer"),
            (json!({ "desk": { "1001": "x.example" } }), "reviewer"),
            (json!({ "desk": false, "ann@x.example": null, "hall": true }), "has \"hall\""),
            (json!("front desk"), "in no group"),
            (json!(["/desk"]), "has \"/desk\""),
            (json!([]), "in no group"),
            (json!([{ "name": "desk" }]), "no text, list of texts or object"),
        ] {
            let found = role_by("groups", json!({ "groups": groups }));
            assert!(found.contains(expected), "{groups}: {found}");
        }
    }

    #[test]
    fn a_missing_claim_and_an_overage_are_named() {
        for (claims, expected) in [
            (json!({ "roles": ["desk"] }), "The claim groups is missing"),
            (json!({ "roles": ["desk"] }), "roles"),
            (json!({ "_claim_names": { "groups": "src1" } }), "overage"),
            (json!({ "hasgroups": true }), "overage"),
        ] {
            let found = role_by("groups", claims);
            assert!(found.contains(expected) && !found.contains("no group"), "{found}");
        }
        let nameless = session(&json!({ "realm.roles": ["all"] }));
        assert!(nameless.unwrap_err().contains("The claim email is missing"));
    }

    #[test]
    fn an_address_stands_for_a_group_in_any_case_unless_it_is_unverified() {
        let of = |verified: bool| {
            role_by("email", json!({ "email": "Ann@x.example", "email_verified": verified }))
        };
        assert_eq!(of(true), "\"editor\"");
        assert!(of(false).contains("not verified"));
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
