//! The headings under which `--help` lists many commands, by task.
//!
//! clap lists all commands under one heading. So each list here is the help of a command that has
//! only the subcommands of one group. Manual pages and completions keep the plain command.

use clap::Command;

use super::HELP_WIDTH_MAX;

/// A task, which continues the heading "Commands to", with the names of its commands.
type Group = (&'static str, &'static [&'static str]);

const TOP: &[Group] = &[
    ("run nodes", &["quickstart", "dev", "node", "cluster", "check-config"]),
    (
        "write and publish a catalogue",
        &["init", "import", "check", "test", "backtest", "drafts", "apply", "readiness", "export"],
    ),
    (
        "make and read decisions",
        &[
            "decide",
            "explain",
            "decisions",
            "export-decisions",
            "stream",
            "cases",
            "screen",
            "screening",
        ],
    ),
    (
        "train and analyse",
        &["features", "train", "eval", "predict", "model", "drift", "stats", "demo-data"],
    ),
    ("operate a cluster", &["status", "doctor", "admin", "backup", "restore", "recover"]),
    ("sign on", &["login", "logout"]),
    ("learn the interface", &["completions", "man", "openapi"]),
];

const ADMIN: &[Group] = &[
    ("see the state", &["status", "doctor", "monitor", "alerts", "triggers", "explain", "windows"]),
    ("change the catalogue", &["flag", "rules", "list", "flow", "model", "snooze", "drafts"]),
    ("release and undo changes", &["experiment", "rollout", "learning", "freeze", "rollback"]),
    ("audit changes", &["log", "history", "diff", "inventory", "evidence"]),
    ("manage access", &["keys", "authority", "refusals"]),
    (
        "manage nodes",
        &["members", "version", "safe-to-stop", "drain", "clock", "backup", "restore", "losses"],
    ),
    ("find a problem", &["debug", "loglevel", "actors", "blobs"]),
];

/// Returns the program's command with headings in its help, and in that of `admin`.
pub(super) fn with_headings(program: Command) -> Command {
    let program = program.mut_subcommand("admin", |admin| group(admin, ADMIN));
    group(program, TOP)
}

fn group(command: Command, groups: &[Group]) -> Command {
    let style = *command.get_styles().get_header();
    // A new command for each entry, because a copy would keep its position in the whole list.
    let entry = |name: &&'static str| {
        let about = command.find_subcommand(name).and_then(Command::get_about);
        Command::new(*name).about(about.cloned().unwrap_or_default())
    };
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n\n".to_owned();
    for (position, (task, names)) in groups.iter().enumerate() {
        let is_last = position + 1 == groups.len();
        let mut listing = Command::new("group")
            .subcommands(names.iter().map(entry))
            .disable_help_subcommand(!is_last)
            .max_term_width(HELP_WIDTH_MAX)
            .help_template("{subcommands}");
        let lines = listing.render_help();
        template += &format!("{style}Commands to {task}:{style:#}\n{}\n", lines.ansi());
    }
    template += &format!("{style}Options:{style:#}\n{{options}}{{after-help}}");
    command.help_template(template)
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::super::{Cli, parse};
    use super::*;

    fn visible(command: &Command) -> Vec<&str> {
        let shown = command.get_subcommands().filter(|it| !it.is_hide_set());
        let mut names: Vec<&str> = shown.map(Command::get_name).collect();
        names.sort_unstable();
        names
    }

    #[test]
    fn every_command_is_in_exactly_one_group() {
        let program = Cli::command();
        let admin = program.find_subcommand("admin").unwrap();
        for (command, groups) in [(&program, TOP), (admin, ADMIN)] {
            let mut grouped: Vec<&str> =
                groups.iter().flat_map(|(_, names)| *names).copied().collect();
            grouped.sort_unstable();
            assert_eq!(grouped, visible(command));
        }
    }

    #[test]
    fn the_help_lists_each_command_under_its_heading() {
        for (words, groups) in [
            ("verdict --help", TOP),
            ("verdict -h", TOP),
            ("verdict", TOP),
            ("verdict admin --help", ADMIN),
            ("verdict help admin", ADMIN),
        ] {
            let arguments: Vec<_> = words.split(' ').map(Into::into).collect();
            let help = parse(&arguments).unwrap_err().render().to_string();
            for (task, names) in groups {
                let (_, rest) =
                    help.split_once(&format!("\n\nCommands to {task}:\n")).expect(&help);
                let lines = rest.lines().take_while(|line| !line.is_empty());
                let listed = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
                let listed: Vec<&str> =
                    listed.filter(|name| !matches!(*name, "" | "help")).collect();
                assert_eq!(listed, *names, "{help}");
            }
            assert!(help.contains("\n\nOptions:\n") && help.contains("--json"), "{help}");
        }
    }
}
