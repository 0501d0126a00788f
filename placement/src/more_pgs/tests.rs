//! Clusters that grow: writers choose placement groups, and moves begin and end in batches as in the product.

use super::*;
use crate::{
    Moves, PgSizes, Space, begin_moves_within, choose_light_pg, end_moves,
    load::mix,
    testing::{PROFILE, TIB, add_drive, cluster, node, with_pgs},
};
use ashlar_types::{DriveId, NodeId};
use std::{collections::BTreeMap, sync::Arc};

/// The largest chunks, with which sizes vary most by chance.
const BATCH: u64 = ashlar_types::profile::CHUNK_SIZE;

struct Growing {
    map: ClusterMap,
    sizes: PgSizes,
    writes: u64,
    moved_bytes: u64,
}

impl Growing {
    /// Six drives with 4+2, 70 % full.
    fn new() -> Self {
        let map = with_pgs(cluster(3, 2), "4+2".parse().unwrap(), 100);
        let mut cluster = Self { map, sizes: PgSizes::default(), writes: 0, moved_bytes: 0 };
        cluster.write(4 * TIB * 7 / 10);
        cluster
    }

    fn write(&mut self, bytes: u64) {
        let mut known = self.sizes.clone();
        for write in 0..bytes / BATCH {
            self.writes += 1;
            let pg = choose_light_pg(&self.map, PROFILE, |_| true, &known, mix(self.writes, 1)).unwrap();
            *self.sizes.bytes.entry(pg).or_default() += BATCH;
            *self.sizes.squares.entry(PROFILE).or_default() += u128::from(BATCH).pow(2);
            if write % 1000 == 0 {
                known = self.sizes.clone();
            }
        }
    }

    fn add_nodes(&mut self, nodes: u32, drives: usize) {
        for _ in 0..nodes {
            let id = self.map.nodes.last_key_value().unwrap().0.0 + 1;
            self.map.nodes.insert(NodeId(id), node(id, ""));
            for _ in 0..drives {
                add_drive(&mut self.map, NodeId(id), TIB);
            }
        }
    }

    fn settle(&mut self) {
        let used = self.held().values().sum::<u64>() * 100 / (self.map.drives.len() as u64 * TIB);
        let space = Space {
            used_percent: [(PROFILE, used.next_multiple_of(5))].into(),
            sizes: Arc::new(self.sizes.clone()),
            ..Space::default()
        };
        add_placement_groups(&mut self.map);
        for _ in 0..200 {
            if !begin_moves_within(&mut self.map, &space, Moves::All) {
                return;
            }
            for (id, pg) in self.map.pgs.clone() {
                self.moved_bytes +=
                    pg.slots.iter().filter_map(|slot| slot.next).count() as u64 * self.sizes.of(id) / 4;
                end_moves(&mut self.map, id, pg.interval);
            }
        }
        panic!("the moves do not end");
    }

    fn held(&self) -> BTreeMap<DriveId, u64> {
        let mut held = BTreeMap::new();
        for (id, pg) in &self.map.pgs {
            for slot in &pg.slots {
                *held.entry(slot.current.unwrap()).or_default() += self.sizes.of(*id) / 4;
            }
        }
        held
    }

    /// Of the fullest drive over the mean, in percent.
    fn excess(&self) -> f64 {
        let held = self.held();
        let mean = held.values().sum::<u64>() as f64 / self.map.drives.len() as f64;
        (*held.values().max().unwrap() as f64 / mean - 1.0) * 100.0
    }
}

#[test]
fn after_growing_from_6_to_60_drives_the_fullest_is_within_5_percent_of_the_mean() {
    let mut cluster = Growing::new();
    let (old, stored) = (cluster.map.pgs.len(), cluster.held().values().sum::<u64>());
    cluster.add_nodes(27, 2);
    cluster.settle();
    assert_eq!(cluster.map.pgs.len(), 10 * old);
    eprintln!(
        "grown: {:.1} %, moved {:.2} of the data",
        cluster.excess(),
        cluster.moved_bytes as f64 / stored as f64
    );
    assert!(cluster.excess() <= 5.0 && cluster.moved_bytes <= stored, "{} %", cluster.excess());
    for _ in 0..4 {
        cluster.write(40 * TIB * 18 / 100);
        cluster.settle();
        eprintln!("filled: {:.1} %", cluster.excess());
        assert!(cluster.excess() <= 5.0, "{} %", cluster.excess());
    }
    let (least, most) =
        (cluster.sizes.bytes.values().min().unwrap(), cluster.sizes.bytes.values().max().unwrap());
    assert!(least * 3 > most * 2, "new placement groups have caught up: {least} to {most}");
}

#[test]
fn growing_in_steps_keeps_the_drives_level() {
    let mut cluster = Growing::new();
    for _ in 0..9 {
        cluster.add_nodes(3, 2);
        cluster.settle();
        let slots = cluster.map.pgs.len() * 6 / cluster.map.drives.len();
        eprintln!("{} drives, {slots} slots each: {:.1} %", cluster.map.drives.len(), cluster.excess());
        assert!(
            (50..=100).contains(&slots) && cluster.excess() <= 5.0,
            "{slots} slots, {} %",
            cluster.excess()
        );
        cluster.write(2 * TIB);
    }
}

#[test]
fn sizes_that_differ_by_chance_move_nothing() {
    let map = with_pgs(cluster(12, 4), "4+2".parse().unwrap(), 800);
    let mut cluster = Growing { map: map.clone(), sizes: PgSizes::default(), writes: 0, moved_bytes: 0 };
    for bytes in [BATCH, 10 * BATCH, 1000 * BATCH, 10 * TIB] {
        cluster.write(bytes);
        cluster.settle();
        assert_eq!((cluster.moved_bytes, cluster.map.pgs.len()), (0, map.pgs.len()), "{bytes} bytes");
    }
}
