//! Assigns an SCN to the rows that a table copy has read at the source. The direction uses that SCN to order
//! the rows among the replicated changes.

use std::time::Duration;

use weft_core::apply::copy::chunk::{Chunk, ChunkRows};
use weft_core::capture::binlog::resume::CapturedServer;
use weft_core::capture::ddl::lineage::provenance::Provenance;
use weft_core::common::catalog::CatalogItem;
use weft_core::common::scn::{LogPosition, Scn};

use super::args::ReplicatorArgs;

const CAPTURED_WITHIN: Duration = Duration::from_secs(3);

/// Makes a chunk of the rows. `position` is the server id and the end of its binlog after the rows were read.
/// Returns `None` if capture does not reach that position in time.
pub async fn seal(args: &ReplicatorArgs, mut rows: ChunkRows, position: (u32, LogPosition)) -> Option<Chunk> {
    let high = captured_up_to(args, position).await?;
    let catalog = args.buffer.catalog();
    Provenance::of(&catalog, &rows.table, high).attach(&mut rows.table);
    let format = catalog.iter().rev().find_map(|entry| match &entry.what {
        CatalogItem::Format(event) => Some(event.clone()),
        _ => None,
    })?;
    Some(Chunk { rows, format, high, read_at: args.clock.now() })
}

/// Like [`seal`], for rows of a snapshot that has exactly the changes up to `position`. That position becomes
/// the chunk's SCN.
pub async fn seal_snapshot(
    args: &ReplicatorArgs,
    rows: ChunkRows,
    position: (u32, LogPosition),
) -> Option<Chunk> {
    let (chunk, (server_id, at)) = (seal(args, rows, position).await?, position);
    let server =
        CapturedServer::newest_of(&args.buffer.catalog()).filter(|server| server.server_id == server_id)?;
    Some(Chunk { high: Scn::of_transaction(server.epoch, at.log_index, at.log_pos), ..chunk })
}

/// Returns an SCN that covers this server's binlog up to the position, or `None` if capture does not reach it
/// in time.
pub async fn captured_up_to(args: &ReplicatorArgs, (server_id, position): (u32, LogPosition)) -> Option<Scn> {
    args.ledger.passed(server_id, position, CAPTURED_WITHIN).await.then(|| args.tip())
}
