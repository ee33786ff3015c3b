//! What merging needs to know about the target's table beyond its table map: the expressions of generated
//! columns, and the server's time zone.

use crate::common::catalog::is_same_column;

/// How the merging server derives values in one table.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Derivations {
    /// Names of generated columns, and their expressions as the server prints them.
    pub expressions: Vec<(String, String)>,
    /// How many seconds its time zone is ahead of UTC, in winter and in summer. An `ALTER` between TIMESTAMP
    /// and other types converts by that offset.
    pub utc_offsets_s: [i32; 2],
}

impl Derivations {
    /// Whether the expression of a generated column may use the other column. Returns true if that is not
    /// certain.
    pub(super) fn may_name(&self, generated: &str, other: &str) -> bool {
        let is_letter = |letter: char| letter.is_ascii_alphanumeric() || letter == '_';
        let known = self.expressions.iter().find(|(name, _)| is_same_column(name, generated));
        // Servers escape other names, or print them in another character set.
        !other.chars().all(is_letter)
            || known.is_none_or(|(_, expression)| {
                expression.split(|letter| !is_letter(letter)).any(|word| word.eq_ignore_ascii_case(other))
            })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_expression_names_whole_words_and_in_doubt_all() {
        let expressions = vec![("Live".to_owned(), "if(`deleted_at`,NULL,Email)".to_owned())];
        let table = Derivations { expressions, ..Derivations::default() };
        for (other, is_named) in [
            ("email", true),
            ("deleted_at", true),
            ("deleted", false),
            ("mail", false),
            ("名", true),
            ("a b", true),
        ] {
            assert_eq!(table.may_name("live", other), is_named, "{other}");
        }
        assert!(table.may_name("unknown", "mail"));
    }
}
