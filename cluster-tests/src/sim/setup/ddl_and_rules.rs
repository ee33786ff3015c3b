//! Derives the extra parameters of the scenes `ddl` and `rules` from the seed.

use rand::rngs::StdRng;
use rand::seq::SliceRandom;
use weft_core::transport::filter::resolver::{PureRule, Rule};

use super::{Scene, Setup, one_of};
use crate::sim::topology::ModelInstanceId;

/// The scenes whose faults they use. No server loses commits in these.
pub const BASE_SCENES: [Scene; 5] =
    [Scene::Conflicts, Scene::Crashes, Scene::Crashes, Scene::Crashes, Scene::TakeOver];

/// The settings of channels that replicate DDL.
#[derive(Debug, Clone, Copy)]
pub struct DdlSetup {
    /// A statement that needs a lock on a table with more rows waits for an operator.
    pub rows_max: Option<u64>,
}

impl Setup {
    /// Completes the setup if one of the two scenes was `asked` for. For any other scene it draws nothing.
    pub(super) fn add_ddl_or_rule(&mut self, asked: Option<Scene>, rng: &mut StdRng) {
        match asked {
            Some(Scene::Ddl) => {
                self.ddl = Some(DdlSetup { rows_max: one_of(rng, &[None, Some(0), Some(4)]) })
            }
            Some(Scene::Rules) => {
                self.rule = Some(self.draw_rule(rng));
                (self.apart, self.sets_again, self.eras) = (false, false, 10);
            }
            _ => return,
        }
        self.loses_racks = false;
    }

    fn draw_rule(&self, rng: &mut StdRng) -> Rule {
        let mut sites: Vec<usize> = (0..self.shape.sites()).collect();
        sites.shuffle(rng);
        let ranked = sites.into_iter().zip(0_u32..).flat_map(|(site, rank)| {
            (0..self.groups).map(move |group| (ModelInstanceId { site, group }.id(), rank))
        });
        let by_value = PureRule::Column("value".to_owned());
        let rules = [
            Rule::Pure(PureRule::SitePriority(ranked.collect())),
            Rule::Pure(by_value.clone()),
            Rule::Webhook { fallback: by_value },
        ];
        one_of(rng, &rules.each_ref()).clone()
    }

    /// The rule by which this site decides conflicts. Only the first site does.
    pub fn rule_at(&self, site: usize) -> Option<&Rule> {
        self.rule.as_ref().filter(|_| site == 0)
    }

    /// With a rule, applications never use this id or a greater one. Such rows are written once, by several sites at a time.
    pub fn first_contested_id(&self) -> u16 {
        self.ids * self.eras + 1
    }
}
