//! libFuzzer entry point for [`alluvium_fuzz::client`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    alluvium_fuzz::client(input);
});
