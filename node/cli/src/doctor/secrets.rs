//! The check that a change of the secret in `admin.first_key` is complete.

use verdict_api::Machine;

use super::{Level, Report};

pub(super) fn check_secrets(machine: &Machine, report: &mut Report) {
    if machine.first_key_waits {
        let found = "the new secret in admin.first_key has no operator key yet";
        let remedy = "Restart every voter with this secret. Then ask again.";
        report.add("keys", Level::Warning, found, remedy);
    }

    for name in &machine.replaced_keys {
        let found = format!(
            "the key {name} is from before the present secret in admin.first_key, and still valid"
        );
        let remedy =
            format!("Once every node has the new secret, run `verdict admin keys revoke {name}`.");
        report.add("keys", Level::Warning, &found, &remedy);
    }
}
