//! Messages without Alertmanager: the nodes judge the critical rules of `grafana/alerts.yml` themselves.
//!
//! | file | what |
//! |---|---|
//! | `rules` | the rules and their words, read from that file |
//! | `samples` | the current values of the metrics that the rules watch |
//! | `symptoms` | what one node finds in its own metrics |
//! | `episodes` | when an alert begins and ends, and which node tells whom; no clock and no socket |
//! | `causes` | the stop codes behind an alert |
//! | `message` | what is told |
//! | `chat` | the formats of webhooks, and their refusals |
//! | `send` | the webhook and the mail relay |

mod causes;
mod chat;
pub mod episodes;
pub mod message;
pub mod rules;
pub mod samples;
pub mod send;
pub mod symptoms;
