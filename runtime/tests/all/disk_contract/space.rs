use super::*;

const PAGES: u64 = 64;
const PAGE: u64 = ALIGN as u64;

pub(crate) fn holes_read_as_zeros_and_give_their_space_back(place: TestDir<'_>) {
    let mut expected = vec![9; usize::try_from(PAGES * PAGE).unwrap()];
    let file = place.file("f", &expected);
    file.sync_data().unwrap();
    let full = file.allocated_bytes().unwrap();
    assert!(full >= PAGES * PAGE);
    file.punch(16 * PAGE, 32 * PAGE).unwrap();
    expected[16 * ALIGN..48 * ALIGN].fill(0);
    assert_eq!(read(&*file), expected);
    file.sync_data().unwrap();
    let punched = file.allocated_bytes().unwrap();
    assert!(punched + 32 * PAGE <= full, "{full} before, {punched} after");
    file.write_all_at(&[8; 8 * ALIGN], 20 * PAGE).unwrap();
    expected[20 * ALIGN..28 * ALIGN].fill(8);
    assert_eq!(read(&*file), expected);
    file.sync_data().unwrap();
    assert!(file.allocated_bytes().unwrap() >= punched + 8 * PAGE, "space is taken again");
}

pub(crate) fn a_hole_keeps_the_length_and_what_is_around_it(place: TestDir<'_>) {
    let mut expected: Vec<u8> = (0..20_000_u32).map(|n| n.to_le_bytes()[0] | 1).collect();
    let file = place.file("f", &expected);
    for (offset, len) in [(0, 10), (4000, 200), (5000, 10_000), (19_000, 5000), (1 << 20, 10)] {
        file.punch(offset, len).unwrap();
        let (from, to) = (offset.min(20_000), (offset + len).min(20_000));
        expected[usize::try_from(from).unwrap()..usize::try_from(to).unwrap()].fill(0);
        assert_eq!(read(&*file), expected);
    }
    file.punch(1, 0).unwrap();
    assert_eq!(read(&*file), expected);
}

pub(crate) fn growing_and_skipping_occupy_nothing(place: TestDir<'_>) {
    let file = place.file("f", b"");
    file.truncate(1 << 24).unwrap();
    file.write_all_at(b"x", 1 << 23).unwrap();
    file.sync_data().unwrap();
    let allocated = file.allocated_bytes().unwrap();
    assert!((1..1 << 20).contains(&allocated), "{allocated} bytes for one");
    file.truncate(0).unwrap();
    file.sync_data().unwrap();
    assert!(file.allocated_bytes().unwrap() < PAGE);
}

pub(crate) fn allocated_space_reads_as_zeros_and_changes_no_byte(place: TestDir<'_>) {
    let file = place.file("f", b"some bytes");
    file.punch(0, 4).unwrap();
    file.allocate(PAGES * PAGE).unwrap();
    let mut expected = vec![0; usize::try_from(PAGES * PAGE).unwrap()];
    expected[4..10].copy_from_slice(b" bytes");
    assert_eq!(read(&*file), expected);
    file.sync_data().unwrap();
    assert!(file.allocated_bytes().unwrap() >= PAGES * PAGE);
    // A shorter length takes nothing away.
    file.allocate(1).unwrap();
    file.allocate(0).unwrap();
    file.write_all_at(b"x", PAGES * PAGE - 1).unwrap();
    expected[usize::try_from(PAGES * PAGE).unwrap() - 1] = b'x';
    assert_eq!(read(&*file), expected);
    let (read_only, too_long) = (place.open("f", OpenMode::Read).unwrap(), file.allocate(u64::MAX));
    assert!(read_only.allocate(1).is_err() && too_long.is_err());
}

pub(crate) fn a_directory_knows_its_device_and_its_space(place: TestDir<'_>) {
    let usage = place.disk.usage(place.root).unwrap();
    assert!(usage.available_bytes <= usage.total_bytes && usage.total_bytes > 0);
    place.disk.create_dir_all(&place.path("a")).unwrap();
    let inside = place.disk.usage(&place.path("a")).unwrap();
    assert_eq!((usage.device, usage.total_bytes), (inside.device, inside.total_bytes));
}
