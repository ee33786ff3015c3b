//! What an application's reader asks of the database. Only the node that captures the instance can translate a binlog
//! position into an SCN, so the other nodes send these requests to it.

use std::sync::Arc;

use rkyv::rancor::Error as Rancor;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use super::condition::SqlCondition;
use super::layout::TableLayout;
use super::offset::PageCursor;
use super::row::ShapeRow;
use super::shape::Shape;
use crate::capture::binlog::image::image_len;
use crate::common::catalog::TableVersion;
use crate::common::scn::Scn;
use crate::common::tables::TableName;

/// The limits of one page of a snapshot. Its last row may exceed the bytes.
pub const PAGE_ROWS_MAX: usize = 2_000;
pub const PAGE_BYTES_MAX: usize = 4 << 20;

/// The first byte of a packed reply.
const REPLY_FORMAT: u8 = 1;

#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub enum SourceRequest {
    /// Asks for nothing but the fence.
    Fence,
    Describe(TableName),
    /// The rows must include every transaction that was in the binlog when the request was sent.
    Page(PageQuery),
}

/// Selects the next rows of a shape, in the order of the primary key.
#[derive(Debug, Clone, PartialEq, serde::Serialize, serde::Deserialize)]
pub struct PageQuery {
    pub table: TableName,
    pub columns: Vec<String>,
    /// The [digest](super::layout::definition) that the table must have when it is reduced to these columns.
    pub definition: u64,
    pub condition: SqlCondition,
    pub after: Option<PageCursor>,
}

impl PageQuery {
    pub fn new(shape: &Shape, after: Option<PageCursor>) -> PageQuery {
        let version = &shape.layout.version;
        let columns = version.columns.iter().map(|column| column.name.clone()).collect();
        PageQuery {
            table: version.name.clone(),
            columns,
            definition: shape.layout.definition,
            condition: shape.sql(),
            after,
        }
    }
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct SourceReply {
    /// No transaction after this SCN was committed when the content was read.
    pub fence: Scn,
    pub content: SourceContent,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub enum SourceContent {
    Nothing,
    Description(TableDescription),
    Page(PageRows),
    /// The table does not exist, or no longer has the definition that a page was asked for. The text is for operators.
    Missing(String),
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct TableDescription {
    pub version: TableVersion,
    /// The text columns that a constraint limits to JSON.
    pub json_columns: Vec<String>,
    /// The instance's secret for signing offsets.
    pub secret: Vec<u8>,
}

#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq)]
pub struct PageRows {
    /// The row images, one after the other.
    pub images: Vec<u8>,
    /// `None` if these are the last rows.
    pub next: Option<Vec<Vec<u8>>>,
}

impl PageRows {
    /// Returns `None` if the images do not have this layout.
    pub fn rows(&self, layout: &Arc<TableLayout>) -> Option<Vec<Arc<ShapeRow>>> {
        let (mut rows, mut rest) = (Vec::new(), &self.images[..]);
        while !rest.is_empty() {
            let (image, later) = rest.split_at(image_len(&layout.version.columns, rest).ok()?);
            rows.push(Arc::new(ShapeRow::new(layout, image.into()).ok()?));
            rest = later;
        }
        Some(rows)
    }
}

impl SourceReply {
    pub fn pack(&self) -> Vec<u8> {
        let archive = rkyv::to_bytes::<Rancor>(self).expect("plain data is always archived");
        [&[REPLY_FORMAT][..], &archive[..]].concat()
    }

    /// Returns `None` if the bytes are not a valid reply.
    pub fn unpack(packed: &[u8]) -> Option<SourceReply> {
        let mut archive = AlignedVec::<16>::new();
        archive.extend_from_slice(packed.strip_prefix(&[REPLY_FORMAT])?);
        rkyv::from_bytes::<SourceReply, Rancor>(&archive).ok().filter(|reply| match &reply.content {
            SourceContent::Description(description) => description.version.is_valid(),
            SourceContent::Nothing | SourceContent::Page(_) | SourceContent::Missing(_) => true,
        })
    }
}
