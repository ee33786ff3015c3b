//! Gives rows that were read for a copy their place in the captured history.

use std::time::Duration;

use weft_core::binlog::resume::CapturedServer;
use weft_core::catalog::CatalogItem;
use weft_core::copy::chunk::{Chunk, ChunkRows};
use weft_core::ddl::lineage::provenance::Provenance;
use weft_core::scn::{LogPosition, Scn};

use super::args::ReplicatorArgs;

const CAPTURED_WITHIN: Duration = Duration::from_secs(3);

/// `position` is where the binlog of that server ended behind the read. None: capture does not get there.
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

/// The same for rows of a snapshot that has exactly the changes up to `position`, which becomes the chunk's SCN.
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

/// An SCN that holds all up to that place in the binlog of that server. None: capture does not get there.
pub async fn captured_up_to(args: &ReplicatorArgs, (server_id, position): (u32, LogPosition)) -> Option<Scn> {
    args.ledger.passed(server_id, position, CAPTURED_WITHIN).await.then(|| args.tip())
}
