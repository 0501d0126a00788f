//! A program of its own, because the setting applies to the whole process.

use ashlar_allocator::{Allocator, conserve_memory};
use std::hint::black_box;

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn resident_kib() -> usize {
    let status = std::fs::read_to_string("/proc/self/status").expect("Linux has this file");
    let line = status.lines().find_map(|line| line.strip_prefix("RssAnon:"));
    line.and_then(|line| line.split_whitespace().next()?.parse().ok()).expect("it has this line")
}

#[test]
fn a_thread_that_frees_scattered_blocks_keeps_none_of_their_pages() {
    conserve_memory();
    let before = resident_kib();
    let mut blocks: Vec<_> = (0..400_000).map(|number| Some(vec![1_u8; 16 + number % 500])).collect();
    assert!(resident_kib() > before + 100_000);
    // A prime stride reaches every block, each in another page than the last.
    let count = blocks.len();
    (0..count).for_each(|step| drop(black_box(blocks[step * 7919 % count].take())));
    drop(blocks);
    mimalloc::collect(true);
    assert!(resident_kib() < before + 8000, "{} KiB, {before} before", resident_kib());
}
