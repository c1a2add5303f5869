//! Output of the command line: lines, tables, JSON, faults and progress.
//!
//! Results go to standard output and everything else to standard error, so that a pipe gets only
//! results. With `--json`, standard output gets one document, even if a command fails. Colours and
//! progress bars appear only on terminals; `NO_COLOR` and `--json` turn them off.
//!
//! Text from files and nodes passes through `text`, so that it cannot move the cursor or reorder a
//! line.

use std::io::{IsTerminal, Write};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anstyle::{AnsiColor, Style};
use comfy_table::{ContentArrangement, Table, presets};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use serde::Serialize;
use verdict_config::Fault;

mod text;

pub use text::for_spreadsheet;
pub(crate) use text::for_terminal;

/// Setting for coloured output.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, clap::ValueEnum)]
pub enum Colour {
    /// On a terminal, unless `NO_COLOR` is set.
    #[default]
    Auto,
    /// Always.
    Always,
    /// Never.
    Never,
}

/// Destination and format of a command's output.
#[derive(Debug, Clone)]
pub struct Output {
    json: bool,
    silent: bool,
    colour_out: bool,
    colour_err: bool,
    /// Whether a JSON document was printed; shared by all clones.
    has_document: Arc<AtomicBool>,
}

/// Style of successful results.
pub const GOOD: Style = AnsiColor::Green.on_default().bold();
/// Style of warnings.
pub const WARN: Style = AnsiColor::Yellow.on_default().bold();
/// Style of errors.
pub const BAD: Style = AnsiColor::Red.on_default().bold();
/// Style of less important text.
pub const FAINT: Style = Style::new().dimmed();
/// Style of headings.
pub const HEAD: Style = Style::new().bold();

impl Output {
    /// Creates an output for the given options and the current terminal.
    #[must_use]
    pub fn new(json: bool, colour: Colour) -> Self {
        let plain = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        let wanted = |terminal: bool| match colour {
            Colour::Always => true,
            Colour::Never => false,
            Colour::Auto => terminal && !plain,
        };
        Self {
            json,
            silent: false,
            colour_out: wanted(std::io::stdout().is_terminal()) && !json,
            colour_err: wanted(std::io::stderr().is_terminal()),
            has_document: Arc::default(),
        }
    }

    /// Creates an output for a command that another command runs. It prints no results.
    #[must_use]
    pub fn silent() -> Self {
        Self {
            json: false,
            silent: true,
            colour_out: false,
            colour_err: false,
            has_document: Arc::default(),
        }
    }

    /// Returns whether results are JSON.
    #[must_use]
    pub const fn is_json(&self) -> bool {
        self.json
    }

    /// Applies a style to text for standard output.
    #[must_use]
    pub fn styled(&self, style: Style, text: &str) -> String {
        paint(self.colour_out, style, text)
    }

    /// Prints a result without escaping, for example a script.
    pub fn raw(&self, text: impl AsRef<str>) {
        if !self.silent {
            write_out(text.as_ref());
        }
    }

    fn write(&self, content: &str) {
        self.raw(text::for_terminal(content, self.colour_out));
    }

    /// Prints a line for people; with `--json` it prints nothing.
    pub fn print(&self, text: impl AsRef<str>) {
        if !self.json {
            self.write(text.as_ref());
        }
    }

    /// Like [`Self::print`], for one line with values that may have line breaks.
    pub fn line(&self, line: impl AsRef<str>) {
        self.print(text::on_one_line(line.as_ref()));
    }

    /// Prints a result as JSON: on one line for pipes, indented on a terminal.
    pub fn json<T: Serialize>(&self, value: &T) {
        let json = if std::io::stdout().is_terminal() {
            serde_json::to_string_pretty(value)
        } else {
            serde_json::to_string(value)
        };
        self.has_document.store(true, Ordering::Relaxed);
        self.raw(text::for_json(&json.unwrap_or_default()));
    }

    /// Prints a command's failure as JSON, unless the command has already printed a document.
    pub fn json_error<T: Serialize>(&self, value: &T) {
        if self.json && !self.has_document.load(Ordering::Relaxed) {
            self.json(value);
        }
    }

    /// Prints a table for people; with `--json` it prints nothing.
    pub fn table(&self, head: &[&str], rows: Vec<Vec<String>>) {
        if self.json {
            return;
        }
        let mut table = Table::new();
        table
            .load_style(presets::UTF8_HORIZONTAL_ONLY)
            .set_content_arrangement(ContentArrangement::Dynamic)
            .set_header(head.iter().map(|text| self.styled(HEAD, text)));
        if !std::io::stdout().is_terminal() {
            table.load_style(presets::NOTHING);
        }
        for row in rows {
            table.add_row(row.iter().map(|cell| text::on_one_line(cell)));
        }
        self.write(&table.to_string());
    }

    /// Prints a note on standard error.
    pub fn note(&self, text: impl AsRef<str>) {
        self.write_error(text.as_ref());
    }

    /// Prints a warning on standard error.
    pub fn warn(&self, text: impl AsRef<str>) {
        let head = paint(self.colour_err, WARN, "warning");
        self.write_error(&format!("{head}: {}", text.as_ref()));
    }

    /// Prints an error on standard error.
    pub fn error(&self, text: impl AsRef<str>) {
        let head = paint(self.colour_err, BAD, "error");
        self.write_error(&format!("{head}: {}", text.as_ref()));
    }

    fn write_error(&self, content: &str) {
        write_styled_err(content, self.colour_err);
    }

    /// Prints faults, one per line: place, code, description and advice.
    pub fn faults(&self, faults: &[Fault]) {
        for fault in faults {
            self.write_error(&self.fault_line(fault));
        }
    }

    fn fault_line(&self, fault: &Fault) -> String {
        let mut place = String::new();
        if let Some(file) = &fault.file {
            place = file.clone();
            if let Some(line) = fault.line {
                place = format!("{place}:{line}:{}", fault.column.unwrap_or(1));
            }
            place = format!("{} ", paint(self.colour_err, HEAD, &format!("{place}:")));
        }
        let code = paint(self.colour_err, BAD, fault.code.as_str());
        let path = text::on_one_line(&fault.path);
        let path = if path.is_empty() { path } else { format!("{path}: ") };
        let message = sentence(&fault.message);
        let advice = crate::advice::useful_advice(fault.code).filter(|advice| {
            !message.contains(advice.trim_end_matches('.')) && !has_own_advice(&message)
        });
        let Some(advice) = advice else {
            return format!("{place}{code} {path}{message}");
        };
        format!("{place}{code} {path}{message} {}", paint(self.colour_err, FAINT, advice))
    }

    /// Returns a progress bar on standard error. It is hidden without a terminal, and during the
    /// first moments so that short work shows none.
    #[must_use]
    pub fn progress(&self, length: u64, message: &'static str) -> ProgressBar {
        let bar = if self.json || !std::io::stderr().is_terminal() {
            ProgressBar::with_draw_target(Some(length), ProgressDrawTarget::hidden())
        } else {
            ProgressBar::with_draw_target(Some(length), ProgressDrawTarget::stderr_with_hz(10))
        };
        let template = "{msg} {wide_bar} {pos}/{len} {eta}";
        if let Ok(style) = ProgressStyle::with_template(template) {
            bar.set_style(style.progress_chars("━╸─"));
        }
        bar.enable_steady_tick(Duration::from_millis(200));
        bar.set_message(message);
        bar
    }
}

/// Returns standard output for lines of JSON. A pipe gets them unchanged.
pub(crate) fn json_lines() -> Box<dyn Write> {
    let stdout = std::io::stdout().lock();
    if stdout.is_terminal() { Box::new(text::JsonLines::new(stdout)) } else { Box::new(stdout) }
}

/// Returns a value as text for a line or a table: texts without quotes, `-` for an absent value, and
/// everything else as in JSON.
pub fn as_text<T: Serialize + ?Sized>(value: &T) -> String {
    // The way over a JSON value would widen numbers of 32 bits and show more digits.
    match serde_json::to_string(value) {
        Ok(text) if text.starts_with('"') => serde_json::from_str(&text).unwrap_or(text),
        Ok(text) if text != "null" => text,
        Ok(_) | Err(_) => "-".to_owned(),
    }
}

fn paint(coloured: bool, style: Style, text: &str) -> String {
    if coloured { text::marked(style, text) } else { text.to_owned() }
}

/// Returns whether a message says what to do. The advice of its code is more general, and can mislead
/// after it.
fn has_own_advice(message: &str) -> bool {
    const ACTIONS: &str = "add correct define give leave name remove rename run upgrade use write";

    let mut clauses = message.split([':', ';']).skip(1).map(str::trim_start);
    clauses.any(|clause| {
        let verb = clause.split(' ').next().unwrap_or_default();
        clause.starts_with("did you mean") || ACTIONS.split(' ').any(|action| action == verb)
    })
}

/// Ends a message with a full stop, so that advice can follow it.
fn sentence(message: &str) -> String {
    let text = message.trim_end();
    if text.ends_with(['.', '!', '?', ':']) { text.to_owned() } else { format!("{text}.") }
}

/// Writes to standard output. If the reader has closed the pipe (`verdict … | head`), the program
/// ends quietly.
fn write_out(text: &str) {
    if writeln!(std::io::stdout().lock(), "{text}").is_err() {
        std::process::exit(0);
    }
}

pub(crate) fn write_err(text: &str) {
    write_styled_err(text, false);
}

fn write_styled_err(content: &str, coloured: bool) {
    let text = text::for_terminal(content, coloured);
    // A failed write to standard error cannot be reported anywhere.
    drop(writeln!(std::io::stderr().lock(), "{text}"));
}

#[cfg(test)]
mod tests {
    use verdict_config::Code;

    use super::*;

    #[test]
    fn a_message_with_an_action_needs_no_general_advice() {
        assert!(has_own_advice("there is no column `at`: name it with --time."));
        assert!(has_own_advice("there is no field \"n\"; did you mean \"windows.n\"?"));
        assert!(!has_own_advice("name is missing: the key has no default."));
    }

    #[test]
    fn values_are_shown_without_quotes_and_with_their_own_digits() {
        assert_eq!(as_text(&Some("a \"b\"")), "a \"b\"");
        assert_eq!((as_text(&0.1_f32), as_text(&None::<u8>)), ("0.1".to_owned(), "-".to_owned()));
    }

    fn check(fault: &Fault, expected: &str) {
        assert_eq!(Output::new(false, Colour::Never).fault_line(fault), expected);
    }

    #[test]
    fn colours_do_not_change_column_widths() {
        let mut plain = Table::new();
        let mut coloured = Table::new();
        for (table, is_coloured) in [(&mut plain, false), (&mut coloured, true)] {
            table.load_style(presets::NOTHING);
            table.set_header([paint(is_coloured, HEAD, "name"), paint(is_coloured, HEAD, "n")]);
            table.add_row([paint(is_coloured, GOOD, "a"), "12".to_owned()]);
        }
        let content = text::for_terminal(&coloured.to_string(), false);
        assert_eq!(content, plain.to_string());
    }

    #[test]
    fn faults_are_printed_as_sentences_with_one_advice() {
        let fault = Fault::new(Code::SettingsInvalid, "http.adress", "there is no such setting\n");
        check(&fault, "VD0812 http.adress: there is no such setting.");

        let fault = Fault::new(Code::DuplicateName, "", "two rules are named a");
        check(&fault, "VD0106 two rules are named a. Rename or remove one of the two.");

        let fault = Fault::new(Code::SettingsInvalid, "a\nb", "there is no such setting");
        check(&fault, "VD0812 a\\nb: there is no such setting.");

        let advice = Code::InvalidName.advice();
        let fault = Fault::new(Code::InvalidName, "", format!("\"A\" is no name. {advice}"));
        check(
            &fault.at("rules/a.yaml", 3, 1),
            &format!("rules/a.yaml:3:1: VD0101 \"A\" is no name. {advice}"),
        );
    }
}
