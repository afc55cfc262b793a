//! libFuzzer entry point for [`targets::copy`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    targets::copy(input);
});
