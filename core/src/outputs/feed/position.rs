//! The position of a feed's reader, and its text form.
//!
//! Clients store positions as text that needs no escaping in a URL. Format 1 has these parts, separated by
//! dots:
//!
//! | Part | Example |
//! |---|---|
//! | The format. It is `2`, with the same parts, once the reader has [failed over](FeedPosition::has_failed_over). | `1` |
//! | The instance's id in hexadecimal. | `5d0c11aa` |
//! | The SCN of a transaction, without its row number. | `00001-0000000002-000000000001234` |
//! | The transaction's GTID, or `none`. | `0-11-500` |
//! | Only while existing rows remain to be sent, a [`CopyCursor`] as JSON in URL-safe base64. | |

use std::fmt;
use std::io::{self, Write as _};
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use serde::{Deserialize, Serialize};

use crate::apply::copy::chunk::KeyCursor;
use crate::common::gtid::{Gtid, GtidPosition, MySqlGtid};
use crate::common::instance::InstanceId;
use crate::common::scn::Scn;
use crate::common::tables::TableName;

const FORMAT: &str = "1";
const FORMAT_FAILED_OVER: &str = "2";
const NO_GTID: &str = "none";

/// A position up to which (inclusive) a reader has read everything.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FeedPosition {
    pub instance: InstanceId,
    pub scn: Scn,
    /// Identifies the transaction at another server, because an SCN refers to the files of one server.
    pub gtid: Option<Gtid>,
    /// The progress of the copy, or `None` if no existing rows remain to be sent.
    pub copy: Option<CopyCursor>,
    /// The reader may have a state of a row that only another site went through. So it also gets the changes that left a row
    /// of this instance as it was, such as an insert and a delete that were applied together.
    pub has_failed_over: bool,
}

/// Existing rows are read table by table in the order of their names, each in the order of its primary key.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "StoredCursor", into = "StoredCursor")]
pub struct CopyCursor {
    /// All tables before this one are read.
    pub table: TableName,
    /// The key of the last row that was read from the table, or `None` if no row was.
    pub key: Option<KeyCursor>,
    pub changelog: Changelog,
}

/// Whether a reader is known to have no row beyond its cursor. Only then may the changes of such rows be left out.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Changelog {
    Exact,
    /// It may have any row of the cursor's table, but none of a later table.
    ExactFromNextTable,
    /// It may have any row.
    Upserts,
}

/// In format 1, the kind of changelog is a prefix of the key's `order`, and a key without values stands for no key. A cursor
/// without a prefix was given out by a node that sent all changes. No column name contains a zero byte.
#[derive(Serialize, Deserialize)]
struct StoredCursor {
    table: TableName,
    key: Option<KeyCursor>,
}

const ORDER_PREFIXES: [(Changelog, &str); 2] =
    [(Changelog::Exact, "\0e"), (Changelog::ExactFromNextTable, "\0n")];

impl From<CopyCursor> for StoredCursor {
    fn from(CopyCursor { table, mut key, changelog }: CopyCursor) -> StoredCursor {
        if let Some((_, prefix)) = ORDER_PREFIXES.iter().find(|(kind, _)| *kind == changelog) {
            key.get_or_insert(KeyCursor { order: String::new(), values: Vec::new() })
                .order
                .insert_str(0, prefix);
        }
        StoredCursor { table, key }
    }
}

impl From<StoredCursor> for CopyCursor {
    fn from(StoredCursor { table, key }: StoredCursor) -> CopyCursor {
        let prefixed = ORDER_PREFIXES.iter().find_map(|(changelog, prefix)| {
            let KeyCursor { order, values } = key.as_ref()?;
            let key = KeyCursor { order: order.strip_prefix(prefix)?.to_owned(), values: values.clone() };
            Some(((!values.is_empty()).then_some(key), *changelog))
        });
        let (key, changelog) = prefixed.unwrap_or((key, Changelog::Upserts));
        CopyCursor { table, key, changelog }
    }
}

impl CopyCursor {
    pub fn before(table: TableName) -> CopyCursor {
        CopyCursor { table, key: None, changelog: Changelog::Exact }
    }

    pub fn before_all() -> CopyCursor {
        CopyCursor::before(TableName::new("", ""))
    }

    /// Returns a cursor just after the table. Its name sorts directly after the table's, and no real table
    /// can have it.
    pub fn behind(table: &TableName) -> CopyCursor {
        CopyCursor::before(TableName::new(table.schema.clone(), format!("{}\0", table.table)))
    }

    /// The cursor of the same reader in a later table.
    #[must_use]
    pub fn moved_to(&self, later: CopyCursor) -> CopyCursor {
        let changelog =
            if self.changelog == Changelog::Upserts { Changelog::Upserts } else { Changelog::Exact };
        CopyCursor { changelog, ..later }
    }
}

/// Where a reader asks to begin.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum FeedStart {
    #[default]
    Now,
    Oldest,
    /// Now, with the existing rows.
    Copy,
    After(FeedPosition),
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "{0:?} is not a feed position that this release of Weft can read; use now, oldest, copy, or the \
     position from a feed line, unchanged"
)]
pub struct NotAPosition(pub String);

/// Appends a number with leading zeros. `write!` adds them one at a time, which costs a quarter of the time
/// for a small transaction.
pub(super) fn padded(out: &mut Vec<u8>, number: impl itoa::Integer, width: usize) {
    let mut digits = itoa::Buffer::new();
    let digits = digits.format(number).as_bytes();
    out.resize(out.len() + width.saturating_sub(digits.len()), b'0');
    out.extend_from_slice(digits);
}

/// An SCN as it is printed, without its row.
pub(super) fn transaction_text(out: &mut Vec<u8>, scn: Scn) {
    padded(out, scn.epoch, 5);
    out.push(b'-');
    padded(out, scn.log_index, 10);
    out.push(b'-');
    padded(out, scn.log_pos, 15);
}

impl FeedPosition {
    /// After the transaction with this SCN and GTID, for a reader that copies nothing and has not failed over.
    pub fn new(instance: InstanceId, scn: Scn, gtid: Option<Gtid>) -> FeedPosition {
        FeedPosition { instance, scn, gtid, copy: None, has_failed_over: false }
    }

    /// For a consumer that may have received lines beyond this position. If a copy resumes here, it sends all changes, so
    /// that no row stays at the consumer whose delete was left out.
    pub fn allow_repeats(&mut self) {
        self.copy.iter_mut().for_each(|cursor| cursor.changelog = Changelog::Upserts);
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) -> io::Result<()> {
        let format = if self.has_failed_over { FORMAT_FAILED_OVER } else { FORMAT };
        write!(out, "{format}.{:08x}.", self.instance.0)?;
        transaction_text(out, self.scn);
        match &self.gtid {
            Some(gtid) => write!(out, ".{gtid}")?,
            None => write!(out, ".{NO_GTID}")?,
        }
        let Some(cursor) = &self.copy else { return Ok(()) };
        write!(out, ".{}", URL_SAFE_NO_PAD.encode(serde_json::to_vec(cursor)?))
    }
}

impl fmt::Display for FeedPosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut text = Vec::new();
        self.write(&mut text).map_err(|_| fmt::Error)?;
        f.write_str(&String::from_utf8_lossy(&text))
    }
}

impl FromStr for FeedPosition {
    type Err = NotAPosition;

    fn from_str(text: &str) -> Result<FeedPosition, NotAPosition> {
        // A truncated position may still parse, and would then mean another position.
        let whole = parse(text).filter(|position| position.to_string() == text);
        whole.ok_or_else(|| NotAPosition(text.chars().take(200).collect()))
    }
}

fn parse(text: &str) -> Option<FeedPosition> {
    let mut parts = text.splitn(5, '.');
    let format = parts.next().filter(|format| [FORMAT, FORMAT_FAILED_OVER].contains(format))?;
    let instance = InstanceId(u32::from_str_radix(parts.next()?, 16).ok()?);
    let scn = parts.next()?.parse().ok()?;
    let gtid = match parts.next()? {
        NO_GTID => None,
        gtid => Some(one_gtid(gtid)?),
    };
    let copy = match parts.next() {
        Some(cursor) => Some(serde_json::from_slice(&URL_SAFE_NO_PAD.decode(cursor).ok()?).ok()?),
        None => None,
    };
    Some(FeedPosition { instance, scn, gtid, copy, has_failed_over: format == FORMAT_FAILED_OVER })
}

fn one_gtid(text: &str) -> Option<Gtid> {
    let Some((_, number)) = text.rsplit_once(':') else { return text.parse().ok().map(Gtid::MariaDb) };
    let set: GtidPosition = text.parse().ok()?;
    let (source, _) = set.set().sources().next()?;
    Some(Gtid::MySql(Box::new(MySqlGtid { source: source.clone(), number: number.parse().ok()? })))
}

impl FromStr for FeedStart {
    type Err = NotAPosition;

    /// Ignores surrounding whitespace and a byte order mark, which a position read from a file may have.
    fn from_str(text: &str) -> Result<FeedStart, NotAPosition> {
        Ok(match text.trim_start_matches('\u{feff}').trim() {
            "now" => FeedStart::Now,
            "oldest" => FeedStart::Oldest,
            "copy" => FeedStart::Copy,
            position => FeedStart::After(position.parse()?),
        })
    }
}

impl Serialize for FeedPosition {
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_str(self)
    }
}

impl<'de> Deserialize<'de> for FeedPosition {
    fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<FeedPosition, D::Error> {
        String::deserialize(deserializer)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    const AT: &str = "1.0000002a.00001-0000000002-000000000001234.";
    const UUID: &str = "3e11fa47-71ca-11e1-9e33-c80aa9429562";
    /// Of `{"table":{"schema":"d","table":"t"},"key":{"order":"id int 0","values":[[55]]}}`.
    const CURSOR: &str = "eyJ0YWJsZSI6eyJzY2hlbWEiOiJkIiwidGFibGUiOiJ0In0sImtleSI6eyJvcmRlciI6ImlkIGludCAwIiwidmFsdWVzIjpbWzU1XV19fQ";

    /// Clients have stored positions in this format.
    #[test]
    fn positions_of_format_1_are_read_as_they_were_written() {
        for rest in [
            "none",
            "0-11-500",
            &format!("{UUID}:7"),
            &format!("{UUID}:tag:7"),
            &format!("0-11-500.{CURSOR}"),
        ] {
            let text = format!("{AT}{rest}");
            let position: FeedPosition = text.parse().expect(&text);
            assert_eq!((position.instance, position.scn), (InstanceId(42), Scn::of_transaction(1, 2, 1234)));
            assert_eq!(format!("\u{feff}{text}\r\n").parse(), Ok(FeedStart::After(position)));
        }
    }

    #[test]
    fn a_cursor_keeps_its_kind_of_changelog_and_one_without_it_gets_all_changes() {
        let mut position: FeedPosition = format!("{AT}none.{CURSOR}").parse().expect("a position");
        let cursor = position.copy.clone().expect("it has one");
        assert_eq!(cursor.changelog, Changelog::Upserts);
        for changelog in [Changelog::Exact, Changelog::ExactFromNextTable, Changelog::Upserts] {
            for key in [None, cursor.key.clone()] {
                position.copy = Some(CopyCursor { table: cursor.table.clone(), key, changelog });
                assert_eq!(position.to_string().parse::<FeedPosition>().as_ref(), Ok(&position));
            }
        }
    }

    #[test]
    fn only_a_position_of_format_2_has_failed_over() {
        for (format, has_failed_over) in [("1", false), ("2", true)] {
            let position: FeedPosition = format!("{format}{}none", &AT[1..]).parse().expect("a position");
            assert_eq!(position.has_failed_over, has_failed_over);
        }
    }

    #[test]
    fn what_is_not_quite_a_position_is_refused() {
        let range = format!("{AT}{UUID}:1-7");
        for text in ["", "1", AT, &format!("3{}none", &AT[1..]), "1.2a.1-2-1234.none", &range] {
            assert!(text.parse::<FeedPosition>().is_err(), "{text}");
        }
    }

    proptest! {
        #[test]
        fn no_text_makes_the_parser_panic(rest in ".{0,60}") {
            let _ = (rest.parse::<FeedStart>(), format!("{AT}{rest}").parse::<FeedStart>());
        }
    }
}
