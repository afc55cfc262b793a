//! libFuzzer entry point for [`targets::text_input`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    targets::text_input(input);
});
