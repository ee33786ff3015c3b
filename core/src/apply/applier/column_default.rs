//! Tests whether a value equals the default [with which its column was added](crate::capture::ddl::added_default).
//!
//! Every site gives existing rows that value when it adds the column, so the value does not have to be
//! replicated.

use super::printed;
use crate::capture::binlog::value::Value;
use crate::capture::ddl::added_default::{bits, digits, unquoted};
use crate::common::catalog::Column;
use crate::common::charset;

/// [`Column::default`], as far as it is certain.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ColumnDefault {
    /// The default is NULL, or the column has none.
    Null,
    /// A constant, without its quotes.
    Constant(String),
    Unknown,
}

impl ColumnDefault {
    pub fn of(column: &Column) -> ColumnDefault {
        let is_bit = column.column_type.as_deref().is_some_and(|kind| kind.starts_with("bit"));
        let constant = match column.default.as_deref() {
            None | Some("NULL") => return ColumnDefault::Null,
            // Servers print `?` for characters that utf8mb3 lacks.
            Some(default)
                if default.starts_with('(') || default.contains(['?', char::REPLACEMENT_CHARACTER]) =>
            {
                None
            }
            Some(default) if is_bit => bits(default).map(|bits| bits.to_string()),
            Some(default) if default.starts_with('\'') => unquoted(default),
            Some(default) => Some(default.to_owned()),
        };
        constant.map_or(ColumnDefault::Unknown, ColumnDefault::Constant)
    }

    /// Whether a value of the column certainly equals this default.
    pub fn is(&self, value: &Value<'_>, column: &Column) -> bool {
        let ColumnDefault::Constant(constant) = self else {
            return *self == ColumnDefault::Null && *value == Value::Null;
        };
        let Some(printed) = printed::text(value, column) else { return false };
        match value {
            Value::Int(_) | Value::UInt(_) | Value::Decimal { .. } | Value::Float(_) | Value::Double(_) => {
                self.is_number(&printed)
            }
            // A statement may leave out the time of day or the fraction.
            Value::Time { .. } | Value::DateTime { .. } | Value::Timestamp { .. } => {
                let rest = printed.strip_prefix(constant.as_str());
                rest.is_some_and(|rest| {
                    [" 00:00:00.000000", ".000000"].iter().any(|all| all.starts_with(rest))
                })
            }
            Value::Bytes(bytes) => match column.text_collation() {
                Some(collation) => charset::text(collation, bytes).as_ref() == Some(constant),
                // MySQL prints a binary default in hexadecimal.
                None if column.default.as_ref() == Some(constant) => printed::hex(bytes) == *constant,
                None => *bytes == constant.as_bytes(),
            },
            _ => printed == *constant,
        }
    }

    /// Whether the default is this decimal number, ignoring leading and trailing zeros.
    pub fn is_number(&self, number: &str) -> bool {
        matches!(self, ColumnDefault::Constant(constant) if digits(number).is_some() && digits(number) == digits(constant))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::testing::column;
    use crate::capture::ddl::added_default::default_as_added;
    use crate::capture::ddl::lineage::Lineage;
    use crate::common::catalog::{CatalogEntry, CatalogId, CatalogItem};
    use crate::common::scn::Scn;
    use crate::common::tables::TableName;

    const LATIN1: u16 = 8;
    const UTF8MB4: u16 = 45;
    const UTF16: u16 = 54;

    /// The column's default is 7 by now.
    fn is_given(definition: &str, collation: u16, value: &Value<'_>) -> bool {
        let what = CatalogItem::Ddl {
            schema: "shop".into(),
            statement: format!("ALTER TABLE t ADD c {definition}"),
        };
        let catalog = [CatalogEntry { id: CatalogId(0), began: Scn::ZERO, what }];
        let mut column = Column {
            column_type: definition.split(' ').next().map(str::to_owned),
            default: Some("7".into()),
            nullable: true,
            ..column("c", 0, 0, collation)
        };
        let filling = Lineage::of(&catalog, &TableName::new("shop", "t"), Scn::ZERO).filling("c");
        column.default = default_as_added(&catalog, filling.map(|(_, filling)| filling), &column);
        ColumnDefault::of(&column).is(value, &column)
    }

    #[test]
    fn only_what_the_statement_gave_is_taken_for_it() {
        use Value::{Bit, Bytes, Float, Int, Null};
        let at = |hour| Value::DateTime {
            year: 2020,
            month: 1,
            day: 2,
            hour,
            minute: 0,
            second: 0,
            micros: 0,
            decimals: 3,
        };
        for (definition, collation, given, other) in [
            ("int", 0, Some(Null), Int(7)),
            ("int DEFAULT NULL", 0, Some(Null), Int(0)),
            ("int DEFAULT 5", 0, Some(Int(5)), Null),
            ("int DEFAULT '-050.0'", 0, Some(Int(-50)), Int(-5)),
            ("int NOT NULL", 0, Some(Int(0)), Null),
            ("tinyint(1) DEFAULT true", 0, Some(Int(1)), Int(-1)),
            ("float DEFAULT 1.25", 0, Some(Float(1.25)), Float(1.250_001)),
            ("bit(8) DEFAULT 2", 0, Some(Bit(&[2])), Bit(&[10])),
            ("bit(8) DEFAULT '1'", 0, None, Bit(&[1])),
            ("char(9) DEFAULT 'NULL'", UTF8MB4, Some(Bytes(b"NULL")), Null),
            ("char(9) DEFAULT \"'a'\"", UTF8MB4, Some(Bytes(b"'a'")), Bytes(b"a")),
            ("char(9) DEFAULT '😀'", UTF8MB4, Some(Bytes("😀".as_bytes())), Bytes(b"?")),
            ("char(9) DEFAULT 'é'", LATIN1, Some(Bytes(b"\xe9")), Bytes("é".as_bytes())),
            ("char(9) DEFAULT 'ab'", UTF16, Some(Bytes(b"\0a\0b")), Bytes(b"ab")),
            (r"char(9) DEFAULT 'a\n'", UTF8MB4, None, Bytes(br"a\n")),
            ("char(9) DEFAULT 'a' 'b'", UTF8MB4, None, Bytes(b"a' 'b")),
            ("char(9) DEFAULT 007", UTF8MB4, None, Bytes(b"007")),
            ("varbinary(9) DEFAULT '0x61'", charset::BINARY, Some(Bytes(b"0x61")), Bytes(b"a")),
            ("datetime(3) DEFAULT '2020-01-02'", 0, Some(at(0)), at(10)),
            ("datetime(3) DEFAULT NOW(3)", 0, None, Null),
            ("date NOT NULL", 0, None, Null),
            ("int DEFAULT (id + 1)", 0, None, Int(7)),
        ] {
            assert!(given.is_none_or(|given| is_given(definition, collation, &given)), "{definition}");
            assert!(!is_given(definition, collation, &other), "{definition} gives no {other:?}");
        }
    }
}
