//! Checks whether a column type from the information schema matches the column in a table map event.
//!
//! Rows may be read long after they were written, and the table may have been altered since. The server's
//! current type then does not describe the logged values.

use super::image::*;
use crate::common::catalog::sql_type::SqlType;
use crate::common::charset::character_bytes_max;

/// A column as the table map event has it.
#[derive(Debug, Clone, Copy)]
pub(super) struct ColumnLayout {
    pub type_code: u8,
    pub meta: u16,
    /// `None` if the event has no signedness metadata.
    pub unsigned: Option<bool>,
    /// 0: not a character column, or not known.
    pub collation: u16,
}

impl ColumnLayout {
    /// Whether the server stores values of this type with this layout. A type that this release does not know
    /// is assumed to match.
    pub(super) fn is_of(&self, reported: &SqlType<'_>) -> bool {
        let ColumnLayout { type_code, meta, .. } = *self;
        let real = real_type(type_code, meta);
        let [low, high] = meta.to_le_bytes().map(usize::from);
        let length = reported.number(0).unwrap_or(0);
        let decimals = |old: u8, new: u8| real == old || real == new && low == length;
        let blob = |width: usize| matches!(real, BLOB) && low == width || real == BLOB_COMPRESSED;
        let fixed = |bytes: usize| real == STRING && string_max_bytes(meta) == bytes;
        match reported.name {
            "tinyint" => self.is_number(TINY, reported),
            "smallint" => self.is_number(SHORT, reported),
            "mediumint" => self.is_number(INT24, reported),
            "int" => self.is_number(LONG, reported),
            "bigint" => self.is_number(LONGLONG, reported),
            "float" => self.is_number(FLOAT, reported),
            "double" => self.is_number(DOUBLE, reported),
            "decimal" => {
                let scale = reported.number(1).unwrap_or(0);
                self.is_number(NEWDECIMAL, reported) && (low, high) == (length, scale)
            }
            "bit" => real == BIT && low + 8 * high == length,
            "year" => real == YEAR,
            "date" => matches!(real, DATE | NEWDATE),
            "time" => decimals(TIME, TIME2),
            "datetime" => decimals(DATETIME, DATETIME2),
            "timestamp" => decimals(TIMESTAMP, TIMESTAMP2),
            "char" => real == STRING && self.is_text_of(string_max_bytes(meta), length),
            "varchar" => match real {
                VARCHAR | VAR_STRING => self.is_text_of(usize::from(meta), length),
                _ => real == VARCHAR_COMPRESSED,
            },
            "binary" => fixed(length),
            "varbinary" => match real {
                VARCHAR | VAR_STRING => usize::from(meta) == length,
                _ => real == VARCHAR_COMPRESSED,
            },
            "tinytext" | "tinyblob" => blob(1),
            "text" | "blob" => blob(2),
            "mediumtext" | "mediumblob" => blob(3),
            "longtext" | "longblob" => blob(4),
            "json" => real == JSON,
            "enum" => real == ENUM,
            "set" => real == SET,
            "uuid" | "inet6" => fixed(16),
            "inet4" => fixed(4),
            _ => true,
        }
    }

    fn is_number(&self, code: u8, reported: &SqlType<'_>) -> bool {
        self.type_code == code && self.unsigned.is_none_or(|unsigned| unsigned == reported.unsigned)
    }

    fn is_text_of(&self, bytes: usize, characters: usize) -> bool {
        character_bytes_max(self.collation).is_none_or(|width| bytes == characters * width)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_is_told_from_those_that_an_alter_makes_of_it() {
        const LATIN1: u16 = 8;
        const UTF8MB4: u16 = 45;
        let pair = |low: u8, high: u8| u16::from_le_bytes([low, high]);
        let alike = [
            ("int(11)", LONG, 0, 0),
            ("bigint(20)", LONGLONG, 0, 0),
            ("decimal(10,2)", NEWDECIMAL, pair(10, 2), 0),
            ("decimal(12,4)", NEWDECIMAL, pair(12, 4), 0),
            ("bit(9)", BIT, pair(1, 1), 0),
            ("datetime", DATETIME2, 0, 0),
            ("datetime(6)", DATETIME2, 6, 0),
            ("varchar(20)", VARCHAR, 20, LATIN1),
            ("varchar(20)", VARCHAR, 80, UTF8MB4),
            ("varchar(80)", VARCHAR, 80, LATIN1),
            ("char(10)", STRING, pair(STRING, 40), UTF8MB4),
            ("text", BLOB, 2, UTF8MB4),
            ("longtext", BLOB, 4, UTF8MB4),
            ("enum('a')", STRING, pair(ENUM, 1), UTF8MB4),
            ("set('a')", STRING, pair(SET, 1), UTF8MB4),
            ("uuid", STRING, pair(STRING, 16), 63),
            ("date", DATE, 0, 0),
        ];
        for (text, type_code, meta, collation) in alike {
            let layout = ColumnLayout { type_code, meta, unsigned: None, collation };
            assert!(layout.is_of(&SqlType::read(text)), "{text}");
            for (other, code, bits, of) in alike {
                if other != text && (code, bits, of) != (type_code, meta, collation) {
                    assert!(!layout.is_of(&SqlType::read(other)), "{text} is not {other}");
                }
            }
        }
    }

    #[test]
    fn a_sign_that_came_or_went_is_another_type() {
        let layout = |unsigned| ColumnLayout { type_code: LONG, meta: 0, unsigned, collation: 0 };
        assert!(!layout(Some(true)).is_of(&SqlType::read("int(11)")));
        assert!(layout(Some(true)).is_of(&SqlType::read("int(10) unsigned")));
        assert!(layout(None).is_of(&SqlType::read("int(10) unsigned")));
    }
}
