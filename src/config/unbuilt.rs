//! Keys that are read but whose feature is not built yet. One that is set to anything but its
//! default is refused by name, so that nobody believes a setting that does nothing.

use super::raw::{RawChannel, RawDeployment, RawInstance, RawSite, RawTlsMode};
use super::units::Span;

/// The keys of unbuilt features that are set, in the file's order of sections.
pub(super) fn unbuilt_keys(raw: &RawDeployment) -> Vec<String> {
    let mut found = UnbuiltKeys(Vec::new());
    for (name, site) in &raw.sites {
        found.site(&format!("sites.{name}"), site);
    }
    for (name, channel) in &raw.channels {
        found.channel(&format!("channels.{name}"), channel);
    }
    found.0
}

struct UnbuiltKeys(Vec<String>);

impl UnbuiltKeys {
    fn when(&mut self, path: &str, key: &str, set: bool) {
        if set {
            self.0.push(format!("{path}.{key}"));
        }
    }

    fn site(&mut self, path: &str, site: &RawSite) {
        for (name, instance) in &site.instances {
            self.instance(&format!("{path}.instances.{name}"), instance);
        }
    }

    fn instance(&mut self, path: &str, instance: &RawInstance) {
        self.when(path, "apply", instance.apply.is_some());
        // The driver holds every certificate that it verifies against the host's name too.
        let by_authority = instance.tls.as_ref().is_some_and(|tls| tls.mode == RawTlsMode::VerifyCa);
        self.when(path, "tls.mode", by_authority);
    }

    fn channel(&mut self, path: &str, channel: &RawChannel) {
        let waits = channel.batch_wait_max.is_some_and(|wait| wait > Span::ms(0));
        self.when(path, "batch_wait_max", waits);
    }
}
