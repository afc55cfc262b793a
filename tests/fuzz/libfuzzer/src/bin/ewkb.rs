//! libFuzzer entry point for [`alluvium_fuzz::ewkb`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    alluvium_fuzz::ewkb(input);
});
