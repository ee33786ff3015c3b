//! The libFuzzer entry point for `src/targets/broker.rs`.

#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::run("broker", data));
