//! Validates the transforms of a channel or feed, which rename, filter or mask the rows of a table as they
//! are replicated.

use std::collections::BTreeMap;

use weft_core::common::tables::{TableFilter, TableName};
use weft_core::transport::filter::transform::mask::Mask;
use weft_core::transport::filter::transform::parse::Expr;
use weft_core::transport::filter::transform::{Condition, Review, TableTransform, Transforms};

use super::error::ConfigProblem;
use super::raw::RawTransform;

/// Builds the transforms of a channel's first direction, and checks them against its tables.
///
/// # Errors
/// A transform is invalid, or clashes with another one.
pub(super) fn transforms(
    channel_key: &str,
    raw: &[RawTransform],
    tables: &TableFilter,
    two_way: bool,
) -> Result<Transforms, ConfigProblem> {
    let mut list: Vec<TableTransform> = Vec::new();
    for (number, one) in raw.iter().enumerate() {
        let key = format!("{channel_key}.transform[{number}]");
        let transform = transform(&key, one, tables)?;
        if two_way {
            one_way_only(&key, channel_key, one)?;
        }
        for (before, other) in list.iter().enumerate() {
            let names = [&transform.table, transform.target()];
            if let Some(name) = names.into_iter().find(|name| [&other.table, other.target()].contains(name)) {
                return Err(ConfigProblem::Clash {
                    key: key.clone(),
                    other: format!("{channel_key}.transform[{before}]"),
                    what: format!("both transforms involve table {name}"),
                    fix: "use only one transform for each table, and do not rename two tables to the same \
                         name"
                        .to_owned(),
                });
            }
        }
        list.push(transform);
    }
    Ok(Transforms { list })
}

fn malformed(key: String, cause: impl Into<String>, allowed: &str) -> ConfigProblem {
    ConfigProblem::Malformed { key, cause: cause.into(), allowed: allowed.to_owned() }
}

/// Rejects filters and masks in a two-way channel, because such rows could not be replicated back unchanged.
fn one_way_only(key: &str, channel_key: &str, raw: &RawTransform) -> Result<(), ConfigProblem> {
    let field = match (&raw.condition, raw.mask.is_empty()) {
        (Some(_), _) => "where",
        (None, false) => "mask",
        (None, true) => return Ok(()),
    };
    Err(ConfigProblem::Clash {
        key: format!("{key}.{field}"),
        other: format!("{channel_key}.between"),
        what: "a two-way channel cannot filter or mask rows, because they could not be replicated back \
             unchanged"
            .to_owned(),
        fix: "make the channel one-way with from and to".to_owned(),
    })
}

fn transform(key: &str, raw: &RawTransform, tables: &TableFilter) -> Result<TableTransform, ConfigProblem> {
    let of = |field: &str| format!("{key}.{field}");
    let owner = if key.starts_with("feeds.") { "feed" } else { "channel" };
    let table = table_name(&of("table"), &raw.table)?;
    if !tables.chooses(&table) {
        let cause = format!("the {owner} does not include table {table}");
        return Err(malformed(
            of("table"),
            cause,
            &format!("a table that matches the {owner}'s table patterns"),
        ));
    }
    let rename_table =
        raw.rename_table.as_ref().map(|name| table_name(&of("rename_table"), name)).transpose()?;
    let rename_table = rename_table.filter(|name| *name != table);
    let condition = raw.condition.as_ref().map(|text| {
        let expr = Expr::parse(text).map_err(|error| {
            let allowed = "comparisons of columns with literals, IN, IS NULL, AND, OR, NOT and parentheses";
            malformed(of("where"), error.to_string(), allowed)
        })?;
        Ok(Condition { text: text.clone(), expr })
    });
    let (unmasked, masked): (Vec<_>, Vec<_>) = raw.mask.iter().partition(|(_, mask)| *mask == "none");
    let masks =
        masked.into_iter().map(|(column, mask)| Ok((column.clone(), self::mask(&of("mask"), column, mask)?)));
    let through = raw.reviewed_at.as_ref().map(|text| {
        let allowed = "the SCN of a DDL statement, as shown in the message of the stopped channel or feed";
        text.parse().map_err(|_| malformed(of("reviewed_at"), format!("{text:?} is not an SCN"), allowed))
    });
    let review = Review {
        through: through.transpose()?,
        unmasked: unmasked.into_iter().map(|(column, _)| column.clone()).collect(),
    };
    if let Some(new) = rename_table.as_ref().filter(|new| is_excluded(tables, new)) {
        let cause = format!("the {owner}'s table patterns exclude {new}");
        return Err(malformed(of("rename_table"), cause, "a table name that is not excluded"));
    }
    let nothing = rename_table.is_none()
        && raw.rename_columns.is_empty()
        && raw.condition.is_none()
        && raw.mask.is_empty()
        && raw.reviewed_at.is_none();
    if nothing {
        let allowed = "at least one of rename_table, rename_columns, where and mask";
        return Err(malformed(key.to_owned(), "it changes nothing", allowed));
    }
    Ok(TableTransform {
        table,
        rename_table,
        rename_columns: renames(&of("rename_columns"), &raw.rename_columns)?,
        condition: condition.transpose()?,
        masks: masks.collect::<Result<_, ConfigProblem>>()?,
        review,
    })
}

fn is_excluded(tables: &TableFilter, name: &TableName) -> bool {
    let out = tables.globs.iter().filter(|glob| glob.starts_with('!')).cloned();
    !TableFilter::new(out.chain(["*".to_owned()])).chooses(name)
}

pub(super) fn table_name(key: &str, text: &str) -> Result<TableName, ConfigProblem> {
    let name = text.split_once('.').map(|(schema, table)| TableName::new(schema, table));
    let plain = |name: &TableName| {
        let sound = |part: &str| !part.is_empty() && !part.contains(['*', '?', '!']) && part.len() <= 192;
        sound(&name.schema) && sound(&name.table) && !name.is_internal()
    };
    name.filter(plain).ok_or_else(|| {
        malformed(
            key.to_owned(),
            format!("{text:?} is not the name of a table that can be replicated"),
            "one table in the form schema.table, without wildcards",
        )
    })
}

fn renames(key: &str, raw: &BTreeMap<String, String>) -> Result<BTreeMap<String, String>, ConfigProblem> {
    let mut seen: Vec<String> = Vec::new();
    for (from, to) in raw {
        let lower = to.to_lowercase();
        if from.is_empty() || to.is_empty() || to.len() > 192 || seen.contains(&lower) {
            let cause = format!("column {from:?} cannot be renamed to {to:?}");
            return Err(malformed(
                key.to_owned(),
                cause,
                "a different new name of 1 to 192 bytes for each column",
            ));
        }
        seen.push(lower);
    }
    Ok(raw.clone())
}

fn mask(key: &str, column: &str, text: &str) -> Result<Mask, ConfigProblem> {
    match text {
        "sha256" => Ok(Mask::Sha256),
        "null" => Ok(Mask::Null),
        "redact" => Ok(Mask::Redact),
        _ => {
            let cause = format!("there is no mask {text:?}");
            Err(malformed(format!("{key}.{column}"), cause, "\"sha256\", \"null\" or \"redact\""))
        }
    }
}
