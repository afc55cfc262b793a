//! libFuzzer entry point for [`alluvium_fuzz::ewkt`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    alluvium_fuzz::ewkt(input);
});
