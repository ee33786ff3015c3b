//! The cursor over a statement that was split into tokens.
//!
//! Use it to go back, to split lists, or to get the original text of a part. To look only at the start of a statement that
//! may be huge, read from the lexer [`SqlTokens`](super::SqlTokens) instead.

use std::ops::Range;

use super::{PlacedToken, SqlToken};
use crate::common::tables::TableName;

/// The unread tokens of a statement or of a part of it. Copy the cursor to look ahead.
#[derive(Debug, Clone, Copy)]
pub(crate) struct TokenCursor<'a> {
    text: &'a str,
    tokens: &'a [PlacedToken],
}

impl<'a> TokenCursor<'a> {
    pub fn new(text: &'a str, tokens: &'a [PlacedToken]) -> TokenCursor<'a> {
        TokenCursor { text, tokens }
    }

    pub fn is_empty(self) -> bool {
        self.tokens.is_empty()
    }

    pub fn tokens(self) -> impl Iterator<Item = &'a SqlToken> {
        self.tokens.iter().map(|(token, _)| token)
    }

    pub fn peek(self) -> Option<&'a SqlToken> {
        self.tokens().next()
    }

    /// One cursor for each token.
    pub fn each(self) -> impl Iterator<Item = TokenCursor<'a>> {
        self.tokens.chunks(1).map(move |tokens| TokenCursor { tokens, ..self })
    }

    /// From the first token to the last, in bytes of the statement.
    pub fn span(self) -> Range<usize> {
        let ends = self.tokens.first().zip(self.tokens.last());
        ends.map_or(0..0, |((_, first), (_, last))| first.start..last.end)
    }

    /// The original text of these tokens.
    pub fn text(self) -> &'a str {
        &self.text[self.span()]
    }

    /// Reads the next `count` tokens, or all that are left.
    pub fn take(&mut self, count: usize) -> TokenCursor<'a> {
        let (taken, rest) = self.tokens.split_at(count.min(self.tokens.len()));
        self.tokens = rest;
        TokenCursor { tokens: taken, ..*self }
    }

    /// What was read between `self` and `later`.
    pub fn before(mut self, later: TokenCursor<'a>) -> TokenCursor<'a> {
        self.take(self.tokens.len() - later.tokens.len())
    }

    pub fn begins(self, keywords: &[&str]) -> bool {
        self.peek().is_some_and(|token| keywords.iter().any(|keyword| token.is(keyword)))
    }

    /// Skips one of the keywords, if it is next.
    pub fn accept(&mut self, keywords: &[&str]) -> bool {
        let found = self.begins(keywords);
        self.take(found.into());
        found
    }

    pub fn skip(&mut self, keywords: &[&str]) {
        while self.accept(keywords) {}
    }

    pub fn accept_mark(&mut self, mark: char) -> bool {
        let found = self.peek() == Some(&SqlToken::Mark(mark));
        self.take(found.into());
        found
    }

    pub fn name(&mut self) -> Option<&'a str> {
        let name = self.peek()?.name()?;
        self.take(1);
        Some(name)
    }

    /// Reads a table name. An unqualified name belongs to `schema`.
    pub fn table(&mut self, schema: &str) -> Option<TableName> {
        let first = self.name()?;
        Some(match self.accept_mark('.') {
            true => TableName::new(first, self.name()?),
            false => TableName::new(schema, first),
        })
    }

    /// If an opening parenthesis is next, reads up to the closing one and returns the tokens between them.
    pub fn group(&mut self) -> Option<TokenCursor<'a>> {
        self.accept_mark('(').then(|| {
            let end = self.outside().find(|(_, token)| **token == SqlToken::Mark(')'));
            let inside = self.take(end.map_or(self.tokens.len(), |(at, _)| at));
            self.take(1);
            inside
        })
    }

    /// Whether any token is one of the keywords.
    pub fn has(self, keywords: &[&str]) -> bool {
        self.each().any(|word| word.begins(keywords))
    }

    /// The tokens after the first occurrence of the keyword outside parentheses.
    pub fn behind(mut self, keyword: &str) -> Option<TokenCursor<'a>> {
        let (at, _) = self.outside().find(|(_, token)| token.is(keyword))?;
        self.take(at + 1);
        Some(self)
    }

    /// Splits the tokens at the commas outside parentheses.
    pub fn list(mut self) -> impl Iterator<Item = TokenCursor<'a>> {
        std::iter::from_fn(move || {
            let comma = self.outside().find(|(_, token)| **token == SqlToken::Mark(','));
            let part = self.take(comma.map_or(self.tokens.len(), |(at, _)| at));
            (self.accept_mark(',') || !part.is_empty()).then_some(part)
        })
    }

    fn outside(self) -> impl Iterator<Item = (usize, &'a SqlToken)> {
        let tokens = self.tokens;
        outside_parentheses(tokens).map(move |at| (at, &tokens[at].0))
    }
}

/// The indexes of the tokens that are not inside parentheses, including one that closes an earlier parenthesis.
pub(crate) fn outside_parentheses(tokens: &[PlacedToken]) -> impl Iterator<Item = usize> {
    let mut depth = 0_u32;
    (0..tokens.len()).filter(move |at| {
        let is_outside = depth == 0;
        match tokens[*at].0 {
            SqlToken::Mark('(') => depth += 1,
            SqlToken::Mark(')') => depth = depth.saturating_sub(1),
            _ => {}
        }
        is_outside
    })
}
