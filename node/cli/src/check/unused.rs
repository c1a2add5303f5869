//! The findings of `check` that need a node: rules that no longer fire, and flags without callers.

use clap::Args;
use serde_json::Value as Json;
use verdict_api::{MONITORING, MonitoringParameters};
use verdict_compiler::ObjectFinding;
use verdict_config::catalogue::CatalogueText;
use verdict_config::time::DurationMs;
use verdict_config::{ObjectKind, TimestampMs};
use verdict_monitoring::report::{MonitoringOverview, Unused};

use crate::Failure;
use crate::admin::monitor::parse_duration;
use crate::client::call_route;
use crate::connect::Target;
use crate::output::Output;

/// The node that `check` asks.
#[derive(Debug, Args)]
pub struct LiveArgs {
    /// Also ask a node for rules that no longer fire and flags that are no longer evaluated. A URL
    /// alone does the same, but the check then passes without the node.
    #[arg(long)]
    live: bool,
    /// Warn about what is unused for this long, such as 30d; default: the node's setting.
    #[arg(long, value_name = "DURATION", value_parser = parse_duration)]
    unused_after: Option<DurationMs>,
    #[command(flatten)]
    target: Target,
}

/// Adds the findings for the folder's objects. Returns the time since which every node has watched.
pub(super) fn add_findings(
    arguments: &LiveArgs,
    text: &CatalogueText,
    findings: &mut Vec<ObjectFinding>,
    output: &Output,
) -> Result<Option<TimestampMs>, Failure> {
    let is_required = arguments.live || arguments.unused_after.is_some();
    if !is_required && arguments.target.url.is_none() {
        return Ok(None);
    }
    let overview = match ask(arguments) {
        Ok(overview) => overview,
        Err(failure) if is_required => return Err(failure),
        Err(_) => {
            output.warn("unused rules and flags are not known: --live shows the node's error");
            return Ok(None);
        }
    };
    match overview.watched_since {
        Some(since) => output.note(format!("the nodes have watched rules and flags since {since}")),
        None => output.warn(format!(
            "unused rules and flags are not known without the data of every node. {}",
            overview.coverage.notes.join(" ")
        )),
    }
    findings.extend(overview.unused.iter().filter_map(|unused| locate(text, unused)));
    Ok(overview.watched_since)
}

fn ask(arguments: &LiveArgs) -> Result<MonitoringOverview, Failure> {
    let parameters = MonitoringParameters { last: None, unused_after: arguments.unused_after };
    call_route(&mut arguments.target.connect()?, MONITORING.call(&parameters))?.read()
}

/// Returns the finding, unless the folder no longer has the rule or the flag.
fn locate(text: &CatalogueText, unused: &Unused) -> Option<ObjectFinding> {
    text.objects.iter().find_map(|(id, object)| {
        let (kind, path) = match (id.kind, &unused.flow) {
            (ObjectKind::Flag, None) if id.name.as_str() == unused.name => {
                ("unused_flag", String::new())
            }
            (ObjectKind::RuleSet, Some(flow)) if object.body["flow"] == *flow => {
                let rule =
                    unused.name.strip_prefix(&format!("{}/", id.name)).unwrap_or(&unused.name);
                let rules: &[Json] = object.body["rules"].as_array()?;
                (
                    "unused_rule",
                    format!("rules[{}]", rules.iter().position(|found| found["id"] == rule)?),
                )
            }
            _ => return None,
        };
        Some(ObjectFinding::new(id.clone(), kind, path, unused.message.clone()))
    })
}
