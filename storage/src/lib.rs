//! Everything that a node stores on its own disk: the event [`buffer`], the binlog [`archive`], and the other
//! files of its [`data`] directory.

pub mod archive;
pub mod buffer;
pub mod data;
