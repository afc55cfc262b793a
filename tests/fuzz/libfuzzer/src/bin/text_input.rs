//! libFuzzer entry point for [`alluvium_fuzz::text_input`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    alluvium_fuzz::text_input(input);
});
