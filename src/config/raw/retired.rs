//! Keys that earlier releases accepted, and that no longer exist.

use toml::de::{DeTable, DeValue};

use crate::config::units::Span;

/// A key of a channel. Releases 43a3a41 and e7a59f37 accepted it only with a time of zero, which had no effect.
pub const BATCH_WAIT_MAX: &str = "batch_wait_max";

/// Removes the settings that an earlier release accepted, so that its files and its stored configurations still open. Any
/// other value stays, and is refused as an unknown key.
pub(super) fn remove(document: &mut DeTable<'_>) {
    let Some(DeValue::Table(channels)) = document.get_mut("channels").map(|value| value.get_mut()) else {
        return;
    };
    for (_, channel) in channels.iter_mut() {
        let DeValue::Table(channel) = channel.get_mut() else { continue };
        let wait = channel.get(BATCH_WAIT_MAX).and_then(|value| value.get_ref().as_str());
        if wait.is_some_and(|text| text.parse::<Span>() == Ok(Span::ms(0))) {
            channel.remove(BATCH_WAIT_MAX);
        }
    }
}
