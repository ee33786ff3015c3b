//! Works out how to rewrite the rows of one version of a source's table, so that they match the present name
//! and primary key of the target's table.

use std::sync::Arc;

use super::convert::{convert, encode, hashes_alike, is_convertible, value_of};
use crate::apply::applier::names::{TargetAlters, TargetNames};
use crate::capture::binlog::event::EventHeader;
use crate::capture::binlog::image::ValueRanges;
use crate::capture::binlog::pack::{self, MapHead};
use crate::capture::binlog::table_map_names::with_names;
use crate::capture::binlog::value::Value;
use crate::capture::ddl::column_history::keep_former_key;
use crate::capture::ddl::lineage::Lineage;
use crate::capture::key::{KeyHasher, PRIMARY};
use crate::common::catalog::sql_type::SqlType;
use crate::common::catalog::{Column, TableVersion};
use crate::common::flavour::Flavour;
use crate::common::key_hash::KeyHash;
use crate::common::tables::TableName;
use crate::common::time::Micros;

/// A table of the target that was renamed or altered recently.
#[derive(Debug)]
pub struct TableRekey {
    pub(super) present: TableVersion,
    pub(super) lineage: Arc<Lineage>,
    /// These may include the present key.
    pub(super) former: Vec<FormerKey>,
    /// A change with a later version beats all versions under former keys by far, and does not look for them.
    pub(super) inherits_until: Micros,
    pub(super) may_keep_key: bool,
}

/// A name and a primary key that a table had.
#[derive(Debug, Clone)]
pub(super) struct FormerKey {
    pub table: TableName,
    /// With their present names.
    pub columns: Vec<Column>,
    /// Greater versions under this name belong to another table, which took the name later.
    pub floor: Option<Micros>,
}

#[derive(Debug)]
pub(super) struct VersionRekey {
    pub source: Arc<TableVersion>,
    /// As the target is to get it. It is the same `Arc` as `source` if the rows only inherit versions.
    pub table: Arc<TableVersion>,
    /// The indexes of the key columns whose values are converted.
    converted: Vec<usize>,
    /// Each with the indexes of its columns in the source's rows.
    former: Vec<(FormerKey, Vec<usize>)>,
    pub inherits_until: Micros,
}

impl TableRekey {
    /// The rewriting for rows that a server of this flavour logged. Returns `None` if they need none.
    pub(super) fn of_version(&self, source: &Arc<TableVersion>, flavour: Flavour) -> Option<VersionRekey> {
        let names = TargetNames {
            table: &self.present,
            lineage: &self.lineage,
            lingers_until: &|_| Micros::ZERO,
            alters: TargetAlters::Captured,
        };
        // The session reports columns that do not match, and is also the one that renames them.
        let renamed = names.rename(source, Micros::ZERO).ok().flatten();
        let named = renamed.as_ref().unwrap_or(source);
        let mut table = TableVersion { name: self.present.name.clone(), ..TableVersion::clone(source) };
        let mut converted = Vec::new();
        if let Some(key) = self.present_key(named, flavour) {
            table.primary_key = key.iter().map(|(at, _)| *at as u16).collect();
            for (at, to) in key.into_iter().filter(|(at, to)| !hashes_alike(&source.columns[*at], to)) {
                let Column { name, nullable, default, generated, .. } = source.columns[at].clone();
                table.columns[at] = Column { name, nullable, default, generated, ..to };
                converted.push(at);
            }
        } else if self.may_keep_key && !self.present.primary_key.is_empty() && self.has_key_columns_of(named)
        {
            keep_former_key(&mut table);
        }
        let former = self.former.iter().filter_map(|key| {
            let places = places_of(&key.columns, named)?;
            let is_alike = |(at, column): (&usize, &Column)| hashes_alike(&table.columns[*at], column);
            let is_present = key.table == table.name
                && places.iter().copied().eq(table.primary_key.iter().map(|at| usize::from(*at)))
                && places.iter().zip(&key.columns).all(is_alike);
            (!is_present).then(|| (key.clone(), places))
        });
        let former: Vec<(FormerKey, Vec<usize>)> = former.collect();
        let is_changed = table != **source;
        (is_changed || !former.is_empty()).then(|| VersionRekey {
            source: source.clone(),
            table: if is_changed { Arc::new(table) } else { source.clone() },
            converted,
            former,
            inherits_until: self.inherits_until,
        })
    }

    /// The columns of the present primary key, each with its index in the source's rows. None: there is no key, or its hash
    /// cannot be computed from these rows.
    fn present_key(&self, named: &TableVersion, flavour: Flavour) -> Option<Vec<(usize, Column)>> {
        let typed = |at: &u16| {
            let column = &self.present.columns[usize::from(*at)];
            let labels = SqlType::read(column.column_type.as_deref()?).labels();
            Some(Column { labels, ..pack::typed(column, flavour).ok()? })
        };
        let columns = self.present.primary_key.iter().map(typed).collect::<Option<Vec<Column>>>()?;
        let places = places_of(&columns, named).filter(|places| !places.is_empty())?;
        Some(places.into_iter().zip(columns).collect())
    }

    fn has_key_columns_of(&self, named: &TableVersion) -> bool {
        let is_there = |at: &u16| self.present.column(&named.columns[usize::from(*at)].name).is_some();
        !named.primary_key.is_empty() && named.primary_key.iter().all(is_there)
    }
}

/// Where the table has each of these key columns. None: it lacks one, or its values cannot be converted.
fn places_of(key: &[Column], table: &TableVersion) -> Option<Vec<usize>> {
    let place = |to: &Column| {
        let at = table.column(&to.name)?;
        let from = &table.columns[at];
        (hashes_alike(from, to) || is_convertible(from, to)).then_some(at)
    };
    key.iter().map(place).collect()
}

impl VersionRekey {
    pub fn rewrites(&self) -> bool {
        !Arc::ptr_eq(&self.source, &self.table)
    }

    pub fn converts(&self) -> bool {
        !self.converted.is_empty()
    }

    /// Whether rows that the source told apart may now be one row, or the reverse.
    pub fn has_other_key(&self) -> bool {
        self.converts() || self.table.primary_key != self.source.primary_key
    }

    /// The table map event for the rewritten rows, from the source's. Capture computes key hashes from it when a mark carries
    /// one of the rows.
    pub fn table_map(&self, event: &[u8], flavour: Flavour) -> Option<Vec<u8>> {
        if !self.has_other_key() {
            return with_names(event, &self.table.name, &[]).ok();
        }
        let EventHeader { server_id, timestamp, .. } = EventHeader::parse(event).ok()?;
        let labels = |column: &Column| -> Vec<Vec<u8>> {
            let encoded = |label: &String| {
                encode(column.collation, label).unwrap_or_else(|| label.clone().into_bytes())
            };
            column.labels.iter().map(encoded).collect()
        };
        let labels: Vec<Vec<Vec<u8>>> = self.table.columns.iter().map(labels).collect();
        let head = MapHead { flavour, server_id, timestamp, has_hidden_key: false };
        Some(pack::table_map_of_typed(&self.table, &labels, head))
    }

    /// The image, whose values are given, with converted key columns. None: a column cannot hold its value.
    pub fn converted_image(&self, image: &[u8], values: &[Value<'_>]) -> Option<Vec<u8>> {
        let columns = &self.source.columns;
        let mut out = image.get(..columns.len().div_ceil(8))?.to_vec();
        for (at, place) in ValueRanges::new(columns, image).enumerate() {
            match place.ok()? {
                None => {}
                Some(_) if self.converted.contains(&at) => {
                    // The first byte of that image says which columns are NULL.
                    out.extend_from_slice(&convert(&values[at], &columns[at], &self.table.columns[at])?[1..]);
                }
                Some(place) => out.extend_from_slice(&image[place]),
            }
        }
        Some(out)
    }

    /// The hashes that the source's row with these values had at the target, each with the floor of its name.
    pub fn former_hashes(&self, values: &[Value<'_>]) -> impl Iterator<Item = (KeyHash, Option<Micros>)> {
        self.former.iter().filter_map(move |(key, places)| {
            let mut hasher = KeyHasher::new(&key.table, PRIMARY);
            for (at, to) in places.iter().zip(&key.columns) {
                let (from, value) = (&self.source.columns[*at], &values[*at]);
                if hashes_alike(from, to) {
                    hasher.push(from, value);
                } else {
                    let image = convert(value, from, to)?;
                    hasher.push(to, &value_of(&image, to)?);
                }
            }
            Some((hasher.finish()?, key.floor))
        })
    }
}
