//! Which formats a node may use for data that other nodes read.
//!
//! Release e7a59f37 keeps some data inside fields that were meant for something else. Each such trick is in a module
//! named `legacy`, next to the format that replaces it. The readers in those modules must stay, because the data is stored.
//! The writers are needed only during a rolling upgrade from that release.

/// A generation of the formats of marks, catalog notes, watermarks and conflict records.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Formats {
    /// Those of release e7a59f37, which every node can read.
    #[default]
    Previous,
    /// Those of this release.
    Current,
}
