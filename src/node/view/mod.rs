//! What is shown of the node.
//!
//! | file | what |
//! |---|---|
//! | `reasons` | why something does not do its part, as it is told everywhere |
//! | `status` | what the node says of itself and of the deployment |
//! | `stalls` | finds directions that have waited too long for a database or a link |
//! | `asking` | asks the others once a second what they say |

pub mod asking;
pub mod reasons;
pub mod stalls;
pub mod status;
