//! Classifies one clause of an `ALTER TABLE` by its effect on existing rows, and on rows that are still being
//! replicated.

use crate::capture::binlog::sql::{SqlToken, TokenCursor};

/// Functions that return the statement's time, which another site can reproduce.
pub(super) const NOW: [&str; 4] = ["CURRENT_TIMESTAMP", "NOW", "LOCALTIME", "LOCALTIMESTAMP"];

/// Functions that give other values at another site, or a moment later.
const VOLATILE: &str = "UUID UUID_SHORT UUID_V4 UUID_V7 SYS_GUID RAND RANDOM_BYTES NEXTVAL NEXT CONNECTION_ID USER \
                        CURRENT_USER SESSION_USER SYSTEM_USER CURRENT_ROLE DATABASE VERSION SYSDATE CURDATE \
                        CURRENT_DATE CURTIME CURRENT_TIME UTC_DATE UTC_TIME UTC_TIMESTAMP UNIX_TIMESTAMP \
                        CURRENT_TIMESTAMP NOW LOCALTIME LOCALTIMESTAMP";

const INDEXES: [&str; 6] = ["INDEX", "KEY", "UNIQUE", "FULLTEXT", "SPATIAL", "VECTOR"];

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Clause {
    /// `LOCK` and `ALGORITHM`.
    Hint,
    Index,
    /// A clause that changes no row: a default, a comment, a dropped constraint, or a foreign key without a
    /// referential action.
    Rule,
    AddColumn(FillKind),
    DropColumn(String),
    /// Changes the column's type or name.
    ChangeColumn(String),
    /// Converts the character set of all columns.
    Convert,
    PrimaryKey,
    RenameTable,
    /// `DISABLE KEYS` and `ENABLE KEYS`.
    Keys,
    Partitioning,
    Other,
}

/// The kind of value that a new column gets in existing rows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum FillKind {
    Constant,
    Now,
    Volatile,
}

/// Classifies a clause. The result has several entries if columns are added in parentheses.
pub(super) fn read(mut words: TokenCursor<'_>) -> Vec<Clause> {
    // A partitioning clause follows the last clause without a comma.
    let removes = |(one, next): (&SqlToken, &SqlToken)| one.is("REMOVE") && next.is("PARTITIONING");
    if words.behind("PARTITION").is_some() || words.tokens().zip(words.tokens().skip(1)).any(removes) {
        return vec![Clause::Partitioning, read_one(words)];
    }
    match added(&mut words) {
        Some(list) => {
            list.into_iter().flat_map(|one| [Some(add(one)), added_key_column(one)]).flatten().collect()
        }
        None => vec![read_one(words)],
    }
}

/// For a new column that is declared as the primary key.
fn added_key_column(mut words: TokenCursor<'_>) -> Option<Clause> {
    let is_one = is_column(words) && add(words) == Clause::PrimaryKey;
    words.name();
    is_one.then(|| Clause::AddColumn(fill_of(words)))
}

/// Whether the clause gives the table another name, and does nothing else.
pub(crate) fn renames_table(mut words: TokenCursor<'_>) -> bool {
    if !words.accept(&["RENAME"]) || words.begins(&["COLUMN", "INDEX", "KEY"]) {
        return false;
    }
    words.accept(&["TO", "AS"]);
    words.accept_mark('=');
    words.table("").is_some() && words.is_empty()
}

/// If this is an `ADD`, returns the definition of each item that it adds.
pub(crate) fn added<'a>(words: &mut TokenCursor<'a>) -> Option<Vec<TokenCursor<'a>>> {
    words.accept(&["ADD"]).then(|| {
        words.skip(&["COLUMN", "IF", "NOT", "EXISTS"]);
        words.group().map_or_else(|| vec![*words], |group| group.list().collect())
    })
}

fn read_one(mut words: TokenCursor<'_>) -> Clause {
    if words.accept(&["LOCK", "ALGORITHM"]) {
        Clause::Hint
    } else if renames_table(words) {
        Clause::RenameTable
    } else if words.accept(&["DISABLE", "ENABLE"]) {
        if words.accept(&["KEYS"]) && words.is_empty() { Clause::Keys } else { Clause::Other }
    } else if let Some(list) = added(&mut words) {
        list.into_iter().next().map_or(Clause::Other, add)
    } else if words.accept(&["DROP"]) {
        drop(words)
    } else if words.accept(&["ALTER"]) {
        if words.begins(&["INDEX", "KEY"]) {
            Clause::Index
        } else {
            rule_if(words.behind("DEFAULT").is_some())
        }
    } else if words.accept(&["MODIFY", "CHANGE", "RENAME"]) {
        change(words)
    } else if words.accept(&["CONVERT"]) {
        Clause::Convert
    } else {
        // Options need no comma between them.
        let is_comment = words.accept(&["COMMENT"]);
        words.accept_mark('=');
        rule_if(is_comment && words.tokens().count() == 1)
    }
}

fn rule_if(is_one: bool) -> Clause {
    if is_one { Clause::Rule } else { Clause::Other }
}

/// Whether what is added is a column.
pub(crate) fn is_column(mut words: TokenCursor<'_>) -> bool {
    let is_other = words.begins(&["CONSTRAINT", "PRIMARY", "FOREIGN", "CHECK", "PARTITION"]);
    // These are not reserved: a column may be called so.
    let (is_index, may_be_name) = (words.begins(&INDEXES), words.accept(&["VECTOR", "SYSTEM", "PERIOD"]));
    match may_be_name {
        true => !words.begins(&["INDEX", "KEY", "VERSIONING", "FOR", "IF"]),
        false => !is_other && !is_index,
    }
}

fn add(mut words: TokenCursor<'_>) -> Clause {
    let has = |keyword: &str| words.behind(keyword).is_some();
    let cascades = has("REFERENCES") && (has("CASCADE") || words.behind("REFERENCES").is_some_and(sets));
    if has("PRIMARY") {
        Clause::PrimaryKey
    } else if cascades {
        Clause::Other
    } else if is_column(words) {
        words.name();
        column(words)
    } else if has("FOREIGN") {
        Clause::Rule
    } else if words.begins(&INDEXES) || has("UNIQUE") {
        Clause::Index
    } else {
        Clause::Other
    }
}

/// `ON DELETE SET NULL`.
fn sets(reference: TokenCursor<'_>) -> bool {
    reference.behind("SET").is_some()
}

/// Classifies a column definition, which starts at its type.
fn column(words: TokenCursor<'_>) -> Clause {
    let has = |keyword: &str| words.behind(keyword).is_some();
    if has("KEY") && !has("UNIQUE") { Clause::PrimaryKey } else { Clause::AddColumn(fill_of(words)) }
}

/// The kind of value that a new column gets. Its definition starts at its type.
fn fill_of(words: TokenCursor<'_>) -> FillKind {
    let is_volatile = |word: TokenCursor<'_>| {
        word.text().starts_with('@') || VOLATILE.split_whitespace().any(|name| word.begins(&[name]))
    };
    match default_of(words) {
        _ if words.behind("AUTO_INCREMENT").is_some() || words.begins(&["SERIAL"]) => FillKind::Volatile,
        Some(default) if is_now(default) => FillKind::Now,
        Some(default) if default.each().any(is_volatile) => FillKind::Volatile,
        _ => FillKind::Constant,
    }
}

/// The expression after `DEFAULT` in a column definition, without enclosing parentheses.
pub(crate) fn default_of(definition: TokenCursor<'_>) -> Option<TokenCursor<'_>> {
    let mut words = definition.behind("DEFAULT")?;
    if let Some(expression) = words.group() {
        return Some(expression);
    }
    let begins = words;
    // Collect the tokens of a number, of a function with its arguments, or of a string with its character set
    // introducer.
    let mut end = words.take(1);
    while !words.is_empty() {
        let is_text = words.tokens().next() == Some(&SqlToken::Text);
        let follows_sign = matches!(end.tokens().next(), Some(SqlToken::Mark(_)));
        if words.group().is_some() || !(is_text || follows_sign || words.span().start == end.span().end) {
            break;
        }
        end = words.take(1);
    }
    Some(begins.before(words))
}

pub(super) fn is_now(mut default: TokenCursor<'_>) -> bool {
    let is_time = default.accept(&NOW);
    default.group();
    is_time && default.is_empty()
}

fn drop(mut words: TokenCursor<'_>) -> Clause {
    let is_index = words.accept(&["INDEX", "KEY"]);
    let is_rule = words.accept(&["FOREIGN", "CONSTRAINT", "CHECK"]);
    words.skip(&["COLUMN", "IF", "EXISTS"]);
    match words.name() {
        Some(name) if name.eq_ignore_ascii_case("PRIMARY") => Clause::PrimaryKey,
        _ if is_index => Clause::Index,
        _ if is_rule => Clause::Rule,
        Some(name) if words.is_empty() || words.begins(&["RESTRICT", "CASCADE"]) => {
            Clause::DropColumn(name.to_owned())
        }
        _ => Clause::Other,
    }
}

fn change(mut words: TokenCursor<'_>) -> Clause {
    if words.begins(&["INDEX", "KEY"]) {
        return Clause::Index;
    }
    words.skip(&["COLUMN", "IF", "EXISTS"]);
    match (words.name(), column(words)) {
        (_, Clause::PrimaryKey) => Clause::PrimaryKey,
        (Some(name), _) => Clause::ChangeColumn(name.to_owned()),
        (None, _) => Clause::Other,
    }
}
