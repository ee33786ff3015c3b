#!/usr/bin/env python3
"""Writes the dashboards to dashboards/*.json, for Grafana 10 or later; with --check it only says whether they are so.

The one place to change them. Whoever is woken reads a dashboard from the left to the right and downwards: what state
things are in, how far changes lag, how many conflict, how much there is. Colours turn where an alert would.
"""

import json
import pathlib
import sys

FOLDER = pathlib.Path(__file__).parent / "dashboards"
SOURCE = {"type": "prometheus", "uid": "${datasource}"}
DIRECTION = "{{channel}}: {{source}} → {{target}}"
GREEN, YELLOW, RED, BLUE = "green", "yellow", "red", "blue"


def thresholds(*steps):
    """The colour from each value on; the first step holds for all that is less."""
    return {"mode": "absolute", "steps": [{"value": value, "color": color} for value, color in steps]}


def words(texts):
    """Shows a number as a word in a colour."""
    options = {str(value): {"text": text, "color": color, "index": value} for value, (text, color) in texts.items()}
    return {"type": "value", "options": options}


def panel(kind, title, about, queries, unit, options, defaults=None, custom=None, **more):
    """A panel of plugin `kind`. `queries`: pairs of an expression and the legend of its series."""
    targets = [
        {"refId": "ABCDEF"[at], "datasource": SOURCE, "editorMode": "code", "expr": expr, "legendFormat": legend}
        | ({"instant": True, "range": False} if kind in ("stat", "table") else {"range": True})
        | ({"format": "table"} if kind == "table" else {})
        for at, (expr, legend) in enumerate(queries)
    ]
    shown = {"unit": unit, "thresholds": thresholds((None, GREEN)), "custom": custom or {}} | (defaults or {})
    return {
        "type": kind,
        "title": title,
        "description": about,
        "datasource": SOURCE,
        "targets": targets,
        "options": options,
        "fieldConfig": {"defaults": shown, "overrides": []},
    } | more


def stat(title, about, expr, unit="short", steps=((None, GREEN), (1, RED)), legend="", **defaults):
    """One number, whose colour says whether it is well."""
    options = {
        "graphMode": "none",
        "colorMode": "background_solid",
        "justifyMode": "center",
        "textMode": "value_and_name" if legend else "value",
        "wideLayout": True,
        "showPercentChange": False,
        "percentChangeColorMode": "standard",
        "orientation": "auto",
        "reduceOptions": {"calcs": ["lastNotNull"], "fields": "", "values": False},
    }
    defaults = {"thresholds": thresholds(*steps)} | defaults
    return panel("stat", title, about, [(expr, legend)], unit, options, defaults)


def graph(title, about, queries, unit="short", limit=None, **defaults):
    """Lines over time. `limit`: where an alert begins, drawn as a dashed line."""
    custom = {
        "drawStyle": "line",
        "lineWidth": 1,
        "fillOpacity": 10,
        "showPoints": "never",
        "spanNulls": False,
        "axisSoftMin": 0,
        "thresholdsStyle": {"mode": "off" if limit is None else "dashed"},
    }
    options = {
        "legend": {"displayMode": "list", "placement": "bottom", "showLegend": True, "calcs": []},
        "tooltip": {"mode": "multi", "sort": "desc"},
    }
    steps = [(None, GREEN)] + ([] if limit is None else [(limit, RED)])
    defaults = {"thresholds": thresholds(*steps), "color": {"mode": "palette-classic-by-name"}} | defaults
    return panel("timeseries", title, about, queries, unit, options, defaults, custom)


def timeline(title, about, expr, legend, texts):
    """What state each thing was in, and since when."""
    options = {
        "showValue": "auto",
        "rowHeight": 0.8,
        "mergeValues": True,
        "alignValue": "left",
        "legend": {"displayMode": "list", "placement": "bottom", "showLegend": False, "calcs": []},
        "tooltip": {"mode": "single", "sort": "none"},
    }
    custom = {"lineWidth": 0, "fillOpacity": 80}
    defaults = {"mappings": [words(texts)], "color": {"mode": "thresholds"}}
    return panel("state-timeline", title, about, [(expr, legend)], "none", options, defaults, custom)


def table(title, about, expr, columns, empty, colors):
    """Rows of labels. `columns`: the labels that are shown, in order, with their headings; `Value` is a time in
    milliseconds. `colors`: of cells with these texts. Both hold for the whole table, as the schema of overrides for
    single columns knows none by name."""
    first = {"displayName": next(iter(columns.values())), "desc": False}
    options = {"frameIndex": 0, "showHeader": True, "cellHeight": "sm", "sortBy": [first]}
    times = {"conversions": [{"targetField": "Value", "destinationType": "time"}]}
    arrange = {"indexByName": {name: at for at, name in enumerate(columns)}, "renameByName": columns}
    # `noValue` is for the table, and Grafana would write it into every empty cell too.
    blank = [{"type": "special", "options": {"match": match, "result": {"text": " "}}} for match in ("empty", "null")]
    colored = {"type": "value", "options": {text: {"color": color} for text, color in colors.items()}}
    defaults = {
        "noValue": empty,
        "thresholds": thresholds((None, "transparent")),
        "mappings": [colored, *blank],
    }
    cell = {"type": "color-background", "mode": "basic", "applyToRow": False}
    custom = {"align": "left", "inspect": False, "cellOptions": cell}
    transformations = [
        {"id": "convertFieldType", "options": times},
        {"id": "filterFieldsByName", "options": {"include": {"names": list(columns)}}},
        {"id": "organize", "options": arrange},
    ]
    return panel("table", title, about, [(expr, "")], "", options, defaults, custom, transformations=transformations)


def variable(name, label, metric):
    """Chooses some or all values of a metric's label `name`."""
    query = f"label_values({metric}, {name})"
    return {
        "type": "query", "name": name, "label": label, "datasource": SOURCE, "definition": query, "query": query,
        "refresh": 2, "sort": 1, "multi": True, "includeAll": True, "allValue": ".*",
        "current": {"text": ["All"], "value": ["$__all"]},
    }


def dashboard(name, about, variables, rows):
    """`rows`: a height, and the panels that share the width of 24."""
    panels, y = [], 0
    for height, across in rows:
        width = 24 // len(across)
        for at, one in enumerate(across):
            place = {"x": at * width, "y": y, "w": width, "h": height}
            panels.append({"id": len(panels) + 1, "gridPos": place} | one)
        y += height
    source = {"type": "datasource", "name": "datasource", "label": "Prometheus", "query": "prometheus"}
    others = {
        "title": "Weft", "type": "dashboards", "tags": ["weft"], "icon": "external link", "tooltip": "", "url": "",
        "asDropdown": False, "targetBlank": False, "includeVars": True, "keepTime": True,
    }
    alerts = {
        "name": "Critical alerts", "enable": True, "iconColor": RED, "datasource": SOURCE,
        "expr": 'ALERTS{alertname=~"Weft.+", alertstate="firing", severity="critical"}', "titleFormat": "{{alertname}}",
    }
    return {
        "uid": f"weft-{name}",
        "title": f"Weft / {name.capitalize()}",
        "description": about,
        "tags": ["weft"],
        "schemaVersion": 39,
        "editable": True,
        "graphTooltip": 1,
        "refresh": "10s",
        "time": {"from": "now-1h", "to": "now"},
        "links": [others],
        "annotations": {"list": [alerts]},
        "templating": {"list": [source, *variables]},
        "panels": panels,
    }


# --- What is shown in more than one place.

LAG_STEPS = ((None, GREEN), (10, YELLOW), (60, RED))
NODE_STATES = {0: ("down", RED), 1: ("no majority", RED), 2: ("follower", GREEN), 3: ("leader", BLUE)}
CHANNEL_STATES = {1: ("starting", YELLOW), 2: ("running", GREEN), 3: ("paused", BLUE), 4: ("stopped", RED), 5: ("copying", YELLOW)}


def node_states(where=""):
    expr = f'sum by (site, instance) ({{__name__=~"up|weft_site_lease|weft_site_leader", job="weft"{where}}})'
    about = "A leader or follower can reach a majority of its site's nodes, and may serve databases."
    return timeline("Nodes", about, expr, "{{site}}: {{instance}}", NODE_STATES)


def channel_states(where=""):
    of = [f'{number} * weft_channel_state{{state="{name}"{where}}}' for number, (name, _) in CHANNEL_STATES.items()]
    expr = f"sum by (channel, source, target) ({' or '.join(of)}) > 0"
    about = "Run `weft status` to see why a direction is stopped. A gap means that no node was applying it."
    return timeline("Channels", about, expr, DIRECTION, CHANNEL_STATES)


def lag(where=""):
    about = "The time from a commit at the source to its commit at the target. It is also valid while idle or stopped."
    expr = f"max by (channel, source, target) (weft_channel_lag_seconds{where})"
    return graph("Lag", about, [(expr, DIRECTION)], "s", limit=60)


# --- The dashboards.


def overview():
    firing = table(
        "Firing alerts",
        "Each alert's `runbook` says what to do. It is in the notification, and on the Alerts page of Prometheus.",
        '1000 * (ALERTS_FOR_STATE{alertname=~"Weft.+"} and ignoring (alertstate) ALERTS{alertstate="firing"})',
        {
            "severity": "Severity", "alertname": "Alert", "Value": "Since", "site": "Site", "instance": "Node",
            "database": "Instance", "channel": "Channel", "source": "From", "target": "To", "feed": "Feed",
        },
        "No alert is firing.",
        {"critical": RED, "warning": YELLOW},
    )
    sites_led = "(count(max by (site) (weft_site_leader) == 1) or vector(0))"
    return dashboard("overview", "The health of all sites, nodes and channels.", [], [
        (4, [
            stat("Nodes down", "Nodes that do not respond to Prometheus.", 'count(up{job="weft"} == 0) or vector(0)'),
            stat("Sites without a leader", "No changes are replicated into or out of these sites.",
                 f'count(max by (site) (up{{job="weft"}})) - {sites_led}'),
            stat("Stopped directions", "Run `weft status` to see the reason and what to do.",
                 'sum(weft_channel_state{state="stopped"})'),
            stat("Held tables", "Run `weft held list` to see why they wait.", "sum(weft_channel_held_tables)"),
            stat("Highest lag", "Includes stopped directions.", "max(weft_channel_lag_seconds)", "s", LAG_STEPS,
                 mappings=[{"type": "special", "options": {"match": "nan", "result": {"text": "unknown", "color": RED}}}]),
            stat("Conflicts per minute", "Rows that two sites changed at the same time. Merged rows are not counted.",
                 '60 * sum(rate(weft_shard_conflicts_total{verdict!="merged"}[5m]))', steps=((None, GREEN), (60, YELLOW)), decimals=0),
            stat("Keys that differ", "Found by continuous comparison or, if that is off, by the last `weft verify --admin`.",
                 "sum(weft_verify_table_different_keys >= 0) or sum(weft_verify_different_keys)",
                 noValue="not compared"),
            stat("Oldest comparison", "Continuous comparison has found every table equal within this time.",
                 "time() - min(weft_verify_table_equal_timestamp_seconds > 0)", "s", ((None, GREEN),), noValue="not compared"),
        ]),
        (7, [firing]),
        (7, [channel_states(), node_states()]),
        (8, [
            lag(),
            graph("Conflicts per second", "The table `weft.conflict` at the target records both rows of each conflict.",
                  [("sum by (channel, source, target) (rate(weft_shard_conflicts_total[$__rate_interval]))", DIRECTION)],
                  limit=1),
        ]),
        (8, [
            graph("Rows applied per second", "Rows written to the target.",
                  [("sum by (channel, source, target) (rate(weft_shard_applied_rows_total[$__rate_interval]))", DIRECTION)]),
            graph("Traffic between nodes", "The bytes sent over the network, after compression.",
                  [("sum by (channel) (rate(weft_link_compressed_bytes_total[$__rate_interval]))", "{{channel}}")], "Bps"),
        ]),
    ])


def instance():
    of = '{database=~"$database"}'
    room = f"weft_buffer_oldest_age_seconds{of} * weft_buffer_limit_bytes{of} / weft_buffer_held_bytes{of}"
    return dashboard("instance", "The capture, event buffer, clock and binlog archive of each instance.",
                     [variable("database", "Instance", "weft_binlog_lag_seconds")], [
        (4, [
            stat("Capture lag", "The age of the newest change that any node has read from the binlog.",
                 f"min by (database) (weft_binlog_lag_seconds{of})", "s", LAG_STEPS, "{{database}}"),
            stat("History in the event buffer", "A site that was disconnected for less than this time catches up from the event buffer.",
                 f"min by (database) (weft_buffer_oldest_age_seconds{of})", "s", ((None, BLUE),), "{{database}}"),
            stat("History when the buffer is full", "Estimated from the current contents. Raise the instance's `buffer` setting if it is too short.",
                 f"min by (database) ({room})", "s", ((None, RED), (4 * 3600, YELLOW), (24 * 3600, GREEN)), "{{database}}"),
            stat("Pending conflicts", "Conflicts that the channel's rule has not decided yet. Until then, the last write stays.",
                 f"sum by (database) (weft_referee_open_conflicts{of})", steps=((None, GREEN), (100, YELLOW)),
                 legend="{{database}}", noValue="no rule"),
        ]),
        (8, [
            graph("Capture lag by node", "The serving node reads the binlog, and its followers copy its event buffer.",
                  [(f"weft_binlog_lag_seconds{of}", "{{database}} at {{instance}}")], "s", limit=60),
            graph("Reconnections and failovers", "Reconnections to the database, and changes of its primary server.", [
                (f"sum by (database) (increase(weft_binlog_reconnects_total{of}[$__rate_interval]))", "{{database}} reconnected"),
                (f"sum by (database) (increase(weft_binlog_source_switches_total{of}[$__rate_interval]))",
                 "{{database}} new primary"),
            ]),
        ]),
        (8, [
            graph("Rows changed per second", "Inserted, updated and deleted rows that were read from the binlog.",
                  [(f"sum by (database, kind) (rate(weft_binlog_rows_total{of}[$__rate_interval]))", "{{database}} {{kind}}")]),
            graph("Binlog volume", "The bytes read from the database's binlog.",
                  [(f"sum by (database) (rate(weft_binlog_read_bytes_total{of}[$__rate_interval]))", "{{database}}")], "Bps"),
        ]),
        (8, [
            graph("Clocks", "The offset of the database's clock from the node's, and how far the timestamps of changes are "
                  "ahead of the database's clock. Both affect which change wins a conflict.", [
                (f"weft_binlog_clock_skew_seconds{of}", "{{database}} offset from {{instance}}"),
                (f"max by (database) (weft_stamp_ahead_seconds{of})", "{{database}} timestamps ahead"),
            ], "s"),
            graph("Keys in memory", "The ledger keeps one key for each row that changed within `conflict_window`.",
                  [(f"weft_ledger_keys{of}", "{{database}} at {{instance}}")]),
        ]),
        (8, [
            graph("Binlog archive size", "The size on each node's disk, for instances that have an archive.",
                  [(f"weft_archive_stored_bytes{of}", "{{database}} at {{instance}}")], "bytes"),
            graph("Binlog server clients", "Clients that are reading the binlog. Run `weft instance replicas` to list them.",
                  [(f"weft_archive_replicas{of}", "{{database}} at {{instance}}")]),
            graph("Lag of the slowest client", "The time between the last transaction sent to the client and the archive's newest.",
                  [(f"weft_archive_replica_lag_seconds{of}", "{{database}} at {{instance}}")], "s", limit=300),
        ]),
    ])


def channel():
    of = 'channel=~"$channel", target=~"$target"'
    by = "channel, source, target"

    def rate(metric, more=""):
        return f"sum by ({by}{more}) (rate({metric}{{{of}}}[$__rate_interval]))"

    def slowest(metric):
        return f"histogram_quantile(0.99, sum by (le) (rate({metric}{{{of}}}[$__rate_interval])))"

    choices = [variable("channel", "Channel", "weft_channel_state"), variable("target", "To", "weft_channel_state")]
    return dashboard("channel", "The lag, conflicts and throughput of each direction.", choices, [
        (5, [channel_states(f", {of}")]),
        (8, [
            lag(f"{{{of}}}"),
            graph("Where changes wait", "If changes are not received, the source or the network is slow. "
                  "If they are not applied, the target is slow.", [
                (f"max by ({by}) (weft_channel_behind_bytes{{{of}}})", f"{DIRECTION} not received"),
                (f"max by ({by}) (weft_channel_queued_bytes{{{of}}})", f"{DIRECTION} not applied"),
            ], "bytes"),
        ]),
        (8, [
            graph("Conflicts per second", "By verdict. Evicted means that two rows had the same value in a unique key.",
                  [(rate("weft_shard_conflicts_total", ", verdict"), f"{DIRECTION} {{{{verdict}}}}")]),
            graph("Rows per second", "A row is skipped if it was already applied, or if the target's row is newer.", [
                (rate("weft_shard_applied_rows_total"), f"{DIRECTION} applied"),
                (rate("weft_shard_skipped_rows_total"), f"{DIRECTION} skipped"),
                (rate("weft_copy_rows_total"), f"{DIRECTION} copied or compared"),
            ]),
        ]),
        (8, [
            graph("Transaction time at the target (99th percentile)",
                  "Part of the time is spent waiting until Weft has read the target's own binlog.", [
                (slowest("weft_shard_batch_duration_seconds_bucket"), "from BEGIN to COMMIT"),
                (slowest("weft_shard_fence_wait_seconds_bucket"), "waiting for the binlog"),
            ], "s"),
            graph("Retries and stops", "By cause. Run `weft status` to see the full reason for a stop.", [
                (f"sum by ({by}, cause) (increase(weft_shard_retries_total{{{of}}}[$__rate_interval]))",
                 f"{DIRECTION} {{{{cause}}}}"),
                (f"sum by ({by}, reason) (increase(weft_shard_stops_total{{{of}}}[$__rate_interval]))",
                 f"{DIRECTION} stopped: {{{{reason}}}}"),
            ]),
        ]),
        (8, [
            graph("Link interruptions", "Connections to the source's nodes that failed or ended.", [
                ('sum by (channel, source, reason) (increase(weft_link_reconnects_total{channel=~"$channel"}[$__rate_interval]))',
                 "{{channel}} from {{source}}: {{reason}}"),
            ]),
            graph("Traffic between nodes", "Before and after compression. Only traffic to distant nodes is compressed.", [
                ('sum by (channel) (rate(weft_link_uncompressed_bytes_total{channel=~"$channel"}[$__rate_interval]))',
                 "{{channel}} uncompressed"),
                ('sum by (channel) (rate(weft_link_compressed_bytes_total{channel=~"$channel"}[$__rate_interval]))',
                 "{{channel}} as sent"),
            ], "Bps"),
        ]),
    ])


def feeds():
    of = 'feed=~"$feed"'

    def rate(metric):
        return [(f"sum by (feed) (rate({metric}{{{of}}}[$__rate_interval]))", "{{feed}}")]

    states = [f'{number} * weft_feed_state{{state="{name}", {of}}}' for number, (name, _) in CHANNEL_STATES.items()]
    return dashboard("feeds", "The state and lag of each feed's sink and readers.",
                     [variable("feed", "Feed", "weft_feed_state")], [
        (4, [
            stat("Stopped feeds", "Run `weft feed list` to see why.", f'sum(weft_feed_state{{state="stopped", {of}}})'),
            stat("Highest sink lag", "Includes stopped and paused feeds.", f"max(weft_feed_sink_lag_seconds{{{of}}})", "s", LAG_STEPS),
            stat("Highest reader lag", "Only connected readers are counted.", f"max(weft_feed_reader_lag_seconds{{{of}}})", "s",
                 ((None, GREEN), (60, YELLOW), (300, RED))),
            stat("Refused readers", "Responses with status 409, 410 or 422 in the last 15 minutes. Retrying does not help.",
                 f'sum(increase(weft_feed_refusals_total{{code=~"409|410|422", {of}}}[15m]))',
                 steps=((None, GREEN), (0.5, RED)), decimals=0),
        ]),
        (5, [
            timeline("Feeds", "Run `weft feed list` to see why a feed is stopped. A gap means that no node served its instance.",
                     f"sum by (feed) ({' or '.join(states)}) > 0", "{{feed}}", CHANNEL_STATES),
        ]),
        (8, [
            graph("Sink lag", "The age of the oldest change that the sink may lack. "
                  "It is 0 if that is under 1.5 seconds, or if the feed has no sink.",
                  [(f"max by (feed) (weft_feed_sink_lag_seconds{{{of}}})", "{{feed}}")], "s", limit=60),
            graph("Messages per second", "Messages that the sink acknowledged, including tombstones.",
                  rate("weft_feed_sent_messages_total")),
        ]),
        (8, [
            graph("Lag of the slowest reader", "By node. Run `weft feed list` to see which reader it is.",
                  [(f"weft_feed_reader_lag_seconds{{{of}}}", "{{feed}} at {{instance}}")], "s", limit=300),
            graph("Readers", "Connected readers. Readers that poll are rarely connected long enough to appear.",
                  [(f"weft_feed_readers{{{of}}}", "{{feed}} at {{instance}}")]),
            graph("Throttling pauses per second", "Feeds that are behind pause briefly while a channel catches up on a busy machine.",
                  [("rate(weft_feed_pauses_total[$__rate_interval])", "{{instance}}")]),
            graph("Refused requests", "By HTTP status. 409: the database has lost changes that the reader received. "
                  "410: the position is too old. 422: a change cannot be converted. 503: the feed is temporarily unavailable.", [
                (f"sum by (feed, code) (increase(weft_feed_refusals_total{{{of}}}[$__rate_interval]))", "{{feed}}: {{code}}"),
            ]),
        ]),
        (8, [
            graph("Records read per second", "Rows and statements sent to all readers.", rate("weft_feed_read_records_total")),
            graph("Traffic to readers", "The bytes sent to all readers.", rate("weft_feed_read_bytes_total"), "Bps"),
        ]),
    ])


def gateway():
    of = 'app=~"$app"'
    at_node = "{{app}} at {{instance}}"

    def rate(metric, label=None):
        by, legend = (f"app, {label}", "{{app}}: {{" + label + "}}") if label else ("app", "{{app}}")
        return [(f"sum by ({by}) (rate({metric}{{{of}}}[$__rate_interval]))", legend)]

    return dashboard("gateway", "The applications of the sync gateway, with their clients, reads and writes.",
                     [variable("app", "Application", "weft_gateway_ready")], [
        (4, [
            stat("Not ready", "Applications that a node cannot serve, counted for each node. Run `weft status` to see why.",
                 f"sum(1 - weft_gateway_ready{{{of}}})"),
            stat("Unavailable tables", "Tables that no longer fit their configuration. Run `weft status` to see why.",
                 f"sum(max by (app) (weft_gateway_broken_tables{{{of}}}))"),
            stat("Highest lag", "The time from a commit until clients can receive it.",
                 f"max(weft_gateway_lag_seconds{{{of}}})", "s", ((None, GREEN), (5, YELLOW), (30, RED))),
            stat("Subscriptions", "Open polls, listeners and reads on all nodes.",
                 f"sum(weft_gateway_subscriptions{{{of}}})", steps=((None, BLUE),)),
        ]),
        (8, [
            graph("Lag", "The time from a commit until clients can receive it.",
                  [(f"weft_gateway_lag_seconds{{{of}}}", at_node)], "s", limit=30),
            graph("Changes delivered per second", "A changed row counts once for each subscription that receives it.",
                  rate("weft_gateway_changes_delivered_total")),
            graph("Writes per second", "By outcome.", rate("weft_gateway_writes_total", "outcome")),
        ]),
        (8, [
            graph("Subscriptions", "Each node allows `limits.subscriptions`.", [(f"weft_gateway_subscriptions{{{of}}}", at_node)]),
            graph("Sockets and streams", "The open connections of the JSON tree.",
                  [(f"sum by (app, kind) (weft_gateway_connections{{{of}}})", "{{app}}: {{kind}}")]),
            graph("Memory for recent changes", "It grows until it reaches `limits.window`. The oldest changes are then dropped.",
                  [(f"weft_gateway_window_bytes{{{of}}}", at_node)], "bytes"),
        ]),
        (8, [
            graph("Snapshots per second", "Each one reads the database.", rate("weft_gateway_snapshots_total")),
            graph("Resets per second", "Clients that must take a new snapshot, by reason.", rate("weft_gateway_resets_total", "reason")),
            graph("Refused requests per second", "By reason.", rate("weft_gateway_refusals_total", "reason")),
            graph("Slow clients disconnected per second", "They did not read their messages in time.",
                  rate("weft_gateway_slow_clients_closed_total")),
        ]),
    ])


def global_binlog():
    of = '{database=~"$database"}'

    def rate(metric, legend="{{database}}"):
        return (f"sum by (database) (rate({metric}{of}[$__rate_interval]))", legend)

    return dashboard("global", "The state, lag and throughput of each global binlog.",
                     [variable("database", "Global instance", "weft_global_merging")], [
        (4, [
            stat("Stalled logs", "Run `weft instance show` to see what a log waits for.", f"sum(weft_global_stalled{of})"),
            stat("Highest lag", "Behind any member.", f"max(weft_global_member_lag_seconds{of})", "s", LAG_STEPS),
            stat("Unfinished schema changes", "Merged tables whose shards differ.",
                 f"sum(weft_global_unfinished_schema_changes{of})", steps=((None, GREEN), (1, YELLOW))),
            stat("Omitted tables", "Their rows are left out of the log after a skip.", f"sum(weft_global_omitted_tables{of})"),
        ]),
        (5, [
            timeline("Merging node", "One node of the site merges each log.", f"weft_global_merging{of}",
                     "{{database}} at {{instance}}", {0: ("standby", BLUE), 1: ("merging", GREEN)}),
        ]),
        (8, [
            graph("Lag behind each member", "An XA transaction waits for the slowest member.",
                  [(f"max by (database, member) (weft_global_member_lag_seconds{of})", "{{database}}: {{member}}")], "s", limit=60),
            graph("Transactions per second", "The XA transactions are a part of all transactions.",
                  [rate("weft_global_transactions_total"), rate("weft_global_xa_transactions_total", "{{database}}: XA")]),
            graph("Rows per second", "Row changes that were written to the log.", [rate("weft_global_rows_total")]),
        ]),
        (8, [
            graph("Rare events", "A partial XA transaction was committed at one member and rolled back at another.", [
                (f"sum by (database) (increase({metric}{of}[$__rate_interval]))", "{{database}}: " + legend)
                for metric, legend in [("weft_global_statements_total", "DDL"), ("weft_global_omitted_transactions_total", "omitted"),
                                       ("weft_global_partial_xa_transactions_total", "partial XA"), ("weft_global_inexact_transactions_total", "inexact")]
            ]),
            graph("Lag of the slowest client", "By node. Run `weft instance replicas` to see which client it is.",
                  [(f"weft_archive_replica_lag_seconds{of} and on (database) weft_global_merging", "{{database}} at {{instance}}")],
                  "s", limit=300),
        ]),
    ])


def node():
    of = '{instance=~"$instance"}'
    clock = f"weft_node_clock_timestamp_seconds{of}"
    return dashboard("node", "The state, disk, clock and network of each node.",
                     [variable("instance", "Node", "weft_node_start_timestamp_seconds")], [
        (7, [
            node_states(', instance=~"$instance"'),
            table("Start times", "When each node started, and its release.", f"1000 * weft_node_start_timestamp_seconds{of}",
                  {"site": "Site", "instance": "Node", "version": "Release", "Value": "Started"},
                  "No node responds.", {}),
        ]),
        (8, [
            graph("Free disk space", "On the disk that holds the node's data directory.",
                  [(f"weft_node_disk_free_bytes{of} / weft_node_disk_size_bytes{of}", "{{instance}}")], "percentunit",
                  limit=0.05, max=1),
            graph("Clock offset", "The node's clock minus the clock of Prometheus.",
                  [(f"{clock} - timestamp({clock})", "{{instance}}")], "s"),
        ]),
        (8, [
            graph("Known nodes", "The nodes of all sites, as each node sees them. If the counts differ, a link is down.",
                  [(f"weft_gossip_members{of}", "{{instance}}: {{state}}")]),
            graph("Refused callers", "Connections, datagrams and requests that were refused, "
                  "for example because of a wrong token, certificate, cluster name or release.", [
                (f"sum by (instance, reason) (increase(weft_link_strangers_total{of}[$__rate_interval]))",
                 "{{instance}} connection: {{reason}}"),
                ('sum by (instance, reason) (increase(weft_gossip_refused_packets_total'
                 '{instance=~"$instance", reason!="stale"}[$__rate_interval]))', "{{instance}} datagram: {{reason}}"),
                (f"sum by (instance, reason) (increase(weft_admin_denied_requests_total{of}[$__rate_interval]))",
                 "{{instance}} request: {{reason}}"),
            ]),
        ]),
        (8, [
            graph("Leader elections", "Frequent elections mean that the site's nodes keep losing contact with each other.",
                  [("max by (site) (changes(weft_site_term[10m]))", "{{site}}")]),
            graph("Instances moved", "How often the site's leader moved an instance to another node.",
                  [("sum by (site) (increase(weft_site_assignments_total[10m]))", "{{site}}")]),
        ]),
    ])


def text(value, indent=0):
    """JSON, with what fits into a line on one."""
    flat = json.dumps(value, ensure_ascii=False)
    if len(flat) + indent <= 118 or not isinstance(value, (dict, list)):
        return flat
    inner = " " * (indent + 2)
    if isinstance(value, dict):
        lines = [f"{inner}{json.dumps(key)}: {text(one, indent + 2)}" for key, one in value.items()]
        return "{\n" + ",\n".join(lines) + "\n" + " " * indent + "}"
    return "[\n" + ",\n".join(inner + text(one, indent + 2) for one in value) + "\n" + " " * indent + "]"


def main():
    stale = []
    for build in (overview, instance, channel, feeds, gateway, global_binlog, node):
        path, content = FOLDER / f"{build.__name__}.json", text(build()) + "\n"
        if "--check" not in sys.argv:
            FOLDER.mkdir(exist_ok=True)
            path.write_text(content, encoding="utf-8")
        elif not path.exists() or path.read_text(encoding="utf-8") != content:
            stale.append(path.name)
    if stale:
        sys.exit(f"{', '.join(stale)}: not what dashboards.py writes; change that file and run it")


if __name__ == "__main__":
    main()
