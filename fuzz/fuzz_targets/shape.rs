//! The libFuzzer entry point for `src/targets/shape.rs`.

#![no_main]
libfuzzer_sys::fuzz_target!(|data: &[u8]| weft_fuzz::run("shape", data));
