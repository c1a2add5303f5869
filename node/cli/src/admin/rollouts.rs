//! The commands `verdict admin rollout ...` that change a rollout.

mod answer;
mod create;
pub(crate) mod reports;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, Subcommand};
use serde_json::Value as Json;
use verdict_admin::RolloutRequest;
use verdict_api::{ChangeResponse, ObjectVersion, RolloutVerbRequest};
use verdict_config::ObjectKind;
use verdict_config::definition::{RollbackStrategy, RolloutAction, RolloutMode, RolloutState};

use super::changes::{self, WriteArgs};
use crate::client::{Client, read_part};
use crate::output::{BAD, GOOD, Output};
use crate::{CommandResult, EXIT_OK, completion};

/// Commands for rollouts.
#[derive(Debug, Subcommand)]
pub enum RolloutCommand {
    #[command(flatten)]
    Report(crate::admin::rollouts::reports::ReportCommand),
    /// Create a rollout from a file or from options. It starts at once, unless --draft is given.
    #[command(after_help = create::HELP)]
    Create(create::CreateArgs),
    /// Start a rollout that waits, or run a withdrawn or failed rollout again.
    #[command(after_help = "Example: verdict admin rollout start risk-2")]
    Start(VerbArgs),
    /// Take no further step. The controller still rolls back.
    #[command(after_help = "Example: verdict admin rollout pause risk-2 --why \"the sale begins\"")]
    Pause(VerbArgs),
    /// End a pause or a freeze.
    #[command(after_help = "Example: verdict admin rollout resume risk-2")]
    Resume(VerbArgs),
    /// Keep the traffic as it is. The controller does not roll back either.
    #[command(after_help = "Example: verdict admin rollout freeze risk-2 --why \"wrong labels\"")]
    Freeze(VerbArgs),
    /// Take the next step without its gates. The author cannot skip an approval.
    #[command(after_help = "Example: verdict admin rollout force risk-2 --dry-run")]
    Force(VerbArgs),
    /// Permit the next step, as a releaser who is not the author.
    #[command(after_help = "Example: verdict admin --key bob.key rollout approve risk-2")]
    Approve(VerbArgs),
    /// Return to the champion, also after the promotion.
    #[command(
        after_help = "Example: verdict admin rollout abort risk-2 --segment abroad --dry-run"
    )]
    Abort {
        #[command(flatten)]
        verb: VerbArgs,
        /// The way back; default: immediate.
        #[arg(long, value_parser = strategy_parser())]
        strategy: Option<RollbackStrategy>,
        /// Return only this segment.
        #[arg(long, conflicts_with = "region")]
        segment: Option<String>,
        /// Return only this region.
        #[arg(long)]
        region: Option<String>,
    },
    /// Answer a gate of the step in progress, with a metric or a signature.
    #[command(after_help = answer::HELP)]
    Answer(answer::AnswerArgs),
    /// Delete a rollout with its state. Its split ends at once, and a promotion stays.
    #[command(after_help = "Example: verdict admin rollout delete risk-2")]
    Delete(RolloutArgs),
}

fn strategy_parser() -> impl TypedValueParser<Value = RollbackStrategy> {
    PossibleValuesParser::new(["immediate", "flag", "fallback", "gradual", "segment", "region"])
        .try_map(|name| serde_json::from_value(name.into()))
}

/// Arguments of every command that changes a stored rollout.
#[derive(Debug, Args)]
pub struct RolloutArgs {
    /// Key of the rollout.
    #[arg(id = "rollout", value_name = "KEY", add = completion::object_names(ObjectKind::Rollout))]
    key: String,
    #[command(flatten)]
    write: WriteArgs,
}

impl RolloutArgs {
    fn why(&self, verb: &str) -> String {
        self.write.reason(&format!("verdict admin rollout {verb} {}", self.key))
    }
}

/// Arguments of every verb.
#[derive(Debug, Args)]
pub struct VerbArgs {
    #[command(flatten)]
    target: RolloutArgs,
    /// Id that makes a repeated command harmless; default: a new one.
    #[arg(long, value_name = "ID")]
    request_id: Option<String>,
    /// Act only if the rollout's last entry has this revision.
    #[arg(long, value_name = "REVISION")]
    expected_revision: Option<u64>,
}

impl VerbArgs {
    fn to_request(&self, verb: RolloutAction) -> RolloutRequest {
        let body = RolloutVerbRequest {
            request_id: self.request_id.clone().unwrap_or_else(changes::request_id),
            why: self.target.why(verb.as_str()),
            dry_run: self.target.write.dry_run,
            expected_revision: self.expected_revision,
            ..RolloutVerbRequest::default()
        };
        RolloutRequest { key: self.target.key.clone(), verb, body }
    }
}

/// Runs a command for rollouts.
pub fn run(command: &RolloutCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    use RolloutCommand as C;
    let request = match command {
        C::Report(command) => return crate::admin::rollouts::reports::run(command, client, output),
        C::Create(arguments) => return create::run(arguments, client, output),
        C::Answer(arguments) => return answer::run(arguments, client, output),
        C::Delete(target) => {
            let deletion = vec![changes::delete(ObjectKind::Rollout, &target.key, None)];
            return changes::propose(
                client,
                deletion,
                &target.write,
                &target.why("delete"),
                output,
            );
        }
        C::Start(verb) => verb.to_request(RolloutAction::Start),
        C::Pause(verb) => verb.to_request(RolloutAction::Pause),
        C::Resume(verb) => verb.to_request(RolloutAction::Resume),
        C::Freeze(verb) => verb.to_request(RolloutAction::Freeze),
        C::Force(verb) => verb.to_request(RolloutAction::Force),
        C::Approve(verb) => verb.to_request(RolloutAction::Approve),
        C::Abort { verb, strategy, segment, region } => {
            let mut request = verb.to_request(RolloutAction::Abort);
            let body = &mut request.body;
            (body.strategy, body.segment, body.region) =
                (*strategy, segment.clone(), region.clone());
            request
        }
    };
    send(request, client, output)
}

pub(super) fn send(
    request: RolloutRequest,
    client: &mut dyn Client,
    output: &Output,
) -> CommandResult {
    let response = client.call(&request.route())?;
    let key = request.key;
    if output.is_json() {
        return changes::show_applied(&response, output);
    }
    let effect = match changes::read_change(&response)? {
        ChangeResponse::DryRun(effect) => effect,
        ChangeResponse::Applied(done) => {
            let (kind, revision) = (ObjectKind::RolloutState, Some(done.revision));
            // The verb has succeeded, also if this node cannot show its result yet.
            if let Ok(state) = client.object(kind, &key, revision) {
                output.print(format!("{key}: {}", describe_state(Some(&state.json["body"]))));
            }
            return changes::show_applied(&response, output);
        }
    };
    for difference in &effect.differences {
        let [before, after] = [&difference.before, &difference.after]
            .map(|side| side.as_ref().map(|ObjectVersion { body, .. }| body));
        match difference.kind {
            ObjectKind::RolloutState => {
                output.print(format!(
                    "{} {}",
                    output.styled(BAD, "before"),
                    describe_state(before)
                ));
                output.print(format!(
                    "{}  {}",
                    output.styled(GOOD, "after"),
                    describe_state(after)
                ));
            }
            ObjectKind::RolloutUndo | ObjectKind::Automation => {}
            kind => changes::show_difference(kind, &difference.name, before, after, output),
        }
    }
    changes::show_findings(&effect.findings, output);
    output.print(format!("Would make revision {}.", effect.revision));
    Ok(EXIT_OK)
}

/// Describes the phase and the traffic of a state in one line.
fn describe_state(value: Option<&Json>) -> String {
    let Some(value) = value else { return "not started".to_owned() };
    let Ok(state) = read_part::<RolloutState>(value) else { return value["phase"].to_string() };
    let mut parts = vec![state.phase.to_string()];
    parts.extend((state.mode == RolloutMode::Paused).then(|| "paused".to_owned()));
    parts.extend((state.mode == RolloutMode::Frozen).then(|| "frozen".to_owned()));
    if state.bases.keys().any(|id| id.starts_with("experiment/")) {
        parts.push("the experiment's allocation sets the traffic".to_owned());
    } else if state.phase.is_promoted() {
        parts.push("the challenger decides for all units".to_owned());
    } else if let Some(traffic) = &state.traffic {
        let percent = f64::from(traffic.share.positions()) / 1_000.0;
        let verb = if traffic.shadow { "runs in shadow" } else { "decides" };
        parts.push(format!("the challenger {verb} for {percent} % of the units"));
        for (words, names) in [
            ("only in", &traffic.regions),
            ("not in", &traffic.excluded_regions),
            ("not in the segment", &traffic.excluded_segments),
        ] {
            parts.extend((!names.is_empty()).then(|| format!("{words} {}", names.join(" or "))));
        }
    } else {
        parts.push("the challenger has no traffic".to_owned());
    }
    parts.extend(state.approval.map(|it| format!("{} has approved the next step", it.by)));
    parts.join(", ")
}
