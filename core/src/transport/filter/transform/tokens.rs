//! Splits the text of a condition into names, literals and signs.

/// The limits for the digits of a number and of its fraction. DECIMAL holds this much on every server.
const DIGITS_MAX: usize = 65;
const DECIMALS_MAX: usize = 30;

/// Which conditions are accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ConditionDialect {
    Transform,
    /// The sync gateway's rules and shapes, which have variables and can compare more types.
    Gateway,
}

/// Why a predicate is not understood, and where.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("at character {at}: {cause}")]
pub struct ParseError {
    /// Counted from 1.
    pub at: usize,
    pub cause: String,
}

/// A comparison, the column on the left.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub enum ComparisonOperator {
    Equal,
    NotEqual,
    Less,
    LessOrEqual,
    Greater,
    GreaterOrEqual,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Literal {
    /// As written: an optional minus, digits, and perhaps a point with digits behind it.
    Number(String),
    Text(String),
    /// A text that equals only the same characters, whatever the collation. The gateway makes these of claims, and only
    /// for the list of an `IN`.
    Exact(String),
    Null,
}

impl ComparisonOperator {
    pub(super) fn mirrored(self) -> ComparisonOperator {
        match self {
            ComparisonOperator::Less => ComparisonOperator::Greater,
            ComparisonOperator::LessOrEqual => ComparisonOperator::GreaterOrEqual,
            ComparisonOperator::Greater => ComparisonOperator::Less,
            ComparisonOperator::GreaterOrEqual => ComparisonOperator::LessOrEqual,
            ComparisonOperator::Equal | ComparisonOperator::NotEqual => self,
        }
    }

    /// As SQL writes it.
    pub const fn text(self) -> &'static str {
        match self {
            ComparisonOperator::Equal => "=",
            ComparisonOperator::NotEqual => "<>",
            ComparisonOperator::Less => "<",
            ComparisonOperator::LessOrEqual => "<=",
            ComparisonOperator::Greater => ">",
            ComparisonOperator::GreaterOrEqual => ">=",
        }
    }
}

impl Literal {
    /// Returns `None` unless the whole text is a number that a condition may contain.
    pub fn number(text: &str) -> Option<Literal> {
        let mut lexer = Lexer { chars: text.chars().collect(), at: 0, is_gateway: true };
        let starts_with_digit =
            text.strip_prefix('-').unwrap_or(text).starts_with(|c: char| c.is_ascii_digit());
        let is_whole = starts_with_digit && lexer.number().is_ok() && lexer.at == lexer.chars.len();
        is_whole.then(|| Literal::Number(text.to_owned()))
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum ConditionToken {
    /// A bare word: a keyword or a column.
    Word(String),
    /// A name in backticks: always a column.
    Name(String),
    Literal(Literal),
    Sign(ComparisonOperator),
    Open,
    Close,
    Comma,
    Dot,
    /// `$a.b`, as its parts.
    Variable(Vec<String>),
}

impl ConditionToken {
    pub fn shown(&self) -> String {
        match self {
            ConditionToken::Word(word) => word.clone(),
            ConditionToken::Name(name) => format!("`{name}`"),
            ConditionToken::Literal(Literal::Number(number)) => number.clone(),
            ConditionToken::Literal(Literal::Text(text) | Literal::Exact(text)) => format!("'{text}'"),
            ConditionToken::Literal(Literal::Null) => "NULL".to_owned(),
            ConditionToken::Sign(sign) => sign.text().to_owned(),
            ConditionToken::Open => "(".to_owned(),
            ConditionToken::Close => ")".to_owned(),
            ConditionToken::Comma => ",".to_owned(),
            ConditionToken::Dot => ".".to_owned(),
            ConditionToken::Variable(path) => format!("${}", path.join(".")),
        }
    }

    pub fn is_word(&self, keyword: &str) -> bool {
        matches!(self, ConditionToken::Word(word) if word.eq_ignore_ascii_case(keyword))
    }
}

/// The tokens, each with the number of its first character.
pub(super) fn tokens(
    text: &str,
    dialect: ConditionDialect,
) -> Result<Vec<(usize, ConditionToken)>, ParseError> {
    let mut lexer =
        Lexer { chars: text.chars().collect(), at: 0, is_gateway: dialect == ConditionDialect::Gateway };
    let mut tokens = Vec::new();
    while let Some(&c) = lexer.chars.get(lexer.at) {
        if c.is_whitespace() {
            lexer.at += 1;
            continue;
        }
        let start = lexer.at + 1;
        tokens.push((start, lexer.token(c)?));
    }
    Ok(tokens)
}

struct Lexer {
    chars: Vec<char>,
    at: usize,
    is_gateway: bool,
}

impl Lexer {
    fn error(&self, cause: impl Into<String>) -> ParseError {
        ParseError { at: self.at + 1, cause: cause.into() }
    }

    fn follows(&self, ahead: usize) -> char {
        self.chars.get(self.at + ahead).copied().unwrap_or('\0')
    }

    fn token(&mut self, c: char) -> Result<ConditionToken, ParseError> {
        let (token, len) = match (c, self.follows(1)) {
            ('(', _) => (ConditionToken::Open, 1),
            (')', _) => (ConditionToken::Close, 1),
            (',', _) => (ConditionToken::Comma, 1),
            ('=', _) => (ConditionToken::Sign(ComparisonOperator::Equal), 1),
            ('<', '=') if self.follows(2) == '>' => return Err(self.error("<=> is not supported")),
            ('<', '=') => (ConditionToken::Sign(ComparisonOperator::LessOrEqual), 2),
            ('<', '>') | ('!', '=') => (ConditionToken::Sign(ComparisonOperator::NotEqual), 2),
            ('<', _) => (ConditionToken::Sign(ComparisonOperator::Less), 1),
            ('>', '=') => (ConditionToken::Sign(ComparisonOperator::GreaterOrEqual), 2),
            ('>', _) => (ConditionToken::Sign(ComparisonOperator::Greater), 1),
            ('\'', _) => return self.quoted('\'').map(|text| ConditionToken::Literal(Literal::Text(text))),
            ('`', _) => return self.quoted('`').map(ConditionToken::Name),
            ('"', _) if self.is_gateway => return self.quoted('"').map(ConditionToken::Name),
            ('$', _) if self.is_gateway => return self.variable(),
            ('.', _) if self.is_gateway => (ConditionToken::Dot, 1),
            ('-', next) if next.is_ascii_digit() => return self.number(),
            _ if c.is_ascii_digit() => return self.number(),
            _ if is_word(c) => return Ok(self.word()),
            ('"', _) => return Err(self.error("write strings in single quotes")),
            _ => return Err(self.error(format!("{c:?} is not supported"))),
        };
        self.at += len;
        Ok(token)
    }

    fn quoted(&mut self, quote: char) -> Result<String, ParseError> {
        let start = self.at;
        let mut text = String::new();
        self.at += 1;
        while let Some(&c) = self.chars.get(self.at) {
            match c {
                _ if c == quote && self.follows(1) == quote => self.at += 1,
                _ if c == quote => {
                    self.at += 1;
                    return Ok(text);
                }
                '\\' if quote == '\'' => return Err(self.error("a backslash in a string is not supported")),
                _ => {}
            }
            text.push(c);
            self.at += 1;
        }
        self.at = start;
        Err(self.error("the quote is not closed"))
    }

    fn number(&mut self) -> Result<ConditionToken, ParseError> {
        let start = self.at;
        let mut text = String::new();
        if self.follows(0) == '-' {
            text.push('-');
            self.at += 1;
        }
        let mut decimals = None;
        loop {
            match self.follows(0) {
                digit if digit.is_ascii_digit() => decimals = decimals.map(|count: usize| count + 1),
                '.' if decimals.is_none() && self.follows(1).is_ascii_digit() => decimals = Some(0),
                _ => break,
            }
            text.push(self.follows(0));
            self.at += 1;
        }
        if is_word(self.follows(0)) || self.follows(0) == '.' {
            return Err(self.error("a number may contain only digits and one decimal point"));
        }
        let digits = text.bytes().filter(u8::is_ascii_digit).count();
        if digits > DIGITS_MAX || decimals > Some(DECIMALS_MAX) {
            self.at = start;
            let cause = format!(
                "a number may have at most {DIGITS_MAX} digits, and at most {DECIMALS_MAX} after the \
                     decimal point"
            );
            return Err(self.error(cause));
        }
        Ok(ConditionToken::Literal(Literal::Number(text)))
    }

    fn bare(&mut self) -> String {
        let word: String = self.chars[self.at..].iter().take_while(|c| is_word(**c)).collect();
        self.at += word.chars().count();
        word
    }

    fn word(&mut self) -> ConditionToken {
        let word = self.bare();
        ConditionToken::Literal(match word.to_ascii_uppercase().as_str() {
            "NULL" => Literal::Null,
            "TRUE" if self.is_gateway => Literal::Number("1".to_owned()),
            "FALSE" if self.is_gateway => Literal::Number("0".to_owned()),
            _ => return ConditionToken::Word(word),
        })
    }

    fn variable(&mut self) -> Result<ConditionToken, ParseError> {
        let mut path = Vec::new();
        loop {
            // Skips the dollar sign or the dot.
            self.at += 1;
            let part = if self.follows(0) == '"' { self.quoted('"')? } else { self.bare() };
            if part.is_empty() {
                return Err(self.error("a name or a number must follow $"));
            }
            path.push(part);
            if self.follows(0) != '.' {
                return Ok(ConditionToken::Variable(path));
            }
        }
    }
}

fn is_word(c: char) -> bool {
    c.is_alphanumeric() || c == '_' || c == '$'
}
