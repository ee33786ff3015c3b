//! Finds all instances that have a copy of a table, across channels. A repaired row reaches all of them,
//! whichever channel the operator named.

use weft_core::common::instance::DirectionName;
use weft_core::common::tables::TableName;

use super::sites::RepairError;
use crate::config::{Channel, Deployment};
use crate::verify::survey::TableCopy;

#[derive(Debug)]
pub struct TableScope {
    /// The channel's first instance, then those connected to it by two-way channels, then their one-way
    /// targets.
    pub copies: Vec<TableCopy>,
    /// The number of leading `copies` that accept writes, and so may have the correct rows.
    pub writers: usize,
    pub directions: Vec<DirectionName>,
    /// The maximum number of directions that a change passes through.
    pub hops: usize,
    /// Treats a direction that is copying as not running, because the rows that it has yet to copy are not
    /// differences.
    pub waits_for_copies: bool,
}

impl TableScope {
    /// `table` is the name at the channel's first instance.
    ///
    /// # Errors
    /// A one-way target also receives the table from another source.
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

    /// Like [`Self::of`], for a comparison. That changes nothing, so it can omit another channel's target
    /// that has a second source for the table.
    ///
    /// # Errors
    /// The channel's own target has a second source for the table.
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
        // A delayed target differs by design, and receives repaired rows after its delay.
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

    /// Adds the targets of one instance. If table names differ, the configuration has a channel from the
    /// first instance to each other one, and that channel is visited first.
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

    /// Returns the index of an instance that accepts writes.
    ///
    /// # Errors
    /// The instance's rows are not replicated to the others.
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

    /// A deployment with channels such as `a=b` (two-way) and `a>c` (one-way).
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

    /// Describes the scope of the first channel: its instances, writers and hops.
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
