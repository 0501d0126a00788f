//! Checks of the source tree: dependencies between crates, import cycles, links, build settings.

mod arrows;
mod floors;
mod links;
mod switches;
