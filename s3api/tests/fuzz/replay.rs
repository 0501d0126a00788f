//! The corpus and the generated seeds, and mutations of them.

use super::{
    archives,
    campaign::{self, Format},
    door::Door,
    proxies, replicas,
};
use std::path::Path;

/// The files of a folder of the corpus, by name. A target with generated seeds has one only after its first failure.
fn corpus(folder: &str) -> Vec<Vec<u8>> {
    let dir = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus").join(folder);
    let mut paths = Vec::from_iter(dir.read_dir().into_iter().flatten().map(|entry| entry.unwrap().path()));
    paths.sort();
    paths.into_iter().map(|path| std::fs::read(path).unwrap()).collect()
}

pub(super) fn run(door: Door, input: &[u8]) -> Result<(), String> {
    campaign::bounded(|| door.run(input)).map(drop)
}

/// Also saves the seeds, as a corpus for libFuzzer.
fn fuzz_binary(door: Door, folder: &str, seeds: Vec<Vec<u8>>, cases: u64) {
    let dir = Path::new(env!("CARGO_TARGET_TMPDIR")).join("seeds").join(folder);
    std::fs::create_dir_all(&dir).unwrap();
    for (number, seed) in seeds.iter().enumerate() {
        std::fs::write(dir.join(number.to_string()), seed).unwrap();
    }
    campaign::fuzz(folder, Format::Binary, &[seeds, corpus(folder)].concat(), cases, |input| door.run(input));
}

macro_rules! doors {
    ($($door:ident $folder:literal $test:ident;)*) => {
        $(
            #[test]
            fn $test() {
                campaign::fuzz($folder, Format::Text, &corpus($folder), 3000, |input| Door::$door.run(input));
            }
        )*
    };
}

doors! {
    Header "header" signed_heads_are_accepted_and_forged_ones_refused;
    Presigned "presigned" presigned_targets_are_accepted_and_forged_ones_refused;
    Chunked "chunked" bodies_are_stored_as_meant_or_not_at_all;
    Form "form" forms_mean_the_same_however_they_are_cut;
    FormPolicy "form_policy" policies_of_forms_let_nothing_in_that_they_do_not_name;
    Policy "policy" policies_say_nothing_too_early;
    Document "document" documents_are_kept_as_they_are_got_or_refused;
    Request "request" requests_are_answered_or_refused;
}

#[test]
fn tar_archives_give_the_same_objects_however_they_are_compressed_or_split() {
    fuzz_binary(Door::Tar, "tar", archives::seeds(), 250);
}

#[test]
fn replica_messages_arrive_as_they_were_sent_or_not_at_all() {
    fuzz_binary(Door::Replica, "replica", replicas::seeds(), 2000);
}

#[test]
fn proxy_headers_are_read_to_their_end_and_no_further() {
    fuzz_binary(Door::Proxy, "proxy", proxies::seeds(), 10_000);
}
