//! Parses the statements that the binlog server answers itself: those about the binlog, and those that a replica sends when
//! it connects. All other statements are for the database.

use crate::capture::binlog::sql::{SqlToken, SqlTokens, TokenCursor, placed_tokens};

/// A longer statement carries data, so it is not parsed.
const OWN_BYTES_MAX: usize = 1 << 20;
/// The prefixes of the user variables that configure a dump.
const DUMP_VARIABLES: [&str; 6] =
    ["master_", "source_", "slave_", "replica_", "mariadb_slave_", "rpl_semi_sync_"];
/// The system variables of a source that Weft answers itself. The last one distinguishes Weft from a
/// database.
const SOURCE_VARIABLES: [&str; 7] = [
    "server_id",
    "server_uuid",
    "binlog_checksum",
    "gtid_mode",
    "gtid_domain_id",
    "gtid_purged",
    "weft_instance",
];
/// The system variables that say where the binlog ends. Weft answers them only for a global instance.
const END_VARIABLES: [&str; 4] =
    ["gtid_executed", "gtid_binlog_pos", "gtid_binlog_state", "gtid_current_pos"];
const SEMI_SYNC: [&str; 2] = ["rpl_semi_sync_master_enabled", "rpl_semi_sync_source_enabled"];

/// A value that Weft can compute without the database. Names are in lower case.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SourceValue {
    Null,
    Literal(String),
    DumpVariable(String),
    SourceVariable(&'static str),
    /// A semi-synchronous replication setting, which is always off.
    SemiSync(&'static str),
    Now,
    Version,
    NewUuid,
    ConnectionId,
    GtidsAt {
        file: String,
        position: u64,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientStatement {
    /// `others` means that the statement also sets something other than the dump's variables.
    Set {
        assigned: Vec<(String, SourceValue)>,
        others: bool,
        skips_marked: Option<bool>,
    },
    /// With the names of the columns.
    Select(Vec<(String, SourceValue)>),
    ShowVariable(&'static str, SourceValue),
    ShowLogs,
    ShowEvents(EventsWanted),
    /// `SHOW MASTER STATUS` or one of its synonyms.
    ShowStatus,
    /// The id is `None` if the statement does not name a session by its id.
    Kill(Option<u64>),
    /// Several statements, of which Weft would have to answer at least one. The database would give a misleading result.
    Mixed,
    Other,
}

impl ClientStatement {
    /// Recognizes `SELECT @@variable` for a variable that says where the binlog ends.
    pub fn of_binlog_end(text: &str) -> Option<ClientStatement> {
        let mut tokens = placed_tokens(text.get(..text.len().min(OWN_BYTES_MAX))?);
        tokens.pop_if(|(last, _)| *last == SqlToken::Mark(';'));
        let mut words = TokenCursor::new(text, &tokens);
        words.accept(&["SELECT"]).then_some(())?;
        let column = words.text().to_owned();
        let name = match words.accept(&["@@GLOBAL"]) && words.accept_mark('.') {
            true => read_word(&mut words)?,
            false => read_word(&mut words)?.strip_prefix("@@")?.to_owned(),
        };
        let name = END_VARIABLES.into_iter().find(|known| *known == name && words.is_empty())?;
        Some(ClientStatement::Select(vec![(column, SourceValue::SourceVariable(name))]))
    }

    /// Returns whether the statement reads `gtid_purged`.
    pub fn asks_what_is_purged(&self) -> bool {
        let is_purged = |value: &SourceValue| *value == SourceValue::SourceVariable("gtid_purged");
        match self {
            ClientStatement::Set { assigned: values, .. } | ClientStatement::Select(values) => {
                values.iter().any(|(_, value)| is_purged(value))
            }
            ClientStatement::ShowVariable(_, value) => is_purged(value),
            _ => false,
        }
    }
}

/// The arguments of `SHOW BINLOG EVENTS`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EventsWanted {
    pub file: Option<String>,
    pub position: u64,
    pub skip: u64,
    pub limit: u64,
}

impl ClientStatement {
    pub fn of(bytes: &[u8]) -> ClientStatement {
        let text = String::from_utf8_lossy(bytes);
        match ClientStatement::of_one(&text) {
            ClientStatement::Other if text.contains(';') && has_own_statement(&text) => {
                ClientStatement::Mixed
            }
            statement => statement,
        }
    }

    fn of_one(text: &str) -> ClientStatement {
        let first = SqlTokens::new(text).next();
        let is = |keyword| first.as_ref().is_some_and(|first| first.is(keyword));
        let read: fn(&mut TokenCursor<'_>) -> Option<ClientStatement> = match () {
            () if is("KILL") => kill,
            () if text.len() > OWN_BYTES_MAX => return ClientStatement::Other,
            () if is("SET") => set,
            () if is("SELECT") => select,
            () if is("SHOW") => show,
            () => return ClientStatement::Other,
        };
        let mut tokens = if text.len() > OWN_BYTES_MAX { Vec::new() } else { placed_tokens(text) };
        tokens.pop_if(|(last, _)| *last == SqlToken::Mark(';'));
        let mut words = TokenCursor::new(text, &tokens);
        words.take(1);
        let unknown = if is("KILL") { ClientStatement::Kill(None) } else { ClientStatement::Other };
        read(&mut words).filter(|_| words.is_empty()).unwrap_or(unknown)
    }
}

/// Whether one of several statements must not be passed to the database.
fn has_own_statement(text: &str) -> bool {
    if text.len() > OWN_BYTES_MAX {
        let mut pairs = SqlTokens::new(text).zip(SqlTokens::new(text).skip(1));
        return pairs.any(|(first, second)| first == SqlToken::Mark(';') && second.is("KILL"));
    }
    let tokens = placed_tokens(text);
    let ends = tokens.iter().filter(|(token, _)| *token == SqlToken::Mark(';')).map(|(_, place)| place.end);
    let mut start = 0;
    ends.chain([text.len()]).any(|end| {
        match ClientStatement::of_one(&text[std::mem::replace(&mut start, end)..end]) {
            ClientStatement::Other => false,
            ClientStatement::Set { assigned, skips_marked, .. } => {
                !assigned.is_empty() || skips_marked.is_some()
            }
            ClientStatement::Select(columns) => !columns.iter().all(|(_, value)| {
                matches!(value, SourceValue::Now | SourceValue::Version | SourceValue::NewUuid)
            }),
            _ => true,
        }
    })
}

/// Reads an unquoted word, and returns it in lower case.
fn read_word(words: &mut TokenCursor<'_>) -> Option<String> {
    let SqlToken::Word(word) = words.peek()? else { return None };
    words.take(1);
    Some(word.to_ascii_lowercase())
}

fn read_number(words: &mut TokenCursor<'_>) -> Option<u64> {
    read_word(words)?.parse().ok()
}

/// Reads a string. Backslashes are dropped: file names and GTIDs need none, and in a pattern they only escape `_`.
fn read_literal(words: &mut TokenCursor<'_>) -> Option<String> {
    let (SqlToken::Text | SqlToken::Quoted(_)) = words.peek()? else { return None };
    let quoted = words.each().next()?.text();
    let text = quoted.strip_prefix(['\'', '"'])?.strip_suffix(['\'', '"'])?.replace('\\', "");
    words.take(1);
    Some(text)
}

fn read_value(words: &mut TokenCursor<'_>) -> Option<SourceValue> {
    if let Some(text) = read_literal(words) {
        return Some(SourceValue::Literal(text));
    }
    let word = read_word(words)?;
    if let Some(name) = word.strip_prefix("@@") {
        let name =
            if name == "global" && words.accept_mark('.') { read_word(words)? } else { name.to_owned() };
        return source_variable(&name).map(|(_, value)| value);
    }
    if word.starts_with('@') {
        return dump_variable(&word).map(SourceValue::DumpVariable);
    }
    if word.bytes().all(|byte| byte.is_ascii_digit()) {
        // Only the heartbeat period has a fraction, which is less than a nanosecond.
        let _ = words.accept_mark('.') && read_number(words).is_some();
        return Some(SourceValue::Literal(word));
    }
    if !words.accept_mark('(') {
        return (word == "null").then_some(SourceValue::Null);
    }
    let value = match word.as_str() {
        "unix_timestamp" => SourceValue::Now,
        "version" => SourceValue::Version,
        "uuid" => SourceValue::NewUuid,
        "connection_id" => SourceValue::ConnectionId,
        "binlog_gtid_pos" => {
            let (file, _) = (read_literal(words)?, words.accept_mark(','));
            SourceValue::GtidsAt { file, position: read_number(words)? }
        }
        _ => return None,
    };
    words.accept_mark(')').then_some(value)
}

fn select(words: &mut TokenCursor<'_>) -> Option<ClientStatement> {
    let mut columns = Vec::new();
    loop {
        let start = *words;
        // `SELECT 1` checks whether the database is up, so it is forwarded.
        let value = read_value(words)
            .filter(|value| !matches!(value, SourceValue::Literal(_) | SourceValue::Null))?;
        let mut name = start.before(*words).text();
        if words.accept(&["AS"]) {
            name = words.name()?;
        }
        columns.push((name.to_owned(), value));
        if !words.accept_mark(',') {
            return Some(ClientStatement::Select(columns));
        }
    }
}

fn set(words: &mut TokenCursor<'_>) -> Option<ClientStatement> {
    // MariaDB's way to run any statement with other settings.
    if words.accept(&["STATEMENT"]) {
        let rest = words.take(usize::MAX);
        let mut pairs = rest.tokens().zip(rest.tokens().skip(1));
        let kills = pairs.any(|(first, second)| first.is("FOR") && second.is("KILL"));
        return kills.then_some(ClientStatement::Kill(None));
    }
    let (mut assigned, mut others, mut skips_marked) = (Vec::new(), false, None);
    while !words.is_empty() {
        let start = *words;
        match read_assignment(words).filter(|_| matches!(words.peek(), None | Some(SqlToken::Mark(',')))) {
            Some((name, value)) => match dump_variable(&name) {
                Some(name) => assigned.push((name, value)),
                None if name == "skip_replication" => {
                    (others, skips_marked) = (true, Some(value != SourceValue::Literal("0".into())));
                }
                None => others = true,
            },
            None => {
                (others, *words) = (true, start);
                skip_assignment(words)?;
            }
        }
        words.accept_mark(',');
    }
    Some(ClientStatement::Set { others: others || assigned.is_empty(), assigned, skips_marked })
}

fn read_assignment(words: &mut TokenCursor<'_>) -> Option<(String, SourceValue)> {
    let (name, _) = (read_word(words)?, words.accept_mark(':'));
    words.accept_mark('=').then(|| Some((name, read_value(words)?)))?
}

/// Skips to the next comma outside parentheses. Returns None if another statement follows.
fn skip_assignment(words: &mut TokenCursor<'_>) -> Option<()> {
    let mut depth = 0u32;
    loop {
        match words.peek() {
            None => return Some(()),
            Some(SqlToken::Mark(',')) if depth == 0 => return Some(()),
            Some(SqlToken::Mark(';')) => return None,
            Some(SqlToken::Mark('(')) => depth += 1,
            Some(SqlToken::Mark(')')) => depth = depth.saturating_sub(1),
            Some(_) => {}
        }
        words.take(1);
    }
}

fn show(words: &mut TokenCursor<'_>) -> Option<ClientStatement> {
    words.accept(&["GLOBAL"]);
    match [read_word(words)?, read_word(words)?].each_ref().map(String::as_str) {
        ["variables", "like"] => {
            let (name, value) = source_variable(&read_literal(words)?.to_ascii_lowercase())?;
            Some(ClientStatement::ShowVariable(name, value))
        }
        ["binary" | "master", "logs"] => Some(ClientStatement::ShowLogs),
        ["master" | "binlog", "status"] => Some(ClientStatement::ShowStatus),
        ["binary", "log"] => words.accept(&["STATUS"]).then_some(ClientStatement::ShowStatus),
        ["binlog", "events"] => {
            let file = if words.accept(&["IN"]) { Some(read_literal(words)?) } else { None };
            let position = if words.accept(&["FROM"]) { read_number(words)? } else { 0 };
            let first = if words.accept(&["LIMIT"]) { read_number(words)? } else { u64::MAX };
            let (skip, limit) = match () {
                () if words.accept_mark(',') => (first, read_number(words)?),
                () if words.accept(&["OFFSET"]) => (read_number(words)?, first),
                () => (0, first),
            };
            Some(ClientStatement::ShowEvents(EventsWanted { file, position, skip, limit }))
        }
        _ => None,
    }
}

fn kill(words: &mut TokenCursor<'_>) -> Option<ClientStatement> {
    words.accept(&["HARD", "SOFT"]);
    words.accept(&["CONNECTION", "QUERY"]);
    Some(ClientStatement::Kill(Some(read_number(words)?)))
}

fn dump_variable(word: &str) -> Option<String> {
    let name = word.strip_prefix('@')?;
    DUMP_VARIABLES.iter().any(|begins| name.starts_with(begins)).then(|| name.to_owned())
}

fn source_variable(name: &str) -> Option<(&'static str, SourceValue)> {
    let among = |names: &[&'static str]| names.iter().copied().find(|known| *known == name);
    let semi_sync = || among(&SEMI_SYNC).map(|name| (name, SourceValue::SemiSync(name)));
    among(&SOURCE_VARIABLES).map(|name| (name, SourceValue::SourceVariable(name))).or_else(semi_sync)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of(text: &str) -> ClientStatement {
        ClientStatement::of(text.as_bytes())
    }

    #[test]
    fn variables_of_a_dump_are_kept_also_beside_others() {
        let (literal, checksum) =
            (|text: &str| SourceValue::Literal(text.into()), SourceValue::SourceVariable("binlog_checksum"));
        let assigned = vec![
            ("master_binlog_checksum".into(), checksum),
            ("slave_connect_state".into(), literal("0-1-5,7-2-9")),
        ];
        let own =
            "set @master_binlog_checksum= @@global.binlog_checksum, @SLAVE_connect_state := '0-1-5,7-2-9'";
        assert_eq!(
            of(own),
            ClientStatement::Set { assigned: assigned.clone(), others: false, skips_marked: None }
        );
        let mixed = format!("{own}, sql_mode = CONCAT(@@sql_mode, ',X'), skip_replication = 1;");
        assert_eq!(of(&mixed), ClientStatement::Set { assigned, others: true, skips_marked: Some(true) });
        assert_eq!(
            of("SET NAMES 'binary'"),
            ClientStatement::Set { assigned: Vec::new(), others: true, skips_marked: None }
        );
    }

    #[test]
    fn columns_are_called_as_they_were_typed() {
        let id = SourceValue::SourceVariable("server_id");
        let columns = vec![("@@GLOBAL.SERVER_ID".into(), id.clone()), ("id".into(), id.clone())];
        assert_eq!(
            of("/* who */ SELECT @@GLOBAL.SERVER_ID, @@server_id as id"),
            ClientStatement::Select(columns)
        );
        assert_eq!(
            of("show global variables like 'SERVER\\_ID'"),
            ClientStatement::ShowVariable("server_id", id)
        );
        let wanted = EventsWanted { file: Some("b.000002".into()), position: 256, skip: 1, limit: 5 };
        assert_eq!(
            of("SHOW BINLOG EVENTS IN 'b.000002' FROM 256 LIMIT 1, 5"),
            ClientStatement::ShowEvents(wanted)
        );
    }

    #[test]
    fn what_only_looks_alike_is_the_databases_but_no_kill_is() {
        let others = [
            "SELECT 1",
            "SELECT @@server_id + 1",
            "SELECT VERSION() FROM t",
            "SELECT @@server_id, @@port",
            "SELECT @a",
            "SHOW VARIABLES LIKE 'server%'",
            "show create table `a`.`b;KILL 7`;show create table `a`.`c`;",
            "SET NAMES utf8; SELECT VERSION(); SELECT '; KILL 7'",
            "",
        ];
        assert_eq!(others.map(of), others.map(|_| ClientStatement::Other));
        let long = format!("SELECT '{}'; KILL 7", "x".repeat(OWN_BYTES_MAX));
        let mixed = ["SHOW BINARY LOGS; DO 1", "SET @slave_uuid = 'a'; DO 1", "DO 1; /*!KILL*/ 7", &long];
        assert_eq!(mixed.map(of), mixed.map(|_| ClientStatement::Mixed));
        assert_eq!(
            ["KILL 7", "kill connection 7;", "/*!KILL*/ QUERY 7"].map(of),
            [(); 3].map(|()| ClientStatement::Kill(Some(7)))
        );
        for unnamed in
            ["KILL USER repl", "KILL 3 + 4", "KILL QUERY ID 7", "SET STATEMENT sql_mode = '' FOR KILL 7"]
        {
            assert_eq!(of(unnamed), ClientStatement::Kill(None), "{unnamed}");
        }
    }
}
