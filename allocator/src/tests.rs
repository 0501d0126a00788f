use super::*;
use std::{hint::black_box, thread};

#[global_allocator]
static ALLOCATOR: Allocator = Allocator;

fn cached_bytes() -> usize {
    CACHE.with(|cache| cache.bytes.get())
}

#[test]
fn each_size_has_the_smallest_class_that_holds_it_and_mimalloc_adds_nothing() {
    for size in 1..=BLOCK_BYTES_MAX {
        let class = Class::of_size(size);
        assert!(class.0 < CLASSES && class.layout().size() >= size, "{size}");
        assert!(class.0 == 0 || Class(class.0 - 1).layout().size() < size, "{size}");
        assert_eq!(class.layout().size(), mimalloc::good_size(size.next_multiple_of(GRAIN)), "{size}");
    }
}

#[test]
fn the_last_freed_block_is_reused_first_and_zeroed_on_request() {
    CACHE.with(Cache::empty);
    let blocks = black_box([vec![7_u8; 1000], vec![7; 1000]]);
    let addresses = blocks.each_ref().map(Vec::as_ptr);
    drop(blocks);
    let (first, second) = black_box((vec![0_u8; 1024], vec![0_u8; 900]));
    assert_eq!([second.as_ptr(), first.as_ptr()], addresses);
    assert!(first.iter().chain(&second).all(|byte| *byte == 0));
}

#[test]
fn a_thread_keeps_a_bounded_amount_and_then_caches_again() {
    let blocks: Vec<_> = (1..=BLOCK_BYTES_MAX).step_by(13).map(Vec::<u8>::with_capacity).collect();
    let mut highest = 0;
    for block in black_box(blocks) {
        drop(block);
        highest = highest.max(cached_bytes());
    }
    assert!((THREAD_BYTES_MAX - BLOCK_BYTES_MAX..=THREAD_BYTES_MAX).contains(&highest), "{highest}");
    assert!(CACHE.with(|cache| cache.lens[CLASSES - 1].get()) > 0);
}

#[test]
fn blocks_keep_their_bytes_and_alignment_when_they_are_resized_and_change_threads() {
    fn resize<T: Copy + PartialEq + Send>(item: fn(usize) -> T) {
        let mut vectors = vec![Vec::new(); 64];
        for round in 0..20 {
            let step = || {
                for (number, vector) in vectors.iter_mut().enumerate() {
                    let len = (number * 7919 + round * 104_729) % (1 << ((number + round) % 18));
                    vector.resize(len / size_of::<T>(), item(number));
                    vector.shrink_to_fit();
                }
            };
            thread::scope(|scope| scope.spawn(step).join().unwrap());
            for (number, vector) in vectors.iter().enumerate() {
                assert!(vector.as_ptr().is_aligned() && vector.iter().all(|found| *found == item(number)));
            }
        }
    }
    #[derive(Clone, Copy, PartialEq)]
    #[repr(align(128))]
    struct Line(usize);

    resize(|number| number.to_le_bytes()[0]);
    resize(|number| number as u128);
    resize(Line);
}
