# What the alert rules do with given series; run by `promtool test rules alerts_test.yml`. Each case says all alerts
# that fire at a time, so that one fault that wakes somebody twice is seen here.
rule_files:
  - alerts.yml
evaluation_interval: 15s
tests:
  - name: one of three nodes dies, and later a second one, which leaves no majority
    interval: 15s
    input_series:
      - series: 'up{job="weft", site="sh", instance="sh-1"}'
        values: "1x8 0x40"
      - series: 'up{job="weft", site="sh", instance="sh-2"}'
        values: "1x24 0x24"
      - series: 'up{job="weft", site="sh", instance="sh-3"}'
        values: "1x48"
      - series: 'weft_site_leader{job="weft", site="sh", instance="sh-1"}'
        values: "1x8 stale"
      - series: 'weft_site_leader{job="weft", site="sh", instance="sh-2"}'
        values: "0x8 1x15 stale"
      - series: 'weft_site_leader{job="weft", site="sh", instance="sh-3"}'
        values: "0x48"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftNodeDown", alertstate="firing", severity="warning", job="weft", site="sh", instance="sh-1"}'
            value: 1
      - expr: ALERTS{alertstate="firing", severity="critical"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftSiteWithoutLeader", alertstate="firing", severity="critical", site="sh"}'
            value: 1

  - name: an actor that died is told once, and one that never did not
    interval: 15s
    input_series:
      - series: 'weft_node_actor_deaths_total{instance="sh-1", actor="channel"}'
        values: "0x10 1x100"
      - series: 'weft_node_actor_deaths_total{instance="sh-1", actor="follower"}'
        values: "0x110"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftActorDies", alertstate="firing", severity="warning", instance="sh-1", actor="channel"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples: []

  - name: a site of one node is down when that is
    interval: 15s
    input_series:
      - series: 'up{job="weft", site="bj", instance="bj-1"}'
        values: "1x4 0x20"
      - series: 'weft_site_leader{job="weft", site="bj", instance="bj-1"}'
        values: "1x4 stale"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing", severity="critical"}
        eval_time: 3m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftSiteDown", alertstate="firing", severity="critical", site="bj"}'
            value: 1

  - name: a node that is restarted once is no news, one that dies again and again is
    interval: 15s
    input_series:
      - series: 'weft_node_start_timestamp_seconds{instance="sh-1", version="1"}'
        values: "100x10 300x40"
      - series: 'weft_node_start_timestamp_seconds{instance="sh-2", version="1"}'
        values: "100x10 300x4 400x4 stale 500x30"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 7m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftNodeRestarts", alertstate="firing", severity="warning", instance="sh-2", version="1"}'
            value: 1

  # 100 GB; what fills by 1 GB a minute has 4 GB left after 96 minutes.
  - name: a disk that fills is told hours before it is full
    interval: 1m
    input_series:
      - series: 'weft_node_disk_free_bytes{instance="sh-1"}'
        values: "100000000000-1000000000x99 1000000000x10"
      - series: 'weft_node_disk_free_bytes{instance="sh-2"}'
        values: "40000000000x110"
      - series: 'weft_node_disk_size_bytes{instance="sh-1"}'
        values: "100000000000x110"
      - series: 'weft_node_disk_size_bytes{instance="sh-2"}'
        values: "100000000000x110"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftDiskFilling", alertstate="firing", severity="warning", instance="sh-1"}'
            value: 1
      - expr: ALERTS{alertstate="firing", severity="critical"}
        eval_time: 99m
        exp_samples: []
      - expr: ALERTS{alertstate="firing", severity="critical"}
        eval_time: 105m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftDiskFull", alertstate="firing", severity="critical", instance="sh-1"}'
            value: 1

  # The tests' time begins at 0, and goes on by 15 s from value to value.
  - name: a node's clock that is five seconds behind is told, one that is half a second ahead is not
    interval: 15s
    input_series:
      - series: 'weft_node_clock_timestamp_seconds{instance="sh-1"}'
        values: "-5+15x20"
      - series: 'weft_node_clock_timestamp_seconds{instance="sh-2"}'
        values: "0.5+15x20"
      - series: 'weft_binlog_clock_skew_seconds{database="sh.main", instance="sh-1"}'
        values: "5x20"
      - series: 'weft_binlog_clock_skew_seconds{database="bj.main", instance="sh-2"}'
        values: "-0.4x20"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftNodeClockWrong", alertstate="firing", severity="warning", instance="sh-1"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftClockSkew", alertstate="firing", severity="warning", database="sh.main", instance="sh-1"}'
            value: 1

  - name: a database that nobody reads is told once, one of whose nodes only the copy is late is not
    interval: 15s
    input_series:
      - series: 'weft_binlog_lag_seconds{database="sh.main", instance="sh-1"}'
        values: "0x4 15+15x20"
      - series: 'weft_binlog_lag_seconds{database="sh.main", instance="sh-2"}'
        values: "0x4 16+15x20"
      - series: 'weft_binlog_lag_seconds{database="bj.main", instance="bj-1"}'
        values: "0.01x24"
      - series: 'weft_binlog_lag_seconds{database="bj.main", instance="bj-2"}'
        values: "0x4 16+15x20"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftDatabaseNotRead", alertstate="firing", severity="critical", database="sh.main"}'
            value: 1

  # Both are an hour old. The one has filled half of its buffer, the other a hundredth.
  - name: a buffer that will hold two hours is told before it is full
    interval: 1m
    input_series:
      - series: 'weft_buffer_oldest_age_seconds{database="sh.main", instance="sh-1"}'
        values: "3600x30"
      - series: 'weft_buffer_held_bytes{database="sh.main", instance="sh-1"}'
        values: "500x30"
      - series: 'weft_buffer_limit_bytes{database="sh.main", instance="sh-1"}'
        values: "1000x30"
      - series: 'weft_buffer_oldest_age_seconds{database="bj.main", instance="bj-1"}'
        values: "3600x30"
      - series: 'weft_buffer_held_bytes{database="bj.main", instance="bj-1"}'
        values: "10x30"
      - series: 'weft_buffer_limit_bytes{database="bj.main", instance="bj-1"}'
        values: "1000x30"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftBufferShort", alertstate="firing", severity="warning", database="sh.main"}'
            value: 1

  - name: a buffer that cannot be written, and stamps ahead of the clock
    interval: 15s
    input_series:
      - series: 'weft_buffer_write_failures_total{database="sh.main", instance="sh-1"}'
        values: "0x8 1+1x12"
      - series: 'weft_stamp_ahead_seconds{database="bj.main", instance="bj-1"}'
        values: "0x4 3600x16"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftBufferNotWritable", alertstate="firing", severity="critical", database="sh.main", instance="sh-1"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftStampsAhead", alertstate="firing", severity="warning", database="bj.main", instance="bj-1"}'
            value: 1

  # The first node applied the direction until it was handed over: it shows no lag and no state any more.
  - name: a channel that lags and then stops wakes somebody for one cause at a time
    interval: 15s
    input_series:
      - series: 'weft_channel_lag_seconds{channel="orders", source="sh.main", target="bj.main", instance="bj-1"}'
        values: "90x2 NaN+0x60"
      - series: 'weft_channel_lag_seconds{channel="orders", source="sh.main", target="bj.main", instance="bj-2"}'
        values: "NaN+0x2 100+15x60"
      - series: 'weft_channel_state{channel="orders", source="sh.main", target="bj.main", instance="bj-1", state="running"}'
        values: "1x2 0x60"
      - series: 'weft_channel_state{channel="orders", source="sh.main", target="bj.main", instance="bj-2", state="running"}'
        values: "0x2 1x20 0x40"
      - series: 'weft_channel_state{channel="orders", source="sh.main", target="bj.main", instance="bj-2", state="stopped"}'
        values: "0x22 1x40"
      - series: 'weft_link_connected{channel="orders", source="sh.main", instance="bj-1"}'
        values: "1x2 0x60"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftChannelLagging", alertstate="firing", severity="warning", channel="orders", source="sh.main", target="bj.main", instance="bj-2"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftChannelStopped", alertstate="firing", severity="critical", channel="orders", source="sh.main", target="bj.main", instance="bj-2", state="stopped"}'
            value: 1

  - name: a line that is cut is told, that of a paused channel only when the pause was forgotten
    interval: 1m
    input_series:
      - series: 'weft_link_connected{channel="orders", source="sh.main", instance="bj-1"}'
        values: "0x70"
      - series: 'weft_channel_state{channel="orders", source="sh.main", target="bj.main", instance="bj-1", state="running"}'
        values: "1x70"
      - series: 'weft_link_connected{channel="users", source="sh.main", instance="bj-1"}'
        values: "0x70"
      - series: 'weft_channel_state{channel="users", source="sh.main", target="bj.main", instance="bj-1", state="paused"}'
        values: "1x70"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftLinkDown", alertstate="firing", severity="warning", channel="orders", source="sh.main", instance="bj-1"}'
            value: 1
      - expr: ALERTS{alertstate="firing", alertname!="WeftLinkDown"}
        eval_time: 65m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftChannelPaused", alertstate="firing", severity="warning", channel="users", source="sh.main", target="bj.main", instance="bj-1", state="paused"}'
            value: 1

  - name: a direction that is stopped for a cut line alone is told as that, and wakes nobody
    interval: 1m
    input_series:
      - series: 'weft_link_connected{channel="orders", source="sh.main", instance="bj-1"}'
        values: "0x10"
      - series: 'weft_channel_state{channel="orders", source="sh.main", target="bj.main", instance="bj-1", state="stopped"}'
        values: "1x10"
      - series: 'weft_channel_stalled{channel="orders", source="sh.main", target="bj.main", instance="bj-1"}'
        values: "1x10"
      - series: 'weft_channel_lag_seconds{channel="orders", source="sh.main", target="bj.main", instance="bj-1"}'
        values: "0+60x10"
    promql_expr_test:
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - { labels: '{alertname="WeftLinkDown"}', value: 1 }
          - { labels: '{alertname="WeftChannelLagging"}', value: 1 }

  - name: a held table is told once, although its direction lags for it
    interval: 15s
    input_series:
      - series: 'weft_channel_held_tables{channel="orders", source="sh.main", target="bj.main", instance="bj-1"}'
        values: "1x20"
      - series: 'weft_channel_lag_seconds{channel="orders", source="sh.main", target="bj.main", instance="bj-1"}'
        values: "0+15x20"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftTablesHeld", alertstate="firing", severity="critical", channel="orders", source="sh.main", target="bj.main", instance="bj-1"}'
            value: 1

  - name: a table that was not found equal for long is told by its cause
    interval: 1m
    input_series:
      - series: 'weft_verify_every_seconds{channel="orders"}'
        values: "600x70"
      - series: 'weft_verify_table_equal_timestamp_seconds{channel="orders", table="shop.fine"}'
        values: "0+60x70"
      - series: 'weft_verify_table_equal_timestamp_seconds{channel="orders", table="shop.unread"}'
        values: "0x70"
      - series: 'weft_verify_table_equal_timestamp_seconds{channel="orders", table="shop.wrong"}'
        values: "0x70"
      - series: 'weft_verify_table_different_keys{channel="orders", table="shop.wrong"}'
        values: "2x70"
      - series: 'weft_verify_every_seconds{channel="logs"}'
        values: "600x70"
      - series: 'weft_verify_table_equal_timestamp_seconds{channel="logs", table="logs.large"}'
        values: "0x70"
      - series: 'weft_verify_load_needed_ratio{channel="logs"}'
        values: "0.4x70"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 65m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftTableNotCompared", alertstate="firing", severity="warning", channel="orders", table="shop.unread"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftTableDiffers", alertstate="firing", severity="critical", channel="orders", table="shop.wrong"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftComparingSlow", alertstate="firing", severity="warning", channel="logs"}'
            value: 1

  # Two a second, of two verdicts, against one in ten seconds.
  - name: conflicts are told by their rate
    interval: 15s
    input_series:
      - series: 'weft_shard_conflicts_total{channel="orders", source="sh.main", target="bj.main", verdict="incoming-won"}'
        values: "0+15x80"
      - series: 'weft_shard_conflicts_total{channel="orders", source="sh.main", target="bj.main", verdict="local-won"}'
        values: "0+15x80"
      - series: 'weft_shard_conflicts_total{channel="orders", source="bj.main", target="sh.main", verdict="local-won"}'
        values: "0+1.5x80"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 15m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftConflictsMany", alertstate="firing", severity="warning", channel="orders", source="sh.main", target="bj.main"}'
            value: 1

  - name: two rows that were inserted under one key are told from the first on
    interval: 15s
    input_series:
      - series: 'weft_shard_inserts_met_total{channel="orders", source="sh.main", target="bj.main"}'
        values: "0x20 1x80"
      - series: 'weft_shard_inserts_met_total{channel="orders", source="bj.main", target="sh.main"}'
        values: "0x100"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftInsertsMeet", alertstate="firing", severity="critical", channel="orders", source="sh.main", target="bj.main"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 24m
        exp_samples: []

  - name: merges are no trouble, and the first write that is lost or left out is
    interval: 15s
    input_series:
      - series: 'weft_shard_conflicts_total{channel="orders", source="bj.main", target="sh.main", verdict="merged"}'
        values: "0+900x100"
      - series: 'weft_shard_losses_total{channel="orders", source="bj.main", target="sh.main"}'
        values: "0x70 1x30"
      - series: 'weft_shard_merges_unfit_total{channel="orders", source="bj.main", target="sh.main"}'
        values: "0x70 1x30"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 16m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftWriteLost", alertstate="firing", severity="critical", channel="orders", source="bj.main", target="sh.main"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftMergeLeftOut", alertstate="firing", severity="critical", channel="orders", source="bj.main", target="sh.main"}'
            value: 1

  - name: a copy is told once it stands still, not while it takes long
    interval: 1m
    input_series:
      - series: 'weft_copy_left_tables{channel="orders", source="sh.main", target="bj.main"}'
        values: "1x60"
      - series: 'weft_copy_rows_total{channel="orders", source="sh.main", target="bj.main"}'
        values: "0+100x30 3000x30"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 50m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftCopyStalled", alertstate="firing", severity="warning", channel="orders", source="sh.main", target="bj.main"}'
            value: 1

  # The node that was told is restarted after ten minutes, and told anew after an hour.
  - name: sites that differ are told until they are compared again
    interval: 1m
    input_series:
      - series: 'weft_verify_different_keys{channel="orders", source="sh.main", target="bj.main", instance="sh-1"}'
        values: "3x10 stale _x49 0x60"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 40m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftSitesDiffer", alertstate="firing", severity="critical", channel="orders", source="sh.main", target="bj.main"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 70m
        exp_samples: []

  - name: sites that differ are told no more once their channel is removed
    interval: 1m
    input_series:
      - series: 'weft_verify_different_keys{channel="orders", source="sh.main", target="bj.main", instance="sh-1"}'
        values: "3x10 NaN NaN NaN stale"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples: []

  # Many conflicts, each decided soon, are no reason to wake anybody.
  - name: a conflict that nobody decides is told, not many that are decided soon
    interval: 15s
    input_series:
      - series: 'weft_referee_oldest_open_age_seconds{database="sh.main", instance="sh-1"}'
        values: "0+15x60"
      - series: 'weft_referee_oldest_open_age_seconds{database="bj.main", instance="bj-1"}'
        values: "0 4 9 2 0 11 3x60"
      - series: 'weft_referee_open_conflicts{database="bj.main", instance="bj-1"}'
        values: "70x66"
    alert_rule_test:
      - eval_time: 10m
        alertname: WeftConflictsUndecided
        exp_alerts: []
      - eval_time: 12m
        alertname: WeftConflictsUndecided
        exp_alerts:
          - exp_labels: { severity: warning, database: sh.main, instance: sh-1 }
            exp_annotations:
              summary: "A conflict at sh.main waits for its verdict since 12m 0s"
              runbook: "Until the verdict the last write holds. The log of node sh-1 says why there is none; `SELECT * FROM weft.conflict WHERE ruling = 'open'` at the database shows the rows."

  - name: a webhook's fallback is told for as long as it decides
    interval: 15s
    input_series:
      - series: 'weft_referee_fallbacks_total{channel="orders", database="sh.main"}'
        values: "0x20 1x60"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 6m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftWebhookFallback", alertstate="firing", severity="warning", channel="orders", database="sh.main"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples: []

  - name: a feed that is stopped is told once, and as behind only while its sink catches up
    interval: 15s
    input_series:
      - series: 'weft_feed_state{feed="orders", instance="sh-1", state="stopped"}'
        values: "0x4 1x35 0x40"
      - series: 'weft_feed_state{feed="orders", instance="sh-2", state="stopped"}'
        values: "0x81"
      - series: 'weft_feed_sink_lag_seconds{feed="orders", instance="sh-1"}'
        values: "0x4 15+15x35 540-20x26 0x13"
      - series: 'weft_feed_sink_lag_seconds{feed="orders", instance="sh-2"}'
        values: "0x81"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftFeedStopped", alertstate="firing", severity="critical", feed="orders"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 13m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftFeedSinkLagging", alertstate="firing", severity="warning", feed="orders"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 19m
        exp_samples: []

  - name: a feed that is paused is not told as behind, and is told after an hour
    interval: 15s
    input_series:
      - series: 'weft_feed_state{feed="orders", instance="sh-1", state="paused"}'
        values: "1x260"
      - series: 'weft_feed_sink_lag_seconds{feed="orders", instance="sh-1"}'
        values: "0+15x260"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 30m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 62m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftFeedPaused", alertstate="firing", severity="warning", feed="orders"}'
            value: 1

  - name: a reader that catches up from far back is no news, one that stands is
    interval: 15s
    input_series:
      - series: 'weft_feed_reader_lag_seconds{feed="orders", instance="sh-1"}'
        values: "3600-300x12 0x40"
      - series: 'weft_feed_reader_lag_seconds{feed="orders", instance="sh-2"}'
        values: "0+15x53"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 12m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftFeedReaderLagging", alertstate="firing", severity="warning", feed="orders"}'
            value: 1

  - name: readers that get no further are told, and those that only have to ask again are not
    interval: 15s
    input_series:
      - series: 'weft_feed_refusals_total{feed="orders", instance="sh-1", code="409"}'
        values: "0x10 1x100"
      - series: 'weft_feed_refusals_total{feed="orders", instance="sh-1", code="410"}'
        values: "0x10 1x100"
      - series: 'weft_feed_refusals_total{feed="orders", instance="sh-1", code="422"}'
        values: "0x10 1x100"
      - series: 'weft_feed_refusals_total{feed="orders", instance="sh-1", code="503"}'
        values: "0+5x111"
      - series: 'weft_feed_refusals_total{feed="orders", instance="sh-2", code="410"}'
        values: "0x10 3x100"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftFeedReadersRefused", alertstate="firing", severity="critical", feed="orders", code="409"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftFeedReadersRefused", alertstate="firing", severity="critical", feed="orders", code="410"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftFeedReadersRefused", alertstate="firing", severity="critical", feed="orders", code="422"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 25m
        exp_samples: []

  - name: an archive stands, one of its clients is refused, and another is far behind
    interval: 15s
    input_series:
      - series: 'weft_archive_stopped{database="sh.main", instance="sh-1"}'
        values: "0x4 1x40"
      - series: 'weft_archive_refused_dumps_total{database="sh.main", instance="sh-1"}'
        values: "0x10 1x34"
      - series: 'weft_archive_replica_lag_seconds{database="sh.main", instance="sh-2"}'
        values: "400x44"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftArchiveStopped", alertstate="firing", severity="warning", database="sh.main", instance="sh-1"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftReplicaRefused", alertstate="firing", severity="warning", database="sh.main"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftReplicaLagging", alertstate="firing", severity="warning", database="sh.main"}'
            value: 1
