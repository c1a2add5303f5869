//! The commands `verdict admin rules` and `verdict admin flow`.

mod drafts;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value as Json};
use verdict_admin::ObjectChange;
use verdict_api::Object;
use verdict_compiler::{CatalogueObjects, check_catalogue};
use verdict_config::catalogue::{plan_files, read_files, read_yaml};
use verdict_config::{Fault, ObjectId, ObjectKind, ObjectName};
use verdict_rules::RuleLimits;

use super::changes::{self, WriteArgs};
use crate::client::{Client, Sent};
use crate::drafts::Drafting;
use crate::objects::overwrites::ObjectFile;
use crate::output::{BAD, GOOD, Output, as_text};
use crate::{CommandResult, EXIT_FAULTS, EXIT_OK, Failure, catalogue_dir, completion, data};

/// The members of a rule set that commands read.
#[derive(Deserialize)]
pub struct RuleSet {
    /// Name of its flow.
    #[serde(default)]
    pub flow: String,
    /// The rules.
    #[serde(default)]
    pub rules: Vec<Rule>,
}

/// The id of a rule.
#[derive(Deserialize)]
pub struct Rule {
    /// The id.
    pub id: String,
}

/// The members of a flow that commands read.
#[derive(Deserialize)]
struct Flow {
    #[serde(default)]
    fields: Map<String, Json>,
    #[serde(default)]
    rules: Vec<String>,
    record: Option<String>,
}

/// Commands for rule sets.
#[derive(Debug, Subcommand)]
pub enum RulesCommand {
    /// List the rule sets and their drafts.
    #[command(after_help = "Example: verdict admin rules list")]
    List,
    /// Show a rule set or its draft. The output is a file that you can edit and publish.
    #[command(after_help = "Example: verdict admin rules show merchant_risk --draft")]
    Show {
        /// Name of the rule set.
        #[arg(add = completion::object_names(ObjectKind::RuleSet))]
        name: String,
        /// Show your draft, or else the newest one.
        #[arg(long)]
        draft: bool,
    },
    /// Show whether a rule set file could be published, and its diff.
    #[command(after_help = "Example: verdict admin rules check rules/merchant_risk.yaml")]
    Check {
        /// YAML file of the rule set.
        file: PathBuf,
    },
    /// Save a file as a draft, if it compiles and its tests pass. It replaces your last draft of the rule set.
    #[command(after_help = "Example: verdict admin rules draft rules/merchant_risk.yaml")]
    Draft {
        /// YAML file of the rule set.
        file: PathBuf,
        /// Save the file although it takes back published changes.
        #[arg(long)]
        overwrite: bool,
        #[command(flatten)]
        write: WriteArgs,
    },
    /// Run the tests of a rule file, a draft or a published rule set, with the published lists,
    /// tables and flows.
    #[command(after_help = "Example: verdict admin rules test merchant_risk --draft")]
    Test {
        /// Name of the rule set, or a YAML file.
        #[arg(add = completion::object_names(ObjectKind::RuleSet))]
        name: String,
        /// Test your draft, or else the newest one.
        #[arg(long)]
        draft: bool,
    },
    /// Publish a draft or a file in one change set. A draft is merged with later changes of its rule set.
    #[command(after_help = "Example: verdict admin rules publish merchant_risk --why \"case 12\"")]
    Publish {
        /// Name of the rule set of your draft, name of a colleague's draft, or a YAML file.
        #[arg(add = completion::object_names(ObjectKind::RuleSet))]
        name: String,
        /// Publish the file although it takes back published changes.
        #[arg(long)]
        overwrite: bool,
        #[command(flatten)]
        write: WriteArgs,
    },
}

/// Commands for flows.
#[derive(Debug, Subcommand)]
pub enum FlowCommand {
    /// List the flows.
    #[command(after_help = "Example: verdict admin flow list")]
    List,
    /// Show a flow.
    #[command(after_help = "Example: verdict admin flow show merchant_onboarding")]
    Show {
        /// Name of the flow.
        #[arg(add = completion::object_names(ObjectKind::Flow))]
        name: String,
    },
}

/// Runs a flow command.
pub fn run_flow(command: &FlowCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct Flows {
        flows: Vec<Sent<Object>>,
    }
    if let FlowCommand::Show { name } = command {
        return changes::show_object(client, ObjectKind::Flow, name, output);
    }
    let flows = changes::list(client, ObjectKind::Flow)?;
    if output.is_json() {
        output.json(&Flows { flows });
        return Ok(EXIT_OK);
    }
    let rows = flows.iter().map(|object| {
        let Flow { fields, rules, record } = changes::value(object)?;
        Ok(vec![
            object.name.clone(),
            fields.len().to_string(),
            rules.join(", "),
            as_text(&record),
            object.revision.to_string(),
        ])
    });
    let rows = rows.collect::<Result<_, Failure>>()?;
    output.table(&["flow", "fields", "rules", "record", "revision"], rows);
    Ok(EXIT_OK)
}

/// Runs a rule set command.
pub fn run(command: &RulesCommand, client: &mut dyn Client, output: &Output) -> CommandResult {
    match command {
        RulesCommand::List => list(client, output),
        RulesCommand::Show { name, draft: false } => {
            changes::show_object(client, ObjectKind::RuleSet, name, output)
        }
        RulesCommand::Show { name, draft: true } => {
            let draft = drafts::find(client, name, output)?;
            let revision = draft.view.revision;
            changes::show_value(ObjectKind::RuleSet, name, revision, &draft.change.body, output);
            Ok(EXIT_OK)
        }
        RulesCommand::Check { file } => {
            let change = prepare_put(client, file, false, output)?;
            let write = WriteArgs { dry_run: true, ..WriteArgs::default() };
            let mut drafting = Drafting::new(client, "check", output);
            changes::propose(&mut drafting, vec![change], &write, "check", output)
        }
        RulesCommand::Draft { file, overwrite, write } => {
            let change = prepare_put(client, file, *overwrite, output)?;
            drafts::save(client, change, write, output)
        }
        RulesCommand::Test { name, draft } => test(client, name, *draft, output),
        RulesCommand::Publish { name, overwrite, write } if Path::new(name).is_file() => {
            let change = prepare_put(client, Path::new(name), *overwrite, output)?;
            let why = format!("publish rule set {}", change.name);
            changes::propose(client, vec![change], write, &why, output)
        }
        RulesCommand::Publish { name, write, .. } => drafts::publish(client, name, write, output),
    }
}

/// Returns the change that puts a file, unless the file would take back published changes.
fn prepare_put(
    client: &mut dyn Client,
    path: &Path,
    overwrite: bool,
    output: &Output,
) -> Result<ObjectChange, Failure> {
    let file = read_rules(path)?;
    let kind = file.id.kind;
    let name = file.id.name.to_string();

    let published = changes::list(client, kind)?;
    let Some(present) = published.iter().find(|object| object.name == name) else {
        return Ok(changes::put(kind, &name, Some(0), file.body));
    };
    let put = |body: Json| changes::put(kind, &name, Some(present.revision), body);
    if file.copied_revision == Some(present.revision) {
        return Ok(put(file.body));
    }

    let caller = drafts::read_caller(client)?;
    if overwrite {
        file.name_overwritten(client, &caller, &present.body, output);
        return Ok(put(file.body));
    }

    let copied_revision = file.copied_revision.filter(|revision| *revision < present.revision);
    let base_revision = match copied_revision {
        Some(revision) => Some(revision),
        None => drafts::find_base_revision(client, &name)?,
    };
    Ok(put(file.reconcile(client, &caller, &present.body, base_revision, output)?))
}

fn read_rules(path: &Path) -> Result<ObjectFile, Failure> {
    #[derive(Deserialize)]
    struct RuleSetName {
        rule_set: String,
    }
    let bytes = data::read_bytes(path)?;
    let text = String::from_utf8(bytes)
        .map_err(|_| Failure::new(format!("{} is not UTF-8: save it as UTF-8", path.display())))?;
    let file = path.display().to_string();
    let body = read_yaml(&file, &text)?.json;
    let RuleSetName { rule_set } = RuleSetName::deserialize(&body)
        .map_err(|_| Failure::new(format!("{file} says no rule_set")))?;

    let kind = ObjectKind::RuleSet;
    let heading = changes::heading(kind, &rule_set);
    let copied_revision = text.lines().find_map(|line| line.split_once(&heading)?.1.parse().ok());

    let name = ObjectName::new(kind, rule_set.as_str()).map_err(|fault| vec![fault])?;
    Ok(ObjectFile { id: ObjectId { kind, name }, body, copied_revision })
}

fn list(client: &mut dyn Client, output: &Output) -> CommandResult {
    #[derive(Serialize)]
    struct RuleSets<'a> {
        rule_sets: &'a [Sent<Object>],
        drafts: &'a [&'a str],
    }
    let published = changes::list(client, ObjectKind::RuleSet)?;
    let open = drafts::list(client)?;
    let mut drafts: Vec<&str> = open.iter().map(|draft| draft.change.name.as_str()).collect();
    drafts.sort_unstable();
    drafts.dedup();
    if output.is_json() {
        output.json(&RuleSets { rule_sets: &published, drafts: &drafts });
        return Ok(EXIT_OK);
    }
    let rows = published.iter().map(|set| {
        let RuleSet { flow, rules } = changes::value(set)?;
        let draft = if drafts.contains(&set.name.as_str()) { "yes" } else { "" };
        let (rules, revision) = (rules.len().to_string(), set.revision.to_string());
        Ok(vec![set.name.clone(), flow, rules, revision, draft.to_owned()])
    });
    let rows = rows.collect::<Result<_, Failure>>()?;
    output.table(&["rule set", "flow", "rules", "revision", "draft"], rows);
    Ok(EXIT_OK)
}

/// The result of a rule set's tests.
#[derive(Serialize)]
struct TestResult<'a> {
    rule_set: &'a str,
    run: usize,
    passed: usize,
    failed: usize,
    never_hit: &'a [String],
    faults: &'a [Fault],
}

fn test(client: &mut dyn Client, name: &str, draft: bool, output: &Output) -> CommandResult {
    let path = Path::new(name);
    let tested = match (path.is_file(), draft) {
        (true, _) => Some(read_rules(path).map(|file| (file.id.name.to_string(), file.body))?),
        (false, true) => Some((name.to_owned(), drafts::find(client, name, output)?.change.body)),
        (false, false) => None,
    };
    let mut objects = fetch(client)?;
    let name = match tested {
        None => name.to_owned(),
        Some((name, body)) => {
            let kind = ObjectKind::RuleSet;
            let object = ObjectName::new(kind, name.as_str()).map_err(|fault| vec![fault])?;
            objects.insert(ObjectId { kind, name: object }, body);
            name
        }
    };
    // The objects are converted to files and read like in `verdict test`, so that faults have
    // locations.
    let plan = plan_files(&read_files(&BTreeMap::new())?, &objects)?;
    let files: BTreeMap<String, Vec<u8>> = plan.writes.into_iter().collect();
    let text = read_files(&files)?;
    let report = check_catalogue(&CatalogueObjects::from(&text), None, RuleLimits::default());
    let tests = report.tests.iter().find(|tests| tests.rule_set == name);
    let object = format!("rule_set/{name}");
    let faults: Vec<_> = report
        .blocking()
        .into_iter()
        .filter(|fault| fault.object.to_string() == object)
        .map(|fault| text.locate(&fault.object, fault.fault))
        .collect();
    let Some(tests) = tests else {
        if faults.is_empty() {
            return Err(Failure::new(format!("there is no rule set {name:?}")));
        }
        return Err(Failure::Faults(faults));
    };
    let (run, passed) = (tests.report.results.len(), tests.report.passed());
    if output.is_json() {
        let (never_hit, failed) = (&tests.report.never_hit, run - passed);
        let (rule_set, faults) = (&name, &faults);
        output.json(&TestResult { rule_set, run, passed, failed, never_hit, faults });
    } else {
        output.faults(&faults);
        let style = if passed == run { GOOD } else { BAD };
        output.print(output.styled(style, &format!("{passed} of {run} tests passed")));
        if !tests.report.never_hit.is_empty() {
            output.print(format!("No test hits {}.", tests.report.never_hit.join(", ")));
        }
    }
    Ok(if passed == run && faults.is_empty() { EXIT_OK } else { EXIT_FAULTS })
}

/// Fetches all objects that rules can refer to. Rules cannot refer to models.
fn fetch(client: &mut dyn Client) -> Result<BTreeMap<ObjectId, Json>, Failure> {
    let mut objects = BTreeMap::new();
    let kinds = ObjectKind::ALL.into_iter().filter(|kind| catalogue_dir::has_files(*kind));
    for kind in kinds.filter(|kind| *kind != ObjectKind::Model) {
        for object in changes::list(client, kind)? {
            let name = ObjectName::new(kind, object.name.as_str()).map_err(|fault| vec![fault])?;
            objects.insert(ObjectId { kind, name }, object.body.clone());
        }
    }
    Ok(objects)
}
