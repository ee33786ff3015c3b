//! What tables and their columns were at an SCN, read from the statements and shapes that were captured.

pub mod at;
pub mod seen;
pub mod types;
