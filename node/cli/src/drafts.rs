//! The commands `drafts` and `admin drafts`.

pub mod evidence;
mod saving;

use clap::{Args, Subcommand};
use verdict_api::{
    self as api, BacktestRequest, Call, DraftList, DraftState, DraftView, Object, PublishDraft,
    Typed,
};
use verdict_config::definition::{DraftBacktest, DraftedChange};
use verdict_config::{ObjectKind, TimestampMs};
use verdict_history::backtest::{effect_table, false_alarm_text, impact_text, outcome_table};

pub use saving::Drafting;

use crate::accept::AcceptArgs;
use crate::admin::changes::show_lines;
use crate::backtest::print_table;
use crate::backtest::records::run_job;
use crate::client::{Client, HttpClient, call_route};
use crate::output::{HEAD, Output, WARN, as_text};
use crate::{CommandResult, Failure, completion};

/// The digits of a content hash that people read and type.
const CONTENT_CHARS: usize = 12;

/// Arguments of `drafts`.
#[derive(Debug, Args)]
pub struct DraftsArgs {
    #[command(subcommand)]
    command: HttpCommand,
}

#[derive(Debug, Subcommand)]
enum HttpCommand {
    #[command(flatten)]
    Shared(DraftCommand),
    /// Run a draft on the cluster's records, and store the totals in it.
    #[command(after_help = "Example: verdict drafts backtest stricter --flow payment")]
    Backtest {
        #[command(flatten)]
        draft: DraftName,
        /// The flow.
        #[arg(long, value_name = "FLOW")]
        flow: String,
        /// Only decisions from this time on.
        #[arg(long, value_name = "TIME", value_parser = TimestampMs::parse)]
        since: Option<TimestampMs>,
    },
    /// Export or verify the chain from a draft to its rollback. Same as `verdict admin evidence`.
    #[command(after_help = evidence::HELP)]
    Evidence(evidence::EvidenceArgs),
}

/// The name of a draft as an argument.
#[derive(Debug, Args)]
pub struct DraftName {
    /// Name of the draft.
    #[arg(add = completion::object_names(ObjectKind::ChangeDraft))]
    name: String,
}

/// The commands for drafts that both ports have.
#[derive(Debug, Subcommand)]
pub enum DraftCommand {
    /// List the drafts. `--as-draft NAME` of `apply` and `admin` saves one.
    #[command(after_help = "Example: verdict drafts list")]
    List,
    /// Show a draft: its diff, tests, backtest, comments and approvals.
    #[command(after_help = "Example: verdict drafts show stricter")]
    Show(DraftName),
    /// Add a comment.
    #[command(after_help = "Example: verdict drafts comment stricter \"why not 600?\"")]
    Comment {
        /// The draft.
        #[command(flatten)]
        draft: DraftName,
        /// The comment.
        text: String,
    },
    /// Approve the content that you have read.
    #[command(after_help = "Example: verdict drafts approve stricter 3f9a1c0b77de")]
    Approve {
        /// The draft.
        #[command(flatten)]
        draft: DraftName,
        /// The hash that `drafts show` prints.
        content: String,
    },
    /// Publish a draft, now or at a set time.
    #[command(after_help = "Example: verdict drafts publish stricter --at 2027-01-04T06:00:00Z")]
    Publish {
        /// The draft.
        #[command(flatten)]
        draft: DraftName,
        /// Publish at this time.
        #[arg(long, value_name = "TIME", value_parser = TimestampMs::parse)]
        at: Option<TimestampMs>,
        /// Publish without an approval, for this reason. It raises an alert.
        #[arg(long, value_name = "REASON", conflicts_with = "at")]
        emergency: Option<String>,
        /// The accepted findings.
        #[command(flatten)]
        accepted: AcceptArgs,
        /// Reason to accept them.
        #[arg(long, value_name = "TEXT", requires = "accept", conflicts_with = "at")]
        why: Option<String>,
    },
    /// Cancel a scheduled publication.
    #[command(after_help = "Example: verdict drafts unschedule stricter")]
    Unschedule(DraftName),
    /// Delete a draft that is not published.
    #[command(after_help = "Example: verdict drafts discard stricter")]
    Discard(DraftName),
}

impl DraftName {
    fn call<B, R>(&self, route: &Typed<api::DraftParameters, B, R>) -> Call<B, R> {
        route.call(&api::DraftParameters { key: self.name.clone() })
    }

    fn read(&self, client: &mut dyn Client) -> Result<DraftView, Failure> {
        call_route(client, self.call(&api::GET_DRAFT))?.read()
    }
}

/// Runs a command over HTTP. `connect` is not called for one that needs no node.
pub fn run_over_http(
    arguments: &DraftsArgs,
    connect: impl FnOnce() -> Result<HttpClient, Failure>,
    output: &Output,
) -> CommandResult {
    match &arguments.command {
        HttpCommand::Shared(command) => run(command, &mut connect()?, output),
        HttpCommand::Evidence(arguments) => {
            evidence::run(arguments, || Ok(Box::new(connect()?)), output)
        }
        HttpCommand::Backtest { draft, flow, since } => {
            let (mut client, flow, name) =
                (connect()?, Some(flow.clone()), Some(draft.name.clone()));
            let request =
                BacktestRequest { flow, since: *since, draft: name, ..Default::default() };
            let job = run_job(&client, &request, output)?;
            let attach =
                draft.call(&api::ATTACH_BACKTEST).body(&api::AttachBacktest { id: job.id.clone() });
            call_route(&mut client, attach)?.show(output, |_| {
                job.report.iter().for_each(|report| crate::backtest::show_report(report, output));
            })
        }
    }
}

/// Runs a command for drafts.
pub fn run(command: &DraftCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    let call = match command {
        DraftCommand::List => {
            return call_route(client, api::LIST_DRAFTS.call(&()))?
                .show(output, |list| show_list(&list, output));
        }
        DraftCommand::Show(draft) => {
            let response = call_route(client, draft.call(&api::GET_DRAFT))?;
            return response.show(output, |found| show(client, &found, output));
        }
        DraftCommand::Discard(draft) => {
            let response = call_route(client, draft.call(&api::DISCARD_DRAFT))?;
            return response.show(output, |_| output.print(format!("Discarded {}.", draft.name)));
        }
        DraftCommand::Comment { draft, text } => {
            draft.call(&api::COMMENT_DRAFT).body(&api::TextRequest { text: text.clone() })
        }
        DraftCommand::Unschedule(draft) => draft.call(&api::UNSCHEDULE_DRAFT),
        DraftCommand::Approve { draft, content } => {
            let whole = Some(draft.read(client)?.draft.content);
            let whole =
                whole.filter(|it| content.len() >= CONTENT_CHARS && it.starts_with(content));
            let content = whole.unwrap_or_else(|| content.clone());
            draft.call(&api::APPROVE_DRAFT).body(&api::ApproveDraft { content })
        }
        DraftCommand::Publish { draft, at, emergency, accepted, why } => {
            let (content, emergency) = (draft.read(client)?.draft.content, emergency.clone());
            draft.call(&api::PUBLISH_DRAFT).body(&PublishDraft {
                content,
                at: *at,
                emergency,
                accept: accepted.accept.clone(),
                why: why.clone(),
                rollout: None,
            })
        }
    };
    call_route(client, call)?.show(output, |found| output.print(standing(&found)))
}

/// Returns the state of a draft with the next step.
fn standing(DraftView { name, revision, state, needs, draft, .. }: &DraftView) -> String {
    let text = match state {
        DraftState::Waiting => format!(
            "needs another {}: verdict drafts approve {name} {:.CONTENT_CHARS$}",
            as_text(needs),
            draft.content
        ),
        DraftState::Ready => format!("is ready: verdict drafts publish {name}"),
        DraftState::Scheduled => {
            format!("will be published at {}.", as_text(&draft.schedule.as_ref().map(|it| it.at)))
        }
        DraftState::Outdated => {
            "is outdated, because one of its objects has changed: add that change, and save it again.".to_owned()
        }
        DraftState::Published => format!("is published, as revision {revision}."),
    };
    format!("The draft {name} {text}")
}

fn show_list(list: &DraftList, output: &Output) {
    let row = |DraftView { name, state, needs, draft, .. }: &DraftView| {
        let count = draft.changes.len().to_string();
        vec![
            name.clone(),
            as_text(state),
            as_text(needs),
            draft.authors.join(", "),
            count,
            draft.why.clone(),
        ]
    };
    output.table(
        &["draft", "state", "needs", "authors", "changes", "why"],
        list.drafts.iter().map(row).collect(),
    );
}

fn describe_backtest(backtest: Option<&DraftBacktest>) -> String {
    let Some(DraftBacktest { flow, decisions, changed, caught, false_alarms, impact, .. }) =
        backtest
    else {
        return "none".to_owned();
    };

    // An older backtest does not say whether labels are missing, so some may be.
    let unlabelled = impact.as_ref().map_or([1; 2], |impact| impact.unlabelled_alarms);
    let [before, after] =
        [0, 1].map(|side: usize| false_alarm_text(false_alarms[side], unlabelled[side]));
    let cost = match impact {
        Some(impact) => impact_text(impact),
        None => "An older release made this backtest, so it lacks outcomes and money.".to_owned(),
    };

    format!(
        "{changed} of {decisions} decisions of {flow} change; caught from {} to {}, false alarms \
         from {before} to {after}.\n{cost}",
        caught[0], caught[1]
    )
}

fn show_backtest(backtest: Option<&DraftBacktest>, output: &Output) {
    output.print(format!("Backtest: {}", describe_backtest(backtest)));

    let Some(impact) = backtest.and_then(|backtest| backtest.impact.as_deref()) else { return };
    print_table(effect_table(impact), output);
    print_table(outcome_table(impact), output);
    output.print("");
    impact.warnings.iter().for_each(|warning| output.print(output.styled(WARN, warning)));
}

fn show(client: &mut dyn Client, found: &DraftView, output: &Output) {
    let draft = &found.draft;
    output.print(
        output.styled(
            HEAD,
            &format!("{}, by {}: {}", found.name, draft.authors.join(", "), draft.why),
        ),
    );
    for DraftedChange { kind, name, expected_revision, body, patch } in &draft.changes {
        if *patch {
            output.print(format!("{kind} {name}"));
            for (field, sign) in [("remove", '-'), ("add", '+')] {
                let entries = body[field].as_array().into_iter().flatten();
                entries.for_each(|entry| output.line(format!("  {sign} {entry}")));
            }
            continue;
        }
        let revision = Some(*expected_revision)
            .filter(|_| found.state == DraftState::Published || !found.conflicts.is_empty());
        let before = (*expected_revision > 0)
            .then(|| client.object(*kind, name, revision).and_then(|it| it.read::<Object>()));
        if matches!(before, Some(Err(_))) {
            output.warn(format!(
                "the earlier value of {kind}/{name} cannot be read, so all its lines look new"
            ));
        }
        if *kind != ObjectKind::Source {
            // An approver must see every line.
            let before = before.and_then(Result::ok).map(|it| it.body);
            show_lines(
                &format!("{kind} {name}"),
                [before.as_ref(), Some(body)],
                usize::MAX,
                output,
            );
        }
    }
    output.print(format!("Content: {:.CONTENT_CHARS$}", draft.content));
    output.print(format!("Tests that pass: {}", draft.tests_passed));
    show_backtest(draft.backtest.as_ref(), output);
    draft.comments.iter().for_each(|it| output.line(format!("{} {}: {}", it.at, it.by, it.text)));
    draft
        .approvals
        .iter()
        .for_each(|it| output.print(format!("{} {} approved, as {}.", it.at, it.by, it.role)));
    draft
        .failure
        .iter()
        .for_each(|it| output.print(output.styled(WARN, &format!("It failed at its time: {it}"))));
    output.print(standing(found));
}
