//! The command `verdict admin keys`: keys of operators and of HTTP clients.
//!
//! An operator creates the private key on their own machine, and it never leaves that machine. A
//! colleague enrols the public key. The cluster's response (`FILE.enrolment`) completes the owner's
//! key file.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand, ValueEnum};
use serde::{Deserialize, Serialize};
use verdict_admin::{Enrolment, KeyFile};
use verdict_api::{CERTIFY, CertificateRequest, GET_SESSION, Object};
use verdict_cluster::keys::digest;
use verdict_config::ObjectKind;
use verdict_config::definition::SESSION_PREFIX;
use verdict_config::settings::Role;

use super::changes::{self, Edit, WriteArgs};
use crate::client::{Client, ask_passphrase, call_route, read_passphrase};
use crate::output::{GOOD, Output, as_text};
use crate::{CommandResult, EXIT_OK, Failure, completion, data};

/// Commands for keys.
#[derive(Debug, Subcommand)]
pub enum KeysCommand {
    /// Create an operator's key on this machine, and print the command with which a colleague
    /// enrols it.
    #[command(after_help = "Example: verdict admin keys new alice --out alice.key")]
    New(NewArgs),
    /// Enrol an operator's public key, and write the enrolment file for its owner.
    #[command(after_help = ENROL_HELP)]
    Enrol(EnrolArgs),
    /// Complete your key with the enrolment file from your colleague.
    #[command(after_help = "Example: verdict admin keys enrolled alice.key alice.enrolment")]
    Enrolled(EnrolledArgs),
    /// Sign an operator's key again, if the owner's key file missed a rotation of the certificate
    /// authority.
    #[command(after_help = "Example: verdict admin keys renew alice --out alice.enrolment")]
    Renew(RenewArgs),
    /// Create an API key for HTTP clients. It is shown only once.
    #[command(after_help = "Example: verdict admin keys api shop --role decider --flow payment")]
    Api(ApiArgs),
    /// Set whether an API key may report outcomes that models learn from.
    #[command(after_help = "Example: verdict admin keys labels shop deny")]
    Labels(LabelsArgs),
    /// List the keys without secrets.
    #[command(after_help = "Example: verdict admin keys list")]
    List,
    /// End every session of a person, on every node.
    #[command(after_help = "Example: verdict admin keys sign-out ann@example.com")]
    SignOut {
        /// The person, as `keys list` shows them.
        person: String,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Revoke a key on every node.
    #[command(after_help = "Example: verdict admin keys revoke alice --why \"left\"")]
    Revoke {
        /// Name of the key.
        #[arg(add = completion::object_names(ObjectKind::Key))]
        name: String,
        #[command(flatten)]
        write: WriteArgs,
    },
}

const ENROL_HELP: &str = "Example: verdict admin keys enrol alice --public-key 3b6a... \
    --role releaser --region eu --out alice.enrolment";

/// Arguments of `keys new`.
#[derive(Debug, Args)]
pub struct NewArgs {
    /// Name of the key in the catalogue.
    name: String,
    /// File to write, readable only by its owner.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Encrypt the key with a passphrase that the command asks for.
    #[arg(long)]
    passphrase: bool,
    /// Encrypt the key with the passphrase in a file.
    #[arg(long, value_name = "FILE", conflicts_with = "passphrase")]
    new_passphrase_file: Option<PathBuf>,
}

/// Permissions of a key.
#[derive(Debug, Clone, Args)]
pub struct Rights {
    /// Role of the key.
    #[arg(long, value_name = "ROLE", value_parser = role)]
    role: Role,
    /// Limit the key to this flow; can be repeated.
    #[arg(long = "flow", value_name = "FLOW", add = completion::object_names(ObjectKind::Flow))]
    flows: Vec<String>,
    /// Limit the key to objects of this region; can be repeated.
    #[arg(long = "region", value_name = "REGION")]
    regions: Vec<String>,
    /// Give the key the scope `backups`: it may make, list and verify backups in the store.
    #[arg(long)]
    backups: bool,
    /// Give a viewer's key the scope `drafts`: it may draft and backtest, and not publish.
    #[arg(long)]
    drafts: bool,
    /// Give an editor's or releaser's key the scope `cases`: it may review cases.
    #[arg(long)]
    cases: bool,
    /// Give the key the scope `sensitive`: it sees sensitive fields, and each read is audited.
    #[arg(long)]
    sensitive: bool,
    /// Expiry time of the key.
    #[arg(long, value_name = "TIME")]
    expires: Option<String>,
    /// Owner of the key, as a comment.
    #[arg(long, value_name = "TEXT")]
    comment: Option<String>,
}

/// Arguments of `keys enrol`.
#[derive(Debug, Args)]
pub struct EnrolArgs {
    /// Name of the key in the catalogue.
    name: String,
    /// Public key printed by `keys new`, 64 hexadecimal digits.
    #[arg(long, value_name = "HEX")]
    public_key: String,
    /// Enrolment file to write: certificate, trusted authorities and addresses; nothing secret.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    #[command(flatten)]
    rights: Rights,
    #[command(flatten)]
    write: WriteArgs,
}

/// Arguments of `keys renew`.
#[derive(Debug, Args)]
pub struct RenewArgs {
    /// Name of the key in the catalogue.
    name: String,
    /// Enrolment file to write: certificate, trusted authorities and addresses; nothing secret.
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

/// Arguments of `keys enrolled`.
#[derive(Debug, Args)]
pub struct EnrolledArgs {
    /// Your key file.
    key: PathBuf,
    /// Enrolment file from your colleague.
    enrolment: PathBuf,
}

/// Arguments of `keys api`.
#[derive(Debug, Args)]
pub struct ApiArgs {
    /// Name of the key in the catalogue.
    name: String,
    /// Give the key the scope `labels`: it may report outcomes that models learn from.
    #[arg(long)]
    labels: bool,
    /// Rate limit of the API key, in requests a second on each node; 0 for no limit.
    #[arg(long, value_name = "COUNT")]
    requests_per_s: Option<u32>,
    /// The person under whose name the key acts. All keys of a person count as one for approvals.
    #[arg(long, value_name = "NAME")]
    person: Option<String>,
    #[command(flatten)]
    rights: Rights,
    #[command(flatten)]
    write: WriteArgs,
}

/// Arguments of `keys labels`.
#[derive(Debug, Args)]
pub struct LabelsArgs {
    /// Name of the key.
    #[arg(add = completion::object_names(ObjectKind::Key))]
    name: String,
    /// Whether the key has the scope `labels`.
    #[arg(value_enum)]
    permission: Permission,
    #[command(flatten)]
    write: WriteArgs,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
enum Permission {
    Allow,
    Deny,
}

fn role(text: &str) -> Result<Role, String> {
    let known = Role::ALL.into_iter().find(|role| role.as_str() == text);
    known.ok_or_else(|| {
        let all: Vec<&str> = Role::ALL.iter().map(|role| role.as_str()).collect();
        format!("expected one of {}", all.join(", "))
    })
}

/// The value of a key.
#[derive(Default, Serialize, Deserialize)]
struct Key {
    role: Option<Role>,
    #[serde(skip_serializing_if = "Option::is_none")]
    flows: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    regions: Option<Vec<String>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    labels: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    backups: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    drafts: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cases: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    sensitive: Option<bool>,
    #[serde(skip_serializing_if = "Option::is_none")]
    group: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    person: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    requests_per_s: Option<u32>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expires: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    comment: Option<String>,
    /// SHA-256 of a key for HTTP.
    #[serde(skip_serializing_if = "Option::is_none")]
    hash: Option<String>,
    /// Public key of an operator.
    #[serde(skip_serializing_if = "Option::is_none")]
    public_key: Option<String>,
}

#[expect(clippy::ptr_arg, reason = "a filter of an optional vector")]
const fn has_items(names: &Vec<String>) -> bool {
    !names.is_empty()
}

impl Rights {
    fn key(&self) -> Key {
        let Self { role, flows, regions, backups, drafts, cases, sensitive, expires, comment } =
            self.clone();
        let (flows, regions) = (Some(flows), Some(regions));
        let (flows, regions) = (flows.filter(has_items), regions.filter(has_items));
        let [backups, drafts, cases, sensitive] =
            [backups, drafts, cases, sensitive].map(|it| it.then_some(true));
        Key {
            role: Some(role),
            flows,
            regions,
            backups,
            drafts,
            cases,
            sensitive,
            expires,
            comment,
            ..Key::default()
        }
    }
}

/// The name of a key, and what became of it.
#[derive(Default, Serialize)]
struct NamedKey<'a> {
    name: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    public_key: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    cluster_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
}

/// Creates an operator's key.
pub fn new(arguments: &NewArgs, output: &Output) -> CommandResult {
    if arguments.out.exists() {
        return Err(Failure::new(format!(
            "{} exists already: name another file with --out, or remove it",
            arguments.out.display()
        )));
    }
    let passphrase = match (&arguments.new_passphrase_file, arguments.passphrase) {
        (Some(path), _) => Some(read_passphrase(path)?),
        (None, false) => None,
        (None, true) => {
            let first = ask_passphrase("Passphrase: ")?;
            if first != ask_passphrase("Once more: ")? {
                return Err(Failure::new("the two passphrases differ"));
            }
            Some(first)
        }
    };
    if passphrase.as_ref().is_some_and(String::is_empty) {
        return Err(Failure::new("the passphrase is empty"));
    }
    let key = KeyFile::generate(&arguments.name, passphrase.as_deref());
    let key = key.map_err(|error| Failure::new(error.to_string()))?;
    key.file.save(&arguments.out).map_err(|error| Failure::new(error.to_string()))?;
    if output.is_json() {
        let public_key = Some(key.file.public_key.as_str());
        output.json(&NamedKey { name: &arguments.name, public_key, ..NamedKey::default() });
        return Ok(EXIT_OK);
    }
    output.print(format!("{} {}", output.styled(GOOD, "Wrote"), arguments.out.display()));
    output.print("A colleague who is an operator enrols it by");
    output.print(format!(
        "  verdict admin keys enrol {name} --public-key {key} --role ROLE --out {name}.enrolment",
        name = arguments.name,
        key = key.file.public_key,
    ));
    output.print("and sends the file; then");
    output.print(format!(
        "  verdict admin keys enrolled {} {}.enrolment",
        arguments.out.display(),
        arguments.name
    ));
    Ok(EXIT_OK)
}

/// Completes a key file with an enrolment.
pub fn enrolled(arguments: &EnrolledArgs, output: &Output) -> CommandResult {
    let failure = |error: &dyn std::fmt::Display| Failure::new(error.to_string());
    let mut file = KeyFile::load(&arguments.key).map_err(|error| failure(&error))?;
    file.complete(read_enrolment(&arguments.enrolment)?).map_err(|error| failure(&error))?;
    file.save(&arguments.key).map_err(|error| failure(&error))?;
    if output.is_json() {
        let cluster_id = Some(file.cluster_id.as_str());
        output.json(&NamedKey { name: &file.name, cluster_id, ..NamedKey::default() });
    } else {
        let text = format!("{} may be used now.", arguments.key.display());
        output.print(output.styled(GOOD, &text));
    }
    Ok(EXIT_OK)
}

fn read_enrolment(path: &Path) -> Result<Enrolment, Failure> {
    serde_json::from_slice(&data::read_bytes(path)?).map_err(|error| {
        let reason = crate::error_text::json(&error);
        Failure::new(format!("{} is not an enrolment: {reason}", path.display()))
    })
}

/// Runs the key commands that contact the cluster.
pub fn run(command: &KeysCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    match command {
        KeysCommand::New(arguments) => new(arguments, output),
        KeysCommand::Enrolled(arguments) => enrolled(arguments, output),
        KeysCommand::Enrol(arguments) => enrol(arguments, client, output),
        KeysCommand::Renew(RenewArgs { name, out }) => certify(name, out, client, output),
        KeysCommand::Api(arguments) => api(arguments, client, output),
        KeysCommand::Labels(arguments) => state_labels(arguments, client, output),
        KeysCommand::List => list(client, output),
        KeysCommand::SignOut { person, write } => {
            let mut sessions = changes::list(client, ObjectKind::Key)?;
            sessions
                .retain(|it| it.name.starts_with(SESSION_PREFIX) && it.body["person"] == *person);
            if sessions.is_empty() {
                return Err(Failure::new(format!(
                    "{person} has no session: see `verdict admin keys list`"
                )));
            }
            let ends = sessions.iter().map(|it| changes::delete(ObjectKind::Key, &it.name, None));
            changes::propose(client, ends.collect(), write, &format!("sign {person} out"), output)
        }
        KeysCommand::Revoke { name, write } => {
            let current = changes::read(client, ObjectKind::Key, name)?;
            let change = changes::delete(ObjectKind::Key, name, Some(current.revision));
            let why = format!("revoke key {name}");
            changes::propose(client, vec![change], write, &why, output)
        }
    }
}

fn enrol(arguments: &EnrolArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let EnrolArgs { name, public_key, out, rights, write } = arguments;
    let key = Key { public_key: Some(public_key.clone()), ..rights.key() };
    let change = changes::put(ObjectKind::Key, name, Some(0), changes::to_value(&key)?);
    let why = format!("enrol operator {name}");
    changes::propose(client, vec![change], write, &why, output)?;
    if write.dry_run {
        return Ok(EXIT_OK);
    }
    certify(name, out, client, output)
}

/// Requests a certificate and writes the enrolment file for the key's owner.
fn certify(name: &str, out: &Path, client: &mut dyn Client, output: &Output) -> CommandResult {
    let request = CertificateRequest { name: name.to_owned() };
    let enrolment = client.call(&CERTIFY.call(&()).body(&request))?;
    let text = serde_json::to_vec_pretty(&enrolment.json).map_err(anyhow::Error::from)?;
    data::write_bytes(out, &text)?;
    output.print(format!("{} {}: send it to {name}.", output.styled(GOOD, "Wrote"), out.display()));
    Ok(EXIT_OK)
}

fn api(arguments: &ApiArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let ApiArgs { name, labels, requests_per_s, person, rights, write } = arguments;
    let key = format!("vk_{}", hex::encode(rand::random::<[u8; 24]>()));
    let hash = Some(hex::encode(digest(&key)));
    let value = Key {
        hash,
        labels: Some(*labels),
        requests_per_s: *requests_per_s,
        person: person.clone(),
        ..rights.key()
    };
    let change = changes::put(ObjectKind::Key, name, Some(0), changes::to_value(&value)?);
    let why = format!("key {name} for HTTP");
    if write.dry_run {
        return changes::propose(client, vec![change], write, &why, output);
    }
    let silent = Output::silent();
    changes::propose(client, vec![change], write, &why, &silent)?;
    if output.is_json() {
        output.json(&NamedKey { name, key: Some(&key), ..NamedKey::default() });
    } else {
        output.raw(key);
    }
    Ok(EXIT_OK)
}

fn state_labels(arguments: &LabelsArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct Scope {
        labels: bool,
    }
    let LabelsArgs { name, permission, write } = arguments;
    let object = changes::read(client, ObjectKind::Key, name)?;
    if changes::value::<Key>(&object)?.public_key.is_some() {
        return Err(Failure::new(format!(
            "{name} is an operator's key, which reports no outcomes: name a key for HTTP"
        )));
    }
    let mut edited = object.body.clone();
    changes::patch(&mut edited, &Scope { labels: *permission == Permission::Allow })?;
    let edit = Edit { write, why: format!("state the scope labels of key {name}") };
    changes::replace(client, &object, edited, &edit, output)
}

/// Returns whether the node lets this client read keys.
pub(super) fn may_read_keys(client: &mut dyn Client) -> Result<bool, Failure> {
    let session = call_route(client, GET_SESSION.call(&()))?.read()?;
    Ok(session.role == Role::Operator && !session.is_limited)
}

fn list(client: &mut dyn Client, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct Keys {
        keys: Vec<Object>,
    }
    /// Removes the hash, which is of no use to people.
    #[derive(Serialize)]
    struct WithoutHash {
        hash: (),
    }
    let sent = changes::list(client, ObjectKind::Key)?;
    let mut keys: Vec<Object> = sent.iter().map(|key| (**key).clone()).collect();
    for key in &mut keys {
        changes::patch(&mut key.body, &WithoutHash { hash: () })?;
    }
    if output.is_json() {
        output.json(&Keys { keys });
        return Ok(EXIT_OK);
    }
    let rows = keys.iter().map(|object| {
        let key: Key = changes::value(object)?;
        let kind = if key.public_key.is_some() { "operator" } else { "http" };
        let kind = if key.group.is_some() { "group" } else { kind };
        let labels = match key.labels {
            _ if kind != "http" => "",
            Some(true) => "yes",
            Some(false) => "no",
            None if key.role == Some(Role::Operator) => "yes",
            None => "no",
        };
        Ok(vec![
            object.name.clone(),
            kind.to_owned(),
            as_text(&key.role),
            key.flows.unwrap_or_default().join(", "),
            key.regions.unwrap_or_default().join(", "),
            labels.to_owned(),
            as_text(&key.expires),
            as_text(&key.comment),
            if key.backups == Some(true) { "yes" } else { "no" }.to_owned(),
            key.requests_per_s.map(|rate| rate.to_string()).unwrap_or_default(),
            key.person.unwrap_or_default(),
            [(key.drafts, "drafts"), (key.cases, "cases"), (key.sensitive, "sensitive")]
                .map(|(has, scope)| if has == Some(true) { scope } else { "" })
                .join(" "),
        ])
    });
    let rows = rows.collect::<Result<_, Failure>>()?;
    let head = [
        "key",
        "for",
        "role",
        "flows",
        "regions",
        "labels",
        "expires",
        "comment",
        "backups",
        "requests/s",
        "person",
        "scopes",
    ];
    output.table(&head, rows);
    Ok(EXIT_OK)
}
