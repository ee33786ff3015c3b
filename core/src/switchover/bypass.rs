//! Recognizes a write that an application made at a fenced server, with an account that `read_only` does not restrict.

use std::collections::HashSet;

use super::record::WriteFence;
use crate::instance::InstanceId;
use crate::scn::LogPosition;
use crate::transaction::{Body, RowKind, TransactionHeader};

/// Whether this transaction of the instance `own` bypassed its fence.
pub fn bypasses(header: &TransactionHeader, own: InstanceId, fence: &WriteFence) -> bool {
    let Body::Rows(rows) = &header.body else { return false };
    let end = LogPosition { log_index: header.scn.log_index, log_pos: header.scn.log_pos };
    if header.server_id != fence.server.server_id || end <= fence.position() {
        return false;
    }
    let of_weft: HashSet<_> = rows.silent.iter().map(|silent| silent.key).collect();
    let mut local = rows.rows.iter().filter(|row| row.version.origin == own && row.kind != RowKind::Evict);
    local.any(|row| !of_weft.contains(&row.key))
}
