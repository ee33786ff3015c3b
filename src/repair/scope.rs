//! Which instances have a table. A restated row reaches them all, whichever channel was named.

use weft_core::site::DirectionName;
use weft_core::tables::TableName;

use super::sites::RepairError;
use crate::config::{Channel, Deployment};
use crate::verify::survey::TableCopy;

#[derive(Debug)]
pub struct TableScope {
    /// The channel's first instance, those joined with it both ways, then their one-way targets.
    pub copies: Vec<TableCopy>,
    /// So many of the first may be right.
    pub writers: usize,
    pub directions: Vec<DirectionName>,
    /// Over so many directions a change goes at most.
    pub hops: usize,
    /// A direction that is copying counts as one that does not run: rows that it has yet to bring are no differences.
    pub waits_for_copies: bool,
}

impl TableScope {
    /// `table` as the channel's first instance calls it.
    ///
    /// # Errors
    /// A one-way target gets the table from elsewhere too.
    pub fn of(deployment: &Deployment, channel: &str, table: &TableName) -> Result<TableScope, RepairError> {
        let scope = TableScope::reached(deployment, channel, table);
        match scope.shared_targets(deployment).pop() {
            None => Ok(scope),
            Some((TableCopy { instance, table, .. }, other)) => Err(RepairError::Refused(format!(
                "{table} at {instance} also receives rows from {other}, which a repair would delete; fix the \
                 table at {instance} yourself"
            ))),
        }
    }

    /// The same for a comparison, which changes nothing. So it can leave out another channel's target that gets the table
    /// from elsewhere too.
    ///
    /// # Errors
    /// The channel's own target does.
    pub fn to_compare(
        deployment: &Deployment,
        channel: &str,
        table: &TableName,
    ) -> Result<TableScope, RepairError> {
        let mut scope = TableScope::reached(deployment, channel, table);
        for (TableCopy { instance, table, .. }, other) in scope.shared_targets(deployment) {
            if instance == deployment.channels[channel].directions[0].to {
                return Err(RepairError::Refused(format!(
                    "{table} at {instance} also receives rows from {other}, so it is never compared; if it is \
                     listed as unverified, check it yourself, and then run weft verify dismiss {channel}"
                )));
            }
            scope.copies.retain(|copy| copy.instance != instance);
            scope.directions.retain(|direction| direction.to != instance);
        }
        Ok(scope)
    }

    fn reached(deployment: &Deployment, channel: &str, table: &TableName) -> TableScope {
        let instance = deployment.channels[channel].directions[0].from.clone();
        let first = TableCopy { instance, table: table.clone(), transform: None };
        let mut scope = TableScope {
            copies: vec![first],
            writers: 0,
            directions: Vec::new(),
            hops: 1,
            waits_for_copies: false,
        };
        while scope.writers < scope.copies.len() {
            scope.add_targets(deployment, scope.writers, Channel::is_two_way);
            scope.writers += 1;
        }
        if scope.directions.len() < scope.writers * (scope.writers - 1) {
            scope.hops = scope.writers;
        }
        // A delayed copy differs by design, and gets what is restated in its time.
        let follows = |one: &Channel| !one.is_two_way() && (one.delay.is_none() || one.name == channel);
        (0..scope.writers).for_each(|writer| scope.add_targets(deployment, writer, follows));
        scope
    }

    /// Each one-way target whose table also receives rows from an instance that is no writer, and that instance.
    fn shared_targets<'a>(&self, deployment: &'a Deployment) -> Vec<(TableCopy, &'a str)> {
        let mut shared = Vec::new();
        for copy in &self.copies[self.writers..] {
            let TableCopy { instance, table, .. } = copy;
            let mut into = deployment
                .directions()
                .filter(|(of, one)| one.to == *instance && of.tables_at(instance).chooses(table));
            if let Some((_, other)) = into.find(|(_, one)| self.writer(&one.from).is_err()) {
                shared.push((copy.clone(), other.from.as_str()));
            }
        }
        shared
    }

    /// Where names differ, the configuration has a channel from the first to each of the others: that one is met first.
    fn add_targets(&mut self, deployment: &Deployment, from: usize, takes_part: impl Fn(&Channel) -> bool) {
        let TableCopy { instance, table, .. } = self.copies[from].clone();
        for (channel, one) in deployment.directions().filter(|(_, one)| one.from == instance) {
            if !takes_part(channel) || !channel.tables_at(&instance).chooses(&table) {
                continue;
            }
            self.directions.push(DirectionName {
                channel: channel.name.clone(),
                from: instance.clone(),
                to: one.to.clone(),
            });
            if self.copies.iter().all(|copy| copy.instance != one.to) {
                let transform = channel.transforms(one).of(&table).cloned();
                let table = transform.as_ref().map_or(&table, |transform| transform.target()).clone();
                self.copies.push(TableCopy { instance: one.to.clone(), table, transform });
            }
        }
    }

    /// The instance's index.
    ///
    /// # Errors
    /// Its rows do not reach the others.
    pub fn writer(&self, instance: &str) -> Result<usize, RepairError> {
        let names: Vec<&str> =
            self.copies[..self.writers].iter().map(|copy| copy.instance.as_str()).collect();
        names.iter().position(|name| *name == instance).ok_or_else(|| {
            RepairError::Refused(format!(
                "the table is not replicated from {instance}; --right must be {}",
                names.join(" or ")
            ))
        })
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    /// Of channels such as `a=b` (both ways) and `a>c`.
    fn deployment(channels: &str) -> Deployment {
        let mut text = "cluster = 'shop'\n".to_owned();
        for (site, port) in ["a", "b", "c", "d"].into_iter().zip(7001..) {
            text += &format!("[sites.{site}.instances.m]\nurl = 'mysql://weft@127.0.0.1:1{port}'\n");
            text += &format!("[sites.{site}.nodes.{site}]\npeer = '127.0.0.1:{port}'\n");
            text += &format!("admin = '127.0.0.1:2{port}'\ndata = '{site}'\n");
        }
        for (number, channel) in channels.split(' ').enumerate() {
            let (from, to) = (&channel[..1], &channel[2..]);
            text += &format!("[channels.c{number}]\ntables = ['shop.*']\n");
            text += &match channel.contains('=') {
                true => format!("between = ['{from}.m', '{to}.m']\n"),
                false => format!("from = '{from}.m'\nto = '{to}.m'\n"),
            };
        }
        Deployment::parse(Path::new("weft.toml"), &text).expect("it may run")
    }

    /// The first channel is named. Instances, writers and hops.
    fn scope(channels: &str) -> Result<(String, usize, usize), String> {
        let scope = TableScope::of(&deployment(channels), "c0", &TableName::new("shop", "t"))
            .map_err(|error| error.to_string())?;
        Ok((scope.copies.iter().map(|copy| &copy.instance[..1]).collect(), scope.writers, scope.hops))
    }

    #[test]
    fn whoever_gets_a_restated_row_is_compared() {
        assert_eq!(scope("b=c a=b a=c"), Ok(("bca".into(), 3, 1)));
        assert_eq!(scope("a=b b=c"), Ok(("abc".into(), 3, 3)));
        assert_eq!(scope("a>c b>c a=b"), Ok(("abc".into(), 2, 1)));
        assert_eq!(scope("a>b a>c"), Ok(("abc".into(), 1, 1)));
    }

    #[test]
    fn a_table_that_two_sources_fill_is_refused() {
        assert!(scope("a>c b>c").is_err_and(|why| why.contains("shop.t at c.m also receives rows from b.m")));
    }

    #[test]
    fn a_target_that_two_sources_fill_keeps_no_other_channel_from_being_compared() {
        let (deployment, table) = (deployment("a>d a>c b>c"), TableName::new("shop", "t"));
        let scope = TableScope::to_compare(&deployment, "c0", &table).expect("a and d are compared");
        assert_eq!(Vec::from_iter(scope.copies.iter().map(|copy| copy.instance.as_str())), ["a.m", "d.m"]);
        assert!(scope.directions.iter().all(|direction| direction.to != "c.m"));
        assert!(TableScope::to_compare(&deployment, "c1", &table).is_err());
    }
}
