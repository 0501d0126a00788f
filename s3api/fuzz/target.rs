//! What the programs share: the doors of `cargo test`, with libFuzzer's own changes among the structured ones.

#[path = "../tests/protocol"]
#[allow(dead_code, reason = "some of it is for the tests of the protocol only")]
mod protocol {
    pub(crate) mod client;
    pub(crate) mod clock;
    pub(crate) mod memory;
}

use protocol::{client, clock, memory};

#[path = "../tests/fuzz"]
#[allow(dead_code, reason = "`cargo test` generates the seeds")]
mod fuzz {
    pub(crate) mod archives;
    pub(crate) mod chunks;
    pub(crate) mod door;
    pub(crate) mod forms;
    pub(crate) mod mutator;
    pub(crate) mod policies;
    pub(crate) mod proxies;
    pub(crate) mod replicas;
    pub(crate) mod requests;
    pub(crate) mod signatures;
    pub(crate) mod text;
    pub(crate) mod world;
}

use fuzz::{
    door::Door,
    mutator::{self, Dice},
};

macro_rules! doors {
    ($($name:ident $door:ident;)*) => {
        $(pub fn $name(input: &[u8]) {
            if let Err(reason) = Door::$door.run(input) {
                panic!("{reason}");
            }
        })*
    };
}

doors! {
    header Header;
    presigned Presigned;
    chunked Chunked;
    form Form;
    form_policy FormPolicy;
    policy Policy;
    document Document;
    request Request;
    tar Tar;
    replica Replica;
    proxy Proxy;
}

/// Changes `input[..len]` in place and gives the new length.
pub fn mutate(input: &mut [u8], len: usize, max: usize, seed: u32) -> usize {
    let mut dice = Dice::new(seed.into());
    if dice.below(2) == 0 {
        // Finds what nobody thought of, and uses the dictionary.
        return libfuzzer_sys::fuzzer_mutate(input, len, max);
    }
    let mut mutated = input[..len].to_vec();
    mutator::mutate(&mut mutated, &input[..len], max, &mut dice);
    input[..mutated.len()].copy_from_slice(&mutated);
    mutated.len()
}
