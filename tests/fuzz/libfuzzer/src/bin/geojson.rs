//! libFuzzer entry point for [`alluvium_fuzz::geojson`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    alluvium_fuzz::geojson(input);
});
