//! Implements `weft alerts test`, which sends a test alert from this machine to each configured receiver.

use futures::future::join_all;
use weft_core::common::terminal_text::Lines;

use super::args::{AlertsArgs, AlertsVerbArgs};
use super::out;
use crate::alerts::message::AlertMessage;
use crate::alerts::send::{AlertSender, now_ms};
use crate::config::{ConfigError, Deployment};
use crate::error::Failure;

/// Sends the alert as a node on this machine would. It does not call the heartbeat URL, which would signal
/// that a node is up.
pub async fn run(AlertsArgs { verb: AlertsVerbArgs::Test(args) }: &AlertsArgs) -> Result<u8, Failure> {
    let deployment = Deployment::load(&args.config)?;
    let alert_sender = AlertSender::open(&deployment)
        .map_err(|problem| ConfigError { file: deployment.file.clone(), problem })?;
    let Some(alert_sender) = alert_sender.filter(|alert_sender| !alert_sender.receivers().is_empty()) else {
        return Err(Failure::Usage(format!(
            "{} does not configure any receiver for alerts. Set alerts.webhook, or add an [alerts.email] \
             section",
            deployment.file.display()
        )));
    };
    let message = AlertMessage::test(&deployment.cluster, now_ms());
    let addressees =
        Vec::from_iter(alert_sender.receivers().into_iter().flat_map(|kind| alert_sender.addressees(kind)));
    let outcomes = join_all(addressees.iter().map(|to| alert_sender.send(to, &message))).await;
    let mut text = Lines::default();
    for (to, outcome) in addressees.iter().zip(&outcomes) {
        match outcome {
            Ok(()) => text.add(format!("{to}: accepted")),
            Err(error) => text.add(format!("{to}: FAILED: {error}")),
        }
    }
    out::print(&text)?;
    Ok(u8::from(outcomes.iter().any(Result::is_err)))
}
