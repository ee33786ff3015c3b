# Each alert says in `runbook` what it means, where to look and what mends it. `critical` is for now: changes do not
# travel, or sites differ. `warning` can wait for the morning, if it does not grow.
#
# The numbers fit a shop that may lag for a minute and be cut off for four hours; make them yours.
#
# Every metric named here is declared in actors/src/metrics.rs; a test holds the two together.
# The critical rules are built into the program too, for `[alerts]`: src/alerts has what the nodes look for.
groups:
  - name: weft-sites
    rules:
      - alert: WeftSiteDown
        expr: max by (site) (up{job="weft"}) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "No node of site {{ $labels.site }} answers"
          runbook: >-
            Applications go on at every site; what they write at {{ $labels.site }} waits in the database's binlog. Look
            whether the machines and their network are there, then at the end of a node's log. Start the nodes
            (`weft node`): they catch up by themselves, as long as the binlog is not purged. If they run, and Prometheus'
            page of targets says 401, the nodes have `[admin] tokens`: give it one, as `grafana/prometheus.yml` shows.

      - alert: WeftSiteWithoutLeader
        expr: max by (site) (weft_site_leader) == 0
        for: 30s
        labels: { severity: critical }
        annotations:
          summary: "The nodes of site {{ $labels.site }} have no leader"
          runbook: >-
            A majority of the site's nodes must run and reach each other; until then nothing goes into or out of its
            databases. `weft ready` says what a node lacks. Start the nodes that are down, or mend the network
            between their `peer` addresses (TCP and UDP).

      - alert: WeftNodeDown
        expr: up{job="weft"} == 0
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} of site {{ $labels.site }} does not answer"
          runbook: >-
            Other nodes of the site have its work, if there are any; one more may be one too many. Look at the end of its
            log, and start it again (`weft node`): it copies what it missed. If it runs, see whether it refuses the scrape
            for lack of a token (401 on Prometheus' page of targets).

      - alert: WeftNodeRestarts
        expr: changes(weft_node_start_timestamp_seconds[15m]) > 2
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} was started {{ $value }} times within 15 minutes"
          runbook: >-
            Something ends it again and again, and each time others take over its work. The last lines of its log before
            each start say what; where there are none, the system's log does (out of memory?). Leave it stopped until that
            is mended: the other nodes do without.

      - alert: WeftActorDies
        expr: increase(weft_node_actor_deaths_total[15m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "A {{ $labels.actor }} of node {{ $labels.instance }} died of a fault in Weft"
          runbook: >-
            It is started again by itself, after a pause that grows to a minute if it dies again; until then `weft status` says
            what stands still. Report it, with the lines of the node's log that say `died`. If it does not get on,
            `weft drain` the node: another one of the site may.

      - alert: WeftDiskFull
        expr: weft_node_disk_free_bytes < 0.05 * weft_node_disk_size_bytes
        for: 5m
        labels: { severity: critical }
        annotations:
          summary: "The disk of node {{ $labels.instance }} has {{ $value | humanize1024 }}B left"
          runbook: >-
            On a full disk the event buffer gives up its oldest history first; then the node hands its work to another one,
            or stops to read the database. Free space beside the node's `data` directory, never in it. If it is the buffer
            that is too large for the disk, lower `buffer` of the instances and run `weft apply`.

      - alert: WeftDiskFilling
        expr: predict_linear(weft_node_disk_free_bytes[1h], 4 * 3600) < 0
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The disk of node {{ $labels.instance }} is full within four hours, if it goes on so"
          runbook: >-
            The event buffer grows up to `buffer` of each instance and no further: if that does not fit on the disk, lower it
            and run `weft apply`. Otherwise something else fills the disk of the node's `data` directory.

      # Says nothing of a node whose machine Prometheus itself runs on.
      - alert: WeftNodeClockWrong
        expr: abs(weft_node_clock_timestamp_seconds - timestamp(weft_node_clock_timestamp_seconds)) > 2
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The clock of node {{ $labels.instance }} is {{ $value | humanizeDuration }} away from Prometheus'"
          runbook: >-
            If all nodes are named, it is Prometheus' clock. Otherwise repair time synchronisation on the node's machine
            (`chronyc tracking`, `timedatectl`). Sites stay equal whatever clocks say, but lags are shown wrong, and if the
            database has the same clock its changes win or lose conflicts that they should not.

  - name: weft-databases
    rules:
      - alert: WeftDatabaseNotRead
        expr: min by (database) (weft_binlog_lag_seconds) > 60
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Nothing was read from {{ $labels.database }} for {{ $value | humanizeDuration }}"
          runbook: >-
            What is committed there reaches no other site; it waits in the binlog. `weft ready` at the site's nodes says why: the
            server is down, refuses the account, or became read-only without another primary. `weft check` names the
            statement that mends the account or a setting. Reading goes on by itself.

      - alert: WeftBufferShort
        expr: min by (database) (weft_buffer_oldest_age_seconds * weft_buffer_limit_bytes / weft_buffer_held_bytes) < 4 * 3600
        for: 15m
        labels: { severity: warning }
        annotations:
          summary: "The event buffer of {{ $labels.database }} has room for {{ $value | humanizeDuration }} of changes"
          runbook: >-
            More is written than `buffer` was made for. A site that is cut off for longer is served from the database's binlog,
            and if that is purged by then, its tables must be copied again. Look at what writes so much (dashboard Weft /
            Instance), or raise `buffer` of the instance and run `weft apply`.

      - alert: WeftBufferNotWritable
        expr: increase(weft_buffer_write_failures_total[1m]) > 0
        labels: { severity: critical }
        annotations:
          summary: "Node {{ $labels.instance }} cannot write the event buffer of {{ $labels.database }}"
          runbook: >-
            The node's log says why; most often its disk is full or was mounted read-only. Free space on the disk of its `data`
            directory: reading goes on by itself, and meanwhile the database keeps its binlog.

      - alert: WeftStampsAhead
        expr: weft_stamp_ahead_seconds > 10
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Changes of {{ $labels.database }} are stamped {{ $value | humanizeDuration }} ahead of its clock"
          runbook: >-
            A session used `SET timestamp`, or the server's clock went back: such changes win conflicts that they should lose,
            until the clock has passed them. Find the application that sets it; `weft check` warns where accounts may.

      - alert: WeftClockSkew
        expr: abs(weft_binlog_clock_skew_seconds) > 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The clock of {{ $labels.database }} is {{ $value | humanizeDuration }} away from that of node {{ $labels.instance }}"
          runbook: >-
            Repair time synchronisation on the database's machine, or on the node's (`chronyc tracking`, `timedatectl`). Sites
            stay equal, but of two changes of one row the one whose clock is ahead wins.

  - name: weft-channels
    rules:
      - alert: WeftChannelStopped
        expr: weft_channel_state{state="stopped"} == 1 unless ignoring (state) weft_channel_stalled == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} is stopped"
          runbook: >-
            `weft status` gives the reason and what to do. It is tried again every few seconds, so that a mended cause needs no
            command. A change that cannot be applied at all is skipped, on record in `weft.conflict`, by
            `weft channel skip {{ $labels.channel }} --to {{ $labels.target }}`.

      - alert: WeftTablesHeld
        expr: weft_channel_held_tables > 0
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} holds {{ $value }} of its tables"
          runbook: >-
            A statement is not safe or failed, the fuse blew, or rows do not fit. The changes of these tables wait, and all others
            go on. `weft held list` says what each waits at, and what passing and skipping it would do.

      - alert: WeftChannelLagging
        expr: weft_channel_lag_seconds > 60 unless on (instance, channel, source, target) ((weft_channel_state{state=~"stopped|paused"} == 1 unless ignoring (state) weft_channel_stalled == 1) or weft_channel_held_tables > 0)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} is {{ $value | humanizeDuration }} behind"
          runbook: >-
            Dashboard Weft / Channel shows where changes wait. Not received yet: the source is not read, or the line between the
            sites is slow. Received and not applied: the target is slow; look there at SHOW PROCESSLIST for long transactions
            that hold locks, and at its disk. A large change (ALTER, bulk load) passes by itself.

      - alert: WeftChannelPaused
        expr: weft_channel_state{state="paused"} == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} is paused for an hour"
          runbook: >-
            Somebody paused it, and it stays so until `weft channel resume {{ $labels.channel }} --to {{ $labels.target }}`. It
            can go on from where it stands as long as the source's event buffer or binlog reaches back.

      - alert: WeftLinkDown
        expr: weft_link_connected == 0 and on (instance, channel, source) (weft_channel_state{state=~"running|copying"} == 1 or weft_channel_stalled == 1)
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "Node {{ $labels.instance }} cannot fetch changes of {{ $labels.source }} for channel {{ $labels.channel }}"
          runbook: >-
            `weft status` says which address does not answer, or why it refuses. Look whether a node of that site runs, and
            whether its `peer` port is open from here. Each site goes on for itself and catches up once the line is back.

      - alert: WeftConflictsMany
        expr: sum by (channel, source, target) (rate(weft_shard_conflicts_total{verdict!="merged"}[5m])) > 1
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} has {{ $value | humanize }} conflicts a second"
          runbook: >-
            Two sites change the same rows at the same time, and of each pair one change is lost. At the target, `SELECT * FROM
            weft.conflict ORDER BY id DESC LIMIT 20` shows the tables and both rows. Send the users of those rows to one site,
            or give the channel a rule (`conflict`). Rising together with the lag, they go when the lag does.

      - alert: WeftInsertsMeet
        expr: sum by (channel, source, target) (increase(weft_shard_inserts_met_total[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} brings new rows whose keys are taken"
          runbook: >-
            Both sites inserted a row under one key, and one of the two rows is gone: mostly AUTO_INCREMENT gives out the same
            numbers at both, as after a restart that forgot `SET GLOBAL`. `weft check` names the statements that mend it.
            `SELECT * FROM weft.conflict WHERE kind = 'inserts'` at the target has both rows of each: insert the one that lost
            once more, under a key of its own. Where the verdict ends in `evicted`, the key is a unique one, such as an e-mail
            address, and the settings are not at fault: the row needs another value there.

      - alert: WeftWriteLost
        expr: sum by (channel, source, target) (increase(weft_shard_losses_total[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "A conflict in channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} lost a write to a table of alert_losses"
          runbook: >-
            The log of the target's node names each row: "a conflict lost a write of this row". `weft conflicts list {{ $labels.target }}`
            finds it by `--table` and `--key`, and the console shows what was lost. Write it again where it should count.

      - alert: WeftMergeLeftOut
        expr: sum by (channel, source, target) (increase(weft_shard_merges_unfit_total[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Channel {{ $labels.channel }} from {{ $labels.source }} to {{ $labels.target }} left a write out of a merged row"
          runbook: >-
            Each site's change was allowed there, and both together break a CHECK or the range of a sum: mostly the last item
            was sold twice. `weft conflicts list {{ $labels.target }}` says `merged, loss`, and the console shows what was left
            out. All sites are equal; what to do about the write is for the application's owners.

      - alert: WeftConflictsUndecided
        expr: weft_referee_oldest_open_age_seconds > 600
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "A conflict at {{ $labels.database }} waits for its verdict since {{ $value | humanizeDuration }}"
          runbook: >-
            Until the verdict the last write holds. The log of node {{ $labels.instance }} says why there is none; `SELECT * FROM
            weft.conflict WHERE ruling = 'open'` at the database shows the rows.

      - alert: WeftWebhookFallback
        expr: increase(weft_referee_fallbacks_total[5m]) > 0
        labels: { severity: warning }
        annotations:
          summary: "The webhook of channel {{ $labels.channel }} did not answer; its fallback decides at {{ $labels.database }}"
          runbook: >-
            Look at the program behind `webhook`, and at weft_referee_webhook_failures_total by reason. `ruled_by` in
            weft.conflict names what the fallback decided.

      - alert: WeftCopyStalled
        expr: weft_copy_left_tables > 0 and delta(weft_copy_left_tables[5m]) == 0 and increase(weft_copy_rows_total[5m]) == 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "The copy of channel {{ $labels.channel }} to {{ $labels.target }} does not get on"
          runbook: >-
            `weft copy list` says what each table waits for; it goes on by itself once that is mended. Until then
            {{ $labels.target }} lacks rows. `weft copy stop {{ $labels.channel }}` gives it up.

      # A node that is started anew forgets what it was told; for a day that is no reason to be calm.
      - alert: WeftSitesDiffer
        expr: max by (channel, source, target) (last_over_time(weft_verify_different_keys[1d])) > 0
        labels: { severity: critical }
        annotations:
          summary: "{{ $labels.source }} and {{ $labels.target }} differ in {{ $value }} keys of channel {{ $labels.channel }}"
          runbook: >-
            At the node that found it, `weft verify start {{ $labels.channel }} --wait` compares again and names keys that differ.
            Ask who wrote past the binlog (`sql_log_bin = 0`), or to a table before it was in the channel.
            `weft repair {{ $labels.channel }}` says who is right, and mends it with `--apply`; then compare there once more,
            which ends this alert.

      - alert: WeftTableDiffers
        expr: max by (channel, table) (weft_verify_table_different_keys) > 0
        labels: { severity: critical }
        annotations:
          summary: "Table {{ $labels.table }} of channel {{ $labels.channel }} differs between sites in {{ $value }} keys"
          runbook: >-
            `weft repair {{ $labels.channel }} --table {{ $labels.table }}` lists the keys and says who is right, and mends them
            with `--apply`. Ask who wrote past the binlog (`sql_log_bin = 0`), or what was skipped. The alert ends once the table
            has been compared again.

      - alert: WeftComparingSlow
        expr: max by (channel) (weft_verify_load_needed_ratio) > 0
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Comparing channel {{ $labels.channel }} needs a load of {{ $value | humanizePercentage }} to be in time"
          runbook: >-
            A round takes longer than `every`, so a difference is found later than you want. Raise `load` or `every` in the
            channel's `verify`, and run `weft apply`.

      # A round may have begun just behind the table, so twice its time is the most that is in order.
      - alert: WeftTableNotCompared
        expr: time() - max by (channel, table) (weft_verify_table_equal_timestamp_seconds) > on (channel) group_left 2 * max by (channel) (weft_verify_every_seconds) unless on (channel, table) weft_verify_table_different_keys > 0 unless on (channel) weft_verify_load_needed_ratio > 0
        for: 10m
        labels: { severity: warning }
        annotations:
          summary: "Table {{ $labels.table }} of channel {{ $labels.channel }} was last found equal {{ $value | humanizeDuration }} ago"
          runbook: >-
            `weft status --tables` says why it cannot be compared, or what one site alone has of it; `weft status`, why all
            comparing waits. It goes on by itself once that is mended.

  - name: weft-feeds
    rules:
      - alert: WeftFeedStopped
        expr: max by (feed) (weft_feed_state{state="stopped"}) == 1
        for: 1m
        labels: { severity: critical }
        annotations:
          summary: "Feed {{ $labels.feed }} is stopped"
          runbook: >-
            `weft feed list` gives the reason and what to do: its sink is away or refuses a message, or its database is not read.
            It is tried again every few seconds, so that a mended cause needs no command. What the sink will never take is
            skipped, on record, by `weft feed skip {{ $labels.feed }}`. More in docs/sinks.md, "When a sink stands".

      - alert: WeftFeedSinkLagging
        expr: max by (feed) (weft_feed_sink_lag_seconds) > 60 unless on (feed) weft_feed_state{state=~"stopped|paused"} == 1
        for: 1m
        labels: { severity: warning }
        annotations:
          summary: "The sink of feed {{ $labels.feed }} is {{ $value | humanizeDuration }} behind"
          runbook: >-
            Dashboard Weft / Feeds shows how many messages it takes, and Weft / Instance how many rows change and whether they
            are read in time. If the sink takes fewer, look at the broker or the program behind the webhook, and at the line
            to it; or share the tables among several feeds. After a bulk load, a pause or a rewind it passes by itself.

      - alert: WeftFeedPaused
        expr: max by (feed) (weft_feed_state{state="paused"}) == 1
        for: 1h
        labels: { severity: warning }
        annotations:
          summary: "Feed {{ $labels.feed }} is paused for an hour"
          runbook: >-
            Somebody paused it, and its sink gets nothing until `weft feed resume {{ $labels.feed }}`. It can go on from where it
            stands as long as the event buffer or the binlog reaches back.

      # Readers may begin far back, and hold nobody else up: they get more time than a sink.
      - alert: WeftFeedReaderLagging
        expr: max by (feed) (weft_feed_reader_lag_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A reader of feed {{ $labels.feed }} is {{ $value | humanizeDuration }} behind"
          runbook: >-
            `weft feed list` names its token and address. If its rows do not grow, the program hangs: start it again, and it goes
            on behind the position that it stored. If they do, it is slow or began far back; `tables=` gives it less to read. It
            holds nobody else up, but once its position is older than all history it must copy again. If all readers are
            behind, `weft status` says why the database is not read.

      - alert: WeftFeedReadersRefused
        expr: sum by (feed, code) (increase(weft_feed_refusals_total{code=~"409|410|422"}[15m])) > 0
        labels: { severity: critical }
        annotations:
          summary: "Readers of feed {{ $labels.feed }} are refused with {{ $labels.code }}"
          runbook: >-
            Asking again does not help; the answer that the reader got says why. 409: it has read changes that the database
            lacks since a switch. 410: its position is older than all history. Both are mended by beginning again with
            `after=copy`. 422: a change or a table cannot be given as lines; mend what the answer names, or go on without
            it at the position in the answer. More in docs/feeds.md, "When a reader is refused".

  - name: weft-archives
    rules:
      - alert: WeftArchiveStopped
        expr: weft_archive_stopped == 1
        for: 2m
        labels: { severity: warning }
        annotations:
          summary: "The archive of {{ $labels.database }} at {{ $labels.instance }} stands, or nobody can attach to it"
          runbook: >-
            `weft instance replicas {{ $labels.database }}` gives the reason and what to do. Replicas there get nothing new
            meanwhile. It goes on by itself once that is mended. More in docs/binlog-server.md, "When something dies".

      - alert: WeftReplicaRefused
        expr: sum by (database) (increase(weft_archive_refused_dumps_total[15m])) > 0
        labels: { severity: warning }
        annotations:
          summary: "A dump of {{ $labels.database }} was refused with error 1236"
          runbook: >-
            A replica stops at that, and the node's log and `SHOW REPLICA STATUS` say why. If what it needs was given up, fill it
            from a newer backup, and raise `binlog.keep` of the instance.

      - alert: WeftReplicaLagging
        expr: max by (database) (weft_archive_replica_lag_seconds) > 300
        for: 5m
        labels: { severity: warning }
        annotations:
          summary: "A client of the archive of {{ $labels.database }} is {{ $value | humanizeDuration }} behind"
          runbook: >-
            `weft instance replicas {{ $labels.database }}` names it. It takes its events slowly, or began far back. It holds nobody
            up, but is refused once the archive has given up what it needs.
