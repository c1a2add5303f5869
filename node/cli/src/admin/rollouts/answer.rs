//! The command `verdict admin rollout answer`.

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use verdict_admin::{AnswerRequest, KeyFile};
use verdict_api::{GateAnswerRequest, SignedAnswer};
use verdict_config::ObjectKind;
use verdict_config::definition::GateAnswer;

use super::RolloutArgs;
use crate::admin::changes;
use crate::client::{Client, read_passphrase};
use crate::output::Output;
use crate::{CommandResult, Failure};

pub(super) const HELP: &str = "Example: verdict admin rollout answer risk-2 complaints --value 3
         verdict admin rollout answer risk-2 audit --pass --sign-with audit.key";

/// Arguments of `rollout answer`.
#[derive(Debug, Args)]
#[command(group(ArgGroup::new("result").required(true).args(["value", "pass", "fail"])))]
pub struct AnswerArgs {
    #[command(flatten)]
    target: RolloutArgs,
    /// Name of the gate.
    gate: String,
    /// The metric, for a gate that names your key.
    #[arg(long, allow_negative_numbers = true, conflicts_with = "sign_with")]
    value: Option<f64>,
    /// Sign that the gate passes.
    #[arg(long, requires = "sign_with")]
    pass: bool,
    /// Sign that the gate does not pass.
    #[arg(long, requires = "sign_with")]
    fail: bool,
    /// The gate's key, from `verdict admin keys new`. It needs no enrolment.
    #[arg(long, value_name = "FILE")]
    sign_with: Option<PathBuf>,
    /// File with the passphrase of the gate's key.
    #[arg(long, value_name = "FILE", requires = "sign_with")]
    sign_passphrase_file: Option<PathBuf>,
}

pub(super) fn run(
    arguments: &AnswerArgs,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let AnswerArgs { target, gate, value, sign_with, .. } = arguments;
    let body = GateAnswerRequest {
        request_id: changes::request_id(),
        why: target.why("answer"),
        dry_run: target.write.dry_run,
        gate: gate.clone(),
        value: *value,
        signed: sign_with.as_ref().map(|file| sign(arguments, file, client)).transpose()?,
    };
    let request = AnswerRequest { key: target.key.clone(), body }.route();
    changes::show_applied(&client.call(&request)?, output)
}

fn sign(
    arguments: &AnswerArgs,
    file: &Path,
    client: &mut dyn Client,
) -> Result<SignedAnswer, Failure> {
    let passphrase = arguments.sign_passphrase_file.as_deref().map(read_passphrase).transpose()?;
    let file = KeyFile::load(file).map_err(|error| Failure::new(error.to_string()))?;
    let signer = file.open(passphrase.as_deref()).and_then(|key| key.signer());
    let signer = signer.map_err(|error| Failure::new(error.to_string()))?;
    let key = &arguments.target.key;
    let state = changes::value(&changes::read(client, ObjectKind::RolloutState, key)?)?;
    let status = client.status()?.json;
    let cluster = status["cluster"]["cluster_id"].as_str().map(str::to_owned);
    let (gate, passed, at) =
        (arguments.gate.clone(), arguments.pass, verdict_supervision::clock::now());
    let answer = GateAnswer { gate, passed, cluster, at, ..GateAnswer::default() };
    let signature = hex::encode(signer.sign_answer(key, &state, &answer));
    Ok(SignedAnswer { passed, at, signature })
}
