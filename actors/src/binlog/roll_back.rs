//! Rolls this node's history back to the start of an epoch that another node has begun.
//!
//! This happens when a node that had captured less than this one continued on a new primary. Readers may
//! already be in the new epoch. Whatever this node has beyond the start of that epoch must therefore be
//! captured again at later SCNs, and with the versions that other sites already have.

use weft_core::capture::buffer::frame;
use weft_core::capture::buffer::restore::LostVersions;
use weft_core::capture::stamp::LedgerUndo;
use weft_core::common::gtid::GtidPosition;
use weft_core::common::scn::Scn;
use weft_core::common::transaction::Transaction;

use super::args::{CapturePosition, ReplicatorArgs};
use super::buffer_search::last_before;
use super::error::CaptureError;
use super::replace_history::{delete_history, replace_with_history_from};

/// Rolls the history back to the GTIDs `begun`. If the buffer does not reach back that far, it deletes the
/// history and returns false. It blocks on the disk.
pub(super) fn roll_back(args: &ReplicatorArgs, begun: &GtidPosition) -> Result<bool, CaptureError> {
    let Some(to) = end_of(args, begun)? else { return delete_history(args).map(|()| false) };
    let mut undo = LedgerUndo::default();
    // Reading starts at the beginning of the binlog file, to find the last heartbeat before that position.
    let file = Scn::of_transaction(to.epoch, to.log_index, 0);
    let mut reader = args.buffer.reader(args.buffer.oldest().map_or(file, |oldest| oldest.max(file)))?;
    while let Some(bytes) = reader.next()? {
        let transaction = frame::decode(&bytes)?;
        match transaction.header.scn.transaction() <= to {
            true => undo.stays(&transaction),
            false => undo.goes(&transaction),
        }
    }
    let ledger = undo.ledger_at(to, &args.ledger.read());
    replace_with_history_from(args, &ledger, &CapturePosition { scn: to, gtids: begun.clone() })
        .map(|()| true)
}

/// The SCN at which these GTIDs end in the buffer, or `None` if that is before the buffer's start.
fn end_of(args: &ReplicatorArgs, begun: &GtidPosition) -> Result<Option<Scn>, CaptureError> {
    let buffer = args.buffer.as_ref();
    if !args.reached.get().gtids.contains(begun) {
        return Ok(None);
    }
    let is_beyond = |one: &Transaction| one.header.gtid.as_ref().is_some_and(|gtid| !begun.has(gtid));
    let is_whole = |oldest: &Scn| LostVersions::between(None, *oldest, buffer.digest(*oldest)).is_none();
    Ok(last_before(buffer, is_beyond)?.or_else(|| buffer.oldest().filter(is_whole)))
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use weft_core::capture::ledger::LedgerView;
    use weft_core::common::key_hash::KeyHash;
    use weft_core::transport::link::follow::Follow;
    use weft_core::transport::link::message::{FromClient, FromServer, Hello, PROTOCOL, Purpose};

    use super::*;
    use crate::binlog::restore::{RestoreOutcome, restore_ledger};
    use crate::ports::Peers;
    use crate::testing::buffer::ModelBuffer;
    use crate::testing::captured::{Logged, capture};
    use crate::testing::site::{INSTANCE, SiteNode, SitePipes};
    use crate::testing::store::ModelStore;
    use crate::testing::transactions::scn;

    const HEARTBEAT: &[u8] = &[];

    /// Some rows get raised versions, and a heartbeat limits the timestamp that a session has set.
    fn log() -> Vec<Logged> {
        let transactions: [(&[u8], u64); 8] = [
            (HEARTBEAT, 499),
            (&[1], 520),
            (&[1, 2, 1], 500),
            (HEARTBEAT, 501),
            (&[3], 9_000),
            (&[2, 4], 502),
            (HEARTBEAT, 503),
            (&[3, 1], 503),
        ];
        let logged = |((keys, second), number): ((&[u8], u64), u64)| Logged {
            number,
            keys: keys.to_vec(),
            second,
            part_rows: 2,
            table: number as u8 / 4,
        };
        transactions.into_iter().zip(1..).map(logged).collect()
    }

    fn process((buffer, store): &(ModelBuffer, ModelStore)) -> Arc<ReplicatorArgs> {
        let args = SiteNode::start("a", Arc::new(buffer.clone()), store.clone()).args;
        assert!(matches!(restore_ledger(&args), Ok(RestoreOutcome::To(_))));
        args
    }

    fn up_to(number: u64) -> GtidPosition {
        format!("0-1-{number}").parse().expect("a position")
    }

    #[tokio::test(start_paused = true)]
    async fn what_is_read_again_gets_the_frames_that_it_had_also_behind_a_kill() {
        for (begun, is_killed) in (1..8).flat_map(|begun| [(begun, false), (begun, true)]) {
            let disk = Default::default();
            let first = process(&disk);
            capture(&first, &log());
            let (history, catalog) = (first.buffer.digest(scn(8)), first.buffer.catalog());
            assert!(roll_back(&first, &up_to(begun)).expect("memory takes it"));
            let second = if is_killed { process(&disk) } else { first };
            assert_eq!(second.reached.get(), CapturePosition { scn: scn(begun), gtids: up_to(begun) });
            assert!(second.buffer.reader(scn(begun)).is_ok(), "readers that had come as far go on");
            capture(&second, &log());
            assert_eq!(
                (second.buffer.digest(scn(8)), second.buffer.catalog()),
                (history, catalog),
                "{begun}"
            );
        }
    }

    /// Readers that lag further behind get these transactions from the archive.
    #[tokio::test(start_paused = true)]
    async fn what_lies_before_keeps_its_raised_stamps() {
        let node = process(&Default::default());
        capture(&node, &log());
        let stamps = || node.store.stamps_after(Scn::ZERO, usize::MAX).expect("memory has them");
        let (before, beyond): (Vec<_>, Vec<_>) = stamps().into_iter().partition(|(at, _)| *at <= scn(5));
        assert!(!before.is_empty() && !beyond.is_empty());
        assert!(roll_back(&node, &up_to(5)).expect("memory takes it"));
        assert_eq!(stamps(), before);
    }

    /// The follower would otherwise have some transactions twice, and frames that refer to another catalog.
    #[tokio::test(start_paused = true)]
    async fn a_follower_that_copied_what_was_undone_gets_nothing_on_top_of_it() {
        let (mut master, site) = (
            SiteNode::start("a", Arc::new(ModelBuffer::default()), ModelStore::default()),
            SitePipes::default(),
        );
        master.capture().await;
        capture(&master.args, &log()[..6]);
        master.listen(&site, []);
        let purpose = Purpose::Follow(Follow { source: INSTANCE.into(), held: None, credit_bytes: 1 });
        let hello = Hello { protocol: PROTOCOL, cluster: "shop".into(), node: "b".into(), purpose };
        let mut stream = site.connect("a".into(), hello).await.expect("it listens");
        while !matches!(stream.receive().await.expect("the copy begins"), FromServer::Catalog(_)) {}

        assert!(roll_back(&master.args, &up_to(3)).expect("memory takes it"));
        capture(&master.args, &log());
        stream.send(FromClient::Credit { bytes: 1 << 20 }).await.expect("it is open");
        while let Ok(message) = stream.receive().await {
            assert!(!matches!(message, FromServer::Frames(_)));
        }
    }

    /// Its rows would otherwise get versions above those that the ledger has from the dropped frames.
    #[tokio::test(start_paused = true)]
    async fn a_node_whose_buffer_begins_later_holds_nothing() {
        let disk = Default::default();
        let node = process(&disk);
        capture(&node, &log());
        disk.0.forget_up_to(scn(3));
        assert!(!roll_back(&node, &up_to(2)).expect("memory takes it"));
        assert_eq!((node.buffer.newest(), node.ledger.read().newest(&KeyHash(2))), (None, None));
    }
}
