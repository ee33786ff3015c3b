//! The introductions of the sections in docs/configuration.md. Links in them are relative to that page.

/// The path and the introduction of each section.
pub const SECTIONS: &[(&str, &str)] = &[
    ("", "These keys go at the top of the file, before any section."),
    (
        "tls",
        "Mutual TLS between nodes. Without this section, nodes do not use TLS. See [Secure the links \
         between nodes](guides/secure-links.md).",
    ),
    (
        "admin",
        "Access to the `admin` address of each node. See [Control access to \
         Weft](guides/control-access.md).",
    ),
    ("admin.tls", "HTTPS for the `admin` addresses. Without this section, they use plain HTTP."),
    (
        "admin.tokens[]",
        "One entry for each person or program that may use the `admin` addresses. `weft token` prints an \
         entry.",
    ),
    (
        "alerts",
        "Where the nodes send critical alerts. Without this section, they send none. See [Send alerts by \
         webhook or email](guides/send-alerts.md).",
    ),
    ("alerts.email", "Sends critical alerts by email."),
    (
        "tracing",
        "Where the nodes send traces of transactions. Without this section, tracing is off. See [Trace a \
         slow change](guides/trace-a-change.md).",
    ),
    ("sites.NAME", "A site, which is usually one data centre."),
    (
        "sites.NAME.instances.NAME",
        "A database at the site: one server, or a primary with its replicas. Elsewhere the instance is \
         called `SITE.NAME`, for example `sh.main`.",
    ),
    (
        "sites.NAME.instances.NAME.apply",
        "A separate account for everything that writes to the replicated tables. The account in `url` then only \
         needs to read them. See [Database requirements](reference/databases.md#a-separate-account-for-writing).",
    ),
    (
        "sites.NAME.instances.NAME.binlog",
        "Keeps an archive of the instance's binlog on each node, and lets replicas connect to it. See \
         [Binlog server](reference/binlog-server.md).",
    ),
    (
        "sites.NAME.instances.NAME.binlog.accounts[]",
        "One entry for each database account that may connect to the binlog server.",
    ),
    (
        "sites.NAME.instances.NAME.binlog.tls",
        "TLS for connections to the binlog server. Without this section, clients can connect only from the \
         node's own machine.",
    ),
    (
        "sites.NAME.instances.NAME.global",
        "Makes the instance the merged binlog of several shards. It replaces `url`, and requires a `binlog` section. \
         See [Global binlog](reference/global-binlog.md).",
    ),
    (
        "sites.NAME.instances.NAME.global.route[]",
        "Renames tables in the log, or logs them from one member only. The first route that selects a table applies.",
    ),
    (
        "sites.NAME.instances.NAME.tls",
        "TLS for Weft's connections to the database. See [Database \
         requirements](reference/databases.md#tls-to-the-database).",
    ),
    (
        "sites.NAME.nodes.NAME",
        "A node at the site. `NAME` is the id that you pass to `weft node --node`. See [Nodes and high \
         availability](reference/cluster.md).",
    ),
    (
        "channels.NAME",
        "A channel replicates a set of tables between two instances. Use `between` for a two-way channel, \
         or `from` and `to` for a one-way channel.",
    ),
    (
        "channels.NAME.limit",
        "The highest rate at which each direction applies changes. See [Pause or throttle \
         replication](guides/pause-and-throttle.md).",
    ),
    (
        "channels.NAME.fuse",
        "The [mass-delete guard](reference/ddl.md#the-mass-delete-guard). It holds a table that would lose \
         more than both `share` and `rows` within one minute.",
    ),
    (
        "channels.NAME.verify",
        "[Continuous comparison](reference/repair.md#continuous-comparison) of the channel's tables. Without this \
         section, a channel that has no `delay` is compared at a load of 1%. `verify = \"off\"` turns that off.",
    ),
    (
        "channels.NAME.webhook",
        "Your own program that decides conflicts, for `conflict = \"webhook\"`. See [Conflict \
         rules](reference/conflicts.md#the-webhook-rule).",
    ),
    (
        "channels.NAME.transform[]",
        "Renames, filters or masks the rows of one table. See [Transforms](reference/transforms.md).",
    ),
    (
        "brokers.NAME",
        "A [message broker](reference/brokers.md) that carries all traffic between some sites. It requires \
         `token_file`. Nodes read this section only at startup.",
    ),
    (
        "homes.NAME",
        "A home map gives each key one site where its rows are written. See [Home sites](reference/home-sites.md).",
    ),
    (
        "feeds.NAME",
        "A feed delivers the changes of an instance's tables to programs or to a sink. See \
         [Feeds](reference/feeds.md).",
    ),
    (
        "feeds.NAME.transform[]",
        "Renames, filters or masks the rows of one table in the feed. See \
         [Transforms](reference/transforms.md).",
    ),
    (
        "sinks.NAME",
        "A message broker or webhook that feeds send their changes to. See [Sinks](reference/sinks.md).",
    ),
    ("sinks.NAME.create_topics", "With this section, a Kafka sink creates the topics that are missing."),
    (
        "sinks.NAME.schema_registry",
        "The schema registry of a Kafka sink with the [format `avro`](reference/formats.md#avro).",
    ),
    (
        "gateway",
        "The listener of the [sync gateway](reference/gateway.md), on each node that has a `gateway` address.",
    ),
    (
        "gateway.tls",
        "HTTPS and HTTP/2 for the `gateway` addresses. Without this section, they use plain HTTP.",
    ),
    (
        "apps.NAME",
        "An application whose browsers and apps read and write tables through the [sync gateway](reference/gateway.md).",
    ),
    (
        "apps.NAME.tokens",
        "The JSON Web Tokens that the application accepts. Only a public, read-only application may omit this section.",
    ),
    (
        "apps.NAME.account",
        "The database account under which the clients' writes run. It is required if a table has a `write` rule.",
    ),
    ("apps.NAME.limits", "What the application may use on each node."),
    (
        "apps.NAME.tables.NAME",
        "One table of the application. The second `NAME` is the table with its schema, in quotes, such as `\"shop.todo\"`.",
    ),
];
