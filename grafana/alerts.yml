# Prometheus alert rules for Weft. The `runbook` annotation of each alert says what it means and how to fix it.
# A `critical` alert needs attention now: changes are not being replicated, or the sites differ.
# A `warning` can wait until the morning, unless it gets worse.
#
# The thresholds suit a system that can tolerate one minute of lag and four hours without a link. Adjust them to your needs.
#
# Every metric used here is declared in actors/src/metrics.rs, and a test checks that.
# The critical rules are also compiled into Weft for the `[alerts]` setting. src/alerts evaluates them on the nodes.
groups:
  - name: weft-sites
    rules:
      - alert: WeftSiteDown
        expr: max by (site) (up{job="weft"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No node of site {{ $labels.site }} responds"
          runbook: >-
            Applications can keep writing at every site. Changes written at {{ $labels.site }} wait in the binlog of its
            database. Check that the machines and their network are up, and read the end of a node's log. Then start the
            nodes with `weft node`. They catch up automatically as long as the binlog has not been purged. If the nodes
            are running and the Targets page of Prometheus shows status 401, the nodes require a token (`[admin] tokens`).
            Give Prometheus one, as shown in `grafana/prometheus.yml`.

      - alert: WeftSiteWithoutLeader
        expr: max by (site) (weft_site_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The nodes of site {{ $labels.site }} have no leader"
          runbook: >-
            A majority of the site's nodes must be running and able to reach each other. Until then, no changes are
            replicated into or out of the site's databases. Run `weft ready` against a node to see what it is waiting for.
            Start the nodes that are down, or fix the network between their `peer` addresses (TCP and UDP).

      - alert: WeftBrokerUnreachable
        expr: weft_broker_up == 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} cannot use the message broker {{ $labels.broker }}"
          runbook: >-
            The node cannot exchange changes with the sites behind this broker. Run `weft status` against the node to see
            the reason. Start the broker, restore the network to it, or fix the key that the reason names. The changes
            wait in the event buffers, and replication resumes automatically. See docs/reference/brokers.md.

      - alert: WeftNodeDown
        expr: up{job="weft"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of site {{ $labels.site }} does not respond"
          runbook: >-
            If the site has other nodes, they have taken over this node's work, but one more failure may leave the site
            without a majority. Read the end of the node's log and start it again with `weft node`. It copies what it
            missed from the other nodes. If the node is running, check whether it rejects the scrape because Prometheus
            has no token (status 401 on the Targets page of Prometheus).

      - alert: WeftNodeRestarts
        expr: changes(weft_node_start_timestamp_seconds[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} was started {{ $value }} times within 15 minutes"
          runbook: >-
            The node keeps exiting or being killed, and each restart moves its work to another node. Look for the cause in
            the last lines of its log before each start. If the log shows nothing, check the system log for out-of-memory
            kills. Leave the node stopped until you have fixed the cause. The other nodes of the site can work without it.

      - alert: WeftActorDies
        expr: increase(weft_node_actor_deaths_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "An internal task ({{ $labels.actor }}) of node {{ $labels.instance }} crashed because of a bug in Weft"
          runbook: >-
            The node restarts the task automatically. If the task keeps crashing, the pause between restarts grows to one
            minute, and `weft status` shows what is stalled in the meantime. Please report the bug, with the lines of the
            node's log that contain `died`. If the node makes no progress, use `weft drain` to move its work to another
            node of the site.

      - alert: WeftDiskFull
        expr: weft_node_disk_free_bytes < 0.05 * weft_node_disk_size_bytes
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The disk of node {{ $labels.instance }} has {{ $value | humanize1024 }}B left"
          runbook: >-
            When the disk is full, the node first deletes the oldest part of its event buffer. After that it hands its
            work to another node, or stops reading the binlog. Free some space on the disk, but never delete files inside
            the node's `data` directory. If the event buffer is too large for the disk, lower the `buffer` setting of the
            instances and run `weft apply`.

      - alert: WeftDiskFilling
        expr: predict_linear(weft_node_disk_free_bytes[1h], 4 * 3600) < 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "At the current rate, the disk of node {{ $labels.instance }} will be full within four hours"
          runbook: >-
            The event buffer of each instance grows until it reaches the instance's `buffer` setting. If those sizes do
            not fit on the disk, lower them and run `weft apply`. If they do fit, something other than Weft is filling the
            disk that holds the node's `data` directory.

      # This cannot detect a wrong clock on the machine that Prometheus itself runs on.
      - alert: WeftNodeClockWrong
        expr: abs(weft_node_clock_timestamp_seconds - timestamp(weft_node_clock_timestamp_seconds)) > 2
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The clock of node {{ $labels.instance }} differs from the clock of Prometheus by {{ $value | humanizeDuration }}"
          runbook: >-
            If this alert fires for every node, the clock of Prometheus is wrong. Otherwise, fix time synchronization on
            the node's machine (`chronyc tracking`, `timedatectl`). A wrong clock does not make the sites differ, but the
            reported lag is wrong. If the database uses the same clock, its changes also win or lose conflicts that they
            should not.

  - name: weft-databases
    rules:
      - alert: WeftDatabaseNotRead
        expr: min by (database) (weft_binlog_lag_seconds) > 60
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Nothing was read from {{ $labels.database }} for {{ $value | humanizeDuration }}"
          runbook: >-
            Weft is not reading the binlog of this database, so its commits do not reach the other sites. They wait in the
            binlog. Run `weft ready` against the site's nodes to see the cause. Usually the server is down, rejects Weft's
            account, or became read-only without another server being promoted. `weft check` prints the statement that
            fixes an account or a setting. Reading resumes automatically.

      - alert: WeftBufferShort
        expr: min by (database) (weft_buffer_oldest_age_seconds * weft_buffer_limit_bytes / weft_buffer_held_bytes) < 4 * 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The event buffer of {{ $labels.database }} holds only {{ $value | humanizeDuration }} of changes"
          runbook: >-
            The database writes more than the `buffer` setting was sized for. A site that is disconnected for longer than
            this must catch up from the database's binlog. If the binlog has been purged by then, that site has to be
            resynchronized. Find out what writes so much (dashboard Weft / Instance), or raise the instance's `buffer`
            setting and run `weft apply`.

      - alert: WeftBufferNotWritable
        expr: increase(weft_buffer_write_failures_total[1m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} cannot write the event buffer of {{ $labels.database }}"
          runbook: >-
            The node's log has the cause. Usually the disk is full or was remounted read-only. Free some space on the disk
            that holds the node's `data` directory. Changes wait in the database's binlog in the meantime, and reading
            resumes automatically.

      - alert: WeftStampsAhead
        expr: weft_stamp_ahead_seconds > 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Changes at {{ $labels.database }} have timestamps {{ $value | humanizeDuration }} ahead of the server's clock"
          runbook: >-
            A session used `SET timestamp`, or the server's clock was set back. Until the clock has passed those
            timestamps, these changes win conflicts that they should lose. Find the application that sets the timestamp.
            `weft check` warns about servers on which accounts are allowed to set it.

      - alert: WeftClockSkew
        expr: abs(weft_binlog_clock_skew_seconds) > 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.database }} differs from the clock of node {{ $labels.instance }} by {{ $value | humanizeDuration }}"
          runbook: >-
            Fix time synchronization on the database's machine or on the node's machine (`chronyc tracking`,
            `timedatectl`). The sites stay identical, but when two sites change the same row, the site whose clock is
            ahead has an unfair advantage.

  - name: weft-channels
    rules:
      - alert: WeftChannelStopped
        expr: weft_channel_state{state="stopped"} == 1 unless ignoring (state) weft_channel_stalled == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} is stopped"
          runbook: >-
            Run `weft status` to see the reason and what to do. Weft retries every few seconds, so replication resumes
            automatically once you have fixed the cause. If a change cannot be applied at all, skip it with `weft channel
            skip {{ $labels.channel }} --to {{ $labels.target }}`. The skipped change is recorded in the table
            `weft.conflict`.

      - alert: WeftTablesHeld
        expr: weft_channel_held_tables > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} holds {{ $value }} of its tables"
          runbook: >-
            Weft holds a table when a DDL statement is unsafe or has failed, when the mass-delete guard has tripped, or
            when rows do not fit the target table. Changes to the held tables wait, and all other tables keep replicating.
            Run `weft held list` to see why each table is held, and what passing or skipping the waiting change would do.

      - alert: WeftChannelLagging
        expr: weft_channel_lag_seconds > 60 unless on (instance, channel, source, target) ((weft_channel_state{state=~"stopped|paused"} == 1 unless ignoring (state) weft_channel_stalled == 1) or weft_channel_held_tables > 0)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} is {{ $value | humanizeDuration }} behind"
          runbook: >-
            The dashboard Weft / Channel shows where the changes are waiting. If they have not been received yet, either
            the source's binlog is not being read or the network between the sites is slow. If they have been received but
            not applied, the target is slow. Check its disk, and look in SHOW PROCESSLIST for long transactions that hold
            locks. Lag caused by an ALTER TABLE or a bulk load clears by itself.

      - alert: WeftChannelPaused
        expr: weft_channel_state{state="paused"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} has been paused for an hour"
          runbook: >-
            An operator paused this direction. It stays paused until you run `weft channel resume {{ $labels.channel }}
            --to {{ $labels.target }}`. It can resume without loss as long as the source's event buffer or binlog still
            contains the waiting changes.

      - alert: WeftLinkDown
        expr: weft_link_connected == 0 and on (instance, channel, source) (weft_channel_state{state=~"running|copying"} == 1 or weft_channel_stalled == 1)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} cannot fetch changes of {{ $labels.source }} for channel {{ $labels.channel }}"
          runbook: >-
            Run `weft status` to see which address does not respond, or why it refuses the connection. Check that a node
            of the source's site is running, and that its `peer` port can be reached from this node. Each site keeps
            taking writes, and catches up when the link is restored.

      - alert: WeftConflictsMany
        expr: sum by (channel, source, target) (rate(weft_shard_conflicts_total{verdict!="merged"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} has {{ $value | humanize }} conflicts per second"
          runbook: >-
            Two sites are changing the same rows at the same time, and one change of each pair is lost. To see the tables
            and both rows, run `SELECT * FROM weft.conflict ORDER BY id DESC LIMIT 20` on the target. Route the writes to
            those rows to one site, or choose another `conflict` rule for the channel. If the conflicts rose together with
            the lag, they will fall when the lag does.

      - alert: WeftInsertsMeet
        expr: sum by (channel, source, target) (increase(weft_shard_inserts_met_total[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} found rows that two sites inserted with the same key"
          runbook: >-
            Two sites each inserted a row with the same key, and one of the two rows has been replaced. Usually both
            servers generate the same AUTO_INCREMENT values, for example because a restart discarded a `SET GLOBAL`.
            `weft check` prints the statements that fix the settings. To see both rows, run `SELECT * FROM weft.conflict
            WHERE kind = 'inserts'` on the target. Insert the losing row again with a new key. If the verdict ends in
            `evicted`, the rows collided in a unique key such as an email address. The settings are then not at fault, and
            the losing row needs another value in that key.

      - alert: WeftWriteLost
        expr: sum by (channel, source, target) (increase(weft_shard_losses_total[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "A conflict in channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} lost a write to a table listed in alert_losses"
          runbook: >-
            The log of the node that serves the target has a line for each row, with the text "a write to this row was
            lost in a conflict". Find the conflict with `weft conflicts list {{ $labels.target }}`, using `--table` and `--key`. The
            console shows the values that were lost. If the lost write should count, write it again.

      - alert: WeftRowsOrphaned
        expr: sum by (channel, source, target) (increase(weft_shard_orphaning_evictions_total[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "A conflict in channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} deleted a row that other rows refer to"
          runbook: >-
            Two rows needed the same value in a unique key, so the older one was deleted at all sites. Its child rows
            remain without a parent. The log of the node that serves the target names the row and the child table, in a
            line with the text "this row was evicted in a conflict". Get the row's values from
            `weft conflicts list {{ $labels.target }}`. Then insert it again with another value in the unique key, or delete
            its child rows.

      - alert: WeftOrphanRows
        expr: max by (channel, database) (weft_orphans_unresolved) > 0
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} has rows without a parent at {{ $labels.database }}: {{ $value }}"
          runbook: >-
            These rows arrived after their parent was gone, and Weft may not delete them. The table `weft.orphan` at
            {{ $labels.database }} lists each row with its foreign key and the reason. At one site, insert the parent again or
            delete the row. If the reason is `parent-elsewhere`, repair the table of the parent instead.

      - alert: WeftMergeLeftOut
        expr: sum by (channel, source, target) (increase(weft_shard_merges_unfit_total[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} left a write out of a merged row"
          runbook: >-
            Each site's change was valid at that site, but together they would violate a CHECK constraint or the range of
            a summed column. Typically, the last item in stock was sold at both sites.
            `weft conflicts list {{ $labels.target }}` shows these conflicts as `merged, loss`, and the console shows what
            was left out. All sites have the same data. Ask the application's owners what to do about the lost write.

      - alert: WeftMisroutedWrites
        expr: sum by (database, map, kind) (increase(weft_home_misrouted_rows_total[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "Applications made {{ $labels.kind }} writes at {{ $labels.database }} to the tables of home map {{ $labels.map }}"
          runbook: >-
            Rows were written at a site that is not their home. They still replicate, but they can conflict with the home's
            writes. To see them, run `weft home misrouted {{ $labels.map }}`. Fix the program that ignores the map, or that
            writes keys without a bucket. Late writes were made at a site that a forced move had left out, so review those
            rows.

      - alert: WeftConflictsUndecided
        expr: weft_referee_oldest_open_age_seconds > 600
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A conflict at {{ $labels.database }} has been pending for {{ $value | humanizeDuration }}"
          runbook: >-
            Until the conflict is decided, the last write stays in the table. The log of node {{ $labels.instance }} says
            why there is no decision. To see the rows, run `SELECT * FROM weft.conflict WHERE ruling = 'open'` on the
            database.

      - alert: WeftWebhookFallback
        expr: increase(weft_referee_fallbacks_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The conflict webhook of channel {{ $labels.channel }} failed, so the fallback rule decides conflicts at {{ $labels.database }}"
          runbook: >-
            Check the program that the channel's `webhook` setting points to. The metric
            weft_referee_webhook_failures_total counts the failures by reason. The column `ruled_by` of the table
            `weft.conflict` shows which conflicts the fallback rule decided.

      - alert: WeftCopyStalled
        expr: weft_copy_left_tables > 0 and delta(weft_copy_left_tables[5m]) == 0 and increase(weft_copy_rows_total[5m]) == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The copy of channel {{ $labels.channel }} to {{ $labels.target }} is making no progress"
          runbook: >-
            Rows are missing at {{ $labels.target }} until the copy finishes. Run `weft copy list` to see what each table
            is waiting for. The copy resumes automatically once you have fixed the cause. If it would delete many rows and
            that is intended, run `weft copy approve {{ $labels.channel }}`. If it was stopped, finish it with
            `weft copy start {{ $labels.channel }} --to {{ $labels.target }}`, or take the table out of the channel.

      # A restarted node forgets the last comparison, so the rule looks back one day to keep the alert firing.
      - alert: WeftSitesDiffer
        expr: max by (channel, source, target) (last_over_time(weft_verify_different_keys[1d])) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.source }} and {{ $labels.target }} differ in {{ $value }} keys of channel {{ $labels.channel }}"
          runbook: >-
            A comparison found rows that differ. To compare again and list their keys, run `weft verify start
            {{ $labels.channel }} --wait` against the node that reported them. Common causes are writes made with
            `sql_log_bin = 0`, and writes to a table before it was added to the channel. Run
            `weft repair {{ $labels.channel }}` to see which site has the correct rows, and add `--apply` to repair them.
            Then compare once more on the same node, which clears this alert.

      - alert: WeftTableDiffers
        expr: max by (channel, table) (weft_verify_table_different_keys) > 0
        labels: { severity: critical }
        annotations:
          summary: "Table {{ $labels.table }} of channel {{ $labels.channel }} differs between sites in {{ $value }} keys"
          runbook: >-
            Run `weft repair {{ $labels.channel }} --table {{ $labels.table }}` to list the keys and see which site has
            the correct rows. Add `--apply` to repair them. Common causes are writes made with `sql_log_bin = 0`, and
            skipped changes. The alert clears when the table has been compared again. If the target of a one-way
            channel is meant to have rows of its own in this table, do not repair it, because that would delete them.
            Set `verify = "off"` in the channel instead, run `weft apply`, and then run
            `weft verify dismiss {{ $labels.channel }}`.

      # Small tables that are equal are cleared within seconds, and need wake nobody.
      - alert: WeftTablesUnverified
        expr: max by (channel, database) (weft_verify_unverified_tables) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} has unverified tables at {{ $labels.database }}: {{ $value }}"
          runbook: >-
            Something happened that may have left these tables different between the sites, such as a skipped change.
            Weft is comparing them, and the alert clears when all are found equal. Run `weft status` to see the tables,
            the cause, and whether a table differs or cannot be compared. If one differs, run
            `weft repair {{ $labels.channel }}`. If one cannot be compared, check it yourself and then run
            `weft verify dismiss {{ $labels.channel }} --table SCHEMA.TABLE`.

      - alert: WeftComparingSlow
        expr: max by (channel) (weft_verify_load_needed_ratio) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Continuous comparison of channel {{ $labels.channel }} needs a load of {{ $value | humanizePercentage }} to finish in time"
          runbook: >-
            One pass over the channel's tables takes longer than the `every` setting, so differences are found later than
            you asked for. Raise `load` or `every` in the channel's `verify` setting, and run `weft apply`.

      # A pass may have started just after the table, so up to twice the `every` setting is normal.
      - alert: WeftTableNotCompared
        expr: time() - max by (channel, table) (weft_verify_table_equal_timestamp_seconds) > on (channel) group_left 2 * max by (channel) (weft_verify_every_seconds) unless on (channel, table) weft_verify_table_different_keys > 0 unless on (channel) weft_verify_load_needed_ratio > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Table {{ $labels.table }} of channel {{ $labels.channel }} was last found equal {{ $value | humanizeDuration }} ago"
          runbook: >-
            Run `weft status --tables` to see why the table cannot be compared, or which part of it exists at only one
            site. If no table is being compared, `weft status` shows why. Comparison resumes automatically once you have
            fixed the cause.

  - name: weft-feeds
    rules:
      - alert: WeftFeedStopped
        expr: max by (feed) (weft_feed_state{state="stopped"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Feed {{ $labels.feed }} is stopped"
          runbook: >-
            Run `weft feed list` to see the reason and what to do. Usually the sink is unreachable, the sink rejects a
            message, or the database's binlog is not being read. Weft retries every few seconds, so the feed resumes
            automatically once you have fixed the cause. If the sink will never accept a message, skip it with
            `weft feed skip {{ $labels.feed }}`. The skip is recorded in the audit log. See docs/troubleshooting/feeds.md.

      - alert: WeftFeedSinkLagging
        expr: max by (feed) (weft_feed_sink_lag_seconds) > 60 unless on (feed) weft_feed_state{state=~"stopped|paused"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The sink of feed {{ $labels.feed }} is {{ $value | humanizeDuration }} behind"
          runbook: >-
            The dashboard Weft / Feeds shows how many messages the sink accepts. Weft / Instance shows how many rows
            change, and whether the binlog is read in time. If the sink accepts fewer messages than there are changes,
            check the broker or the webhook's program, and the network to it. You can also split the tables among several
            feeds. Lag after a bulk load, a pause or a rewind clears by itself.

      - alert: WeftFeedPaused
        expr: max by (feed) (weft_feed_state{state="paused"}) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Feed {{ $labels.feed }} has been paused for an hour"
          runbook: >-
            An operator paused this feed. Its sink receives nothing until you run `weft feed resume {{ $labels.feed }}`.
            It can resume without loss as long as the event buffer or the binlog still contains the waiting changes.

      # Readers may start from an old position and delay nobody else, so their threshold is higher than a sink's.
      - alert: WeftFeedReaderLagging
        expr: max by (feed) (weft_feed_reader_lag_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A reader of feed {{ $labels.feed }} is {{ $value | humanizeDuration }} behind"
          runbook: >-
            Run `weft feed list` to see the reader's token name and address. If its row count is not growing, the program
            is hung. Restart it, and it resumes after the position that it stored. If the count is growing, the reader is
            slow or started from an old position, and the `tables=` parameter can give it less to read. A slow reader does
            not delay other readers, but it must copy the tables again if its position becomes older than the retained
            history. If all readers are behind, `weft status` shows why the binlog is not being read.

      - alert: WeftFeedReadersRefused
        expr: sum by (feed, code) (increase(weft_feed_refusals_total{code=~"409|410|422"}[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Readers of feed {{ $labels.feed }} are refused with HTTP status {{ $labels.code }}"
          runbook: >-
            Retrying does not help. The response that the reader received contains the reason. Status 409 means that the
            reader has read changes that the database no longer has, for example after a failover. Status 410 means that
            its position is older than the retained history. In both cases, restart the reader with `after=copy`. Status
            422 means that a change or a table cannot be converted to feed lines. Fix what the response names, or skip the
            change by resuming at the position in the response. See docs/troubleshooting/feeds.md.

  - name: weft-gateway
    rules:
      - alert: WeftGatewayTableUnavailable
        expr: max by (app) (weft_gateway_broken_tables) > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Application {{ $labels.app }} cannot serve {{ $value }} of its tables"
          runbook: >-
            Run `weft status` to see the tables and the reasons. Usually DDL has renamed or dropped a table or a column that
            the application's configuration names. Clients keep their rows, but they receive no changes and cannot write.
            Undo the DDL, or correct the configuration and run `weft apply`. Clients then resume by themselves.

      - alert: WeftGatewayNotReady
        expr: weft_gateway_ready == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} cannot serve the application {{ $labels.app }}"
          runbook: >-
            Run `weft status` to see the reason. Usually the database is down or its binlog is not being read. The node
            answers with status 503 and fails the gateway's `/readyz`, so a load balancer sends clients to other nodes.
            Clients keep their rows, and resume by themselves once you have fixed the cause.

      - alert: WeftGatewayLagging
        expr: weft_gateway_lag_seconds > 30 and weft_gateway_ready == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "Clients of {{ $labels.app }} at {{ $labels.instance }} are {{ $value | humanizeDuration }} behind"
          runbook: >-
            The dashboard Weft / Instance shows whether the binlog is read in time, and how many rows change. If the binlog
            is current, the node lacks processor time. Lag after a bulk load clears by itself.

      - alert: WeftGatewayAtLimit
        expr: sum by (app, reason) (rate(weft_gateway_refusals_total{reason=~"limited|connections"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Application {{ $labels.app }} keeps refusing requests because of its limits"
          runbook: >-
            The dashboard Weft / Gateway shows the subscriptions, connections and writes. If they are near the configured
            limits, raise those or add a node. Otherwise, single users exceed `subscriptions_per_user` or `writes_per_user`.
            Other applications are not affected, unless the reason is `connections`, which counts for the whole node.

  - name: weft-archives
    rules:
      - alert: WeftArchiveStopped
        expr: weft_archive_stopped == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The binlog archive of {{ $labels.database }} on node {{ $labels.instance }} is stalled or accepts no connections"
          runbook: >-
            Run `weft instance replicas {{ $labels.database }}` to see the reason and what to do. Replicas connected to
            this node receive no new events in the meantime. The archive resumes automatically once you have fixed the
            cause. See docs/troubleshooting/binlog-server.md.

      - alert: WeftReplicaRefused
        expr: sum by (database) (increase(weft_archive_refused_dumps_total[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "The binlog server of {{ $labels.database }} refused a client with error 1236"
          runbook: >-
            A replica stops when it gets this error. The node's log and `SHOW REPLICA STATUS` give the reason. If the
            binlog files that the replica needs have been deleted from the archive, rebuild the replica from a newer
            backup, and raise the instance's `binlog.keep` setting.

      - alert: WeftReplicaLagging
        expr: max by (database) (weft_archive_replica_lag_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A client of the binlog server of {{ $labels.database }} is {{ $value | humanizeDuration }} behind"
          runbook: >-
            Run `weft instance replicas {{ $labels.database }}` to see which client it is. The client reads slowly, or
            started from an old position. It does not delay other clients, but it will be refused once the files that it
            needs have been deleted from the archive.

  - name: weft-global-binlogs
    rules:
      - alert: WeftGlobalLogStalled
        expr: weft_global_stalled > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "The global binlog {{ $labels.database }} is stalled"
          runbook: >-
            Run `weft instance show {{ $labels.database }}`. It names the member, the XA transaction or the table that
            the log waits for. Readers of the log receive nothing new in the meantime.
            See docs/reference/global-binlog.md.

      - alert: WeftGlobalTableOmitted
        expr: weft_global_omitted_tables > 0
        labels: { severity: critical }
        annotations:
          summary: "The global binlog {{ $labels.database }} leaves out the rows of {{ $value }} of its tables"
          runbook: >-
            Run `weft instance show {{ $labels.database }}`, and finish the schema change on the shards that it lists.
            Then reload the table at every reader of the log.
            See docs/reference/global-binlog.md.

      - alert: WeftGlobalPartialXa
        expr: increase(weft_global_partial_xa_transactions_total[15m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "An XA transaction of {{ $labels.database }} was committed at one member and rolled back at another"
          runbook: >-
            The shards themselves now hold a part of the transaction, and so does the log. The node's log names the XA id.
            Correct the rows at the shards, and check the application's transaction coordinator.
            See docs/reference/global-binlog.md.

      - alert: WeftGlobalLogNotMerged
        expr: max by (database) (weft_global_merging) == 0
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "No node merges the global binlog {{ $labels.database }}"
          runbook: >-
            Run `weft status`, and check that a majority of the nodes of its site is running.
            See docs/reference/global-binlog.md.

      - alert: WeftGlobalMemberBehind
        expr: weft_global_member_lag_seconds > 60
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "The global binlog {{ $labels.database }} is {{ $value | humanizeDuration }} behind {{ $labels.member }}"
          runbook: >-
            Run `weft instance show {{ $labels.member }}` to see whether the member's binlog is being read.
            See docs/reference/global-binlog.md.

      - alert: WeftGlobalSchemaChangeUnfinished
        expr: max by (database) (weft_global_unfinished_schema_changes) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "A schema change has not reached all shards of {{ $labels.database }} after an hour"
          runbook: >-
            Run `weft instance show {{ $labels.database }}`, and run the change on the shards that it lists. Dumps and
            snapshots do not start until then.
            See docs/reference/global-binlog.md.
