//! The columns that the gateway keeps of each table. They are found by name in every version of the table, so a table
//! whose rule has lost a column is not served at all.

use xxhash_rust::xxh3::xxh3_64;

use super::app::AppSpec;
use super::rule::{AccessRule, add_name, check, equality_columns, named_columns};
use super::value::WireType;
use crate::capture::binlog::image::real_type;
use crate::common::catalog::{Column, TableVersion};
use crate::common::tables::{NameCase, TableName};
use crate::transport::filter::transform::parse::Subquery;

/// The tables that an application reads: first the exposed ones, and then the other membership tables of their
/// rules. A table's index in this list is its number.
pub fn read_tables(spec: &AppSpec) -> Vec<TableName> {
    let mut names: Vec<TableName> = spec.tables.iter().map(|table| table.name.clone()).collect();
    for subquery in subqueries(spec) {
        if !names.contains(&subquery.table) {
            names.push(subquery.table.clone());
        }
    }
    names
}

/// The number of a table whose name comes from a server, which may have put it in lower case.
pub fn table_number(tables: &[TableName], name: &TableName) -> Option<usize> {
    let exact = tables.iter().position(|own| own == name);
    exact.or_else(|| tables.iter().position(|own| NameCase::Ignored.name(own.clone()) == *name))
}

fn subqueries(spec: &AppSpec) -> impl Iterator<Item = &Subquery> {
    spec.tables.iter().flat_map(|table| table.rules()).flat_map(AccessRule::memberships)
}

/// One version of a table, reduced to the columns that an application needs.
#[derive(Debug, Clone, PartialEq)]
pub struct TableLayout {
    /// See [`read_tables`].
    pub number: usize,
    /// The exposed columns come first, in their configured order and spelling. Hidden columns of rules follow.
    pub version: TableVersion,
    /// The number of exposed columns.
    pub exposed: usize,
    /// One for each column.
    pub types: Vec<WireType>,
    /// The columns under which changes are filed: the configured ones in their order, and then the key.
    pub(super) indexed: Vec<usize>,
    /// For each column, its index in the whole table.
    pub(super) sources: Vec<usize>,
    /// A digest of how rows are compared and identified. The binlog and the server give the same one, unless DDL was
    /// not logged.
    pub(super) signature: u64,
    /// See [`definition`].
    pub(super) definition: u64,
}

impl TableLayout {
    /// `json_columns` are the text columns that a constraint limits to JSON.
    ///
    /// # Errors
    /// Says why the application cannot read this table. The text is for operators, and may name hidden columns.
    pub fn new(spec: &AppSpec, whole: &TableVersion, json_columns: &[String]) -> Result<TableLayout, String> {
        let tables = read_tables(spec);
        let number = table_number(&tables, &whole.name).ok_or("the application does not read the table")?;
        let exposed = spec.tables.get(number);
        let own_subqueries: Vec<&Subquery> =
            subqueries(spec).filter(|one| one.table == tables[number]).collect();
        let mut names = exposed.map(|table| table.columns.clone()).unwrap_or_default();
        let mut index = exposed.map(|table| table.index.clone()).unwrap_or_default();
        let exposed_count = names.len();
        let rules = exposed.into_iter().flat_map(|table| table.rules());
        let mut hidden: Vec<String> = rules.flat_map(AccessRule::columns).collect();
        for subquery in &own_subqueries {
            hidden.extend(named_columns(&subquery.condition).into_iter().chain([subquery.column.clone()]));
            index.extend(equality_columns(&subquery.condition));
        }
        hidden.iter().chain(&index).for_each(|name| add_name(&mut names, name));
        let (mut version, sources) = narrow(whole, &names)?;
        version.name = tables[number].clone();
        let key: Vec<usize> = version.primary_key.iter().map(|at| usize::from(*at)).collect();
        if let Some(table) = exposed {
            if let Some(at) = key.iter().find(|at| **at >= exposed_count) {
                return Err(format!(
                    "columns must include the primary key column {}",
                    version.columns[*at].name
                ));
            }
            for (rule, name) in table.rules().zip(["read", "write"]) {
                rule.check(&version).map_err(|error| format!("the {name} rule does not fit: {error}"))?;
            }
        }
        for subquery in own_subqueries {
            check(&subquery.condition, &version)
                .map_err(|error| format!("a subquery does not fit: {error}"))?;
        }
        let mut indexed = Vec::new();
        for at in index.iter().filter_map(|name| version.column(name)).chain(key.iter().copied()) {
            if !indexed.contains(&at) {
                indexed.push(at);
            }
        }
        let is_json = |at: usize| json_columns.iter().any(|name| version.column(name) == Some(at));
        let wire = |(at, column): (usize, &Column)| {
            if is_json(at) { WireType::Json } else { WireType::of(column, key.contains(&at)) }
        };
        let types = version.columns.iter().enumerate().map(wire).collect();
        let (signature, definition) = (signature(&version), definition(&version));
        Ok(TableLayout {
            number,
            version,
            exposed: exposed_count,
            types,
            indexed,
            sources,
            signature,
            definition,
        })
    }

    /// The indexes of the primary key's columns, in key order.
    pub fn key(&self) -> impl Iterator<Item = usize> + Clone {
        self.version.primary_key.iter().map(|at| usize::from(*at))
    }

    /// The index of the column with this name, if clients may see it.
    pub fn exposed_column(&self, name: &str) -> Option<usize> {
        self.version.column(name).filter(|at| *at < self.exposed)
    }
}

/// Reduces a table to the named columns, followed by the rest of its primary key. Also returns the index that each
/// column has in the whole table.
///
/// # Errors
/// A column or the primary key is missing.
pub fn narrow(whole: &TableVersion, names: &[String]) -> Result<(TableVersion, Vec<usize>), String> {
    if whole.is_keyless() {
        return Err("the table has no primary key".to_owned());
    }
    let find = |name: &String| whole.column(name).ok_or_else(|| format!("the table has no column {name}"));
    let mut sources = names.iter().map(find).collect::<Result<Vec<_>, _>>()?;
    let mut primary_key = Vec::new();
    for source in whole.primary_key.iter().map(|at| usize::from(*at)) {
        let known = sources.iter().position(|known| *known == source);
        primary_key.push(known.unwrap_or(sources.len()) as u16);
        sources.extend(known.is_none().then_some(source));
    }
    let mut columns: Vec<Column> = sources.iter().map(|at| whole.columns[*at].clone()).collect();
    columns.iter_mut().zip(names).for_each(|(column, name)| column.name.clone_from(name));
    let (name, exact) = (whole.name.clone(), whole.exact);
    let version =
        TableVersion { name, columns, primary_key, unique_keys: Vec::new(), foreign_keys: Vec::new(), exact };
    Ok((version, sources))
}

/// A digest of everything that decides how the values of a [narrowed](narrow) table are stored.
pub fn definition(version: &TableVersion) -> u64 {
    let mut text = format!("{}{:?}", version.name.quoted(), version.primary_key);
    for Column { name, type_code, meta, unsigned, collation, column_type, labels, .. } in &version.columns {
        text += &format!("{:?}", (name, type_code, meta, unsigned, collation, column_type, labels));
    }
    xxh3_64(text.as_bytes())
}

fn signature(version: &TableVersion) -> u64 {
    let kind = |column: &Column| (real_type(column.type_code, column.meta), column.text_collation());
    let kinds: Vec<_> = version.columns.iter().map(kind).collect();
    xxh3_64(format!("{kinds:?}{:?}", version.primary_key).as_bytes())
}
