//! Fuzzes the decoder of MySQL's binary JSON, whose output must be valid JSON.

use weft_core::capture::binlog::json;

pub fn run(data: &[u8]) {
    if let Ok(text) = json::text(data) {
        let read: Result<serde_json::Value, _> = serde_json::from_str(&text);
        assert!(read.is_ok(), "{text:?} is not JSON: {read:?}");
    }
}
