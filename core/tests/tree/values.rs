//! Keys, hashes and the JSON of values.

use proptest::prelude::*;
use serde_json::json;
use weft_core::outputs::gateway::tree::path::TreeKey;
use weft_core::outputs::gateway::tree::rest::generated_key;
use weft_core::outputs::gateway::tree::value::TreeValue;

use crate::value;

#[test]
fn hashes_are_those_of_firebase() {
    assert_eq!(
        value(json!({ "title": "a", "likes": 3, "done": true })).hash(),
        "i/0FcEnkiV0SaRFFZtQUg/AFkkQ="
    );
    assert_eq!(value(json!({ "a": null, "b": {} })).hash(), "");
    assert_eq!(value(json!(-0.0)).hash(), value(json!(0)).hash());
    assert_eq!(value(json!(["x"])).hash(), value(json!({ "0": "x" })).hash());
}

#[test]
fn integer_keys_sort_first_and_the_others_as_in_javascript() {
    let sorted = ["-5", "2", "02", "10", "2147483647", "+1", "2147483648", "A", "a", "\u{1F600}", "\u{FF5E}"];
    let keys = sorted.map(|key| TreeKey::parse(key).expect("it is a key"));
    assert!(keys.is_sorted_by(|left, right| left < right), "{keys:?}");
}

#[test]
fn stored_documents_appear_without_nulls_and_with_escaped_keys() {
    let stored =
        json!({ "a.b": [1, null, 2.5], "": 9_007_199_254_740_993_u64, "none": [], "sparse": { "9": true } });
    let shown = String::from_utf8(TreeValue::from_document(stored).to_json()).expect("JSON is UTF-8");
    assert_eq!(shown, r#"{"%":"9007199254740993","a%2Eb":[1,null,2.5],"sparse":{"9":true}}"#);
}

proptest! {
    #[test]
    fn every_primary_key_has_exactly_one_valid_key(parts in prop::collection::vec("[a%,./$2E\n\u{e9}]{0,5}", 1..4)) {
        let key = TreeKey::of_row(parts.iter().map(String::as_str));
        prop_assert_eq!(TreeKey::parse(key.as_str()), Ok(key.clone()));
        prop_assert_eq!(key.row_parts(), Some(parts));
    }

    #[test]
    fn a_key_stands_for_a_name_only_if_the_name_has_that_key(text in "[a%,2Ee5+]{1,6}") {
        let key = TreeKey::parse(&text).expect("it has no forbidden character");
        prop_assert!(key.name().ok().is_none_or(|name| TreeKey::of_name(&name) == key));
    }

    #[test]
    fn a_number_survives_being_stored(number in prop::num::f64::NORMAL) {
        let written = TreeValue::number(number);
        let text = written.to_document().expect("a number has no keys").to_string();
        prop_assert_eq!(TreeValue::from_document(serde_json::from_str(&text).expect("it is JSON")), written);
    }

    #[test]
    fn later_generated_keys_sort_later(now_ms in 0_u64..1 << 47, first: u128, second: u128) {
        let keys = [generated_key(now_ms, first), generated_key(now_ms + 1, second)];
        prop_assert!(keys[0].len() == 20 && keys[0] < keys[1]);
    }
}
