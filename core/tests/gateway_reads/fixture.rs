//! The application of the tests: the table `d.item`, and the membership table `d.member`.

use std::sync::Arc;

use serde_json::Value;
use weft_core::capture::binlog::image::{LONG, VARCHAR};
use weft_core::capture::binlog::pack;
use weft_core::common::catalog::{Column, TableVersion};
use weft_core::common::gtid::Gtid;
use weft_core::common::instance::InstanceId;
use weft_core::common::scn::Scn;
use weft_core::common::tables::TableName;
use weft_core::outputs::feed::position::FeedPosition;
use weft_core::outputs::gateway::app::{AppLimits, AppSpec, ExposedTable};
use weft_core::outputs::gateway::claims::Claims;
use weft_core::outputs::gateway::layout::TableLayout;
use weft_core::outputs::gateway::row::ShapeRow;
use weft_core::outputs::gateway::rule::AccessRule;

pub const MEMBERSHIP: &str = "list IN (SELECT list FROM d.member WHERE user = $sub)";
const GENERAL_CI: u16 = 45;

fn table(name: &str, columns: &[(&str, bool)], primary_key: Vec<u16>) -> TableVersion {
    let column = |(name, is_text): &(&str, bool)| Column {
        name: (*name).to_owned(),
        type_code: if *is_text { VARCHAR } else { LONG },
        meta: if *is_text { 80 } else { 0 },
        nullable: false,
        unsigned: false,
        collation: if *is_text { GENERAL_CI } else { 0 },
        column_type: Some(if *is_text { "varchar(20)" } else { "int" }.to_owned()),
        default: None,
        generated: false,
        labels: Vec::new(),
    };
    let (name, columns) = (TableName::new("d", name), columns.iter().map(column).collect());
    TableVersion {
        name,
        columns,
        primary_key,
        unique_keys: Vec::new(),
        foreign_keys: Vec::new(),
        exact: true,
    }
}

/// Its column `list` is hidden from clients.
pub fn item_table() -> TableVersion {
    table("item", &[("name", true), ("value", false), ("list", false)], vec![0])
}

pub fn member_table() -> TableVersion {
    table("member", &[("user", true), ("list", false)], vec![0, 1])
}

pub fn spec(rule: &str) -> AppSpec {
    let read = AccessRule::parse(rule).expect("the rule is valid");
    let (name, columns) = (TableName::new("d", "item"), vec!["name".to_owned(), "value".to_owned()]);
    let index = read.equality_columns();
    let item =
        ExposedTable { name, columns, read, write: None, write_columns: Vec::new(), index, document: None };
    AppSpec { name: "app".to_owned(), tables: vec![Arc::new(item)], limits: AppLimits::default() }
}

pub fn layout(spec: &AppSpec, table: &TableVersion) -> Arc<TableLayout> {
    Arc::new(TableLayout::new(spec, table, &[]).expect("the table fits"))
}

/// The texts are in the order of the layout's columns.
pub fn row(layout: &Arc<TableLayout>, texts: &[String]) -> ShapeRow {
    let values: Vec<_> = texts.iter().map(|text| Some(text.clone().into_bytes())).collect();
    let image = pack::image(&layout.version.columns, &values, |_| false).expect("the values fit");
    ShapeRow::new(layout, image.into()).expect("the image is whole")
}

pub fn claims(claims: Value) -> Claims {
    Claims::new(claims.as_object().expect("claims are an object").clone())
}

/// The position after the transaction with this index in the log.
pub fn position(index: usize, gtid: u64) -> FeedPosition {
    FeedPosition::new(InstanceId(1), Scn::of_transaction(1, 1, index as u64), Some(Gtid::mariadb(0, 1, gtid)))
}
