//! Reads a table's rows with `SELECT`, and encodes them as binlog row images and events. Copies, repairs,
//! merges and cascades use this.

use std::fmt::Display;
use std::sync::Arc;

use weft_core::apply::verify::text_key::stored_form;
use weft_core::apply::verify::{RowKey, from_hex};
use weft_core::capture::binlog::image::{BLOB, STRING, VARCHAR, real_type};
use weft_core::capture::binlog::pack::{self, MapHead};
use weft_core::capture::binlog::rows::RowsKind;
use weft_core::capture::binlog::table_map::{TableMap, TableShape};
use weft_core::capture::binlog::write::row_event;
use weft_core::capture::key::TableKeys;
use weft_core::capture::key::collation::misorders_char;
use weft_core::common::catalog::sql_type::SqlType;
use weft_core::common::catalog::{ADDRESSES, Column, TableVersion};
use weft_core::common::flavour::Flavour;
use weft_core::common::key_hash::KeyHash;
use weft_core::common::stop::StopCode;
use weft_core::common::tables::{TableName, quote};

use crate::apply::errors::StepFailure;
use crate::apply::shape::Shape;
use crate::apply::sql::{self, KeyColumn, LiteralRows};
use crate::apply::{TargetOptions, json, values};
use crate::checked_query::CheckedQuery;
use crate::conn::Conn;
use crate::dialect::Dialect;

pub(super) struct PackedTable {
    pub shape: Arc<Shape>,
    pub map: Vec<u8>,
    /// As a reader of `map` sees it.
    pub table: TableVersion,
    key: Vec<KeyColumn>,
    flavour: Flavour,
}

impl PackedTable {
    /// Omits the server's hidden system columns. Rows of such tables are applied as SQL, and the target fills
    /// those columns itself.
    pub async fn new(
        conn: &mut Conn,
        options: &TargetOptions,
        shape: Arc<Shape>,
        head: MapHead,
    ) -> Result<PackedTable, StepFailure> {
        let name = shape.table.name.clone();
        PackedTable::named(conn, options, shape, head, name).await
    }

    /// Like [`Self::new`], but the events have this name of the table.
    pub async fn named(
        conn: &mut Conn,
        options: &TargetOptions,
        shape: Arc<Shape>,
        head: MapHead,
        name: TableName,
    ) -> Result<PackedTable, StepFailure> {
        let unfit = |cause: &dyn Display| unfit(options, &shape.table, cause);
        let key: Vec<&str> =
            shape.table.primary_key.iter().map(|at| &*shape.table.columns[usize::from(*at)].name).collect();
        let mut table = shape.table.clone();
        table.columns.retain(|column| !column.is_system());
        table.primary_key = key.iter().filter_map(|name| Some(table.column(name)? as u16)).collect();
        let mut labels = vec![Vec::new(); table.columns.len()];
        for (column, labels) in table.columns.iter().zip(&mut labels) {
            for label in sql_type(column).labels() {
                labels.push(in_charset(conn, options, &shape, column, label.into_bytes()).await?);
            }
        }
        let has_hidden_key = head.flavour == Flavour::MySql
            && key == ["my_row_id"]
            && {
                let hidden = "SELECT 1 FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = ? AND TABLE_NAME = ? AND \
                          COLUMN_NAME = 'my_row_id' AND EXTRA LIKE '%INVISIBLE%'";
                let found =
                    conn.exec_first::<u8, _, _>(hidden, (&*table.name.schema, &*table.name.table)).await;
                found.map_err(|error| options.failure(&error, "describing a table"))?.is_some()
            };
        table.name = name;
        let map = pack::table_map(&table, &labels, MapHead { has_hidden_key, ..head })
            .map_err(|error| unfit(&error))?;
        let read = TableMap::parse_of(&map, head.flavour).map_err(|error| unfit(&error))?;
        let table =
            read.to_table_version(Some(&TableShape::from(&shape.table))).map_err(|error| unfit(&error))?;
        let key = shape.row_key(key.into_iter()).map_err(|error| unfit(&error))?;
        Ok(PackedTable { shape, map, table, key, flavour: head.flavour })
    }

    /// The same table with only some of its columns. It serves only for [`Self::printed`] and [`Self::row_image`].
    pub fn narrowed(&self, table: TableVersion) -> PackedTable {
        PackedTable {
            shape: self.shape.clone(),
            map: Vec::new(),
            table,
            key: Vec::new(),
            flavour: self.flavour,
        }
    }

    /// Whether the server orders the column inconsistently, so that its index, a sort and a comparison can
    /// disagree.
    pub fn is_misordered(&self, column: &Column) -> bool {
        real_type(column.type_code, column.meta) == STRING
            && collation_of(&self.shape, column).is_some_and(|name| misorders_char(self.flavour, name))
    }

    /// An image with nothing but this key.
    pub async fn key_image(
        &self,
        conn: &mut Conn,
        options: &TargetOptions,
        key: &RowKey,
    ) -> Result<Vec<u8>, StepFailure> {
        let TableVersion { columns, primary_key, .. } = &self.table;
        let mut values = vec![None; columns.len()];
        for (at, text) in primary_key.iter().zip(&key.0) {
            let column = &columns[usize::from(*at)];
            let is_string = matches!(real_type(column.type_code, column.meta), STRING | VARCHAR | BLOB);
            values[usize::from(*at)] = match from_hex(text) {
                _ if !is_string || ADDRESSES.contains(&sql_type(column).name) => {
                    Some(text.clone().into_bytes())
                }
                Some(bytes) => Some(in_charset(conn, options, &self.shape, column, bytes).await?),
                None => {
                    let own =
                        collation_of(&self.shape, column).and_then(|collation| collation.split('_').next());
                    stored_form(text)
                        .filter(|(charset, _)| Some(*charset) == own)
                        .and_then(|(_, digits)| from_hex(digits))
                }
            };
        }
        pack::image(columns, &values, |at| !primary_key.contains(&at))
            .map_err(|error| unfit(options, &self.table, &error))
    }

    /// The image's primary key: its hash, and its values as SQL.
    pub fn key_of(
        &self,
        options: &TargetOptions,
        image: &[u8],
    ) -> Result<(KeyHash, Vec<String>), StepFailure> {
        let (table, all) = (&self.table, values::decode(options, &self.table, image)?);
        let places = table.primary_key.iter().map(|at| usize::from(*at));
        let literals = places.map(|at| values::literal(options, table, &all[at], &table.columns[at]));
        Ok((TableKeys::new(table).primary(&table.columns, &all), literals.collect::<Result<_, _>>()?))
    }

    /// Builds a query for each row's index in `keys` and its JSON. If `holds` is true, the query also locks
    /// the rows and selects the input of [`Self::row_image`].
    pub fn select(&self, dialect: Dialect, keys: LiteralRows<'_>, holds: bool) -> String {
        let what = format!("k.i, {}", json::bounded(&self.shape));
        if !holds {
            return sql::read(dialect, &what, &self.table.name, &self.key, keys);
        }
        let what = format!("{what}, {}", self.printed());
        sql::select(dialect, &what, &self.table.name, &self.key, keys)
    }

    /// The select list over table `t` whose result [`Self::row_image`] takes.
    pub fn printed(&self) -> String {
        self.printed_as(|value| value)
    }

    /// Like [`Self::printed`], but the values are NULL where the condition is false.
    pub fn printed_if(&self, condition: &str) -> String {
        self.printed_as(|value| format!("IF({condition},{value},NULL)"))
    }

    fn printed_as(&self, shown: impl Fn(String) -> String) -> String {
        let named = || self.table.columns.iter().map(|column| (column, format!("t.{}", quote(&column.name))));
        let nulls: Vec<String> = named().map(|(_, name)| format!("ISNULL({name})")).collect();
        let printed: Vec<String> =
            named().map(|(column, name)| shown(pack::printed(column, &name))).collect();
        format!("CONCAT({}), {}", nulls.join(","), printed.join(","))
    }

    pub fn row_image(
        &self,
        options: &TargetOptions,
        answer: &[Option<Vec<u8>>],
    ) -> Result<Vec<u8>, StepFailure> {
        let unfit = |cause: &dyn Display| unfit(options, &self.table, cause);
        let [Some(nulls), values @ ..] = answer else {
            return Err(unfit(&"the server did not return the row"));
        };
        // For a value that exceeds `max_allowed_packet`, the server returns NULL with only a warning.
        if nulls.iter().zip(values).any(|(is_null, value)| *is_null == b'0' && value.is_none()) {
            return Err(unfit(
                &"a value is longer than that server's max_allowed_packet, which must be raised",
            ));
        }
        pack::image(&self.table.columns, values, |_| false).map_err(|error| unfit(&error))
    }

    /// Builds the table map event and the rows event for one or more concatenated images.
    pub fn events(&self, kind: RowsKind, image: &[u8]) -> Vec<u8> {
        row_event(kind, &self.map, image, self.flavour).expect("the map was read when it was made")
    }
}

fn sql_type(column: &Column) -> SqlType<'_> {
    SqlType::read(column.column_type.as_deref().unwrap_or_default())
}

fn collation_of<'a>(shape: &'a Shape, column: &Column) -> Option<&'a str> {
    shape.collations[shape.table.column(&column.name)?].as_deref()
}

/// Converts UTF-8 text to the column's character set.
async fn in_charset(
    conn: &mut Conn,
    options: &TargetOptions,
    shape: &Shape,
    column: &Column,
    text: Vec<u8>,
) -> Result<Vec<u8>, StepFailure> {
    let charset = collation_of(shape, column).and_then(|collation| collation.split('_').next());
    let Some(charset) = charset.filter(|charset| !charset.starts_with("utf8")) else { return Ok(text) };
    let sql =
        format!("SELECT CAST(CONVERT(_utf8mb4 {} USING {charset}) AS BINARY)", sql::bytes_literal(&text));
    let stored = conn.query_first(sql).await.map_err(|error| options.failure(&error, "converting a text"))?;
    Ok(stored.unwrap_or_default())
}

fn unfit(options: &TargetOptions, table: &TableVersion, cause: &dyn Display) -> StepFailure {
    let (place, name) = (options.place(), &table.name);
    let reason = StopCode::RowUnreadable.because(format!(
        "a row of {name} at {place} cannot be converted: {cause}. Fix that, or copy such rows yourself"
    ));
    StepFailure::does_not_fit(reason.about([name]))
}
