//! Converts the table map and the row images of a shard's table to the definition of the merged table.

use super::column::ColumnSpec;
use super::initial::{AddedValue, zero};
use super::server::ServerTraits;
use super::table::TableSpec;
use crate::apply::applier::printed;
use crate::capture::binlog::image::{self, ValueRanges};
use crate::capture::binlog::pack::{self, MapHead};
use crate::capture::binlog::table_map_names::with_names;
use crate::capture::binlog::value::Value;
use crate::common::byte_cursor::Malformed;
use crate::common::catalog::sql_type::SqlType;
use crate::common::catalog::{Column, TableVersion};
use crate::common::charset::BINARY;
use crate::common::tables::TableName;

/// How the rows of one version of a shard's table are written to the log.
#[derive(Debug, Clone, PartialEq)]
pub struct TableWriter {
    /// The name of the merged table.
    pub name: TableName,
    /// The canonical table map event of the merged table. The caller sets its header and its table id.
    pub table_map: Vec<u8>,
    pub column_count: usize,
    /// `None` if the images are written as they are.
    pub conversion: Option<RowConversion>,
}

/// Converts full row images.
#[derive(Debug, Clone, PartialEq)]
pub struct RowConversion {
    source: Vec<Column>,
    /// One for each column of the merged table.
    cells: Vec<MergedCell>,
}

#[derive(Debug, Clone, PartialEq)]
enum MergedCell {
    /// The bytes of the source column with this index.
    Copied(usize),
    /// The value of that column, in a wider type.
    Widened(usize, Column),
    /// The shard lacks the column. `None` is NULL.
    Filled(Option<Vec<u8>>),
}

impl TableWriter {
    /// `version` begins with the columns of `shard`. Any others are hidden ones that the server keeps for an index.
    ///
    /// # Errors
    /// The rows cannot be converted, for the reason given.
    pub(super) fn new(
        (name, merged): (&TableName, &TableSpec),
        shard: &TableSpec,
        (version, table_map): (&TableVersion, &[u8]),
        server: &ServerTraits,
    ) -> Result<TableWriter, String> {
        let is_same = |(a, b): (&ColumnSpec, &ColumnSpec)| a.id == b.id && a.encodes_like(b);
        let hidden = &version.columns[shard.columns.len()..];
        if merged.columns.len() == shard.columns.len()
            && merged.columns.iter().zip(&shard.columns).all(is_same)
        {
            let names = merged
                .columns
                .iter()
                .map(|one| one.name.as_str())
                .chain(hidden.iter().map(|one| one.name.as_str()));
            let table_map =
                with_names(table_map, name, &Vec::from_iter(names)).map_err(|error| error.to_string())?;
            return Ok(TableWriter {
                name: name.clone(),
                table_map,
                column_count: version.columns.len(),
                conversion: None,
            });
        } else if let Some(column) = hidden.first() {
            return Err(format!("its rows have the hidden column {}, and cannot be converted", column.name));
        }
        let (mut columns, mut cells) = (Vec::new(), Vec::new());
        for spec in &merged.columns {
            let from = shard.columns.iter().position(|column| column.id == spec.id);
            let (column, cell) = match from {
                Some(at) if shard.columns[at].encodes_like(spec) => {
                    let (name, column_type) = (spec.name.clone(), Some(spec.column_type.clone()));
                    let column =
                        Column { name, column_type, nullable: spec.nullable, ..version.columns[at].clone() };
                    (column, MergedCell::Copied(at))
                }
                Some(at) => {
                    let column = binlog_column(spec, server)?;
                    (column.clone(), MergedCell::Widened(at, column))
                }
                None => {
                    let column = binlog_column(spec, server)?;
                    let filling = filling(spec, &column)?;
                    (column, MergedCell::Filled(filling))
                }
            };
            columns.push(column);
            cells.push(cell);
        }
        let table_map = merged_table_map((name, merged), columns, server);
        let conversion = Some(RowConversion { source: version.columns.clone(), cells });
        Ok(TableWriter { name: name.clone(), table_map, column_count: merged.columns.len(), conversion })
    }
}

fn merged_table_map(
    (name, merged): (&TableName, &TableSpec),
    columns: Vec<Column>,
    server: &ServerTraits,
) -> Vec<u8> {
    let key = merged.primary_key().into_iter().flatten();
    let place =
        |part: &(Option<_>, String)| merged.columns.iter().position(|column| Some(column.id) == part.0);
    let bytes = |column: &Column| Vec::from_iter(column.labels.iter().map(|label| label.as_bytes().to_vec()));
    let labels: Vec<Vec<Vec<u8>>> = columns.iter().map(bytes).collect();
    let table = TableVersion {
        name: name.clone(),
        columns,
        primary_key: key.filter_map(place).map(|at| at as u16).collect(),
        unique_keys: Vec::new(),
        foreign_keys: Vec::new(),
        exact: true,
    };
    let head = MapHead { flavour: server.flavour, server_id: 0, timestamp: 0, has_hidden_key: false };
    pack::table_map_of_typed(&table, &labels, head)
}

/// The column as a server would describe it in a table map event.
pub(super) fn binlog_column(spec: &ColumnSpec, server: &ServerTraits) -> Result<Column, String> {
    let kind = SqlType::read(&spec.column_type);
    let collation = match &spec.collation {
        Some(name) => {
            *server.collation_ids.get(name).ok_or_else(|| format!("the collation {name} is not known"))?
        }
        None if kind.name.ends_with("binary") || kind.name.ends_with("blob") => BINARY,
        None => 0,
    };
    let column = Column {
        name: spec.name.clone(),
        type_code: 0,
        meta: 0,
        nullable: spec.nullable,
        unsigned: kind.unsigned,
        collation,
        column_type: Some(spec.column_type.clone()),
        default: None,
        generated: spec.generated.is_some(),
        labels: kind.labels(),
    };
    pack::typed(&column, server.flavour).map_err(|error| error.to_string())
}

/// The bytes of a column in the rows of a shard that lacks it.
fn filling(spec: &ColumnSpec, column: &Column) -> Result<Option<Vec<u8>>, String> {
    let text = match &spec.added {
        AddedValue::Constant(text) => Some(text.as_str()),
        AddedValue::Null | AddedValue::Unknown if spec.nullable => return Ok(None),
        AddedValue::Null | AddedValue::Unknown => zero(SqlType::read(&spec.column_type)),
    };
    let packed = text.and_then(|text| packed(column, text.as_bytes().to_vec()));
    packed
        .map(Some)
        .ok_or_else(|| format!("it lacks the column {}, which has no value to put in its place", spec.name))
}

fn packed(column: &Column, text: Vec<u8>) -> Option<Vec<u8>> {
    let mut image = pack::image(std::slice::from_ref(column), &[Some(text)], |_| false).ok()?;
    // The first byte is the bitmap of NULL values.
    image.remove(0);
    Some(image)
}

fn widened(from: &Column, to: &Column, bytes: &[u8]) -> Result<Vec<u8>, Malformed> {
    let text = match image::value(from, bytes)? {
        Value::Bytes(bytes) => Some(bytes.to_vec()),
        Value::Enum(number) => Some(number.to_string().into_bytes()),
        Value::Set(bits) => Some(bits.to_string().into_bytes()),
        Value::Float(number) => Some(f64::from(number).to_string().into_bytes()),
        other => printed::text(&other, from).map(String::into_bytes),
    };
    let unfit = Malformed::Invalid { what: "the type of a widened column", found: to.type_code.into() };
    text.and_then(|text| packed(to, text)).ok_or(unfit)
}

impl RowConversion {
    /// Appends the converted image to `out`.
    ///
    /// # Errors
    /// The image is not one of the shard's table. `out` may then contain a part of the result.
    pub fn convert(&self, image: &[u8], out: &mut Vec<u8>) -> Result<(), Malformed> {
        let places =
            ValueRanges::new(&self.source, image).collect::<Result<smallvec::SmallVec<[_; 32]>, _>>()?;
        let value = |at: usize| places[at].clone().map(|place| &image[place]);
        let nulls = out.len();
        out.resize(nulls + self.cells.len().div_ceil(8), 0);
        for (number, cell) in self.cells.iter().enumerate() {
            let recoded;
            let bytes = match cell {
                MergedCell::Copied(at) => value(*at),
                MergedCell::Filled(bytes) => bytes.as_deref(),
                MergedCell::Widened(at, to) => {
                    recoded = value(*at).map(|bytes| widened(&self.source[*at], to, bytes)).transpose()?;
                    recoded.as_deref()
                }
            };
            match bytes {
                Some(bytes) => out.extend_from_slice(bytes),
                None => out[nulls + number / 8] |= 1 << (number % 8),
            }
        }
        Ok(())
    }
}
