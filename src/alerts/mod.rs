//! Sends alerts without Prometheus and Alertmanager. The nodes evaluate the critical rules of
//! `grafana/alerts.yml` themselves, and send notifications by webhook or email.
//!
//! | Module | Purpose |
//! |---|---|
//! | `rules` | Reads the rules and their texts from that file. |
//! | `samples` | Provides the current values of the metrics that the rules watch. |
//! | `symptoms` | Evaluates the rules against one node's metrics. |
//! | `episodes` | Decides when an alert fires and ends, and which node sends it. It does no I/O. |
//! | `causes` | Finds the stop codes behind an alert. |
//! | `message` | Builds a notification. |
//! | `chat` | The formats of webhooks, and their errors. |
//! | `send` | The clients for the webhook and the mail relay. |

mod causes;
mod chat;
pub mod episodes;
pub mod message;
pub mod rules;
pub mod samples;
pub mod send;
pub mod symptoms;
