//! Which type a statement gives to a table's column.

use super::sql::{SqlToken, SqlTokens};
use crate::catalog::is_same_column;
use crate::tables::TableName;

/// The word behind the column's name where a statement makes the table or alters it: that of its type. None: it says
/// nothing of the column.
pub fn type_word(schema: &str, statement: &str, table: &TableName, column: &str) -> Option<String> {
    let mut tokens = SqlTokens::new(statement);
    if !tokens.accept("CREATE") && !tokens.accept("ALTER") {
        return None;
    }
    tokens.skip_any(&["OR", "REPLACE", "ONLINE", "IGNORE"]);
    if !tokens.accept("TABLE") {
        return None;
    }
    tokens.skip_any(&["IF", "NOT", "EXISTS"]);
    if tokens.table(schema)? != *table {
        return None;
    }
    let mut found = None;
    while let Some(token) = tokens.next() {
        let (SqlToken::Word(name) | SqlToken::Quoted(name)) = token else { continue };
        if is_same_column(&name, column)
            && let Some(SqlToken::Word(word)) = tokens.peek()
        {
            found = Some(word.clone());
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_type_is_the_word_behind_the_columns_name() {
        let table = TableName::new("shop", "t");
        for (statement, word) in [
            ("CREATE TABLE t (id INT PRIMARY KEY, `phone` UUID NOT NULL, KEY phone (phone))", Some("UUID")),
            ("CREATE OR REPLACE TABLE IF NOT EXISTS shop.t (phone inet6)", Some("inet6")),
            ("ALTER TABLE t ADD x INT, MODIFY COLUMN Phone CHAR(36) AFTER id", Some("CHAR")),
            ("ALTER TABLE t CHANGE phone phone UUID", Some("UUID")),
            ("ALTER TABLE t DROP phone, ADD n INT", None),
            ("CREATE TABLE other (phone UUID)", None),
            ("CREATE TABLE t LIKE other", None),
            ("DROP TABLE t", None),
        ] {
            assert_eq!(type_word("shop", statement, &table, "phone").as_deref(), word, "{statement}");
        }
    }
}
