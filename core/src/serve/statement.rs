//! The statements that are about the binlog, or that replicas introduce themselves with. All others are the database's.

use crate::binlog::sql::{PlacedToken, SqlToken, SqlTokens, placed_tokens};

/// Longer ones bring data.
const OWN_BYTES_MAX: usize = 1 << 20;
/// How the user variables begin that say something about a dump.
const DUMP_VARIABLES: [&str; 6] =
    ["master_", "source_", "slave_", "replica_", "mariadb_slave_", "rpl_semi_sync_"];
/// Of a source. The last tells Weft from a database.
const SOURCE_VARIABLES: [&str; 7] = [
    "server_id",
    "server_uuid",
    "binlog_checksum",
    "gtid_mode",
    "gtid_domain_id",
    "gtid_purged",
    "weft_instance",
];
const SEMI_SYNC: [&str; 2] = ["rpl_semi_sync_master_enabled", "rpl_semi_sync_source_enabled"];

/// A value that needs no database. Names are in small letters.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SourceValue {
    Null,
    Literal(String),
    DumpVariable(String),
    SourceVariable(&'static str),
    /// It is off.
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
    /// `others`: it sets more than variables of the dump.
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
    /// Where the binlog ends.
    ShowStatus,
    /// None: it names no session by its id.
    Kill(Option<u64>),
    Other,
}

impl ClientStatement {
    /// Whether its answer has `gtid_purged`.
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

/// Of `SHOW BINLOG EVENTS`.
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
        let first = SqlTokens::new(&text).next();
        let is = |keyword| first.as_ref().is_some_and(|first| first.is(keyword));
        let read = match () {
            () if is("KILL") => StatementWords::kill,
            () if text.len() > OWN_BYTES_MAX => return ClientStatement::Other,
            () if is("SET") => StatementWords::set,
            () if is("SELECT") => StatementWords::select,
            () if is("SHOW") => StatementWords::show,
            () => return ClientStatement::Other,
        };
        let mut tokens = if text.len() > OWN_BYTES_MAX { Vec::new() } else { placed_tokens(&text) };
        tokens.pop_if(|(last, _)| *last == SqlToken::Mark(';'));
        let mut words = StatementWords { text: &text, tokens, next: 1 };
        let unknown = if is("KILL") { ClientStatement::Kill(None) } else { ClientStatement::Other };
        read(&mut words).filter(|_| words.peek().is_none()).unwrap_or(unknown)
    }
}

struct StatementWords<'a> {
    text: &'a str,
    tokens: Vec<PlacedToken>,
    next: usize,
}

impl StatementWords<'_> {
    fn peek(&self) -> Option<&SqlToken> {
        self.tokens.get(self.next).map(|(token, _)| token)
    }

    fn accept_if(&mut self, wanted: impl FnOnce(&SqlToken) -> bool) -> bool {
        let found = self.peek().is_some_and(wanted);
        self.next += usize::from(found);
        found
    }

    fn accept(&mut self, keywords: &[&str]) -> bool {
        self.accept_if(|token| keywords.iter().any(|keyword| token.is(keyword)))
    }

    fn mark(&mut self, mark: char) -> bool {
        self.accept_if(|token| *token == SqlToken::Mark(mark))
    }

    /// In small letters.
    fn word(&mut self) -> Option<String> {
        let SqlToken::Word(word) = self.peek()? else { return None };
        let word = word.to_ascii_lowercase();
        self.next += 1;
        Some(word)
    }

    fn number(&mut self) -> Option<u64> {
        self.word()?.parse().ok()
    }

    /// No name of a file and no GTID has a character that needs a backslash: one only stands before `_` in a pattern.
    fn literal(&mut self) -> Option<String> {
        let (SqlToken::Text | SqlToken::Quoted(_), place) = self.tokens.get(self.next)? else { return None };
        let quoted = &self.text[place.clone()];
        let text = quoted.strip_prefix(['\'', '"'])?.strip_suffix(['\'', '"'])?.replace('\\', "");
        self.next += 1;
        Some(text)
    }

    fn value(&mut self) -> Option<SourceValue> {
        if let Some(text) = self.literal() {
            return Some(SourceValue::Literal(text));
        }
        let word = self.word()?;
        if let Some(name) = word.strip_prefix("@@") {
            let name = if name == "global" && self.mark('.') { self.word()? } else { name.to_owned() };
            return source_variable(&name).map(|(_, value)| value);
        }
        if word.starts_with('@') {
            return dump_variable(&word).map(SourceValue::DumpVariable);
        }
        if word.bytes().all(|byte| byte.is_ascii_digit()) {
            // Only the period of heartbeats comes with a fraction, of a nanosecond.
            let _ = self.mark('.') && self.number().is_some();
            return Some(SourceValue::Literal(word));
        }
        if !self.mark('(') {
            return (word == "null").then_some(SourceValue::Null);
        }
        let value = match word.as_str() {
            "unix_timestamp" => SourceValue::Now,
            "version" => SourceValue::Version,
            "uuid" => SourceValue::NewUuid,
            "connection_id" => SourceValue::ConnectionId,
            "binlog_gtid_pos" => {
                let (file, _) = (self.literal()?, self.mark(','));
                SourceValue::GtidsAt { file, position: self.number()? }
            }
            _ => return None,
        };
        self.mark(')').then_some(value)
    }

    fn select(&mut self) -> Option<ClientStatement> {
        let mut columns = Vec::new();
        loop {
            let begins = self.tokens.get(self.next)?.1.start;
            // `SELECT 1` asks whether the database is there.
            let value =
                self.value().filter(|value| !matches!(value, SourceValue::Literal(_) | SourceValue::Null))?;
            let mut name = self.text[begins..self.tokens[self.next - 1].1.end].to_owned();
            if self.accept(&["AS"]) {
                name = self.peek()?.name()?.to_owned();
                self.next += 1;
            }
            columns.push((name, value));
            if !self.mark(',') {
                return Some(ClientStatement::Select(columns));
            }
        }
    }

    fn set(&mut self) -> Option<ClientStatement> {
        // MariaDB's way to run any statement with other settings.
        if self.accept(&["STATEMENT"]) {
            let mut rest = self.tokens[self.next..].windows(2);
            let kills = rest.any(|pair| pair[0].0.is("FOR") && pair[1].0.is("KILL"));
            self.next = self.tokens.len();
            return kills.then_some(ClientStatement::Kill(None));
        }
        let (mut assigned, mut others, mut skips_marked) = (Vec::new(), false, None);
        while self.peek().is_some() {
            let begins = self.next;
            match self.assignment().filter(|_| matches!(self.peek(), None | Some(SqlToken::Mark(',')))) {
                Some((name, value)) => match dump_variable(&name) {
                    Some(name) => assigned.push((name, value)),
                    None if name == "skip_replication" => {
                        (others, skips_marked) = (true, Some(value != SourceValue::Literal("0".into())));
                    }
                    None => others = true,
                },
                None => {
                    (others, self.next) = (true, begins);
                    self.skip_assignment()?;
                }
            }
            self.mark(',');
        }
        Some(ClientStatement::Set { others: others || assigned.is_empty(), assigned, skips_marked })
    }

    fn assignment(&mut self) -> Option<(String, SourceValue)> {
        let (name, _) = (self.word()?, self.mark(':'));
        self.mark('=').then(|| Some((name, self.value()?)))?
    }

    /// None: another statement follows.
    fn skip_assignment(&mut self) -> Option<()> {
        let mut depth = 0u32;
        loop {
            match self.peek() {
                None => return Some(()),
                Some(SqlToken::Mark(',')) if depth == 0 => return Some(()),
                Some(SqlToken::Mark(';')) => return None,
                Some(SqlToken::Mark('(')) => depth += 1,
                Some(SqlToken::Mark(')')) => depth = depth.saturating_sub(1),
                Some(_) => {}
            }
            self.next += 1;
        }
    }

    fn show(&mut self) -> Option<ClientStatement> {
        self.accept(&["GLOBAL"]);
        match [self.word()?, self.word()?].each_ref().map(String::as_str) {
            ["variables", "like"] => {
                let (name, value) = source_variable(&self.literal()?.to_ascii_lowercase())?;
                Some(ClientStatement::ShowVariable(name, value))
            }
            ["binary" | "master", "logs"] => Some(ClientStatement::ShowLogs),
            ["master" | "binlog", "status"] => Some(ClientStatement::ShowStatus),
            ["binary", "log"] => self.accept(&["STATUS"]).then_some(ClientStatement::ShowStatus),
            ["binlog", "events"] => {
                let file = if self.accept(&["IN"]) { Some(self.literal()?) } else { None };
                let position = if self.accept(&["FROM"]) { self.number()? } else { 0 };
                let first = if self.accept(&["LIMIT"]) { self.number()? } else { u64::MAX };
                let (skip, limit) = match () {
                    () if self.mark(',') => (first, self.number()?),
                    () if self.accept(&["OFFSET"]) => (self.number()?, first),
                    () => (0, first),
                };
                Some(ClientStatement::ShowEvents(EventsWanted { file, position, skip, limit }))
            }
            _ => None,
        }
    }

    fn kill(&mut self) -> Option<ClientStatement> {
        self.accept(&["HARD", "SOFT"]);
        self.accept(&["CONNECTION", "QUERY"]);
        Some(ClientStatement::Kill(Some(self.number()?)))
    }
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
            "SHOW BINARY LOGS; DROP TABLE t",
            "SET @slave_uuid = 'a'; DROP TABLE t",
            "",
        ];
        assert_eq!(others.map(of), others.map(|_| ClientStatement::Other));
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
