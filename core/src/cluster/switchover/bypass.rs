//! Recognizes a write that an application made at a fenced server, with an account that `read_only` does not restrict.

use super::record::WriteFence;
use crate::cluster::home::written_by_applications;
use crate::common::instance::InstanceId;
use crate::common::scn::LogPosition;
use crate::common::transaction::{Body, TransactionHeader};

/// Whether this transaction of the instance `own` bypassed its fence.
pub fn bypasses(header: &TransactionHeader, own: InstanceId, fence: &WriteFence) -> bool {
    let Body::Rows(rows) = &header.body else { return false };
    let end = LogPosition { log_index: header.scn.log_index, log_pos: header.scn.log_pos };
    let is_after_fence = header.server_id == fence.server.server_id && end > fence.position();
    is_after_fence && !written_by_applications(rows, own).is_empty()
}
