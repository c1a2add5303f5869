//! The commands `dev`, `node` and `check-config`, which run or check one node.

use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use clap::Args;
use parking_lot::Mutex;
use serde_json::{Value as Json, json};
use verdict_cli::device::DeviceArgs;
use verdict_cli::output::{FAINT, GOOD, HEAD, Output, WARN};
use verdict_cli::{CommandResult, EXIT_OK, Failure, data, settings};
use verdict_config::settings::{Role, Settings};
use verdict_server::http::console::{Console, SignInOffer};
use verdict_server::logging;

use crate::demo::live::{self, LiveDemo};
use crate::folder_sync::Synced;
use crate::process::{self, NodeError, NodeEvent, NodeStart};
use crate::{console_files, demo_files};

pub const SETTINGS_HELP: &str =
    "Every setting can be given in the file, in the environment and with --set, \
later ones win:
  [http] address = \"127.0.0.1:7700\"      in the file
  VERDICT_HTTP_ADDRESS=127.0.0.1:7700    in the environment
  --set http.address=127.0.0.1:7700      on the command line

Example: verdict node --config node.toml";

/// The advice of a program that was built with the profile `dev`.
const QUICK_BUILD: &str = "a quick build; for full speed use `cargo run --release` or a package";

const DEMO_FLOW: &str = "merchant_onboarding";

/// Arguments of `dev`.
#[derive(Debug, Args)]
pub struct DevArgs {
    /// Catalogue folder to serve and watch; default: the demo in ./verdict-dev/catalogue.
    #[arg(long, value_name = "DIR")]
    pub catalogue: Option<PathBuf>,
    /// Fill the demo with 105 days of generated payments, and go on sending some.
    #[arg(long, conflicts_with = "catalogue")]
    pub live: bool,
    /// Let the node run learning jobs, as --live does.
    #[arg(long)]
    pub learning: bool,
    #[command(flatten)]
    pub node: DevNodeArgs,
}

/// The arguments that `dev` and `quickstart` share.
#[derive(Debug, Args)]
pub struct DevNodeArgs {
    /// Folder for the node's state.
    #[arg(long = "dir", value_name = "DIR", default_value = "verdict-dev")]
    pub state_dir: PathBuf,
    /// Setting to override, for example http.address=127.0.0.1:8800.
    #[arg(long = "set", value_name = "PATH=VALUE")]
    assignments: Vec<String>,
    #[command(flatten)]
    device: DeviceArgs,
}

/// Arguments of `node` and `check-config`.
#[derive(Debug, Args)]
pub struct NodeArgs {
    /// Settings file (TOML).
    #[arg(long, value_name = "FILE")]
    config: PathBuf,
    /// Setting to override, for example http.address=127.0.0.1:8800.
    #[arg(long = "set", value_name = "PATH=VALUE")]
    assignments: Vec<String>,
    #[command(flatten)]
    device: DeviceArgs,
}

fn load(arguments: &NodeArgs) -> Result<Settings, Failure> {
    settings::load_file(&arguments.config, &arguments.device.added_to(&arguments.assignments))
}

/// Checks a settings file and prints the effective settings.
pub fn check_config(arguments: &NodeArgs, output: &Output) -> CommandResult {
    let settings = load(arguments)?;
    let faults = process::check_settings(&settings);
    if !faults.is_empty() {
        return Err(Failure::Faults(faults));
    }
    let redacted = settings::redacted(&settings);
    if output.is_json() {
        output.json(&redacted);
        return Ok(EXIT_OK);
    }
    output.print(format!("{} {}", arguments.config.display(), output.styled(GOOD, "is valid")));
    let mut rows = Vec::new();
    for (section, members) in redacted.as_object().into_iter().flatten() {
        match members.as_object() {
            Some(members) => rows.extend(
                members
                    .iter()
                    .map(|(key, value)| vec![format!("{section}.{key}"), value.to_string()]),
            ),
            None => rows.push(vec![section.clone(), members.to_string()]),
        }
    }
    output.table(&["setting", "value"], rows);
    Ok(EXIT_OK)
}

/// Runs a node from a settings file.
pub fn node(arguments: &NodeArgs, output: &Output) -> CommandResult {
    let settings = load(arguments)?;
    logging::start(&settings.log).map_err(Failure::new)?;
    tracing::info!(settings = %settings::redacted(&settings), "effective settings");
    if cfg!(debug_assertions) {
        tracing::info!("{QUICK_BUILD}");
    }
    let output = output.clone();
    run(
        NodeStart {
            settings,
            keys: Vec::new(),
            folder_key: None,
            is_development: false,
            console: Console::new(console_files::FILES, None, None),
            live: None,
        },
        move |event| log_event(&event, &output),
    )
}

/// Logs a node's events. Faults of the catalogue folder are also printed.
fn log_event(event: &NodeEvent, output: &Output) {
    match event {
        NodeEvent::Ready { address, tls, flows, revision, .. } => {
            tracing::info!(%address, tls, flows = flows.len(), revision, "ready");
            if output.is_json() {
                let url = format!("{}://{address}", if *tls { "https" } else { "http" });
                let names: Vec<&str> = flows.iter().map(|(name, _)| name.as_str()).collect();
                output.json(&json!({ "url": url, "revision": revision, "flows": names }));
            }
        }
        NodeEvent::Draining => tracing::info!("draining"),
        NodeEvent::Folder(Synced::Refused(faults)) => {
            tracing::warn!(
                faults = faults.len(),
                "the catalogue folder has faults; the last good state serves on"
            );
            output.faults(faults);
        }
        NodeEvent::Folder(Synced::Waiting(faults)) => {
            tracing::warn!(
                "saves in the catalogue folder cannot be applied yet; they are tried again"
            );
            output.faults(faults);
        }
        NodeEvent::Folder(Synced::Applied { revision, changes }) => {
            tracing::info!(revision, changes = changes.len(), "saved files were applied");
        }
        NodeEvent::Folder(Synced::Written { files }) => {
            tracing::info!(files = files.len(), "changes were written to the folder");
        }
        NodeEvent::Folder(Synced::Corrected { revision }) => {
            tracing::info!(revision, "the catalogue folder has no faults any more");
        }
        NodeEvent::Folder(Synced::Unchanged) => {}
    }
}

fn run(start: NodeStart, on_event: impl Fn(NodeEvent) + Send + Sync + 'static) -> CommandResult {
    match process::run(start, on_event) {
        Ok(()) => Ok(EXIT_OK),
        Err(NodeError::Settings(faults)) => Err(Failure::Faults(faults)),
        Err(error) => Err(Failure::new(error.to_string())),
    }
}

/// The additions of `quickstart` to the start of a development node.
pub struct Introduction {
    /// Work with the node's URL. The node's link follows when it has ended.
    pub prepare: Box<dyn FnOnce(String) + Send>,
    /// The flow and the input of the example request.
    pub example: Option<(String, Json)>,
    pub next_steps: String,
}

/// Runs a development node with everything embedded.
pub fn dev(
    arguments: &DevArgs,
    introduction: Option<Introduction>,
    output: &Output,
) -> CommandResult {
    let absolute = |path: &Path| std::path::absolute(path).unwrap_or_else(|_| path.to_owned());
    let dir = absolute(&arguments.node.state_dir);
    let catalogue = match &arguments.catalogue {
        Some(folder) if !folder.is_dir() => {
            let text = format!(
                "{} is not a folder: name a catalogue folder, or leave --catalogue out for the demo",
                folder.display()
            );
            return Err(Failure::new(text));
        }
        Some(folder) => absolute(folder),
        None => dir.join("catalogue"),
    };
    let mut base = Settings::default();
    base.node.data_dir = dir.join("data").display().to_string();
    base.node.catalogue_dir = catalogue.display().to_string();
    base.admin.first_key_file = dir.join("operator.key").display().to_string();
    base.node.learning = arguments.learning || arguments.live;
    base.log.level = "warn".to_owned();
    let settings = settings::load(settings::Sources {
        base,
        environment: settings::environment(),
        assignments: &arguments.node.device.added_to(&arguments.node.assignments),
        file: None,
    })
    .map_err(Failure::Faults)?;
    logging::start(&settings.log).map_err(Failure::new)?;
    if arguments.catalogue.is_none() && !catalogue.exists() {
        write_demo(&catalogue)?;
    }
    verdict_cli::objects::write_schemas(&catalogue)?;
    let key = |name: &str, file: &str| {
        process::key_file(&dir.join(file), name, Role::Operator)
            .map_err(|error| Failure::new(error.to_string()))
    };
    let (api_key, api) = key("dev", "api-key")?;
    let output = output.clone();
    let folder_key = Some(api_key.clone());
    let live = arguments.live.then(|| LiveDemo::prepare(&dir, &catalogue)).transpose()?;
    let percent = live.as_ref().map(|live| Arc::clone(&live.percent));
    let percent = percent.or_else(|| live::is_generated(&dir).then(|| Arc::new(100.into())));
    let token = hex::encode(rand::random::<[u8; 16]>());
    let offer = SignInOffer { token: token.clone(), key: api_key.clone() };
    let console = Console::new(console_files::FILES, Some(offer), percent);
    let reporter = Arc::new(DevReporter {
        output,
        dir,
        catalogue,
        api_key,
        token,
        is_live: arguments.live,
        introduction: Mutex::new(introduction),
        is_draining: AtomicBool::new(false),
    });
    let keys = vec![api];
    let start = NodeStart { settings, keys, folder_key, is_development: true, console, live };
    run(start, move |event| reporter.report(&event))
}

/// Writes the demo catalogue to a new folder atomically.
pub fn write_demo(catalogue: &Path) -> Result<(), Failure> {
    let mut name = catalogue.file_name().unwrap_or_default().to_owned();
    name.push(".partial");
    let partial = catalogue.with_file_name(name);
    let failed = |error: std::io::Error| Failure::new(data::unwritable(catalogue, &error));
    if partial.exists() {
        std::fs::remove_dir_all(&partial).map_err(failed)?;
    }
    std::fs::create_dir_all(&partial).map_err(failed)?;
    for (path, bytes) in demo_files::FILES {
        data::write_bytes(&partial.join(path), bytes)?;
    }
    std::fs::rename(&partial, catalogue).map_err(failed)
}

/// Prints the events of a development node.
struct DevReporter {
    output: Output,
    dir: PathBuf,
    catalogue: PathBuf,
    api_key: String,
    /// The token that signs in to the console once.
    token: String,
    is_live: bool,
    introduction: Mutex<Option<Introduction>>,
    is_draining: AtomicBool,
}

impl DevReporter {
    fn report(self: &Arc<Self>, event: &NodeEvent) {
        let output = &self.output;
        match event {
            NodeEvent::Ready { address, tls, .. } => {
                self.announce(
                    event,
                    format!("{}://{address}", if *tls { "https" } else { "http" }),
                );
            }
            NodeEvent::Draining => {
                self.is_draining.store(true, Ordering::Relaxed);
                output.print("\nStopping: what was accepted is finished first.");
            }
            NodeEvent::Folder(Synced::Applied { revision, changes }) => {
                output.print(format!("{} revision {revision}", output.styled(GOOD, "Applied")));
                for change in changes.iter().take(20) {
                    output.print(format!("  {change}"));
                }
                if changes.len() > 20 {
                    output.print(format!("  and {} more", changes.len() - 20));
                }
            }
            NodeEvent::Folder(Synced::Written { files }) => {
                output.print(format!("Wrote {}", files.join(", ")));
            }
            NodeEvent::Folder(Synced::Refused(faults)) => {
                output.faults(faults);
                output.print(
                    output.styled(WARN, "Nothing was applied: the last good state serves on."),
                );
            }
            NodeEvent::Folder(Synced::Waiting(faults)) => {
                output.faults(faults);
                output.print(output.styled(WARN, "Nothing was applied yet: it is tried again."));
            }
            NodeEvent::Folder(Synced::Corrected { revision }) => {
                output.print(format!(
                    "{}: the folder has no faults any more. It says what revision {revision} serves.",
                    output.styled(GOOD, "Corrected")
                ));
            }
            NodeEvent::Folder(Synced::Unchanged) => {}
        }
    }

    fn announce(self: &Arc<Self>, event: &NodeEvent, url: String) {
        let node = json!({ "http": url, "pid": std::process::id() });
        // Commands in this folder find the node by this file. Without it they try the default
        // address.
        if let Err(Failure::Failed(text)) =
            data::write_bytes(&self.dir.join("node.json"), node.to_string().as_bytes())
        {
            self.output.note(text);
        }

        let Some(Introduction { prepare, example, next_steps }) = self.introduction.lock().take()
        else {
            return self.print_ready(event, &url, None);
        };

        // The work is a client of the node, which serves only after this call. It ends with the process.
        let reporter = Arc::clone(self);
        let mut event = event.clone();
        if let NodeEvent::Ready { flows, .. } = &mut event
            && let Some((name, input)) = example
            && let Some(flow) = flows.iter_mut().find(|(served, _)| *served == name)
        {
            *flow = (name, input);
        }
        std::thread::spawn(move || {
            prepare(url.clone());
            if !reporter.is_draining.load(Ordering::Relaxed) {
                reporter.print_ready(&event, &url, Some(&next_steps));
            }
        });
    }

    fn print_ready(&self, event: &NodeEvent, url: &str, next_steps: Option<&str>) {
        let NodeEvent::Ready { flows, flags, models, revision, .. } = event else { return };
        let output = &self.output;
        let names: Vec<&str> = flows.iter().map(|(name, _)| name.as_str()).collect();
        let console = format!("{url}/ui#token={}", self.token);
        if output.is_json() {
            output.json(&json!({
                "console": console,
                "url": url, "revision": revision, "flows": names, "flags": flags, "models": models,
                "catalogue": self.catalogue, "api_key_file": self.dir.join("api-key"),
            }));
            return;
        }
        let row = |name: &str, text: String| output.print(format!("  {name:<10} {text}"));
        output.print(format!("{} on {}", output.styled(HEAD, "Verdict"), output.styled(GOOD, url)));
        row("console", format!("{console} (signs in once)"));
        if self.is_live {
            row("data", "generated; the console shows the progress".to_owned());
        }
        row("flows", if names.is_empty() { "none yet".to_owned() } else { names.join(", ") });
        row("models", if models.is_empty() { "none".to_owned() } else { models.join(", ") });
        row("flags", format!("{flags} ({url}/ofrep/v1/evaluate/flags)"));
        row("catalogue", format!("{} (saves are applied)", self.catalogue.display()));
        row("API key", self.dir.join("api-key").display().to_string());
        row("state", self.dir.join("data").display().to_string());
        row("API", format!("{url}/openapi.json"));
        if cfg!(debug_assertions) {
            row("speed", QUICK_BUILD.to_owned());
        }
        if let Some((flow, input)) = example(flows) {
            let body = json!({ "input": input }).to_string().replace('\'', "'\\''");
            output.print(format!("\n{}", output.styled(FAINT, "Try it:")));
            output.print(format!(
                "  curl -sS {url}/v1/decisions/{flow} -H 'X-API-Key: {}' -H 'Content-Type: application/json' -d '{body}'",
                self.api_key,
            ));
        }
        if let Some(steps) = next_steps {
            output.print(format!("\n{}\n{steps}", output.styled(FAINT, "Next:")));
        }
        if std::io::stdout().is_terminal() {
            output.print(format!("\n{}", output.styled(FAINT, "Ctrl-C stops it.")));
        }
    }
}

/// Returns the flow and input for the example request.
fn example(flows: &[(String, Json)]) -> Option<(&str, Json)> {
    let demo = flows.iter().find(|(name, input)| name == DEMO_FLOW && input.get("name").is_some());
    if demo.is_some() {
        let input = json!({
            "name": "Lucky Star Ltd",
            "description": "online sports betting and casino games",
            "country": "MT",
        });
        return Some((DEMO_FLOW, input));
    }
    flows.first().map(|(name, input)| (name.as_str(), input.clone()))
}
