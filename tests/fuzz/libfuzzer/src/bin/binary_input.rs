//! libFuzzer entry point for [`targets::binary_input`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    targets::binary_input(input);
});
