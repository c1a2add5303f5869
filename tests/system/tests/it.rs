//! Tests over the whole workspace and over real node processes.

#![allow(
    clippy::unwrap_used,
    clippy::expect_used,
    clippy::print_stdout,
    clippy::print_stderr,
    reason = "a test or a benchmark fails by panicking, and prints"
)]

#[path = "it/admin.rs"]
mod admin;
#[path = "it/admin_members.rs"]
mod admin_members;
#[path = "it/applications.rs"]
mod applications;
#[path = "it/attacks.rs"]
mod attacks;
#[path = "it/attacks_clocks.rs"]
mod attacks_clocks;
#[path = "it/attacks_credentials.rs"]
mod attacks_credentials;
#[path = "it/attacks_identity.rs"]
mod attacks_identity;
#[path = "it/attacks_proof.rs"]
mod attacks_proof;
#[path = "it/attacks_topics.rs"]
mod attacks_topics;
#[path = "it/attacks_unknown_server.rs"]
mod attacks_unknown_server;
#[path = "it/audit.rs"]
mod audit;
#[path = "it/backtests.rs"]
mod backtests;
#[path = "it/bad_input.rs"]
mod bad_input;
#[path = "it/bootstrap.rs"]
mod bootstrap;
#[path = "it/bugs.rs"]
mod bugs;
#[path = "it/catalogue_folder.rs"]
mod catalogue_folder;
#[path = "it/chaos.rs"]
mod chaos;
#[path = "it/ci.rs"]
mod ci;
#[path = "it/cluster.rs"]
mod cluster;
#[path = "it/cluster_blobs.rs"]
mod cluster_blobs;
#[path = "it/cluster_semantics.rs"]
mod cluster_semantics;
#[path = "it/commands.rs"]
mod commands;
#[path = "it/console.rs"]
mod console;
#[path = "it/copies.rs"]
mod copies;
#[path = "it/dependencies.rs"]
mod dependencies;
#[path = "it/durability.rs"]
mod durability;
#[path = "it/duties.rs"]
mod duties;
#[path = "it/experiments.rs"]
mod experiments;
#[path = "it/fixture.rs"]
mod fixture;
#[path = "it/flows.rs"]
mod flows;
#[path = "it/guards_files.rs"]
mod guards_files;
#[path = "it/guards_http.rs"]
mod guards_http;
#[path = "it/history_import.rs"]
mod history_import;
#[path = "it/inventory.rs"]
mod inventory;
#[path = "it/large_objects.rs"]
mod large_objects;
#[path = "it/learning.rs"]
mod learning;
#[path = "it/losses.rs"]
mod losses;
#[path = "it/merges.rs"]
mod merges;
#[path = "it/messages.rs"]
mod messages;
#[path = "it/model_serving.rs"]
mod model_serving;
#[path = "it/module_cycles.rs"]
mod module_cycles;
#[path = "it/monitoring.rs"]
mod monitoring;
#[path = "it/names.rs"]
mod names;
#[path = "it/on_call.rs"]
mod on_call;
#[path = "it/operating.rs"]
mod operating;
#[path = "it/outbound.rs"]
mod outbound;
#[path = "it/pause.rs"]
mod pause;
#[path = "it/people.rs"]
mod people;
#[path = "it/process.rs"]
mod process;
#[path = "it/protocol.rs"]
mod protocol;
#[path = "it/provided_certificates.rs"]
mod provided_certificates;
#[path = "it/readme.rs"]
mod readme;
#[path = "it/records.rs"]
mod records;
#[path = "it/regions.rs"]
mod regions;
#[path = "it/release_fixtures.rs"]
mod release_fixtures;
#[path = "it/responses.rs"]
mod responses;
#[path = "it/rollouts.rs"]
mod rollouts;
#[path = "it/rotation.rs"]
mod rotation;
#[path = "it/search.rs"]
mod search;
#[path = "it/source_paths.rs"]
mod source_paths;
#[path = "it/test_targets.rs"]
mod test_targets;
#[path = "it/units.rs"]
mod units;
#[path = "it/upgrade.rs"]
mod upgrade;
#[path = "it/wrong_files.rs"]
mod wrong_files;
