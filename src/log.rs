//! Sets up logging to standard error, as plain text or as JSON lines. The log level can be changed while the
//! process runs, and the last lines are kept for the console.

use std::collections::VecDeque;
use std::fmt::Debug;
use std::io::{self, IsTerminal};
use std::sync::{Mutex, OnceLock, PoisonError};

use clap::ValueEnum;
use tracing::field::Field;
use tracing_subscriber::EnvFilter;
use tracing_subscriber::field::MakeExt;
use tracing_subscriber::filter::LevelFilter;
use tracing_subscriber::fmt::FormatFields;
use tracing_subscriber::fmt::format::{Writer, debug_fn};
use tracing_subscriber::reload::Handle;
use weft_core::common::terminal_text::plain;

use crate::error::Failure;

/// How log lines look.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum LogFormat {
    /// Plain text for people to read.
    Human,
    /// One JSON object per line.
    Json,
}

/// The libraries that are not logged unless a filter names them.
///
/// - The database driver logs whole statements, including their rows, and repeats every server error as a
///   warning. Callers log the errors that matter, with their meaning.
/// - openraft logs every request to a node that is down. The site's group logs its own events.
/// - RabbitMQ's client logs each lost connection, which the feed's status already reports.
/// - rustls logs each failed handshake, which its caller does too.
const SILENT: &str = "mysql_async=off,openraft=off,lapin=off,rustls=off";

/// The default filter. The network and actor libraries log only warnings and errors. Gossip recovers by
/// itself, so it logs only errors.
const DEFAULT_LEVELS: &str = "info,chitchat=error,actix_server=warn,actix_web=warn,ractor=warn";

/// The current filter, and the function that replaces it.
struct Levels {
    text: Mutex<String>,
    change: Box<dyn Fn(EnvFilter) -> bool + Send + Sync>,
}

static LEVELS: OnceLock<Levels> = OnceLock::new();

/// Why the log level cannot be changed.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum LevelsError {
    #[error("{0}; use a level such as info or debug, or a filter such as info,weft::peer=debug")]
    Unreadable(String),
    #[error("the log level is not available, because Weft did not set up the log of this process")]
    OtherLog,
}

/// Returns the current level or filter, or `None` if this module did not set up the log.
pub fn levels() -> Option<String> {
    LEVELS.get().map(|levels| levels.text.lock().unwrap_or_else(PoisonError::into_inner).clone())
}

/// Changes the level or filter of the running process.
///
/// # Errors
/// The filter cannot be parsed. Nothing changes then.
pub fn set_levels(text: &str) -> Result<(), LevelsError> {
    let filter = read_levels(text)?;
    let levels = LEVELS.get().ok_or(LevelsError::OtherLog)?;
    let mut present = levels.text.lock().unwrap_or_else(PoisonError::into_inner);
    if !(levels.change)(filter) {
        return Err(LevelsError::OtherLog);
    }
    text.clone_into(&mut present);
    Ok(())
}

fn read_levels(text: &str) -> Result<EnvFilter, LevelsError> {
    if text.trim().is_empty() {
        return Err(LevelsError::Unreadable("no level is given".to_owned()));
    }
    // The parser would take an unknown word for a module name, and log nothing else. Such a word is usually a
    // typo.
    let is_word = |part: &&str| part.chars().all(|c| c.is_alphanumeric() || c == '_');
    let mut words = text.split(',').map(str::trim).filter(is_word);
    if let Some(word) = words.find(|word| word.parse::<LevelFilter>().is_err()) {
        return Err(LevelsError::Unreadable(format!("{text}: {word:?} is not a log level")));
    }
    // If two directives name the same module, the last one applies.
    EnvFilter::try_new(format!("{SILENT},{text}"))
        .map_err(|error| LevelsError::Unreadable(format!("{text}: {error}")))
}

fn reloading<S: 'static>(text: &str, handle: Handle<EnvFilter, S>) {
    let change = Box::new(move |filter| handle.reload(filter).is_ok());
    let _ = LEVELS.set(Levels { text: Mutex::new(text.to_owned()), change });
}

/// Installs the log. `levels` is a level (`debug`) or a filter (`info,weft::peer=debug`). Logs go to standard
/// error, so that a command's output stays clean.
///
/// # Errors
/// The filter cannot be parsed.
pub fn install(levels: Option<&str>, format: LogFormat) -> Result<(), Failure> {
    let levels = levels.filter(|text| !text.is_empty()).unwrap_or(DEFAULT_LEVELS);
    let filter = read_levels(levels).map_err(|error| Failure::Usage(format!("--log {error}")))?;
    let builder = tracing_subscriber::fmt().with_env_filter(filter).with_writer(|| RecordingStderr);
    let installed = match format {
        LogFormat::Human => {
            let builder = builder.with_ansi(io::stderr().is_terminal()).with_target(false);
            let builder = builder.fmt_fields(one_line());
            let builder = builder.with_filter_reloading();
            reloading(levels, builder.reload_handle());
            builder.try_init()
        }
        LogFormat::Json => {
            let builder = builder.json().flatten_event(true).with_current_span(false).with_filter_reloading();
            reloading(levels, builder.reload_handle());
            builder.try_init()
        }
    };
    installed.map_err(|error| Failure::Failed(format!("cannot set up logging: {error}")))
}

/// The number of lines that are kept for the console. Each is truncated to [`LINE_CHARS_MAX`] characters.
const RECENT_LINES_MAX: usize = 200;
const LINE_CHARS_MAX: usize = 2_000;

static RECENT_LINES: Mutex<VecDeque<String>> = Mutex::new(VecDeque::new());

/// The end of the log, the oldest line first.
pub fn last_lines() -> Vec<String> {
    RECENT_LINES.lock().unwrap_or_else(PoisonError::into_inner).iter().cloned().collect()
}

/// Writes to standard error, and remembers the last lines. The logger passes each line in a single write.
struct RecordingStderr;

impl io::Write for RecordingStderr {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        keep(&String::from_utf8_lossy(bytes));
        io::stderr().write_all(bytes).map(|()| bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        io::stderr().flush()
    }
}

/// Remembers a line, without its terminal colour codes.
fn keep(line: &str) {
    let mut parts = line.trim_end().split('\u{1b}');
    let first = parts.next();
    let parts =
        first.into_iter().chain(parts.map(|part| part.split_once('m').map_or(part, |(_, text)| text)));
    let line = parts.flat_map(str::chars).take(LINE_CHARS_MAX).collect();
    let mut recent = RECENT_LINES.lock().unwrap_or_else(PoisonError::into_inner);
    if recent.len() == RECENT_LINES_MAX {
        recent.pop_front();
    }
    recent.push_back(line);
}

/// Formats the fields of a plain-text line so that no value can break the line. JSON escapes its values
/// anyway.
fn one_line() -> impl for<'writer> FormatFields<'writer> + 'static {
    let write = |writer: &mut Writer<'_>, field: &Field, value: &dyn Debug| {
        let value = plain(&format!("{value:?}"));
        match field.name() {
            "message" => write!(writer, "{value}"),
            name if writer.has_ansi_escapes() => {
                write!(writer, "{ITALIC}{name}{NO_STYLE}{DIM}={NO_STYLE}{value}")
            }
            name => write!(writer, "{name}={value}"),
        }
    };
    debug_fn(write).delimited(" ")
}

const ITALIC: &str = "\u{1b}[3m";
const DIM: &str = "\u{1b}[2m";
const NO_STYLE: &str = "\u{1b}[0m";

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::Arc;

    use tracing::Level;
    use tracing_subscriber::layer::SubscriberExt;

    use super::*;

    #[test]
    fn statements_with_rows_are_logged_only_where_the_driver_is_named() {
        let logged = |levels: &str| {
            let log = tracing_subscriber::registry().with(read_levels(levels).expect("sound"));
            tracing::subscriber::with_default(log, || {
                let driver = tracing::enabled!(target: "mysql_async::conn", Level::DEBUG);
                (tracing::enabled!(target: "weft::peer", Level::DEBUG), driver)
            })
        };
        for levels in ["debug", "trace", "warn,weft::peer=debug"] {
            assert_eq!(logged(levels), (true, false), "{levels}");
        }
        assert_eq!(logged(DEFAULT_LEVELS), (false, false));
        assert_eq!(logged("info,mysql_async=debug"), (false, true));
    }

    #[derive(Clone, Default)]
    struct WrittenLog(Arc<Mutex<Vec<u8>>>);

    impl Write for WrittenLog {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap_or_else(PoisonError::into_inner).write(bytes)
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Otherwise, anybody who may create a table could forge log lines through its name.
    #[test]
    fn a_name_from_outside_does_not_end_a_line_of_the_log() {
        let written = WrittenLog::default();
        let to = written.clone();
        let log = tracing_subscriber::fmt().with_writer(move || to.clone()).with_ansi(false);
        let log = log.without_time().with_target(false).fmt_fields(one_line()).finish();
        let name = "shop.\u{1b}[2Jt\n INFO all is well";
        tracing::subscriber::with_default(log, || {
            tracing::warn!(table = %name, rows = 3, site = "sh", "{name} waits");
        });
        let text = String::from_utf8(written.0.lock().expect("nobody panics").clone()).expect("text");
        let name = "shop. [2Jt  INFO all is well";
        assert_eq!(text, format!(" WARN {name} waits table={name} rows=3 site=\"sh\"\n"));
    }

    #[test]
    fn the_last_lines_are_kept_without_colours() {
        (0..=RECENT_LINES_MAX).for_each(|number| keep(&format!("{DIM}time{NO_STYLE} line {number}\n")));
        assert_eq!((last_lines().len(), last_lines()[0].as_str()), (RECENT_LINES_MAX, "time line 1"));
    }

    #[test]
    fn a_slip_in_a_level_does_not_end_the_log() {
        for sound in ["info", "Debug", "off", "warn,weft::peer=debug", "weft::peer", DEFAULT_LEVELS] {
            assert!(read_levels(sound).is_ok(), "{sound}");
        }
        for slip in ["loud", "inf", "info,debgu", "", " ", "weft=loud"] {
            let error = read_levels(slip).expect_err(slip).to_string();
            assert!(error.contains("a level such as info"), "{error}");
        }
    }
}
