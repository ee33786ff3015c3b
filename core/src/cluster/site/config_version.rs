//! Versions of the configuration, which make all sites converge on the one that was applied last.
//!
//! Each site agrees on its configuration alone, because a site that is cut off must still be able to change
//! it. Two sites may therefore adopt different configurations at the same time, or during a partition. Each
//! configuration has a version, and a site switches to a greater version as soon as it learns of it.

use serde::{Deserialize, Serialize};

use crate::common::time::Micros;

/// When and where a configuration was applied. Of two versions, the greater one wins.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub struct ConfigVersion {
    /// The time by the clock of a node at that site. It is always later than the previous version's, whatever
    /// the clock says.
    pub applied: Micros,
    pub site: String,
}

impl ConfigVersion {
    /// Returns the version for a configuration that is applied at `site` now, and replaces `present`.
    pub fn after(present: Option<&Configured>, now: Micros, site: &str) -> ConfigVersion {
        let present = present.and_then(|present| present.edition.as_ref());
        let earliest = present.map_or(Micros::ZERO, |present| present.applied.plus(1));
        ConfigVersion { applied: now.max(earliest), site: site.to_owned() }
    }
}

/// A configuration that one site sends to another.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedConfig {
    pub text: String,
    pub edition: ConfigVersion,
}

/// The configuration that a site's nodes run.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Configured {
    /// The text of the configuration file.
    pub text: String,
    /// Rises with every change, from 1.
    pub revision: u64,
    /// The digest of the last file that a node adopted. See [`takes_file`].
    pub file: u64,
    /// The version of this configuration, or of the one that it replaced. It is `None` if nothing was applied
    /// yet and the text is a node's file.
    #[serde(default)]
    pub edition: Option<ConfigVersion>,
}

impl Configured {
    /// Returns whether a site keeps this configuration when it learns of `other`. A configuration that a node
    /// adopted from its own file keeps the previous version, so it is not sent to other sites and stays until
    /// another is applied.
    pub fn overrules(&self, other: &PublishedConfig) -> bool {
        self.text != other.text && self.edition.as_ref() >= Some(&other.edition)
    }

    /// Returns whether `other` has the same text and an earlier version. The site must not adopt that
    /// version, because its next version could then equal that of a different text.
    pub fn renews(&self, other: &PublishedConfig) -> bool {
        self.text == other.text && self.edition.as_ref() > Some(&other.edition)
    }

    /// Returns the configuration for a site that runs the version `known`, or `None` if that version is not
    /// older.
    pub fn update_for(&self, known: Option<&ConfigVersion>) -> Option<PublishedConfig> {
        let edition = self.edition.clone().filter(|own| Some(own) > known)?;
        Some(PublishedConfig { text: self.text.clone(), edition })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::cluster::site::{CommandVerdict, SiteCommand, SiteState};

    const SITES: [&str; 3] = ["bj", "gz", "sh"];

    fn agree(site: &mut SiteState, published: &PublishedConfig) -> CommandVerdict {
        let PublishedConfig { text, edition } = published.clone();
        let over = site.config.as_ref().map_or(0, |config| config.revision);
        let edition = Some(edition);
        site.apply(SiteCommand::Configure { text, file: None, edition, removed: BTreeSet::new(), over })
    }

    fn hear(site: &mut SiteState, published: &PublishedConfig) {
        if !site.config.as_ref().is_some_and(|own| own.overrules(published) || own.renews(published)) {
            agree(site, published);
        }
    }

    proptest! {
        /// Operators apply configurations at any site, clocks differ, and some messages between sites are
        /// lost. Once all sites have asked each other, all run the configuration with the greatest version.
        #[test]
        fn all_sites_end_with_one_configuration(
            events in prop::collection::vec((0..3_usize, 0..5_u8, 0..50_u64, any::<[bool; 3]>()), 1..12),
        ) {
            let mut sites = [(); 3].map(|()| SiteState::default());
            for (at, text, now, hears) in events {
                let edition = ConfigVersion::after(sites[at].config.as_ref(), Micros(now), SITES[at]);
                let published = PublishedConfig { text: text.to_string(), edition };
                prop_assert_eq!(agree(&mut sites[at], &published), CommandVerdict::Changed);
                for (site, _) in sites.iter_mut().zip(hears).filter(|(_, hears)| *hears) {
                    hear(site, &published);
                }
            }
            for (asking, asked) in [(0, 1), (1, 2), (2, 0), (0, 2), (1, 0)] {
                let known = sites[asking].config.as_ref().and_then(|own| own.edition.clone());
                let news = sites[asked].config.as_ref().and_then(|other| other.update_for(known.as_ref()));
                news.iter().for_each(|news| hear(&mut sites[asking], news));
            }
            let runs = |site: &SiteState| site.config.clone().map(|config| (config.text, config.edition));
            prop_assert!(sites.iter().all(|site| runs(site) == runs(&sites[0])), "{sites:?}");
        }
    }

    /// Otherwise the site's next configuration could get a version that another text already had.
    #[test]
    fn an_edition_never_goes_back() {
        let [earlier, later] =
            [3, 5].map(|applied| ConfigVersion { applied: Micros(applied), site: "sh".into() });
        let mut site = SiteState::default();
        for edition in [later.clone(), earlier] {
            hear(&mut site, &PublishedConfig { text: "a".into(), edition });
        }
        assert_eq!(site.config.and_then(|config| config.edition), Some(later));
    }

    /// An operator who edits the only file and restarts the only node intends that change, but only for that
    /// site.
    #[test]
    fn a_file_that_a_site_took_alone_is_neither_told_nor_undone_until_something_is_applied() {
        let first =
            PublishedConfig { text: "a".into(), edition: ConfigVersion::after(None, Micros(5), "sh") };
        let mut site = SiteState::default();
        hear(&mut site, &first);
        let taken = SiteCommand::Configure {
            text: "file".into(),
            file: Some(7),
            edition: None,
            removed: BTreeSet::new(),
            over: 1,
        };
        assert_eq!(site.apply(taken), CommandVerdict::Changed);
        let own = site.config.clone().expect("it was configured");
        assert!(own.overrules(&first) && own.update_for(Some(&first.edition)).is_none());
        let next =
            PublishedConfig { text: "b".into(), edition: ConfigVersion::after(Some(&own), Micros(1), "bj") };
        assert!(!own.overrules(&next));
    }
}
