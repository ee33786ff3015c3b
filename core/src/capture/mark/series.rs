//! A GTID in the form that marks store: a number within a series, alike for MariaDB and MySQL.

use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::common::gtid::{Gtid, GtidSource, Interval, MariaDbGtid, NUMBER_MAX};
use crate::common::time::Micros;
use crate::common::transaction::{Body, TransactionHeader};

/// Whether the transaction changes rows or tables.
pub fn is_change(header: &TransactionHeader) -> bool {
    match &header.body {
        Body::Rows(rows) => !rows.rows.is_empty() || rows.part.is_some(),
        Body::Ddl(_) => true,
        Body::Heartbeat { .. } => false,
    }
}

/// Identifies a sequence of GTIDs with increasing numbers: those that one server assigns in one domain, or
/// under one UUID and tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct GtidSeries(pub u64);

impl GtidSeries {
    pub fn of_mariadb(gtid: &MariaDbGtid) -> GtidSeries {
        GtidSeries(u64::from(gtid.domain) << 32 | u64::from(gtid.server_id))
    }

    /// The server id is included because the members of a replication group share a UUID, and each takes its
    /// numbers from its own block.
    pub fn of_mysql(source: &GtidSource, server_id: u32) -> GtidSeries {
        let of_server = xxh3_64_with_seed(&source.uuid.0, u64::from(server_id));
        GtidSeries(xxh3_64_with_seed(source.tag.as_str().as_bytes(), of_server))
    }
}

/// The identity of a transaction on any server, and the epoch in which it was pulled.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PulledGtid {
    pub epoch: u32,
    pub series: GtidSeries,
    pub number: u64,
    pub commit_time: Micros,
    /// The greatest number up to this one that is known to be a change, and not a heartbeat; 0: none.
    pub last_change: u64,
}

impl PulledGtid {
    /// Returns `None` if the transaction has no GTID.
    pub fn of(header: &TransactionHeader) -> Option<PulledGtid> {
        let (series, number) = match header.gtid.as_ref()? {
            Gtid::MariaDb(gtid) => (GtidSeries::of_mariadb(gtid), gtid.sequence),
            Gtid::MySql(gtid) => (GtidSeries::of_mysql(&gtid.source, header.server_id), gtid.number),
        };
        let (epoch, commit_time) = (header.scn.epoch, header.commit_time);
        let last_change = if is_change(header) { number } else { 0 };
        let gtid = PulledGtid { epoch, series, number, commit_time, last_change };
        (1..=NUMBER_MAX).contains(&number).then_some(gtid)
    }

    pub(super) fn alone(&self) -> Interval {
        Interval { first: self.number, last: self.number }
    }

    pub(super) fn and_all_before(&self) -> Interval {
        Interval { first: 1, last: self.number }
    }
}
