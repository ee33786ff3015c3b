//! The descriptions of the keys in docs/configuration.md. Links in them are relative to that page.

mod flows;

use std::sync::LazyLock;

/// The path, the default as it is written in the file (empty if there is none), and the description of each key.
/// A description has no final period, because the page adds one.
type KeyMeaning = (&'static str, &'static str, &'static str);

pub static KEYS: LazyLock<Vec<KeyMeaning>> = LazyLock::new(|| [OF_SITES, flows::KEYS].concat());

const OF_SITES: &[KeyMeaning] = &[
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
];
