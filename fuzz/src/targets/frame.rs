//! Fuzzes the frame format in which the event buffer and the peer link carry transactions, and the filtering
//! of frames.

use arbitrary::Unstructured;
use bytes::Bytes;
use weft_core::capture::buffer::frame::{decode, encode, peek, verify};
use weft_core::capture::buffer::row_filter::RowFilter;
use weft_core::capture::buffer::select::{Selection, select};
use weft_core::common::scn::Scn;
use weft_core::common::transaction::Transaction;
use weft_core::transport::link::outgoing::OutgoingPull;

use crate::{make, pack};

pub fn run(data: &[u8]) {
    let _ = (peek(data), verify(data));
    let mut u = Unstructured::new(data);
    let (Ok(mode), Ok(filter)) = (u.arbitrary::<u8>(), make::filter(&mut u)) else { return };
    let frame = if mode.is_multiple_of(2) {
        match make::transaction(&mut u) {
            Ok(transaction) => encode(&transaction).expect("a sound transaction"),
            Err(_) => return,
        }
    } else {
        pack::with_valid_framing(u.take_rest().to_vec())
    };
    let frame = Bytes::from(frame);
    if let Ok(transaction) = decode(&frame) {
        round_trips(&transaction);
        selected(&transaction, &filter);
        let mut outgoing = OutgoingPull::new(filter, Scn::ZERO);
        if let Some(sent) = outgoing.pass(&frame).expect("a sound frame").frame {
            decode(&sent).expect("what goes out can be read");
        }
    }
}

fn round_trips(transaction: &Transaction) {
    let frame = Bytes::from(encode(transaction).expect("what was read can be written"));
    assert_eq!(decode(&frame).as_ref(), Ok(transaction));
}

fn selected(transaction: &Transaction, filter: &RowFilter) {
    let Selection::Some(cut) = select(transaction, filter) else { return };
    assert!(cut.raw.len() <= transaction.raw.len(), "a part is longer than the whole");
    round_trips(&cut);
    assert!(!matches!(select(&cut, filter), Selection::Some(_)), "what was wanted is wanted still");
}
