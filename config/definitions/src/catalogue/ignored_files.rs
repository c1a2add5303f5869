//! Findings for files in a catalogue folder that the reader ignores.

use crate::name_suggestions::suggest_name;
use crate::{Code, Fault, ObjectKind};

/// Returns the folders of a catalogue.
fn folders() -> impl Iterator<Item = &'static str> {
    ObjectKind::ALL
        .into_iter()
        .filter_map(|kind| Some(kind.object_type().properties().file?.folder))
}

/// The description of the files from which `init` wrote the catalogue. Only commands read it.
pub const HISTORY_FILE: &str = "history.yaml";
/// The folder's name, and its default for `apply`.
pub const FOLDER_FILE: &str = "verdict-folder.yaml";
/// The note of the cluster and revision from which `export` wrote the folder.
pub const EXPORT_FILE: &str = "verdict-folder.lock";

/// Other files that are common next to a catalogue.
const OTHER_FILES: [&str; 6] =
    ["LICENSE", "NOTICE", "CODEOWNERS", "Makefile", "Dockerfile", "justfile"];

/// Returns whether a file belongs to an editor, a spreadsheet program or the operating system, such
/// as a lock, a backup or a thumbnail file. Such files appear and disappear while people edit the
/// catalogue.
pub fn belongs_to_other_program(file: &str) -> bool {
    file.starts_with('.')
        || file.ends_with('~')
        || file.starts_with("~$")
        || (file.starts_with('#') && file.ends_with('#'))
        || ["Thumbs.db", "desktop.ini"].contains(&file)
}

/// Returns a finding for a file that is ignored, or `None` if the file is clearly not part of the
/// catalogue.
pub fn report_ignored_file(path: &str) -> Option<Fault> {
    let is_hidden = path.split('/').any(|part| part.starts_with('.'));
    let file = path.rsplit('/').next().unwrap_or(path);
    let is_known = OTHER_FILES.contains(&file)
        || [HISTORY_FILE, FOLDER_FILE, EXPORT_FILE].contains(&path)
        || belongs_to_other_program(file)
        || [".md", ".txt", ".partial"].iter().any(|ending| file.ends_with(ending))
        || path.starts_with("schemas/");
    if is_hidden || is_known {
        return None;
    }
    let message = match path.split_once('/') {
        None => format!("nothing reads a file here; {}", suggest_folder(path)),
        Some((folder, rest)) => match suggest_name(folder, folders()) {
            Some(near) => {
                format!("nothing reads the folder {folder}/; move the file to {near}/{rest}")
            }
            None => format!(
                "nothing reads the folder {folder}/; the folders are {}",
                folders().map(|folder| format!("{folder}/")).collect::<Vec<_>>().join(", ")
            ),
        },
    };
    Some(Fault::new(Code::FileUnread, "", message).at(path, 1, 1))
}

fn suggest_folder(file: &str) -> String {
    let folders = if file.ends_with(".flagd.json") {
        "flags/"
    } else if file.ends_with(".json") {
        "flags/ (as NAME.flagd.json), segments/ or settings/"
    } else if file.ends_with(".csv") {
        "lists/ or tables/"
    } else if file.ends_with(".yaml") || file.ends_with(".yml") {
        "rules/, flows/, rollouts/ or the folder of another kind"
    } else {
        return "move it out of the catalogue folder".to_owned();
    };
    format!("move it to {folders}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ignored_files_are_reported_with_the_nearest_folder() {
        let check = |path: &str, part: Option<&str>| match (report_ignored_file(path), part) {
            (None, None) => {}
            (Some(fault), Some(part)) => assert!(fault.message.contains(part), "{fault}"),
            (found, _) => panic!("{path}: {found:?}"),
        };
        check("rule/x.yaml", Some("rules/x.yaml"));
        check("Rules/x.yaml", Some("rules/x.yaml"));
        check("rollout/x.yaml", Some("rollouts/x.yaml"));
        check("setting/x.json", Some("settings/x.json"));
        check("list/a.csv", Some("lists/a.csv"));
        check("flag/a.flagd.json", Some("flags/a.flagd.json"));
        check("flows.yaml", Some("rules/, flows/"));
        check("codes.csv", Some("lists/ or tables/"));
        check("other/x.yaml", Some("the folders are"));
        check("README.md", None);
        check(HISTORY_FILE, None);
        check("~$codes.csv", None);
        check("Thumbs.db", None);
        check(".gitignore", None);
        check("schemas/flow.schema.json", None);
    }
}
