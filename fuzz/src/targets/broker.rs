//! The messages that nodes send each other through a message broker. The input is read as a message, and also as the body
//! of a message with a valid checksum.

use weft_core::transport::link::broker::message::{
    BROKER_MESSAGE_BYTES_MAX, BrokerMessage, DATAGRAMS_MAX, seal,
};

pub fn run(data: &[u8]) {
    let mut sealed = [&[0; 9][..], data].concat();
    seal(&mut sealed);
    for bytes in [data, &sealed[..]] {
        if let Ok((message, _)) = BrokerMessage::decode(bytes) {
            assert!(
                bytes.len() <= BROKER_MESSAGE_BYTES_MAX
                    && (1..=DATAGRAMS_MAX).contains(&message.datagrams.len())
            );
            assert_eq!(message.encode(), bytes, "a message has only one encoding");
        }
    }
}
