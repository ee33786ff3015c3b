//! Shows the demo's progress, as a live display on a terminal and as plain lines otherwise.

use std::io::{IsTerminal, Write};
use std::time::Duration;

use indicatif::{MultiProgress, ProgressBar, ProgressStyle};
use weft_actors::status::ChannelStatus;
use weft_core::common::terminal_text::plain;

use crate::report::grouped;
use crate::sites::{DIRECTIONS, SITES};
use crate::writer::WrittenCounts;

/// The progress display. Dropping it clears the live lines.
pub enum DemoProgress {
    Terminal {
        bars: MultiProgress,
        /// There is one line for each site and one for each direction.
        lines: Vec<ProgressBar>,
        time: ProgressBar,
    },
    Lines,
}

/// The state of the run in one moment.
#[derive(Debug, Clone, Default)]
pub struct Snapshot {
    pub elapsed: Duration,
    pub of: Duration,
    pub written: [WrittenCounts; 2],
    /// `None` if the direction's node did not respond.
    pub channels: [Option<ChannelStatus>; 2],
}

/// Prints a line. A reader that went away (`| head`) does not keep the demo from cleaning up.
pub fn say(line: &str) {
    let _ = writeln!(std::io::stdout(), "{line}");
}

impl DemoProgress {
    /// Live if standard output is a terminal.
    pub fn new() -> DemoProgress {
        if !std::io::stdout().is_terminal() {
            return DemoProgress::Lines;
        }
        let bars = MultiProgress::with_draw_target(indicatif::ProgressDrawTarget::stdout());
        let bar = |template: &str| {
            let style = ProgressStyle::with_template(template).expect("the templates are ours");
            bars.add(ProgressBar::new(0).with_style(style))
        };
        let time = bar("  {bar:40} {msg}");
        let lines = (0..SITES.len() + DIRECTIONS.len()).map(|_| bar("  {msg}")).collect();
        DemoProgress::Terminal { bars, lines, time }
    }

    /// Announces the next step of the demo.
    pub fn step(&self, what: &str) {
        match self {
            // An error means that the terminal is gone: nobody reads it.
            DemoProgress::Terminal { bars, .. } => drop(bars.println(plain(what))),
            DemoProgress::Lines => say(&plain(what)),
        }
    }

    /// Shows the state while writing.
    pub fn show(&self, snapshot: &Snapshot) {
        match self {
            DemoProgress::Terminal { lines, time, .. } => {
                time.set_length(snapshot.of.as_millis() as u64);
                time.set_position(snapshot.elapsed.min(snapshot.of).as_millis() as u64);
                time.set_message(format!("{} of {} s", snapshot.elapsed.as_secs(), snapshot.of.as_secs()));
                for (line, text) in lines.iter().zip(site_lines(snapshot).chain(direction_lines(snapshot))) {
                    line.set_message(plain(&text));
                }
            }
            DemoProgress::Lines => {
                say(&short_line(snapshot));
                let is_calm = |channel: &Option<ChannelStatus>| {
                    channel.as_ref().is_some_and(|one| one.reason.is_none())
                };
                let directions = direction_lines(snapshot).zip(&snapshot.channels);
                directions
                    .filter(|(_, channel)| !is_calm(channel))
                    .for_each(|(line, _)| say(&format!("       {}", plain(&line))));
            }
        }
    }

    /// Clears the live lines before the report is printed.
    pub fn clear(&self) {
        if let DemoProgress::Terminal { lines, time, .. } = self {
            // Each bar must be finished, or it draws itself again when it is dropped.
            lines.iter().chain([time]).for_each(ProgressBar::finish_and_clear);
        }
    }

    /// Pause between two snapshots.
    pub const fn interval(&self) -> Duration {
        match self {
            DemoProgress::Terminal { .. } => Duration::from_millis(200),
            DemoProgress::Lines => Duration::from_secs(1),
        }
    }
}

/// Formats the totals of both sites.
fn short_line(snapshot: &Snapshot) -> String {
    let written: u64 = snapshot.written.iter().map(|written| written.transactions).sum();
    let channels = || snapshot.channels.iter().flatten();
    format!(
        "{:>3} s  {} transactions written, {} conflicts, {} ms behind",
        snapshot.elapsed.as_secs(),
        grouped(written),
        grouped(channels().map(|channel| channel.conflicts).sum()),
        grouped(channels().filter_map(|channel| channel.lag_ms).max().unwrap_or(0)),
    )
}

fn site_lines(snapshot: &Snapshot) -> impl Iterator<Item = String> {
    SITES.iter().zip(&snapshot.written).map(|(site, written)| {
        format!(
            "{site} wrote {} transactions, {} rows",
            grouped(written.transactions),
            grouped(written.rows())
        )
    })
}

fn direction_lines(snapshot: &Snapshot) -> impl Iterator<Item = String> {
    DIRECTIONS.iter().zip(&snapshot.channels).map(|((from, to), channel)| {
        let name = format!("{} to {}", SITES[*from], SITES[*to]);
        match channel {
            None => format!("{name}: no response from the node"),
            Some(channel) => format!(
                "{name} {}: {} ms behind, {} conflicts{}",
                channel.state.as_str(),
                grouped(channel.lag_ms.unwrap_or(0)),
                grouped(channel.conflicts),
                channel.reason.as_ref().map(|reason| format!(" ({reason})")).unwrap_or_default()
            ),
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_second_is_one_short_line() {
        let written = [WrittenCounts { transactions: 600_000, ..WrittenCounts::default() }; 2];
        let snapshot = Snapshot { elapsed: Duration::from_secs(7), written, ..Snapshot::default() };
        assert_eq!(short_line(&snapshot), "  7 s  1,200,000 transactions written, 0 conflicts, 0 ms behind");
    }
}
