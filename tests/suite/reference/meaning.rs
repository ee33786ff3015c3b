//! The descriptions of the keys in docs/configuration.md. Links in them are relative to that page.

/// The path, the default as it is written in the file (empty if there is none), and the description of each key.
/// A description has no final period, because the page adds one.
pub const KEYS: &[(&str, &str, &str)] = &[
    (
        "cluster",
        "",
        "The name of the deployment. It must be the same on all nodes. A node with another name is refused",
    ),
    (
        "token_file",
        "",
        "A file with the secret that all nodes share. If a `peer` address is not a loopback address, you \
         must set this key or `[tls]`",
    ),
    ("tls.ca", "", "A PEM file with the CA certificates that sign the nodes' certificates"),
    ("tls.cert", "", "A PEM file with this node's certificate"),
    ("tls.key", "", "A PEM file with this node's private key"),
    (
        "admin.bind_without_credentials",
        "\"loopback\"",
        "Where `admin` addresses may listen while no `tokens` are configured. Only loopback addresses are \
         allowed",
    ),
    ("admin.tls.cert", "", "A PEM file with the server certificate"),
    ("admin.tls.key", "", "A PEM file with the server's private key"),
    (
        "admin.tls.ca",
        "",
        "A PEM file with the CA certificates that sign client certificates. A client can then use its \
         certificate instead of a token",
    ),
    ("admin.tokens[].name", "", "The name of the token's owner, as shown in the audit log"),
    (
        "admin.tokens[].role",
        "",
        "The [role](reference/security.md#roles), which determines what the owner may do",
    ),
    (
        "admin.tokens[].hash",
        "",
        "The hash of the token. You can omit it if the owner uses a client certificate",
    ),
    ("admin.tokens[].feeds", "", "The feeds that the owner may read. The role `admin` may read all feeds"),
    ("alerts.webhook", "", "An `http://` or `https://` URL that receives each notification as JSON"),
    (
        "alerts.format",
        "",
        "The request format that the webhook expects. Without this key, Weft recognizes the four chat services by \
         their URLs, and sends Alertmanager's format to any other URL",
    ),
    (
        "alerts.secret",
        "",
        "The signing secret of a DingTalk or Feishu robot. Use `${NAME}` to keep it out of the file",
    ),
    (
        "alerts.heartbeat",
        "",
        "A URL that every node calls once a minute, so that an outside service can notice when all nodes \
         are down",
    ),
    (
        "alerts.ca",
        "",
        "A PEM file with CA certificates for the receivers, trusted in addition to the public CAs",
    ),
    (
        "alerts.proxy",
        "",
        "An HTTP proxy for the webhook and the heartbeat, as `http://HOST:PORT` or \
         `http://USER:PASSWORD@HOST:PORT`",
    ),
    (
        "alerts.email.relay",
        "",
        "The mail relay: `smtp://host:25`, `smtp+starttls://host:587` or `smtps://host:465`",
    ),
    ("alerts.email.from", "", "The sender's address"),
    ("alerts.email.to", "", "The recipients' addresses"),
    ("alerts.email.user", "", "The user name at the relay. It is allowed only with TLS"),
    ("alerts.email.password", "", "The password at the relay. Use `${NAME}` to keep it out of the file"),
    ("tracing.url", "", "The URL of a collector that accepts OTLP over HTTP"),
    ("tracing.one_in", "1000", "The sampling rate: one in this many transactions is traced"),
    ("tracing.service", "\"weft\"", "The service name in the traces"),
    ("tracing.headers", "{}", "HTTP headers to send with each request, such as the collector's API key"),
    ("tracing.token_file", "", "A file with a bearer token for the collector"),
    (
        "tracing.ca",
        "",
        "A PEM file with the CA certificates that sign the collector's certificate. By default, the public \
         CAs are trusted",
    ),
    ("sites.NAME.zone", "\"\"", "The default `zone` (failure domain) of the site's nodes"),
    (
        "sites.NAME.instances.NAME.url",
        "",
        "`mysql://USER:PASSWORD@HOST:PORT` of the server, or of an address that always leads to the \
         primary",
    ),
    (
        "sites.NAME.instances.NAME.urls",
        "",
        "The URLs of the primary and its replicas. Use this instead of `url` to let Weft follow a \
         [failover](guides/failover.md)",
    ),
    ("sites.NAME.instances.NAME.password_file", "", "A file with the password, if the URL has none"),
    ("sites.NAME.instances.NAME.apply.user", "", "The user name, without the host part"),
    (
        "sites.NAME.instances.NAME.apply.password_file",
        "",
        "A file with the account's password, if it has one",
    ),
    (
        "sites.NAME.instances.NAME.tls.mode",
        "",
        "`required` encrypts the connection but does not verify the server's certificate. \
         `verify-ca` verifies that a CA in `ca` has signed the certificate. `verify-identity` also verifies the \
         host name",
    ),
    (
        "sites.NAME.instances.NAME.tls.ca",
        "",
        "A PEM file with the CA certificates that sign the server's certificate. `verify-ca` requires it. \
         Without it, `verify-identity` trusts the public CAs",
    ),
    (
        "sites.NAME.instances.NAME.buffer",
        "\"64GiB\"",
        "The disk space for the instance's event buffer on each node of the site. Older changes are read \
         from the database's binlog again, if it still has them. The buffer can exceed this size to hold \
         one larger transaction, or until the node has saved its row versions",
    ),
    (
        "sites.NAME.instances.NAME.segment",
        "\"64MiB\"",
        "The size of one file of the event buffer. Space is freed by deleting the oldest file. It can be \
         at most a quarter of `buffer`",
    ),
    (
        "sites.NAME.instances.NAME.conflict_window",
        "\"7d\"",
        "How long Weft remembers the version of a changed row. An incoming change that is older than this \
         is refused if the version of its row is not known",
    ),
    (
        "sites.NAME.instances.NAME.heartbeat",
        "\"1s\"",
        "How often Weft writes a heartbeat row, which lets it measure the lag of an idle database. With \
         `\"off\"`, no heartbeats are written and row versions never expire",
    ),
    (
        "sites.NAME.instances.NAME.binlog.keep",
        "\"64GiB\"",
        "The disk space for the binlog archive on each node",
    ),
    (
        "sites.NAME.instances.NAME.binlog.listen",
        "",
        "Where the binlog server listens on each node: a port, or `HOST:PORT`. A port is open to other \
         machines only if `tls` or `allow_plaintext` is set",
    ),
    (
        "sites.NAME.instances.NAME.binlog.allow_plaintext",
        "false",
        "Allows clients on other machines to read the binlog without TLS",
    ),
    ("sites.NAME.instances.NAME.binlog.accounts[].user", "", "The user name, without the host part"),
    (
        "sites.NAME.instances.NAME.binlog.accounts[].password_file",
        "",
        "A file with the account's password, if it has one",
    ),
    (
        "sites.NAME.instances.NAME.binlog.tls.cert",
        "",
        "A PEM file with the server certificate. It is reloaded when it changes",
    ),
    (
        "sites.NAME.instances.NAME.global.members",
        "",
        "The shards, as full names of instances of the same site",
    ),
    (
        "sites.NAME.instances.NAME.global.tables",
        "",
        "The tables to merge, as patterns of their names at the members",
    ),
    (
        "sites.NAME.instances.NAME.global.server_id",
        "",
        "The server id of the log, which is also its GTID domain on MariaDB. It cannot be changed",
    ),
    (
        "sites.NAME.instances.NAME.global.barrier_interval",
        "\"100ms\"",
        "How often a barrier is written to the members while nothing waits for one",
    ),
    (
        "sites.NAME.instances.NAME.global.route[].tables",
        "",
        "The tables to which the route applies, as patterns of their names at the members",
    ),
    (
        "sites.NAME.instances.NAME.global.route[].to",
        "",
        "The name in the log, such as `shop.orders`. `shop.*` changes only the schema",
    ),
    (
        "sites.NAME.instances.NAME.global.route[].only_from",
        "",
        "The only member whose tables are logged, if every member has a copy of them",
    ),
    ("sites.NAME.instances.NAME.binlog.tls.key", "", "A PEM file with the server's private key"),
    (
        "sites.NAME.nodes.NAME.peer",
        "",
        "The `HOST:PORT` on which the node listens for other nodes, with both TCP and UDP",
    ),
    (
        "sites.NAME.nodes.NAME.advertise",
        "",
        "The `HOST:PORT` that other nodes connect to, if it differs from `peer`",
    ),
    (
        "sites.NAME.nodes.NAME.admin",
        "",
        "The `HOST:PORT` for the console, the metrics and commands. It is required only in this node's own \
         file",
    ),
    (
        "sites.NAME.nodes.NAME.data",
        "",
        "The node's data directory. It is required only in this node's own file",
    ),
    (
        "sites.NAME.nodes.NAME.zone",
        "",
        "The node's failure domain, such as a rack. The default is the site's `zone`",
    ),
    ("channels.NAME.between", "", "The two instances of a two-way channel"),
    ("channels.NAME.from", "", "The source instance of a one-way channel"),
    ("channels.NAME.to", "", "The target instance of a one-way channel"),
    (
        "channels.NAME.tables",
        "",
        "Patterns of the form `schema.table`, in which `*` is a wildcard. A pattern that starts with `!` \
         excludes tables",
    ),
    (
        "channels.NAME.start",
        "\"now\"",
        "Where a new channel starts. `\"copy\"` also [copies the existing \
         rows](guides/copy-existing-data.md). A [position](reference/copy.md#start-positions) is written \
         as `{ \"sh.main\" = \"gtid:…\" }` or `{ \"sh.main\" = \"file:NAME:POSITION\" }`",
    ),
    (
        "channels.NAME.consistency",
        "\"transaction\"",
        "`ordered` commits transactions in the source's order. `transaction` commits each transaction \
         atomically, but may reorder transactions that share no row. `row` keeps only the order of the \
         changes to each row",
    ),
    (
        "channels.NAME.conflict",
        "\"last-write-wins\"",
        "The [conflict rule](reference/conflicts.md). A one-way channel has no conflicts, and always uses \
         `none`",
    ),
    (
        "channels.NAME.column",
        "",
        "For `conflict = \"column\"`: the row with the greater value in this column wins",
    ),
    (
        "channels.NAME.site_priority",
        "",
        "For `conflict = \"site-priority\"`: all sites of the channel, with the highest priority first",
    ),
    (
        "channels.NAME.sums",
        "",
        "For `conflict = \"merge\"`: the columns whose [increments are added \
         up](reference/conflicts.md#the-merge-rule), as patterns of the form `schema.table.column`",
    ),
    (
        "channels.NAME.accept",
        "",
        "Codes of errors of `weft check` that the channel accepts, such as `[\"auto-increment\"]`. A channel with any \
         other error is not applied, and does not start for the first time",
    ),
    (
        "channels.NAME.alert_losses",
        "",
        "Table patterns. When a conflict loses a write to one of these tables, Weft logs the row and \
         raises an alert",
    ),
    (
        "channels.NAME.decides",
        "",
        "The site that decides conflicts under the rules `merge`, `home`, `column`, `site-priority` and `webhook`. \
         The default is the site of the first instance in `between`. If several channels share the tables, \
         the channel whose name sorts first counts",
    ),
    ("channels.NAME.shards", "8", "The number of connections that apply changes to the target in parallel"),
    (
        "channels.NAME.in_flight",
        "\"64MiB\"",
        "The most data that each direction may have fetched but not yet applied. Weft starts with 8 MiB \
         and uses more as the target needs it",
    ),
    (
        "channels.NAME.batch_rows_max",
        "5000",
        "The most rows that are committed in one transaction at the target. They stay locked until the \
         commit. A batch exceeds 10000 rows only if they belong to many tables. The default for a one-way \
         channel is 40000",
    ),
    (
        "channels.NAME.fence_timeout",
        "\"200ms\"",
        "How long a batch may hold its row locks while it waits for Weft to read the target's earlier \
         commits from the binlog. After this time it releases the locks and retries, doubling the time up \
         to 10 seconds",
    ),
    (
        "channels.NAME.ddl",
        "\"stop\"",
        "How [schema changes](reference/ddl.md) are handled. `replicate` runs them at the target, or holds \
         the table for an operator. `ignore` leaves them out. `stop` also leaves them out, but TRUNCATE, \
         DROP and RENAME stop the direction",
    ),
    (
        "channels.NAME.ddl_rows_max",
        "100000",
        "With `ddl = \"replicate\"`, a statement that would block writes to a table with more rows than this is \
         [held](reference/ddl.md#large-tables). A one-way channel has no limit unless this key is set",
    ),
    (
        "channels.NAME.migration_tables",
        "[\"*.django_migrations\", \"*.schema_migrations\", \"*.migrations\", \"*.flyway_schema_history\", \
         \"*.databasechangelog\", \"*.databasechangeloglock\", \"*.alembic_version\", \"*._prisma_migrations\"]",
        "The tables in which a framework [records its migrations](reference/migrations.md#migration-tables). \
         A write to one of them waits until all earlier changes of its direction are applied",
    ),
    (
        "channels.NAME.stored_objects",
        "false",
        "Whether [views, triggers, stored routines and events](reference/stored-objects.md) are copied, replicated and \
         compared too. It requires `ddl = \"replicate\"`",
    ),
    (
        "channels.NAME.fuse.share",
        "\"20%\"",
        "The share of the table's rows that may be deleted within a minute",
    ),
    ("channels.NAME.fuse.rows", "10000", "The number of rows that may be deleted within a minute"),
    (
        "channels.NAME.delay",
        "",
        "For one-way channels only: applies each change this long after its commit, like a [delayed \
         replica](reference/ddl.md#delayed-channels)",
    ),
    (
        "channels.NAME.verify.load",
        "\"3%\"",
        "The share of the time during which the comparison keeps one connection busy at each instance",
    ),
    (
        "channels.NAME.verify.every",
        "\"7d\"",
        "How often every table should be compared. If a pass takes longer, an alert fires",
    ),
    (
        "channels.NAME.replica_lag_max",
        "",
        "Weft applies nothing while a replica listed in the target's `urls` lags by more than this",
    ),
    ("channels.NAME.limit.rows", "", "Rows per second"),
    ("channels.NAME.limit.bytes", "", "Bytes of row events per second"),
    ("channels.NAME.webhook.url", "", "The `http://` or `https://` URL of the program"),
    (
        "channels.NAME.webhook.ca",
        "",
        "A PEM file with the CA certificates that sign the program's certificate. The public CAs are trusted \
         as well",
    ),
    ("channels.NAME.webhook.timeout", "\"2s\"", "The time limit for one attempt"),
    ("channels.NAME.webhook.retries", "3", "The number of further attempts after the first has failed"),
    ("channels.NAME.webhook.concurrency", "8", "The most requests that are in progress at the same time"),
    (
        "channels.NAME.webhook.fallback",
        "\"last-write-wins\"",
        "The rule that decides when all attempts have failed",
    ),
    (
        "channels.NAME.transform[].table",
        "",
        "The table, as `schema.table` at the source. In a two-way channel, use its name at the first \
         instance of `between`",
    ),
    ("channels.NAME.transform[].rename_table", "", "The table's name at the target"),
    (
        "channels.NAME.transform[].rename_columns",
        "",
        "Maps column names at the source to column names at the target",
    ),
    (
        "channels.NAME.transform[].where",
        "",
        "Only rows that match this condition are replicated. For one-way channels only",
    ),
    (
        "channels.NAME.transform[].mask",
        "",
        "Maps column names at the target to `sha256`, `redact` or `null`. `none` delivers a column unchanged \
         although it is computed from a masked one. For one-way channels only",
    ),
    (
        "channels.NAME.transform[].reviewed_at",
        "",
        "The SCN of the newest DDL statement that this transform takes into account. Masks and filters of other \
         names no longer follow the data through statements up to it",
    ),
    (
        "homes.NAME.channel",
        "",
        "A two-way channel that has the tables. The map also covers those that share them",
    ),
    ("homes.NAME.tables", "", "Maps each table, as `schema.table`, to the column that holds its key"),
    ("homes.NAME.by", "", "How a key becomes a bucket. This and the next three keys cannot be changed later"),
    ("homes.NAME.buckets", "", "For `modulo` and `crc32`: the number of buckets"),
    ("homes.NAME.bounds", "", "For `range`: the first key of each bucket after bucket 0, in rising order"),
    ("homes.NAME.values", "", "For `value`: the key of each bucket"),
    (
        "homes.NAME.initial",
        "",
        "Maps sites to their first buckets, such as `\"0-511\"`. It is used only once",
    ),
    (
        "homes.NAME.drain",
        "\"3s\"",
        "How long routers have to react to a move before the old home closes a bucket",
    ),
    (
        "feeds.NAME.from",
        "",
        "The instance whose changes the feed delivers. It does not have to be in a channel",
    ),
    (
        "feeds.NAME.tables",
        "",
        "Table patterns, written as for a channel. The tables do not have to be in a channel",
    ),
    (
        "feeds.NAME.to",
        "",
        "The sink that the feed sends its changes to. Programs can read the feed over HTTP with or without \
         a sink",
    ),
    ("feeds.NAME.start", "\"now\"", "Where the sink starts. `\"copy\"` sends the existing rows first"),
    ("feeds.NAME.transform[].table", "", "The table, as `schema.table` at the instance"),
    ("feeds.NAME.transform[].rename_table", "", "The table's name in the feed"),
    (
        "feeds.NAME.transform[].rename_columns",
        "",
        "Maps column names at the instance to column names in the feed",
    ),
    ("feeds.NAME.transform[].where", "", "Only rows that match this condition are in the feed"),
    (
        "feeds.NAME.transform[].mask",
        "",
        "Maps column names in the feed to `sha256`, `redact` or `null`. `none` delivers a column unchanged \
         although it is computed from a masked one",
    ),
    (
        "feeds.NAME.transform[].reviewed_at",
        "",
        "The SCN of the newest DDL statement that this transform takes into account. Masks and filters of other \
         names no longer follow the data through statements up to it",
    ),
    (
        "brokers.NAME.url",
        "",
        "`amqp[s]://USER@HOST/VHOST`, `nats[+tls]://USER@HOST` or `sqs[+http]://HOST/ACCOUNT`",
    ),
    (
        "brokers.NAME.sites",
        "",
        "Two or more sites. Their nodes reach each other's sites only through the broker",
    ),
    ("brokers.NAME.password_file", "", "A file with the password, which replaces the one in `url`"),
    ("brokers.NAME.ca", "", "A PEM file with CAs that are trusted in addition to the public ones"),
    ("brokers.NAME.cert", "", "A PEM file with a client certificate for the broker"),
    ("brokers.NAME.key", "", "A PEM file with the private key of `cert`"),
    ("brokers.NAME.allow_plaintext", "false", "Allows a password to be sent to another machine without TLS"),
    (
        "brokers.NAME.credentials_file",
        "",
        "For SQS: an AWS credentials file. Without it, the `AWS_` variables apply",
    ),
    ("brokers.NAME.region", "", "The AWS region, which SQS requires"),
    (
        "brokers.NAME.prefix",
        "",
        "Each node reads the queue `PREFIX-NODE`. The default is `weft-CLUSTER-NAME`",
    ),
    ("brokers.NAME.delay_max", "\"5s\"", "The longest round trip through the broker that is not a failure"),
    (
        "sinks.NAME.url",
        "",
        "`kafka://HOST:PORT,…`, `amqp://USER@HOST/VHOST`, `redis://HOST`, `redis+sentinel://HOST,…/NAME` \
         or `http://HOST/PATH`. For TLS, use `kafkas`, `amqps`, `rediss`, `rediss+sentinel` or `https`",
    ),
    (
        "sinks.NAME.password_file",
        "",
        "A file with the password of the URL's user, or with a webhook's bearer token",
    ),
    (
        "sinks.NAME.ca",
        "",
        "A PEM file with the CA certificates that sign the sink's certificate, or with that certificate \
         itself. The public CAs and those of the system are trusted too",
    ),
    ("sinks.NAME.cert", "", "A PEM file with a client certificate"),
    ("sinks.NAME.key", "", "A PEM file with the private key of `cert`, without a passphrase"),
    ("sinks.NAME.allow_plaintext", "false", "Allows a password to be sent to another machine without TLS"),
    (
        "sinks.NAME.proxy",
        "",
        "An HTTP proxy, as `http://HOST:PORT` or `http://USER:PASSWORD@HOST:PORT`. For Kafka, it applies \
         only to the schema registry",
    ),
    (
        "sinks.NAME.format",
        "\"debezium\"",
        "The [format](reference/formats.md) of the messages. Only Kafka can have `avro`",
    ),
    ("sinks.NAME.sasl", "", "For Kafka: how the URL's user logs in. The default is `plain`"),
    (
        "sinks.NAME.create_topics.partitions",
        "",
        "The number of partitions of a new topic. By default, the broker decides",
    ),
    (
        "sinks.NAME.create_topics.replication_factor",
        "",
        "The number of replicas of a new topic. By default, the broker decides",
    ),
    ("sinks.NAME.schema_registry.url", "", "`https://HOST:PORT` or `https://USER@HOST:PORT`"),
    (
        "sinks.NAME.schema_registry.password_file",
        "",
        "A file with the password of the URL's user, or with a bearer token",
    ),
    (
        "sinks.NAME.headers",
        "",
        "For a webhook: more HTTP headers, by name. Their values may contain variables",
    ),
    (
        "sinks.NAME.secret_file",
        "",
        "For a webhook: a file with the secret that [signs its requests](reference/sinks.md#signatures)",
    ),
    (
        "sinks.NAME.exchange",
        "",
        "For RabbitMQ: the exchange that messages are published to. The default is `amq.topic`",
    ),
    (
        "sinks.NAME.topic",
        "",
        "The topic, routing key or stream for a table's rows. It may contain `{instance}`, `{feed}`, \
         `{schema}` and `{table}`. The default is `{instance}.{schema}.{table}`",
    ),
    (
        "sinks.NAME.statements_topic",
        "",
        "The topic for DDL and TRUNCATE statements. By default they are not sent",
    ),
    (
        "sinks.NAME.transactions_topic",
        "",
        "The topic for the `END` line of each transaction. By default these lines are not sent",
    ),
    (
        "sinks.NAME.exactly_once",
        "",
        "For Kafka: commits the messages and the feed's position together in Kafka transactions",
    ),
    ("sinks.NAME.schema", "", "For Kafka: adds the schema that Kafka Connect expects to each message"),
    (
        "sites.NAME.nodes.NAME.gateway",
        "",
        "The `HOST:PORT` on which the node serves the clients of applications. By default it serves none",
    ),
    (
        "gateway.connections",
        "50000",
        "The most open connections on one node. Requests on further connections get status 503",
    ),
    ("gateway.tls.cert", "", "The PEM file with the certificate, followed by any intermediate certificates"),
    ("gateway.tls.key", "", "The PEM file with the certificate's private key"),
    (
        "apps.NAME.instances",
        "",
        "The instances that have the application's tables, at most one for each site",
    ),
    (
        "apps.NAME.origins",
        "",
        "The origins of the web pages that may use the application, such as `https://shop.example`, or `*` for all. By default no web page may",
    ),
    ("apps.NAME.tokens.jwks", "", "The file or HTTPS URL of the JSON Web Key Set"),
    ("apps.NAME.tokens.audience", "", "The value that a token's `aud` claim must have"),
    (
        "apps.NAME.tokens.issuer",
        "",
        "The value that a token's `iss` claim must have. By default it is not checked",
    ),
    (
        "apps.NAME.tokens.ca",
        "",
        "A PEM file with private CAs that are trusted for the URL in `jwks`, besides the public ones",
    ),
    ("apps.NAME.account.user", "", "The account's user name"),
    ("apps.NAME.account.password_file", "", "The file that contains the account's password"),
    (
        "apps.NAME.limits.window",
        "\"256MiB\"",
        "The memory for recent row changes. A client that is further behind gets a new snapshot",
    ),
    (
        "apps.NAME.limits.sessions",
        "8",
        "Database connections, of which half are for snapshots and half for writes",
    ),
    ("apps.NAME.limits.subscriptions", "500000", "Waiting polls and listeners of all users together"),
    ("apps.NAME.limits.subscriptions_per_user", "1000", "Waiting polls and listeners of one user"),
    ("apps.NAME.limits.writes_per_user", "100", "Writes of one user per second"),
    (
        "apps.NAME.tables.NAME.columns",
        "",
        "The columns that clients may read. They must include the primary key",
    ),
    (
        "apps.NAME.tables.NAME.read",
        "",
        "The condition that selects the rows which a client may read, or `public` for all rows without a token",
    ),
    (
        "apps.NAME.tables.NAME.write",
        "",
        "The condition that a row must meet before and after a client changes it. By default the table is read-only",
    ),
    ("apps.NAME.tables.NAME.write_columns", "", "The columns that clients may set. The default is `columns`"),
    (
        "apps.NAME.tables.NAME.index",
        "",
        "The columns by which waiting clients are found. The default is the columns that `read` compares with `=` or `IN`",
    ),
    ("apps.NAME.tables.NAME.document", "", "A JSON column that is a row's whole value in the tree"),
];
