# Tests of the alert rules. Run them with `promtool test rules alerts_test.yml`. Each case lists every alert that fires
# at a given time, so that a fault which would page somebody twice makes a test fail.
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

  - name: a crashed task fires one alert, and a task that never crashed fires none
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

  - name: a site with one node is down when that node is down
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

  - name: a single restart fires nothing, and repeated restarts fire an alert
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

  # A 100 GB disk that fills by 1 GB a minute has 4 GB left after 96 minutes.
  - name: a filling disk fires an alert hours before it is full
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

  # Test time starts at 0 and advances by 15 s from one value to the next.
  - name: a node clock five seconds behind fires an alert, and one half a second ahead does not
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

  - name: a database that no node reads fires one alert, and a late follower alone fires none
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

  # Both buffers hold one hour of changes. One is half full, and the other is 1% full.
  - name: a buffer that will hold only two hours fires an alert before it is full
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

  - name: an unwritable buffer and timestamps ahead of the clock each fire an alert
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

  # The first node hands the direction over, and then reports neither lag nor state.
  - name: a channel that lags and then stops fires one alert at a time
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

  - name: a broken link fires an alert, and a paused channel fires one only after an hour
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

  - name: a direction stopped only by a broken link fires the link alert and no critical one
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

  - name: a held table fires one alert, although it makes its direction lag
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

  - name: unverified tables fire an alert until they are found equal, unless that takes only a moment
    interval: 15s
    input_series:
      - series: 'weft_verify_unverified_tables{channel="orders", database="bj.main", instance="bj-1"}'
        values: "2x20 0x20"
      - series: 'weft_verify_unverified_tables{channel="logs", database="bj.main", instance="bj-1"}'
        values: "0x10 1 1 0x30"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftTablesUnverified", alertstate="firing", severity="critical", channel="orders", database="bj.main"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples: []

  - name: a table that has not been found equal for a long time fires the alert for its cause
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

  # One direction has two conflicts a second, split over two verdicts. The other has one every ten seconds.
  - name: the conflict alert depends on the rate of conflicts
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

  - name: the first pair of rows inserted with the same key fires an alert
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

  - name: the first eviction that leaves child rows fires an alert
    interval: 15s
    input_series:
      - series: 'weft_shard_orphaning_evictions_total{channel="orders", source="sh.main", target="bj.main"}'
        values: "0x20 1x80"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 10m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftRowsOrphaned", alertstate="firing", severity="critical", channel="orders", source="sh.main", target="bj.main"}'
            value: 1

  - name: a row that stays without its parent fires an alert until it is resolved
    interval: 15s
    input_series:
      - series: 'weft_orphans_unresolved{channel="orders", database="bj.main", instance="bj-1"}'
        values: "1x20 0x20"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftOrphanRows", alertstate="firing", severity="critical", channel="orders", database="bj.main"}'
            value: 1
      - expr: ALERTS{alertstate="firing"}
        eval_time: 8m
        exp_samples: []

  - name: merges fire nothing, and the first lost or omitted write fires an alert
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

  - name: a stalled copy fires an alert, and a slow copy does not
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

  # The node that holds the result restarts after ten minutes, and gets a new result after an hour.
  - name: the alert for differing sites keeps firing until they are compared again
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

  - name: the alert for differing sites ends when their channel is removed
    interval: 1m
    input_series:
      - series: 'weft_verify_different_keys{channel="orders", source="sh.main", target="bj.main", instance="sh-1"}'
        values: "3x10 NaN NaN NaN stale"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 20m
        exp_samples: []

  # Many conflicts that are each decided quickly must not page anybody.
  - name: a long-pending conflict fires an alert, and many quickly decided conflicts do not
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
              summary: "A conflict at sh.main has been pending for 12m 0s"
              runbook: "Until the conflict is decided, the last write stays in the table. The log of node sh-1 says why there is no decision. To see the rows, run `SELECT * FROM weft.conflict WHERE ruling = 'open'` on the database."

  - name: the webhook alert fires for as long as the fallback rule decides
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

  - name: a stopped feed fires one alert, and the lag alert only while its sink catches up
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

  - name: a paused feed fires no lag alert, and fires the pause alert after an hour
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

  - name: a reader that is catching up fires nothing, and a stalled reader fires an alert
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

  - name: readers that cannot continue fire an alert, and readers that only need to retry do not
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

  - name: a stalled archive, a refused client and a lagging client each fire an alert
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

  - name: a gateway with an unavailable table, an unready node, lag and refusals fires an alert for each
    interval: 15s
    input_series:
      - series: 'weft_gateway_broken_tables{app="shop", instance="sh-1"}'
        values: "0x4 1x80"
      - series: 'weft_gateway_ready{app="shop", instance="sh-1"}'
        values: "1x84"
      - series: 'weft_gateway_ready{app="shop", instance="sh-2"}'
        values: "0x84"
      - series: 'weft_gateway_lag_seconds{app="shop", instance="sh-1"}'
        values: "45x84"
      - series: 'weft_gateway_lag_seconds{app="shop", instance="sh-2"}'
        values: "45x84"
      - series: 'weft_gateway_refusals_total{app="shop", reason="limited", instance="sh-1"}'
        values: "0+60x84"
      - series: 'weft_gateway_refusals_total{app="shop", reason="unauthorized", instance="sh-1"}'
        values: "0+60x84"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 1m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 18m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftGatewayTableUnavailable", alertstate="firing", severity="critical", app="shop"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftGatewayNotReady", alertstate="firing", severity="warning", app="shop", instance="sh-2"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftGatewayLagging", alertstate="firing", severity="warning", app="shop", instance="sh-1"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftGatewayAtLimit", alertstate="firing", severity="warning", app="shop", reason="limited"}'
            value: 1

  - name: misrouted writes fire an alert for their kind
    interval: 15s
    input_series:
      - series: 'weft_home_misrouted_rows_total{database="sh.main", map="users", kind="misrouted", instance="sh-1"}'
        values: "0x10 3x34"
      - series: 'weft_home_misrouted_rows_total{database="sh.main", map="users", kind="late", instance="sh-1"}'
        values: "0x44"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 2m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 5m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftMisroutedWrites", alertstate="firing", severity="warning", database="sh.main", map="users", kind="misrouted"}'
            value: 1

  - name: each problem of a global binlog fires an alert
    interval: 1m
    input_series:
      - series: 'weft_global_stalled{database="sh.all", instance="sh-1"}'
        values: "0x4 1x70"
      - series: 'weft_global_omitted_tables{database="sh.all", instance="sh-1"}'
        values: "0x4 1x70"
      - series: 'weft_global_partial_xa_transactions_total{database="sh.all", instance="sh-1"}'
        values: "0x60 1x14"
      - series: 'weft_global_merging{database="sh.all", instance="sh-1"}'
        values: "1x4 0x70"
      - series: 'weft_global_member_lag_seconds{database="sh.all", instance="sh-1", member="sh.s1"}'
        values: "0x4 90x70"
      - series: 'weft_global_unfinished_schema_changes{database="sh.all", instance="sh-1"}'
        values: "1x74"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 3m
        exp_samples: []
      - expr: ALERTS{alertstate="firing"}
        eval_time: 65m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftGlobalLogStalled", alertstate="firing", severity="critical", database="sh.all", instance="sh-1"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftGlobalTableOmitted", alertstate="firing", severity="critical", database="sh.all", instance="sh-1"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftGlobalPartialXa", alertstate="firing", severity="critical", database="sh.all", instance="sh-1"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftGlobalLogNotMerged", alertstate="firing", severity="warning", database="sh.all"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftGlobalMemberBehind", alertstate="firing", severity="warning", database="sh.all", instance="sh-1", member="sh.s1"}'
            value: 1
          - labels: 'ALERTS{alertname="WeftGlobalSchemaChangeUnfinished", alertstate="firing", severity="warning", database="sh.all"}'
            value: 1

  - name: a node that has lost its broker fires an alert, and a connected one does not
    interval: 15s
    input_series:
      - series: 'weft_broker_up{broker="bus", instance="sh-1"}'
        values: "1x4 0x20"
      - series: 'weft_broker_up{broker="bus", instance="sh-2"}'
        values: "1x24"
    promql_expr_test:
      - expr: ALERTS{alertstate="firing"}
        eval_time: 4m
        exp_samples:
          - labels: 'ALERTS{alertname="WeftBrokerUnreachable", alertstate="firing", severity="critical", broker="bus", instance="sh-1"}'
            value: 1
