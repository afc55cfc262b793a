//! libFuzzer entry point for [`alluvium_fuzz::binary_input`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    alluvium_fuzz::binary_input(input);
});
