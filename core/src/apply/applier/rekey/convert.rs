//! The value of a key column as it is after an `ALTER TABLE` has given the column another type or character set.

use crate::apply::applier::printed;
use crate::capture::binlog::bytes_form::BytesForm;
use crate::capture::binlog::image::{self, Values, real_type, string_max_bytes};
use crate::capture::binlog::value::Value;
use crate::capture::binlog::{address, column_text, pack};
use crate::capture::ddl::added_default::digits;
use crate::capture::key::collation;
use crate::capture::key::exact::values_hash_alike;
use crate::common::catalog::Column;
use crate::common::catalog::sql_type::SqlType;
use crate::common::charset;

/// The kinds of columns between which values are converted. Others depend on the server's time zone or rounding.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum KeyKind {
    Number,
    Date,
    Text,
    Bytes,
    Address,
    Label,
}

impl KeyKind {
    fn of(column: &Column) -> Option<KeyKind> {
        use image::{
            BLOB, DATE, DATETIME2, ENUM, INT24, LONG, LONGLONG, NEWDECIMAL, SHORT, STRING, TINY, VARCHAR,
        };
        match (real_type(column.type_code, column.meta), BytesForm::of(column)) {
            (TINY | SHORT | INT24 | LONG | LONGLONG | NEWDECIMAL, _) => Some(KeyKind::Number),
            (DATE | DATETIME2, _) => Some(KeyKind::Date),
            (ENUM, _) => Some(KeyKind::Label),
            (STRING, BytesForm::Address(_)) => Some(KeyKind::Address),
            (STRING | VARCHAR | BLOB, BytesForm::Text(_)) => Some(KeyKind::Text),
            (STRING | VARCHAR | BLOB, BytesForm::Binary(_)) if !column.may_be_address() => {
                Some(KeyKind::Bytes)
            }
            _ => None,
        }
    }
}

/// Whether a value has the same hash in both columns.
pub(super) fn hashes_alike(one: &Column, other: &Column) -> bool {
    let collations = (one.text_collation(), other.text_collation());
    let types_meet = match (one.column_type.as_deref(), other.column_type.as_deref()) {
        (Some(own), Some(others)) => values_hash_alike((own, collations.0), (others, collations.1)),
        _ => {
            real_type(one.type_code, one.meta) == real_type(other.type_code, other.meta)
                && match collations {
                    (Some(own), Some(others)) => collation::alike(own, others),
                    (own, others) => own == others,
                }
        }
    };
    // A label is hashed as its number. A printed type may not show a label exactly, so equal types decide by themselves.
    let is_unchanged = one.column_type.is_some() && one.column_type == other.column_type;
    types_meet && (is_unchanged || one.labels.iter().zip(&other.labels).all(|(own, others)| own == others))
}

/// Whether [`convert`] knows what the server makes of the values.
pub(super) fn is_convertible(from: &Column, to: &Column) -> bool {
    use KeyKind::{Address, Bytes, Date, Label, Number, Text};
    to.column_type.is_some()
        && matches!(
            KeyKind::of(from).zip(KeyKind::of(to)),
            Some(
                (Text, _)
                    | (_, Text)
                    | (Number, Number | Bytes)
                    | (Date, Date | Bytes)
                    | (Bytes, Number | Bytes | Address)
                    | (Address, Bytes)
                    | (Label, Label | Bytes)
            )
        )
}

/// A row image that consists of the column `to` with this value. None: the column cannot hold the value.
pub(super) fn convert(value: &Value<'_>, from: &Column, to: &Column) -> Option<Vec<u8>> {
    let (kind, sql_type) = (KeyKind::of(to)?, SqlType::read(to.column_type.as_deref()?));
    let bytes = match value {
        Value::Bytes(bytes) => Some(padded(bytes, from)),
        _ => None,
    };
    // Binary strings take the bytes of any string, and are themselves read in the new character set.
    let text = match (bytes, KeyKind::of(from)?, kind) {
        (Some(bytes), _, KeyKind::Bytes) => return pack_bytes(bytes, to),
        (Some(bytes), KeyKind::Bytes, KeyKind::Text) => {
            column_text::of_value(to.collation, &bytes)?.into_owned()
        }
        (Some(bytes), KeyKind::Bytes, KeyKind::Address) => address::text(sql_type.name, &bytes)?,
        (Some(bytes), KeyKind::Bytes, _) => String::from_utf8(bytes).ok()?,
        (Some(bytes), KeyKind::Text, _) => column_text::of_value(from.collation, &bytes)?.into_owned(),
        _ => printed::text(value, from)?,
    };
    match kind {
        KeyKind::Bytes => pack_bytes(text.into_bytes(), to),
        KeyKind::Text if text.chars().count() > sql_type.characters()? => None,
        KeyKind::Text => pack_printed(encode(to.collation, &text)?, to),
        KeyKind::Address => pack_printed(text.into_bytes(), to),
        KeyKind::Label => {
            let number = to.labels.iter().position(|label| *label == text)? + 1;
            pack_printed(number.to_string().into_bytes(), to)
        }
        KeyKind::Date => {
            let image = pack_printed(text.clone().into_bytes(), to)?;
            (text_of(&image, to)? == text).then_some(image)
        }
        KeyKind::Number => pack_number(&text, to, sql_type.number(1).unwrap_or(0)),
    }
}

/// The value in an image that [`convert`] made.
pub(super) fn value_of<'a>(image: &'a [u8], column: &'a Column) -> Option<Value<'a>> {
    Values::new(std::slice::from_ref(column), image).next()?.ok()
}

/// The text in the character set of this collation. None: that lacks a character, or is neither UTF-8 nor of single bytes.
pub(super) fn encode(collation: u16, text: &str) -> Option<Vec<u8>> {
    let byte_of = |character: char| {
        let is_it = |byte: &u8| {
            column_text::of_value(collation, &[*byte]).is_some_and(|one| one.starts_with(character))
        };
        u8::try_from(character).into_iter().chain(0..=u8::MAX).find(is_it)
    };
    match charset::of_collation(collation)? {
        "utf8mb3" if text.chars().any(|character| character.len_utf8() == 4) => None,
        "utf8mb3" | "utf8mb4" => Some(text.as_bytes().to_vec()),
        _ => text.chars().map(byte_of).collect(),
    }
}

/// With the zero bytes of `BINARY(n)` that the binlog leaves out.
fn padded(bytes: &[u8], column: &Column) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    if real_type(column.type_code, column.meta) == image::STRING && column.text_collation().is_none() {
        bytes.resize(string_max_bytes(column.meta).max(bytes.len()), 0);
    }
    bytes
}

fn pack_bytes(bytes: Vec<u8>, to: &Column) -> Option<Vec<u8>> {
    let length_max = SqlType::read(to.column_type.as_deref()?).number(0);
    length_max.is_none_or(|most| bytes.len() <= most).then(|| pack_printed(bytes, to))?
}

/// `scale` is how many decimal places the column has.
fn pack_number(text: &str, to: &Column, scale: usize) -> Option<Vec<u8>> {
    let number = digits(text).filter(|(_, _, fraction)| fraction.len() <= scale)?;
    let (is_negative, whole, fraction) = number;
    let (sign, point) = (if is_negative { "-" } else { "" }, if fraction.is_empty() { "" } else { "." });
    let image = pack_printed(format!("{sign}0{whole}{point}{fraction}").into_bytes(), to)?;
    // Packing cuts off what is out of range.
    (digits(&text_of(&image, to)?) == Some(number)).then_some(image)
}

fn pack_printed(printed: Vec<u8>, to: &Column) -> Option<Vec<u8>> {
    pack::image(std::slice::from_ref(to), &[Some(printed)], |_| false).ok()
}

fn text_of(image: &[u8], column: &Column) -> Option<String> {
    printed::text(&value_of(image, column)?, column)
}
