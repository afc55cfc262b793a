//! libFuzzer entry point for [`targets::wire`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    targets::wire(input);
});
