//! What the keys of the configuration are for: the words of docs/configuration.md.

/// Title, and what is to know of a section, by its path.
pub const SECTIONS: &[(&str, &str)] = &[
    ("", "The first lines of the file, before any section."),
    ("tls", "Nodes show each other certificates: [security](security.md). Left out, they do not."),
    ("admin", "Who may use the `admin` addresses of nodes: [security](security.md)."),
    ("admin.tls", "`admin` addresses speak TLS. Left out, they do not."),
    ("admin.tokens[]", "One entry for each who may use them. `weft token` prints it."),
    ("alerts", "Whom the nodes tell of critical alerts: [messages](messages.md). Left out, nobody."),
    ("alerts.email", "The same by e-mail."),
    (
        "tracing",
        "Where traces of transactions go: [monitoring](monitoring.md#why-did-this-change-take-four-seconds). Left out, \
         nowhere.",
    ),
    ("sites.NAME", "A site, by a name of yours."),
    (
        "sites.NAME.instances.NAME",
        "A database at the site. Elsewhere in the file it is `SITE.NAME`: `sh.main`.",
    ),
    ("sites.NAME.instances.NAME.apply", "Another account for what writes."),
    (
        "sites.NAME.instances.NAME.binlog",
        "Its binlog is kept, and replicas may attach: [binlog server](binlog-server.md).",
    ),
    (
        "sites.NAME.instances.NAME.binlog.accounts[]",
        "One entry for each account of the database that may attach.",
    ),
    (
        "sites.NAME.instances.NAME.binlog.tls",
        "TLS of those sessions. Left out, only the node's own machine attaches.",
    ),
    ("sites.NAME.instances.NAME.tls", "TLS of the sessions with the database: [databases](databases.md)."),
    (
        "sites.NAME.nodes.NAME",
        "A node at the site, by the id that `weft node --node` takes: [cluster](cluster.md).",
    ),
    ("channels.NAME", "What goes from where to where. Either `between`, or `from` and `to`."),
    (
        "channels.NAME.limit",
        "How much each direction applies at most: [spare a target](operations.md#spare-a-target).",
    ),
    (
        "channels.NAME.fuse",
        "A table [is held](tables.md#a-fuse-for-deletes) that would lose more than both of these within a minute.",
    ),
    ("channels.NAME.verify", "The tables are [compared all the time](repair.md#comparing-all-the-time)."),
    ("channels.NAME.webhook", "A program of yours that decides conflicts: [conflicts](conflicts.md)."),
    (
        "channels.NAME.transform[]",
        "What is done to the rows of one table on their way: [transforms](transforms.md).",
    ),
    ("feeds.NAME", "Tables of an instance whose changes programs or a queue get: [feeds](feeds.md)."),
    ("feeds.NAME.transform[]", "What readers get of the rows of one table: [transforms](transforms.md)."),
    ("sinks.NAME", "A queue or a program that feeds go into: [sinks](sinks.md)."),
];

/// Path, default as it would be written (empty: there is none), and meaning.
pub const KEYS: &[(&str, &str, &str)] = &[
    ("cluster", "", "Name of the deployment, the same on all nodes. A node of another one is refused"),
    (
        "token_file",
        "",
        "File with the secret that all nodes share. This or `[tls]` is needed once a `peer` address leaves the machine",
    ),
    ("tls.ca", "", "File with the certificates of who signs those of nodes, as PEM"),
    ("tls.cert", "", "File with this node's certificate"),
    ("tls.key", "", "File with its private key"),
    (
        "admin.bind_without_credentials",
        "\"loopback\"",
        "Where `admin` addresses may be while there are no `tokens`: on the node's own machine alone",
    ),
    ("admin.tls.cert", "", "File with the certificate that is shown"),
    ("admin.tls.key", "", "File with its private key"),
    (
        "admin.tls.ca",
        "",
        "File with the certificates of who signs those of people. Theirs then do for a token",
    ),
    ("admin.tokens[].name", "", "Who has the token, as the audit log says"),
    ("admin.tokens[].role", "", "What they may do"),
    (
        "admin.tokens[].hash",
        "",
        "What the token is known by. May be left out where a certificate does for it",
    ),
    ("admin.tokens[].feeds", "", "The feeds that they may read. An admin may read all"),
    ("alerts.webhook", "", "`http://` or `https://` address that gets each message as JSON"),
    (
        "alerts.heartbeat",
        "",
        "Address that every node calls once a minute, for who notices that all are dead",
    ),
    ("alerts.ca", "", "File with the certificates of who signs the receivers', beside public authorities"),
    ("alerts.email.relay", "", "`smtp://host:25`, `smtp+starttls://host:587` or `smtps://host:465`"),
    ("alerts.email.from", "", "The sender's address"),
    ("alerts.email.to", "", "Who gets them"),
    ("alerts.email.user", "", "Account at the relay; only with TLS"),
    ("alerts.email.password", "", "Its password, best as `${NAME}`"),
    ("tracing.url", "", "Address of a collector that takes OTLP over HTTP"),
    ("tracing.one_in", "1000", "Transactions of which one is traced"),
    ("tracing.service", "\"weft\"", "What the nodes are called among what else is traced"),
    ("tracing.headers", "{}", "What is said with each call, such as a key of the collector's"),
    ("tracing.token_file", "", "File with a bearer token for the collector"),
    (
        "tracing.ca",
        "",
        "File with the certificates of who signs the collector's. Left out, public authorities",
    ),
    ("sites.NAME.zone", "\"\"", "What its nodes fail together with, if they do not say it themselves"),
    (
        "sites.NAME.instances.NAME.url",
        "",
        "`mysql://USER:PASSWORD@HOST:PORT` of the server, or of an address that leads to the primary",
    ),
    ("sites.NAME.instances.NAME.urls", "", "In place of `url`: the primary and its replicas"),
    ("sites.NAME.instances.NAME.password_file", "", "File with the password, where the url has none"),
    ("sites.NAME.instances.NAME.apply.user", "", "Its name"),
    ("sites.NAME.instances.NAME.apply.password_file", "", "File with its password"),
    ("sites.NAME.instances.NAME.tls.mode", "", "`required` does not look at the certificate"),
    ("sites.NAME.instances.NAME.tls.ca", "", "File with the certificates of who signed the server's, as PEM"),
    (
        "sites.NAME.instances.NAME.buffer",
        "\"64GiB\"",
        "Most that the event buffer takes on the disk of each node of the site. What it has given up is read from the \
         database's binlog again, while that is there. It takes more for a larger transaction, or until the ledger is saved",
    ),
    (
        "sites.NAME.instances.NAME.segment",
        "\"64MiB\"",
        "Size of one of its files. The oldest is given up as a whole. At most a quarter of `buffer`",
    ),
    (
        "sites.NAME.instances.NAME.conflict_window",
        "\"7d\"",
        "How long the version of a key is remembered. An older change that meets an unknown row is refused",
    ),
    (
        "sites.NAME.instances.NAME.heartbeat",
        "\"1s\"",
        "How often Weft writes a row of its own, by which the lag of a quiet database is known. `\"off\"`: never, and no version is forgotten after `conflict_window`",
    ),
    (
        "sites.NAME.instances.NAME.binlog.keep",
        "\"64GiB\"",
        "What the archive may take on the disk of each node",
    ),
    (
        "sites.NAME.instances.NAME.binlog.listen",
        "",
        "Where replicas attach on each node: a port, which is open to other machines only with `tls`, or `HOST:PORT`",
    ),
    ("sites.NAME.instances.NAME.binlog.accounts[].user", "", "Its name, without the host"),
    (
        "sites.NAME.instances.NAME.binlog.accounts[].password_file",
        "",
        "File with its password, if it has one",
    ),
    (
        "sites.NAME.instances.NAME.binlog.tls.cert",
        "",
        "Certificate that they are shown, PEM; read again when it changes",
    ),
    ("sites.NAME.instances.NAME.binlog.tls.key", "", "Its key"),
    ("sites.NAME.nodes.NAME.peer", "", "`HOST:PORT` where it listens for other nodes, by TCP and UDP"),
    ("sites.NAME.nodes.NAME.advertise", "", "Where other nodes call it, if that is not `peer`"),
    (
        "sites.NAME.nodes.NAME.admin",
        "",
        "`HOST:PORT` of console, metrics and commands. The node itself needs it, others do not",
    ),
    ("sites.NAME.nodes.NAME.data", "", "Its directory. The node itself needs it, others do not"),
    ("sites.NAME.nodes.NAME.zone", "", "What it fails together with, such as a rack. Else that of the site"),
    ("channels.NAME.between", "", "The two instances that take changes from each other"),
    ("channels.NAME.from", "", "The instance whose changes go to `to`, and none back"),
    ("channels.NAME.to", "", "The instance that they go to"),
    (
        "channels.NAME.tables",
        "",
        "Patterns over `schema.table` with `*`; those with `!` in front take tables out",
    ),
    (
        "channels.NAME.start",
        "\"now\"",
        "Where it begins. `\"copy\"` brings the rows that are there. Positions are `{ \"sh.main\" = \"gtid:…\" }` or `\"file:NAME:POSITION\"`: \
         [existing data](existing-data.md)",
    ),
    (
        "channels.NAME.consistency",
        "\"transaction\"",
        "`ordered`: transactions are committed in the source's order; `transaction`: each as a whole, and those that \
         share no row may pass each other; `row`: only the changes of each row keep their order",
    ),
    (
        "channels.NAME.conflict",
        "\"last-write-wins\"",
        "Who wins a conflict: [conflicts](conflicts.md). With `from` and `to` there are none, and it is `none`",
    ),
    ("channels.NAME.column", "", "For `conflict = \"column\"`: the column whose greater value wins"),
    (
        "channels.NAME.site_priority",
        "",
        "For `conflict = \"site-priority\"`: all its sites, the first of them first",
    ),
    (
        "channels.NAME.sums",
        "",
        "For `conflict = \"merge\"`: the columns that [add up](conflicts.md#merging), as globs over `schema.table.column`",
    ),
    (
        "channels.NAME.alert_losses",
        "",
        "Tables, as globs, of which each row is [told](conflicts.md) that loses a write to a conflict",
    ),
    (
        "channels.NAME.decides",
        "",
        "The site that decides by `merge`, `column`, `site-priority` or `webhook`. Else that of the first instance of the first \
         channel, by name, that shares the tables",
    ),
    ("channels.NAME.shards", "8", "Connections that write at the target at the same time"),
    (
        "channels.NAME.in_flight",
        "\"64MiB\"",
        "Most that is fetched and not yet applied, in each direction; at first 8 MiB, more as the target needs it",
    ),
    (
        "channels.NAME.batch_rows_max",
        "5000",
        "Most rows that are committed together at the target, and locked until then: more than 10000 only where they are of \
         many tables. With `from` and `to` it is 40000",
    ),
    ("channels.NAME.batch_wait_max", "\"0ms\"", "How long a batch waits for more"),
    (
        "channels.NAME.fence_timeout",
        "\"200ms\"",
        "How long a batch that holds locks waits until all that the target committed before is known; then it unlocks \
         and tries again, with twice the time up to 10 seconds",
    ),
    (
        "channels.NAME.ddl",
        "\"stop\"",
        "What becomes of [statements that change tables](tables.md): they run at the target, or their table waits; they \
         are left out; or TRUNCATE, DROP and RENAME stop the direction",
    ),
    ("channels.NAME.fuse.share", "\"20%\"", "Of its rows"),
    ("channels.NAME.fuse.rows", "10000", "A number of rows"),
    (
        "channels.NAME.delay",
        "",
        "One way only: changes are applied [so long after their commit](tables.md#a-delayed-copy)",
    ),
    ("channels.NAME.verify.load", "\"3%\"", "Share of the time for which one session at each instance works"),
    ("channels.NAME.verify.every", "\"7d\"", "A round that takes longer is alerted of"),
    (
        "channels.NAME.replica_lag_max",
        "",
        "Nothing is applied while a replica in the target's `urls` is further behind",
    ),
    ("channels.NAME.limit.rows", "", "Rows a second"),
    ("channels.NAME.limit.bytes", "", "Bytes of row events a second"),
    ("channels.NAME.webhook.url", "", "`http://` address of the program"),
    ("channels.NAME.webhook.timeout", "\"2s\"", "How long one try may take"),
    ("channels.NAME.webhook.retries", "3", "Tries after the first"),
    ("channels.NAME.webhook.concurrency", "8", "Questions at the same time"),
    ("channels.NAME.webhook.fallback", "\"last-write-wins\"", "What decides when all tries fail"),
    (
        "channels.NAME.transform[].table",
        "",
        "`schema.table` at the source; at the first instance of `between`",
    ),
    ("channels.NAME.transform[].rename_table", "", "Its name at the target"),
    (
        "channels.NAME.transform[].rename_columns",
        "",
        "Names of columns at the target, by those at the source",
    ),
    (
        "channels.NAME.transform[].where",
        "",
        "Only rows that fulfil it are at the target. With `from` and `to` alone",
    ),
    (
        "channels.NAME.transform[].mask",
        "",
        "`sha256`, `redact` or `null`, by the column's name at the target. With `from` and `to` alone",
    ),
    ("feeds.NAME.from", "", "The instance. It need not be in a channel"),
    ("feeds.NAME.tables", "", "Patterns, as those of a channel. The tables need not be in one"),
    ("feeds.NAME.to", "", "The sink that it goes into. It can be read over HTTP with and without"),
    (
        "feeds.NAME.start",
        "\"now\"",
        "Where the sink begins. `\"copy\"` gives it the rows that are there first",
    ),
    ("feeds.NAME.transform[].table", "", "`schema.table` at the instance"),
    ("feeds.NAME.transform[].rename_table", "", "Its name in the feed"),
    ("feeds.NAME.transform[].rename_columns", "", "Names of columns in the feed, by those at the instance"),
    ("feeds.NAME.transform[].where", "", "Only rows that fulfil it are in the feed"),
    ("feeds.NAME.transform[].mask", "", "`sha256`, `redact` or `null`, by the column's name in the feed"),
    (
        "sinks.NAME.url",
        "",
        "`kafka://HOST:PORT,…`, `amqp://USER@HOST/VHOST`, `redis://HOST` or `http://HOST/PATH`; with TLS `amqps`, \
         `rediss` and `https`",
    ),
    ("sinks.NAME.password_file", "", "File with the password of the url's user, or a webhook's bearer token"),
    ("sinks.NAME.ca", "", "File with the certificates of who signs the sink's. Left out, public authorities"),
    ("sinks.NAME.exchange", "", "RabbitMQ: where messages are published. Left out, `amq.topic`"),
    (
        "sinks.NAME.topic",
        "",
        "Topic, routing key or stream of a table's rows, with `{instance}`, `{feed}`, `{schema}` and `{table}`. Left out, \
         `{instance}.{schema}.{table}`",
    ),
    ("sinks.NAME.statements_topic", "", "Where DDL and TRUNCATE go. Left out, nowhere"),
    ("sinks.NAME.transactions_topic", "", "Where the `END` of each transaction goes. Left out, nowhere"),
    ("sinks.NAME.exactly_once", "", "Kafka: messages and position are committed in its transactions"),
    ("sinks.NAME.schema", "", "Kafka: each message has the schema that Kafka Connect asks for"),
];

/// Values that the file may have by its form, and that are refused by name: path and value.
pub const NOT_BUILT: &[(&str, &str)] = &[
    ("sites.NAME.instances.NAME.apply", "{ user = \"weft_apply\" }"),
    ("sites.NAME.instances.NAME.tls.mode", "\"verify-ca\""),
    ("channels.NAME.batch_wait_max", "\"1ms\""),
];
