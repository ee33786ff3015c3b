//! Validates the options of `weft copy start`, and refuses requests that would probably lose rows by mistake.

use super::job::CopyConditions;
use super::pair::TablePair;
use crate::common::instance::DirectionName;

/// The options of `weft copy start`, and the channel that they apply to.
#[derive(Debug, Clone, Copy)]
pub struct CopyOptions<'a> {
    pub direction: &'a DirectionName,
    pub is_two_way: bool,
    /// The instances that the channel replicates from.
    pub sources: &'a [&'a str],
    /// `--table` was given.
    pub names_tables: bool,
    pub anew: bool,
    pub right: Option<&'a str>,
}

impl CopyOptions<'_> {
    /// Why the whole request is refused. `is_at_gap` means that a direction of the channel has lost changes.
    pub fn objection(&self, is_at_gap: bool) -> Option<String> {
        let DirectionName { channel, from, to } = self.direction;
        if is_at_gap && self.names_tables {
            Some(
                "changes were lost, and they may affect any table of the channel; omit --table to \
                 resynchronize all of them"
                    .to_owned(),
            )
        } else if self.anew && self.is_two_way {
            Some(format!(
                "--anew is not allowed in a two-way channel, because writes made at {to} during the copy \
                 would be lost; use --right {from} instead"
            ))
        } else {
            let right = self.right.filter(|right| !self.sources.contains(right))?;
            Some(format!(
                "channel {channel} does not replicate from {right}; --right must be {}",
                self.sources.join(" or ")
            ))
        }
    }

    /// Why one table is refused.
    pub fn refusal(&self, pair: &TablePair, terms: CopyConditions) -> Option<String> {
        let to = &self.direction.to;
        if terms.source_yields && pair.is_target_empty() && pair.source.rows > 0 {
            Some(format!(
                "the table has no rows at {to}, so all its rows at the other sites would be deleted; omit \
                 --right"
            ))
        } else if self.anew && terms.is_fan_in {
            Some(format!(
                "the table at {to} also receives rows from other sources, which it would lose; omit --anew"
            ))
        } else {
            None
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn direction() -> DirectionName {
        DirectionName { channel: "orders".into(), from: "sh.main".into(), to: "bj.main".into() }
    }

    fn one_way(direction: &DirectionName) -> CopyOptions<'_> {
        let sources = &["sh.main"];
        CopyOptions { direction, is_two_way: false, sources, names_tables: false, anew: false, right: None }
    }

    #[test]
    fn a_request_that_would_leave_a_gap_or_lose_writes_is_refused() {
        let direction = direction();
        let plain = one_way(&direction);
        let names = |options: CopyOptions<'_>, is_at_gap: bool, flag: &str| {
            options.objection(is_at_gap).is_some_and(|why| why.contains(flag))
        };
        assert!(names(CopyOptions { names_tables: true, ..plain }, true, "--table"));
        assert!(names(CopyOptions { anew: true, is_two_way: true, ..plain }, false, "--anew"));
        assert!(names(CopyOptions { right: Some("bj.main"), ..plain }, false, "--right"));
        assert_eq!(plain.objection(true), None);
        let all = CopyOptions { names_tables: true, anew: true, right: Some("sh.main"), ..plain };
        assert_eq!(all.objection(false), None);
    }

    #[test]
    fn an_empty_table_is_never_right_and_a_table_with_several_sources_is_never_replaced() {
        let direction = direction();
        let plain = one_way(&direction);
        let yields = CopyConditions { source_yields: true, ..CopyConditions::default() };
        assert!(plain.refusal(&TablePair::with_rows(9, Some(0)), yields).is_some());
        assert!(plain.refusal(&TablePair::with_rows(9, None), yields).is_some());
        assert_eq!(plain.refusal(&TablePair::with_rows(9, Some(1)), yields), None);
        let (pair, fan_in) = (
            TablePair::with_rows(9, Some(1)),
            CopyConditions { is_fan_in: true, ..CopyConditions::default() },
        );
        assert!(CopyOptions { anew: true, ..plain }.refusal(&pair, fan_in).is_some());
        assert_eq!(plain.refusal(&pair, fan_in), None);
    }
}
