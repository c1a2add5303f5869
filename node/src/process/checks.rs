//! Checks of the settings against this machine, by the functions that a start uses.

use std::path::Path;
use std::sync::Arc;

use verdict_cluster::start::HasBackups;
use verdict_config::settings::Settings;
use verdict_config::{Code, Fault, Faults};
use verdict_engines::backend::{Backend, BackendOptions};
use verdict_server::listener::tls::HttpCertificate;
use verdict_server::logging;
use verdict_server::telemetry::Telemetry;

use super::key_files::read_folder_key;
use crate::node_error::NodeError;

fn invalid(path: &str, error: impl ToString) -> Fault {
    Fault::new(Code::SettingsInvalid, path, error.to_string())
}

/// Selects the device of inference for this process.
pub(super) fn select_device(settings: &Settings) -> Result<(), Fault> {
    let options = BackendOptions {
        call_tokens_max: settings.inference.gpu_batch_tokens_max as usize,
        report_fallback: |reason| tracing::warn!(reason, "encoders fall back to the CPU"),
    };

    let selected = Backend::select(settings.inference.device, options);
    selected.map_err(|reason| invalid("inference.device", reason))
}

/// Returns the call that asks the store for backups, if the settings name a store.
pub(super) fn ask_store(settings: &Settings) -> Result<Option<HasBackups>, NodeError> {
    let store = verdict_store::Store::open(&settings.archive);
    let store = store.map_err(|fault| NodeError::Settings(vec![fault]))?;
    let Some(store) = store else { return Ok(None) };
    Ok(Some(Arc::new(move || store.has_backups().map_err(|error| error.to_string()))))
}

/// Returns the faults in valid settings, and in the files that they name, that would stop a start.
/// It writes nothing and opens no port, so it can run beside the node.
#[must_use]
pub fn check_settings(settings: &Settings) -> Faults {
    let check_folder = |setting, path: &str| {
        let file = Path::new(path).ancestors().find(|path| path.is_file())?;
        Some(invalid(setting, format!("{} is a file: name a folder", file.display())))
    };
    let faults = [
        check_folder("node.data_dir", &settings.node.data_dir),
        check_folder("node.catalogue_dir", &settings.node.catalogue_dir),
        read_folder_key(settings, None).err().map(|it| invalid("node.catalogue_key_file", it)),
        HttpCertificate::open(&settings.http).err().map(|it| invalid("http.tls_certificate", it)),
        logging::check_settings(&settings.log).err().map(|it| invalid("log.level", it)),
        check_folder("archive.url", &settings.archive.url),
        verdict_store::Store::open(&settings.archive).err(),
        verdict_records::backups::wrapping::check_settings(settings).err(),
        Telemetry::check(&settings.telemetry),
        select_device(settings).err(),
    ];
    let of_cluster = verdict_cluster::start::check_settings(settings);
    let of_provider = verdict_people::Provider::open(&settings.sign_on).err();
    let of_runtime = verdict_actors::Runtime::check_settings(settings);
    faults.into_iter().flatten().chain(of_cluster).chain(of_provider).chain(of_runtime).collect()
}
