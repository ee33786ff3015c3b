//! Repairs some keys of a table in rounds. Between two rounds, a barrier waits until all changes have arrived
//! everywhere.
//!
//! If a group of keys looks the same before and after a barrier, none of its changes is in flight. The
//! instance with the correct rows then restates them: it logs them again under a new version, so that they
//! replicate. A key counts as repaired only once a later round has seen the result.

use std::collections::{BTreeMap, BTreeSet};

use weft_core::apply::repair::{
    Authority, ChoiceReason, KeyProgress, LedgerTimes, SeenRow, Undecided, groups, restated_version,
};
use weft_core::apply::verify::RowKey;
use weft_core::common::instance::InstanceId;
use weft_core::common::version::Version;

use super::ports::RepairedTable;
use super::rows::{RepairKey, RestatedGroup, RestatedRow, RowDelta, StoredRow};
use crate::arrival::SourceEpochs;
use crate::metrics;

/// The size of a row as JSON up to which hundreds of rows may be held in memory together.
const SMALL_BYTES: usize = 2 << 10;
const ROUNDS_MAX: usize = 8;
/// The most rows that one transaction locks. It also limits the search for rivals, which are rows that share
/// a unique value.
const GROUP_ROWS_MAX: usize = 200;
/// The most keys in one request to a node. The row of each may have 64 KiB.
const REQUEST_KEYS: usize = 100;

/// What each instance has of a key.
#[derive(Debug, PartialEq)]
struct KeyState {
    deltas: Vec<RowDelta>,
    stored: Vec<StoredRow>,
}

impl KeyState {
    fn differs(&self) -> bool {
        self.deltas.iter().any(|delta| *delta != RowDelta::Same)
    }

    fn wrong(&self, right: usize) -> impl Iterator<Item = usize> {
        (0..self.deltas.len()).filter(move |at| self.deltas[*at] != self.deltas[right])
    }
}

type KeyStates = BTreeMap<RowKey, KeyState>;
/// The instance with the correct rows, if there is one, and the reason.
type GroupVerdict = (Option<usize>, String);

/// An instance that has the table.
pub struct RepairedCopy {
    /// The full name of the instance.
    pub instance: String,
    pub id: InstanceId,
    /// The instance receives only the rows that meet a `where` condition.
    pub is_filtered: bool,
}

pub struct RepairArgs<'a> {
    pub channel: &'a str,
    pub copies: Vec<RepairedCopy>,
    /// This many instances, at the start of `copies`, accept writes. Only their rows can be the correct ones.
    pub writers: usize,
    pub authority: Authority,
    /// If false, differences are only reported.
    pub applies: bool,
    /// It is called for each key that differed, once the key is repaired or given up.
    pub report: Box<dyn Fn(RepairKey) + Send + Sync + 'a>,
}

pub struct RepairRounds<'a, T> {
    pub table: T,
    args: RepairArgs<'a>,
    times: LedgerTimes,
    /// The keys that were restated, and have not been seen to be equal yet.
    restated: BTreeMap<RowKey, (Version, RepairKey)>,
    /// The keys that were given up. A later group may contain them again.
    left: BTreeSet<RowKey>,
}

impl<'a, T: RepairedTable> RepairRounds<'a, T> {
    pub fn new(table: T, args: RepairArgs<'a>) -> RepairRounds<'a, T> {
        let (times, restated, left) = Default::default();
        RepairRounds { table, args, times, restated, left }
    }

    /// How many keys were reported as not repaired.
    pub fn unrepaired(&self) -> usize {
        self.left.len()
    }

    /// Repairs or reports those of the keys that differ, and their rivals.
    ///
    /// # Errors
    /// Those of the table.
    pub async fn repair(&mut self, keys: &[RowKey]) -> Result<(), T::Error> {
        let mut open: Vec<RowKey> = keys.iter().filter(|key| !self.left.contains(key)).cloned().collect();
        let (mut before, mut epochs) = (KeyStates::new(), SourceEpochs::default());
        for round in 1..=ROUNDS_MAX {
            let groups = self.groups(&open).await?;
            let now = self.look(&groups.concat()).await?;
            if self.args.applies && round > 1 && self.table.epochs().await? != epochs {
                before.clear();
            }
            let asked = BTreeSet::from_iter(open.drain(..));
            let mut orders = vec![Vec::new(); self.args.writers];
            for group in groups {
                let is_still = group.iter().all(|key| before.get(key) == now.get(key));
                let mut differing = group.clone();
                // In a busy table, some rival always has a change in flight.
                differing.retain(|key| {
                    (is_still || asked.contains(key)) && self.is_open(key, &now[key], before.get(key))
                });
                if round == ROUNDS_MAX {
                    let verdict = (None, "the row is locked or keeps changing; try again later".to_owned());
                    differing.iter().for_each(|key| self.report(key, self.finding(key, &now[key], &verdict)));
                } else if !is_still || differing.is_empty() {
                    open.extend(differing);
                } else if let Some((right, order)) = self.decide(&group, &differing, &now) {
                    orders[right].push(order);
                    open.extend(differing);
                }
            }
            if open.is_empty() {
                break;
            }
            for (right, orders) in orders.iter().enumerate() {
                self.restate(right, orders).await?;
            }
            epochs = self.table.pass_barrier().await?;
            before = now;
        }
        Ok(())
    }

    /// Returns which instance must restate the group, and how. If none must, the differing keys are reported.
    fn decide(
        &mut self,
        group: &[RowKey],
        differing: &[RowKey],
        now: &KeyStates,
    ) -> Option<(usize, RestatedGroup)> {
        let verdict = self.verdict(group, now);
        let order =
            verdict.0.filter(|_| self.args.applies).map(|right| (right, self.order(group, now, right)));
        for key in differing {
            let found = self.finding(key, &now[key], &verdict);
            match &order {
                Some((_, order)) => drop(self.restated.insert(key.clone(), (order.version, found))),
                None => self.report(key, found),
            }
        }
        order
    }

    async fn groups(&mut self, keys: &[RowKey]) -> Result<Vec<Vec<RowKey>>, T::Error> {
        let (mut rivals, mut new) = (Vec::new(), keys.to_vec());
        let mut known = BTreeSet::from_iter(keys.to_vec());
        for _ in 0..GROUP_ROWS_MAX {
            let found = self.table.rivals(&new).await?;
            new = found
                .iter()
                .map(|(_, rival)| rival.clone())
                .filter(|rival| known.insert(rival.clone()))
                .collect();
            rivals.extend(found);
            if new.is_empty() {
                break;
            }
        }
        Ok(groups(keys, &rivals))
    }

    /// The versions are read after the rows, so that no version is older than its row.
    async fn look(&mut self, keys: &[RowKey]) -> Result<KeyStates, T::Error> {
        let rows = self.table.deltas(keys).await?;
        let mut states: Vec<KeyState> =
            rows.into_iter().map(|deltas| KeyState { deltas, stored: Vec::new() }).collect();
        for at in 0..self.args.copies.len() {
            for (keys, states) in keys.chunks(REQUEST_KEYS).zip(states.chunks_mut(REQUEST_KEYS)) {
                let (rows, times) = self.table.look(at, keys.to_vec()).await?;
                states.iter_mut().zip(rows).for_each(|(state, row)| state.stored.push(row));
                if at < self.args.writers {
                    self.times = self.times.and(times);
                }
            }
        }
        Ok(keys.iter().cloned().zip(states).collect())
    }

    /// Whether the key still needs a repair. One that was restated is reported once its outcome is known.
    fn is_open(&mut self, key: &RowKey, now: &KeyState, before: Option<&KeyState>) -> bool {
        let newest =
            |state: &KeyState| state.stored[..self.args.writers].iter().filter_map(|row| row.version).max();
        let restated = self.restated.get(key).map(|(version, _)| *version);
        let progress = KeyProgress::of(now.differs(), restated, before.map(newest), newest(now));
        let is_over = progress == KeyProgress::Over;
        if progress != KeyProgress::Open
            && let Some((_, found)) = self.restated.remove(key)
        {
            let stands = "the row was rewritten but still differs; check the column types and the triggers \
                          at each site";
            let why = if is_over { found.why.clone() } else { stands.to_owned() };
            self.report(key, RepairKey { repaired: is_over, why, ..found });
        }
        !is_over && !self.left.contains(key)
    }

    fn sightings<'s>(&self, group: &[RowKey], now: &'s KeyStates) -> Vec<Vec<SeenRow<&'s RowDelta>>> {
        let of_writers = |state: &'s KeyState| {
            (0..self.args.writers)
                .map(|at| SeenRow { row: &state.deltas[at], version: state.stored[at].version })
                .collect()
        };
        group.iter().map(|key| of_writers(&now[key])).collect()
    }

    fn verdict(&self, group: &[RowKey], now: &KeyStates) -> GroupVerdict {
        let name = |at: usize| &self.args.copies[at].instance;
        let has_rows = |at: usize| group.iter().any(|key| now[key].stored[at].json.is_some());
        let (right, because) =
            match self.args.authority.choose(&self.sightings(group, now), self.times, has_rows) {
                Ok((right, ChoiceReason::Source)) => (right, "it is the source"),
                Ok((right, ChoiceReason::Newest)) => (right, "it has the newest change"),
                Ok((right, ChoiceReason::Authority)) => (right, "it was chosen to win"),
                Err(Undecided::NewerAt(newest)) => {
                    let instead =
                        "omit --right to keep that change, or name the row with --key to overwrite it";
                    return (None, format!("{} has a newer change; {instead}", name(newest)));
                }
                Err(Undecided::NoAuthority) => {
                    return (
                        None,
                        "Weft cannot tell which instance has the correct row; choose one with --right"
                            .to_owned(),
                    );
                }
            };
        match self.obstacle(group, now, right) {
            Some(why) => (None, why),
            None => (Some(right), format!("{} is correct, because {because}", name(right))),
        }
    }

    fn obstacle(&self, group: &[RowKey], now: &KeyStates, right: usize) -> Option<String> {
        if group.len() > GROUP_ROWS_MAX {
            return Some(format!(
                "more than {GROUP_ROWS_MAX} rows hold each other's unique values at different sites; empty \
                 the table at the instance with the wrong rows, after SET sql_log_bin = 0, and copy it again"
            ));
        }
        if let Some((column, instance)) = self.table.lacking(right) {
            return Some(format!(
                "column {column} is missing at {instance}; add the column at {instance} first"
            ));
        }
        let (_, filtered) = self.args.copies.iter().enumerate().find(|(at, copy)| {
            copy.is_filtered && group.iter().any(|key| matches!(now[key].deltas[*at], RowDelta::Extra(_)))
        })?;
        Some(format!(
            "a repair cannot delete rows through the channel's where filter; delete the extra rows at {} \
             yourself",
            filtered.instance
        ))
    }

    fn order(&self, group: &[RowKey], now: &KeyStates, right: usize) -> RestatedGroup {
        let RepairArgs { copies, writers, .. } = &self.args;
        let row = |key: &RowKey| {
            let state = &now[key];
            let replaces =
                state.wrong(right).map(|at| (copies[at].instance.clone(), state.stored[at].clone()));
            RestatedRow {
                key: key.clone(),
                judged: state.stored[right].version,
                replaces: replaces.collect(),
            }
        };
        RestatedGroup {
            version: restated_version(&self.sightings(group, now), self.times, copies[right].id),
            rows: group.iter().map(row).collect(),
            is_small: group
                .iter()
                .flat_map(|key| &now[key].stored[right].json)
                .all(|json| json.len() < SMALL_BYTES),
            clears: group.len() > 1 && copies.len() > *writers,
        }
    }

    async fn restate(&mut self, right: usize, mut groups: &[RestatedGroup]) -> Result<(), T::Error> {
        while let [first, rest @ ..] = groups {
            let mut rows = first.rows.len();
            let fits = |group: &&RestatedGroup| {
                rows += group.rows.len();
                rows <= REQUEST_KEYS
            };
            let some = std::iter::once(first).chain(rest.iter().take_while(fits)).cloned().collect();
            let count = self.table.restate(right, some).await?;
            groups = &groups[count.clamp(1, groups.len())..];
        }
        Ok(())
    }

    fn finding(&self, key: &RowKey, state: &KeyState, (right, why): &GroupVerdict) -> RepairKey {
        let name = |at: usize| self.args.copies[at].instance.clone();
        let mut columns = BTreeSet::new();
        for delta in &state.deltas {
            if let RowDelta::Changed(changed) = delta {
                columns.extend(changed.keys().cloned());
            }
        }
        RepairKey {
            key: self.table.named_key(key).into_iter().collect(),
            missing_at: (0..state.stored.len())
                .filter(|at| state.stored[*at].json.is_none())
                .map(name)
                .collect(),
            columns: columns.into_iter().collect(),
            right: right.map(name),
            wrong: right.iter().flat_map(|right| state.wrong(*right)).map(name).collect(),
            why: why.clone(),
            repaired: false,
        }
    }

    /// Reports the final result for a key.
    pub fn report(&mut self, key: &RowKey, found: RepairKey) {
        self.restated.remove(key);
        self.left.extend((!found.repaired).then(|| key.clone()));
        metrics::REPAIR_ROWS.counter(&[("channel", self.args.channel)]).increment(found.repaired.into());
        (self.args.report)(found);
    }
}
