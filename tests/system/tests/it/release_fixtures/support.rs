//! The fixtures of one release, and nodes that start from them.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use serde_json::{Value as Json, json};
use verdict_config::definition::{ListEntry, ListKey};
use verdict_harness::launcher::Process;
use verdict_tests::chaos::cluster::CLOCK_FILE;

use crate::process::{KEY, Node, VERDICT, eventually, reserve_addresses};

pub const DAY_MS: i64 = 86_400_000;
/// Processors round the sums of a model differently.
const TOLERANCE: f64 = 1e-4;
/// The lists of the fixtures that rules compare with a sensitive field.
const SENSITIVE_LISTS: [&str; 4] = ["blocked", "cards", "emails", "terminated"];

/// Runs each function with releases after the first. These have the same fixtures.
///
/// The short run takes the newest release, and the oldest that has the fixture. `.ci/run` finds a long
/// test by its name in the source, so one test with a fixed name calls all functions.
macro_rules! test_later_releases {
    ($($test:ident),* $(,)?) => {
        test_later_releases!(of_39e9d03b = RELEASE_39E9D03B: $($test)*);
        test_later_releases!(long of_c3f7ba82 = RELEASE_C3F7BA82: $($test)*);
        test_later_releases!(long of_38e8aa1b = RELEASE_38E8AA1B: $($test)*);
        test_later_releases!(of_fc2ac888 = RELEASE_FC2AC888: $($test)*);
    };
    ($module:ident = $release:ident: $($test:ident)*) => {
        mod $module {$(
            #[test]
            fn $test() {
                super::$test(&crate::release_fixtures::$release);
            }
        )*}
    };
    (long $module:ident = $release:ident: $($test:ident)*) => {
        mod $module {
            #[test]
            #[ignore = "long: the short run has the same checks with another release"]
            fn the_fixtures_of_this_release_pass_each_check() {
                $(super::$test(&crate::release_fixtures::$release);)*
            }
        }
    };
}
pub(super) use test_later_releases;

/// A release that has a folder in `tests/fixtures`.
pub struct Release {
    pub commit: &'static str,
    /// The evaluation version of its decisions.
    pub evaluation: u64,
}

impl Release {
    pub fn fixture(&self, name: &str) -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../fixtures").join(self.commit).join(name)
    }

    /// Returns a time just after the last decision in the fixtures.
    pub fn made_ms(&self) -> i64 {
        std::fs::read_to_string(self.fixture("made_ms.txt")).unwrap().trim().parse().unwrap()
    }

    /// Returns the size of the files in the release's folder.
    pub fn count_bytes(&self) -> u64 {
        std::fs::read_dir(self.fixture(""))
            .unwrap()
            .map(|entry| entry.unwrap().metadata().unwrap())
            .filter(std::fs::Metadata::is_file)
            .map(|file| file.len())
            .sum()
    }

    pub fn unpack(&self, archive: &str, folder: &Path) {
        let mut tar = Command::new("tar");
        tar.arg("-xzf").arg(self.fixture(archive)).arg("-C").arg(folder);
        assert!(tar.status().unwrap().success(), "{archive}");
    }

    /// Unpacks the archive of one folder, and returns that folder.
    pub fn unpack_folder(&self, name: &str, parent: &Path) -> PathBuf {
        self.unpack(&format!("{name}.tar.gz"), parent);
        parent.join(name)
    }

    /// Writes the file that sets a program's clock to this many days after the fixtures were made.
    /// So the fixtures have the same age whenever the tests run.
    pub fn clock_after(&self, folder: &Path, days: i64) -> PathBuf {
        let ahead_ms = self.made_ms() + days * DAY_MS - verdict_supervision::clock::now().0;
        let file = folder.join("clock");
        std::fs::write(&file, ahead_ms.to_string()).unwrap();
        file
    }

    /// Starts a node in a folder with a copy of the release's state folder.
    pub fn start(&self, folder: &Path) -> Node {
        self.unpack("state.tar.gz", folder);
        self.start_unpacked(folder, "")
    }

    /// Starts a node on `folder/state`, with further settings, and waits for its migration.
    pub fn start_unpacked(&self, folder: &Path, settings: &str) -> Node {
        let address = write_settings(folder, settings);
        let node = Node::spawn_with(folder, address, &[(CLOCK_FILE, &self.clock_after(folder, 0))]);

        wait_for_migration(&node);
        node
    }

    /// Restores the release's backup this many days after it was made, and starts a node.
    pub fn restore(&self, folder: &Path, days: i64) -> Node {
        self.unpack("backup.tar.gz", folder);
        self.restore_unpacked(folder, days, "", Some("backup.tar"))
    }

    /// Restores a file of the folder, or else the newest backup in the store of the settings.
    pub fn restore_unpacked(
        &self,
        folder: &Path,
        days: i64,
        settings: &str,
        file: Option<&str>,
    ) -> Node {
        let address = write_settings(folder, settings);
        let clock = self.clock_after(folder, days);
        let restored = Command::new(VERDICT)
            .args(["restore", "--config"])
            .arg(folder.join("node.toml"))
            .args(file.map(|file| folder.join(file)))
            .env(CLOCK_FILE, &clock)
            .output()
            .unwrap();
        assert!(restored.status.success(), "{}", String::from_utf8_lossy(&restored.stderr));

        let node = Node::spawn_with(folder, address, &[(CLOCK_FILE, &clock)]);
        wait_for_migration(&node);
        node
    }
}

/// Waits until a node has applied the migration entry.
pub fn wait_for_migration(node: &Node) {
    let cluster = json!({ "version": verdict_consensus::CLUSTER_VERSION });
    wait_for_response(node, "/v1/status", &json!({ "cluster": cluster, "stale": false }));
}

/// A Valkey server. Dropping it kills it.
pub struct Valkey {
    address: String,
    _process: Process,
}

/// Starts Valkey with the `dump.rdb` of a folder, and waits until it has loaded the dump.
pub fn start_valkey(folder: &Path) -> Valkey {
    let [address, ..] = reserve_addresses();
    let (host, port) = address.split_once(':').unwrap();

    let mut command = Command::new("valkey-server");
    command.args(["--bind", host, "--port", port]).current_dir(folder).stdout(Stdio::null());
    let valkey = Valkey { _process: Process::Child(command.spawn().unwrap()), address };

    eventually(|| valkey.series_keys(), |keys| !keys.is_empty());
    valkey
}

impl Valkey {
    /// Returns the section of a node's settings that names this server.
    pub fn settings(&self) -> String {
        format!("[windows]\nvalkey = [\"redis://{}\"]\nvalkey_timeout_ms = 900\n", self.address)
    }

    /// Returns the sorted keys of series. The others have cursors and recent requests.
    pub fn series_keys(&self) -> Vec<String> {
        let (host, port) = self.address.split_once(':').unwrap();
        let arguments = ["-h", host, "-p", port, "keys", "*"];
        let output = Command::new("valkey-cli").args(arguments).output().unwrap();
        let text = String::from_utf8(output.stdout).unwrap();

        let mut keys: Vec<String> = text.lines().map(str::to_owned).collect();
        keys.retain(|key| key.starts_with("vd{") && !key.contains(':') && !key.ends_with('r'));
        keys.sort();
        keys
    }
}

/// Writes the settings of a node with its state in `folder/state`. Returns its HTTP address.
/// The further settings begin in the section `cluster`.
pub fn write_settings(folder: &Path, further: &str) -> String {
    let addresses = reserve_addresses();
    write_settings_at(folder, &addresses, further);

    let [http, ..] = addresses;
    http
}

/// Writes these settings with given addresses: for HTTP, for peers and for the admin port.
pub fn write_settings_at(folder: &Path, [http, peer, admin]: &[String; 3], further: &str) {
    let key = verdict_config::model::sha256_hex(KEY.as_bytes());
    // Other tests use the same cores, and a model that times out would change a decision.
    let settings = format!(
        "[node]\ndata_dir = {state:?}\n[http]\naddress = \"{http}\"\n\
         [admin]\naddress = \"{admin}\"\n\
         [inference]\ntimeout_ms = 5000\n\
         [[keys]]\nname = \"tests\"\nsha256 = \"{key}\"\nrole = \"operator\"\n\
         [cluster]\npeer_address = \"{peer}\"\n{further}",
        state = folder.join("state"),
    );
    std::fs::write(folder.join("node.toml"), settings).unwrap();
}

/// Checks that the replay of a decision is equal, in the evaluation version that recorded it.
pub fn check_replay(node: &Node, id: &str, evaluation: u64) {
    let replayed = node.post(&format!("/v1/decisions/{id}:replay"), &json!({}));
    assert_eq!(replayed.status, 200, "{replayed:?}");
    let replayed = replayed.json();
    assert_eq!(replayed["equal"], json!(true), "{id}: {}", replayed["differences"]);
    assert_eq!(replayed["evaluation_changed"], json!(false));
    assert_eq!(replayed["evaluation"], json!({"recorded": evaluation, "replayed": evaluation}));
}

fn is_close(recorded: f64, found: f64) -> bool {
    (recorded - found).abs() <= TOLERANCE * recorded.abs().max(1.0)
}

/// Lists the recorded values that are absent or different. Added fields are no difference.
pub fn differences(path: &str, recorded: &Json, found: &Json) -> Vec<String> {
    match (recorded, found) {
        (Json::Object(fields), Json::Object(_)) => fields
            .iter()
            .flat_map(|(name, value)| differences(&format!("{path}.{name}"), value, &found[name]))
            .collect(),
        (Json::Array(items), Json::Array(others)) if items.len() == others.len() => (0..items
            .len())
            .flat_map(|at| differences(&format!("{path}[{at}]"), &items[at], &others[at]))
            .collect(),
        (Json::Number(one), Json::Number(other))
            if one.is_f64() && is_close(one.as_f64().unwrap(), other.as_f64().unwrap()) =>
        {
            Vec::new()
        }
        _ if recorded == found => Vec::new(),
        _ => vec![format!("{path}: {recorded} has become {found}")],
    }
}

/// Replaces the values of a list's entries by one word if they pass a test.
fn mask_values(mut list: Json, is_masked: fn(&str) -> bool) -> Json {
    for entry in list["body"]["entries"].as_array_mut().into_iter().flatten() {
        if entry["value"].as_str().is_some_and(is_masked) {
            entry["value"] = json!("a secret hash");
        }
    }
    list
}

/// Waits until a response has every recorded value, or the hash of a list's sensitive value.
pub fn wait_for_response(node: &Node, path: &str, recorded: &Json) {
    let list = path.strip_prefix("/v1/objects/list/");
    if !list.is_some_and(|name| SENSITIVE_LISTS.contains(&name)) {
        eventually(|| differences(path, recorded, &node.get(path).json()), Vec::is_empty);
        return;
    }

    let expected = mask_values(recorded.clone(), |value| ListEntry::hash_key(value).is_none());
    let read = || mask_values(node.get(path).json(), ListKey::is_secret_hash);
    eventually(|| differences(path, &expected, &read()), Vec::is_empty);
}

/// Waits for each response of an object whose fields are paths.
pub fn wait_for_responses(node: &Node, recorded: &Json) {
    let responses = recorded.as_object().unwrap();
    assert!(!responses.is_empty());

    for (path, response) in responses {
        // The migration is a later change of each list with entries from people.
        let newest = response["entries"][0]["revision"].as_u64();
        let newest = newest.filter(|_| path.starts_with("/v1/history?kind=list"));
        let cursor = newest.map(|newest| format!("&cursor={}.0", newest + 1)).unwrap_or_default();
        wait_for_response(node, &format!("{path}{cursor}"), response);
    }
}

pub fn decide(node: &Node, flow: &str, input: &Json) -> Json {
    let response = node.post(&format!("/v1/decisions/{flow}"), &json!({ "input": input }));
    assert_eq!(response.status, 200, "{response:?}");
    response.json()
}

/// Runs a command that must succeed in a folder, and returns its output.
pub fn run(folder: &Path, arguments: &[&str]) -> String {
    let output = Command::new(VERDICT).args(arguments).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{arguments:?}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8(output.stdout).unwrap()
}

pub fn read_json(path: &Path) -> Json {
    serde_json::from_slice(&std::fs::read(path).unwrap()).unwrap()
}
