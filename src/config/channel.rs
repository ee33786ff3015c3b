//! Validates a `[channels.NAME]` section and fills in its defaults. A channel says which tables are
//! replicated between two instances, in which directions and by which rules.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use weft_core::apply::hold::delete_guard::DeleteGuardLimit;
use weft_core::apply::hold::migration_tables::MigrationTables;
use weft_core::apply::verify::round::RoundLimits;
use weft_core::capture::binlog::start_position::{NotAStart, StartAt};
use weft_core::capture::ddl::DdlPolicy;
use weft_core::capture::ddl::objects::scope::with_objects;
use weft_core::common::tables::TableFilter;
use weft_core::transport::channel::throttle::RateLimit;
use weft_core::transport::delivery::Consistency;
use weft_core::transport::filter::decide::ConflictRule;
use weft_core::transport::filter::transform::Transforms;

use super::error::ConfigProblem;
use super::raw::verify::RawVerify;
use super::raw::{RawChannel, RawConflict, RawStart};
use super::rule::{self, RuleKind, RuleOptions};
use super::transform;
use super::units::{ByteSize, Count, Percent, Span, within, within_if_set};

/// One direction of a channel, by full instance names.
#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub struct Direction {
    pub from: String,
    pub to: String,
}

/// A validated channel.
#[derive(Debug, Clone)]
pub struct Channel {
    pub name: String,
    /// A one-way channel has one direction, and a two-way channel has two.
    pub directions: Vec<Direction>,
    /// The tables, by their names at the first instance.
    tables: TableFilter,
    /// The transforms of the direction from the first instance to the second.
    transforms: Transforms,
    pub consistency: Consistency,
    /// The rule that the applier uses for incoming changes.
    pub rule: ConflictRule,
    /// The rule that decides conflicts after last-write-wins has been applied. `None` if last-write-wins is
    /// final.
    pub ruling: Option<RuleOptions>,
    /// The full name of the instance that decides conflicts by `ruling`.
    pub decider: Option<String>,
    /// In these tables, each row that lost data in a conflict is reported.
    alert_losses: TableFilter,
    /// The configured start positions, by the full name of the source instance.
    starts: BTreeMap<String, StartAt>,
    /// Set by `start = "copy"`: the channel starts at the current position and copies the existing rows.
    pub copies: bool,
    /// Codes of the errors of `weft check` that do not prevent the channel from starting.
    pub accept: BTreeSet<String>,
    /// The number of parallel connections of each direction, from 1 to 256.
    pub shards: u16,
    /// Bytes of transactions that may be pulled and not yet applied.
    pub in_flight: ByteSize,
    /// The maximum number of rows in one transaction at the target.
    pub batch_rows_max: u32,
    /// How long a batch waits, under lock, for the ledger to catch up.
    pub fence_timeout: Duration,
    /// The limit applies to each direction separately.
    pub limit: RateLimit,
    /// Nothing is applied while a native replica of the target is further behind.
    pub replica_lag_max: Option<Duration>,
    pub ddl: DdlPolicy,
    /// A statement may block writes to a table with up to this many rows. None: to any table.
    pub ddl_rows_max: Option<u64>,
    /// Views, triggers, stored routines and events are copied, replicated and compared too.
    pub stored_objects: bool,
    /// Writes to these tables wait for all earlier changes of their direction.
    pub migration_tables: MigrationTables,
    pub fuse: Option<DeleteGuardLimit>,
    /// Changes are applied this long after their commit.
    pub delay: Option<Duration>,
    /// The limits of the continuous comparison. `None` if tables are compared only on request.
    pub verify: Option<RoundLimits>,
}

impl Channel {
    pub(super) fn check(name: &str, raw: &RawChannel) -> Result<Channel, ConfigProblem> {
        let key = format!("channels.{name}");
        let of = |field: &str| format!("{key}.{field}");
        let directions = directions(&key, raw)?;
        let shards = within(&of("shards"), raw.shards, Count(8), Count(1), Count(256))?;
        let in_flight = (raw.in_flight, ByteSize::mib(64), ByteSize::mib(1), ByteSize::gib(64));
        // Where both sides write, applications wait for the rows that a batch has locked.
        let rows = if directions.len() == 2 { 5_000 } else { 40_000 };
        let rows = (raw.batch_rows_max, Count(rows), Count(1), Count(1_000_000));
        let rows = within(&of("batch_rows_max"), rows.0, rows.1, rows.2, rows.3)?;
        let fence = (raw.fence_timeout, Span::ms(200), Span::ms(1), Span::secs(60));
        let tables = tables(&of("tables"), &raw.tables)?;
        let listed = raw.transform.as_deref().unwrap_or_default();
        let transforms = transform::transforms(&key, listed, &tables, directions.len() == 2)?;
        let ruling = rule::check(&key, raw)?;
        if ruling.is_some() && !transforms.is_empty() {
            return Err(ConfigProblem::Unsupported {
                key: of("transform"),
                what: "transforms together with a conflict rule other than last-write-wins".to_owned(),
                fix: format!("remove {} or the transform", of("conflict")),
            });
        }
        Ok(Channel {
            name: name.to_owned(),
            rule: conflict_rule(&key, raw, directions.len() == 2)?,
            ruling,
            decider: None,
            alert_losses: alert_losses(&key, raw, directions.len() == 2)?,
            ddl: ddl(&key, raw, &transforms)?,
            stored_objects: stored_objects(&key, raw)?,
            ddl_rows_max: ddl_rows_max(&of("ddl_rows_max"), raw, directions.len() == 2)?,
            migration_tables: migration_tables(&of("migration_tables"), raw)?,
            fuse: fuse(&of("fuse"), raw)?,
            delay: delay(&key, raw, directions.len() == 2)?,
            verify: verify(&of("verify"), raw)?,
            starts: starts(&of("start"), raw.start.as_ref(), &directions)?,
            copies: raw.start == Some(RawStart::Copy),
            accept: raw.accept.iter().flatten().cloned().collect(),
            directions,
            tables: transforms.at_source(&tables),
            transforms,
            consistency: raw.consistency.unwrap_or_default(),
            shards: u16::try_from(shards.0).expect("at most 256"),
            in_flight: within(&of("in_flight"), in_flight.0, in_flight.1, in_flight.2, in_flight.3)?,
            batch_rows_max: u32::try_from(rows.0).expect("at most 1000000"),
            fence_timeout: within(&of("fence_timeout"), fence.0, fence.1, fence.2, fence.3)?.0,
            limit: limit(&of("limit"), raw)?,
            replica_lag_max: within_if_set(
                &of("replica_lag_max"),
                raw.replica_lag_max,
                Span::secs(1),
                Span::secs(3_600),
            )?
            .map(|lag| lag.0),
        })
    }

    /// Returns the full names of the channel's two instances, in the order of `between`, or source first.
    pub fn instances(&self) -> impl Iterator<Item = &str> {
        let first = &self.directions[0];
        [first.from.as_str(), first.to.as_str()].into_iter()
    }

    /// The tables, by the names that they have at an instance (full name).
    pub fn tables_at(&self, instance: &str) -> TableFilter {
        match self.directions.first() {
            Some(first) if first.from == instance => self.tables.clone(),
            _ => self.transforms.at_target(&self.tables),
        }
    }

    /// Like [`Channel::tables_at`], but the filter also says whether the channel has stored objects.
    pub fn contents_at(&self, instance: &str) -> TableFilter {
        let tables = self.tables_at(instance);
        if self.stored_objects { with_objects(tables) } else { tables }
    }

    /// Returns the transforms that are applied to rows in this direction.
    pub fn transforms(&self, direction: &Direction) -> Transforms {
        match self.directions.first() == Some(direction) {
            true => self.transforms.clone(),
            false => self.transforms.inverted(),
        }
    }

    /// Returns the configured start position for a source instance (full name). `None` means the current
    /// position.
    pub fn start_at(&self, instance: &str) -> Option<&StartAt> {
        self.starts.get(instance)
    }

    /// Returns the patterns of the columns that are merged as sums. `None` if the channel does not use the
    /// merge rule.
    pub fn sums(&self) -> Option<&[String]> {
        match &self.ruling.as_ref()?.kind {
            RuleKind::Merge(sums) => Some(sums),
            RuleKind::Plain(_) | RuleKind::Webhook(_) | RuleKind::Home => None,
        }
    }

    /// Returns whether this instance (full name) is the one that merges the channel's rows.
    pub fn is_merged_at(&self, instance: &str) -> bool {
        self.sums().is_some() && self.decider.as_deref() == Some(instance)
    }

    /// The tables of `alert_losses`, by the names that they have at an instance (full name).
    pub fn alert_losses_at(&self, instance: &str) -> TableFilter {
        match self.directions[0].from == instance {
            true => self.alert_losses.clone(),
            false => self.transforms.at_target(&self.alert_losses),
        }
    }

    pub fn is_two_way(&self) -> bool {
        self.directions.len() == 2
    }
}

fn clash(key: String, other: String, what: &str, fix: &str) -> ConfigProblem {
    ConfigProblem::Clash { key, other, what: what.to_owned(), fix: fix.to_owned() }
}

fn directions(key: &str, raw: &RawChannel) -> Result<Vec<Direction>, ConfigProblem> {
    let of = |field: &str| format!("{key}.{field}");
    let (a, b, two_way) = match (raw.between.as_deref(), &raw.from, &raw.to) {
        (Some([a, b]), None, None) => (a, b, true),
        (None, Some(from), Some(to)) => (from, to, false),
        (Some(_), None, None) => {
            return Err(ConfigProblem::Malformed {
                key: of("between"),
                cause: "it does not list exactly two instances".to_owned(),
                allowed: "two instances, such as [\"sh.main\", \"bj.main\"]".to_owned(),
            });
        }
        (Some(_), _, _) => {
            let other = if raw.from.is_some() { of("from") } else { of("to") };
            return Err(clash(
                of("between"),
                other,
                "a channel is either two-way (between) or one-way (from and to)",
                "use only one of these forms",
            ));
        }
        (None, Some(_), None) => return Err(ConfigProblem::Missing { key: of("to") }),
        (None, None, Some(_)) => return Err(ConfigProblem::Missing { key: of("from") }),
        (None, None, None) => return Err(ConfigProblem::Missing { key: of("between") }),
    };
    if a == b {
        return Err(ConfigProblem::Malformed {
            key: of(if two_way { "between" } else { "to" }),
            cause: format!("the channel would replicate {a} to itself"),
            allowed: "two different instances".to_owned(),
        });
    }
    let forth = Direction { from: a.clone(), to: b.clone() };
    let back = Direction { from: b.clone(), to: a.clone() };
    Ok(if two_way { vec![forth, back] } else { vec![forth] })
}

fn limit(key: &str, raw: &RawChannel) -> Result<RateLimit, ConfigProblem> {
    let Some(raw) = &raw.limit else { return Ok(RateLimit::default()) };
    let rows = within_if_set(&format!("{key}.rows"), raw.rows, Count(1), Count(100_000_000))?;
    let bytes = within_if_set(&format!("{key}.bytes"), raw.bytes, ByteSize(1 << 10), ByteSize::gib(64))?;
    Ok(RateLimit {
        rows: rows.map(|rows| u64::try_from(rows.0).expect("at least 1")),
        bytes: bytes.map(|bytes| bytes.0),
    })
}

fn ddl(key: &str, raw: &RawChannel, transforms: &Transforms) -> Result<DdlPolicy, ConfigProblem> {
    let renames =
        transforms.list.iter().any(|one| one.rename_table.is_some() || !one.rename_columns.is_empty());
    match raw.ddl.unwrap_or_default() {
        DdlPolicy::Replicate if renames => Err(clash(
            format!("{key}.ddl"),
            format!("{key}.transform"),
            "DDL statements are replicated with the source's table and column names, but a transform \
             renames them",
            "set ddl to \"ignore\" or \"stop\", or move the renamed tables to a separate channel",
        )),
        policy => Ok(policy),
    }
}

fn stored_objects(key: &str, raw: &RawChannel) -> Result<bool, ConfigProblem> {
    let is_on = raw.stored_objects.unwrap_or_default();
    if is_on && raw.ddl != Some(DdlPolicy::Replicate) {
        return Err(clash(
            format!("{key}.stored_objects"),
            format!("{key}.ddl"),
            "views, triggers, stored routines and events can only be replicated together with schema changes",
            "set ddl = \"replicate\", or remove stored_objects",
        ));
    }
    Ok(is_on)
}

fn alert_losses(key: &str, raw: &RawChannel, two_way: bool) -> Result<TableFilter, ConfigProblem> {
    let of = |field: &str| format!("{key}.{field}");
    match raw.alert_losses.as_deref() {
        None | Some([]) => Ok(TableFilter::default()),
        Some(globs) if two_way => tables(&of("alert_losses"), globs),
        Some(_) => Err(clash(
            of("alert_losses"),
            of("from"),
            "a one-way channel does not detect conflicts",
            "remove alert_losses, or use between",
        )),
    }
}

/// Applications do not write at the target of a one-way channel, so it has no limit unless one is set.
fn ddl_rows_max(key: &str, raw: &RawChannel, two_way: bool) -> Result<Option<u64>, ConfigProblem> {
    let rows = within_if_set(key, raw.ddl_rows_max, Count(0), Count(1_000_000_000))?;
    Ok(rows.map(|rows| rows.0.unsigned_abs()).or(two_way.then_some(100_000)))
}

fn migration_tables(key: &str, raw: &RawChannel) -> Result<MigrationTables, ConfigProblem> {
    Ok(match raw.migration_tables.as_deref() {
        None => MigrationTables::default(),
        Some([]) => MigrationTables::new(&TableFilter::default()),
        Some(globs) => MigrationTables::new(&tables(key, globs)?),
    })
}

fn fuse(key: &str, raw: &RawChannel) -> Result<Option<DeleteGuardLimit>, ConfigProblem> {
    let Some(raw) = &raw.fuse else { return Ok(None) };
    let share = within(&format!("{key}.share"), raw.share, Percent(20), Percent(1), Percent(99))?;
    let rows = within(&format!("{key}.rows"), raw.rows, Count(10_000), Count(0), Count(1_000_000_000))?;
    Ok(Some(DeleteGuardLimit { percent: share.0, rows: rows.0.unsigned_abs() }))
}

fn delay(key: &str, raw: &RawChannel, two_way: bool) -> Result<Option<Duration>, ConfigProblem> {
    let of = |field: &str| format!("{key}.{field}");
    let Some(delay) = within_if_set(&of("delay"), raw.delay, Span::secs(1), Span::secs(30 * 86_400))? else {
        return Ok(None);
    };
    if two_way {
        let what = "with a delay in a two-way channel, applications would overwrite changes that have not reached \
             their site yet";
        return Err(clash(of("delay"), of("between"), what, "remove delay, or use from and to"));
    } else if matches!(raw.verify, Some(RawVerify::On(_))) {
        let what = "a delayed target always differs from its source, so the two cannot be compared";
        return Err(clash(of("delay"), of("verify"), what, "remove one of them"));
    }
    Ok(Some(delay.0))
}

fn verify(key: &str, raw: &RawChannel) -> Result<Option<RoundLimits>, ConfigProblem> {
    let raw = match &raw.verify {
        None => return Ok(raw.delay.is_none().then(RoundLimits::default)),
        Some(RawVerify::Off) => return Ok(None),
        Some(RawVerify::On(raw)) => raw,
    };
    let load = within(&format!("{key}.load"), raw.load, Percent(3), Percent(1), Percent(100))?;
    let (week, year) = (Span(RoundLimits::default().every), Span::secs(365 * 86_400));
    let every = within(&format!("{key}.every"), raw.every, week, Span::secs(1), year)?;
    Ok(Some(RoundLimits { load_percent: load.0, every: every.0 }))
}

fn starts(
    key: &str,
    raw: Option<&RawStart>,
    directions: &[Direction],
) -> Result<BTreeMap<String, StartAt>, ConfigProblem> {
    let Some(RawStart::Positions(positions)) = raw else { return Ok(BTreeMap::new()) };
    let sources: Vec<&String> = directions.iter().map(|direction| &direction.from).collect();
    let allowed = format!(
        "a position for a source instance, such as {{ \"{}\" = \"gtid:…\" }} or \"file:NAME:POSITION\"",
        sources[0]
    );
    let malformed =
        |key: String, cause: String| ConfigProblem::Malformed { key, cause, allowed: allowed.clone() };
    if positions.is_empty() {
        return Err(malformed(key.to_owned(), "it is empty".to_owned()));
    }
    let mut starts = BTreeMap::new();
    for (instance, text) in positions {
        let key = format!("{key}.\"{instance}\"");
        if !sources.contains(&instance) {
            return Err(malformed(key, format!("the channel does not read from {instance}")));
        }
        let start = text.parse().map_err(|error: NotAStart| malformed(key, error.to_string()))?;
        starts.insert(instance.clone(), start);
    }
    Ok(starts)
}

fn conflict_rule(key: &str, raw: &RawChannel, two_way: bool) -> Result<ConflictRule, ConfigProblem> {
    let of = |field: &str| format!("{key}.{field}");
    match (raw.conflict, two_way) {
        (None | Some(RawConflict::None), false) => Ok(ConflictRule::None),
        (Some(RawConflict::None), true) => Err(clash(
            of("conflict"),
            of("between"),
            "a two-way channel needs a conflict rule, or the sites would stay different after a conflict",
            "remove conflict, or use from and to",
        )),
        // Here every rule acts as last-write-wins. The channel's own rule decides afterwards.
        (_, true) => Ok(ConflictRule::LastWriteWins),
        (Some(_), false) => Err(clash(
            of("conflict"),
            of("from"),
            "a conflict rule needs a two-way channel, because a one-way channel does not replicate writes \
             at its target",
            "remove conflict, or use between",
        )),
    }
}

pub(super) fn tables(key: &str, globs: &[String]) -> Result<TableFilter, ConfigProblem> {
    let malformed = |cause: String| ConfigProblem::Malformed {
        key: key.to_owned(),
        cause,
        allowed: "patterns of the form schema.table, such as [\"shop.*\", \"!shop.audit_*\"]".to_owned(),
    };
    for glob in globs {
        let body = glob.strip_prefix('!').unwrap_or(glob);
        let matches_something = body.contains('.') || body.contains('*');
        if !matches_something || body.starts_with('!') || body.chars().any(char::is_control) {
            return Err(malformed(format!("{glob:?} is not a table pattern")));
        }
    }
    if globs.iter().all(|glob| glob.starts_with('!')) {
        return Err(malformed("it selects no tables, because it is empty or has only exclusions".to_owned()));
    }
    Ok(TableFilter::new(globs.iter().cloned()))
}
