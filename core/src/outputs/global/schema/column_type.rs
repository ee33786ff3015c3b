//! Brings a column type from any statement into the form that servers print, and compares two types.

use super::server::{ServerTraits, charset_of, plain};
use crate::capture::binlog::sql::TokenCursor;
use crate::capture::ddl::added_default::unquoted;
use crate::capture::ddl::column_edit::type_name;
use crate::common::catalog::sql_type::SqlType;
use crate::common::charset::character_bytes_max;
use crate::common::flavour::Flavour;

/// Each of these lists is sorted by size.
pub(super) const INTEGERS: [&str; 5] = ["tinyint", "smallint", "mediumint", "int", "bigint"];
const TEXTS: [&str; 4] = ["tinytext", "text", "mediumtext", "longtext"];
const BLOBS: [&str; 4] = ["tinyblob", "blob", "mediumblob", "longblob"];
/// The most bytes in each of the [`TEXTS`] and [`BLOBS`].
const CAPACITIES: [usize; 4] = [0xFF, 0xFFFF, 0xFF_FFFF, 0xFFFF_FFFF];
pub(super) const JSON_COLLATION: &str = "utf8mb4_bin";

fn rank(list: &[&str], name: &str) -> Option<usize> {
    list.iter().position(|one| *one == name)
}

fn smallest(list: [&'static str; 4], bytes: usize) -> &'static str {
    list[CAPACITIES.iter().position(|capacity| *capacity >= bytes).unwrap_or(3)]
}

fn character_bytes(server: &ServerTraits, collation: &str) -> usize {
    server.collation_ids.get(collation).and_then(|id| character_bytes_max(*id)).unwrap_or(4)
}

/// Reads the type at the start of a column definition. Returns it with its collation, if it holds text.
pub(super) fn read(
    words: &mut TokenCursor<'_>,
    server: &ServerTraits,
    table_collation: &str,
) -> Option<(String, Option<String>)> {
    let (all, mut name) = (*words, type_name(*words)?);
    words.accept(&["NATIONAL"]);
    words.take(1);
    if name == "long" {
        name = if words.begins(&["VARBINARY"]) { "mediumblob" } else { "mediumtext" }.to_owned();
    }
    words.skip(&["VARYING", "VARCHAR", "VARBINARY", "PRECISION"]);
    let label = |one: TokenCursor<'_>| match unquoted(one.text()) {
        Some(text) => format!("'{}'", text.trim_end_matches(' ').replace('\'', "''")),
        None => plain(one),
    };
    let mut arguments: Vec<String> =
        words.group().into_iter().flat_map(TokenCursor::list).map(label).collect();
    let inherited = match all.begins(&["NATIONAL", "NCHAR", "NVARCHAR"]) {
        true => server.default_of("utf8mb3"),
        false => table_collation.to_owned(),
    };
    let is_text =
        rank(&TEXTS, &name).is_some() || ["char", "varchar", "enum", "set"].contains(&name.as_str());
    let mut collation = is_text.then(|| server.collation(*words, &inherited));
    if collation.as_deref() == Some("binary") && name != "enum" && name != "set" {
        (name, collation) = (name.replace("char", "binary").replace("text", "blob"), None);
    } else if words.behind("BINARY").is_some() && words.behind("COLLATE").is_none() {
        collation =
            collation.map(|one| if one == "binary" { one } else { format!("{}_bin", charset_of(&one)) });
    }
    let first = arguments.first().and_then(|number| number.parse::<usize>().ok());
    let renamed = match (name.as_str(), first, arguments.len()) {
        ("json", ..) if server.flavour == Flavour::MariaDb => {
            collation = Some(JSON_COLLATION.to_owned());
            Some("longtext")
        }
        ("float", Some(bits), 1) => Some(if bits > 24 { "double" } else { "float" }),
        ("blob", Some(bytes @ 1..), _) => Some(smallest(BLOBS, bytes)),
        ("text", Some(length @ 1..), _) => {
            let width = character_bytes(server, collation.as_deref().unwrap_or_default());
            Some(smallest(TEXTS, length.saturating_mul(width)))
        }
        _ => None,
    };
    match (name.as_str(), first, arguments.len()) {
        _ if renamed.is_some() => arguments.clear(),
        ("year", Some(4), _) | ("time" | "datetime" | "timestamp", Some(0), _) => arguments.clear(),
        ("char" | "binary" | "bit", _, 0) => arguments.push("1".to_owned()),
        ("tinyint", _, 0) if all.begins(&["BOOL", "BOOLEAN"]) => arguments.push("1".to_owned()),
        ("decimal", _, 0) => arguments = vec!["10".to_owned(), "0".to_owned()],
        ("decimal", _, 1) => arguments.push("0".to_owned()),
        _ => {}
    }
    let mut text = renamed.map_or(name, str::to_owned);
    if !arguments.is_empty() {
        text += &format!("({})", arguments.join(","));
    }
    let has = |word: &str| words.behind(word).is_some();
    for (suffix, applies) in [
        (" unsigned", has("UNSIGNED") || has("ZEROFILL") || all.begins(&["SERIAL"])),
        (" zerofill", has("ZEROFILL")),
        (" /*M!100301 COMPRESSED*/", has("COMPRESSED")),
    ] {
        text += if applies { suffix } else { "" };
    }
    Some((text, collation))
}

/// The type after `CONVERT TO CHARACTER SET`, which keeps the number of characters that fit.
pub(super) fn converted(column_type: &str, server: &ServerTraits, from: &str, to: &str) -> String {
    let Some(at) = rank(&TEXTS, column_type) else { return column_type.to_owned() };
    let characters = CAPACITIES[at] / character_bytes(server, from);
    smallest(TEXTS, characters.saturating_mul(character_bytes(server, to))).to_owned()
}

/// Whether two types differ at most in the display width of an integer.
pub(super) fn are_equal(a: &str, b: &str) -> bool {
    let (one, other) = (SqlType::read(a), SqlType::read(b));
    a == b || rank(&INTEGERS, one.name).is_some() && (one.name, one.unsigned) == (other.name, other.unsigned)
}

/// Whether every value of the type `narrow` is unchanged in the type `wide`. The collations must be equal.
pub(super) fn holds(wide: &str, narrow: &str) -> bool {
    if are_equal(wide, narrow) {
        return true;
    } else if wide.ends_with("*/") || narrow.ends_with("*/") {
        return false;
    }
    let (wide, narrow) = (SqlType::read(wide), SqlType::read(narrow));
    let ranks = |list: &[&str]| rank(list, wide.name).zip(rank(list, narrow.name));
    let number = |of: SqlType<'_>, place| of.number(place).unwrap_or(0);
    let keeps_sign = narrow.unsigned || !wide.unsigned;
    if let Some((large, small)) = ranks(&INTEGERS) {
        return keeps_sign && large >= small + usize::from(narrow.unsigned != wide.unsigned);
    } else if let Some((large, small)) = ranks(&TEXTS).or(ranks(&BLOBS)) {
        return large >= small;
    }
    let fits = |list: &[&str], bytes: usize| rank(list, wide.name).is_some_and(|at| CAPACITIES[at] >= bytes);
    match (wide.name, narrow.name) {
        ("char", "char")
        | ("varchar", "char" | "varchar")
        | ("varbinary", "varbinary")
        | ("bit", "bit")
        | ("time", "time")
        | ("datetime", "datetime")
        | ("timestamp", "timestamp") => number(wide, 0) >= number(narrow, 0),
        ("decimal", "decimal") => {
            let whole = |of| number(of, 0).saturating_sub(number(of, 1));
            keeps_sign && whole(wide) >= whole(narrow) && number(wide, 1) >= number(narrow, 1)
        }
        ("double", "float") => keeps_sign && wide.number(0).is_none() && narrow.number(0).is_none(),
        ("enum", "enum") | ("set", "set") => wide.labels().starts_with(&narrow.labels()),
        // A VARCHAR never has more bytes than a TEXT.
        (_, "char" | "varchar") => fits(&TEXTS, number(narrow, 0).saturating_mul(4).min(0xFFFF)),
        (_, "varbinary") => fits(&BLOBS, number(narrow, 0)),
        _ => false,
    }
}
