//! Queries on an instance's catalog, which is its schema history: how a table was defined at an SCN, whether
//! it existed, and which types its columns had.

pub mod existence;
pub mod table_at;
pub mod types;
