//! libFuzzer entry point for [`alluvium_fuzz::parquet`].

#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    // The server catches the panics of the Parquet library, which libFuzzer's hook would report. An uncaught one still aborts.
    drop(std::panic::take_hook());
    alluvium_fuzz::parquet(input);
});
