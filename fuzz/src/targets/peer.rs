//! Fuzzes the protocol between nodes: the preamble, token authentication, fragmented and compressed messages,
//! and their handling by a pulling direction.

use std::sync::Arc;

use arbitrary::Unstructured;
use bytes::Bytes;
use weft_core::capture::binlog::format::Format;
use weft_core::capture::binlog::key_image::KeyImage;
use weft_core::capture::binlog::rows::RowsKind;
use weft_core::capture::binlog::write::ReplayBuilder;
use weft_core::capture::buffer::frame::split_first;
use weft_core::common::flavour::Flavour;
use weft_core::common::transaction::RowKind;
use weft_core::transport::delivery::Delivery;
use weft_core::transport::link::codec::{
    CodecError, Decoder, Encoder, PREAMBLE_BYTES, encode, preamble, read_preamble,
};
use weft_core::transport::link::compression::{LinkCompressor, LinkDecompressor};
use weft_core::transport::link::handshake::{LocalIdentity, accept};
use weft_core::transport::link::incoming::{IncomingError, IncomingPull};
use weft_core::transport::link::message::{FromClient, FromServer, Hello, MESSAGE_BYTES_MAX};
use weft_core::transport::link::proof::{ANSWER_BYTES, Caller, Challenge, ClusterToken, INTRODUCTION_BYTES};

use super::rows;
use crate::pack;

/// Reads all messages of a type that a stream of pieces holds; twice, whole and in pieces.
macro_rules! messages {
    ($kind:ty, $data:expr, $piece:expr) => {{
        let read = |piece: usize| {
            let mut decoder = Decoder::new(MESSAGE_BYTES_MAX);
            let mut messages: Vec<$kind> = Vec::new();
            let mut end: Result<(), CodecError> = Ok(());
            'stream: for mut part in $data.chunks(piece.max(1)) {
                loop {
                    match decoder.feed::<$kind>(&mut part) {
                        Ok(Some(message)) => messages.push(message),
                        Ok(None) => break,
                        Err(error) => {
                            end = Err(error);
                            break 'stream;
                        }
                    }
                }
            }
            (messages, end)
        };
        let whole = read($data.len());
        assert_eq!(whole, read($piece), "pieces hold other messages than the whole");
        for message in &whole.0 {
            let bytes = encode(message).expect("what was read can be sent");
            let again = Decoder::new(MESSAGE_BYTES_MAX).feed::<$kind>(&mut &bytes[..]);
            assert_eq!(again.as_ref(), Ok(&Some(message.clone())));
        }
        whole.0
    }};
}

pub fn run(data: &[u8]) {
    if let Some(first) = data.first_chunk::<PREAMBLE_BYTES>()
        && let Ok(protocol) = read_preamble(*first)
    {
        assert_eq!(preamble(protocol)[..6], first[..6]);
    }
    let Some((&piece, data)) = data.split_first() else { return };
    let piece = usize::from(piece);
    for hello in messages!(Hello, data, piece) {
        let _ = accept(&hello, &LocalIdentity::new("shop", "sh-1"));
    }
    messages!(FromClient, data, piece);
    let heard = messages!(FromServer, data, piece);
    packed_again(&heard);
    pull(heard);
    packed(data, piece);
    proof(data);
    let mut u = Unstructured::new(data);
    if let Ok(transaction) = crate::make::transaction(&mut u) {
        let frame = weft_core::capture::buffer::frame::encode(&transaction).expect("a sound transaction");
        let bytes = encode(&FromServer::Frames(frame)).expect("short enough");
        messages!(FromServer, bytes, piece);
    }
}

/// Bytes that claim to be compressed. A few of them may stand for very many: nothing is gathered.
fn packed(data: &[u8], piece: usize) {
    const MESSAGE_BYTES: u32 = 64 << 10;
    let read = |piece: usize| {
        let (mut unpacker, mut decoder) = (LinkDecompressor::new(), Decoder::new(MESSAGE_BYTES));
        let (mut count, mut last) = (0, None);
        for mut part in data.chunks(piece.max(1)) {
            while let Some(message) = unpacker.feed::<FromServer>(&mut decoder, &mut part)? {
                (count, last) = (count + 1, Some(message));
            }
        }
        Ok::<_, CodecError>((count, last))
    };
    if let (Ok(whole), Ok(pieces)) = (read(data.len()), read(piece)) {
        assert_eq!(whole, pieces, "pieces hold other messages than the whole");
    }
}

/// What is sent compressed comes back.
fn packed_again(messages: &[FromServer]) {
    let (mut encoder, mut plain, mut packed) = (Encoder::default(), Vec::new(), Vec::new());
    for message in messages {
        encoder.encode_into(message, &mut plain).expect("what was read can be sent");
    }
    LinkCompressor::new().pack(&plain, &mut packed);
    let (mut unpacker, mut decoder, mut packed) =
        (LinkDecompressor::new(), Decoder::new(MESSAGE_BYTES_MAX), &packed[..]);
    for message in messages {
        assert_eq!(unpacker.feed(&mut decoder, &mut packed).as_ref(), Ok(&Some(message.clone())));
    }
}

/// Nobody proves a token by chance, and every name comes back from its proof.
fn proof(data: &[u8]) {
    let token = ClusterToken::read(b"a token of the fuzzer").expect("long enough");
    let challenge = Challenge::new(&token, [1; 32], [2; 32], &[]);
    if let Some(introduction) = data.first_chunk::<INTRODUCTION_BYTES>() {
        assert!(challenge.meet(introduction).is_err());
    }
    let name = String::from_utf8_lossy(&data[..data.len().min(20)]).into_owned();
    let caller = Caller { cluster: name.clone(), node: "bj-1".to_owned() };
    assert_eq!(challenge.meet(&challenge.introduce(&caller)).as_ref(), Ok(&caller));
    assert_eq!(challenge.check_answer(&caller, &challenge.answer(&caller, &name)), Ok(name));
    if let Some(answer) = data.first_chunk::<ANSWER_BYTES>() {
        assert!(challenge.check_answer(&caller, answer).is_err());
    }
}

/// What a channel does with the messages of its source.
fn pull(messages: Vec<FromServer>) {
    let mut incoming = IncomingPull::new(None);
    for message in messages {
        let before = incoming.position();
        let done: Result<(), IncomingError> = match message {
            FromServer::Begins { after, .. } => incoming.begins(after),
            FromServer::Catalog(entries) => incoming.catalog(entries),
            FromServer::Frames(frame) => {
                let mut frames = Bytes::from(frame.clone());
                while let Ok(Some(_)) = split_first(&mut frames) {}
                let frame = Bytes::from(pack::with_valid_framing(frame));
                incoming.frame(frame).map(|delivery| delivered(&delivery))
            }
            FromServer::Progress { scn, .. } => incoming.progress(scn),
            FromServer::Welcome { .. }
            | FromServer::Refused { .. }
            | FromServer::Floor { .. }
            | FromServer::ToFollower(_)
            | FromServer::Status(_)
            | FromServer::Answer(_)
            | FromServer::OutOfCredit => Ok(()),
        };
        assert!(incoming.position() >= before, "a pull goes back");
        if done.is_err() {
            incoming.disconnected();
        }
    }
}

/// Uses the rows as the applier would.
fn delivered(delivery: &Delivery) {
    let transaction = &delivery.transaction;
    let Some(stamps) = transaction.rows() else { return };
    let _ = Format::parse(&delivery.format);
    let mut replay = ReplayBuilder::new(1 << 20, Flavour::MySql);
    for row in &stamps.rows {
        let table: &Arc<_> = &delivery.tables[usize::from(row.table)];
        // Rows are found by their primary key.
        assert!(table.primary_key.iter().all(|&at| usize::from(at) < table.columns.len()));
        let (before, after) = (transaction.bytes(row.before), transaction.bytes(row.after));
        rows::image(table, before);
        rows::image(table, after);
        let key = KeyImage::of(table, false);
        let table_map = transaction.bytes(stamps.tables[usize::from(row.table)].table_map);
        let _ = match row.kind {
            RowKind::Insert => replay.rows(RowsKind::Write, table_map, None, [after]),
            RowKind::Update => replay.rows(RowsKind::Update, table_map, key.as_ref(), [before, after]),
            RowKind::Delete | RowKind::Evict => {
                replay.rows(RowsKind::Delete, table_map, key.as_ref(), [before])
            }
        };
    }
    replay.statements();
}
