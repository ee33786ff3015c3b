//! Some keys of a table, round after round with a barrier between.
//!
//! A group that looks the same before and behind a barrier has nothing under way: it is judged, and restated. A key counts
//! as repaired only once a later round sees that.

use std::collections::{BTreeMap, BTreeSet};

use weft_actors::metrics;
use weft_core::instance::InstanceId;
use weft_core::repair::{
    Authority, Ground, KeyProgress, LedgerTimes, SeenRow, Undecided, groups, restated_version,
};
use weft_core::verify::{RowKey, SurveyCursor};
use weft_core::version::Version;

use super::barrier::{self, SourceEpochs};
use super::keyless;
use super::report::{OrderedKey, RepairKey};
use super::scope::TableScope;
use super::sites::{
    RepairAnswer, RepairError, RepairRequest, RepairSites, RestatedGroup, RestatedRow, StoredRow,
};
use crate::verify::survey::{RowDelta, Survey};

/// A table is left at so many keys that are not mended: they are kept in memory.
const LEFT_MAX: usize = 100_000;
/// Of a row as JSON. Larger ones are not held in memory by the hundred.
const SMALL_BYTES: usize = 2 << 10;
const ROUNDS_MAX: usize = 8;
/// Rows that one transaction locks. No rivals are looked for further away either.
const GROUP_ROWS_MAX: usize = 200;
/// Keys of one request to a node: each may come with 64 KiB.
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
/// Who is right, if anybody is, and why.
type GroupVerdict = (Option<usize>, String);

/// On whose word rows are mended.
pub struct MendTerms<'a> {
    pub channel: &'a str,
    /// For the conflict log.
    pub who: &'a str,
    pub authority: Authority,
    /// Else they are only reported.
    pub applies: bool,
}

pub struct TableMender<'a> {
    sites: &'a dyn RepairSites,
    terms: MendTerms<'a>,
    /// Is told of each key that differed, once it is mended or left.
    report: Box<dyn Fn(RepairKey) + Send + Sync + 'a>,
    scope: TableScope,
    survey: Survey,
    times: LedgerTimes,
    /// Not seen to be equal yet.
    restated: BTreeMap<RowKey, (Version, RepairKey)>,
    /// A group may reach into the next stretch.
    left: BTreeSet<RowKey>,
}

impl<'a> TableMender<'a> {
    /// # Errors
    /// Here and below: a site is away, or the table cannot be compared.
    pub async fn open(
        sites: &'a dyn RepairSites,
        scope: TableScope,
        terms: MendTerms<'a>,
        report: impl Fn(RepairKey) + Send + Sync + 'a,
    ) -> Result<TableMender<'a>, RepairError> {
        barrier::require_running(sites, &scope).await?;
        let survey = Survey::open(&scope.copies, |instance| sites.server(instance)).await?;
        let (times, restated, left) = Default::default();
        Ok(TableMender { sites, terms, report: Box::new(report), scope, survey, times, restated, left })
    }

    /// The rows whose keys an operator has named.
    pub async fn mend_typed(&mut self, typed: &[OrderedKey]) -> Result<(), RepairError> {
        let key = |key: &OrderedKey| match key {
            OrderedKey::Text(text) => self.survey.typed_key(text),
            OrderedKey::Columns(columns) => self.survey.key_by_columns(columns),
        };
        let keys: Vec<RowKey> = typed.iter().map(key).collect::<Result<_, _>>()?;
        self.mend(&keys).await
    }

    /// A column of an instance that may be right, and another instance that lacks it. It is not compared.
    pub fn lacking(&self) -> Option<(&str, &str)> {
        (0..self.scope.writers).find_map(|writer| self.survey.lacking(writer))
    }

    /// See [`Survey::aim`].
    pub fn aim(&self, cursor: &mut SurveyCursor) {
        self.survey.aim(cursor);
    }

    /// The rows behind the cursor, some seconds' worth. Gives how many of the table's are done; None: all were.
    pub async fn mend_stretch(&mut self, cursor: &mut SurveyCursor) -> Result<Option<u64>, RepairError> {
        if self.left.len() >= LEFT_MAX {
            let left = self.left.len();
            return Err(RepairError::Refused(format!(
                "the comparison stopped after {left} keys that differ; repair them, and then run the \
                 command again"
            )));
        }
        let Some(keys) = self.survey.suspects(cursor).await? else { return Ok(None) };
        if !keys.is_empty() {
            self.mend(&keys).await?;
        }
        Ok(Some(cursor.rows / (self.scope.copies.len() as u64 - 1)))
    }

    /// Of rows as the conflict log has them. One whose key cannot be read there is left out.
    pub async fn mend_rows(&mut self, rows: &[String]) -> Result<(), RepairError> {
        let keys: BTreeSet<RowKey> = rows.iter().filter_map(|row| self.survey.key_of(row)).collect();
        self.mend(&Vec::from_iter(keys)).await
    }

    pub async fn mend(&mut self, keys: &[RowKey]) -> Result<(), RepairError> {
        if self.survey.is_keyless() && !keys.is_empty() {
            let found =
                keyless::finding(self.sites, &self.scope, &mut self.survey, self.terms.channel).await?;
            found.into_iter().for_each(|found| self.report(&RowKey(Vec::new()), found));
            return Ok(());
        }
        let mut open: Vec<RowKey> = keys.iter().filter(|key| !self.left.contains(key)).cloned().collect();
        let (mut before, mut epochs) = (KeyStates::new(), SourceEpochs::default());
        for round in 1..=ROUNDS_MAX {
            let groups = self.groups(&open).await?;
            let now = self.look(&groups.concat()).await?;
            if self.terms.applies && round > 1 && barrier::epochs(self.sites, &self.scope).await? != epochs {
                before.clear();
            }
            let asked = BTreeSet::from_iter(open.drain(..));
            let mut orders = vec![Vec::new(); self.scope.writers];
            for group in groups {
                let is_still = group.iter().all(|key| before.get(key) == now.get(key));
                let mut differing = group.clone();
                // In a busy table there is always some rival under way.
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
            epochs = barrier::pass(self.sites, &self.scope).await?;
            before = now;
        }
        Ok(())
    }

    /// Who is to restate the group, and how; None: its keys that differ are only reported.
    fn decide(
        &mut self,
        group: &[RowKey],
        differing: &[RowKey],
        now: &KeyStates,
    ) -> Option<(usize, RestatedGroup)> {
        let verdict = self.verdict(group, now);
        let order =
            verdict.0.filter(|_| self.terms.applies).map(|right| (right, self.order(group, now, right)));
        for key in differing {
            let found = self.finding(key, &now[key], &verdict);
            match &order {
                Some((_, order)) => drop(self.restated.insert(key.clone(), (order.version, found))),
                None => self.report(key, found),
            }
        }
        order
    }

    async fn groups(&mut self, keys: &[RowKey]) -> Result<Vec<Vec<RowKey>>, RepairError> {
        let (mut rivals, mut new) = (Vec::new(), keys.to_vec());
        let mut known = BTreeSet::from_iter(keys.to_vec());
        for _ in 0..GROUP_ROWS_MAX {
            let found = self.survey.rivals(&new).await?;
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

    /// Versions are asked for behind the rows, so that none is older than its row.
    async fn look(&mut self, keys: &[RowKey]) -> Result<KeyStates, RepairError> {
        let rows = self.survey.rows(keys).await?;
        let mut states: Vec<KeyState> =
            rows.into_iter().map(|deltas| KeyState { deltas, stored: Vec::new() }).collect();
        for (at, copy) in self.scope.copies.iter().enumerate() {
            for (keys, states) in keys.chunks(REQUEST_KEYS).zip(states.chunks_mut(REQUEST_KEYS)) {
                let request = RepairRequest::Look { table: copy.table.clone(), keys: keys.to_vec() };
                let (rows, times) = match self.sites.ask(&copy.instance, request).await? {
                    RepairAnswer::Looked(rows, times) if rows.len() == keys.len() => (rows, times),
                    other => return Err(other.into()),
                };
                states.iter_mut().zip(rows).for_each(|(state, row)| state.stored.push(row));
                if at < self.scope.writers {
                    self.times = self.times.and(times);
                }
            }
        }
        Ok(keys.iter().cloned().zip(states).collect())
    }

    /// Whether the key still needs a repair. One that was restated is reported once its outcome is known.
    fn is_open(&mut self, key: &RowKey, now: &KeyState, before: Option<&KeyState>) -> bool {
        let newest =
            |state: &KeyState| state.stored[..self.scope.writers].iter().filter_map(|row| row.version).max();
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
            (0..self.scope.writers)
                .map(|at| SeenRow { row: &state.deltas[at], version: state.stored[at].version })
                .collect()
        };
        group.iter().map(|key| of_writers(&now[key])).collect()
    }

    fn verdict(&self, group: &[RowKey], now: &KeyStates) -> GroupVerdict {
        let name = |at: usize| &self.scope.copies[at].instance;
        let has_rows = |at: usize| group.iter().any(|key| now[key].stored[at].json.is_some());
        let (right, because) =
            match self.terms.authority.choose(&self.sightings(group, now), self.times, has_rows) {
                Ok((right, Ground::Source)) => (right, "it is the source"),
                Ok((right, Ground::Newest)) => (right, "it has the newest change"),
                Ok((right, Ground::Authority)) => (right, "it was chosen to win"),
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
        if let Some((column, instance)) = self.survey.lacking(right) {
            return Some(format!(
                "column {column} is missing at {instance}; add the column at {instance} first"
            ));
        }
        let (_, filtered) = self.scope.copies.iter().enumerate().find(|(at, copy)| {
            copy.transform.as_ref().is_some_and(|transform| transform.condition.is_some())
                && group.iter().any(|key| matches!(now[key].deltas[*at], RowDelta::Extra(_)))
        })?;
        Some(format!(
            "a repair cannot delete rows through the channel's where filter; delete the extra rows at {} \
             yourself",
            filtered.instance
        ))
    }

    fn order(&self, group: &[RowKey], now: &KeyStates, right: usize) -> RestatedGroup {
        let TableScope { copies, writers, .. } = &self.scope;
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
            version: restated_version(
                &self.sightings(group, now),
                self.times,
                InstanceId::of(&copies[right].instance),
            ),
            rows: group.iter().map(row).collect(),
            is_small: group
                .iter()
                .flat_map(|key| &now[key].stored[right].json)
                .all(|json| json.len() < SMALL_BYTES),
            clears: group.len() > 1 && copies.len() > *writers,
        }
    }

    async fn restate(&self, right: usize, mut groups: &[RestatedGroup]) -> Result<(), RepairError> {
        let (sites, copy) = (self.sites, &self.scope.copies[right]);
        while let [first, rest @ ..] = groups {
            let mut rows = first.rows.len();
            let fits = |group: &&RestatedGroup| {
                rows += group.rows.len();
                rows <= REQUEST_KEYS
            };
            let some = std::iter::once(first).chain(rest.iter().take_while(fits)).cloned().collect();
            let (channel, who, table) =
                (self.terms.channel.to_owned(), self.terms.who.to_owned(), copy.table.clone());
            match sites
                .ask(&copy.instance, RepairRequest::Restate { channel, who, table, groups: some })
                .await?
            {
                RepairAnswer::Handled(count) => groups = &groups[count.clamp(1, groups.len())..],
                other => return Err(other.into()),
            }
        }
        Ok(())
    }

    fn finding(&self, key: &RowKey, state: &KeyState, (right, why): &GroupVerdict) -> RepairKey {
        let name = |at: usize| self.scope.copies[at].instance.clone();
        let mut columns = BTreeSet::new();
        for delta in &state.deltas {
            if let RowDelta::Changed(changed) = delta {
                columns.extend(changed.keys().cloned());
            }
        }
        RepairKey {
            key: self.survey.named_key(key).into_iter().collect(),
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

    fn report(&mut self, key: &RowKey, found: RepairKey) {
        self.restated.remove(key);
        self.left.extend((!found.repaired).then(|| key.clone()));
        metrics::REPAIR_ROWS.counter(&[("channel", self.terms.channel)]).increment(found.repaired.into());
        (self.report)(found);
    }
}
