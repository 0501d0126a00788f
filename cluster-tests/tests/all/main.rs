//! Checks of the source tree: dependencies between crates, import cycles, links, listed limits, build settings.

mod arrows;
mod floors;
mod limits;
mod links;
mod switches;
