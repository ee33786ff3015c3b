//! Which values of a row need a compensating write, and what replaces them until then.

use crate::apply::applier::column_default::ColumnDefault;
use crate::apply::applier::literal::text_literal;
use crate::common::catalog::Column;
use crate::common::catalog::sql_type::SqlType;
use crate::common::tables::quote;

/// A value in a column that the source lacks, which is written again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PreservedValue {
    pub column: String,
    pub literal: String,
    /// An SQL expression for another value of the column. Writing the value back then leaves a row event.
    pub placeholder: String,
}

impl PreservedValue {
    /// `literal` is the row's value, or None for NULL. `default` is the default with which the column was added. Returns
    /// None if all sites give that value to the row anyway, or if no placeholder is known.
    pub fn of(column: &Column, default: &ColumnDefault, literal: Option<&str>) -> Option<PreservedValue> {
        if !may_differ_from_default(column, default, literal) {
            return None;
        }
        let placeholder = match literal {
            None => own_default(column).or_else(|| other_value(column, "NULL"))?,
            Some(_) if column.nullable => "NULL".to_owned(),
            Some(literal) => other_value(column, literal)?,
        };
        Some(PreservedValue {
            column: column.name.clone(),
            literal: literal.unwrap_or("NULL").to_owned(),
            placeholder,
        })
    }
}

/// Whether the value may differ from the one that rows got when the column was added with `default`.
fn may_differ_from_default(column: &Column, default: &ColumnDefault, literal: Option<&str>) -> bool {
    match (literal, default) {
        // The literal is the label's number, and a label may look like a number.
        (Some(_), _) if SqlType::read(column.column_type.as_deref().unwrap_or_default()).is_labelled() => {
            true
        }
        (Some(literal), ColumnDefault::Constant(text)) => {
            !default.is_number(literal) && literal != text_literal(text)
        }
        (None, ColumnDefault::Null) => false,
        _ => true,
    }
}

/// The column's present default as an expression, unless that is NULL.
fn own_default(column: &Column) -> Option<String> {
    (ColumnDefault::of(column) != ColumnDefault::Null).then(|| "DEFAULT".to_owned())
}

/// An expression that is neither NULL nor what the column holds, which is `literal` now. None if no such value is known.
fn other_value(column: &Column, literal: &str) -> Option<String> {
    let name = quote(&column.name);
    let either = |one: &str, other: &str| Some(format!("IF({name}={one},{other},{one})"));
    let sql_type = SqlType::read(column.column_type.as_deref().unwrap_or_default());
    let shape = |one: &str, other: &str| {
        let [one, other] =
            [one, other].map(|text| format!("ST_GeomFromText('{text}',IFNULL(ST_SRID({name}),0))"));
        // MariaDB gives existing rows an empty value when the column is added, which no statement can write back.
        (literal != "X''").then(|| format!("IF(HEX({name})=HEX({one}),{other},{one})"))
    };
    match sql_type.name {
        // It may have no digit before the point.
        "decimal" | "float" | "double" if sql_type.number(1).is_some_and(|scale| scale > 0) => {
            either("0", "0.1")
        }
        "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "float" | "double" | "bit"
        | "set" => either("0", "1"),
        // MariaDB's JSON is one of these.
        "longtext" => either("'0'", "'1'"),
        "json" => Some(format!("IF(JSON_TYPE({name})='ARRAY','0','[]')")),
        "enum" if sql_type.labels().len() > 1 => either("1", "2"),
        "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "varbinary" | "tinyblob" | "blob"
        | "mediumblob" | "longblob" => either("''", "'1'"),
        // The server pads it with zeros.
        "binary" => Some(format!("IF(ASCII({name})=0,'1','')")),
        "date" | "datetime" | "timestamp" => either("'2001-01-01'", "'2002-01-01'"),
        "time" => either("'00:00:00'", "'01:00:00'"),
        "year" => either("2001", "2002"),
        "uuid" => either("'00000000-0000-0000-0000-000000000000'", "'00000000-0000-0000-0000-000000000001'"),
        "inet4" => either("'0.0.0.0'", "'0.0.0.1'"),
        "inet6" => either("'::'", "'::1'"),
        "vector" => {
            let all = |float: &str| Some(format!("REPEAT(X'{float}',{})", sql_type.number(0)?));
            let (zeros, ones) = (all("00000000")?, all("0000803F")?);
            Some(format!("IF(HEX({name})=HEX({zeros}),{ones},{zeros})"))
        }
        "geometry" | "point" => shape("POINT(0 0)", "POINT(1 1)"),
        "linestring" => shape("LINESTRING(0 0,1 1)", "LINESTRING(0 0,2 2)"),
        "polygon" => shape("POLYGON((0 0,0 1,1 1,0 0))", "POLYGON((0 0,0 2,2 2,0 0))"),
        "multipoint" => shape("MULTIPOINT(0 0)", "MULTIPOINT(1 1)"),
        "multilinestring" => shape("MULTILINESTRING((0 0,1 1))", "MULTILINESTRING((0 0,2 2))"),
        "multipolygon" => shape("MULTIPOLYGON(((0 0,0 1,1 1,0 0)))", "MULTIPOLYGON(((0 0,0 2,2 2,0 0)))"),
        "geometrycollection" | "geomcollection" => {
            shape("GEOMETRYCOLLECTION(POINT(0 0))", "GEOMETRYCOLLECTION(POINT(1 1))")
        }
        _ => own_default(column),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::capture::binlog::testing::column;

    /// For a column that was added with `added_with` as its default, and now has the default `now`.
    fn placeholder(
        definition: &str,
        [added_with, now]: [Option<&str>; 2],
        literal: Option<&str>,
    ) -> Option<String> {
        let with = |default: Option<&str>| Column {
            column_type: Some(definition.trim_end_matches(" not null").to_owned()),
            nullable: !definition.ends_with(" not null"),
            default: default.map(str::to_owned),
            ..column("c", 0, 0, 0)
        };
        PreservedValue::of(&with(now), &ColumnDefault::of(&with(added_with)), literal)
            .map(|value| value.placeholder)
    }

    #[test]
    fn the_default_with_which_a_column_was_added_needs_no_compensating_write() {
        assert_eq!(placeholder("int", [None, None], None), None);
        assert_eq!(placeholder("int", [Some("7"), Some("8")], Some("7")), None);
        assert_eq!(placeholder("char(9)", [Some("'a'"); 2], Some("_utf8mb4 X'61'")), None);
    }

    #[test]
    fn any_other_value_is_replaced_by_one_that_the_column_accepts() {
        for (definition, defaults, literal, expected) in [
            ("int", [None, None], Some("1"), Some("NULL")),
            ("int", [Some("7"), Some("7")], None, Some("DEFAULT")),
            ("int", [Some("7"), None], None, Some("IF(`c`=0,1,0)")),
            ("decimal(2,2) not null", [None, None], Some("0.5"), Some("IF(`c`=0,0.1,0)")),
            ("enum('2','1') not null", [Some("'1'"), Some("'1'")], Some("1"), Some("IF(`c`=1,2,1)")),
            ("enum('a') not null", [None, None], Some("1"), None),
            ("point not null", [None, None], Some("X''"), None),
        ] {
            assert_eq!(placeholder(definition, defaults, literal).as_deref(), expected, "{definition}");
        }
    }
}
