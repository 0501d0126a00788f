//! Copies of a shard under one id: each is deleted as itself.

use super::{
    fixture::{put, shard_id, units},
    sim_drive::SimDrive,
};

#[tokio::test(flavor = "multi_thread")]
async fn a_rewritten_copy_is_not_deleted_in_place_of_the_old_one() {
    let drive = SimDrive::new(4 << 20);
    let store = drive.open().await;
    let (kept, gone) = (shard_id(1), shard_id(2));
    put(&store, kept, &units(1, &[5000])).await.unwrap();
    put(&store, gone, &units(2, &[300_000])).await.unwrap();
    let seen = store.copies(None, 10).await.unwrap();
    let copies: Vec<_> = seen.iter().map(|(stat, copy)| (stat.meta.id, *copy)).collect();
    assert_eq!(copies.iter().map(|(id, _)| *id).collect::<Vec<_>>(), [kept, gone]);
    assert_eq!(store.lacking(&[kept, gone, shard_id(3)]).await.unwrap(), [shard_id(3)]);
    // The first shard is rewritten after it was inspected.
    put(&store, kept, &units(3, &[7000])).await.unwrap();
    assert_eq!(store.delete_copies(copies.clone()).await.unwrap(), 1);
    assert_eq!(store.lacking(&[kept, gone]).await.unwrap(), [gone]);
    assert_eq!(store.stat(kept).await.unwrap().unwrap().len, 7000);
    store.close().await;
    // And so it is after a restart.
    let store = drive.open().await;
    assert_eq!(store.lacking(&[kept, gone]).await.unwrap(), [gone]);
    store.close().await;
}
