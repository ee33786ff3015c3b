//! Model sites in a mesh, each of which runs the real applier on a table in memory.

mod docket;
mod kept;
pub mod site;
pub mod table;
pub mod world;
