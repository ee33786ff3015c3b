//! The configuration: one TOML file that describes the whole deployment.
//!
//! It is read in three steps. [`raw`] has the file's own shape (unknown keys and wrong types are
//! refused there, with the key's path). [`Deployment`] is what was checked: names refer to things
//! that exist, and every value is in its range. `${NAME}` and `*_file` values are resolved last, and
//! only for what a node uses itself.

mod access;
mod address;
mod alerts;
mod app;
mod archive;
mod broker;
pub mod changes;
mod channel;
mod collector;
mod deployment;
mod difference;
pub mod edit;
mod error;
mod feed;
mod filter_index;
mod gateway;
mod global;
mod home;
mod instance;
mod line_numbers;
mod node;
mod overlap;
pub mod raw;
mod role;
mod rule;
pub mod secrets;
mod security;
mod sink;
mod template;
mod transform;
mod units;
mod url;

pub use access::{Account, TokenHash};
pub use address::Address;
pub use alerts::{AlertOptions, AlertReceivers, MailRelay, RelayTls};
pub use app::{App, KeySetSource, TokenSettings};
pub use archive::{BinlogArchive, BinlogListener};
pub use broker::SiteBroker;
pub use channel::{Channel, Direction};
pub use collector::{Collector, Tracing};
pub use deployment::Deployment;
pub use difference::{difference, nodes_in};
pub use error::{ConfigError, ConfigProblem};
pub use feed::Feed;
pub use gateway::GatewayListener;
pub use global::GlobalOptions;
pub use home::HomeOptions;
pub use instance::{Instance, ServerAccess};
pub use node::Node;
pub use role::Role;
pub use rule::{PlainRule, RuleKind, RuleOptions, Webhook};
pub use security::{AdminTlsFiles, SecurityFile, SecurityFiles, TlsFiles};
pub use sink::SinkAccess;
pub use template::{Secret, Template, process_environment};
pub use units::{ByteSize, Count, Span};
