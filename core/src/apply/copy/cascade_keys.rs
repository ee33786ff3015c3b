//! Reads a table's cascading foreign keys from the output of `SHOW CREATE TABLE`.
//!
//! MariaDB hides their actions in `information_schema` from an account that can only read the table, but
//! `SHOW CREATE TABLE` prints them.

use super::definition::{Element, PrintedTable};
use crate::capture::binlog::sql::{SqlToken, SqlTokens};
use crate::common::tables::TableName;
use crate::transport::cascade::{CascadeKey, ReferentialAction};

impl PrintedTable<'_> {
    /// `child` is the name of this table.
    pub fn cascade_keys(&self, child: &TableName) -> Vec<CascadeKey> {
        self.all_foreign_keys(child).into_iter().filter(CascadeKey::acts).collect()
    }

    /// Returns all foreign keys, including those that change no rows.
    pub fn all_foreign_keys(&self, child: &TableName) -> Vec<CascadeKey> {
        let key = |element: Element<'_>| {
            let (first, place) = element.tokens.first()?;
            first.is("CONSTRAINT").then(|| read(&self.text[place.start..element.end], child))?
        };
        self.elements().filter_map(key).collect()
    }
}

/// Returns `None` if the constraint is not a foreign key.
fn read(constraint: &str, child: &TableName) -> Option<CascadeKey> {
    let mut tokens = SqlTokens::new(constraint);
    tokens.accept("CONSTRAINT");
    let name = tokens.name()?;
    (tokens.accept("FOREIGN") && tokens.accept("KEY")).then_some(())?;
    let columns = names(&mut tokens)?;
    tokens.accept("REFERENCES").then_some(())?;
    let (parent, parent_columns) = (tokens.table(&child.schema)?, names(&mut tokens)?);
    let rest: Vec<SqlToken> = tokens.collect();
    let action = |event: &str| match &rest[rest.iter().position(|token| token.is(event))? + 1..] {
        [first, ..] if first.is("CASCADE") => Some(ReferentialAction::Cascade),
        [first, second, ..] if first.is("SET") && second.is("NULL") => Some(ReferentialAction::SetNull),
        _ => None,
    };
    let (on_delete, on_update) = (action("DELETE"), action("UPDATE"));
    Some(CascadeKey { name, child: child.clone(), columns, parent, parent_columns, on_delete, on_update })
}

/// A list of names in parentheses.
fn names(tokens: &mut SqlTokens<'_>) -> Option<Vec<String>> {
    tokens.accept_mark('(').then_some(())?;
    let mut names = vec![tokens.name()?];
    while tokens.accept_mark(',') {
        names.push(tokens.name()?);
    }
    tokens.accept_mark(')').then_some(names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_with_actions_are_read_and_text_that_looks_like_them_is_not() {
        let definition = "CREATE TABLE `c` (
  `a` int COMMENT ', CONSTRAINT `x` FOREIGN KEY (`a`) REFERENCES `p` (`id`) ON DELETE CASCADE',
  CONSTRAINT `ON DELETE CASCADE` FOREIGN KEY (`a`) REFERENCES `p` (`id`) ON DELETE SET DEFAULT,
  CONSTRAINT `k` FOREIGN KEY (`a`, `b``c`) REFERENCES `other`.`p` (`x`, `y`) ON DELETE NO ACTION ON UPDATE CASCADE,
  CONSTRAINT `positive` CHECK (`a` > 0),
  CONSTRAINT `up` FOREIGN KEY (`a`) REFERENCES `c` (`id`) ON DELETE SET NULL
) ENGINE=InnoDB";
        let keys =
            PrintedTable::read(definition).expect("it is a table").cascade_keys(&TableName::new("s", "c"));
        let clauses = [
            "FOREIGN KEY (`a`, `b``c`) REFERENCES `other`.`p` (`x`, `y`) ON UPDATE CASCADE",
            "FOREIGN KEY (`a`) REFERENCES `s`.`c` (`id`) ON DELETE SET NULL",
        ];
        assert_eq!(Vec::from_iter(keys.iter().map(CascadeKey::clause)), clauses);
        assert_eq!(Vec::from_iter(keys.iter().map(|key| key.name.as_str())), ["k", "up"]);
    }
}
