//! Describes one direction's place in the deployment, for planning a copy: which other directions bring a
//! table to its target or pass it on, and which instance's rows win.

use std::collections::BTreeSet;

use weft_core::apply::copy::job::CopyConditions;
use weft_core::apply::copy::safety::hides_data;
use weft_core::common::instance::DirectionName;
use weft_core::common::tables::{TableFilter, TableName, may_be_chosen};
use weft_core::transport::filter::transform::TableTransform;

use crate::config::{Channel, Deployment, Direction};
use crate::repair::scope::TableScope;
use crate::repair::sites::RepairError;

/// A direction, with its channel and deployment. Methods take table names as they are at its source.
#[derive(Clone, Copy)]
pub struct CopyRoute<'a> {
    pub deployment: &'a Deployment,
    pub channel: &'a Channel,
    pub direction: &'a Direction,
}

impl<'a> CopyRoute<'a> {
    pub fn all(deployment: &'a Deployment) -> impl Iterator<Item = CopyRoute<'a>> {
        deployment.directions().map(move |(channel, direction)| CopyRoute { deployment, channel, direction })
    }

    pub fn find(deployment: &'a Deployment, channel: &str, to: &str) -> Option<CopyRoute<'a>> {
        CopyRoute::all(deployment).find(|route| route.channel.name == channel && route.direction.to == to)
    }

    pub fn name(self) -> DirectionName {
        let Direction { from, to } = self.direction.clone();
        DirectionName { channel: self.channel.name.clone(), from, to }
    }

    /// Whether it leads from the channel's first instance.
    pub fn is_first(self) -> bool {
        self.channel.directions[0] == *self.direction
    }

    pub fn is_from_global(self) -> bool {
        self.deployment.global(&self.direction.from).is_some()
    }

    pub fn tables(self) -> TableFilter {
        self.channel.tables_at(&self.direction.from)
    }

    /// What `start = "copy"` must copy.
    pub fn contents(self) -> TableFilter {
        self.channel.contents_at(&self.direction.from)
    }

    pub fn carries(self, table: &TableName) -> bool {
        chooses(&self.tables(), table) && (self.channel.stored_objects || !table.is_stored_objects())
    }

    /// Whether the table is copied without an order if the target lacks it. A copy would end the delay of a delayed channel.
    /// If the channel hides any data, a new table may have the same data, and needs a transform of its own.
    /// The same holds for every [downstream](CopyRoute::downstream) direction, because the copy continues there.
    pub fn copies_by_itself(self, table: &TableName) -> bool {
        let (mut next, mut seen) = (vec![(self, table.clone())], BTreeSet::new());
        while let Some((route, table)) = next.pop() {
            let transforms = route.channel.transforms(route.direction);
            if route.channel.delay.is_some() || transforms.hides_data() && transforms.of(&table).is_none() {
                return false;
            }
            if seen.insert((route.name(), table.clone())) {
                let there = route.target_of(&table);
                next.extend(route.downstream(&table).into_iter().map(|onward| (onward, there.clone())));
            }
        }
        self.channel.copies && self.carries(table)
    }

    /// The table's name at the target.
    pub fn target_of(self, table: &TableName) -> TableName {
        self.channel.transforms(self.direction).of(table).map_or(table, TableTransform::target).clone()
    }

    /// Whether the channel masks columns of the table, or leaves rows of it out.
    pub fn hides_data_of(self, table: &TableName) -> bool {
        hides_data(&self.channel.transforms(self.direction), table)
    }

    /// Whether `name` refers to the table at either end, with or without its schema.
    pub fn is_called(self, table: &TableName, name: &str) -> bool {
        [table, &self.target_of(table)].into_iter().any(|one| one.to_string() == name || one.table == name)
    }

    /// The instances at which the table is compared.
    ///
    /// # Errors
    /// A one-way target also receives the table from another source.
    pub fn scope(self, table: &TableName) -> Result<TableScope, RepairError> {
        let at_first = if self.is_first() { table.clone() } else { self.target_of(table) };
        TableScope::of(self.deployment, &self.channel.name, &at_first)
    }

    pub fn terms(self, table: &TableName) -> CopyConditions {
        let is_shared = self.bringing(&self.direction.to, &self.target_of(table)).len() > 1;
        // The members of a global instance each contribute their own rows too.
        let is_fan_in =
            self.is_from_global() || is_shared && !self.channel.is_two_way() && self.scope(table).is_err();
        CopyConditions { is_shared, is_fan_in, source_yields: false }
    }

    /// Whether the target's rows come only from this source, and are replicated no further. Otherwise a row
    /// that blocks a change may be correct, or deleting it would be replicated as the target's own change.
    pub fn is_only_way(self, table: &TableName) -> bool {
        let there = self.target_of(table);
        let mut onward =
            CopyRoute::all(self.deployment).filter(|next| next.direction.from == self.direction.to);
        !self.terms(table).is_shared && !onward.any(|next| next.carries(&there))
    }

    /// The directions into the source whose changes this direction forwards. It does not forward their copied
    /// rows, so it waits for their copies.
    pub fn upstream(self, table: &TableName) -> Vec<DirectionName> {
        let before = self.bringing(&self.direction.from, table).into_iter();
        before.filter(|before| self.passes_on(&before.direction.from, table)).map(CopyRoute::name).collect()
    }

    /// The directions out of the target that pass this one's changes on.
    pub fn downstream(self, table: &TableName) -> Vec<CopyRoute<'a>> {
        let there = self.target_of(table);
        let onward = CopyRoute::all(self.deployment).filter(|next| next.direction.from == self.direction.to);
        onward.filter(|next| next.carries(&there) && next.passes_on(&self.direction.from, &there)).collect()
    }

    /// Orders the writers of `scope` by whose rows win. The source comes before the target, and after any
    /// instance from which it is itself copied. All copies of one configuration get the same order.
    pub fn ranks(self, scope: &TableScope) -> Vec<usize> {
        let copies = |route: &CopyRoute<'_>| {
            route.channel.copies && route.is_first() && scope.directions.contains(&route.name())
        };
        let forward: Vec<&Direction> =
            CopyRoute::all(self.deployment).filter(copies).map(|route| route.direction).collect();
        let mut names = vec![&self.direction.from, &self.direction.to];
        while let Some(before) = forward.iter().find(|one| one.to == *names[0] && !names.contains(&&one.from))
        {
            names.insert(0, &before.from);
        }
        let mut ranks: Vec<usize> = (0..scope.writers).collect();
        ranks.sort_by_key(|at| {
            names.iter().position(|name| **name == scope.copies[*at].instance).unwrap_or(usize::MAX)
        });
        ranks
    }

    /// The directions that replicate this table to the instance.
    fn bringing(self, instance: &str, table: &TableName) -> Vec<CopyRoute<'a>> {
        let into = CopyRoute::all(self.deployment).filter(|other| other.direction.to == instance);
        into.filter(|other| chooses(&other.channel.tables_at(instance), table)).collect()
    }

    fn passes_on(self, origin: &str, table: &TableName) -> bool {
        let id = self.deployment.instances[origin].id;
        let direct = || self.deployment.row_filter(self.channel, self.direction).direct;
        origin != self.direction.to
            && !direct().iter().any(|(of, tables)| *of == id && chooses(tables, table))
    }
}

/// Also tries the filter in lower case, because some servers store only lowercase names.
fn chooses(filter: &TableFilter, table: &TableName) -> bool {
    let chooses = |filter: &TableFilter| match table.is_stored_objects() {
        true => may_be_chosen(filter, table),
        false => filter.chooses(table),
    };
    chooses(filter) || chooses(&filter.in_lower_case())
}
