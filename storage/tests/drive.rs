//! The drive store from outside, against a model.

#[cfg(test)]
mod drive {
    mod copies;
    mod damage;
    mod emptying;
    mod faults;
    mod fixture;
    mod index;
    mod log_damage;
    mod long_pieces;
    mod long_reads;
    mod model;
    mod open_files;
    mod opening;
    mod recovering;
    mod resting;
    mod scrubbing;
    mod shared_writes;
    mod sim_drive;
    mod space;
    mod starved_disk;
    mod writing;
}
