//! A minimal SQL lexer. It knows just enough of the rules for names, strings and comments to find out what a
//! statement in the binlog does.

mod token_cursor;

use std::ops::Range;

use super::settings::SessionSettings;
use crate::common::flavour::Flavour;
use crate::common::tables::TableName;
pub(crate) use token_cursor::{TokenCursor, outside_parentheses};

/// A token of a statement.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum SqlToken {
    /// A keyword or a name without quotes, as written.
    Word(String),
    /// A name in backticks or double quotes.
    Quoted(String),
    /// A literal in single quotes: its text does not matter here.
    Text,
    Mark(char),
}

impl SqlToken {
    pub(crate) fn is(&self, keyword: &str) -> bool {
        matches!(self, SqlToken::Word(word) if word.eq_ignore_ascii_case(keyword))
    }

    pub(crate) fn name(&self) -> Option<&str> {
        match self {
            SqlToken::Word(name) | SqlToken::Quoted(name) => Some(name),
            SqlToken::Text | SqlToken::Mark(_) => None,
        }
    }
}

/// The tokens of a statement, comments left out. The content of `/*! */` counts: the server that
/// wrote the binlog ran it.
#[derive(Clone)]
pub(crate) struct SqlTokens<'a> {
    chars: Unread<'a>,
    peeked: Option<SqlToken>,
    /// Bytes that were unread where the last token began.
    left_at_token: usize,
    /// A backslash in a text escapes what follows.
    escapes: bool,
    /// Double quotes enclose a name, in which a backslash escapes nothing.
    has_ansi_quotes: bool,
    /// MySQL takes `/*M! */` for a comment like others.
    flavour: Flavour,
}

/// A token, and its byte range in the statement.
pub(crate) type PlacedToken = (SqlToken, Range<usize>);

/// All tokens of a statement.
pub(crate) fn placed_tokens(statement: &str) -> Vec<PlacedToken> {
    SqlTokens::new(statement).placed()
}

/// The rest of a statement.
#[derive(Clone)]
struct Unread<'a>(&'a str);

impl Unread<'_> {
    fn next_if(&mut self, wanted: impl FnOnce(&char) -> bool) -> Option<char> {
        let next = self.0.chars().next().filter(wanted)?;
        self.0 = &self.0[next.len_utf8()..];
        Some(next)
    }

    fn next_if_eq(&mut self, wanted: char) -> Option<char> {
        self.next_if(|next| *next == wanted)
    }

    /// Called after a dash. Two dashes begin a comment only before white space, and are otherwise two minus
    /// signs.
    fn begins_comment(&self) -> bool {
        let is_space = |next: char| next.is_ascii_control() || next == ' ';
        self.0.strip_prefix('-').is_some_and(|rest| rest.chars().next().is_none_or(is_space))
    }
}

impl Iterator for Unread<'_> {
    type Item = char;

    fn next(&mut self) -> Option<char> {
        self.next_if(|_| true)
    }
}

impl<'a> SqlTokens<'a> {
    pub(crate) fn new(statement: &'a str) -> SqlTokens<'a> {
        SqlTokens {
            chars: Unread(statement),
            peeked: None,
            left_at_token: 0,
            escapes: true,
            has_ansi_quotes: false,
            flavour: Flavour::MariaDb,
        }
    }

    /// Splits the statement as the session that ran it did.
    pub(crate) fn of_session(statement: &'a str, settings: &SessionSettings) -> SqlTokens<'a> {
        SqlTokens {
            escapes: settings.escapes(),
            has_ansi_quotes: settings.has_ansi_quotes(),
            flavour: settings.flavour,
            ..SqlTokens::new(statement)
        }
    }

    /// All tokens with their places. None must have been read yet.
    pub(crate) fn placed(mut self) -> Vec<PlacedToken> {
        let end = self.chars.0.len();
        std::iter::from_fn(|| Some((self.lex()?, end - self.left_at_token..end - self.chars.0.len())))
            .collect()
    }

    pub(crate) fn peek(&mut self) -> Option<&SqlToken> {
        if self.peeked.is_none() {
            self.peeked = self.lex();
        }
        self.peeked.as_ref()
    }

    /// Skips the keyword if it is next.
    pub(crate) fn accept(&mut self, keyword: &str) -> bool {
        let found = self.peek().is_some_and(|token| token.is(keyword));
        if found {
            self.peeked = None;
        }
        found
    }

    pub(crate) fn accept_mark(&mut self, mark: char) -> bool {
        let found = self.peek() == Some(&SqlToken::Mark(mark));
        if found {
            self.peeked = None;
        }
        found
    }

    /// Skips whichever of the keywords come next.
    pub(crate) fn skip_any(&mut self, keywords: &[&str]) {
        while keywords.iter().any(|keyword| self.accept(keyword)) {}
    }

    /// Skips the rest of what is in parentheses, and the one that closes it.
    pub(crate) fn skip_group(&mut self) {
        let mut depth = 1u32;
        while depth > 0 {
            match self.next() {
                Some(SqlToken::Mark('(')) => depth += 1,
                Some(SqlToken::Mark(')')) => depth -= 1,
                Some(_) => {}
                None => return,
            }
        }
    }

    /// A name of one part.
    pub(crate) fn name(&mut self) -> Option<String> {
        let name = self.peek()?.name()?.to_owned();
        self.peeked = None;
        Some(name)
    }

    /// Reads a table name. An unqualified name belongs to `schema`.
    pub(crate) fn table(&mut self, schema: &str) -> Option<TableName> {
        // MariaDB takes `.t` for `t`, as ODBC writes it.
        self.accept_mark('.');
        let first = self.name()?;
        if self.accept_mark('.') {
            return Some(TableName::new(first, self.name()?));
        }
        Some(TableName::new(schema, first))
    }

    fn lex(&mut self) -> Option<SqlToken> {
        loop {
            self.left_at_token = self.chars.0.len();
            let c = self.chars.next()?;
            match c {
                _ if c.is_whitespace() => {}
                '#' => self.skip_line(),
                '-' if self.chars.begins_comment() => self.skip_line(),
                '/' if self.chars.0.starts_with('*') => {
                    self.chars.next();
                    self.comment();
                }
                '*' if self.chars.0.starts_with('/') => {
                    self.chars.next();
                }
                '`' | '"' => return Some(SqlToken::Quoted(self.quoted(c))),
                '\'' => {
                    self.quoted(c);
                    return Some(SqlToken::Text);
                }
                _ if is_name(c) => return Some(SqlToken::Word(self.word(c))),
                _ => return Some(SqlToken::Mark(c)),
            }
        }
    }

    fn skip_line(&mut self) {
        self.chars.by_ref().find(|&c| c == '\n');
    }

    /// Skips a comment. Of an executable comment, it skips only the start: `/*!50003` or `/*M!100100`.
    fn comment(&mut self) {
        let maria = self.flavour == Flavour::MariaDb && self.chars.next_if_eq('M').is_some();
        if self.chars.next_if_eq('!').is_some() {
            while self.chars.next_if(char::is_ascii_digit).is_some() {}
            return;
        }
        let mut last = if maria { 'M' } else { ' ' };
        for c in self.chars.by_ref() {
            if last == '*' && c == '/' {
                return;
            }
            last = c;
        }
    }

    fn quoted(&mut self, quote: char) -> String {
        let mut name = String::new();
        while let Some(c) = self.chars.next() {
            if c == quote && self.chars.next_if_eq(quote).is_none() {
                break;
            }
            name.push(c);
            let is_name = quote == '`' || quote == '"' && self.has_ansi_quotes;
            if c == '\\' && !is_name && self.escapes {
                name.extend(self.chars.next());
            }
        }
        name
    }

    fn word(&mut self, first: char) -> String {
        let mut word = String::from(first);
        while let Some(c) = self.chars.next_if(|&c| is_name(c)) {
            word.push(c);
        }
        word
    }
}

impl Iterator for SqlTokens<'_> {
    type Item = SqlToken;

    fn next(&mut self) -> Option<SqlToken> {
        self.peeked.take().or_else(|| self.lex())
    }
}

fn is_name(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == '$' || c == '@' || !c.is_ascii()
}
