//! Deliberate bugs in the simulator's models. Each one deprives the real actors of something essential, so
//! that a test can prove that an oracle detects it.

/// What a model, or the wiring of the nodes, does wrong on purpose.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Mutation {
    /// Nodes keep a lease for longer than others wait for them.
    LongLeases,
    /// A target neither kills old owners nor stops them by their epoch.
    NoFence,
    /// A target tells a recovery that nothing was applied.
    NoMarks,
    /// A target does not tell a recovery what was applied above the watermark.
    NoRuns,
    /// Nor the GTIDs of what was applied.
    NoAppliedGtids,
    /// A target claims all that the node remembers to have applied, whatever it has lost since.
    TrustMemory,
    /// A target says that its binlog is empty, so that no batch waits for the ledger.
    NoLedgerWait,
    /// A session continues at a promoted server without a word, so that positions of two servers are compared.
    NoServerInFence,
    /// Marks lose the versions of the rows behind them.
    NoNames,
    /// Links lose evictions, so that each site keeps its own to itself.
    NoEvictionForwarding,
    /// Marks lose the changes that leave no event where they are passed on.
    NoCarriedRows,
    /// A target keeps no record of conflicts.
    NoRecords,
    /// Nor of rows that a change replaced though no version told of them.
    NoGapRecords,
    /// A promoted server claims all GTIDs that were captured.
    NoGtidCheck,
    /// A node's disk forgets the version times that were raised.
    NoRaisedStamps,
    /// Directions are not told that their source is a relay: only its own time counts.
    NoRelayFloor,
    /// Channels begin and end though their sites go on with each other by way of others.
    NoRingRule,
    /// A chunk is read without the last commits, which the pull has brought already.
    StaleChunks,
    /// A chunk is written at once, before the changes that it has seen.
    EarlyChunks,
    /// A target does not tell of its foreign keys that restrict deletes.
    NoRestrictKeys,
    /// Marks lose the rows that are restated because their parent has survived a removal.
    NoRestatements,
    /// A target keeps no record of the DDL statements that it has run.
    NoDdlLog,
    /// A new held-table queue starts after the statement for which it was created.
    LateQueues,
    /// The deciding site closes conflicts without writing the rows that the rule prefers.
    NoRuledRows,
    /// A repair is not told which rows have the same unique value at different sites.
    NoRivals,
    /// A sink acknowledges a batch of which it has stored only a part.
    LossySink,
    /// When its connection breaks, an exactly-once sink commits the messages without the progress.
    StaleSinkProgress,
    /// A dump by GTID for the archive starts one transaction too late.
    LateArchiveDump,
}
