//! Plans how a table is compared. From its definitions at both sides, it builds SQL expressions that give
//! equal hashes exactly if the values are equal, even if types or names differ.

use weft_core::apply::verify::forms::TypePair;
use weft_core::apply::verify::text_key::{is_unicode, stored_form};
use weft_core::apply::verify::{RowKey, Side as Which, from_hex};
use weft_core::common::tables::{TableName, quote};
use weft_core::transport::filter::transform::TableTransform;
use weft_core::transport::filter::transform::mask::Mask;
use weft_mysql::key_match::KeyMatch;

use super::session::SideServer;
use super::{by_name, condition};

/// Characters of a value that are shown.
pub(super) const SHOWN_CHARS_MAX: usize = 80;

/// A column as the information schema describes it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ColumnInfo {
    pub name: String,
    /// Its name on the right side.
    pub known_as: String,
    /// The mask that replaces its values on the right side.
    pub mask: Option<Mask>,
    /// `DATA_TYPE`, for example `varchar`.
    pub data_type: String,
    /// `COLUMN_TYPE`, for example `varchar(20)`.
    pub column_type: String,
    /// Collation of a character column.
    pub collation: Option<String>,
    pub generated: bool,
    /// A range of the primary key's index may miss rows: the column has a prefix in it, or see
    /// [`weft_core::capture::key::collation::misorders_char`].
    pub is_misordered: bool,
    /// How rows are looked up by it. As a column of the table, it identifies rows as their key hashes do.
    pub matching: KeyMatch,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TableInfo {
    pub columns: Vec<ColumnInfo>,
    /// Names of the primary key's columns, in key order.
    pub primary_key: Vec<String>,
    /// The name of the primary key's index.
    pub key_index: String,
    /// The keys in which two different rows can clash, except those on expressions.
    pub unique_keys: Vec<UniqueParts>,
}

/// The columns of a unique key by name, and how the key compares each.
pub(super) type UniqueParts = Vec<(String, KeyMatch)>;

/// How values of a type become text.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ValueKind {
    /// Printed as it is and written without quotes.
    Number,
    /// BIT, ENUM, SET: compared by number, as the server sorts them.
    Numbered,
    Float,
    Text,
    Bytes,
    /// Printed as it is and written in quotes.
    Quoted,
}

impl TableInfo {
    /// The left side's columns, with what the right side makes of them.
    pub(super) fn transformed(mut self, transform: Option<&TableTransform>) -> TableInfo {
        let Some(transform) = transform else { return self };
        for column in &mut self.columns {
            column.known_as = transform.target_column(&column.name).to_owned();
            column.mask = transform.mask(&column.known_as);
        }
        for name in &mut self.primary_key {
            *name = transform.target_column(name).to_owned();
        }
        self
    }
}

impl ColumnInfo {
    fn kind(&self) -> ValueKind {
        match self.data_type.as_str() {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "double" | "year" => {
                ValueKind::Number
            }
            "float" => ValueKind::Float,
            "bit" | "enum" | "set" => ValueKind::Numbered,
            "char" | "varchar" | "tinytext" | "text" | "mediumtext" | "longtext"
                if self.collation.is_some() =>
            {
                ValueKind::Text
            }
            "date" | "time" | "datetime" | "timestamp" | "uuid" | "inet4" | "inet6" => ValueKind::Quoted,
            _ => ValueKind::Bytes,
        }
    }

    /// Whether values may be too long to be concatenated with others, so that they are hashed first.
    fn is_long(&self) -> bool {
        self.data_type.ends_with("text")
            || self.data_type.ends_with("blob")
            || matches!(self.data_type.as_str(), "varchar" | "varbinary")
            || self.kind() == ValueKind::Bytes
    }

    /// The character set of a text column.
    fn charset(&self) -> Option<&str> {
        self.text_collation()?.split('_').next()
    }

    /// The column's character set, if converting it to Unicode can make different strings equal.
    fn lossy_charset(&self) -> Option<&str> {
        self.charset().filter(|charset| !is_unicode(charset))
    }

    /// The expression that this side compares with the `other` column. Equal bytes mean equal values.
    fn value(&self, other: &ColumnInfo, side: Which) -> String {
        let has_same_charset = self.charset() == other.charset();
        let types = TypePair { side, own: &self.column_type, other: &other.column_type, has_same_charset };
        let is_masked = self.mask.is_some() || other.mask.is_some();
        let common = types.common_form(&format!("t.{}", quote(&self.name))).filter(|_| !is_masked);
        common.or_else(|| self.exact(other)).unwrap_or_else(|| self.compared())
    }

    /// Whether it has MySQL's type JSON. In MariaDB, that is a name for LONGTEXT.
    pub(super) fn is_json(&self) -> bool {
        self.data_type == "json"
    }

    /// The stored value without any conversion, where the other side's column stores its values in the same way.
    fn exact(&self, other: &ColumnInfo) -> Option<String> {
        let name = format!("t.{}", quote(&self.name));
        let is_floating = |column: &ColumnInfo| matches!(&*column.data_type, "float" | "double");
        if self.mask.is_some() || other.mask.is_some() {
            None
        } else if self.charset().is_some() && self.charset() == other.charset() {
            Some(format!("CAST({name} AS BINARY)"))
        } else if is_floating(self) && is_floating(other) {
            // Servers print these differently, and not always with all digits. A point holds the IEEE 754 bytes. Adding
            // zero turns -0, which MariaDB does not store, into 0.
            Some(format!("HEX(POINT({name}+0e0,0))"))
        } else if matches!(&*self.data_type, "enum" | "set") && self.column_type == other.column_type {
            // The label alone does not tell the error value from the label ''.
            Some(format!("CONCAT(CAST({name} AS UNSIGNED),':',CAST({name} AS CHAR))"))
        } else {
            None
        }
    }

    /// What the right side is to have in the column, in the form of [`ColumnInfo::plain`].
    fn compared(&self) -> String {
        let Some(mask) = self.mask else { return self.plain() };
        let name = format!("t.{}", quote(&self.name));
        mask.sql(&match self.kind() {
            // The padding of ZEROFILL is not hashed.
            ValueKind::Number => format!("CAST({name}+0 AS CHAR)"),
            _ => name,
        })
    }

    /// The column's value as bytes that are equal on both sides exactly if the values are.
    fn plain(&self) -> String {
        let name = format!("t.{}", quote(&self.name));
        match self.kind() {
            ValueKind::Float => format!("CAST({name} AS DOUBLE)"),
            ValueKind::Numbered if self.data_type == "bit" => format!("({name}+0)"),
            ValueKind::Number if self.data_type.ends_with("int") => format!("({name}+0)"),
            // ENUM and SET are compared by label, because their numbers may differ.
            ValueKind::Numbered | ValueKind::Number | ValueKind::Quoted => format!("CAST({name} AS CHAR)"),
            ValueKind::Text => format!("CONVERT({name} USING utf8mb4)"),
            ValueKind::Bytes => format!("CAST({name} AS BINARY)"),
        }
    }

    /// The beginning of what is compared, as text: bytes in hexadecimal.
    fn beginning(&self) -> String {
        match self.kind() {
            ValueKind::Bytes if self.mask.is_none() && self.data_type != "json" => {
                format!("CONCAT('0x',HEX(LEFT({},{SHOWN_CHARS_MAX})))", self.plain())
            }
            _ => format!("LEFT(CONVERT({} USING utf8mb4),{})", self.compared(), SHOWN_CHARS_MAX + 1),
        }
    }

    /// Collation in which key values are compared as text; None: they are no text.
    pub(super) fn text_collation(&self) -> Option<&str> {
        self.collation.as_deref().filter(|_| self.kind() == ValueKind::Text)
    }

    /// The value of a key column as text for [`RowKey`]; [`ColumnInfo::literal`] reads it.
    pub(super) fn key_text(&self) -> String {
        let name = match self.matching.prefix() {
            Some(length) => format!("LEFT(t.{},{length})", quote(&self.name)),
            None => format!("t.{}", quote(&self.name)),
        };
        match self.kind() {
            ValueKind::Number | ValueKind::Quoted => format!("CAST({name} AS CHAR)"),
            ValueKind::Numbered => format!("CAST(CAST({name} AS UNSIGNED) AS CHAR)"),
            ValueKind::Float => format!("CAST(CAST({name} AS DOUBLE) AS CHAR)"),
            ValueKind::Text => {
                let unicode = format!("CONVERT({name} USING utf8mb4)");
                let Some(charset) = self.lossy_charset() else { return format!("HEX({unicode})") };
                let survives = format!("HEX(CONVERT({unicode} USING {charset}))=HEX({name})");
                format!("IF({survives},HEX({unicode}),CONCAT('_{charset} 0x',HEX({name})))")
            }
            ValueKind::Bytes => format!("HEX({name})"),
        }
    }

    /// The expression by which rows are sorted and compared with range bounds.
    pub(super) fn sorted(&self) -> String {
        let name = format!("t.{}", quote(&self.name));
        if self.is_misordered { format!("CONCAT({name})") } else { name }
    }

    /// The text of a key as SQL.
    pub(super) fn literal(&self, text: &str) -> String {
        match self.kind() {
            ValueKind::Number | ValueKind::Numbered | ValueKind::Float => text.to_owned(),
            ValueKind::Text if stored_form(text).is_some() => text.to_owned(),
            ValueKind::Text => format!("_utf8mb4 X'{text}'"),
            ValueKind::Bytes => format!("X'{text}'"),
            ValueKind::Quoted => format!("'{text}'"),
        }
    }

    /// Like [`Self::literal`], for a list of values, whose strings the server would convert to one character
    /// set.
    pub(super) fn listed_literal(&self, text: &str) -> String {
        match self.lossy_charset() {
            Some(charset) => format!("CAST(CONVERT({} USING {charset}) AS BINARY)", self.literal(text)),
            None => self.literal(text),
        }
    }

    /// The text of a key for people.
    fn shown(&self, text: &str) -> String {
        if self.kind() != ValueKind::Text || stored_form(text).is_some() {
            return text.to_owned();
        }
        String::from_utf8_lossy(&from_hex(text).unwrap_or_default()).into_owned()
    }

    /// The inverse of [`Self::shown`]. Returns `None` if the text is not a value of the column, and so must
    /// not be used in SQL.
    pub(super) fn typed(&self, shown: &str) -> Option<String> {
        let is_value = match self.kind() {
            ValueKind::Text if stored_form(shown).is_some_and(|(of, _)| Some(of) == self.lossy_charset()) => {
                true
            }
            ValueKind::Text => return Some(hex::encode_upper(shown)),
            ValueKind::Bytes => return from_hex(shown).map(|_| shown.to_uppercase()),
            ValueKind::Number | ValueKind::Numbered | ValueKind::Float => {
                shown.parse().is_ok_and(f64::is_finite)
            }
            ValueKind::Quoted => shown.chars().all(|c| c.is_ascii_hexdigit() || "-:. ".contains(c)),
        };
        is_value.then(|| shown.to_owned())
    }
}

/// A column that is compared: it is on both sides.
#[derive(Debug, Clone)]
pub(super) struct ComparedColumn {
    pub name: String,
    /// The expressions of [`ComparisonPlan::row_hash`], left and right.
    value: [String; 2],
    /// The expressions that display the value, left and right.
    shown: [String; 2],
    /// The expressions in `value` give fixed-length hashes.
    is_hashed: bool,
    /// It holds JSON documents, which a side may store as text: see [`super::json_documents`].
    pub is_document: bool,
    /// The value in UTF-8, left and right; None: it is no text, or is masked.
    pub text: [Option<String>; 2],
}

/// 32 hexadecimal digits of the value. MySQL from 9.6 on has no MD5 of its own.
fn hash(value: &str) -> String {
    format!("LEFT(SHA2({value},256),32)")
}

/// What [`ComparisonPlan::column_hashes`] gives for a JSON column with this value.
pub(super) fn json_hash(document: &str) -> String {
    hash(&hash(&format!("CAST({document} AS BINARY)")))
}

/// How a table is compared. Expressions take the table as `t`.
#[derive(Debug)]
pub(super) struct ComparisonPlan {
    /// The table's names, left and right.
    tables: [TableName; 2],
    /// The condition for the left side's rows that are replicated to the right.
    condition: Option<String>,
    pub columns: Vec<ComparedColumn>,
    /// The primary key's columns, left and right, in key order.
    key: Vec<[ColumnInfo; 2]>,
    /// The names of its indexes, left and right.
    key_indexes: [String; 2],
    /// A third instance that normalizes documents, if both sides store them as text.
    pub normalizer: Option<(String, SideServer)>,
}

const fn index(side: Which) -> usize {
    match side {
        Which::Left => 0,
        Which::Right => 1,
    }
}

impl ComparisonPlan {
    /// # Errors
    /// Why the table cannot be compared, and what to do.
    pub(super) fn new(
        tables: [&TableName; 2],
        left: &TableInfo,
        right: &TableInfo,
        transform: Option<&TableTransform>,
    ) -> Result<ComparisonPlan, String> {
        if left.primary_key != right.primary_key {
            return Err(String::from(
                "the table's primary key differs between the sites; alter it so that it has the same \
                 columns, in the same order, at all sites",
            ));
        }
        let there = by_name(right);
        let both =
            |column: &ColumnInfo| Some([column.clone(), (*there.get(column.known_as.as_str())?).clone()]);
        let columns = left.columns.iter().filter_map(both).filter(|[a, b]| !a.generated && !b.generated);
        let columns = columns
            .map(|pair| {
                let long = pair.iter().any(ColumnInfo::is_long);
                let value = [pair[0].value(&pair[1], Which::Left), pair[1].value(&pair[0], Which::Right)];
                let value = value.map(|plain| if long { hash(&plain) } else { plain });
                let is_masked = pair.iter().any(|column| column.mask.is_some());
                let text = pair
                    .each_ref()
                    .map(|column| (column.kind() == ValueKind::Text && !is_masked).then(|| column.plain()));
                let is_document = pair.iter().any(ColumnInfo::is_json) && text.iter().any(Option::is_some);
                let shown = pair.each_ref().map(ColumnInfo::beginning);
                ComparedColumn {
                    name: pair[1].name.clone(),
                    value,
                    shown,
                    is_hashed: long,
                    is_document,
                    text,
                }
            })
            .collect();
        let here = by_name(left);
        let key = left.primary_key.iter().filter_map(|name| both(here.get(name.as_str())?)).collect();
        let condition = transform.and_then(|transform| transform.condition.as_ref());
        let condition = condition.map(|condition| condition::sql(&condition.expr));
        let key_indexes = [left, right].map(|table| table.key_index.clone());
        Ok(ComparisonPlan {
            tables: tables.map(TableName::clone),
            condition,
            columns,
            key,
            key_indexes,
            normalizer: None,
        })
    }

    /// Another instance has the type JSON for the column that the right side calls `name`. Its text may have reached one of
    /// the two sides through that instance, and the other one directly.
    pub(super) fn expect_documents(&mut self, name: &str, normalizer: (String, SideServer)) {
        let column = self.columns.iter_mut().find(|column| column.name == name);
        if let Some(column) = column.filter(|column| column.text.iter().all(Option::is_some)) {
            column.is_document = true;
            self.normalizer = Some(normalizer);
        }
    }

    /// The table's name on this side.
    pub(super) fn table(&self, side: Which) -> &TableName {
        &self.tables[index(side)]
    }

    /// Which of the side's rows are compared; None: all.
    pub(super) fn condition(&self, side: Which) -> Option<&str> {
        self.condition.as_deref().filter(|_| side == Which::Left)
    }

    /// 32 hexadecimal digits over all compared columns.
    pub(super) fn row_hash(&self, side: Which) -> String {
        // Each value with its length, so that no two rows join to the same text.
        let values: Vec<String> = self
            .columns
            .iter()
            .map(|column| {
                let value = &column.value[index(side)];
                match column.is_hashed {
                    true => format!("IFNULL({value},'N')"),
                    false => format!("IFNULL(CONCAT(LENGTH({value}),':',{value}),'N')"),
                }
            })
            .collect();
        hash(&format!("CONCAT('',{})", values.join(",")))
    }

    /// One hash a column.
    pub(super) fn column_hashes(&self, side: Which) -> String {
        let hashes: Vec<String> =
            self.columns.iter().map(|column| hash(&column.value[index(side)])).collect();
        hashes.join(",")
    }

    /// The beginning of each column's value.
    pub(super) fn column_texts(&self, side: Which) -> String {
        self.columns.iter().map(|column| column.shown[index(side)].as_str()).collect::<Vec<_>>().join(",")
    }

    /// The primary key's columns on this side.
    pub(super) fn key(&self, side: Which) -> impl Iterator<Item = &ColumnInfo> {
        self.key.iter().map(move |pair| &pair[index(side)])
    }

    /// The name of the primary key's index on this side.
    pub(super) fn key_index(&self, side: Which) -> &str {
        &self.key_indexes[index(side)]
    }

    /// The key as texts, one expression a column.
    pub(super) fn key_texts(&self, side: Which) -> String {
        self.key(side).map(ColumnInfo::key_text).collect::<Vec<_>>().join(",")
    }

    /// Whether the table has no key, and is compared as a whole: see [`super::keyless`].
    pub(super) fn is_keyless(&self) -> bool {
        self.key.is_empty()
    }

    /// Number of the key's columns.
    pub(super) fn key_width(&self) -> usize {
        self.key.len()
    }

    /// Column names and values for people.
    pub(super) fn named_key(&self, key: &RowKey) -> Vec<(String, String)> {
        let columns = self.key(Which::Left).zip(&key.0);
        columns.map(|(column, text)| (column.name.clone(), column.shown(text))).collect()
    }

    pub(super) fn key_text(&self, key: &RowKey) -> String {
        let pairs = self.named_key(key);
        pairs.iter().map(|(name, value)| format!("{name} = {value}")).collect::<Vec<_>>().join(", ")
    }
}

/// Describes the columns that only one side has.
pub(super) fn shape_differences(
    (left, on_left): (&str, &TableInfo),
    (right, on_right): (&str, &TableInfo),
) -> Vec<String> {
    let lacking = |from: &TableInfo, there: &TableInfo, name: &str| -> Vec<String> {
        let known = by_name(there);
        let missing = from.columns.iter().filter(|column| !known.contains_key(column.known_as.as_str()));
        missing.map(|column| format!("column {} is missing at {name}", column.known_as)).collect()
    };
    [lacking(on_left, on_right, right), lacking(on_right, on_left, left)].concat()
}
