//! Sites that run the real engine over a table in memory.

mod docket;
mod kept;
pub mod site;
pub mod table;
pub mod world;
