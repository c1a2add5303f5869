//! The command `verdict admin windows`.

use clap::Args;
use serde_json::Value as Json;
use verdict_api::{KEY_WINDOWS, KeyWindow, WindowsRequest};

use crate::CommandResult;
use crate::client::{Client, call_route};
use crate::output::{HEAD, Output, WARN, as_text};

/// Arguments of `windows`.
#[derive(Debug, Args)]
pub struct WindowsArgs {
    /// The value of the grouping key, such as a card's id, or an address for `network(ip)`; `-` reads it from standard input.
    #[arg(value_name = "KEY", allow_negative_numbers = true)]
    window_key: String,
    /// The flow that reads the windows.
    #[arg(long, value_name = "FLOW")]
    flow: String,
    /// Only the windows whose grouping key is this field or expression, or is computed from this field.
    #[arg(long, value_name = "FIELD")]
    field: Option<String>,
}

/// Shows the windows of a key by node.
pub fn run(arguments: &WindowsArgs, client: &mut dyn Client, output: &Output) -> CommandResult {
    let WindowsArgs { window_key, flow, field } = arguments;
    let key = super::snooze::read_key(window_key)?;
    let request = WindowsRequest { flow: flow.clone(), key, field: field.clone() };
    call_route(client, KEY_WINDOWS.call(&()).body(&request))?.show(output, |found| {
        output.print(format!("As node {} has them at {}.", found.node_id, found.as_of));
        found.windows.iter().for_each(|window| show(window, output));
    })
}

fn show(window: &KeyWindow, output: &Output) {
    let value_text = |value: &Json| match value {
        Json::Null => "unknown".to_owned(),
        value => as_text(value),
    };
    let home = window.home.map(|home| format!("  home: node {home}")).unwrap_or_default();
    let partial = if window.partial { output.styled(WARN, "  partial") } else { String::new() };
    output.print(format!("\n{}{home}{partial}", output.styled(HEAD, &window.window)));
    let parts = window.nodes.iter().map(|node| {
        let lag = match (node.lag_ms, &node.region) {
            (Some(lag_ms), _) => format!("{lag_ms} ms"),
            (None, Some(_)) => output.styled(WARN, "not caught up"),
            (None, None) => "removed".to_owned(),
        };
        let region = node.region.clone().unwrap_or_default();
        vec![node.node_id.to_string(), region, value_text(&node.value), lag]
    });
    let total = vec!["total".to_owned(), String::new(), value_text(&window.value), String::new()];
    output.table(&["node", "region", "value", "lag"], parts.chain([total]).collect());
}
