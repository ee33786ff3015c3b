//! Validates a `[homes.NAME]` section. A home map assigns each key to a bucket, and each bucket to the one
//! site that is meant to write its rows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use weft_core::cluster::home::{BUCKETS_MAX, BucketRule, BucketSet, KeyColumns, NotBuckets};
use weft_core::common::instance::DirectionName;
use weft_core::common::tables::TableName;

use super::error::ConfigProblem;
use super::raw::home::{RawBucketRule, RawHome};
use super::units::{Count, Span, within};

/// A validated home map.
#[derive(Debug, Clone)]
pub struct HomeOptions {
    pub name: String,
    pub channel: String,
    pub tables: KeyColumns,
    pub rule: BucketRule,
    /// By site: the buckets that it has when the map is first stored.
    pub initial: BTreeMap<String, BucketSet>,
    /// How long a site reports a bucket as moving before it closes it.
    pub drain: Duration,
    /// By site: the full name of its instance.
    pub instances: BTreeMap<String, String>,
    /// The directions of all two-way channels that have the tables.
    pub directions: Vec<DirectionName>,
    /// The site that decides conflicts, unless the last write wins.
    pub decider: Option<String>,
}

impl HomeOptions {
    /// Checks the section alone. The deployment then adds what follows from the channels.
    pub(super) fn check(name: &str, raw: &RawHome) -> Result<HomeOptions, ConfigProblem> {
        let key = format!("homes.{name}");
        let rule = rule(&key, raw)?;
        let drain = within(&format!("{key}.drain"), raw.drain, Span::secs(3), Span::ms(0), Span::secs(600))?;
        Ok(HomeOptions {
            name: name.to_owned(),
            channel: raw.channel.clone(),
            tables: tables(&format!("{key}.tables"), &raw.tables)?,
            initial: initial(&format!("{key}.initial"), &raw.initial, rule.buckets())?,
            rule,
            drain: drain.0,
            instances: BTreeMap::new(),
            directions: Vec::new(),
            decider: None,
        })
    }

    /// The directions whose source and target are both at these sites.
    pub fn directions_among(&self, sites: &BTreeSet<String>) -> Vec<DirectionName> {
        let is_among =
            |instance: &String| sites.iter().any(|site| self.instances.get(site) == Some(instance));
        self.directions.iter().filter(|one| is_among(&one.from) && is_among(&one.to)).cloned().collect()
    }

    /// The most directions that a change needs to get from one of these sites to another, without the remaining sites.
    /// `None` if some cannot reach each other.
    pub fn hops_among(&self, sites: &BTreeSet<String>) -> Option<usize> {
        let directions = self.directions_among(sites);
        let mut reached: BTreeSet<&String> =
            sites.first().and_then(|site| self.instances.get(site)).into_iter().collect();
        for _ in sites {
            let next: Vec<&String> =
                directions.iter().filter(|one| reached.contains(&one.from)).map(|one| &one.to).collect();
            reached.extend(next);
        }
        let others = sites.len().saturating_sub(1);
        let is_mesh = directions.len() == sites.len() * others;
        (reached.len() == sites.len()).then_some(if is_mesh { 1 } else { others })
    }
}

fn malformed(key: &str, cause: String, allowed: &str) -> ConfigProblem {
    ConfigProblem::Malformed { key: key.to_owned(), cause, allowed: allowed.to_owned() }
}

fn rule(key: &str, raw: &RawHome) -> Result<BucketRule, ConfigProblem> {
    let needed = match raw.by {
        RawBucketRule::Modulo | RawBucketRule::Crc32 => "buckets",
        RawBucketRule::Range => "bounds",
        RawBucketRule::Value => "values",
    };
    let given = [
        ("buckets", raw.buckets.is_some()),
        ("bounds", raw.bounds.is_some()),
        ("values", raw.values.is_some()),
    ];
    if let Some((field, _)) = given.into_iter().find(|(field, is_given)| *is_given && *field != needed) {
        return Err(ConfigProblem::Clash {
            key: format!("{key}.{field}"),
            other: format!("{key}.by"),
            what: format!("this kind of map gets its buckets from the key {needed}"),
            fix: format!("remove {field}"),
        });
    }
    let key = format!("{key}.{needed}");
    let most = usize::from(BUCKETS_MAX);
    match (raw.buckets, &raw.bounds, &raw.values) {
        (Some(_), _, _) => {
            let count = within(&key, raw.buckets, Count(1), Count(1), Count(BUCKETS_MAX.into()))?;
            let count = u16::try_from(count.0).expect("within its range");
            Ok(if raw.by == RawBucketRule::Modulo {
                BucketRule::Modulo(count)
            } else {
                BucketRule::Crc32(count)
            })
        }
        (_, Some(bounds), _) => {
            let allowed = format!("1 to {} rising whole numbers, such as [1000, 5000]", most - 1);
            if !(1..most).contains(&bounds.len()) {
                return Err(malformed(&key, format!("it has {} bounds", bounds.len()), &allowed));
            }
            match bounds.windows(2).find(|pair| pair[0] >= pair[1]) {
                Some(pair) => Err(malformed(&key, format!("{} follows {}", pair[1], pair[0]), &allowed)),
                None => Ok(BucketRule::Range(bounds.iter().map(|bound| bound.0).collect())),
            }
        }
        (_, _, Some(values)) => {
            let allowed = format!("1 to {most} different values, such as [\"north\", \"south\"]");
            if !(1..=most).contains(&values.len()) {
                return Err(malformed(&key, format!("it has {} values", values.len()), &allowed));
            }
            let mut seen = BTreeSet::new();
            match values.iter().find(|value| !seen.insert(*value)) {
                Some(value) => Err(malformed(&key, format!("it lists {value:?} twice"), &allowed)),
                None => Ok(BucketRule::Value(values.clone())),
            }
        }
        (None, None, None) => Err(ConfigProblem::Missing { key }),
    }
}

fn tables(key: &str, raw: &BTreeMap<String, String>) -> Result<KeyColumns, ConfigProblem> {
    let allowed = "tables with their key columns, such as { \"shop.users\" = \"id\" }";
    if raw.is_empty() {
        return Err(malformed(key, "it is empty".to_owned(), allowed));
    }
    let is_name =
        |name: &str| !name.is_empty() && !name.contains(['*', '`']) && !name.contains(char::is_control);
    let entry = |(name, column): (&String, &String)| match name.split_once('.') {
        _ if !is_name(column) => {
            Err(malformed(key, format!("{column:?} is not the name of a column"), allowed))
        }
        Some((schema, table)) if is_name(schema) && is_name(table) => {
            Ok((TableName::new(schema, table), column.clone()))
        }
        _ => Err(malformed(key, format!("{name:?} is not the full name of one table"), allowed)),
    };
    raw.iter().map(entry).collect()
}

fn initial(
    key: &str,
    raw: &BTreeMap<String, String>,
    count: u16,
) -> Result<BTreeMap<String, BucketSet>, ConfigProblem> {
    let allowed = format!(
        "each bucket from 0 to {} at exactly one site, written like {{ sh = \"0-511\", bj = \"512-1023\" }}",
        count - 1
    );
    let refuse = |cause: String| malformed(key, cause, &allowed);
    let all: BucketSet = (0..count).collect();
    let (mut initial, mut given) = (BTreeMap::new(), BucketSet::default());
    for (site, text) in raw {
        let buckets: BucketSet = text.parse().map_err(|error: NotBuckets| refuse(error.to_string()))?;
        let (unknown, twice) = (buckets.difference(&all), buckets.intersection(&given));
        if !unknown.is_empty() {
            return Err(refuse(format!("the map has no buckets {unknown}")));
        } else if !twice.is_empty() {
            return Err(refuse(format!("buckets {twice} are given to {site} and to another site")));
        }
        given = given.union(&buckets);
        initial.insert(site.clone(), buckets);
    }
    match all.difference(&given) {
        missing if missing.is_empty() => Ok(initial),
        missing => Err(refuse(format!("buckets {missing} have no site"))),
    }
}
