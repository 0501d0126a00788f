//! The sent data matches the stored data, and the tables do not wait for the receiver.

use super::*;
use ashlar_catalog::state::StateMachine;
use ashlar_kv::{Batch, FjallMemory, FjallOptions, Kv, Table};
use ashlar_runtime::{Disk, RealDisk};
use ashlar_types::GroupId;

struct Tables {
    dir: tempfile::TempDir,
    kv: Arc<dyn Kv>,
    state: StateMachine,
    env: Env,
    pool: Pool,
}

impl Tables {
    /// Of some megabytes.
    fn make() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let memory = FjallMemory::new(FjallOptions::default());
        let kv: Arc<dyn Kv> = Arc::new(memory.open(&dir.path().join("kv")).unwrap());
        let env = Env::real();
        let pool = Pool::new(&env.tasks, "test", 1, 4);
        let state = StateMachine::open(GroupId(1), Arc::clone(&kv)).unwrap();
        let this = Self { dir, kv, state, env, pool };
        this.write(0..60);
        this
    }

    fn write(&self, numbers: std::ops::Range<u8>) {
        for number in numbers {
            let mut batch = Batch::default();
            batch.put(Table::Inline, vec![number], vec![number; 64 << 10]);
            self.kv.write(batch).unwrap();
        }
    }

    fn pieces(&self) -> Vec<Vec<u8>> {
        let mut view = self.state.snapshot().unwrap();
        std::iter::from_fn(|| view.next_piece().unwrap()).collect()
    }

    fn files(&self) -> usize {
        let names = RealDisk.list_dir(self.dir.path()).unwrap();
        names.iter().filter(|name| name.starts_with("outgoing-")).count()
    }
}

async fn all(mut sending: Sending) -> Vec<Vec<u8>> {
    let mut pieces = vec![];
    while let Some(piece) = sending.next().await.unwrap() {
        pieces.push(piece);
    }
    pieces
}

#[tokio::test]
async fn the_tables_are_released_before_anything_is_taken() {
    let tables = Tables::make();
    let expected = tables.pieces();
    assert!(expected.len() > 2 * HELD_PIECES + 4);
    let view = tables.state.snapshot().unwrap();
    let sending = Sending::begin(&tables.env, &tables.pool, tables.dir.path(), view).await;
    let deadline = tables.env.clock.monotonic() + Duration::from_secs(30);
    while !sending._copying.is_finished() {
        assert!(tables.env.clock.monotonic() < deadline, "the view is still open");
        tables.env.clock.sleep(Duration::from_millis(1)).await;
    }
    tables.write(30..90);
    assert_eq!(tables.files(), 1);
    assert!(all(sending).await == expected);
    assert_eq!(tables.files(), 0);
}

#[tokio::test]
async fn what_the_file_has_no_room_for_is_sent_all_the_same() {
    let tables = Tables::make();
    let expected = tables.pieces();
    for room in [0, 1 << 20] {
        let file = Spool::create(Arc::new(RealDisk), tables.pool.clone(), tables.dir.path(), Way::Out, room)
            .unwrap();
        for file in [None, Some(Arc::new(file))] {
            let view = tables.state.snapshot().unwrap();
            let sending = Sending::copied_to(&tables.env, &tables.pool, file, room, view);
            assert!(all(sending).await == expected);
        }
    }
    assert_eq!(tables.files(), 0);
}

#[tokio::test]
async fn a_transfer_that_is_given_up_leaves_nothing() {
    let tables = Tables::make();
    let view = tables.state.snapshot().unwrap();
    let mut sending = Sending::begin(&tables.env, &tables.pool, tables.dir.path(), view).await;
    assert!(sending.next().await.unwrap().is_some());
    drop(sending);
    let deadline = tables.env.clock.monotonic() + Duration::from_secs(30);
    while tables.files() > 0 {
        assert!(tables.env.clock.monotonic() < deadline, "the file is still there");
        tables.env.clock.sleep(Duration::from_millis(1)).await;
    }
}
