//! What nodes say to each other, and how it gets there.
//!
//! | file | what |
//! |---|---|
//! | `facts` | what the node tells the others |
//! | `forward` | how a question about an instance gets to the node that can answer it |
//! | `join` | how the node takes its place among the others |
//! | `keys` | what gossip is sealed with |
//! | `readers` | queries that nodes run for each other |

pub mod facts;
pub mod forward;
pub mod join;
pub mod keys;
pub mod readers;
