//! Tests of the JSON tree's logic: keys and hashes, messages, edits of rows, and a model of listeners.

mod edits;
mod messages;
mod values;
mod views;

use std::sync::Arc;

use serde_json::Value;
use weft_core::capture::binlog::{image, pack};
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::tables::TableName;
use weft_core::outputs::gateway::app::{AppLimits, AppSpec, ExposedTable};
use weft_core::outputs::gateway::layout::TableLayout;
use weft_core::outputs::gateway::row::ShapeRow;
use weft_core::outputs::gateway::rule::AccessRule;
use weft_core::outputs::gateway::tree::new_value::NewValue;
use weft_core::outputs::gateway::tree::path::TreePath;
use weft_core::outputs::gateway::tree::table::TreeTable;
use weft_core::outputs::gateway::tree::value::TreeValue;

/// The name, type code, metadata and collation of each column of `shop.todo`.
const COLUMNS: [(&str, u8, u16, u16); 4] = [
    ("id", image::LONG, 0, 0),
    ("likes", image::LONGLONG, 0, 0),
    ("title", image::VARCHAR, 800, 45),
    ("extra", image::VARCHAR, 800, 45),
];

/// Returns the table `shop.todo`, whose column `extra` is JSON.
fn table(document: Option<&str>) -> TreeTable {
    let column = |(name, type_code, meta, collation): (&str, u8, u16, u16)| Column {
        name: name.to_owned(),
        type_code,
        meta,
        nullable: name != "id",
        unsigned: false,
        collation,
        column_type: None,
        default: None,
        generated: false,
        labels: Vec::new(),
    };
    let version = TableVersion {
        name: TableName::new("shop", "todo"),
        columns: COLUMNS.map(column).into(),
        primary_key: vec![0],
        unique_keys: Vec::new(),
        foreign_keys: Vec::new(),
        exact: true,
    };
    let names = Vec::from(COLUMNS.map(|column| column.0.to_owned()));
    let spec = Arc::new(ExposedTable {
        name: version.name.clone(),
        columns: names.clone(),
        read: AccessRule::parse("public").expect("it is a rule"),
        write: None,
        write_columns: names,
        index: Vec::new(),
        document: document.map(str::to_owned),
    });
    let app = AppSpec { name: "shop".to_owned(), tables: vec![spec.clone()], limits: AppLimits::default() };
    let layout = TableLayout::new(&app, &version, &["extra".to_owned()]).expect("the table fits");
    TreeTable { spec, layout: Arc::new(layout) }
}

fn row(table: &TreeTable, texts: [Option<String>; 4]) -> Arc<ShapeRow> {
    let values = texts.map(|text| text.map(String::into_bytes));
    let image = pack::image(&table.layout.version.columns, &values, |_| false).expect("the texts fit");
    Arc::new(ShapeRow::new(&table.layout, image.into()).expect("the image is whole"))
}

fn path(text: &str) -> TreePath {
    TreePath::parse(text).expect("it is a path")
}

/// Reads JSON as a client means it, so its keys are already escaped.
fn value(json: Value) -> TreeValue {
    let written = NewValue::parse(json, &TreePath::default(), 0);
    written.and_then(|written| written.resolve(&TreeValue::Absent)).expect("it is a value of the tree")
}
