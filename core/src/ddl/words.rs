//! A statement, or a part of one, as tokens that know their place in its text.

use std::ops::Range;

use crate::binlog::sql::{PlacedToken, SqlToken};
use crate::tables::TableName;

/// What is not read yet. A copy reads on by itself.
#[derive(Debug, Clone, Copy)]
pub(super) struct Words<'a> {
    text: &'a str,
    tokens: &'a [PlacedToken],
}

impl<'a> Words<'a> {
    pub fn new(text: &'a str, tokens: &'a [PlacedToken]) -> Words<'a> {
        Words { text, tokens }
    }

    pub fn is_empty(self) -> bool {
        self.tokens.is_empty()
    }

    pub fn tokens(self) -> impl Iterator<Item = &'a SqlToken> {
        self.tokens.iter().map(|(token, _)| token)
    }

    /// Each token alone.
    pub fn each(self) -> impl Iterator<Item = Words<'a>> {
        self.tokens.chunks(1).map(move |tokens| Words { tokens, ..self })
    }

    /// From the first token to the last, in bytes of the statement.
    pub fn span(self) -> Range<usize> {
        let ends = self.tokens.first().zip(self.tokens.last());
        ends.map_or(0..0, |((_, first), (_, last))| first.start..last.end)
    }

    /// As it was written.
    pub fn text(self) -> &'a str {
        &self.text[self.span()]
    }

    /// Takes so many tokens off the front.
    pub fn take(&mut self, count: usize) -> Words<'a> {
        let (taken, rest) = self.tokens.split_at(count.min(self.tokens.len()));
        self.tokens = rest;
        Words { tokens: taken, ..*self }
    }

    /// What was read between `self` and `later`.
    pub fn before(mut self, later: Words<'a>) -> Words<'a> {
        self.take(self.tokens.len() - later.tokens.len())
    }

    pub fn begins(self, keywords: &[&str]) -> bool {
        self.tokens().next().is_some_and(|token| keywords.iter().any(|keyword| token.is(keyword)))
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
        let found = self.tokens().next() == Some(&SqlToken::Mark(mark));
        self.take(found.into());
        found
    }

    pub fn name(&mut self) -> Option<&'a str> {
        let name = self.tokens().next()?.name()?;
        self.take(1);
        Some(name)
    }

    /// `schema` where it does not say its own.
    pub fn table(&mut self, schema: &str) -> Option<TableName> {
        let first = self.name()?;
        Some(match self.accept_mark('.') {
            true => TableName::new(first, self.name()?),
            false => TableName::new(schema, first),
        })
    }

    /// What stands in parentheses, if that is next.
    pub fn group(&mut self) -> Option<Words<'a>> {
        self.accept_mark('(').then(|| {
            let end = self.outside().find(|(_, token)| **token == SqlToken::Mark(')'));
            let inside = self.take(end.map_or(self.tokens.len(), |(at, _)| at));
            self.take(1);
            inside
        })
    }

    /// Whether one of the keywords is anywhere.
    pub fn has(self, keywords: &[&str]) -> bool {
        self.each().any(|word| word.begins(keywords))
    }

    /// What follows the keyword, where that stands outside of parentheses.
    pub fn behind(mut self, keyword: &str) -> Option<Words<'a>> {
        let (at, _) = self.outside().find(|(_, token)| token.is(keyword))?;
        self.take(at + 1);
        Some(self)
    }

    /// The parts between commas that stand outside of parentheses.
    pub fn list(mut self) -> impl Iterator<Item = Words<'a>> {
        std::iter::from_fn(move || {
            let comma = self.outside().find(|(_, token)| **token == SqlToken::Mark(','));
            let part = self.take(comma.map_or(self.tokens.len(), |(at, _)| at));
            (self.accept_mark(',') || !part.is_empty()).then_some(part)
        })
    }

    /// The tokens outside of parentheses, with their places; among them one that closes what was opened before.
    fn outside(self) -> impl Iterator<Item = (usize, &'a SqlToken)> {
        let mut depth = 0_u32;
        self.tokens().enumerate().filter(move |(_, token)| {
            let is_outside = depth == 0;
            match token {
                SqlToken::Mark('(') => depth += 1,
                SqlToken::Mark(')') => depth = depth.saturating_sub(1),
                _ => {}
            }
            is_outside
        })
    }
}
