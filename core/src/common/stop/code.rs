//! The stable codes of stops and holds. `docs/troubleshooting/stop-codes.md` has an entry for each.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

macro_rules! stop_codes {
    ($($(#[$doc:meta])* $variant:ident = $code:literal,)*) => {
        /// Why something is stopped or held. There is one code for each remedy.
        ///
        /// Users' scripts depend on the spelling of a code, so it never changes.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum StopCode {
            $($(#[$doc])* $variant,)*
        }

        impl StopCode {
            pub const ALL: &[StopCode] = &[$(StopCode::$variant,)*];

            pub const fn as_str(self) -> &'static str {
                match self {
                    $(StopCode::$variant => $code,)*
                }
            }
        }
    };
}

stop_codes! {
    /// The target does not have the table or its database.
    TableMissing = "table-missing",
    /// The target's table lacks a column for which the row has a value.
    ColumnMissing = "column-missing",
    /// A column was renamed at one site only.
    ColumnRenamed = "column-renamed",
    /// The target's table has another primary key than the source's.
    KeyDiffers = "key-differs",
    /// The target's table differs from the source's in another way that keeps rows out.
    TableDiffers = "table-differs",
    /// A column at the target cannot hold the source's value.
    ValueDoesNotFit = "value-does-not-fit",
    /// A constraint, unique key, trigger or partitioning rule at the target rejects the row.
    RowRejected = "row-rejected",
    /// The table has a key whose values Weft cannot compare.
    UnusableKey = "unusable-key",
    /// A channel that resolves conflicts got an update or a delete of a table without a key.
    NoPrimaryKey = "no-primary-key",
    /// A row cannot be decoded or written, and has to be skipped.
    RowUnreadable = "row-unreadable",
    /// The change is older than the row versions that the target's node remembers.
    ConflictWindow = "conflict-window",
    /// After a failover, changes arrive whose increments may have been merged already.
    MergeInDoubt = "merge-in-doubt",
    /// A transform cannot be applied to the row.
    TransformFailed = "transform-failed",

    /// The channel does not replicate DDL, and the statement removes or replaces rows.
    DdlNotReplicated = "ddl-not-replicated",
    /// The statement runs only if an operator passes it.
    DdlNeedsApproval = "ddl-needs-approval",
    /// Weft cannot run the statement at all.
    DdlUnrunnable = "ddl-unrunnable",
    /// The target's server refused the statement.
    DdlFailed = "ddl-failed",
    /// The statement is running, or waits for something that comes before it.
    DdlInProgress = "ddl-in-progress",
    /// A session logged a write as a statement, or without all columns.
    RowsNotLogged = "rows-not-logged",
    /// The mass-delete guard has tripped.
    MassDelete = "mass-delete",

    /// A database server does not answer, or the instance has no primary.
    DatabaseUnavailable = "database-unavailable",
    /// A server does not let Weft's account log in.
    LoginRefused = "login-refused",
    /// Weft's account lacks a privilege.
    MissingPrivilege = "missing-privilege",
    /// The server that Weft must write to is read-only.
    ReadOnly = "read-only",
    /// More than one server of an instance accepts writes.
    SeveralPrimaries = "several-primaries",
    /// A server has a setting with which replication cannot work.
    ServerSetting = "server-setting",
    /// A server has run into a configured limit, or its disk is full.
    ServerLimit = "server-limit",
    /// A server returned an error that has no code of its own.
    ServerError = "server-error",
    /// A table or row in the schema `weft` is missing or damaged.
    WeftSchema = "weft-schema",
    /// The binlog has rows without column names, and the table was altered since.
    DefinitionUnknown = "definition-unknown",
    /// Changes wait for locks or for other work at the target.
    TargetBusy = "target-busy",
    /// A large transaction was interrupted, and is applied again from its start.
    TransactionRestarted = "transaction-restarted",
    /// Changes wait for the channel's `limit` or `replica_lag_max`.
    Throttled = "throttled",

    /// Gap: the server purged binlog files that were not captured yet.
    BinlogPurged = "binlog-purged",
    /// Gap: the binlog is damaged, or has an event that this release cannot read.
    BinlogUnreadable = "binlog-unreadable",
    /// Gap: the server lacks transactions that were already captured.
    TransactionsLost = "transactions-lost",
    /// Gap: a direction needs changes that neither the event buffer nor the source has.
    BufferOverrun = "buffer-overrun",
    /// Gap: changes are lost for another reason.
    ChangesLost = "changes-lost",

    /// A direction needs changes that are older than the event buffer, and the source cannot send them now.
    HistoryUnavailable = "history-unavailable",
    /// A node reads part of the binlog again, because another node took over at an earlier position.
    HistoryReread = "history-reread",
    /// A node reads part of the binlog again, and had to drop its row versions to do so.
    VersionsDropped = "versions-dropped",
    /// Another node cannot be reached.
    NodeUnreachable = "node-unreachable",
    /// A node is starting, is copying from another node, or has no part in its site.
    NodeNotReady = "node-not-ready",
    /// Another node refuses the connection, or runs another configuration.
    PeerRefused = "peer-refused",
    /// A node cannot read or write its data directory.
    NodeStorage = "node-storage",
    /// Another node has taken the work over.
    TakenOver = "taken-over",
    /// A new channel does not start, because `weft check` reports errors.
    CheckFailed = "check-failed",
    /// The channel's `start` is not a usable position in the source's binlog.
    StartInvalid = "start-invalid",

    /// A sink does not answer, or is busy.
    SinkUnreachable = "sink-unreachable",
    /// A sink refuses the login, or lacks something that the feed needs.
    SinkRefused = "sink-refused",
    /// One change of a feed cannot be read, or the sink rejects its message.
    FeedChangeRejected = "feed-change-rejected",
    /// A feed cannot continue from its position.
    FeedPositionLost = "feed-position-lost",
    /// The binlog archive cannot be continued or read.
    ArchiveUnusable = "archive-unusable",
    /// Replicas cannot connect to the binlog server.
    BinlogServerClosed = "binlog-server-closed",

    /// A branch of an XA transaction is still prepared, and a global binlog waits for it.
    XaUndecided = "xa-undecided",
    /// XA transactions of a global binlog wait for each other.
    XaMisused = "xa-misused",
    /// A shard's rows do not fit the merged table of a global binlog.
    ShardsDiffer = "shards-differ",
    /// A foreign key changes rows of a global binlog's tables without logging them.
    CascadeNotLogged = "cascade-not-logged",
    /// A member has lost changes that a global binlog has or needs.
    GlobalChangesLost = "global-changes-lost",
    /// The reachable nodes lack a part of a global binlog that was released.
    GlobalLogLost = "global-log-lost",

    /// A fault in Weft itself.
    InternalError = "internal-error",
    /// The reason comes from another release, which gave it no code that this one knows.
    Other = "other",
}

impl StopCode {
    /// The code with this spelling, if this release knows it.
    pub fn parse(text: &str) -> Option<StopCode> {
        StopCode::ALL.iter().copied().find(|code| code.as_str() == text)
    }

    /// Whether changes are lost. Only then may an operator's resynchronization skip over them.
    pub const fn is_gap(self) -> bool {
        matches!(
            self,
            StopCode::BinlogPurged
                | StopCode::BinlogUnreadable
                | StopCode::TransactionsLost
                | StopCode::BufferOverrun
                | StopCode::ChangesLost
        )
    }
}

impl fmt::Display for StopCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl Serialize for StopCode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

/// A code of a later release is read as [`StopCode::Other`], so that the rest of that node's status stays readable.
impl<'de> Deserialize<'de> for StopCode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<StopCode, D::Error> {
        Ok(StopCode::parse(&String::deserialize(deserializer)?).unwrap_or(StopCode::Other))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_code_comes_back_from_json_and_an_unknown_one_is_no_error() {
        for code in StopCode::ALL {
            let json = serde_json::to_string(code).expect("a string");
            assert_eq!(serde_json::from_str::<StopCode>(&json).ok(), Some(*code));
            assert!(code.as_str().bytes().all(|byte| byte.is_ascii_lowercase() || byte == b'-'), "{code}");
        }
        assert_eq!(serde_json::from_str::<StopCode>("\"not-invented-yet\"").ok(), Some(StopCode::Other));
    }
}
