//! libFuzzer entry point for [`targets::parser`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    targets::parser(input);
});
