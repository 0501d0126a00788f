#![no_main]

libfuzzer_sys::fuzz_target!(|input: &[u8]| ashlar_s3api_fuzz::replica(input));
