//! The timeline of a rollout as text: its past, what it waits for, and the steps to come.

use anstyle::Style;
use verdict_api::{RolloutEvent, RolloutReport};
use verdict_config::TimestampMs;
use verdict_config::definition::{ROLLOUT_AUTHOR, RolloutAction, RolloutPhase, RolloutStep};

use crate::output::{BAD, FAINT, GOOD, HEAD, Output, WARN, as_text};

/// The width of the last column. A line then has about 120 characters.
const TEXT_CHARS: usize = 84;

/// One point of the timeline.
#[derive(Default)]
struct Point {
    revision: String,
    time: String,
    mark: char,
    style: Style,
    title: String,
    texts: Vec<String>,
}

pub(super) fn draw(report: &RolloutReport, output: &Output) {
    let mut points: Vec<Point> = report.timeline.iter().map(past_point).collect();
    if !report.summary.phase.is_some_and(RolloutPhase::is_terminal) {
        let waits = report.waits.iter().map(ToString::to_string);
        let texts = waits.chain(report.next_action.map(|it| format!("`{it}` is due"))).collect();
        let (time, title) = ("now".to_owned(), "waiting".to_owned());
        points.push(Point { time, mark: '▶', style: HEAD, title, texts, ..Point::default() });
        points.extend(future_points(report));
    }
    let width = points.iter().map(|point| point.title.chars().count()).max().unwrap_or(0);
    let digits = points.iter().map(|point| point.revision.len()).max().unwrap_or(0);
    for (position, Point { revision, time, mark, style, title, texts }) in points.iter().enumerate()
    {
        let mut lines = texts.iter().flat_map(|text| wrap(text));
        let margin = output.styled(FAINT, &format!("{revision:>digits$} {time:>8}"));
        let head = output.styled(*style, &format!("{mark} {title:<width$}"));
        output.print(format!("  {margin}  {head}  {}", lines.next().unwrap_or_default()));
        let rail = output.styled(FAINT, if position + 1 < points.len() { "│" } else { " " });
        for line in lines {
            output.print(format!("  {0:digits$} {0:8}  {rail} {0:width$}  {line}", ""));
        }
    }
}

fn past_point(event: &RolloutEvent) -> Point {
    let RolloutEvent { action, author, reason, revision, .. } = event;
    let is_automatic = author == ROLLOUT_AUTHOR;
    let mut texts =
        vec![if is_automatic { reason.clone() } else { format!("{action} by {author}: {reason}") }];
    texts.extend(event.strategy.map(|strategy| format!("strategy: {}", as_text(&strategy))));
    if action.is_withdrawal() && event.evidence.is_some() {
        texts.push(format!("evidence: verdict admin rollback verify {revision}"));
    }
    let (mark, style) = match action {
        _ if action.is_withdrawal() || event.phase == RolloutPhase::Failed => ('✕', BAD),
        RolloutAction::Start | RolloutAction::Advance => ('●', GOOD),
        _ => ('◆', WARN),
    };
    let time = format!("+{}", describe_elapsed(event.elapsed_ms));
    Point {
        revision: format!("r{revision}"),
        time,
        mark,
        style,
        title: describe_event(event),
        texts,
    }
}

fn future_points(report: &RolloutReport) -> Vec<Point> {
    let point = |title, text| Point {
        mark: '○',
        style: FAINT,
        title,
        texts: vec![text],
        ..Point::default()
    };
    let taken = match report.summary.phase.unwrap_or_default() {
        RolloutPhase::RollingBack | RolloutPhase::Champion => return Vec::new(),
        phase if phase.is_preparing() => 0,
        _ => report.summary.step.map_or(0, |step| step as usize + 1),
    };
    let steps = report.steps.iter().skip(taken).map(|step| {
        let phase = if step.shadow { RolloutPhase::Shadow } else { RolloutPhase::Canary };
        let share = f64::from(step.share.positions()) / 1_000.0;
        let mut text = describe_step(step);
        if report.follows_traffic {
            text.push_str("; less at low traffic");
        }
        point(describe_phase(phase, Some(share)), text)
    });
    steps
        .chain([point("champion".into(), "the guardrails apply until the watch ends".into())])
        .collect()
}

fn describe_step(step: &RolloutStep) -> String {
    let mut parts = vec![format!(
        "at least {} and {} samples in each arm",
        step.duration_min, step.samples_min
    )];
    parts.extend((!step.regions.is_empty()).then(|| format!("in {}", step.regions.join(" and "))));
    parts.extend(step.approval.map(|_| "after an approval".to_owned()));
    parts.extend(step.gates.iter().map(|gate| format!("gate {}", gate.name)));
    parts.join(", ")
}

pub(super) fn describe_event(event: &RolloutEvent) -> String {
    match (event.action, event.segment.as_ref().or(event.region.as_ref())) {
        (_, Some(part)) if !event.phase.is_terminal() => format!("without {part}"),
        (RolloutAction::Pause, _) => "paused".to_owned(),
        (RolloutAction::Freeze, _) => "frozen".to_owned(),
        (RolloutAction::Resume, _) => "resumed".to_owned(),
        (RolloutAction::Approve, _) => "approved".to_owned(),
        (RolloutAction::Answer, _) => "gate answered".to_owned(),
        _ => describe_phase(event.phase, event.share),
    }
}

pub(super) fn describe_phase(phase: RolloutPhase, share: Option<f64>) -> String {
    let name = phase.as_str().replace('_', " ");
    match share.filter(|share| *share > 0.0 && !phase.is_promoted()) {
        Some(share) => format!("{name} {share} %"),
        None => name,
    }
}

pub(super) const fn style_of(phase: RolloutPhase) -> Style {
    match phase {
        RolloutPhase::RollingBack | RolloutPhase::RolledBack | RolloutPhase::Failed => BAD,
        RolloutPhase::Champion | RolloutPhase::Completed => GOOD,
        _ => HEAD,
    }
}

pub(super) fn describe_time(at: TimestampMs) -> String {
    TimestampMs(at.seconds().saturating_mul(1_000)).to_string()
}

pub(super) fn describe_elapsed(ms: i64) -> String {
    match ms / 1_000 {
        seconds @ ..60 => format!("{seconds}.{}s", ms % 1_000 / 100),
        seconds @ 60..3_600 => format!("{}m{:02}s", seconds / 60, seconds % 60),
        seconds @ 3_600..86_400 => format!("{}h{:02}m", seconds / 3_600, seconds / 60 % 60),
        seconds => format!("{}d{:02}h", seconds / 86_400, seconds / 3_600 % 24),
    }
}

/// Breaks a text at spaces, and indents the lines after the first.
fn wrap(text: &str) -> Vec<String> {
    let mut lines: Vec<String> = Vec::new();
    for word in text.split_whitespace() {
        match lines.last_mut() {
            Some(line) if line.len() + word.len() < TEXT_CHARS => line.extend([" ", word]),
            Some(_) => lines.push(format!("  {word}")),
            None => lines.push(word.to_owned()),
        }
    }
    lines
}
